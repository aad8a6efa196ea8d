//! Writes the `Shard` objects of archived shards (ADR 31).
//!
//! `spec.archive` alone archives a shard: [`super::projection`] then ignores its replicas. They are removed afterwards, so an
//! outdated definition, which drops the field, changes nothing.

use anabranch_catalog::CatalogError;
use anabranch_crds::Shard as ShardObject;
use anabranch_crds::data_stream::StreamPhase;
use anabranch_domain::StreamName;
use anabranch_domain::catalog::Shard;
use anabranch_domain::tiering::Archive;
use kube::ResourceExt as _;
use serde_json::json;

use crate::client::Planned;
use crate::writes::{Kind, Verb, Write};
use crate::{KubernetesCatalog, View, projection, rendering};

/// Under one hold of the write lock, for which a reshard may wait.
const WRITES_MAX: usize = 64;
/// For each call, so that the shards of a restore do not occupy the API server.
const CLEARED_MAX: usize = 1_024;

/// Records `archive` for a shard, if its object still says what `shard` does.
#[derive(Debug, Clone, Copy)]
pub struct Archiving<'a> {
    pub stream: &'a StreamName,
    pub shard: &'a Shard,
    pub archive: Archive,
}

impl KubernetesCatalog {
    pub async fn archive_shards(&self, all: &[Archiving<'_>]) -> Result<(), CatalogError> {
        for batch in all.chunks(WRITES_MAX) {
            self.write_shards(|view| batch.iter().filter_map(|it| archiving(view, it)).collect())
                .await?;
        }
        Ok(())
    }

    /// Removes the replicas, voters, leader and conditions from the objects of archived shards. Restored ones get their status.
    pub async fn clear_replicas_of_archived_shards(&self) -> Result<(), CatalogError> {
        let outdated: Vec<_> = {
            let view = self.shared.view();
            let outdated = view.objects.shards.values();
            let outdated = outdated.filter(|it| !clearing(&view, it).is_empty());
            outdated
                .take(CLEARED_MAX)
                .map(ShardObject::name_any)
                .collect()
        };
        for batch in outdated.chunks(WRITES_MAX) {
            self.write_shards(|view| {
                let objects = batch.iter().filter_map(|it| view.objects.shards.get(it));
                objects.flat_map(|it| clearing(view, it)).collect()
            })
            .await?;
        }
        Ok(())
    }

    /// Whether only the bucket has some records of an archived shard, also of a retained one.
    pub fn has_archived_records(&self) -> bool {
        let view = self.shared.view();
        let mut archives = view
            .objects
            .shards
            .values()
            .filter_map(|it| it.spec.archive);
        archives.any(|it| projection::archive(it).has_records())
    }

    async fn write_shards(&self, plan: impl Fn(&View) -> Vec<Write>) -> Result<(), CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        let planned = {
            let view = self.shared.view();
            Planned::on(&view.objects, plan(&view))
        };
        Self::ignore_conflict(self.shared.execute_in_stages(planned).await)
    }
}

fn write(object: &ShardObject, verb: Verb) -> Write {
    Write {
        kind: Kind::Shard,
        name: object.name_any(),
        stream: object.spec.stream.clone(),
        verb,
    }
}

fn archiving(view: &View, it: &Archiving<'_>) -> Option<Write> {
    let (_, object) = view.shard(it.stream, it.shard.id)?;
    let known = projection::stored_shard(object).ok()?;
    let asked = it.shard;
    let is_same =
        (known.uid, known.archive, &known.replicas) == (asked.uid, asked.archive, &asked.replicas);
    let patch = json!({ "spec": { "archive": rendering::archive(it.archive) } });
    (is_same && known.status.is_closed()).then(|| write(object, Verb::Patch(patch)))
}

fn clearing(view: &View, object: &ShardObject) -> Vec<Write> {
    let mut writes = Vec::new();
    if object.spec.archive.is_none() {
        return writes;
    }
    if !object.spec.replicas.is_empty() {
        let patch = json!({ "spec": { "replicas": [] } });
        writes.push(write(object, Verb::Patch(patch)));
    }
    let mut status = object.status.iter();
    if status.any(|it| it.leader.is_some() || !it.voters.is_empty() || !it.conditions.is_empty()) {
        let patch = json!({ "status": { "leader": null, "voters": null, "conditions": null } });
        writes.push(write(object, Verb::PatchStatus(patch)));
    }
    let is_restore_complete = || {
        let stream = view.objects.streams.get(&object.spec.stream);
        let status = stream.and_then(|it| it.status.as_ref());
        status.is_some_and(|it| it.phase != StreamPhase::Creating)
    };
    if (object.status.as_ref()).is_none_or(|it| it.closed_at.is_none())
        && is_restore_complete()
        && let Ok(shard) = projection::stored_shard(object)
        && shard.status.is_closed()
    {
        let patch = json!({ "status": rendering::shard_status(&shard) });
        writes.push(write(object, Verb::PatchStatus(patch)));
    }
    writes
}
