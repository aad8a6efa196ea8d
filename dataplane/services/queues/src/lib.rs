//! Queues: the records of a stream, shared by many callers and acknowledged one by one.
//!
//! ```text
//! watchers ─ high watermarks ─► Feed ─ offers ─► state of the queue ─ ordinals ─► read from the shards ─► caller
//! ```
//!
//! Records are not copied. The replicated state of a queue (`anabranch-queue-state`) has a cursor for each shard, and the records
//! before it that are not acknowledged. Only the state decides who gets a record. A `Feed` is what one gateway knows about visible
//! records: if it is wrong, a request is wasted or late, but no record is lost or delivered twice.

mod api;
mod backlog;
mod feed;
mod metrics;
mod monitor;
mod offers;
mod opening;
pub mod protocol;
mod queues;
mod receipt;
mod receiving;
mod records;
mod watching;

pub use api::{
    Backlog, Delivery, IN_FLIGHT_MAX, Limit, Path, QueueError, Receive, STATE_BYTES_MAX,
    STATE_BYTES_RESERVED, Settlement,
};
pub use metrics::QueueMetrics;
pub use monitor::{Measured, QueueMonitor};
pub use queues::Queues;
pub use receipt::{Receipt, Rejection};
