//! External versions for upserts, so that OpenSearch rejects a request that arrives after a later one. They are fencing tokens.
//!
//! A version has a number that the worker has drawn from the replicated state, and below it a count of requests. A worker draws
//! before the first request of each shard, and then confirms that it still has its lease.
//!
//! **Invariant:** a request has a higher version than all earlier requests of its shard and of the shard's ancestors, from any
//! worker. No clock decides that.
//!
//! OpenSearch forgets the version of a deleted document: see `tombstones`. So a request also has to leave the worker soon after a
//! moment at which it had its lease, and a worker that was frozen sends nothing.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anabranch_client::timestamp;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::former::state_failure;
use crate::state::PipeState;
use crate::targets::{DeliveryError, ShardStates};

/// `versions/PIPE`: the last number that a worker has drawn. It outlasts `anabranch pipe move`.
pub(crate) const VERSIONS: &str = "versions/";

/// With milliseconds above them, a version has 63 bits until the year 2248.
const COUNT_BITS: u32 = 20;
/// After this time, the worker confirms its lease again.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(5);
/// Twice the open shards of the largest stream. A shard that is forgotten draws again.
const SHARDS_MAX: usize = 20_000;

#[derive(Debug)]
pub(super) struct Versions {
    state: PipeState,
    key: String,
    lease: Arc<dyn ShardStates>,
    drawn: Mutex<Drawn>,
}

#[derive(Debug, Default)]
struct Drawn {
    unused: Range<u64>,
    /// When the worker began to draw them.
    since: Option<Instant>,
    /// When it began the last write that confirmed its lease.
    confirmed: Option<Instant>,
    /// The shards that have had a version.
    shards: HashSet<String>,
}

impl Versions {
    pub(super) fn new(state: PipeState, pipe: &str, lease: Arc<dyn ShardStates>) -> Self {
        Self {
            state,
            key: format!("{VERSIONS}{pipe}"),
            lease,
            drawn: Mutex::default(),
        }
    }

    /// The version of the next request of a shard, and a recent moment at which the worker had its lease.
    pub(super) async fn next(&self, shard_key: &str) -> Result<(u64, Instant), DeliveryError> {
        let asked = Instant::now();
        let mut drawn = self.drawn.lock().await;
        // Shards that start together share one number.
        let is_current =
            drawn.shards.contains(shard_key) || drawn.since.is_some_and(|it| it > asked);
        if !is_current || drawn.unused.is_empty() {
            let since = Instant::now();
            let number = self.draw().await?;
            // This write changes nothing. It fails if another worker has taken over, which may have drawn a lower number.
            self.lease.store(shard_key, Value::Null).await?;
            drawn.unused = number << COUNT_BITS..(number + 1) << COUNT_BITS;
            (drawn.since, drawn.confirmed) = (Some(since), Some(since));
        }
        let now = Instant::now();
        let recent = drawn.confirmed.filter(|it| now - *it < CONFIRM_INTERVAL);
        if recent.is_none() {
            self.lease.store(shard_key, Value::Null).await?;
            drawn.confirmed = Some(now);
        }
        if !drawn.shards.contains(shard_key) {
            if drawn.shards.len() >= SHARDS_MAX {
                drawn.shards.clear();
            }
            drawn.shards.insert(shard_key.to_owned());
        }
        let version = drawn.unused.next().expect("it is not empty");
        Ok((version, recent.unwrap_or(now)))
    }

    /// Makes the shard draw again, after OpenSearch had a higher version of one of its keys.
    pub(super) async fn forget(&self, shard_key: &str) {
        self.drawn.lock().await.shards.remove(shard_key);
    }

    async fn draw(&self) -> Result<u64, DeliveryError> {
        let drawing = self.state.update(&self.key, |before| {
            // At least the time, to be above the versions of a deleted pipe.
            let now = timestamp(SystemTime::now()).as_millis().unsigned_abs();
            let number = now.max(before.as_u64().unwrap_or(0).saturating_add(1));
            (Some(json!(number)), number)
        });
        drawing.await.map_err(|error| state_failure(&error))
    }
}
