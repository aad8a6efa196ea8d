//! Periodically reads all logs at a bounded rate, to find corrupt entries while another replica can still restore them.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use anabranch_shard::{Scrubber, ShardRegistry, StartCheck, StoreMetrics, StoredShard};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::options::StorageOptions;

/// The pause before the first check, so that it does not slow down the start.
const START_DELAY: Duration = Duration::from_mins(1);
/// The pause after a read error.
const ERROR_BACKOFF: Duration = Duration::from_mins(1);

/// The periodic check of all logs for disk corruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScrubOptions {
    /// Average bytes read per second. 0 turns the check off.
    pub bytes_per_second: u64,
    /// Pause between two complete checks.
    pub interval: Duration,
}

impl ScrubOptions {
    pub(crate) fn of(storage: &StorageOptions) -> Self {
        Self {
            bytes_per_second: storage.scrub_rate,
            interval: storage.scrub_interval,
        }
    }
}

/// Checks the ends of the logs of `stored`, and then all logs in rounds until `stop` is cancelled.
pub(super) async fn scrub_periodically(
    shards: Arc<ShardRegistry>,
    stored: Vec<StoredShard>,
    metrics: StoreMetrics,
    options: ScrubOptions,
    stop: CancellationToken,
) {
    let ends = stop.run_until_cancelled(check_log_ends(Arc::clone(&shards), stored));
    tokio::join!(ends, scrub(shards, metrics, options, &stop));
}

/// Repeats the check until the disk has read the ends of all logs.
async fn check_log_ends(shards: Arc<ShardRegistry>, mut unchecked: Vec<StoredShard>) {
    let check = StartCheck::new(shards);
    loop {
        unchecked = check.check_log_ends(unchecked).await;
        if unchecked.is_empty() {
            return;
        }
        sleep(ERROR_BACKOFF).await;
    }
}

async fn scrub(
    shards: Arc<ShardRegistry>,
    metrics: StoreMetrics,
    options: ScrubOptions,
    stop: &CancellationToken,
) {
    let Some(rate) = NonZeroU64::new(options.bytes_per_second) else {
        return;
    };
    let mut scrubber = Scrubber::new(shards);
    let mut pause = START_DELAY.min(options.interval);
    let mut round_bytes = 0;
    let mut round_lost = 0;
    while stop.run_until_cancelled(sleep(pause)).await.is_some() {
        pause = match scrubber.step().await {
            Ok(read) => {
                metrics.scrubbed_bytes.inc_by(read.bytes);
                round_bytes += read.bytes;
                round_lost += read.lost;
                if read.is_complete {
                    info!(bytes = round_bytes, "disk check complete");
                    if round_lost > 0 {
                        error!(
                            entries = round_lost,
                            "records lost: corrupt entries have no intact replica"
                        );
                    }
                    round_bytes = 0;
                    round_lost = 0;
                    options.interval
                } else {
                    Duration::from_millis(read.disk_bytes.saturating_mul(1_000) / rate)
                }
            }
            Err(failed) => {
                warn!(%failed, "cannot read the logs, retrying");
                ERROR_BACKOFF.min(options.interval)
            }
        };
    }
}
