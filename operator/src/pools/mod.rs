//! Controller for `ShardPool`: sizes the pool for its shards, assigns shards to pods, and expands volumes.

mod apply;
mod candidates;
mod free_capacity;
mod metrics;
mod observe;
mod occupancy;
pub mod placement;
mod plan;
mod reconcile;
mod status;
mod volumes;

pub use free_capacity::FreeCapacity;
pub use metrics::PoolMetrics;
pub use reconcile::{Conditions, PoolController, PoolTimeouts, reconcile};
