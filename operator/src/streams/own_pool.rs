//! Manages the dedicated `ShardPool` of a stream that names no pool. The pool has the name of the `DataStream`, and the pods
//! that the stream's `podTemplate` describes.
//!
//! **Invariants.** A pool that was not created for the stream is never changed. Kubernetes deletes the pool with the
//! stream only if nothing else uses it. Its volumes then stay.

use anabranch_catalog_kube::CommonMetadata;
use anabranch_crds::pod_template::PodTemplate;
use anabranch_crds::{DataStream, ShardPool, ShardPoolSpec, labels};
use kube::api::{ObjectMeta, Patch, PatchParams};
use kube::{Resource as _, ResourceExt as _};
use serde_json::{Value, json};

use super::controller::StreamController;

const FIELD_MANAGER: &str = "anabranch-operator-streams";
/// Helm sets this annotation on the pool of the chart. A stored pool can be both that one and the own pool of a stream
/// with its name.
pub const HELM_RELEASE: &str = "meta.helm.sh/release-name";

/// Why the pool was not applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Refusal {
    /// Another pool has the name.
    NameTaken,
    /// The API server has rejected the pool with this message.
    Rejected(String),
}

/// Who uses a stream's own pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PoolUse {
    /// Only the stream uses the pool, so Kubernetes deletes the pool with the stream.
    Exclusive,
    /// Other streams name the pool, so it gets no owner reference.
    Shared,
}

/// Applies the own pool of `object`. `exists` says that the last reconcile has listed the pool.
pub(super) async fn apply_own_pool(
    streams: &StreamController,
    object: &DataStream,
    exists: bool,
    pool_use: PoolUse,
) -> anyhow::Result<Option<Refusal>> {
    let name = object.name_any();
    let pods = object.spec.pod_template.clone().unwrap_or_default();
    let desired = own_pool(object, &pods, pool_use)?;
    if exists && !streams.apply_cache.is_due(&name, &desired, None) {
        return Ok(None);
    }

    let api = streams.context.api::<ShardPool>();
    let pool = match api.get_metadata_opt(&name).await? {
        Some(found) if !is_created_for(&found.metadata, &name) => {
            return Ok(Some(Refusal::NameTaken));
        }
        Some(found) if found.annotations().contains_key(HELM_RELEASE) => {
            own_pool(object, &pods, PoolUse::Shared)?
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

/// Creates the own pool of a stream that names another pool, so that pods read the old claims of the stream. `size` is
/// that of the claims, so that none is expanded. The pool is deleted once it is empty.
pub(super) async fn reopen_own_pool(
    streams: &StreamController,
    object: &DataStream,
    size: String,
) -> anyhow::Result<()> {
    let mut pods = PodTemplate::default();
    pods.storage.size = size;
    let name = object.name_any();
    let pool = own_pool(object, &pods, PoolUse::Exclusive)?;
    let api = streams.context.api::<ShardPool>();
    if api.get_metadata_opt(&name).await?.is_none() {
        let params = PatchParams::apply(FIELD_MANAGER);
        api.patch(&name, &params, &Patch::Apply(&pool)).await?;
    }
    Ok(())
}

/// Whether `pool` was created for `stream`. The label decides, because a restore from a backup drops owner references.
fn is_created_for(pool: &ObjectMeta, stream: &str) -> bool {
    let label = pool.labels.as_ref().and_then(|all| all.get(labels::STREAM));
    label.is_some_and(|owner| owner == stream)
}

/// The manifest of the pool, for server-side apply.
fn own_pool(
    object: &DataStream,
    pods: &PodTemplate,
    pool_use: PoolUse,
) -> serde_json::Result<Value> {
    let name = object.name_any();
    let spec = ShardPoolSpec {
        pods: pods.clone(),
        ..ShardPoolSpec::default()
    };
    let mut pool = serde_json::to_value(ShardPool::new(&name, spec))?;
    if pool_use == PoolUse::Exclusive {
        pool["metadata"]["ownerReferences"] = json!([object.controller_owner_ref(&())]);
    }
    pool["metadata"]["labels"] = json!({
        "app.kubernetes.io/name": "anabranch",
        "app.kubernetes.io/managed-by": labels::MANAGED_BY,
        labels::STREAM: name,
    });
    CommonMetadata::from_labels(&pods.settings.labels).add_to(&mut pool);
    if let Some(fields) = pool.as_object_mut() {
        fields.retain(|field, value| field != "status" && *value != Value::Null);
    }
    Ok(pool)
}
