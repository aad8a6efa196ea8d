//! Writes the leader and the conditions of `Shard` objects. They are no part of the catalog.

use anabranch_catalog::CatalogError;
use anabranch_crds::condition::{ConditionUpdate, record};
use anabranch_crds::shard::ShardStatus;
use anabranch_crds::{Shard, Time};
use anabranch_domain::{PodName, ShardId, StreamName};
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::client::{Planned, Versions};
use crate::objects::Objects;
use crate::shard_phases::{parents_closed_at, phase_patch};
use crate::writes::{Kind, Verb, Write};
use crate::{KubernetesCatalog, View};

/// Writes at the same time, and under one hold of the write lock.
pub const HEALTH_WRITES_MAX: usize = 16;

pub struct ShardHealthUpdate {
    pub stream: StreamName,
    pub shard: ShardId,
    pub leader: Option<PodName>,
    /// Written only to a status without voters. [`KubernetesCatalog::report_voters`] writes their changes.
    pub voters: Vec<PodName>,
    pub conditions: Vec<ConditionUpdate>,
}

impl KubernetesCatalog {
    /// Makes those `updates` that change something. They are computed after the wait for other writes, which can be long.
    /// Each write also brings the phase up to date, so a child shard needs no other write for its status.
    pub async fn report_shard_health(
        &self,
        updates: impl FnOnce() -> Vec<ShardHealthUpdate>,
        now: Time,
    ) -> Result<(), CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        let updates = updates();
        let planned = {
            let view = self.shared.view();
            let snapshot = self.shared.newest.load();
            let planned = updates.iter().filter_map(|update| {
                let (_, known) = view.shard(&update.stream, update.shard)?;
                let mut patch = health_patch(known.status.as_ref()?, update, now)?;
                let stream = snapshot.streams.get(&update.stream);
                let shard = stream.and_then(|it| it.shards.get(&update.shard));
                if let Some(Value::Object(fields)) = shard.and_then(|it| phase_patch(known, it)) {
                    patch.as_object_mut()?.extend(fields);
                }
                Some(status_write(&view, known, &patch))
            });
            planned.collect()
        };
        self.execute_all(planned).await
    }

    /// Removes the leader and the conditions of some shards that outlive their stream. Nobody observes them.
    pub async fn clear_health_of_retained_shards(&self) -> Result<(), CatalogError> {
        let planned = || {
            let view = self.shared.view();
            let snapshot = self.shared.newest.load();
            let outdated = view.objects.shards.values().filter(|it| {
                let stream = view.name_of.get(&it.spec.stream);
                stream.is_none_or(|name| !snapshot.streams.contains_key(name))
                    && (it.status.as_ref()).is_some_and(|it| !it.conditions.is_empty())
            });
            let patch = json!({ "leader": null, "conditions": null });
            let planned = outdated.map(|it| status_write(&view, it, &patch));
            planned.take(HEALTH_WRITES_MAX).collect::<Vec<_>>()
        };
        // The usual case. It does not wait for the write lock.
        if planned().is_empty() {
            return Ok(());
        }
        let _guard = self.shared.write_lock.lock().await;
        self.execute_all(planned()).await
    }

    /// Makes writes to different shards at the same time. Their responses make one snapshot. Up to [`HEALTH_WRITES_MAX`]
    /// writes all start before the first can fail, so a refused one skips no other.
    pub(crate) async fn execute_all(&self, planned: Vec<Planned>) -> Result<(), CatalogError> {
        let mut all = Planned {
            writes: Vec::new(),
            versions: Versions::new(),
        };
        for it in planned {
            all.writes.extend(it.writes);
            all.versions.extend(it.versions);
        }
        Self::ignore_conflict(self.shared.execute_in_any_order(all).await)
    }
}

pub(crate) fn status_write(view: &View, shard: &Shard, status: &Value) -> Planned {
    let write = Write {
        kind: Kind::Shard,
        name: shard.name_any(),
        stream: shard.spec.stream.clone(),
        verb: Verb::PatchStatus(json!({ "status": status })),
    };
    Planned::on(&view.objects, vec![write])
}

fn health_patch(status: &ShardStatus, update: &ShardHealthUpdate, now: Time) -> Option<Value> {
    let mut conditions = status.conditions.clone();
    for condition in &update.conditions {
        // Without a generation: health does not follow from the spec.
        record(&mut conditions, condition.clone(), None, now);
    }
    let leader = update.leader.as_ref().map(PodName::as_str);
    let has_changed = conditions != status.conditions || leader != status.leader.as_deref();
    let mut patch = has_changed.then(|| json!({ "leader": leader, "conditions": conditions }))?;
    if status.voters.is_empty() && !update.voters.is_empty() {
        patch["voters"] = json!(update.voters);
    }
    Some(patch)
}

/// Whether the stream is the same with either version of its shard. A new snapshot costs every process time in proportion
/// to the size of the stream, and one pod changes the health of all its shards at once.
pub(crate) fn differs_only_in_health(objects: &Objects, before: &Shard, after: &Shard) -> bool {
    if after.spec.archive.is_some_and(|it| it.closed_at.is_some()) {
        // The projection does not need its status.
        return before.spec == after.spec;
    }
    let has_derived_opening = parents_closed_at(objects, after).is_some();
    let mut before = before.clone();
    (before.metadata.resource_version).clone_from(&after.metadata.resource_version);
    if let (Some(before), Some(after)) = (&mut before.status, &after.status) {
        before.leader.clone_from(&after.leader);
        before.voters.clone_from(&after.voters);
        before.conditions.clone_from(&after.conditions);
        before.phase = after.phase;
        before.share.clone_from(&after.share);
        if has_derived_opening {
            before.opened_at = after.opened_at;
        }
    }
    before == *after
}
