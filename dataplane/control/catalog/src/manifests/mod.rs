//! Turns manifests into changes of the catalog, like `kubectl apply`, and objects of the catalog into manifests.
//!
//! A plan compares a manifest with the existing object and returns the missing changes, which are those of the API. After all
//! changes are applied, a new plan is empty. [`apply()`] commits the plans for the manifest directory of a single server, which
//! never deletes a stream or a queue. Gateways commit those for the operations in [`api`] (ADR 36).

pub mod api;
mod apply;
mod consequences;
mod consumers;
mod documents;
mod origin;
mod plan;
mod queues;
pub mod render;
mod settings;
mod shard_settings;
pub mod spec;

#[cfg(test)]
mod plan_test;

pub use anabranch_crds::data_stream::{RecordFormat, SizeLimit, WhenFull};
pub use apply::{Applier, ApplyError, apply};
pub use documents::{Document, Documents};
pub use origin::{FileObjects, MANIFEST_DIRECTORY, Origin, PLACEMENT_FIELDS, owning_tool};
pub use queues::{apply_queues, queue_of};
pub use settings::{StreamSettings, size as size_text};
pub use shard_settings::{ShardSettings, apply_shard_settings};
