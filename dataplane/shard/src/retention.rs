//! Trims expired log entries in bounded rounds, and frees their disk space.

use std::sync::Arc;

use anabranch_domain::{InitialState, ShardUid, Timestamp};
use anabranch_shard_api::ReadError;
use anabranch_store::{Reserve, run_blocking};
use tracing::{debug, warn};

use super::{ShardRegistry, Trimmed};

/// Trimmed entries per shard and round. Each one costs a read of its header.
const SHARD_ENTRIES_MAX: u64 = 4_096;
/// Trimmed entries per round over all shards. Takes the disk a few seconds at most.
const ROUND_ENTRIES_MAX: u64 = 65_536;

/// A shard and its trim horizon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionTarget {
    pub shard: ShardUid,
    /// State of the shard if its log is still empty.
    pub initial_state: InitialState,
    /// Records that arrived before this time are trimmed.
    pub horizon: Timestamp,
}

/// Result of one round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Swept {
    /// Shards with trimmed entries.
    pub shards: u64,
    pub entries: u64,
    pub bytes: u64,
    /// Shards that failed to trim. The cause is logged.
    pub failed: u64,
    /// True if the next round can start immediately.
    pub has_more: bool,
}

#[derive(Debug)]
pub struct Sweeper {
    registry: Arc<ShardRegistry>,
}

impl Sweeper {
    pub fn new(registry: Arc<ShardRegistry>) -> Self {
        Self { registry }
    }

    /// Runs one round over `targets`.
    pub async fn sweep(&self, targets: &[RetentionTarget]) -> Swept {
        let mut swept = Swept::default();
        for target in targets {
            let entries_left = ROUND_ENTRIES_MAX - swept.entries;
            if entries_left == 0 {
                swept.has_more = true;
                break;
            }
            let shard = self.registry.shard(target.shard, target.initial_state);
            let entries_max = entries_left.min(SHARD_ENTRIES_MAX);
            match shard.trim(target.horizon, entries_max).await {
                Ok(trimmed) => swept.count(trimmed),
                // The shard was deleted during the round.
                Err(ReadError::Gone) => {}
                Err(error) => {
                    warn!(shard = %target.shard, %error, "failed to trim shard");
                    swept.failed += 1;
                }
            }
        }
        let store = Arc::clone(self.registry.store());
        // A commit deletes spare segments when space is low, but a store that refuses puts may have nothing to commit.
        let is_space_low = || {
            store
                .usage()
                .is_ok_and(|usage| usage.reserve == Reserve::Low)
        };
        if swept.entries > 0 || is_space_low() {
            let released = run_blocking(&**self.registry.store(), move || store.release()).await;
            if let Err(error) = released.flatten() {
                warn!(%error, "failed to free the disk space of expired records");
            }
        }
        debug!(?swept, "finished retention round");
        swept
    }
}

impl Swept {
    fn count(&mut self, trimmed: Trimmed) {
        self.shards += u64::from(trimmed.entries > 0);
        self.entries += trimmed.entries;
        self.bytes += trimmed.bytes;
        self.has_more |= trimmed.has_more;
    }
}
