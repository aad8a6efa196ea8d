//! The operator's writes to `DataStream` objects: a new one gets its UID and its shards, each gets its status, and a deleted
//! one loses its finalizer.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_catalog::CatalogError;
use anabranch_crds::condition::Condition;
use anabranch_crds::data_stream::StreamPhase;
use anabranch_crds::{DataStream, DesiredStream};
use anabranch_domain::catalog::{Account, CreateStream, ObjectKey, Snapshot};
use anabranch_domain::quota::Limits;
use anabranch_domain::{ShardUid, StreamUid};
use anabranch_process::Entropy;
use kube::ResourceExt as _;
use serde_json::{Value, json};
use tracing::info;

use crate::client::{Planned, WriteError, ignore_conflict};
use crate::config::Role;
use crate::fields::is_created_for;
use crate::kind::Kind;
use crate::known_names::KnownNames;
use crate::objects::{Change as ObjectChange, Event, Objects};
use crate::operator::common_writes::{add_finalizer, deletion};
use crate::operator::recovery::adopt_orphans::retained_shards_of;
use crate::operator::reshards::restored_reshards;
use crate::owner::{deletion_policy, has_manifest};
use crate::projection;
use crate::shared::Shared;
use crate::view::View;
use crate::writes::{Verb, Write, writes};

/// Initializes `DataStream` objects, writes their status and releases them for deletion.
pub struct Streams {
    pub(super) shared: Arc<Shared>,
}

impl Streams {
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
        let shards = planned
            .writes
            .iter()
            .filter(|it| it.kind == Kind::Shard)
            .count();
        ignore_conflict(self.shared.execute_in_stages(planned).await.map(drop))?;
        info!(object, shards, "created the shards of a new stream");
        Ok(())
    }

    /// The writes that create the stream. `None` if the object is initialized or deleted.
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
            .and_then(|shard| shard.stream_uid.parse().ok())
            .unwrap_or_else(|| StreamUid::from_bits(entropy.random_u128()));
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

    /// Deletes restored reshards, and shards of an interrupted split whose siblings were never created. The write lock
    /// ensures that no split is being written at the same time.
    pub async fn delete_orphaned(&self, object: &str) -> Result<(), CatalogError> {
        let planned = || {
            let view = self.shared.view();
            let writes = projection::orphaned(&view.objects, object)
                .into_iter()
                .map(|name| deletion(Kind::Shard, name, object));
            let stream = view.objects.streams.get(object);
            let restored = stream
                .into_iter()
                .flat_map(|it| restored_reshards(&view, it));
            Planned::on(&view.objects, writes.chain(restored).collect())
        };
        // The usual case. It does not wait for the write lock.
        if planned().writes.is_empty() {
            return Ok(());
        }
        let _guard = self.shared.write_lock.lock().await;
        ignore_conflict(self.shared.execute(planned()).await)
    }

    /// Writes the deletion policy in effect to the spec, where users and backups look for it.
    pub async fn correct_deletion_policy(&self, object: &DataStream) -> Result<(), CatalogError> {
        let policy = deletion_policy(object);
        if policy == object.spec.deletion_policy {
            return Ok(());
        }
        let patch = json!({ "spec": { "deletionPolicy": policy } });
        ignore_conflict(self.write(object, Verb::Patch(patch)).await)
    }

    /// Writes `fields` to the spec of a stream from `CreateStream`, whose caller cannot state them. Returns false, and writes
    /// nothing, if the spec belongs to a manifest.
    pub async fn complete_spec(
        &self,
        object: &DataStream,
        fields: Value,
    ) -> Result<bool, CatalogError> {
        if has_manifest(object) {
            return Ok(false);
        }
        let patch = json!({ "spec": fields });
        ignore_conflict(self.write(object, Verb::Patch(patch)).await).map(|()| true)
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
        ignore_conflict(self.shared.execute(planned).await)
    }

    /// Writes status fields that are not part of the catalog, such as conditions. `object` is the version that they are
    /// based on. If the object has changed since, nothing is written.
    pub async fn write_status(
        &self,
        object: &DataStream,
        status: Value,
    ) -> Result<(), CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        ignore_conflict(self.patch_status(object, status).await)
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
        ignore_conflict(written).map(|()| is_written)
    }

    async fn patch_status(&self, object: &DataStream, status: Value) -> Result<(), WriteError> {
        self.write(object, Verb::PatchStatus(json!({ "status": status })))
            .await
    }

    /// Fails with a conflict if `object` is not the current version.
    async fn write(&self, object: &DataStream, verb: Verb) -> Result<(), WriteError> {
        let name = object.name_any();
        let write = Write {
            kind: Kind::Stream,
            name: name.clone(),
            stream: name,
            verb,
        };
        let mut known = Objects::default();
        known.apply(Event::Stream(ObjectChange::Applied(Box::new(
            object.clone(),
        ))));
        self.shared.execute(Planned::on(&known, vec![write])).await
    }
}

/// Deletes the shards of a `DataStream` object that was deleted before its stream became active. They have no records.
fn unfinished_shards(view: &View, object: &str) -> Vec<Write> {
    let Some(data_stream) = view.objects.streams.get(object) else {
        return Vec::new();
    };
    if view.is_initialized(object) && !has_never_started(view, data_stream) {
        return Vec::new();
    }
    view.objects
        .shards_of(object)
        .filter(|shard| is_created_for(shard, data_stream))
        .map(|shard| deletion(Kind::Shard, shard.name_any(), object))
        .collect()
}

/// A restored stream is `Creating` too, but its shards have been open, or were created for another object.
fn has_never_started(view: &View, object: &DataStream) -> bool {
    let name = object.name_any();
    let are_shards_new = view.objects.shards_of(&name).all(|shard| {
        is_created_for(shard, object)
            && shard.spec.parents.is_empty()
            && shard.status.iter().all(|status| status.opened_at.is_none())
    });
    are_shards_new
        && object
            .status
            .iter()
            .all(|it| it.phase == StreamPhase::Creating)
}

/// The change that gives a new stream its shards. Only these are written: settings always come from the spec.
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
    Ok(CreateStream::new(
        name,
        uid,
        shards
            .map(|_| ShardUid::from_bits(entropy.random_u128()))
            .collect(),
    ))
}
