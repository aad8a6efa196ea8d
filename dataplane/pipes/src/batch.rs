//! The records of one shard that are sent together.

use std::time::{Duration, SystemTime};

use anabranch_crds::DesiredPipe;
use anabranch_wire::Aggregate;
use anabranch_wire::Blob;
use anabranch_wire::shapes::{Record, StreamDescriptionSummary};

/// The records in the data of one: itself, or those that the Kinesis Producer Library has packed into it.
pub(crate) fn unpack(data: &Blob) -> impl Iterator<Item = Blob> {
    let packed = Aggregate::parse(data);
    let single = packed.is_none().then(|| data.clone());
    let packed = packed.into_iter().flat_map(|packed| packed.records());
    single.into_iter().chain(packed)
}

/// Where the records come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    pub pipe: String,
    pub stream_arn: String,
    pub region: String,
}

impl Source {
    pub(crate) fn new(pipe: &DesiredPipe, stream: &StreamDescriptionSummary) -> Self {
        let region = stream.stream_arn.split(':').nth(3);
        Self {
            pipe: pipe.name.clone(),
            stream_arn: stream.stream_arn.clone(),
            region: region.unwrap_or_default().to_owned(),
        }
    }
}

/// Consecutive records of a shard, without those that the filter skipped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Batch<'a> {
    pub source: &'a Source,
    pub shard: &'a str,
    /// Names the shard of this stream, and not of a later one with the same name. Changes when the pipe is moved.
    pub shard_key: &'a str,
    pub records: &'a [Record],
    /// The number of each record in the progress of the shard, where a target needs it.
    pub numbers: &'a [u64],
}

impl<'a> Batch<'a> {
    pub(crate) fn part(&self, start: usize, end: usize) -> Self {
        Self {
            records: &self.records[start..end],
            numbers: self.numbers.get(start..end).unwrap_or_default(),
            ..*self
        }
    }

    pub(crate) fn first_sequence_number(&self) -> &'a str {
        self.records.first().map_or("", |it| &it.sequence_number)
    }

    pub(crate) fn last_sequence_number(&self) -> &'a str {
        self.records.last().map_or("", |it| &it.sequence_number)
    }

    /// The age of the oldest record.
    pub(crate) fn age(&self) -> Duration {
        let oldest = self.records.first();
        let arrival = oldest.and_then(|record| record.approximate_arrival_timestamp);
        arrival.map_or(Duration::ZERO, |arrival| {
            let arrival = u64::try_from(arrival.as_millis()).unwrap_or(0);
            let arrival = SystemTime::UNIX_EPOCH + Duration::from_millis(arrival);
            arrival.elapsed().unwrap_or_default()
        })
    }
}
