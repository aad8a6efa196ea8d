//! Throughput limits of shards and call limits of operations. The caller passes the time. A refusal states when to
//! retry. There is no queue: AWS refuses calls instead of delaying them.

mod bucket;
mod call_throttle;
mod shard_throttle;

pub use bucket::{Bucket, RetryAfter};
pub use call_throttle::{CallRate, CallScope, CallThrottle};
pub use shard_throttle::{ReadThrottle, WriteThrottle};

#[cfg(test)]
mod throttle_test;
