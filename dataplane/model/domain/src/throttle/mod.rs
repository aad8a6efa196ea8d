//! Enforces the throughput limits of shards and the call limits of operations. The caller passes the time. The error of a
//! throttled call states when to retry. There is no queue, because AWS throttles calls instead of delaying them.

mod bucket;
mod call_throttle;
mod shard_throttle;

pub use bucket::{Bucket, RetryAfter};
pub use call_throttle::{CallRate, CallScope, CallThrottle};
pub use shard_throttle::{ReadThrottle, WriteThrottle};

#[cfg(test)]
mod throttle_test;
