//! Implements queues, which share the records of a stream among many callers that acknowledge them one by one.
//!
//! ```text
//! watchers ─ high watermarks ─► Feed ─ claims ─► state of the queue ─ ordinals ─► read from the shards ─► caller
//! ```
//!
//! Records are not copied. The replicated state of a queue (`anabranch-queue-state`) has a cursor for each shard, and the records
//! before it that are not acknowledged. Only the state decides who gets a record. A `Feed` is what one gateway knows about
//! visible records: if it is wrong, a request is wasted or late, but no record is lost or delivered twice.
//!
//! A receive passes through these files:
//!
//! 1. `watching` keeps the `feed` of the queue current, with the `watermarks` of the shards. `marks` reveal the `losses` of a `log`.
//! 2. `receiving` waits until it can claim records in the feed.
//! 3. `queues` sends a `Take` of the `protocol` to the state, which puts the records in flight.
//! 4. `records` reads the data from the shards, and the caller gets each record with a `receipt`.
//!
//! In the background, `opening` creates the state of new queues, and `monitor` measures their `backlog`.

mod api;
mod backlog;
mod feed;
mod log;
mod losses;
mod marks;
mod metrics;
mod monitor;
mod moving;
mod opening;
mod path;
pub mod protocol;
mod queues;
mod receipt;
mod receiving;
mod records;
mod watching;
mod watermarks;

pub use api::{
    Backlog, Delivery, Direction, IN_FLIGHT_MAX, Limit, Measured, QueueError, Receive,
    STATE_BYTES_MAX, STATE_BYTES_RESERVED, SettleEntry, Settlement,
};
pub use backlog::BACKLOG_AGE_MAX;
pub use metrics::QueueMetrics;
pub use monitor::QueueMonitor;
pub use path::{Path, PerPath};
pub use queues::Queues;
pub use receipt::{Receipt, Rejection};
