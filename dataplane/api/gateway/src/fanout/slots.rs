//! The open subscriptions: at most one `SubscribeToShard` call per consumer and shard.
//!
//! Implements the AWS rule for a second subscription of a consumer to a shard. If the first one is older than five
//! seconds, it ends with a `ResourceInUseException` event and the second one replaces it. Otherwise both end with this
//! event: a recording of 2026 shows status 200 for the second call, and the error in both event streams. Dropping a
//! [`Slot`] ends its subscription.
//! Source: <https://docs.aws.amazon.com/kinesis/latest/APIReference/API_SubscribeToShard.html>

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::ids::ShardUid;
use anabranch_domain::time::Timestamp;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::changed_positions::ChangedPositions;
use super::shared_frames::SharedFrames;

/// The minimum age at which a later call can replace a subscription.
pub(crate) const REPLACEABLE_AGE: Duration = Duration::from_secs(5);

/// A consumer and a shard. The consumer ARN contains the creation time, so a later consumer with the same name differs.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SubscriptionKey {
    pub consumer_arn: String,
    pub shard: ShardUid,
}

/// All open subscriptions of this process.
#[derive(Debug)]
pub struct Subscriptions {
    open_max: usize,
    open: Mutex<OpenSubscriptions>,
    pub(super) positions: ChangedPositions,
    pub(super) frames: SharedFrames,
    pub(super) stopping: CancellationToken,
}

#[derive(Debug, Default)]
struct OpenSubscriptions {
    next_generation: u64,
    by_key: HashMap<SubscriptionKey, OpenSubscription>,
}

#[derive(Debug)]
struct OpenSubscription {
    generation: u64,
    since: Timestamp,
    replaced: CancellationToken,
}

/// One open subscription. It ends when the slot is dropped or replaced.
#[derive(Debug)]
#[must_use = "dropping the slot ends the subscription"]
pub struct Slot {
    subscriptions: Arc<Subscriptions>,
    key: SubscriptionKey,
    generation: u64,
    replaced: CancellationToken,
}

/// The process has reached its maximum number of subscriptions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{subscriptions_max} subscriptions are open")]
pub struct TooManySubscriptions {
    pub subscriptions_max: usize,
}

impl Subscriptions {
    pub fn new(subscriptions_max: usize) -> Arc<Self> {
        Arc::new(Self {
            open_max: subscriptions_max,
            open: Mutex::default(),
            positions: ChangedPositions::default(),
            frames: SharedFrames::default(),
            stopping: CancellationToken::new(),
        })
    }

    /// Waits for `stop`, and then ends all subscriptions as if they had expired, so that their clients subscribe again.
    pub async fn end_at(self: Arc<Self>, stop: CancellationToken) {
        stop.cancelled().await;
        self.stopping.cancel();
    }

    /// Opens a subscription and replaces an existing one. If the existing one is younger than five seconds, the
    /// new one ends too.
    pub fn open(
        self: &Arc<Self>,
        key: SubscriptionKey,
        now: Timestamp,
    ) -> Result<Slot, TooManySubscriptions> {
        let mut open = self.open.lock();
        let full = open.by_key.len() >= self.open_max;
        let generation = open.next_generation;
        let replaced = CancellationToken::new();
        let subscription = OpenSubscription {
            generation,
            since: now,
            replaced: replaced.clone(),
        };
        match open.by_key.entry(key.clone()) {
            Entry::Occupied(held) if now.saturating_since(held.get().since) < REPLACEABLE_AGE => {
                held.remove().replaced.cancel();
                replaced.cancel();
            }
            Entry::Occupied(mut held) => held.insert(subscription).replaced.cancel(),
            Entry::Vacant(_) if full => {
                return Err(TooManySubscriptions {
                    subscriptions_max: self.open_max,
                });
            }
            Entry::Vacant(free) => {
                free.insert(subscription);
            }
        }
        open.next_generation += 1;
        Ok(Slot {
            subscriptions: Arc::clone(self),
            key,
            generation,
            replaced,
        })
    }

    pub fn len(&self) -> usize {
        self.open.lock().by_key.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Slot {
    /// Waits until a later subscription replaces this one.
    pub async fn replaced(&self) {
        self.replaced.cancelled().await;
    }

    /// Whether a later subscription has replaced this one.
    pub fn is_replaced(&self) -> bool {
        self.replaced.is_cancelled()
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut open = self.subscriptions.open.lock();
        // A later subscription has the same key but another generation, and must stay.
        if open
            .by_key
            .get(&self.key)
            .is_some_and(|current| current.generation == self.generation)
        {
            open.by_key.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> SubscriptionKey {
        SubscriptionKey {
            consumer_arn: "arn:aws:kinesis:us-east-1:000000000000:stream/s/consumer/c:1".to_owned(),
            shard: ShardUid::from_bits(1),
        }
    }

    fn at(secs: u64) -> Timestamp {
        Timestamp::from_secs(secs)
    }

    #[test]
    fn a_second_subscription_within_five_seconds_ends_both() {
        let subscriptions = Subscriptions::new(10);
        let first = subscriptions.open(key(), at(100)).expect("free");
        let second = subscriptions.open(key(), at(104)).expect("a place");
        assert!(first.is_replaced() && second.is_replaced());
        let third = subscriptions.open(key(), at(104)).expect("free");
        drop((first, second));
        assert!(!third.is_replaced() && subscriptions.len() == 1);
    }

    #[test]
    fn after_five_seconds_a_second_subscription_replaces_the_first() {
        let subscriptions = Subscriptions::new(10);
        let first = subscriptions.open(key(), at(100)).expect("free");
        let second = subscriptions
            .open(key(), at(105))
            .expect("replaces the first");
        assert!(first.is_replaced() && !second.is_replaced());
        drop(first);
        assert_eq!(subscriptions.len(), 1, "the second subscription stays open");
        drop(second);
        assert!(subscriptions.is_empty());
    }

    #[test]
    fn the_number_of_subscriptions_is_limited() {
        let subscriptions = Subscriptions::new(1);
        let _first = subscriptions.open(key(), at(100)).expect("free");
        let other = SubscriptionKey {
            shard: ShardUid::from_bits(2),
            ..key()
        };
        let refused = subscriptions.open(other, at(100)).expect_err("full");
        assert_eq!(
            refused,
            TooManySubscriptions {
                subscriptions_max: 1
            }
        );
    }
}
