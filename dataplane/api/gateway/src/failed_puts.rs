//! Logs failed puts, and remembers them for the status.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::{PodName, ShardUid, StreamUid};
use anabranch_net::LogLimit;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;

/// The time between warnings. A full disk fails every shard of every call.
const LOG_INTERVAL: Duration = Duration::from_secs(1);
/// Longer than a put takes to fail, so that the status has no gaps with a single producer.
const REMEMBERED_FOR: Duration = Duration::from_secs(15);

/// The last failed put of each stream.
pub struct FailedPuts {
    log_limit: LogLimit,
    by_stream: Mutex<HashMap<StreamUid, LastFailure>>,
}

struct LastFailure {
    shard: ShardUid,
    at: Instant,
}

impl Default for FailedPuts {
    fn default() -> Self {
        Self {
            log_limit: LogLimit::every(LOG_INTERVAL),
            by_stream: Mutex::default(),
        }
    }
}

impl FailedPuts {
    /// Notes a put with failed `records`, the first of which was for `shard`.
    pub(crate) fn note(
        &self,
        stream: &Stream,
        shard: &Shard,
        records: usize,
        error: &dyn fmt::Display,
    ) {
        let failure = LastFailure {
            shard: shard.uid,
            at: Instant::now(),
        };
        self.by_stream.lock().insert(stream.uid, failure);
        if let Some(unlogged) = self.log_limit.count() {
            let pods: Vec<_> = shard.replicas.iter().map(PodName::as_str).collect();
            let replicas = pods.join(",");
            warn!(stream = %stream.name, shard = %shard.id, replicas, records, %error, unlogged, "put failed");
            // A single server never asks for the shards.
            self.forget_old();
        }
    }

    /// One shard of each stream with a recently failed put.
    pub(crate) fn shards(&self) -> BTreeSet<ShardUid> {
        self.forget_old();
        self.by_stream.lock().values().map(|it| it.shard).collect()
    }

    fn forget_old(&self) {
        let mut by_stream = self.by_stream.lock();
        by_stream.retain(|_, failure| failure.at.elapsed() < REMEMBERED_FOR);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::two_shards;

    #[tokio::test(start_paused = true)]
    async fn the_last_failure_of_a_stream_is_remembered_for_a_while() {
        let failed = FailedPuts::default();
        let stream = two_shards();
        for shard in stream.shards.values() {
            failed.note(&stream, shard, 1, &"no answer");
            assert_eq!(failed.shards(), [shard.uid].into());
        }
        tokio::time::advance(REMEMBERED_FOR).await;
        assert!(failed.shards().is_empty());
        assert_eq!(failed.log_limit.count(), Some(1), "the second is unlogged");
    }
}
