//! Applies the manifests of a standalone server, like `kubectl apply`.
//!
//! [`plan`] compares a manifest with the existing stream and returns the missing changes, which are the same as those
//! of the API. [`apply()`] commits them. Manifests never delete a stream or a queue. After all changes are applied, a new
//! plan is empty.

mod apply;
mod plan;
mod queues;
mod shard_settings;

#[cfg(test)]
mod plan_test;

pub use apply::{Applier, ApplyError, apply};
pub use queues::{apply_queues, queue_of};
pub use shard_settings::apply_shard_settings;
