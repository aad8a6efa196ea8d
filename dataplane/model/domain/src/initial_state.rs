//! The initial state of a shard. The catalog determines it, and the shard's Raft group needs it once, when it is first
//! used.

use crate::catalog::Shard;
use crate::time::CLOCK_SKEW_MAX;
use crate::{ShardPhase, Timestamp};

/// The state of a shard before its first log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InitialState {
    /// Whether the shard accepts records at once, or waits until its parents are closed.
    pub phase: ShardPhase,
    /// No record has an earlier arrival time.
    pub arrival_floor: Timestamp,
}

impl InitialState {
    /// A shard that accepts records at once.
    pub const fn open(arrival_floor: Timestamp) -> Self {
        Self {
            phase: ShardPhase::Open,
            arrival_floor,
        }
    }

    /// The initial state of a shard in the catalog. A child shard waits until its parents are closed.
    pub fn of(shard: &Shard) -> Self {
        Self::created_at(shard.created, shard.parent.is_some())
    }

    /// The initial state of a shard with this creation time. That time can be some seconds ahead, because it must grow
    /// with each reshard. Arrival and closing times must not inherit this.
    pub fn created_at(created: Timestamp, is_child: bool) -> Self {
        let arrival_floor = created.minus(CLOCK_SKEW_MAX);
        if is_child {
            Self::awaiting_activation(arrival_floor)
        } else {
            Self::open(arrival_floor)
        }
    }

    /// A child shard whose parents are not closed yet.
    pub const fn awaiting_activation(arrival_floor: Timestamp) -> Self {
        Self {
            phase: ShardPhase::AwaitingActivation,
            arrival_floor,
        }
    }
}
