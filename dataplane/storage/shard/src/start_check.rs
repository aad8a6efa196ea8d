//! Reads the oldest and the newest records of each log after a start, so that a wrong key file or a lost segment shows before a
//! consumer fails.
//!
//! The [`Scrubber`](crate::Scrubber) reads all other records.

use std::ops::ControlFlow;
use std::sync::Arc;

use anabranch_domain::{InitialState, ShardUid};
use anabranch_store::entry::{BatchView, Entry, EntryKind};
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, LogError, Order, run_blocking};
use tracing::warn;

use crate::ShardRegistry;

/// How many entries at each end of a log are searched for records.
const ENTRIES_MAX: usize = 16;

impl ShardRegistry {
    /// Reads both ends of the logs of `shards`. Missing keys show in the status and in the log. On a single server, so does damage.
    /// Returns the shards that the disk could not read for another reason. The status names them until a later call succeeds.
    pub async fn check_log_ends(
        self: &Arc<Self>,
        shards: Vec<(ShardUid, InitialState)>,
    ) -> Vec<(ShardUid, InitialState)> {
        let mut unchecked = Vec::new();
        let mut last_error = None;
        for (uid, initial_state) in shards {
            let mut failure = None;
            for order in [Order::Forward, Order::Backward] {
                let registry = Arc::clone(self);
                let read =
                    run_blocking(&**self.store(), move || registry.check_log_end(uid, order));
                match read.await.map_err(LogError::from).flatten() {
                    Ok(()) => {}
                    Err(error) if error.is_damage() => {
                        // On a shard pod, the scrubber first asks the other replicas for a copy.
                        if self
                            .shard(uid, initial_state)
                            .group()
                            .repair()
                            .is_single_server()
                        {
                            self.faults().note_failed_read(uid, &error);
                        }
                    }
                    Err(error) => failure = Some(error),
                }
            }
            self.faults().note_check(uid, failure.as_ref());
            if failure.is_some() {
                unchecked.push((uid, initial_state));
                last_error = failure;
            }
        }
        if let Some(error) = last_error {
            warn!(shards = unchecked.len(), %error, "failed to check logs, retrying");
        }
        unchecked
    }

    /// Blocks.
    fn check_log_end(&self, shard: ShardUid, order: Order) -> Result<(), LogError> {
        let mut entries = 0;
        let mut visit = |key: &[u8], value| {
            entries += 1;
            let key = LogKey::decode(key).ok();
            match key.and_then(|key| Entry::decode(key, &value).ok()) {
                Some(entry) if entry.envelope().kind == EntryKind::Append => {
                    self.try_keys(&entry);
                    ControlFlow::Break(())
                }
                _ if entries < ENTRIES_MAX => ControlFlow::Continue(()),
                _ => ControlFlow::Break(()),
            }
        };
        let log = LogKey::all(shard);
        Ok(self.store().scan(Family::Log, &log, order, &mut visit)?)
    }

    /// Notes a fault if `entry` has records that cannot be decrypted.
    pub(crate) fn try_keys(&self, entry: &Entry) {
        if entry.envelope().encrypted
            && let Err(error) = BatchView::open(entry, &self.keys())
        {
            self.faults().note_failed_read(error.shard, &error.into());
        }
    }
}
