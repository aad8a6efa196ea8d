//! The operator's writes for objects that users create: a new `DataStream` gets its UID and its shards, and a new
//! `Reshard` is accepted or refused.

use std::collections::BTreeMap;

use anabranch_catalog::{Catalog as _, CatalogError};
use anabranch_crds::condition::Condition;
use anabranch_crds::reshard::ReshardPhase;
use anabranch_crds::{DataStream, DesiredStream, Reshard, labels};
use anabranch_domain::catalog::{
    Account, Change, CreateStream, MergeShards, ObjectKey, RecordDistribution, ReshardId,
    ReshardKind, ScaleStream, SetShardBoundaries, Snapshot, SplitShard, StreamMode,
};
use anabranch_domain::quota::Limits;
use anabranch_domain::{ShardUid, StreamName, StreamUid};
use anabranch_process::Entropy;
use k8s_openapi::api::core::v1::ObjectReference;
use kube::{Resource as _, ResourceExt};
use serde_json::{Value, json};
use tracing::info;

use super::{KnownNames, KubernetesCatalog, Role, View, projection, rendering};
use crate::adopt_orphans::{is_created_for, retained_shards_of};
use crate::client::{Planned, WriteError};
use crate::objects::{Change as ObjectChange, Event, Objects};
use crate::recover::{is_restored, restored_reshards};
use crate::writes::{Kind, Verb, Write, writes};

impl KubernetesCatalog {
    /// Gives a new `DataStream` object its stream UID and its shards. Shards from an interrupted earlier attempt are
    /// kept.
    pub async fn initialize_stream(
        &self,
        object: &str,
        entropy: &dyn Entropy,
    ) -> Result<(), CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        let Some(planned) = self.plan_creation(object, entropy)? else {
            return Ok(());
        };
        let shards = planned.writes.iter().filter(|it| it.kind == Kind::Shard);
        let shards = shards.count();
        Self::ignore_conflict(self.shared.execute_in_stages(planned).await)?;
        info!(object, shards, "created the shards of a new stream");
        Ok(())
    }

    /// None if the object is initialized or deleted.
    fn plan_creation(
        &self,
        object: &str,
        entropy: &dyn Entropy,
    ) -> Result<Option<Planned>, CatalogError> {
        let view = self.shared.view();
        let Some(data_stream) = view.objects.streams.get(object) else {
            return Ok(None);
        };
        if view.is_initialized(object) {
            return Ok(None);
        }
        let spec = DesiredStream::of(data_stream)
            .map_err(|invalid| CatalogError::Unavailable(invalid.to_string()))?;
        let account = Account::clone(&self.shared.newest.load().account);
        if !retained_shards_of(&view, data_stream).is_empty() {
            let text = "shards of a deleted stream with this name still exist".to_owned();
            return Err(CatalogError::Unavailable(text));
        }
        let existing: BTreeMap<_, _> = view
            .objects
            .shards_of(object)
            .map(|shard| (shard.spec.shard_id.as_str(), &shard.spec))
            .collect();
        let uid = existing
            .values()
            .next()
            .and_then(|shard| shard.stream_uid.parse().ok());
        let uid = uid.unwrap_or_else(|| StreamUid::from_bits(entropy.random_u128()));
        let change = create(&spec, uid, entropy)?;
        let mut empty = Snapshot::new(account, Limits::unlimited());
        empty.deleted = self.shared.newest.load().deleted.clone();
        let (after, mut touched) = empty.apply(&change.into(), self.shared.clock.now())?;
        touched.retain(|key| match key {
            ObjectKey::Shard(_, id) => !existing.contains_key(id.to_string().as_str()),
            _ => true,
        });
        let names = KnownNames::of(&view, &self.shared.config);
        let mut all: Vec<_> = add_finalizer(data_stream).into_iter().collect();
        let role = Role::Operator;
        let new = &self.shared.config.new_streams;
        all.extend(writes(&empty, &after, &touched, role, &names, new));
        Ok(Some(Planned::on(&view.objects, all)))
    }

    /// Accepts or refuses a `Reshard` of a user. Returns the reason of a refusal.
    pub async fn accept_reshard(&self, object: &str) -> Result<Option<String>, CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        let planned = {
            let view = self.shared.view();
            let Some(reshard) = view
                .objects
                .reshards
                .get(object)
                .filter(|it| is_pending(it))
            else {
                return Ok(None);
            };
            let stream = view.name_of.get(&reshard.spec.stream);
            let kind = projection::reshard_kind(reshard);
            let reason = reshard.spec.reason.clone();
            let owner = view.objects.streams.get(&reshard.spec.stream);
            let decision = match (stream, kind) {
                _ if owner.is_some_and(|owner| is_restored(reshard, owner)) => {
                    Err("it was restored from a backup, and is not repeated".to_owned())
                }
                (None, _) => Err("the DataStream does not exist".to_owned()),
                (_, None) => Err("the spec is invalid".to_owned()),
                (Some(stream), Some(kind)) => self.validate_reshard(stream, kind, reason),
            };
            let (status, refusal) = match decision {
                Ok(None) => return Ok(None),
                Ok(Some(accepted)) => (accepted, None),
                Err(message) => {
                    let status = json!({ "phase": "Failed", "message": message });
                    (status, Some(message))
                }
            };
            let write = |verb| Write {
                kind: Kind::Reshard,
                name: object.to_owned(),
                stream: reshard.spec.stream.clone(),
                verb,
            };
            // A backup may drop the status, and keeps annotations.
            let mark = owner.filter(|_| refusal.is_none()).map(|owner| {
                let annotations = json!({ labels::MADE_FOR: owner.metadata.uid });
                Verb::Patch(json!({ "metadata": { "annotations": annotations } }))
            });
            let status = Verb::PatchStatus(json!({ "status": status }));
            let writes = mark.into_iter().chain([status]).map(write).collect();
            (Planned::on(&view.objects, writes), refusal)
        };
        let (planned, refusal) = planned;
        Self::ignore_conflict(self.shared.execute(planned).await)?;
        Ok(refusal)
    }

    /// Returns the status of an accepted reshard, or the reason of a refusal. None while the stream is busy, so that
    /// the reshard has to wait.
    fn validate_reshard(
        &self,
        stream: &StreamName,
        kind: ReshardKind,
        reason: String,
    ) -> Result<Option<Value>, String> {
        let snapshot = self.snapshot();
        let is_busy = snapshot
            .streams
            .get(stream)
            .is_none_or(|stream| !stream.is_serving() || stream.running_reshard().is_some());
        if is_busy {
            return Ok(None);
        }
        let change: Change = match kind {
            ReshardKind::Split {
                shard,
                new_starting_hash_key,
            } => SplitShard {
                stream: stream.clone(),
                shard,
                new_starting_hash_key,
                reason,
            }
            .into(),
            ReshardKind::Merge { shard, adjacent } => MergeShards {
                stream: stream.clone(),
                shard,
                adjacent,
                reason,
            }
            .into(),
            ReshardKind::Uniform { target } => ScaleStream {
                stream: stream.clone(),
                target,
                reason,
            }
            .into(),
            ReshardKind::Boundaries { added, removed } => SetShardBoundaries {
                stream: stream.clone(),
                added,
                removed,
                decided_on: None,
                reason,
            }
            .into(),
        };
        let (after, _) = snapshot
            .apply(&change, self.shared.clock.now())
            .map_err(|refused| refused.to_string())?;
        let accepted = after.streams[stream].reshards.get_max();
        Ok(accepted.map(|(_, reshard)| rendering::reshard_status(reshard)))
    }

    /// Deletes restored reshards, and shards of an interrupted split whose siblings were never created. The write lock
    /// ensures that no split is being written at the same time.
    pub async fn delete_orphaned(&self, object: &str) -> Result<(), CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        let planned = {
            let view = self.shared.view();
            let snapshot = self.shared.newest.load();
            let name = view.name_of.get(object).filter(|name| {
                !view.inconsistent.contains(*name)
                    && view.object_of_stream(name).as_deref() == Some(object)
            });
            let visible = name.and_then(|name| Some(snapshot.streams.get(name)?.shards.len()));
            // The usual case: the snapshot has all objects. It parses none of them.
            let orphaned = if visible == Some(view.objects.shards_of(object).count()) {
                Vec::new()
            } else {
                projection::orphaned(&view.objects, object)
            };
            let writes = orphaned.into_iter().map(|name| Write {
                kind: Kind::Shard,
                name,
                stream: object.to_owned(),
                verb: Verb::Delete,
            });
            let stream = view.objects.streams.get(object);
            let restored = stream
                .into_iter()
                .flat_map(|it| restored_reshards(&view, it));
            Planned::on(&view.objects, writes.chain(restored).collect())
        };
        Self::ignore_conflict(self.shared.execute(planned).await)
    }

    /// Removes the finalizer of a `DataStream` object, so that Kubernetes can delete it.
    pub async fn remove_finalizer(&self, object: &str) -> Result<(), CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        let mut writes = {
            let view = self.shared.view();
            unfinished_shards(&view, object)
        };
        writes.push(Write {
            kind: Kind::Stream,
            name: object.to_owned(),
            stream: object.to_owned(),
            verb: Verb::RemoveFinalizer,
        });
        // No known versions: the write reads the current object and keeps the finalizers of others.
        let planned = Planned::on(&Objects::default(), writes);
        Self::ignore_conflict(self.shared.execute(planned).await)
    }

    /// Writes status fields that are not part of the catalog, such as conditions. `object` is the version that they are
    /// based on. If the object has changed since, nothing is written.
    pub async fn write_status(
        &self,
        object: &DataStream,
        status: Value,
    ) -> Result<(), CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        Self::ignore_conflict(self.patch_status(object, status).await)
    }

    /// Like [`Self::write_status`], but does not wait for other writes, which may hang. Returns false if the object has
    /// changed.
    pub async fn write_conditions(
        &self,
        object: &DataStream,
        conditions: &[Condition],
    ) -> Result<bool, CatalogError> {
        self.try_write_status(object, json!({ "conditions": conditions }))
            .await
    }

    /// Like [`Self::write_conditions`], for any fields.
    pub async fn try_write_status(
        &self,
        object: &DataStream,
        status: Value,
    ) -> Result<bool, CatalogError> {
        let written = self.patch_status(object, status).await;
        let is_written = written.is_ok();
        Self::ignore_conflict(written).map(|()| is_written)
    }

    async fn patch_status(&self, object: &DataStream, status: Value) -> Result<(), WriteError> {
        let name = object.name_any();
        let write = Write {
            kind: Kind::Stream,
            name: name.clone(),
            stream: name,
            verb: Verb::PatchStatus(json!({ "status": status })),
        };
        let mut known = Objects::default();
        known.apply(Event::Stream(ObjectChange::Applied(Box::new(
            object.clone(),
        ))));
        self.shared.execute(Planned::on(&known, vec![write])).await
    }

    /// The reference to a `Reshard` object, for events.
    pub fn reshard_reference(&self, object: &str) -> Option<ObjectReference> {
        let view = self.shared.view();
        view.objects
            .reshards
            .get(object)
            .map(|reshard| reshard.object_ref(&()))
    }

    /// The reference to a stream's `Reshard` with this number, for events.
    pub fn reshard_reference_of(
        &self,
        stream: &StreamName,
        id: ReshardId,
    ) -> Option<ObjectReference> {
        let view = self.shared.view();
        let object = view.object_of_stream(stream)?;
        let mut reshards = view.objects.reshards_of(&object);
        let reshard = reshards.find(|it| super::accepted_number(it) == Some(id.number()))?;
        Some(reshard.object_ref(&()))
    }

    pub fn object(&self, name: &str) -> Option<DataStream> {
        let view = self.shared.view();
        view.objects.streams.get(name).cloned()
    }

    /// All `DataStream` objects.
    pub fn data_streams(&self) -> Vec<DataStream> {
        let view = self.shared.view();
        view.objects.streams.values().cloned().collect()
    }

    /// The names of all `Reshard` objects that are neither accepted nor refused yet.
    pub fn pending_reshards(&self) -> Vec<String> {
        let view = self.shared.view();
        let pending = view.objects.reshards.values().filter(|it| is_pending(it));
        pending.map(ResourceExt::name_any).collect()
    }

    /// Treats a conflict as success, because the next reconciliation decides again on the new objects.
    pub(crate) fn ignore_conflict(written: Result<(), WriteError>) -> Result<(), CatalogError> {
        match written {
            Ok(()) | Err(WriteError::Conflict) => Ok(()),
            Err(WriteError::Failed(failure)) => Err(CatalogError::Unavailable(failure)),
        }
    }
}

/// Deletes the shards of a `DataStream` object that was deleted before its stream was complete. They have no records.
fn unfinished_shards(view: &View, object: &str) -> Vec<Write> {
    let Some(data_stream) = view.objects.streams.get(object) else {
        return Vec::new();
    };
    if view.is_initialized(object) {
        return Vec::new();
    }
    let shards = view.objects.shards_of(object);
    let shards = shards.filter(|shard| is_created_for(shard, data_stream));
    shards
        .map(|shard| Write {
            kind: Kind::Shard,
            name: shard.name_any(),
            stream: object.to_owned(),
            verb: Verb::Delete,
        })
        .collect()
}

/// Whether the reshard is neither accepted nor refused yet.
fn is_pending(reshard: &Reshard) -> bool {
    let phase = reshard.status.as_ref().map(|status| status.phase);
    super::accepted_number(reshard).is_none() && phase != Some(ReshardPhase::Failed)
}

/// Adds the finalizer of Anabranch and keeps those of others. None if the object has it.
pub(crate) fn add_finalizer(object: &DataStream) -> Option<Write> {
    let name = object.name_any();
    let mut finalizers = object.finalizers().to_vec();
    if finalizers.iter().any(|it| it == labels::FINALIZER) {
        return None;
    }
    finalizers.push(labels::FINALIZER.to_owned());
    Some(Write {
        kind: Kind::Stream,
        name: name.clone(),
        stream: name,
        verb: Verb::Patch(json!({ "metadata": { "finalizers": finalizers } })),
    })
}

fn create(
    spec: &DesiredStream,
    uid: StreamUid,
    entropy: &dyn Entropy,
) -> Result<CreateStream, CatalogError> {
    let name = spec
        .stream_name
        .parse()
        .map_err(|_| CatalogError::Unavailable("invalid stream name".to_owned()))?;
    let shards = 0..spec.shards_at_creation();
    Ok(CreateStream {
        name,
        uid,
        // Only the shards of this change are written. Settings always come from the spec.
        mode: StreamMode::Provisioned,
        shard_uids: shards
            .map(|_| ShardUid::from_bits(entropy.random_u128()))
            .collect(),
        tags: std::collections::BTreeMap::new(),
        max_record_size_kib: None,
        warm_throughput_mibps: None,
        record_distribution: None::<RecordDistribution>,
    })
}
