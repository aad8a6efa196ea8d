//! External versions for upserts, so that OpenSearch rejects a request that arrives after a later one. They are fencing tokens.
//!
//! The high bits of a version are a number that the worker has allocated in the replicated state, and the low bits count requests.
//! A worker allocates a number before the first request of each shard, and then confirms that it still has its lease.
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
use anabranch_pipes_records::DeliveryError;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::state::{PipeStore, ShardStates};

/// `versions/PIPE`: the last number that a worker has allocated. It outlasts `anabranch pipe move`.
pub const VERSIONS: &str = "versions/";

/// The bits that count requests. With milliseconds above them, a version has 63 bits until the year 2248.
const COUNT_BITS: u32 = 20;
/// After this time, the worker confirms its lease again.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(5);
/// Twice the open shards of the largest stream. A shard that is forgotten allocates a new number.
const SHARDS_MAX: usize = 20_000;

#[derive(Debug)]
pub(super) struct Versions {
    store: Arc<dyn PipeStore>,
    key: String,
    /// A write to it succeeds only while the worker has its lease.
    lease: Arc<dyn ShardStates>,
    allocation: Mutex<Allocation>,
}

/// The version of one request.
pub(super) struct Version {
    pub number: u64,
    /// A recent moment at which the worker had its lease.
    pub lease_confirmed: Instant,
}

/// The versions that the worker may use.
#[derive(Debug, Default)]
struct Allocation {
    unused: Range<u64>,
    /// When the worker began to allocate them.
    since: Option<Instant>,
    /// When the worker began the last write that confirmed its lease.
    confirmed: Option<Instant>,
    /// The shards that have had a version.
    shards: HashSet<String>,
}

impl Versions {
    pub(super) fn new(store: Arc<dyn PipeStore>, pipe: &str, lease: Arc<dyn ShardStates>) -> Self {
        Self {
            store,
            key: format!("{VERSIONS}{pipe}"),
            lease,
            allocation: Mutex::default(),
        }
    }

    /// The version of the next request of a shard.
    pub(super) async fn next(&self, shard_key: &str) -> Result<Version, DeliveryError> {
        let asked = Instant::now();
        let mut allocation = self.allocation.lock().await;

        // Shards that start together share one number.
        let is_current = allocation.shards.contains(shard_key)
            || allocation.since.is_some_and(|since| since > asked);
        if !is_current || allocation.unused.is_empty() {
            let since = Instant::now();
            let number = self.store.update_number(&self.key, next_number).await?;
            // This write changes nothing. It fails if another worker has taken over, which may have allocated a lower number.
            self.lease.store(shard_key, Value::Null).await?;
            allocation.unused = number << COUNT_BITS..(number + 1) << COUNT_BITS;
            allocation.since = Some(since);
            allocation.confirmed = Some(since);
        }

        let now = Instant::now();
        let recent = allocation
            .confirmed
            .filter(|time| now - *time < CONFIRM_INTERVAL);
        if recent.is_none() {
            self.lease.store(shard_key, Value::Null).await?;
            allocation.confirmed = Some(now);
        }

        if !allocation.shards.contains(shard_key) {
            if allocation.shards.len() >= SHARDS_MAX {
                allocation.shards.clear();
            }
            allocation.shards.insert(shard_key.to_owned());
        }
        Ok(Version {
            number: allocation.unused.next().expect("it is not empty"),
            lease_confirmed: recent.unwrap_or(now),
        })
    }

    /// Makes the shard allocate a new number, after OpenSearch had a higher version of one of its keys.
    pub(super) async fn forget(&self, shard_key: &str) {
        self.allocation.lock().await.shards.remove(shard_key);
    }
}

/// The number after `last`. It is at least the time, so that it is above the versions of a deleted pipe with the same name.
fn next_number(last: u64) -> u64 {
    let now = timestamp(SystemTime::now()).as_millis().unsigned_abs();
    now.max(last.saturating_add(1))
}
