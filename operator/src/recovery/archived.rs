//! Adds the archived shards of a stream, which have no logs, to the sources of its recovery (ADR 31).

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use anabranch_domain::catalog::Shard;
use anabranch_domain::{ShardId, ShardUid, StreamUid, Timestamp};
use anabranch_shard_api::StoredLog;
use futures_util::future::try_join_all;

use super::controller::RecoveryController;
use super::volumes::Volumes;

impl RecoveryController {
    /// Returns `objects` together with the archived shards that any of the `volumes` has stored.
    pub(super) async fn with_archived(
        &self,
        objects: &[Shard],
        stream: StreamUid,
        volumes: &Volumes,
    ) -> anyhow::Result<Vec<Shard>> {
        let pods = volumes.by_pod.keys();
        let stored = try_join_all(pods.map(|pod| self.archives.stored_archives(pod, stream)))
            .await
            .map_err(anyhow::Error::msg)?
            .into_iter()
            .flatten();
        Ok(combine(objects, stored, &volumes.deleted))
    }
}

/// Combines the shards in `objects` with those that are `stored` on volumes. A stored shard replaces its object,
/// because the object can be from before the shard closed, or lack its status. It does no I/O.
pub(super) fn combine(
    objects: &[Shard],
    stored: impl Iterator<Item = Shard>,
    deleted: &HashSet<ShardUid>,
) -> Vec<Shard> {
    let mut all: BTreeMap<_, _> = objects
        .iter()
        .map(|shard| (shard.uid, shard.clone()))
        .collect();
    for mut shard in stored.filter(|shard| !deleted.contains(&shard.uid)) {
        let known = all.get(&shard.uid).and_then(|object| object.archive);
        if let (Some(known), Some(archive)) = (known, shard.archive) {
            shard.archive = known.merge(archive).or(Some(known));
        }
        all.insert(shard.uid, shard);
    }
    all.into_values().collect()
}

/// Whether a shard has replicas in `objects`, and most of them lack its log. It may have been archived since. It does no I/O.
pub(super) fn may_lack_archive(objects: &[Shard], logs: &[&StoredLog]) -> bool {
    let mut found = HashMap::<ShardUid, usize>::new();
    for log in logs {
        *found.entry(log.uid).or_default() += 1;
    }
    let mut placed = objects
        .iter()
        .filter(|shard| shard.opened_at.is_some() && !shard.replicas.is_empty());
    placed.any(|shard| found.get(&shard.uid).unwrap_or(&0) * 2 <= shard.replicas.len())
}

/// The parents that are missing from `shards` although they closed after `horizon`. They can have expired only if the
/// retention period was shorter then. Otherwise the object of an archived parent may have been deleted, which no log
/// shows. It does no I/O.
pub(super) fn missing_parents<'a>(
    shards: impl Iterator<Item = &'a Shard> + Clone,
    horizon: Timestamp,
) -> BTreeSet<ShardId> {
    let known: HashSet<_> = shards.clone().map(|shard| shard.id).collect();
    let recent = shards.filter(|shard| shard.opened_at.is_some_and(|at| at >= horizon));
    recent
        .flat_map(Shard::parents)
        .filter(|id| !known.contains(id))
        .collect()
}

/// The number of closed shards with an archive.
pub(super) fn count(shards: &[Shard]) -> usize {
    let archived = shards.iter().filter(|shard| shard.archive.is_some());
    archived.filter(|shard| shard.status.is_closed()).count()
}
