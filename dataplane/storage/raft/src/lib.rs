//! Replicates each shard with its own Raft group, and takes its puts. The log of the group is the shard's data.
//!
//! This is the only crate that uses the Raft library, raft-rs. It knows no streams and no API requests. A layer imports only those
//! below it.
//!
//! | Layer | Job |
//! |---|---|
//! | `replicas` | The [`Replicas`] of a process: passes puts and messages to the loops, and does the I/O that they ask for. |
//! | `group` | What has to wait for the disk or for other pods: the start and stop of a [`Group`], elections, membership, repair, trims. |
//! | `peers` | The connections to other pods, and which of them work. |
//! | `journal` | A [`Journal`] reaches one replica in its loop, and reads its log from disk. |
//! | `core` | The state machine that owns the replicas of one loop. |
//! | `values` | Votes, memberships and messages, and their encodings. |
//!
//! **Invariants.** An entry is acknowledged only after a majority has it on stable storage (with asynchronous
//! durability: in memory) and the leader has applied it. No group has a task or a timer of its own, and an idle
//! one is stopped. Records are stored only in the log. The state machine is a few integers that follow from the last
//! entry.

mod core;
mod group;
mod journal;
mod peers;
mod replicas;
mod values;

#[cfg(test)]
mod divergence_test;
#[cfg(test)]
mod fuzz_test;
#[cfg(test)]
#[path = "../../store/tests/golden_file.rs"]
mod golden_file;
#[cfg(test)]
mod replica_test;

pub use self::core::limits::ShardLimits;
pub use self::core::puts::budget::{AppendBudget, check_budget};
pub use self::core::puts::error::{ControlError, Failure};
pub use self::core::puts::event::{Control, LeaderState};
pub use self::core::puts::intake::{Intake, PutCounters};
pub use self::core::replica::Standing;
pub use self::core::{IfThrottled, ShardAppend};
pub use self::group::Group;
pub use self::group::membership::InBucket;
pub use self::group::repair::{Damage, DamageCounts, RepairAttempts, RepairOutcome};
pub use self::group::room::{Room, VolumeRoom};
pub use self::group::settings::GroupSettings;
pub use self::group::throttle::FollowerThrottle;
pub use self::journal::Journal;
pub use self::peers::{Locate, Peers, PodView};
pub use self::replicas::{Directory, PutRules, RaftServer, Replicas, ReplicasParts};
pub use self::values::divergence::Divergence;
pub use self::values::shard_start::Unerased;
pub use self::values::stored::ShardSnapshot;
