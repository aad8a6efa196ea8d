//! Prepares manifests for a backup: keeps what users wrote, and strips the fields that the cluster added.

use std::collections::BTreeSet;
use std::fmt::Debug;

use anabranch_catalog_kube::{QueueAcceptance, QueueObject};
use anabranch_crds::{DataStream, Pipe, Queue, ShardPool, labels};
use kube::api::{ApiResource, DynamicObject, ListParams, PostParams};
use kube::{Resource, ResourceExt as _};
use serde_json::{Value, json};

/// Annotations with this prefix are commands, or describe one particular object. A backup has only the
/// `KEPT_ANNOTATIONS` of them.
const OWN_PREFIX: &str = "anabranch.dev/";
const KEPT_ANNOTATIONS: [&str; 3] = [
    labels::AUTOSCALING_PAUSED,
    labels::CHANNEL_REVISION,
    labels::CHANNEL_SETTINGS,
];

fn api<T: Resource<DynamicType = ()>>(
    client: &kube::Client,
    namespace: &str,
) -> kube::Api<DynamicObject> {
    kube::Api::namespaced_with(client.clone(), namespace, &ApiResource::erase::<T>(&()))
}

pub(super) fn stream_name(object: &DataStream) -> String {
    let name = object.spec.stream_name.clone();
    name.unwrap_or_else(|| object.name_any())
}

/// The manifest of `object`. There is none for an object that is being deleted, for the own pool of a stream, which the
/// operator derives, and for a queue that the API has created, which is in the catalog.
fn manifest<T: Resource<DynamicType = ()>>(object: &impl Resource, spec: &Value) -> Option<Value> {
    let metadata = object.meta();
    let mut owners = metadata.owner_references.iter().flatten();
    if metadata.deletion_timestamp.is_some() || owners.any(|owner| owner.kind == "DataStream") {
        return None;
    }
    let mut annotations = object.annotations().clone();
    annotations
        .retain(|key, _| !key.starts_with(OWN_PREFIX) || KEPT_ANNOTATIONS.contains(&key.as_str()));
    Some(json!({
        "apiVersion": T::api_version(&()),
        "kind": T::kind(&()),
        "metadata": { "name": metadata.name, "labels": object.labels(), "annotations": annotations },
        "spec": spec,
    }))
}

async fn list<T: Resource<DynamicType = ()>>(
    client: &kube::Client,
    namespace: &str,
) -> kube::Result<Vec<Value>> {
    let objects = api::<T>(client, namespace)
        .list(&ListParams::default())
        .await?;
    let manifests = objects
        .iter()
        .filter_map(|object| manifest::<T>(object, &object.data["spec"]));
    Ok(manifests.collect())
}

/// Reads the manifests of pools, streams, queues and pipes, in this order.
pub(super) async fn read(
    client: &kube::Client,
    namespace: &str,
    streams: &[DataStream],
    queues: &[QueueObject],
) -> kube::Result<Vec<Value>> {
    let mut all = list::<ShardPool>(client, namespace).await?;
    all.extend(
        streams
            .iter()
            .filter_map(|stream| manifest::<DataStream>(stream, &json!(stream.spec))),
    );
    // After a restore, a duplicate could be the older object.
    let queues = queues
        .iter()
        .filter(|queue| !matches!(queue.acceptance, QueueAcceptance::Duplicate(_)));
    all.extend(
        queues.filter_map(|queue| manifest::<Queue>(&queue.object, &json!(queue.object.spec))),
    );
    all.extend(list::<Pipe>(client, namespace).await?);
    Ok(all)
}

/// Creates the objects that are missing. `applied` has the stream names that have an object. Returns the names of the
/// `DataStream` objects of the other streams.
pub(super) async fn create(
    client: &kube::Client,
    namespace: &str,
    manifests: &[Value],
    applied: &BTreeSet<String>,
) -> anyhow::Result<Vec<String>> {
    let mut streams = Vec::new();
    for manifest in manifests {
        let mut object: DynamicObject = serde_json::from_value(manifest.clone())?;
        object.metadata.uid = None;
        object.metadata.namespace = None;
        let name = object.name_any();
        let api = match manifest["kind"].as_str() {
            Some("ShardPool") => api::<ShardPool>(client, namespace),
            Some("Pipe") => api::<Pipe>(client, namespace),
            Some("DataStream")
                if !applied.contains(manifest["spec"]["streamName"].as_str().unwrap_or(&name)) =>
            {
                streams.push(name);
                api::<DataStream>(client, namespace)
            }
            _ => continue,
        };
        unless_present(api.create(&PostParams::default(), &object).await)?;
    }
    Ok(streams)
}

/// Creates the missing `Queue` objects whose `DataStream` is in `streams`, and returns their names. The import creates those of
/// the other queues.
pub(super) async fn create_queues(
    client: &kube::Client,
    namespace: &str,
    manifests: &[Value],
    streams: &[DataStream],
) -> anyhow::Result<Vec<String>> {
    let api = api::<Queue>(client, namespace);
    let mut names = Vec::new();
    for manifest in manifests
        .iter()
        .filter(|manifest| manifest["kind"] == "Queue")
    {
        if streams
            .iter()
            .any(|stream| manifest["spec"]["stream"] == stream.name_any())
        {
            let object: DynamicObject = serde_json::from_value(manifest.clone())?;
            unless_present(api.create(&PostParams::default(), &object).await)?;
            names.push(object.name_any());
        }
    }
    Ok(names)
}

/// Treats the creation of an object that exists already as a success.
pub(super) fn unless_present<T: Debug>(created: kube::Result<T>) -> kube::Result<()> {
    match created {
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
        created => created.map(drop),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_has_no_command_and_no_derived_pool() {
        let of = |metadata: Value| {
            let object: DynamicObject =
                serde_json::from_value(json!({ "metadata": metadata })).expect("an object");
            manifest::<ShardPool>(&object, &json!({}))
        };
        let annotations =
            json!({ labels::DELETE_LOGS: "1", labels::CHANNEL_SETTINGS: "{}", "team": "shop" });
        let kept =
            of(json!({ "name": "a", "uid": "1", "annotations": annotations })).expect("a manifest");
        let expected = json!({ "name": "a", "labels": {}, "annotations": { labels::CHANNEL_SETTINGS: "{}", "team": "shop" } });
        assert_eq!(kept["metadata"], expected);
        let owner = json!({ "apiVersion": "v", "kind": "DataStream", "name": "a", "uid": "2" });
        assert_eq!(of(json!({ "name": "a", "ownerReferences": [owner] })), None);
    }
}
