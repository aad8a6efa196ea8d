//! Describes which records of a stream a purge has removed (ADR 49).
//!
//! A purge removes by positions in logs, so it covers no later record, however late it is carried out. A log from an older volume
//! snapshot gives these positions to new records. Their arrival times tell them from the purged ones.

use serde::{Deserialize, Serialize};

use super::Shard;
use crate::time::CLOCK_SKEW_MAX;
use crate::{HighWatermark, ShardId, StreamUid, Timestamp};

/// The position in a shard before which records are purged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PurgeEnd {
    pub log_index: u64,
    pub ordinal: u64,
    /// A record that arrived later is not purged, whatever its position.
    pub last_arrival: Timestamp,
}

impl PurgeEnd {
    /// The end for a shard that was closed before the purge.
    pub const WHOLE_SHARD: Self = Self {
        log_index: u64::MAX,
        ordinal: u64::MAX,
        last_arrival: Timestamp::MAX,
    };
}

impl From<HighWatermark> for PurgeEnd {
    fn from(end: HighWatermark) -> Self {
        Self {
            log_index: end.end_index,
            ordinal: end.next_ordinal,
            last_arrival: end.last_arrival,
        }
    }
}

/// The last purge of a stream. It includes all earlier ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Purge {
    /// Users copy Kubernetes objects with their annotations, and the copy must not purge another stream.
    pub stream: StreamUid,
    /// The last restore before the purge. A restored stream keeps its UID, and has records again at the same positions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restore: Option<u64>,
    /// By the gateway's clock. It tells a failover or an import that copies may be missing.
    pub time: Timestamp,
    /// No purged record arrived later, by the clocks of the leaders. One time for all shards keeps the annotation short. Version
    /// 0.6.0 did not store it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_arrival: Option<Timestamp>,
    /// Shards from this ID on are younger than the purge.
    next_shard: ShardId,
    /// The index, the log index and the ordinal of each shard that was open, sorted. Names for thousands of them would not fit into an
    /// annotation.
    ends: Vec<(u32, u64, u64)>,
    /// The time of the latest purge of older records. It cuts the archived shards, which have no log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) before: Option<Timestamp>,
    /// Records that arrived earlier were dropped for the maximum size of the stream. They count as expired, not as purged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) dropped_before: Option<Timestamp>,
}

impl Purge {
    /// `ends` must have all shards below `next_shard` that are open. The others were closed at `last_closing` or earlier.
    pub(super) fn new(
        stream: StreamUid,
        restore: Option<u64>,
        next_shard: ShardId,
        ends: impl IntoIterator<Item = (ShardId, PurgeEnd)>,
        last_closing: Option<Timestamp>,
        time: Timestamp,
    ) -> Self {
        let ends: Vec<_> = ends.into_iter().collect();
        let arrivals = ends.iter().map(|(_, end)| end.last_arrival);
        let last_arrival = arrivals.chain(last_closing).max();
        let mut ends: Vec<_> = ends
            .into_iter()
            .map(|(shard, end)| (shard.index(), end.log_index, end.ordinal))
            .collect();
        ends.sort_unstable();
        Self {
            stream,
            restore,
            time,
            last_arrival,
            next_shard,
            ends,
            before: None,
            dropped_before: None,
        }
    }

    /// Purges nothing, and lets the records before `time` expire.
    pub(super) fn dropping(stream: StreamUid, restore: Option<u64>, time: Timestamp) -> Self {
        Self {
            dropped_before: Some(time),
            ..Self::new(
                stream,
                restore,
                ShardId::FIRST,
                [],
                Some(Timestamp::EPOCH),
                time,
            )
        }
    }

    /// Whether the positions are those of this stream, as it is since its last restore.
    pub fn is_of(&self, stream: StreamUid, last_restore: Option<u64>) -> bool {
        self.stream == stream && self.restore == last_restore
    }

    /// `None` if no record of `shard` is purged.
    pub(super) fn end_in(&self, shard: &Shard) -> Option<PurgeEnd> {
        // The children of a split are hidden until all of them exist. Meanwhile, another split can show children with higher IDs.
        let had_open_parent = || (shard.parents()).any(|id| self.listed_end(id.index()).is_some());
        let is_closed_in_time = (shard.closed_at()).is_some_and(|at| at <= self.last_arrival());
        let was_closed = shard.id < self.next_shard && is_closed_in_time && !had_open_parent();
        let listed = self.listed_end(shard.id.index());
        let end = listed.or(was_closed.then_some(PurgeEnd::WHOLE_SHARD))?;
        (end.ordinal > 0).then_some(end)
    }

    fn listed_end(&self, shard: u32) -> Option<PurgeEnd> {
        let offset = self.ends.binary_search_by_key(&shard, |end| end.0).ok()?;
        let (_, log_index, ordinal) = self.ends[offset];
        Some(PurgeEnd {
            log_index,
            ordinal,
            last_arrival: self.last_arrival(),
        })
    }

    pub(super) fn last_arrival(&self) -> Timestamp {
        (self.last_arrival).unwrap_or_else(|| self.time.plus(CLOCK_SKEW_MAX))
    }

    /// `None` unless the last purge has removed all records.
    pub(super) fn emptied_at(&self) -> Option<Timestamp> {
        let before = self.before.unwrap_or(Timestamp::EPOCH);
        (self.last_arrival() > before).then_some(self.time)
    }

    /// Covers the records of both purges. Two purges at the same time can be stored in either order.
    pub(super) fn merge(&self, other: &Self) -> Self {
        // The purge that knows more shards is the later one. Otherwise, the one with later records covers more closed shards.
        let reach = |purge: &Self| (purge.next_shard, purge.last_arrival());
        let (mut merged, earlier) = if reach(self) < reach(other) {
            (other.clone(), self)
        } else {
            (self.clone(), other)
        };
        merged.last_arrival = Some(self.last_arrival().max(other.last_arrival()));
        merged.time = merged.time.max(earlier.time);
        merged.before = self.before.max(other.before);
        merged.dropped_before = self.dropped_before.max(other.dropped_before);
        for (shard, log_index, ordinal) in &mut merged.ends {
            if let Some(end) = earlier.listed_end(*shard) {
                *log_index = end.log_index.max(*log_index);
                *ordinal = end.ordinal.max(*ordinal);
            }
        }
        merged
    }
}
