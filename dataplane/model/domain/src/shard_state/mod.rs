//! The replicated state of a shard: a few integers and the tokens of recent appends. All replicas that have applied the
//! same commands have the same state. The records are in the log; only their number matters here.
//!
//! **Invariant:** an append succeeds only if it starts at `next_ordinal` of an open shard. Ordinals therefore have no
//! gaps, and a repeated or outdated command has no effect.

mod ages;
mod append_index;
mod command;
mod recent_appends;
mod recent_calls;
mod retry_window;

pub use ages::BytesByAge;
pub use append_index::AppendNumbers;
pub use command::{AppendToken, Applied, Refusal, ShardCommand, TokenOfAppend};
pub use recent_appends::RecentAppends;
pub use recent_calls::{CallId, CallRun, RecentCalls, RunOfEntry, StoredRun};
pub use retry_window::RetryWindow;
use serde::{Deserialize, Serialize};

use crate::retention::arrival_after;
use crate::{ShardId, Timestamp};

/// Whether a shard accepts records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum ShardPhase {
    /// A child shard whose parents are not closed yet.
    AwaitingActivation = 0,
    /// Accepts records.
    Open = 1,
    /// Permanently closed.
    Closed = 2,
}

impl ShardPhase {
    /// The stored number of the phase. It is never reused for another phase.
    pub const fn code(self) -> u8 {
        self as u8
    }

    pub const fn from_code(code: u8) -> Option<Self> {
        match code {
            0 => Some(Self::AwaitingActivation),
            1 => Some(Self::Open),
            2 => Some(Self::Closed),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardState {
    /// The ordinal of the next record, which equals the number of records ever appended.
    pub next_ordinal: u64,
    /// The arrival time of the last record. Arrival times decrease only after a wrong clock: see [`arrival_after`].
    pub last_arrival: Timestamp,
    pub phase: ShardPhase,
    /// The epoch of the last applied close or activation. Commands with an older epoch are refused.
    pub epoch: u64,
    /// The child shards, once the shard is closed.
    pub children: Vec<ShardId>,
    /// Recent appends, so that a retry gets the same ordinals as the first attempt.
    pub recent: RecentAppends,
}

impl ShardState {
    /// Starts as `Open`, or as `AwaitingActivation` for a child shard.
    pub fn new(phase: ShardPhase) -> Self {
        Self {
            next_ordinal: 0,
            last_arrival: Timestamp::EPOCH,
            phase,
            epoch: 0,
            children: Vec::new(),
            recent: RecentAppends::default(),
        }
    }

    /// The arrival time of an append at `now`: never earlier than the last one.
    #[must_use]
    pub fn arrival_at(&self, now: Timestamp) -> Timestamp {
        now.max(self.last_arrival)
    }

    /// Applies the next command of the log. The result depends only on the state and the command.
    pub fn apply(&mut self, command: &ShardCommand) -> Applied {
        match command {
            ShardCommand::Append {
                first_ordinal,
                arrival,
                record_count,
                tokens,
                runs,
            } => self.append(
                *first_ordinal,
                *arrival,
                *record_count,
                tokens.iter().copied(),
                runs.iter().copied(),
            ),
            ShardCommand::Close { epoch, children } => self.close(*epoch, children),
            ShardCommand::Activate { epoch } => self.activate(*epoch),
            ShardCommand::Blank => Applied::Done,
        }
    }

    /// Applies a [`ShardCommand::Append`] without collecting its tokens.
    pub fn append(
        &mut self,
        first_ordinal: u64,
        arrival: Timestamp,
        record_count: u32,
        tokens: impl Iterator<Item = TokenOfAppend>,
        runs: impl Iterator<Item = RunOfEntry>,
    ) -> Applied {
        match self.phase {
            ShardPhase::Open => {}
            ShardPhase::AwaitingActivation => return Applied::Refused(Refusal::NotActive),
            ShardPhase::Closed => return Applied::Refused(Refusal::Closed),
        }
        // Only the leader checks tokens, before it proposes. A restarted replica knows fewer of them than the others, so a
        // check here would let replicas disagree about the ordinals.
        if first_ordinal != self.next_ordinal {
            return Applied::Refused(Refusal::StaleOrdinal {
                expected: self.next_ordinal,
            });
        }
        self.next_ordinal += u64::from(record_count);
        self.last_arrival = arrival_after(self.last_arrival, arrival);
        for append in tokens {
            self.recent.insert(
                self.last_arrival,
                append.token,
                first_ordinal + u64::from(append.first_record),
            );
        }
        for run in runs {
            self.recent.calls.insert(arrival, first_ordinal, run);
        }
        Applied::Appended { first_ordinal }
    }

    fn close(&mut self, epoch: u64, children: &[ShardId]) -> Applied {
        if epoch < self.epoch {
            return Applied::Refused(Refusal::StaleEpoch {
                current: self.epoch,
            });
        }
        match self.phase {
            ShardPhase::AwaitingActivation => return Applied::Refused(Refusal::NotActive),
            // A repeated command gets the same result. A closed shard stays closed, even for a newer reshard.
            ShardPhase::Closed if self.children == children => return Applied::Done,
            ShardPhase::Closed => return Applied::Refused(Refusal::Closed),
            ShardPhase::Open => {}
        }
        self.epoch = epoch;
        self.phase = ShardPhase::Closed;
        self.children = children.to_vec();
        Applied::Done
    }

    fn activate(&mut self, epoch: u64) -> Applied {
        if epoch < self.epoch {
            return Applied::Refused(Refusal::StaleEpoch {
                current: self.epoch,
            });
        }
        match self.phase {
            ShardPhase::Closed => Applied::Refused(Refusal::Closed),
            ShardPhase::Open | ShardPhase::AwaitingActivation => {
                self.epoch = epoch;
                self.phase = ShardPhase::Open;
                Applied::Done
            }
        }
    }
}

#[cfg(test)]
mod shard_state_test;
