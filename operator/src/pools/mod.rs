//! Controller for `ShardPool`: sizes the pool for its shards, assigns shards to pods, expands volumes, and
//! restarts pods for a new template.

mod apply;
mod candidates;
mod claims;
mod free_capacity;
mod metrics;
mod observe;
mod occupancy;
pub mod placement;
mod plan;
mod reconcile;
mod rollout;
mod status;
mod volumes;

pub use claims::{has_volume, pod_of_claim};
pub use free_capacity::FreeCapacity;
pub use metrics::PoolMetrics;
pub use reconcile::{Conditions, PoolController, PoolTimeouts, reconcile};
