//! The catalog's view of a shard: its hash keys, its parents and whether it accepts puts. Its replicas have their own
//! state, [`crate::ShardState`].

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::tiering::Archive;
use crate::{HashKeyRange, PodName, SequenceNumber, ShardId, ShardUid, Timestamp};

/// This millisecond is added to a child's creation time as a flag: the time will not change when the child opens. Sequence
/// numbers contain only the seconds. All formats store milliseconds, and a stored child without the flag has whole seconds (ADR 35).
pub(super) const FINAL_TIME_FRACTION: Duration = Duration::from_millis(1);

/// Whether a shard accepts puts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "phase")]
pub enum ShardStatus {
    /// The shard's log is being created. Not writable yet.
    Creating,
    /// Accepts records.
    Open,
    /// A split or merge is closing the shard. Puts for its hash keys still go to this shard until its children replace
    /// it. They wait once its log is closed.
    Sealing,
    /// Accepts no more records. Existing records can be read until they expire.
    Closed {
        /// The shard's `EndingSequenceNumber`.
        ending: SequenceNumber,
        /// When the children replaced the shard.
        closed_at: Timestamp,
    },
}

impl ShardStatus {
    /// Whether puts are routed to this shard. The ranges of all routable shards cover all hash keys without gaps and
    /// overlaps.
    pub const fn is_routable(self) -> bool {
        matches!(self, Self::Open | Self::Sealing)
    }

    pub const fn is_closed(self) -> bool {
        matches!(self, Self::Closed { .. })
    }
}

/// A shard in the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    pub id: ShardId,
    /// Identifies the shard's data on disk.
    pub uid: ShardUid,
    /// The creation time in the shard's sequence numbers, at least one second later than that of its parents. It is
    /// final once the shard is open, or [from the start](Self::has_final_creation_time). It differs from the opening
    /// time, as on AWS: it is slightly earlier for the shards of a new stream, and about a second later for child shards.
    pub created: Timestamp,
    /// When the shard started to accept records; `None` if it has not yet.
    #[serde(default)]
    pub opened_at: Option<Timestamp>,
    pub range: HashKeyRange,
    /// The shard that was split, or the first of the two merged shards.
    #[serde(default)]
    pub parent: Option<ShardId>,
    /// The second of the two merged shards.
    #[serde(default)]
    pub adjacent_parent: Option<ShardId>,
    pub status: ShardStatus,
    /// The epoch of the last reshard operation on this shard. Commands with an older epoch are refused.
    #[serde(default)]
    pub epoch: u64,
    /// The shard pods with a replica of the shard. Empty if the shard is not placed yet or is archived, or if the server
    /// runs as a single process.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<PodName>,
    /// Set if the shard is closed and only the bucket serves it. Never on a single server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<Archive>,
}

impl Shard {
    pub fn starting_sequence_number(&self) -> SequenceNumber {
        SequenceNumber::starting(self.created, self.id)
    }

    /// Whether this is a child that keeps its creation time when it opens. It can then take records before the catalog
    /// shows it as open. False on a single server, and for a stored child without the flag.
    pub fn has_final_creation_time(&self) -> bool {
        self.parent.is_some() && Self::is_final_time_of_child(self.created)
    }

    /// [`Self::has_final_creation_time`], for a child of which only the time is known.
    pub fn is_final_time_of_child(created: Timestamp) -> bool {
        created == Timestamp::from_secs(created.as_secs()).plus(FINAL_TIME_FRACTION)
    }

    /// `None` while the shard is open.
    pub const fn ending_sequence_number(&self) -> Option<SequenceNumber> {
        match self.status {
            ShardStatus::Closed { ending, .. } => Some(ending),
            _ => None,
        }
    }

    /// When the children replaced the shard; `None` while it is open.
    pub const fn closed_at(&self) -> Option<Timestamp> {
        match self.status {
            ShardStatus::Closed { closed_at, .. } => Some(closed_at),
            _ => None,
        }
    }

    pub fn parents(&self) -> impl Iterator<Item = ShardId> + use<> {
        self.parent.into_iter().chain(self.adjacent_parent)
    }

    /// Whether the shard can have records that arrived at `time` or later. The last ones can have the closing time.
    pub fn reaches(&self, time: Timestamp) -> bool {
        self.closed_at().is_none_or(|closed| time <= closed)
    }
}
