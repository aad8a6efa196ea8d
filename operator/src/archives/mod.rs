//! Archives closed shards whose records are all in the bucket, and records how far their records have expired (ADR 31).
//!
//! **Invariant:** it writes only what shard pods have reported. So the operator's clock decides when to ask, and expires no record.

mod controller;
mod plan;
mod reconcile;

pub(crate) use controller::ArchiveController;
