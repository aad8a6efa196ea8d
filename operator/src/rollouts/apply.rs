//! Moves leadership away from a pod, and deletes it.

use std::time::Duration;

use anabranch_domain::PodName;
use anabranch_shard_api::{RemoteReplicas, ShardTarget};
use futures_util::stream::{self, StreamExt as _};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, Preconditions};
use serde_json::json;
use tokio::time::timeout;
use tracing::{debug, info};

use super::tracker::Processes;
use crate::context::Context;
use crate::health::{HealthReport, LeaderTransfer};
use crate::resources::selector_text;

const CONCURRENT_TRANSFERS: usize = 16;
/// The time limit for all transfers from one pod. The pod transfers the rest itself when it is told to stop.
const TRANSFERS_TIMEOUT: Duration = Duration::from_secs(3);

/// Deletes the pod `name`, unless the pods of `pool` have changed since they were `seen`: a drain may have taken one.
/// The pod also stays if its claim has been deleted by now. Returns whether it was deleted.
pub(crate) async fn restart(
    context: &Context,
    remote: &RemoteReplicas,
    pool: &str,
    seen: &[Pod],
    name: &PodName,
    health: &HealthReport,
) -> Result<bool, kube::Error> {
    let transfers = health.handovers(name).into_iter().map(|transfer| async move {
let LeaderTransfer { observed, successor } = transfer; let target = ShardTarget { stream: &observed.stream, shard: &observed.shard };
if let Err(failure) = remote.transfer_leadership(target, &successor).await {
debug!(stream = %observed.stream, shard = %observed.shard.id, %failure, "leadership not transferred");
        }
    });
    // Collected first: the future would not be `Send` with a closure inside the stream.
    let transfers = stream::iter(transfers.collect::<Vec<_>>());
    let all_ended = transfers.buffer_unordered(CONCURRENT_TRANSFERS).count();
    let _ = timeout(TRANSFERS_TIMEOUT, all_ended).await;

    let api = context.api::<Pod>();
    let of_pool = ListParams::default().labels(&selector_text(pool));
    let current = api.list(&of_pool).await?.items;
    let pod = current.iter().find(|pod| pod.name_any() == name.as_str());
    let Some(pod) = pod.filter(|_| Processes::of(&current) == Processes::of(seen)) else {
        return Ok(false);
    };

    let claims = context.api::<PersistentVolumeClaim>();
    let claim = claims.get_opt(&format!("data-{name}")).await?;
    if claim.is_some_and(|claim| claim.metadata.deletion_timestamp.is_some()) {
        return Ok(false);
    }

    let params = DeleteParams {
        preconditions: Some(Preconditions {
            uid: pod.uid(),
            resource_version: None,
        }),
        ..DeleteParams::default()
    };
    match api.delete(name.as_str(), &params).await {
        Ok(_) => {
            info!(pool, pod = %name, "restarting pod for a new template");
            Ok(true)
        }
        Err(kube::Error::Api(status)) if [404, 409].contains(&status.code) => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// Removes the settings of a rolling update. The API server rejects them together with `OnDelete`, and server-side apply
/// removes only the operator's own fields.
pub(crate) async fn stop_rolling_update(
    sets: &kube::Api<StatefulSet>,
    set: &StatefulSet,
) -> Result<(), kube::Error> {
    let strategy = set.spec.update_strategy.as_ref();
    if strategy.is_some_and(|strategy| strategy.rolling_update.is_some()) {
        let strategy = json!({ "type": "OnDelete", "rollingUpdate": null });
        let body = Patch::Merge(json!({ "spec": { "updateStrategy": strategy } }));
        sets.patch(&set.name_any(), &PatchParams::default(), &body)
            .await?;
    }
    Ok(())
}
