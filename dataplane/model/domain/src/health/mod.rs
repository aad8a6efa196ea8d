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
mod links;
mod readiness;
mod report;
mod report_index;
mod shard_health;

#[cfg(test)]
mod health_test;

use std::time::Duration;

pub use assess::{ShardQuestion, assess};
pub use expected_logs::{has_logs, pods_with_replicas, shards_with_logs};
pub use links::{BrokenLink, LinkSource, broken_links};
pub use readiness::{AssignedShard, CatchUp, catch_up};
pub use report::{GatewayReport, PodReport, ReplicaReport};
pub use report_index::{ReportIndex, ReportedLog};
pub use shard_health::{ShardHealth, Voter, VoterState, Writes};

/// A process counts as overloaded once it has throttled puts for this long. A shorter overload is a burst.
pub const OVERLOADED_AFTER: Duration = Duration::from_secs(3);
