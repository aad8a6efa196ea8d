//! The `ShardPool` of a stream that names no pool. It has the name of the `DataStream`, and the pods of its `podTemplate`.
//!
//! **Invariants.** A pool that was not created for the stream is never changed. Kubernetes deletes the pool with the
//! stream only if nothing else uses it. Its volumes then stay.

use anabranch_crds::pod_template::PodTemplate;
use anabranch_crds::{DataStream, ShardPool, ShardPoolSpec, labels};
use kube::api::{ObjectMeta, Patch, PatchParams};
use kube::{Resource as _, ResourceExt as _};
use serde_json::{Value, json};

use super::reconcile::StreamController;

const FIELD_MANAGER: &str = "anabranch-operator-streams";
/// Earlier releases took over any pool with the stream's name, also that of the chart. It still has this annotation.
pub const HELM_RELEASE: &str = "meta.helm.sh/release-name";

/// Why the pool was not applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Refusal {
    /// Another pool has the name.
    NameTaken,
    /// With the message of the API server.
    Rejected(String),
}

/// Applies the pool. `is_shared` says that other streams name it.
pub(super) async fn apply_own_pool(
    streams: &StreamController,
    object: &DataStream,
    exists: bool,
    is_shared: bool,
) -> anyhow::Result<Option<Refusal>> {
    let name = object.name_any();
    let pods = object.spec.pod_template.clone().unwrap_or_default();
    let desired = own_pool(object, &pods, is_shared)?;
    if exists && !streams.apply_cache.is_due(&name, &desired, None) {
        return Ok(None);
    }
    let api = kube::Api::<ShardPool>::namespaced(streams.client.clone(), &streams.namespace);
    let pool = match api.get_metadata_opt(&name).await? {
        Some(found) if !is_created_for(&found.metadata, &name) => {
            return Ok(Some(Refusal::NameTaken));
        }
        Some(found) if found.annotations().contains_key(HELM_RELEASE) => {
            own_pool(object, &pods, true)?
        }
        _ => desired.clone(),
    };
    let params = PatchParams::apply(FIELD_MANAGER).force();
    match api.patch(&name, &params, &Patch::Apply(&pool)).await {
        Ok(_) => {
            streams.apply_cache.record(&name, &desired, None);
            Ok(None)
        }
        Err(kube::Error::Api(status)) if status.code == 422 => {
            Ok(Some(Refusal::Rejected(status.message.clone())))
        }
        Err(failure) => Err(failure.into()),
    }
}

/// Creates the pool for a stream that names another one, so that pods read its old claims. With their `size`, none is expanded.
/// The pool is deleted once it is empty.
pub(super) async fn reopen_own_pool(
    streams: &StreamController,
    object: &DataStream,
    size: String,
) -> anyhow::Result<()> {
    let mut pods = PodTemplate::default();
    pods.storage.size = size;
    let name = object.name_any();
    let pool = own_pool(object, &pods, false)?;
    let api = kube::Api::<ShardPool>::namespaced(streams.client.clone(), &streams.namespace);
    if api.get_metadata_opt(&name).await?.is_none() {
        let params = PatchParams::apply(FIELD_MANAGER);
        api.patch(&name, &params, &Patch::Apply(&pool)).await?;
    }
    Ok(())
}

/// By label, because a restore from a backup drops owner references.
fn is_created_for(pool: &ObjectMeta, stream: &str) -> bool {
    let label = pool.labels.as_ref().and_then(|it| it.get(labels::STREAM));
    label.is_some_and(|it| it == stream)
}

fn own_pool(object: &DataStream, pods: &PodTemplate, is_shared: bool) -> serde_json::Result<Value> {
    let name = object.name_any();
    let spec = ShardPoolSpec {
        pods: pods.clone(),
        ..ShardPoolSpec::default()
    };
    let mut pool = serde_json::to_value(ShardPool::new(&name, spec))?;
    if !is_shared {
        pool["metadata"]["ownerReferences"] = json!([object.controller_owner_ref(&())]);
    }
    pool["metadata"]["labels"] = json!({
        "app.kubernetes.io/name": "anabranch",
        "app.kubernetes.io/managed-by": labels::MANAGED_BY,
        labels::STREAM: name,
    });
    if let Some(fields) = pool.as_object_mut() {
        fields.retain(|field, value| field != "status" && *value != Value::Null);
    }
    Ok(pool)
}
