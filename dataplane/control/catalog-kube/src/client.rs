//! Sends writes to the API server. A write that depends on an object's state carries that object's resource version, so a
//! concurrent change causes a conflict.

use std::collections::HashMap;
use std::fmt::Debug;

use anabranch_catalog::CatalogError;
use anabranch_crds::{DataStream, Queue, Reshard, Shard, StreamConsumer, labels};
use anabranch_domain::names::INTERNAL_PREFIX;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{DeleteParams, ObjectMeta, Patch, PatchParams, PostParams, Preconditions};
use kube::core::{DeserializeGuard, NamespaceResourceScope, Status};
use kube::{Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::denial::denial;
use crate::error_text::with_causes;
use crate::kind::{Kind, ObjectId};
use crate::objects::{Change, Event, Objects, compact};
use crate::owner::FIELD_MANAGER;
use crate::writes::{Verb, Write};

#[derive(Debug)]
pub(crate) enum WriteError {
    /// The object has changed since the decision, or does not exist any more.
    Conflict,
    /// The API server rejects the write, or does not respond.
    Failed(CatalogError),
}

/// The resource version of each object.
pub(crate) type Versions = HashMap<ObjectId, String>;

/// Writes, and the object versions that they are based on.
#[derive(Debug)]
pub(crate) struct Planned {
    pub writes: Vec<Write>,
    pub versions: Versions,
}

impl Planned {
    /// `objects` are the objects that the decision is based on.
    pub(crate) fn on(objects: &Objects, writes: Vec<Write>) -> Self {
        let versions = versions(objects, &writes);
        Self { writes, versions }
    }
}

/// API clients for all kinds of one namespace.
pub(crate) struct Api {
    client: kube::Client,
    namespace: String,
    streams: kube::Api<DataStream>,
    shards: kube::Api<Shard>,
    reshards: kube::Api<Reshard>,
    consumers: kube::Api<StreamConsumer>,
    queues: kube::Api<Queue>,
    accounts: kube::Api<ConfigMap>,
}

impl Api {
    pub(crate) fn new(client: kube::Client, namespace: &str) -> Self {
        Self {
            streams: kube::Api::namespaced(client.clone(), namespace),
            shards: kube::Api::namespaced(client.clone(), namespace),
            reshards: kube::Api::namespaced(client.clone(), namespace),
            consumers: kube::Api::namespaced(client.clone(), namespace),
            queues: kube::Api::namespaced(client.clone(), namespace),
            accounts: kube::Api::namespaced(client.clone(), namespace),
            namespace: namespace.to_owned(),
            client,
        }
    }

    /// A client whose responses may contain objects that this release cannot parse.
    pub(crate) fn guarded<T>(&self) -> kube::Api<DeserializeGuard<T>>
    where
        T: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        kube::Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// The current version of the object that `write` changes. `None` if it cannot be read.
    pub(crate) async fn read(&self, write: &Write) -> Option<Event> {
        let name = &write.name;
        match write.kind {
            Kind::Stream => read_one(&self.streams, name).await.map(Event::Stream),
            Kind::Shard => read_one(&self.shards, name).await.map(Event::Shard),
            Kind::Reshard => read_one(&self.reshards, name).await.map(Event::Reshard),
            Kind::Account => read_one(&self.accounts, name).await.map(Event::Account),
            Kind::Queue => read_one(&self.queues, name).await.map(Event::Queue),
            Kind::Consumer => read_one(&self.consumers, name).await.map(Event::Consumer),
        }
    }

    /// Executes one write. Returns the response of the API server as an event, like those of a watch.
    pub(crate) async fn write(
        &self,
        write: &Write,
        owner: Option<&DataStream>,
        versions: &mut Versions,
    ) -> Result<Option<Event>, WriteError> {
        match write.kind {
            Kind::Stream => {
                let written = write_one(&self.streams, write, None, versions).await;
                written.map(|change| change.map(Event::Stream))
            }
            Kind::Shard => {
                let written = write_one(&self.shards, write, owner, versions).await;
                written.map(|change| change.map(Event::Shard))
            }
            Kind::Reshard => {
                let written = write_one(&self.reshards, write, owner, versions).await;
                written.map(|change| change.map(Event::Reshard))
            }
            Kind::Account => {
                let written = write_one(&self.accounts, write, None, versions).await;
                written.map(|change| change.map(Event::Account))
            }
            Kind::Queue => {
                let written = write_one(&self.queues, write, owner, versions).await;
                written.map(|change| change.map(Event::Queue))
            }
            Kind::Consumer => {
                let written = write_one(&self.consumers, write, owner, versions).await;
                written.map(|change| change.map(Event::Consumer))
            }
        }
    }
}

/// The versions of all objects that `writes` change.
fn versions(objects: &Objects, writes: &[Write]) -> Versions {
    let known = writes.iter().filter_map(|write| {
        let name = &write.name;
        let version = match write.kind {
            Kind::Stream => objects.streams.get(name)?.resource_version(),
            Kind::Shard => objects.shards.get(name)?.resource_version(),
            Kind::Reshard => objects.reshards.get(name)?.resource_version(),
            Kind::Consumer => objects.consumers.get(name)?.resource_version(),
            Kind::Queue => objects.queues.members.get(name)?.resource_version(),
            Kind::Account => objects.account.get(name)?.resource_version(),
        };
        Some((write.object(), version?))
    });
    known.collect()
}

async fn read_one<T>(api: &kube::Api<T>, name: &str) -> Option<Change<T>>
where
    T: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let object = api.get(name).await.ok()?;
    Some(Change::Applied(Box::new(compact(object))))
}

/// Sends one write with the known version of its object, and notes the new version in `versions`.
async fn write_one<T>(
    api: &kube::Api<T>,
    write: &Write,
    owner: Option<&DataStream>,
    versions: &mut Versions,
) -> Result<Option<Change<T>>, WriteError>
where
    T: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + Serialize
        + DeserializeOwned,
{
    let name = &write.name;
    let key = write.object();
    let version = versions.get(&key).cloned();
    let params = PatchParams {
        field_manager: Some(FIELD_MANAGER.to_owned()),
        ..PatchParams::default()
    };
    let written = match &write.verb {
        Verb::Create(body) => {
            let object = new_object::<T>(write, body, owner).map_err(failed)?;
            let params = PostParams {
                field_manager: Some(FIELD_MANAGER.to_owned()),
                ..PostParams::default()
            };
            api.create(&params, &object).await
        }
        Verb::Patch(body) => {
            let body = Patch::Merge(with_version(body, version.as_deref()));
            api.patch(name, &params, &body).await
        }
        Verb::PatchStatus(body) => {
            let body = Patch::Merge(with_version(body, version.as_deref()));
            api.patch_status(name, &params, &body).await
        }
        Verb::RemoveFinalizer => {
            let Some(object) = api.get_opt(name).await.map_err(failed)? else {
                return Ok(None);
            };
            let others: Vec<_> = object
                .finalizers()
                .iter()
                .filter(|it| *it != labels::FINALIZER)
                .collect();
            let body = json!({ "metadata": { "finalizers": others } });
            let patch = Patch::Merge(with_version(&body, object.resource_version().as_deref()));
            let released = api
                .patch(name, &params, &patch)
                .await
                .map_err(write_error)?;
            return Ok(Some(Change::Applied(Box::new(released))));
        }
        Verb::Delete => {
            let params = DeleteParams {
                preconditions: version.map(|version| Preconditions {
                    resource_version: Some(version),
                    uid: None,
                }),
                ..DeleteParams::default()
            };
            return match api.delete(name, &params).await {
                // An object with finalizers still exists, with a deletion time. The watch reports its removal.
                Ok(response) => Ok(response.either(
                    |object| Some(Change::Applied(Box::new(object))),
                    |status| awaited_deletion(write, status),
                )),
                Err(error) if is_status(&error, 404) => Ok(None),
                Err(error) => Err(write_error(error)),
            };
        }
    };
    let object = compact(written.map_err(write_error)?);
    if let Some(version) = object.resource_version() {
        versions.insert(key, version);
    }
    Ok(Some(Change::Applied(Box::new(object))))
}

/// The deletions that the next snapshot must show: the caller of `DeleteQueue` then removes the queue's state, and a withdrawn
/// reshard must not begin.
fn awaited_deletion<T>(write: &Write, response: Status) -> Option<Change<T>> {
    let is_awaited = matches!(write.kind, Kind::Queue | Kind::Reshard);
    let details = response.details.filter(|_| is_awaited)?;
    Some(Change::DeletedUnreadable(Box::new(ObjectMeta {
        name: Some(write.name.clone()),
        uid: Some(details.uid),
        ..ObjectMeta::default()
    })))
}

/// Builds a new object with name, labels and owner. Shards have no owner: with `deletionPolicy: Retain` they must
/// survive the deletion of their `DataStream`, even if it is deleted with cascading.
fn new_object<T>(write: &Write, body: &Value, owner: Option<&DataStream>) -> serde_json::Result<T>
where
    T: Resource<DynamicType = ()> + DeserializeOwned,
{
    let mut object = body.clone();
    object["apiVersion"] = Value::from(T::api_version(&()).as_ref());
    object["kind"] = Value::from(T::kind(&()).as_ref());
    let metadata = &mut object["metadata"];
    metadata["name"] = Value::from(write.name.clone());
    metadata["labels"] = json!({ "app.kubernetes.io/name": "anabranch" });
    let stream = body["spec"]["streamName"].as_str();
    if stream.is_some_and(|name| name.starts_with(INTERNAL_PREFIX)) {
        metadata["labels"][labels::INTERNAL] = json!("true");
    }
    if let Some(owner) = owner {
        metadata["labels"][labels::STREAM] = Value::from(write.stream.clone());
        if write.kind == Kind::Shard {
            let made_for = &mut metadata["annotations"][labels::MADE_FOR];
            if made_for.is_null() {
                *made_for = json!(owner.metadata.uid);
            }
        } else {
            metadata["ownerReferences"] = json!([owner.controller_owner_ref(&())]);
        }
    }
    serde_json::from_value(object)
}

fn with_version(body: &Value, version: Option<&str>) -> Value {
    let mut body = body.clone();
    if let Some(version) = version {
        body["metadata"]["resourceVersion"] = Value::from(version);
    }
    body
}

fn is_status(error: &kube::Error, code: u16) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == code)
}

/// Status 409 means that the name exists, or that the version is outdated. For a patch, 404 means that the object is
/// deleted.
fn write_error(error: kube::Error) -> WriteError {
    if let Some(message) = denial(&error) {
        WriteError::Failed(CatalogError::Denied(message))
    } else if is_status(&error, 409) || is_status(&error, 404) {
        WriteError::Conflict
    } else {
        failed(error)
    }
}

fn failed(error: impl std::error::Error + 'static) -> WriteError {
    WriteError::Failed(CatalogError::Unavailable(with_causes(&error)))
}

/// Treats a conflict as success, because the next reconciliation decides again on the new objects.
pub(crate) fn ignore_conflict(written: Result<(), WriteError>) -> Result<(), CatalogError> {
    match written {
        Ok(()) | Err(WriteError::Conflict) => Ok(()),
        Err(WriteError::Failed(failure)) => Err(failure),
    }
}
