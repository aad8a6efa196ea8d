//! Archives closed shards whose records are all in the bucket, and records how far their records have expired (ADR 31).
//!
//! **Invariant:** this controller writes only what shard pods have reported. So the operator's clock only schedules the queries,
//! and never causes a record to expire.

mod controller;
mod plan;
mod reconcile;

pub(crate) use controller::ArchiveController;
