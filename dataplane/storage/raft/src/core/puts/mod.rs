//! The path of an append through its shard: limits, deduplication of retries, batching into log entries, and the answer.
//!
//! ```text
//!  put ─► Intake: throttle, measure ─► Actor: queue ─► entry ─► … applied ─► Intake: count ─► Calls: answer
//! ```

pub(crate) mod actor;
pub(crate) mod batcher;
pub(crate) mod budget;
pub(crate) mod call_lookups;
pub(crate) mod calls;
pub(crate) mod error;
pub(crate) mod event;
mod in_flight_dedup;
pub(crate) mod intake;
pub(crate) mod meter;
pub(crate) mod reply;
mod restart_backoff;
pub(crate) mod shared;
mod sketch;
