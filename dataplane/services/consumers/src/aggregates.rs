//! Finds the checkpoints that are inside an aggregated record. A lag counts that record as processed, but a failover must repeat it.

use std::collections::HashMap;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::{ShardUid, Timestamp};
use anabranch_shard_api::{ReadFrom, ReadLimits, Reader, ShardClient};
use anabranch_wire::{Aggregate, Blob};
use tokio::time::timeout;

use crate::application::Kind;
use crate::lag::{ConsumerLag, Lag};
use crate::lease::{Checkpoint, LeaseKey, ListedLease};

/// A record this close before the first unprocessed one is not read, because the margin of a failover covers it.
const COVERED: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// The record at a checkpoint.
#[derive(Clone, Copy, Debug)]
struct Checkpointed {
    /// 0 if the record has expired.
    members: u64,
    arrival: Timestamp,
}

/// The records that the last measurement has needed, by shard and ordinal. So the record of an idle shard is read once.
#[derive(Debug, Default)]
pub(crate) struct CheckpointedRecords(HashMap<(ShardUid, u64), Checkpointed>);

impl CheckpointedRecords {
    /// Adds each partly processed record to the lag in its shard. That lag becomes unknown if the record cannot be read.
    pub(crate) async fn add_to_lags(
        &mut self,
        lags: &mut [ConsumerLag],
        leases: &[ListedLease],
        snapshot: &Snapshot,
        shards: &dyn ShardClient,
        now: Timestamp,
    ) {
        let known = std::mem::take(&mut self.0);
        for listed in leases {
            let Some(Candidate {
                stream,
                shard,
                ordinal,
                member,
                lag,
            }) = Candidate::of(listed, lags, snapshot, now)
            else {
                continue;
            };
            let record = match known.get(&(shard.uid, ordinal)) {
                Some(record) => Some(*record),
                None => read(shards, stream, shard, ordinal).await,
            };
            let Some(record) = record else {
                *lag = None;
                continue;
            };
            self.0.insert((shard.uid, ordinal), record);
            if member.saturating_add(1) < record.members {
                *lag = lag.map(|lag| Lag {
                    records: lag.records + 1,
                    seconds: now.saturating_since(record.arrival).as_secs(),
                });
            }
        }
    }
}

/// A checkpoint whose record has to be read.
struct Candidate<'a> {
    stream: &'a Stream,
    shard: &'a Shard,
    ordinal: u64,
    member: u64,
    lag: &'a mut Option<Lag>,
}

impl<'a> Candidate<'a> {
    fn of(
        listed: &ListedLease,
        lags: &'a mut [ConsumerLag],
        snapshot: &'a Snapshot,
        now: Timestamp,
    ) -> Option<Self> {
        let member = listed.member?;
        let key = LeaseKey::of(&listed.lease)?;
        let Checkpoint::Record(checkpoint) = Checkpoint::of(&listed.lease) else {
            return None;
        };
        // The starting number of a shard is that of no record.
        let number = (checkpoint.number()).filter(|it| it.ordinal_after() > it.ordinal())?;

        let consumer = lags.iter_mut().find(|lag| {
            let stream = lag.stream.as_ref();
            lag.kind == Kind::LeaseTable
                && lag.consumer == listed.lease.application
                && stream.is_some_and(|name| key.stream.is_none_or(|it| it == name.as_str()))
        })?;
        let stream = snapshot.streams.get(consumer.stream.as_ref()?)?;
        let index = consumer
            .shards
            .binary_search_by_key(&key.shard, |it| it.shard);
        let in_shard = &mut consumer.shards[index.ok()?];
        let unprocessed_from = now.minus(Duration::from_secs(in_shard.lag?.seconds));
        if Timestamp::from_secs(number.time_secs()).plus(COVERED) >= unprocessed_from {
            return None;
        }
        Some(Self {
            stream,
            shard: stream.shards.get(&key.shard)?,
            ordinal: number.ordinal(),
            member,
            lag: &mut in_shard.lag,
        })
    }
}

async fn read(
    shards: &dyn ShardClient,
    stream: &Stream,
    shard: &Shard,
    ordinal: u64,
) -> Option<Checkpointed> {
    let limits = ReadLimits::new(1, 1 << 20);
    let from = ReadFrom::Ordinal(ordinal);
    let reading = shards.read(stream, shard, from, limits, Reader::Search);
    let batch = timeout(READ_TIMEOUT, reading).await.ok()?.ok()?;
    let first = batch.records().next().transpose().ok()?;
    let Some(record) = first.filter(|record| record.ordinal == ordinal) else {
        return Some(Checkpointed {
            members: 0,
            arrival: Timestamp::EPOCH,
        });
    };
    let aggregate = Aggregate::parse(&Blob(record.share(record.data)));
    Some(Checkpointed {
        members: aggregate.map_or(1, |aggregate| aggregate.records().len() as u64),
        arrival: record.arrival,
    })
}
