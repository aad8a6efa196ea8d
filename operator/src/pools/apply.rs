//! Expands a pool's `PersistentVolumeClaim` objects, deletes its `StatefulSet` for recreation, and writes its status.

use anabranch_crds::{ShardPool, ShardPoolStatus};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions, PropagationPolicy};
use serde_json::json;
use tracing::info;

/// Requests `size` for the claims. Returns the API server's message if it refuses the change.
pub(super) async fn expand_volumes(
    claims: &kube::Api<PersistentVolumeClaim>,
    names: &[String],
    size: &str,
) -> Result<Option<String>, kube::Error> {
    let spec = json!({ "spec": { "resources": { "requests": { "storage": size } } } });
    for name in names {
        let params = PatchParams::default();
        match claims.patch(name, &params, &Patch::Merge(&spec)).await {
            Ok(_) => info!(claim = name, size, "expanding volume"),
            Err(kube::Error::Api(status)) if [403, 422].contains(&status.code) => {
                return Ok(Some(status.message.clone()));
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(None)
}

/// Deletes a `StatefulSet` but not its pods. The next set of the same name adopts them.
pub(super) async fn delete_without_pods(
    sets: &kube::Api<StatefulSet>,
    set: &StatefulSet,
) -> Result<(), kube::Error> {
    let params = DeleteParams {
        propagation_policy: Some(PropagationPolicy::Orphan),
        preconditions: Some(Preconditions {
            uid: set.uid(),
            resource_version: None,
        }),
        ..DeleteParams::default()
    };
    sets.delete(&set.name_any(), &params).await?;
    info!(
        set = set.name_any(),
        "recreating StatefulSet for another volume size or class"
    );
    Ok(())
}

/// Writes a pool's status if it changed.
pub(super) async fn write_status(
    pools: &kube::Api<ShardPool>,
    pool: &ShardPool,
    status: &ShardPoolStatus,
) -> Result<(), kube::Error> {
    if pool.status.as_ref() == Some(status) {
        return Ok(());
    }
    let body = Patch::Merge(json!({ "status": status }));
    pools
        .patch_status(&pool.name_any(), &PatchParams::default(), &body)
        .await?;
    Ok(())
}
