//! Enhanced fan-out: pushes records to registered consumers.
//!
//! Tracks the open subscriptions and limits the rate of each. Reads shards through the same client as `GetRecords`.

mod changed_positions;
mod positions;
mod push;
mod rate_limit;
mod shared_frames;
mod slots;

pub use positions::store_positions;
pub use push::EventStream;
pub(crate) use push::Push;
pub use slots::Subscriptions;
pub(crate) use slots::{Slot, SubscriptionKey, TooManySubscriptions};
