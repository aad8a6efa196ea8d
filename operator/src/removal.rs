//! Keeps the finalizers of `DataStream`s and the disruption budgets of pools only for as long as an operator exists.
//!
//! Deleting the namespace or the Helm release deletes the operator. A finalizer that stayed would keep its object, and
//! the namespace, forever. A budget would block drains whenever a pod is down, or for good if it allowed no eviction at the end.
//! **Invariant:** an ordinary restart of the operator removes neither.

use std::time::Duration;

use anabranch_crds::{DataStream, labels};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, Namespace};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, ObjectMeta, Patch, PatchParams};
use serde_json::json;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::installations::CONFIG_MAP_NAME;
use crate::resources::ALL_POOLS;

/// Kubernetes waits five seconds before it deletes the objects of a namespace, and with them the operator's permissions.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// This is less than the time that the process has to stop.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(8);
const RETRY_DELAY: Duration = Duration::from_millis(200);
const CONCURRENT_REQUESTS: usize = 32;
/// Selects the Deployments of operators.
const OPERATORS: &str = "app.kubernetes.io/component=operator,app.kubernetes.io/part-of=anabranch";

/// Detects that an installation is being removed, and releases its streams and pods.
pub(crate) struct Removal<'a> {
    pub(crate) client: &'a kube::Client,
    /// Namespace of the streams.
    pub(crate) namespace: &'a str,
    pub(crate) operator_namespace: &'a str,
}

impl Removal<'_> {
    /// Returns when the namespace is being deleted.
    pub(crate) async fn until_terminating(&self) {
        loop {
            let answer = timeout(POLL_INTERVAL, self.is_terminating(self.namespace)).await;
            if answer == Ok(true) {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Removes the finalizers and the budgets if no operator will follow. The controllers must have stopped: they add them again.
    pub(crate) async fn release_if_removed(&self) {
        let namespace = self.namespace;
        let releasing = async {
            if !self.is_removed().await {
                return;
            }
            loop {
                let (streams, budgets) = tokio::join!(self.release(), self.delete_budgets());
                match budgets.and(streams) {
                    Ok(0) => break,
                    Ok(_) => {}
                    Err(failure) => {
                        warn!(namespace, %failure, "finalizers or budgets not removed, retrying");
                        sleep(RETRY_DELAY).await;
                    }
                }
            }
            info!(
                namespace,
                "removed the finalizers of all streams and the budgets of all pools"
            );
        };
        if timeout(RELEASE_TIMEOUT, releasing).await.is_err() {
            warn!(namespace, "finalizers or disruption budgets may remain");
        }
    }

    /// Whether the namespace, its installation or the operator is being deleted. A failed request does not count as
    /// evidence.
    async fn is_removed(&self) -> bool {
        if self.is_terminating(self.namespace).await
            || self.is_terminating(self.operator_namespace).await
        {
            return true;
        }
        let maps = kube::Api::<ConfigMap>::namespaced(self.client.clone(), self.namespace);
        if matches!(maps.get_metadata_opt(CONFIG_MAP_NAME).await, Ok(None)) {
            return true;
        }
        let deployments =
            kube::Api::<Deployment>::namespaced(self.client.clone(), self.operator_namespace);
        let selector = ListParams::default().labels(OPERATORS);
        let operators = deployments.list_metadata(&selector).await;
        operators.is_ok_and(|all| all.iter().all(|operator| is_deleted(&operator.metadata)))
    }

    async fn is_terminating(&self, namespace: &str) -> bool {
        let namespaces = kube::Api::<Namespace>::all(self.client.clone());
        let found = namespaces.get_metadata(namespace).await;
        found.is_ok_and(|namespace| is_deleted(&namespace.metadata))
    }

    async fn delete_budgets(&self) -> Result<(), kube::Error> {
        let api = kube::Api::<PodDisruptionBudget>::namespaced(self.client.clone(), self.namespace);
        let of_pools = ListParams::default().labels(ALL_POOLS);
        api.delete_collection(&DeleteParams::default(), &of_pools)
            .await?;
        Ok(())
    }

    /// Removes the finalizer from all streams. Returns how many streams still had it.
    async fn release(&self) -> Result<usize, kube::Error> {
        let api = kube::Api::<DataStream>::namespaced(self.client.clone(), self.namespace);
        let streams = api.list_metadata(&ListParams::default()).await?;
        let mut patches = Vec::new();
        for stream in &streams {
            let mut others = stream.finalizers().to_vec();
            others.retain(|name| name != labels::FINALIZER);
            if others.len() < stream.finalizers().len() {
                patches.push(set_finalizers(&api, &stream.metadata, others));
            }
        }
        let count = patches.len();
        let patches = stream::iter(patches).buffer_unordered(CONCURRENT_REQUESTS);
        patches.try_collect::<()>().await?;
        Ok(count)
    }
}

/// Gives a stream the finalizer that an uninstallation has removed. A new stream gets it with its shards.
pub(crate) async fn restore_finalizer(
    api: &kube::Api<DataStream>,
    object: &DataStream,
) -> Result<(), kube::Error> {
    let status = object.status.as_ref();
    let has_records = status.is_some_and(|status| status.stream_uid.is_some());
    let has_finalizer = object
        .finalizers()
        .iter()
        .any(|name| name == labels::FINALIZER);
    if !has_records || has_finalizer || is_deleted(&object.metadata) {
        return Ok(());
    }
    let mut finalizers = object.finalizers().to_vec();
    finalizers.push(labels::FINALIZER.to_owned());
    set_finalizers(api, &object.metadata, finalizers).await
}

fn is_deleted(object: &ObjectMeta) -> bool {
    object.deletion_timestamp.is_some()
}

/// Does nothing if the object has changed since it was read. The caller reads it again.
async fn set_finalizers(
    api: &kube::Api<DataStream>,
    object: &ObjectMeta,
    finalizers: Vec<String>,
) -> Result<(), kube::Error> {
    let metadata = json!({ "finalizers": finalizers, "resourceVersion": object.resource_version });
    let body = Patch::Merge(json!({ "metadata": metadata }));
    let name = object.name.as_deref().unwrap_or_default();
    match api
        .patch_metadata(name, &PatchParams::default(), &body)
        .await
    {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if [404, 409].contains(&status.code) => Ok(()),
        Err(failure) => Err(failure),
    }
}
