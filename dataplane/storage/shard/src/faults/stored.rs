//! Stores which entries of a shard have a fault, and reads these entries again after a start.
//!
//! ```text
//! key     CatalogKey::Installation("faults/" ‖ shard uid)
//! value   version 1 (1) ‖ log index (8), for each entry
//! ```
//!
//! The value only says where to look. A release that ignores it loses nothing else.

use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::{InitialState, ShardUid};
use anabranch_shard_api::ServerProblem;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, KeyRange, Order, Store, StoreError, WriteSet, commit, run_blocking};
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::Faults;
use crate::ShardRegistry;
use crate::registry::in_background;

const KEY_PREFIX: &str = "faults/";
const VERSION: u8 = 1;
/// The scrubber can find thousands of entries in a second.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// A store that waits for space must not keep the process from ending.
const SAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The start waits for the reads, so a disk that hangs on a damaged entry must not keep the other shards from serving.
const RECALL_TIMEOUT: Duration = Duration::from_secs(30);

impl Faults {
    pub(super) fn save_soon(self: &Arc<Self>, shard: ShardUid) {
        let mut state = self.lock();
        state.unsaved.insert(shard);
        if std::mem::replace(&mut state.is_saving, true) {
            return;
        }
        drop(state);
        let weak = Arc::downgrade(self);
        in_background(async move {
            while let Some(faults) = weak.upgrade() {
                {
                    let mut state = faults.lock();
                    state.is_saving = !state.unsaved.is_empty();
                    if !state.is_saving {
                        return;
                    }
                }
                faults.save().await;
                drop(faults);
                sleep(SAVE_INTERVAL).await;
            }
        });
    }

    /// Stores the changes since the last call. A failure is only logged.
    pub(crate) async fn save(&self) {
        let Some(set) = self.take_changes() else {
            return;
        };
        // After a timeout, the write stays in the queue.
        if let Ok(Err(error)) = timeout(SAVE_TIMEOUT, commit(&*self.store, set)).await {
            warn!(%error, "failed to store the list of damaged entries");
        }
    }

    fn take_changes(&self) -> Option<WriteSet> {
        let mut state = self.lock();
        let mut changes = None::<WriteSet>;
        for shard in std::mem::take(&mut state.unsaved) {
            let kinds = state.of_shards.get(&shard).into_iter().flatten();
            let indexes = kinds.flat_map(|(_, entries)| entries.keys().flatten());
            let indexes: BTreeSet<u64> = indexes.copied().collect();
            let key = CatalogKey::Installation(format!("{KEY_PREFIX}{shard}")).encode();
            let set = changes.get_or_insert_with(WriteSet::new);
            if indexes.is_empty() {
                set.delete(Family::Catalog, key);
            } else {
                set.put_critical(Family::Catalog, key, encode(&indexes));
            }
        }
        changes
    }
}

impl ShardRegistry {
    /// Reads the entries again that had a fault before the start. `shards` are all shards on this disk.
    pub async fn recall_faults(
        &self,
        shards: &[(ShardUid, InitialState)],
    ) -> Result<(), StoreError> {
        self.recall_within(RECALL_TIMEOUT, shards).await
    }

    async fn recall_within(
        &self,
        limit: Duration,
        shards: &[(ShardUid, InitialState)],
    ) -> Result<(), StoreError> {
        timeout(limit, self.recall(shards)).await.unwrap_or_else(|_| {
            warn!(?limit, "entries with earlier faults not read in time");
            self.faults().lock().of_recall = Some(ServerProblem::warning(
                format!("The disk was too slow at the start to check earlier damage and missing keys within {limit:?}."),
                "They are reported again when a read meets them. Check the disk, and restart the process.",
            ));
            Ok(())
        })
    }

    async fn recall(&self, shards: &[(ShardUid, InitialState)]) -> Result<(), StoreError> {
        let store = Arc::clone(self.store());
        let stored = run_blocking(&**self.store(), move || read_all(&*store)).await??;
        let shards: HashMap<_, _> = shards.iter().copied().collect();
        for (uid, indexes) in stored {
            if let Some(initial_state) = shards.get(&uid) {
                let shard = self.shard(uid, *initial_state);
                // The shard notes a failure.
                let _ = shard.load().await;
                for index in indexes {
                    match shard.group().repair().read_entry(index).await {
                        Ok(Some(entry)) => self.try_keys(&entry),
                        Ok(None) => {}
                        Err(error) => self.faults().note_unreadable(uid, Some(index), &error),
                    }
                }
            }
            self.faults().save_soon(uid);
        }
        Ok(())
    }
}

/// Blocks.
fn read_all(store: &dyn Store) -> Result<Vec<(ShardUid, Vec<u64>)>, StoreError> {
    let prefix = CatalogKey::Installation(KEY_PREFIX.to_owned()).encode();
    let range = KeyRange::prefix(prefix.clone());
    let mut all = Vec::new();
    store.scan(
        Family::Catalog,
        &range,
        Order::Forward,
        &mut |key, value| {
            let shard = str::from_utf8(&key[prefix.len()..]).ok();
            all.extend(shard.and_then(|it| it.parse().ok()).zip(decode(&value)));
            ControlFlow::Continue(())
        },
    )?;
    Ok(all)
}

fn encode(indexes: &BTreeSet<u64>) -> Vec<u8> {
    let indexes = indexes.iter().flat_map(|index| index.to_be_bytes());
    std::iter::once(VERSION).chain(indexes).collect()
}

/// `None` for another version.
fn decode(bytes: &[u8]) -> Option<Vec<u64>> {
    let (indexes, _) = bytes.strip_prefix(&[VERSION])?.as_chunks();
    Some(indexes.iter().copied().map(u64::from_be_bytes).collect())
}

#[cfg(test)]
mod tests {
    use anabranch_domain::Timestamp;
    use anabranch_store::{DiskMode, FaultyStore};

    use super::*;
    use crate::handle_test::{SHARD, World, open, records};

    #[tokio::test]
    async fn a_start_does_not_wait_forever_for_a_damaged_entry() {
        let disk = FaultyStore::new();
        let world = World {
            store: disk.clone(),
            ..World::new()
        };
        let appended = open(&world.registry()).append(records(&["a"])).await;
        appended.expect("it appends");
        let key = CatalogKey::Installation(format!("{KEY_PREFIX}{SHARD}")).encode();
        let mut set = WriteSet::new();
        set.put_critical(Family::Catalog, key, encode(&[1].into()));
        commit(&*disk, set).await.expect("written");

        let registry = world.registry();
        let shards = [(SHARD, InitialState::open(Timestamp::EPOCH))];
        disk.set(DiskMode::HangsInGets);
        let limit = Duration::from_millis(50);
        let recalled = registry.recall_within(limit, &shards).await;
        disk.set(DiskMode::Normal);
        recalled.expect("the start continues");
        let problems = registry.problems();
        assert!(matches!(&problems[..], [it] if it.text.contains("too slow")));
        assert_eq!(read_all(&*disk).expect("readable"), [(SHARD, vec![1])]);
    }

    #[test]
    fn the_stored_form_is_stable_and_another_version_is_ignored() {
        let golden = [1, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 1, 2];
        assert_eq!(encode(&[258, 7].into()), golden);
        assert_eq!(decode(&golden), Some(vec![7, 258]));
        assert_eq!(decode(&[2]), None);
    }
}
