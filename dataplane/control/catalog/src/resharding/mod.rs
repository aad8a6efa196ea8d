//! Executes reshards: splits and merges of shards that accept records throughout.
//!
//! ```text
//!            catalog                       shards' logs                       catalog
//!   Begin: adds the children,  Create children → Close parents →   Finish: children Open,
//!          parents Sealing     Activate children                           parents Closed
//! ```
//!
//! `anabranch_domain::reshard` computes the next steps from the catalog and the state of the logs. This module executes
//! them and keeps no state of its own, so a new process continues where the previous one crashed. It does not depend on
//! the origin of a reshard: `SplitShard`, `MergeShards`, `UpdateShardCount` and manifests create the same object.
//!
//! Invariant: every step is idempotent. The epoch of a step lets a log refuse it when it is outdated.

mod executor;
mod failpoints;
mod operation;
mod replacement;

#[cfg(test)]
mod executor_test;

pub use anabranch_store::failpoints::arm_from_environment as arm_failpoints;
pub use executor::Executor;
pub(crate) use executor::ReshardError;
