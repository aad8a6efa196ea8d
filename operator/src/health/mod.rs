//! Observes the health of all shards, for conditions, metrics, rollouts and disruption budgets.
//!
//! ```text
//!  monitor: asks each pod ─► tracker: anabranch_domain::health::assess, and how long a fault has lasted ─► HealthReport
//! ```
//!
//! **Invariant:** nobody waits for a pod. Readers get the latest report, and a slow pod delays only its own part of it.

mod monitor;
mod report;
mod tracker;

pub use monitor::HealthMonitor;
pub use report::{HealthReport, ObservedShard};
