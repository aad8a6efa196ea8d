//! Asks the shard pods for their feature levels.

use std::collections::BTreeSet;

use anabranch_domain::PodName;
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::feature_level::{FeatureLevel, PodLevels};
use anabranch_domain::health::pods_with_replicas;
use futures_util::future::join_all;
use tracing::debug;

use crate::ShardPods;

/// Asks all pods that have an address or a replica. Nothing is cached, because a rollback lowers the level of a pod.
pub(super) async fn of_all_pods(pods: &ShardPods, catalog: &Snapshot) -> PodLevels {
    let assigned = pods_with_replicas(catalog).cloned();
    let asked: BTreeSet<PodName> = assigned.chain(pods.pods_with_address()).collect();
    let levels = asked.into_iter().map(|pod| async move {
        let level = match pods.describe_pod(&pod).await {
            Ok(response) => Some(FeatureLevel(response.feature_level)),
            Err(failure) => {
                debug!(%pod, failure, "pod reports no feature level");
                None
            }
        };
        (pod, level)
    });
    join_all(levels).await.into_iter().collect()
}
