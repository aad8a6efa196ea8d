//! Writes the `Shard` objects of archived shards (ADR 31).
//!
//! `spec.archive` alone archives a shard: [`crate::parsed_shard`] then ignores its replicas. They are removed in a later write, so
//! nothing changes if an outdated CRD makes the API server prune the field.

use std::sync::Arc;

use anabranch_catalog::CatalogError;
use anabranch_crds::Shard as ShardObject;
use anabranch_crds::data_stream::StreamPhase;
use anabranch_domain::StreamName;
use anabranch_domain::catalog::Shard;
use anabranch_domain::tiering::Archive;
use kube::ResourceExt as _;
use serde_json::json;

use crate::client::{Planned, ignore_conflict};
use crate::kind::Kind;
use crate::shared::Shared;
use crate::view::View;
use crate::writes::{Verb, Write};
use crate::{parsed_shard, rendering};

/// The number of shards that are written under one hold of the write lock, for which a reshard may wait.
const WRITES_MAX: usize = 64;
/// The shards that one call clears, so that the shards of a restore do not occupy the API server.
const CLEARED_MAX: usize = 1_024;

/// A request to write `archive` to the object of a shard. It applies only if the object still matches `shard`.
#[derive(Debug, Clone, Copy)]
pub struct Archiving<'a> {
    pub stream: &'a StreamName,
    pub shard: &'a Shard,
    pub archive: Archive,
}

/// Marks closed shards as archived.
pub struct Archives {
    pub(super) shared: Arc<Shared>,
}

impl Archives {
    /// Writes `spec.archive` of each shard.
    pub async fn archive_shards(&self, all: &[Archiving<'_>]) -> Result<(), CatalogError> {
        for batch in all.chunks(WRITES_MAX) {
            self.write_shards(|view| {
                batch
                    .iter()
                    .filter_map(|request| archiving(view, request))
                    .collect()
            })
            .await?;
        }
        Ok(())
    }

    /// Removes the replicas, voters, leader and conditions from the objects of archived shards. Restored ones get their status.
    pub async fn clear_replicas_of_archived_shards(&self) -> Result<(), CatalogError> {
        let outdated: Vec<_> = {
            let view = self.shared.view();
            view.objects
                .shards
                .values()
                .filter(|object| !clearing(&view, object).is_empty())
                .take(CLEARED_MAX)
                .map(ShardObject::name_any)
                .collect()
        };
        for batch in outdated.chunks(WRITES_MAX) {
            self.write_shards(|view| {
                let objects = batch
                    .iter()
                    .filter_map(|name| view.objects.shards.get(name));
                objects.flat_map(|object| clearing(view, object)).collect()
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
        archives.any(|archive| parsed_shard::archive(archive).has_records())
    }

    async fn write_shards(&self, plan: impl Fn(&View) -> Vec<Write>) -> Result<(), CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        let planned = {
            let view = self.shared.view();
            Planned::on(&view.objects, plan(&view))
        };
        ignore_conflict(self.shared.execute_in_stages(planned).await.map(drop))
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

/// The write that archives a shard. `None` if its object has changed since the request was made, or is not closed.
fn archiving(view: &View, request: &Archiving<'_>) -> Option<Write> {
    let expected = request.shard;
    let object = view.shard(request.stream, expected.id)?;
    let known = parsed_shard::stored_shard(object).ok()?;
    let is_same = known.uid == expected.uid
        && known.archive == expected.archive
        && known.replicas == expected.replicas;
    let patch = json!({ "spec": { "archive": rendering::archive(request.archive) } });
    (is_same && known.status.is_closed()).then(|| write(object, Verb::Patch(patch)))
}

/// The writes that remove from the object of an archived shard what only a shard on pods has.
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
    if status.any(|status| {
        status.leader.is_some() || !status.voters.is_empty() || !status.conditions.is_empty()
    }) {
        let patch = json!({ "status": { "leader": null, "voters": null, "conditions": null } });
        writes.push(write(object, Verb::PatchStatus(patch)));
    }
    let is_restore_complete = || {
        let stream = view.objects.streams.get(&object.spec.stream);
        let status = stream.and_then(|it| it.status.as_ref());
        status.is_some_and(|it| it.phase != StreamPhase::Creating)
    };
    if object
        .status
        .as_ref()
        .is_none_or(|it| it.closed_at.is_none())
        && is_restore_complete()
        && let Ok(shard) = parsed_shard::stored_shard(object)
        && shard.status.is_closed()
    {
        let patch = json!({ "status": rendering::shard_status(&shard) });
        writes.push(write(object, Verb::PatchStatus(patch)));
    }
    writes
}
