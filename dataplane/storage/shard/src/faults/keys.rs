//! Ends the faults of records whose key has come back into the key file.

use anabranch_store::entry::KeyRing;

use super::Kind;
use crate::ShardRegistry;

impl Kind {
    pub(super) fn is_ended_by(self, keys: &KeyRing) -> bool {
        matches!(self, Self::MissingKey(key) if keys.get(key).is_some())
    }
}

impl ShardRegistry {
    /// Replaces the keys that decrypt records. The faults of keys that are still missing remain.
    pub fn reload_keys(&self, keys: KeyRing) {
        self.set_keys(keys);
        let keys = self.keys();
        let mut changed = Vec::new();
        for (uid, kinds) in &mut self.faults().lock().of_shards {
            let before = kinds.len();
            kinds.retain(|kind, _| !kind.is_ended_by(&keys));
            if kinds.len() < before {
                changed.push(*uid);
            }
        }
        for uid in changed {
            self.faults().save_soon(uid);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use anabranch_shard_api::{Append, ReadFrom};
    use anabranch_store::entry::RecordKey;

    use super::*;
    use crate::handle_test::{World, everything, open, records};

    #[tokio::test]
    async fn a_missing_key_is_reported_without_a_gap_until_it_is_back() {
        let [needed, other] = [7, 8].map(|byte| Arc::new(RecordKey::new([byte; 32])));
        let registry = Arc::new(World::new().registry());
        let shard = open(&registry);
        let append = Append {
            encryption_key: Some(Arc::clone(&needed)),
            ..records(&["secret"])
        };
        shard.append(append).await.expect("it appends");
        let read = shard.read(ReadFrom::TrimHorizon, everything()).await;
        assert!(read.is_err());
        let reported = registry.problems();
        assert_eq!(reported.len(), 1);

        let mut keys = KeyRing::new();
        keys.add(other);
        registry.reload_keys(keys.clone());
        assert_eq!(registry.problems(), reported);
        keys.add(needed);
        registry.reload_keys(keys);
        assert_eq!(registry.problems(), []);
    }
}
