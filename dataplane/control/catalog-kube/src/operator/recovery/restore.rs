//! Restores `Shard` objects that were deleted although their stream still exists, for example manually or by a pruning
//! deployment tool. The last snapshot has their content, and their records are still on the disks of the pods.
//!
//! **Invariant:** shards of a deleted or replaced stream are never restored.

use std::sync::Arc;

use anabranch_catalog::{Catalog as _, CatalogError};
use anabranch_domain::StreamName;
use anabranch_domain::catalog::{ObjectKey, Shard, Snapshot};
use tracing::warn;

use super::{KnownNames, KubernetesCatalog, Role, View};
use crate::client::Planned;
use crate::writes::{shard_object, writes};

/// The restored shards of one stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// Name of the `DataStream` object.
    pub stream: String,
    /// Names of the `Shard` objects.
    pub shards: Vec<String>,
}

impl KubernetesCatalog {
    /// Restores all missing `Shard` objects from the last snapshot.
    pub async fn restore_shards(&self) -> Result<Vec<Restored>, CatalogError> {
        // The usual case. It does not wait for the write lock.
        if self.shared.view().inconsistent.is_empty() {
            return Ok(Vec::new());
        }
        let _guard = self.shared.write_lock.lock().await;
        let (planned, restored) = {
            let view = self.shared.view();
            let snapshot = self.snapshot();
            let names = KnownNames::of(&view, &self.shared.config);
            let new = &self.shared.config.new_streams;
            let mut all = Vec::new();
            let mut restored = Vec::new();
            for name in &view.inconsistent {
                let Some((stream, missing)) = missing_shards(&view, name, &snapshot) else {
                    continue;
                };
                let before = snapshot.without_stream(name);
                let touched = missing.iter().map(|shard| shard.id);
                let touched: Vec<_> = touched
                    .map(|id| ObjectKey::Shard(name.clone(), id))
                    .collect();
                let role = Role::Operator;
                all.extend(writes(&before, &snapshot, &touched, role, &names, new));
                let shards = missing.iter().map(|shard| shard_object(&stream, shard.id));
                let shards = shards.collect();
                restored.push(Restored { stream, shards });
            }
            (Planned::on(&view.objects, all), restored)
        };
        for it in &restored {
            warn!(stream = it.stream, shards = ?it.shards, "restoring deleted Shard objects");
        }
        Self::ignore_conflict(self.shared.execute(planned).await)?;
        Ok(restored)
    }
}

/// Returns the name of the `DataStream` object, and all shards of the snapshot without an object. None if no shard is
/// missing, or if the stream is deleted or replaced.
fn missing_shards(
    view: &View,
    name: &StreamName,
    snapshot: &Snapshot,
) -> Option<(String, Vec<Arc<Shard>>)> {
    let stream = snapshot.streams.get(name)?;
    let object = view.object_of_stream(name)?;
    let data_stream = view.objects.streams.get(&object)?;
    let uid = data_stream.status.as_ref()?.stream_uid.as_ref()?;
    let is_same = *uid == stream.uid.to_string();
    if !is_same || data_stream.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let is_missing = |shard: &&Arc<Shard>| view.shard(name, shard.id).is_none();
    let missing: Vec<_> = stream.shards.values().filter(is_missing).cloned().collect();
    (!missing.is_empty()).then_some((object, missing))
}
