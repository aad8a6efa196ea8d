//! Tries the keys on the oldest and the newest records of each log, so that a wrong key file shows before a consumer fails.
//!
//! The [`Scrubber`](crate::Scrubber) tries them on all other records.

use std::ops::ControlFlow;
use std::sync::Arc;

use anabranch_domain::ShardUid;
use anabranch_store::entry::{BatchView, Entry, EntryKind};
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, KeyRange, LogError, Order, run_blocking};

use crate::ShardRegistry;
use crate::scrub::after;

/// How many entries at each end of a log are searched for records.
const ENTRIES_MAX: usize = 16;

impl ShardRegistry {
    /// Reads both ends of every log on the disk. Changes nothing. Missing keys show in the status and in the log.
    /// On a single server, so does damage.
    pub async fn check_keys(self: &Arc<Self>) {
        let mut next = Some(LogKey::new(ShardUid::from_bits(0), 0));
        while let Some(from) = next {
            let registry = Arc::clone(self);
            let checked = run_blocking(&**self.store(), move || registry.check_next_log(from));
            next = checked.await.ok().flatten().and_then(after);
        }
    }

    /// Checks the first log from `from` on, and returns its shard. Blocks.
    fn check_next_log(&self, from: LogKey) -> Option<ShardUid> {
        let rest = KeyRange::new(from.encode(), KeyRange::prefix([]).end());
        let (store, mut shard) = (self.store(), None);
        let scanned = store.scan(Family::Log, &rest, Order::Forward, &mut |key, _| {
            shard = LogKey::decode(key).ok().map(|key| key.shard);
            ControlFlow::Break(())
        });
        let shard = match scanned {
            Ok(()) => shard?,
            Err(error) => LogError::from(error).damaged_entry()?.shard,
        };
        for order in [Order::Forward, Order::Backward] {
            let mut entries = 0;
            let scanned = store.scan(
                Family::Log,
                &LogKey::all(shard),
                order,
                &mut |key, value| {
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
                },
            );
            // On a shard pod, the scrubber first asks the other replicas for a copy.
            if let Err(error) = scanned
                && self.is_single_server()
            {
                self.faults().note_failed_read(shard, &error.into());
            }
        }
        Some(shard)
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
