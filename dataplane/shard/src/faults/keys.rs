//! Ends the faults of records whose key has come back into the key file.

use std::sync::Arc;

use anabranch_store::entry::KeyRing;

use super::Kind;
use crate::ShardRegistry;
use crate::registry::in_background;

impl ShardRegistry {
    /// Replaces the keys that decrypt records, and tries the entries again whose key was missing.
    pub fn reload_keys(self: &Arc<Self>, keys: KeyRing) {
        self.set_keys(keys);
        let mut state = self.faults().lock();
        let shards = state.of_shards.iter_mut();
        let lacking: Vec<_> = shards
            .filter_map(|(uid, kinds)| Some((*uid, kinds.remove(&Kind::MissingKey)?)))
            .collect();
        drop(state);
        let registry = Arc::clone(self);
        in_background(async move {
            for (uid, entries) in lacking {
                let Some(shard) = registry.get(uid) else {
                    continue;
                };
                for index in entries.into_keys().flatten() {
                    match shard.group().repair().read_entry(index).await {
                        Ok(Some(entry)) => registry.try_keys(&entry),
                        Ok(None) => {}
                        Err(error) => registry.faults().note_failed_read(uid, &error),
                    }
                }
                registry.faults().save_soon(uid);
            }
        });
    }
}
