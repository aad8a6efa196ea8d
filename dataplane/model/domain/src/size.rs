//! Adds up what a stream holds, from the reports of the replicas of its open and closed shards.

use std::collections::BTreeMap;

use crate::catalog::{Shard, ShardStatus, Stream};
use crate::{ShardUid, Timestamp};

/// Where the unexpired records of a log start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogStart {
    pub ordinal: u64,
    /// `None` if the log has no record.
    pub arrival: Option<Timestamp>,
}

/// What one process knows about the size of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaSize {
    pub volume_bytes: u64,
    pub next_ordinal: u64,
    /// `None` if it is unknown. A follower does not look for a start that is in the bucket.
    pub start: Option<LogStart>,
    /// `None` unless the process has listed the shard's chunks, or has no bucket.
    pub bucket_bytes: Option<u64>,
}

/// The reports of the processes that have answered.
pub type SizeReports = BTreeMap<ShardUid, Vec<ReplicaSize>>;

/// What a stream holds. With unknown shards, the figures are lower bounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamSize {
    pub records: u64,
    /// The sum over all replicas.
    pub volume_bytes: u64,
    /// The compressed size of the uploaded records that have not expired.
    pub bucket_bytes: u64,
    pub oldest_arrival: Option<Timestamp>,
    /// The shards of which a figure, or the report of a replica, is missing.
    pub unknown_shards: u32,
}

/// The shards of `stream` that may have records.
pub fn shards_to_measure(stream: &Stream) -> impl Iterator<Item = &Shard> {
    let shards = stream.shards.values().map(|shard| &**shard);
    shards.filter(|shard| {
        let has_expired = shard.archive.is_some_and(|archive| !archive.has_records());
        shard.status != ShardStatus::Creating && !has_expired
    })
}

impl StreamSize {
    pub fn of(stream: &Stream, reports: &SizeReports) -> Self {
        let mut size = Self::default();
        for shard in shards_to_measure(stream) {
            let of_shard = reports.get(&shard.uid).map_or(&[][..], Vec::as_slice);
            size.add_shard(shard.replicas.len(), of_shard);
        }
        size
    }

    /// `None` for a lower bound of 0, which says nothing.
    pub fn observed(&self, figure: u64) -> Option<u64> {
        (figure > 0 || self.unknown_shards == 0).then_some(figure)
    }

    /// `replicas` is 0 for an archived shard and on a single server, where one report is enough.
    fn add_shard(&mut self, replicas: usize, reports: &[ReplicaSize]) {
        self.volume_bytes += reports.iter().map(|it| it.volume_bytes).sum::<u64>();

        // A replica that is empty because it is behind knows nothing about the start.
        let end = reports.iter().map(|it| it.next_ordinal).max().unwrap_or(0);
        let informed = reports.iter().filter(|report| {
            report
                .start
                .is_some_and(|start| start.arrival.is_some() || start.ordinal == end)
        });

        // The replicas trim one after the other, and what has expired on one has expired.
        if let Some(start) = informed.clone().filter_map(|it| it.start).max() {
            self.records += end.saturating_sub(start.ordinal);
            self.oldest_arrival = self.oldest_arrival.into_iter().chain(start.arrival).min();
        }
        let bucket_bytes = informed.filter_map(|it| it.bucket_bytes).max();
        self.bucket_bytes += bucket_bytes.unwrap_or(0);
        self.unknown_shards += u32::from(bucket_bytes.is_none() || reports.len() < replicas);
    }
}

/// A size for people, such as `1.5 GiB`.
pub fn bytes_text(bytes: u64) -> String {
    let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    let Some((unit, shift)) = units.into_iter().find(|&(_, shift)| bytes >> shift > 0_u64) else {
        return format!("{bytes} B");
    };
    let tenths: u128 = (u128::from(bytes) * 10) >> shift;
    format!("{}.{} {unit}", tenths / 10, tenths % 10)
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// A record has 10 bytes, and its ordinal is the second of its arrival.
    fn replica(ordinals: Range<u64>, bucket_bytes: Option<u64>) -> ReplicaSize {
        ReplicaSize {
            volume_bytes: 10 * (ordinals.end - ordinals.start),
            next_ordinal: ordinals.end,
            start: Some(LogStart {
                ordinal: ordinals.start,
                arrival: ordinals.clone().next().map(Timestamp::from_secs),
            }),
            bucket_bytes,
        }
    }

    #[test]
    fn records_count_once_and_volumes_for_each_replica() {
        let mut size = StreamSize::default();
        size.add_shard(
            3,
            &[
                replica(5..9, Some(7)),
                replica(4..9, None),
                replica(5..8, None),
            ],
        );
        size.add_shard(0, &[replica(6..8, Some(1))]);
        size.add_shard(0, &[replica(2..2, Some(0))]);
        let expected = StreamSize {
            records: 6,
            volume_bytes: 140,
            bucket_bytes: 8,
            oldest_arrival: Some(Timestamp::from_secs(5)),
            unknown_shards: 0,
        };
        assert_eq!(size, expected);
    }

    #[test]
    fn what_nobody_has_reported_is_unknown() {
        let unlisted = ReplicaSize {
            start: None,
            ..replica(5..9, None)
        };
        let joining = replica(0..0, Some(0));
        for (replicas, reports, records) in [
            (0, vec![], None),
            (3, vec![], None),
            (3, vec![replica(5..9, Some(0)); 2], Some(4)),
            (1, vec![replica(5..9, None)], Some(4)),
            (2, vec![unlisted, joining], None),
        ] {
            let mut size = StreamSize::default();
            size.add_shard(replicas, &reports);
            assert_eq!(size.unknown_shards, 1, "{reports:?}");
            assert_eq!(size.observed(size.records), records, "{reports:?}");
        }
    }
}
