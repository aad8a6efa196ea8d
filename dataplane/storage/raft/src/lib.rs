//! Replicates each shard with its own Raft group. The log of the group is the shard's data.
//!
//! This is the only crate that uses the Raft library, raft-rs. It does not know about batching, limits or API requests:
//! a [`Group`] takes finished entries and reports when each is committed and applied.
//!
//! ```text
//!  shard ── propose ──► Group ──► replica ──► loop of the pod ──► store (group commit), peers
//!    ▲                               ▲              │  │
//!    │                               └── written ───┘  │
//!    └──────────────────────── outcome ────────────────┘
//! ```
//!
//! **Invariants.** An entry is acknowledged only after a majority has it on stable storage (with asynchronous
//! durability: in memory) and the leader has applied it. No group has a task or a timer of its own, and an idle
//! one is stopped. Records are stored only in the log. The state machine is a few integers that follow from the last
//! entry.

mod archived;
mod bootstrap;
mod catch_up;
mod divergence;
mod election;
mod group;
mod group_settings;
mod group_state;
mod in_flight;
mod journal;
mod leader_history;
mod leadership;
mod leadership_transfer;
mod lifecycle;
mod log_start;
mod log_state;
mod membership;
mod message_size;
mod pod_loop;
mod proposal_responder;
mod proto;
mod quorum;
mod read_index;
mod recovery;
mod repair;
mod replica;
mod room;
mod running;
mod shard_start;
mod state_machine;
mod stored_values;
mod sync;
mod term_clock;
mod throttle;
mod transport;
mod trimming;
mod types;

#[cfg(test)]
mod divergence_test;
#[cfg(test)]
mod fuzz_test;
#[cfg(test)]
#[path = "../../store/tests/golden_file.rs"]
mod golden_file;
#[cfg(test)]
mod replica_test;

pub use divergence::Divergence;
pub use group::Group;
pub use group_settings::GroupSettings;
pub use journal::{Journal, TailCache};
pub use lifecycle::LeaderState;
pub use membership::InBucket;
pub use recovery::PIPELINE_ENTRIES_MAX;
pub use repair::{Damage, DamageCounts, RepairAttempts, RepairOutcome};
pub use room::{Room, VolumeRoom};
pub use shard_start::Unerased;
pub use stored_values::ShardSnapshot;
pub use throttle::FollowerThrottle;
pub use transport::{Directory, Locate, Peers, RaftServer};
pub use types::Outcome;
