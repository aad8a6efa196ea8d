//! Writes the leader and the conditions to the status of `Shard` objects. These fields are not part of the catalog.

mod phases;

use std::sync::Arc;

use anabranch_catalog::CatalogError;
use anabranch_crds::Time;
use anabranch_crds::condition::{ConditionUpdate, record};
use anabranch_crds::shard::ShardStatus;
use anabranch_domain::{PodName, ShardId, StreamName};
use serde_json::{Value, json};

use crate::operator::common_writes::status_write;
use crate::operator::health::phases::phase_patch;
use crate::shared::Shared;

/// The number of writes that are made at the same time, under one hold of the write lock.
pub const HEALTH_WRITES_MAX: usize = 16;

/// What the operator has observed of one shard.
pub struct ShardHealthUpdate {
    pub stream: StreamName,
    pub shard: ShardId,
    pub leader: Option<PodName>,
    /// Written only to a status without voters. [`Replicas::report_voters`](crate::Replicas::report_voters) writes their changes.
    pub voters: Vec<PodName>,
    pub conditions: Vec<ConditionUpdate>,
}

/// Publishes the health of shards in the status of their objects.
pub struct Health {
    pub(super) shared: Arc<Shared>,
}

impl Health {
    /// Reads the status of a shard. `None` if it has none.
    pub fn with_shard_status<T>(
        &self,
        stream: &StreamName,
        shard: ShardId,
        read: impl FnOnce(&anabranch_crds::shard::ShardStatus) -> T,
    ) -> Option<T> {
        let view = self.shared.view();
        view.shard(stream, shard)?.status.as_ref().map(read)
    }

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
                let known = view.shard(&update.stream, update.shard)?;
                let mut patch = health_patch(known.status.as_ref()?, update, now)?;
                let stream = snapshot.streams.get(&update.stream);
                let shard = stream.and_then(|stream| stream.shards.get(&update.shard));
                if let Some(Value::Object(fields)) =
                    shard.and_then(|shard| phase_patch(known, shard))
                {
                    patch.as_object_mut()?.extend(fields);
                }
                Some(status_write(&view, known, &patch))
            });
            planned.collect()
        };
        self.shared.execute_all(planned).await
    }

    /// Removes the leader and the conditions of some shards that outlive their stream. Nobody observes them.
    pub async fn clear_health_of_retained_shards(&self) -> Result<(), CatalogError> {
        let planned = || {
            let view = self.shared.view();
            let snapshot = self.shared.newest.load();
            let retained = view.objects.shards.streams().filter(|object| {
                let stream = view.name_of.get(*object);
                stream.is_none_or(|name| !snapshot.streams.contains_key(name))
            });
            let outdated = retained
                .flat_map(|object| view.objects.shards_of(object))
                .filter(|shard| {
                    shard
                        .status
                        .iter()
                        .any(|status| !status.conditions.is_empty())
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
        self.shared.execute_all(planned()).await
    }
}

/// The fields of `status` that `update` changes. `None` if its leader and conditions stay as they are.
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
