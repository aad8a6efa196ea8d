//! Replicates each shard with its own Raft group. The log of the group is the shard's data.
//!
//! This is the only crate that uses the `openraft` library. It does not know about batching, limits or API requests:
//! a [`Group`] takes finished entries and reports when each is committed and applied.
//!
//! ```text
//!  shard ── propose ──► Group ──► openraft core ── append ──► LogStore ──► store (group commit)
//!    ▲                                  ▲                                         │
//!    └─ ProposalResponder ◄─ StateMachine ◄─────────── IOFlushed ◄───────────────┘
//! ```
//!
//! **Invariants.** An entry is acknowledged only after a majority has it on stable storage (with asynchronous
//! durability: in memory) and the leader has applied it. An idle group is stopped: it has no task, no timer and no
//! open channel. Records are stored only in the log. The state machine is a few integers that follow from the last
//! entry.

mod bootstrap;
mod election;
mod group;
mod group_settings;
mod group_state;
mod in_flight;
mod journal;
mod leadership;
mod leadership_transfer;
mod lifecycle;
mod log_state;
mod log_store;
mod membership;
mod proposal_responder;
mod proto;
mod quorum;
mod read_index;
mod recovery;
mod repair;
mod running;
mod state_machine;
mod stored_values;
mod tail_cache;
mod throttle;
mod transport;
mod trimming;
mod types;

#[cfg(test)]
mod conformance_test;
#[cfg(test)]
mod fuzz_test;
#[cfg(test)]
#[path = "../../store/tests/golden_file.rs"]
mod golden_file;

pub use group::Group;
pub use group_settings::GroupSettings;
pub use journal::Journal;
pub use lifecycle::LeaderState;
pub use proposal_responder::ProposalResponder;
pub use recovery::PIPELINE_ENTRIES_MAX;
pub use repair::{Damage, RepairAttempts, RepairOutcome};
pub use state_machine::StateMachine;
pub use stored_values::ShardSnapshot;
pub use tail_cache::TailCache;
pub use throttle::FollowerThrottle;
pub use transport::{Directory, Locate, Peers, RaftServer};
pub use types::{Outcome, Proposal, Types};

/// An encoded [`ShardSnapshot`], as it is sent to another replica.
#[derive(Clone, Debug)]
pub struct SnapshotBytes(Vec<u8>);
