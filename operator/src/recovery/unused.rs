//! Finds the shards that no stream can adopt or recover any more, so that the backup may delete their chunks.
//!
//! That a shard has no `Shard` object is no proof, because objects can be lost and rebuilt from the volumes. Nor is it proof that the
//! shard has no log, because an archived shard has none. So a volume must know of the deletion, or the objects must explain all volumes.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use anabranch_catalog_kube::ShardOrigin;
use anabranch_domain::ShardUid;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;

use super::controller::RecoveryController;
use super::unread::Inventory;
use super::volumes::Volumes;
use crate::context::Context;
use crate::pools::{
    has_list_from_backup, has_volume, is_unread_restore, listed_streams, shard_pod_of,
};

/// Reads all volumes, and returns those of `shards` that are certainly unused.
pub async fn unused_shards(
    context: Arc<Context>,
    shards: BTreeSet<ShardUid>,
) -> kube::Result<BTreeSet<ShardUid>> {
    // A new controller has no cached listing.
    let reader = RecoveryController::new(context);
    let inventory = reader.inventory().await?;
    let mut pods = Vec::new();
    for pool in &inventory.pools {
        pods.extend(inventory.mounted(pool).map(|(pod, _)| pod));
    }
    let volumes = reader.read_volumes(pods).await;
    // The objects are read last, because a shard has its object before it has a log.
    let objects = reader.context.catalog.recovery().shard_origins();
    Ok(unused(shards, &inventory, &volumes, &objects))
}

/// `objects` has the `Shard` objects by the name of their stream. It does no I/O.
pub(super) fn unused(
    mut shards: BTreeSet<ShardUid>,
    inventory: &Inventory,
    volumes: &Volumes,
    objects: &BTreeMap<String, Vec<ShardOrigin>>,
) -> BTreeSet<ShardUid> {
    let known: HashSet<_> = objects.values().flatten().map(|it| it.shard).collect();
    let may_hide_logs = |claim: &PersistentVolumeClaim| {
        let Some(pod) = shard_pod_of(claim)
            .filter(|pod| has_volume(claim) && !volumes.by_pod.contains_key(pod))
        else {
            return false;
        };
        // A pool removes a pod only when its volume is empty.
        let is_drained = inventory.pool_of(&pod).is_some() && listed_streams(claim).is_none();
        let has_known_streams = listed_streams(claim).is_some_and(|names| {
            names
                .split_terminator(',')
                .all(|name| objects.contains_key(name))
        });
        is_unread_restore(claim)
            || has_list_from_backup(claim)
            || !(is_drained || has_known_streams)
    };
    let are_objects_complete = volumes.errors.is_empty()
        && volumes
            .logs()
            .all(|log| known.contains(&log.uid) || volumes.deleted.contains(&log.uid))
        && !inventory.claims.iter().any(may_hide_logs);

    shards.retain(|shard| {
        !known.contains(shard) && (are_objects_complete || volumes.deleted.contains(shard))
    });
    shards
}
