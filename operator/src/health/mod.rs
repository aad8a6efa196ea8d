//! Observes the health of all shards, for conditions, metrics, rollouts and disruption budgets.
//!
//! ```text
//!  monitor: asks each pod ─► tracker: anabranch_domain::health::assess, and how long a fault has lasted ─► HealthReport
//!  publish: HealthReport ─► metrics, and the leader and conditions of each Shard
//! ```
//!
//! **Invariant:** nobody waits for a pod. Readers get the latest report, and a slow pod delays only its own part of it.

pub(crate) mod conditions;
mod metrics;
mod monitor;
mod publish;
mod report;
mod tracker;

#[cfg(test)]
pub(crate) mod fixture;
#[cfg(test)]
mod tracker_test;

pub use metrics::HealthMetrics;
pub use monitor::HealthMonitor;
pub use publish::HealthPublisher;
pub use report::{
    HandoverState, HealthReport, LeaderTransfer, ObservedShard, ShardWithFactor, UnobservedShard,
};
