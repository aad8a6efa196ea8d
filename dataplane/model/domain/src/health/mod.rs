//! The health of a shard: which voters are reachable and caught up, whether it accepts writes, and which pods may stop.
//!
//! ```text
//! PodReport of each pod that answers ─► assess ─► ShardHealth ─► conditions, metrics, status, rollouts, budgets
//! ```
//!
//! **Invariant:** only [`assess`] decides. It needs nothing from a running Raft group, so asking does not start an idle
//! one.

mod assess;
mod expected_logs;
mod readiness;
mod report;
mod shard_health;

#[cfg(test)]
mod health_test;

pub use assess::{ShardQuestion, assess, highest_ordinal};
pub use expected_logs::{has_logs, pods_with_replicas, shards_with_logs};
pub use readiness::{CatchUp, catch_up};
pub use report::{PodReport, ReplicaReport};
pub use shard_health::{ShardHealth, Voter, VoterState, Writes};
