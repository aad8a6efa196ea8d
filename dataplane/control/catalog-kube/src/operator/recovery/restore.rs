//! Restores `Shard` objects that were deleted although their stream still exists, for example manually or by a pruning
//! deployment tool. The last snapshot has their content, and their records are still on the disks of the pods.
//!
//! **Invariant:** shards of a deleted or replaced stream are never restored.

use std::sync::Arc;

use anabranch_catalog::CatalogError;
use anabranch_domain::StreamName;
use anabranch_domain::catalog::{ObjectKey, Shard, Snapshot};
use tracing::warn;

use crate::client::{Planned, ignore_conflict};
use crate::config::Role;
use crate::known_names::KnownNames;
use crate::object_name::shard_object;
use crate::operator::recovery::Recovery;
use crate::view::View;
use crate::writes::writes;

/// The restored shards of one stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// Name of the `DataStream` object.
    pub stream: String,
    /// Names of the `Shard` objects.
    pub shards: Vec<String>,
}

impl Recovery {
    /// Restores all missing `Shard` objects from the last snapshot.
    pub async fn restore_shards(&self) -> Result<Vec<Restored>, CatalogError> {
        // The usual case. It does not wait for the write lock.
        if self.shared.view().inconsistent.is_empty() {
            return Ok(Vec::new());
        }
        let _guard = self.shared.write_lock.lock().await;
        let mut restored = Vec::new();
        let planned = {
            let view = self.shared.view();
            let snapshot = self.shared.newest.load_full();
            let names = KnownNames::of(&view, &self.shared.config);
            let new = &self.shared.config.new_streams;
            let mut all = Vec::new();
            for name in &view.inconsistent {
                let Some(MissingShards { stream, missing }) =
                    missing_shards(&view, name, &snapshot)
                else {
                    continue;
                };
                let before = snapshot.without_stream(name);
                let touched: Vec<_> = missing
                    .iter()
                    .map(|shard| ObjectKey::Shard(name.clone(), shard.id))
                    .collect();
                let role = Role::Operator;
                all.extend(writes(&before, &snapshot, &touched, role, &names, new));
                let shards = missing
                    .iter()
                    .map(|shard| shard_object(&stream, shard.id))
                    .collect();
                restored.push(Restored { stream, shards });
            }
            Planned::on(&view.objects, all)
        };
        for Restored { stream, shards } in &restored {
            warn!(stream, ?shards, "restoring deleted Shard objects");
        }
        ignore_conflict(self.shared.execute(planned).await)?;
        Ok(restored)
    }
}

/// Whether the next restore writes objects of the stream.
pub(super) fn is_due(view: &View, name: &StreamName, snapshot: &Snapshot) -> bool {
    view.inconsistent.contains(name) && missing_shards(view, name, snapshot).is_some()
}

/// The shards of the snapshot that have no object.
struct MissingShards {
    /// The name of the `DataStream` object.
    stream: String,
    missing: Vec<Arc<Shard>>,
}

/// `None` if no shard is missing, or if the stream is deleted or replaced.
fn missing_shards(view: &View, name: &StreamName, snapshot: &Snapshot) -> Option<MissingShards> {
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
    (!missing.is_empty()).then_some(MissingShards {
        stream: object,
        missing,
    })
}
