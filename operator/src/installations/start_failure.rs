//! Writes the condition `Reconciled` of all streams and pools of a namespace whose controllers cannot start.

use std::time::Duration;

use anabranch_crds::condition::{Condition, ConditionType, ConditionUpdate, Reason, record};
use anabranch_crds::{DataStream, ShardPool, Time};
use anabranch_process::{Clock as _, SystemClock};
use kube::ResourceExt as _;
use kube::api::{ApiResource, DynamicObject, ListParams, Patch, PatchParams};
use serde_json::json;
use tokio::time::timeout;
use tracing::warn;

/// The time limit for the objects of one kind. The report of the next failure continues with the objects that are left.
const TIME_MAX: Duration = Duration::from_secs(5);

pub(crate) async fn report(client: &kube::Client, namespace: &str, failure: &str) {
    let text =
        format!("the operator cannot start, so the other conditions may be outdated: {failure}");
    for kind in [
        ApiResource::erase::<DataStream>(&()),
        ApiResource::erase::<ShardPool>(&()),
    ] {
        let api = kube::Api::namespaced_with(client.clone(), namespace, &kind);
        if let Ok(Err(failure)) = timeout(TIME_MAX, write_all(&api, &text)).await {
            warn!(namespace, kind = kind.kind, %failure, "status not written, retrying");
        }
    }
}

/// A failed write does not keep the others from being made.
async fn write_all(api: &kube::Api<DynamicObject>, text: &str) -> anyhow::Result<()> {
    let now = Time::from_millis(SystemClock.now().as_millis())?;
    let mut result = Ok(());
    for object in api.list(&ListParams::default()).await? {
        let stored = object.data["status"]["conditions"].clone();
        let stored: Vec<Condition> = serde_json::from_value(stored).unwrap_or_default();
        let kind = ConditionType::Reconciled;
        let mut conditions = stored.clone();
        let update = ConditionUpdate::does_not_hold(kind, Reason::ReconcileFailed, text);
        record(&mut conditions, update, object.metadata.generation, now);
        if conditions != stored {
            let patch = Patch::Merge(json!({
                "metadata": { "resourceVersion": object.resource_version() },
                "status": { "conditions": conditions },
            }));
            let name = object.name_any();
            let params = PatchParams::default();
            result = result.and(api.patch_status(&name, &params, &patch).await.map(drop));
        }
    }
    Ok(result?)
}
