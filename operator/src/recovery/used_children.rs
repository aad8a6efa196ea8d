//! Prevents placement from assigning new pods to child shards that may already hold records: children that had pods before their
//! objects were restored, and children that a gateway opened before the catalog showed them as open.
//!
//! New logs on other pods would take the place of those with the records, which the operator would then delete as leftovers.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use anabranch_catalog_kube::with_causes;
use anabranch_domain::catalog::{Shard, ShardStatus, Snapshot};
use anabranch_domain::{PodName, ShardPhase, ShardUid, StreamName};
use anabranch_shard_api::{ShardLogs, ShardTarget};
use futures_util::future::join_all;
use tokio::time::timeout;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// A stream whose child shards are not assigned to pods for now, and the reason.
#[derive(Debug, PartialEq, Eq)]
pub struct Held {
    pub stream: StreamName,
    pub reason: String,
}

/// The placements that may be applied, and why the others have to wait.
#[derive(Debug)]
pub struct CheckedPlacements {
    pub allowed: Vec<(ShardUid, Vec<PodName>)>,
    pub held: Vec<Held>,
}

/// A parent, and those of its children that would get new logs.
struct Family<'a> {
    parent: ShardTarget<'a>,
    children: Vec<ShardUid>,
}

/// Holds back the `placements` that would recreate a child whose parent may have a closed log. A log is closed only
/// after the children have their pods, so the recovery will find those pods.
pub async fn without_used_children(
    logs: &dyn ShardLogs,
    catalog: &Snapshot,
    placements: &[(ShardUid, Vec<PodName>)],
) -> CheckedPlacements {
    let placed: HashMap<_, _> = placements.iter().map(|(uid, pods)| (*uid, pods)).collect();
    let is_recreated = |shard: &Shard| {
        let may_be_replaced = shard.replicas.is_empty() || shard.status == ShardStatus::Creating;
        let pods = placed.get(&shard.uid).filter(|_| may_be_replaced);
        pods.is_some_and(|pods| !keeps_majority(&shard.replicas, pods))
    };
    let mut families = BTreeMap::new();

    // The parents in a stream that is being restored are closed, and their children have no logs.
    let serving = catalog
        .streams
        .values()
        .filter(|stream| stream.is_serving());
    for stream in serving.filter(|_| !placed.is_empty()) {
        let shards = stream.shards.values();
        for child in shards.filter(|shard| is_recreated(shard)) {
            for parent in child.parents().filter_map(|id| stream.shards.get(&id)) {
                let family = families.entry(parent.uid).or_insert_with(|| Family {
                    parent: ShardTarget::of(stream, parent),
                    children: Vec::new(),
                });
                family.children.push(child.uid);
            }
        }
    }

    let mut checks = Vec::new();
    for Family { parent, children } in families.into_values() {
        checks.push(async move {
            let problem = match timeout(ANSWER_TIMEOUT, logs.facts(parent)).await {
                Ok(Ok(facts)) if facts.is_none_or(|facts| facts.phase != ShardPhase::Closed) => {
                    return None;
                }
                Ok(Ok(_)) => "is closed already, so their logs may be on other pods".to_owned(),
                Ok(Err(failure)) => format!("does not answer: {}", with_causes(&failure)),
                Err(_) => format!("does not answer within {ANSWER_TIMEOUT:?}"),
            };
            let held = Held {
                stream: parent.stream.clone(),
                reason: format!("their parent {} {problem}", parent.shard.id),
            };
            Some((children, held))
        });
    }

    let (children, held): (Vec<_>, Vec<_>) = join_all(checks).await.into_iter().flatten().unzip();
    let children: HashSet<_> = children.into_iter().flatten().collect();
    let allowed = placements.iter().filter(|(uid, _)| !children.contains(uid));
    CheckedPlacements {
        allowed: allowed.cloned().collect(),
        held,
    }
}

fn keeps_majority(before: &[PodName], after: &[PodName]) -> bool {
    before.iter().filter(|pod| after.contains(pod)).count() * 2 > before.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_found_on_new_pods_only_if_most_of_the_old_ones_stay() {
        let pods = |ordinals: &[u32]| -> Vec<PodName> {
            let pod = |ordinal| format!("p-{ordinal}").parse().expect("a name");
            ordinals.iter().map(pod).collect()
        };
        assert!(keeps_majority(&pods(&[0, 1, 2]), &pods(&[0, 1, 3])));
        assert!(keeps_majority(&pods(&[0]), &pods(&[0, 1, 2])));
        assert!(!keeps_majority(&pods(&[0, 1, 2]), &pods(&[0, 3, 4])));
        assert!(!keeps_majority(&pods(&[0]), &pods(&[1])));
        assert!(!keeps_majority(&[], &pods(&[1])));
    }
}
