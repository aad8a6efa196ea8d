//! Writes the objects of a stream that was restored from a bucket (ADR 29).
//!
//! The status of the `DataStream` is the last write. Until then the stream does not exist, and all writes can be repeated.

use std::collections::BTreeMap;

use anabranch_catalog::{Catalog as _, CatalogError};
use anabranch_crds::{DataStream, labels};
use anabranch_domain::ShardId;
use anabranch_domain::catalog::{
    Consumer, ConsumerStatus, ObjectKey, Shard, Snapshot, Stream, StreamStatus,
};
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::{KnownNames, KubernetesCatalog, NewStreamDefaults, Role, View, rendering};
use crate::client::{Planned, WriteError};
use crate::create_stream::add_finalizer;
use crate::writes::{Kind, Names, Verb, Write, shard_object, writes};

impl KubernetesCatalog {
    /// Gives the `DataStream` with the name of `stream` its shards and consumers. Without such an object, it creates one as
    /// a gateway does. The stream is then in the phase `Creating`, until its logs exist.
    pub async fn import_stream(
        &self,
        stream: &Stream,
        defaults: &NewStreamDefaults,
    ) -> Result<(), CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        let stream = with_creation_epochs(stream);
        let snapshot = self.snapshot();
        let empty = Snapshot::new((*snapshot.account).clone(), (*snapshot.limits).clone());
        let unavailable =
            |text: &str| CatalogError::Unavailable(format!("stream {}: {text}", stream.name));
        let after = empty.with_stream(stream.clone());
        let after = after.map_err(|gap| unavailable(&gap.to_string()))?;
        let creation = {
            let view = self.shared.view();
            let names = KnownNames::of(&view, &self.shared.config);
            let key = [ObjectKey::Stream(stream.name.clone())];
            let mut creation = writes(&empty, &after, &key, Role::Gateway, &names, defaults);
            creation.retain(|_| view.object_of(&stream.name).is_none());
            for write in &mut creation {
                if let Verb::Create(object) = &mut write.verb {
                    object["spec"]["shards"] = json!(stream.open_shard_count());
                }
            }
            Planned::on(&view.objects, creation)
        };
        let conflict = |error| match error {
            WriteError::Conflict => {
                unavailable("its objects are changing, or their names are taken")
            }
            WriteError::Failed(failure) => unavailable(&failure),
        };
        self.shared.execute(creation).await.map_err(conflict)?;
        let planned = {
            let view = self.shared.view();
            let object = view.object_of(&stream.name);
            let object = object.ok_or_else(|| unavailable("its DataStream was deleted"))?;
            if view.is_initialized(&object.name_any()) {
                return Ok(());
            }
            let names = KnownNames::of(&view, &self.shared.config);
            Planned::on(
                &view.objects,
                members(&view, &names, object, &after, &stream),
            )
        };
        self.shared
            .execute_in_stages(planned)
            .await
            .map_err(conflict)
    }
}

fn members(
    view: &View,
    names: &dyn Names,
    object: &DataStream,
    catalog: &Snapshot,
    stream: &Stream,
) -> Vec<Write> {
    let (owner, pool) = (object.name_any(), names.pool(&object.name_any()));
    let write = |kind, name: &str, verb| Write {
        kind,
        name: name.to_owned(),
        stream: owner.clone(),
        verb,
    };
    let mut all: Vec<_> = add_finalizer(object).into_iter().collect();
    for shard in stream.shards.values() {
        let name = shard_object(&owner, shard);
        if view.objects.shards.get(&name).is_none() {
            let spec = rendering::new_shard_spec(shard, &owner, &stream.name, stream.uid, &pool);
            all.push(write(
                Kind::Shard,
                &name,
                Verb::Create(json!({ "spec": spec })),
            ));
        }
        let status = json!({ "status": rendering::shard_status(shard) });
        all.push(write(Kind::Shard, &name, Verb::PatchStatus(status)));
    }
    let consumers = stream.consumers.values();
    for consumer in consumers.filter(|it| it.status != ConsumerStatus::Deleting) {
        let name = names.consumer(&owner, consumer.name.as_str());
        let exists = view.objects.consumers.get(&name).is_some();
        all.push(write(
            Kind::Consumer,
            &name,
            consumer_write(consumer, &owner, exists),
        ));
    }
    let creating = Stream {
        status: StreamStatus::Creating,
        ..stream.clone()
    };
    let mut status = rendering::stream_status(&creating, &catalog.account);
    // The restored shards stay, whatever number the manifest has.
    status["appliedShards"] = json!(object.spec.shards);
    let status = Verb::PatchStatus(json!({ "status": status }));
    all.push(write(Kind::Stream, &owner, status));
    all
}

fn consumer_write(consumer: &Consumer, stream: &str, exists: bool) -> Verb {
    let registered_at = consumer.created.as_secs().to_string();
    let mut object =
        json!({ "metadata": { "annotations": { labels::REGISTERED_AT: registered_at } } });
    if exists {
        return Verb::Patch(object);
    }
    object["spec"] = rendering::consumer_spec(consumer);
    object["spec"]["stream"] = Value::from(stream);
    object["spec"]["consumerName"] = Value::from(consumer.name.as_str());
    Verb::Create(object)
}

/// In a cluster, the epoch of a shard names the operation that created it. A plan has the last operation on it. No log exists
/// yet, so the operations can be numbered again.
fn with_creation_epochs(stream: &Stream) -> Stream {
    let mut epochs = BTreeMap::<Vec<ShardId>, u64>::from([(Vec::new(), 0)]);
    let mut numbered = stream.clone();
    for shard in stream.shards.values() {
        let next = epochs.len() as u64;
        let epoch = *epochs.entry(shard.parents().collect()).or_insert(next);
        let shard = Shard {
            epoch,
            ..Shard::clone(shard)
        };
        numbered.epoch = numbered.epoch.max(epoch);
        numbered.shards.insert(shard.id, shard.into());
    }
    numbered
}
