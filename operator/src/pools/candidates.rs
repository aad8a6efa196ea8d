//! Derives the node, zone and health of a pool's pods, as placement needs them. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anabranch_domain::PodName;
use anabranch_shard_api::Disk;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt as _;

use super::claims::{has_volume, listed_streams};
use super::placement::{Candidate, PlacedShard, PodHealth, PodRole, ShardStage, Volume};
use crate::resources::set_name;

/// Since 1.35, Kubernetes copies this label from a node to its pods.
const ZONE: &str = "topology.kubernetes.io/zone";

/// What Kubernetes and the pods themselves report about the pods of one pool.
#[derive(Debug, Clone, Copy)]
pub(super) struct ObservedPods<'a> {
    pub(super) pods: &'a [Pod],
    pub(super) claims: &'a [PersistentVolumeClaim],
    /// Number of pods in the current `StatefulSet`.
    pub(super) current_pods: u32,
    /// Disks of the pods that answer.
    pub(super) disks: &'a BTreeMap<PodName, Disk>,
}

impl ObservedPods<'_> {
    fn pod(&self, name: &PodName) -> Option<&Pod> {
        self.pods.iter().find(|pod| pod.name_any() == name.as_str())
    }

    fn claim(&self, name: &PodName) -> Option<&PersistentVolumeClaim> {
        let claim_name = format!("data-{name}");
        self.claims
            .iter()
            .find(|claim| claim.name_any() == claim_name)
    }

    /// Whether the claim of the pod has a volume, or had one.
    fn had_volume(&self, name: &PodName) -> bool {
        let phase = self
            .claim(name)
            .and_then(|claim| claim.status.as_ref()?.phase.as_deref());
        matches!(phase, Some("Bound" | "Lost")) || self.claim(name).is_some_and(has_volume)
    }

    /// Why an unreachable pod will not come back without help. `None` if it can come back, or never existed.
    fn loss_reason(&self, name: &PodName) -> Option<&'static str> {
        if self.disks.contains_key(name) {
            return None;
        }

        let pod = self.pod(name);
        let claim = self.claim(name);
        let Some(claim) = claim else {
            // Without pod and claim, the pod never existed.
            return pod.map(|_| "its PersistentVolumeClaim is deleted");
        };

        let phase = claim
            .status
            .as_ref()
            .and_then(|status| status.phase.as_deref());
        if phase == Some("Lost") {
            return Some("its volume is lost");
        }
        if phase != Some("Bound") {
            return None;
        }
        if name.ordinal() >= self.current_pods {
            // The pool has removed this pod.
            return None;
        }
        let Some(pod) = pod else {
            return Some("it is not recreated");
        };

        if pod.metadata.deletion_timestamp.is_some() {
            return Some("its node is unreachable");
        }
        let node = pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref());
        node.is_none()
            .then_some("no node in the zone of its volume can run it")
    }
}

/// A pod that will not come back without help.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LostPod {
    pub(super) pod: PodName,
    /// Why the pod counts as lost, for the condition `Degraded`.
    pub(super) reason: &'static str,
}

/// The pods that placement may consider for one pool.
pub(super) struct Candidates {
    /// By ordinal.
    pub(super) all: Vec<Candidate>,
    pub(super) lost: Vec<LostPod>,
}

/// The health of a pool's pods, and since when it has been the same.
#[derive(Debug)]
struct SteadyHealth {
    health: Vec<PodHealth>,
    since: Instant,
}

/// Records since when each pod seems lost, and since when the health of a pool's pods is unchanged. It is kept in
/// memory only: a new leader starts all timers again, so it acts later.
#[derive(Debug, Default)]
pub(super) struct PodHealthTracker {
    lost_since: BTreeMap<PodName, Instant>,
    steady_by_pool: BTreeMap<String, SteadyHealth>,
}

impl PodHealthTracker {
    /// The first `pods` pods of the `StatefulSet` `set`. A pod becomes lost when it has had a reason for that for the
    /// time `replace_after`. Without `replace_after`, no pod becomes lost.
    pub(super) fn candidates(
        &mut self,
        set: &str,
        pods: u32,
        observed: &ObservedPods<'_>,
        replace_after: Option<Duration>,
        now: Instant,
    ) -> Candidates {
        let mut lost = Vec::new();
        let names = (0..pods).map_while(|ordinal| format!("{set}-{ordinal}").parse().ok());
        let candidates = names.map(|name: PodName| {
            let pod = observed.pod(&name);
            let disk = observed.disks.get(&name);
            let loss_reason = observed.loss_reason(&name);
            let health = match (disk, loss_reason) {
                (Some(_), _) => PodHealth::Up,
                (None, Some(reason)) => {
                    let since = *self.lost_since.entry(name.clone()).or_insert(now);
                    let is_due = |delay| now.saturating_duration_since(since) >= delay;
                    if replace_after.is_some_and(is_due) {
                        lost.push(LostPod {
                            pod: name.clone(),
                            reason,
                        });
                        PodHealth::Lost
                    } else {
                        PodHealth::Unreachable
                    }
                }
                (None, None) => PodHealth::Unreachable,
            };
            if loss_reason.is_none() {
                self.lost_since.remove(&name);
            }
            Candidate {
                node: pod.and_then(|pod| pod.spec.as_ref()?.node_name.clone()),
                zone: pod.and_then(|pod| pod.labels().get(ZONE).cloned()),
                may_have_logs: match health {
                    // Once the pod is gone, nothing would correct the list on its claim.
                    PodHealth::Up => {
                        let listed = observed
                            .claim(&name)
                            .filter(|claim| has_volume(claim))
                            .and_then(listed_streams);
                        disk.is_some_and(|disk| !disk.shards.is_empty())
                            || listed.is_some_and(|streams| !streams.is_empty())
                    }
                    // The disk cannot be read. If no replica is assigned to the pod, its log is not needed.
                    PodHealth::Lost => false,
                    PodHealth::Unreachable => observed.had_volume(&name),
                },
                volume: disk.map(|disk| Volume {
                    used_bytes: disk.used_bytes,
                    // The reserve is not for records, and may be more than a fifth of a small volume.
                    free_bytes: if disk.is_storage_low {
                        0
                    } else {
                        disk.free_bytes
                    },
                }),
                pod: name,
                health,
                role: PodRole::Stays,
            }
        });
        let all = candidates.collect();
        Candidates { all, lost }
    }

    /// Whether the health of all pods is unchanged for `period`. Never true without a period.
    pub(super) fn is_steady(
        &mut self,
        pool: &str,
        candidates: &[Candidate],
        period: Option<Duration>,
        now: Instant,
    ) -> bool {
        let health: Vec<_> = candidates
            .iter()
            .map(|candidate| candidate.health)
            .collect();
        let steady = self
            .steady_by_pool
            .entry(pool.to_owned())
            .or_insert_with(|| SteadyHealth {
                health: health.clone(),
                since: now,
            });
        if steady.health != health {
            *steady = SteadyHealth { health, since: now };
        }
        period.is_some_and(|period| now.saturating_duration_since(steady.since) >= period)
    }

    /// Removes the pools that no longer exist, and returns their names.
    pub(super) fn retain_pools(&mut self, exists: impl Fn(&str) -> bool) -> Vec<String> {
        let known = self.steady_by_pool.keys().filter(|pool| !exists(pool));
        let removed: Vec<_> = known.cloned().collect();
        self.steady_by_pool.retain(|pool, _| exists(pool));
        let sets: Vec<_> = removed.iter().map(|pool| set_name(pool)).collect();
        self.lost_since
            .retain(|pod, _| !sets.iter().any(|set| set == pod.stateful_set()));
        removed
    }
}

/// The pods of other pools that have replicas of `shards`. `known` are the candidates of all pools.
pub(super) fn foreign_candidates<'a>(
    set: &str,
    shards: &[PlacedShard],
    known: &(impl Iterator<Item = &'a Candidate> + Clone),
) -> Vec<Candidate> {
    let moving = shards
        .iter()
        .filter(|shard| shard.stage != ShardStage::Retained);
    let pods: BTreeSet<_> = moving
        .flat_map(|shard| shard.replicas.iter().chain(&shard.voters))
        .filter(|pod| pod.stateful_set() != set)
        .collect();
    let foreign = pods.into_iter().map(|pod| {
        let found = known.clone().find(|candidate| candidate.pod == *pod);
        Candidate {
            pod: pod.clone(),
            node: found.and_then(|known| known.node.clone()),
            zone: found.and_then(|known| known.zone.clone()),
            health: found.map_or(PodHealth::Unreachable, |known| known.health),
            may_have_logs: true,
            volume: None,
            role: PodRole::Foreign,
        }
    });
    foreign.collect()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use serde_json::{Value, json};

    use super::*;

    const LONG: Duration = Duration::from_mins(10);

    fn pod(spec: &Value, deleted: bool) -> Pod {
        let deleted = deleted.then_some("2026-01-01T00:00:00Z");
        let labels = json!({ ZONE: "west" });
        let metadata = json!({ "name": "p-0", "labels": labels, "deletionTimestamp": deleted });
        serde_json::from_value(json!({ "metadata": metadata, "spec": spec })).expect("a pod")
    }

    fn claim(phase: &str) -> PersistentVolumeClaim {
        let metadata = json!({ "name": "data-p-0" });
        serde_json::from_value(json!({ "metadata": metadata, "status": { "phase": phase } }))
            .expect("a claim")
    }

    /// Health of pod 0 at first and after `delay`, and whether it may hold a log.
    fn health_after(
        pods: &[Pod],
        claims: &[PersistentVolumeClaim],
        disk: Option<Disk>,
        delay: Duration,
    ) -> (PodHealth, PodHealth, bool) {
        let name: PodName = "p-0".parse().expect("a name");
        let disks = disk.into_iter().map(|disk| (name.clone(), disk)).collect();
        let observed = ObservedPods {
            current_pods: 1,
            pods,
            claims,
            disks: &disks,
        };
        let mut pod_health = PodHealthTracker::default();
        let start = Instant::now();
        let before = pod_health
            .candidates("p", 1, &observed, Some(LONG), start)
            .all;
        let after = pod_health
            .candidates("p", 1, &observed, Some(LONG), start + delay)
            .all;
        (before[0].health, after[0].health, after[0].may_have_logs)
    }

    fn disk(shards: usize) -> Disk {
        let uid = anabranch_domain::ShardUid::from_bits(7);
        Disk {
            node: 1,
            shards: std::iter::repeat_n(uid, shards).collect::<HashSet<_>>(),
            ..Disk::default()
        }
    }

    #[test]
    fn a_pod_is_lost_only_after_the_delay_and_with_a_reason() {
        use PodHealth::{Lost, Unreachable, Up};
        let scheduled = json!({ "containers": [], "nodeName": "one" });
        let unscheduled = json!({ "containers": [] });
        let pod_0 = pod(&scheduled, false);
        let bound = claim("Bound");
        let after = |pods: &[Pod], claims: &[_], disk| health_after(pods, claims, disk, LONG);
        let one = std::slice::from_ref(&pod_0);
        let bound = std::slice::from_ref(&bound);
        assert_eq!(after(one, bound, Some(disk(1))), (Up, Up, true));
        assert_eq!(after(one, bound, Some(disk(0))), (Up, Up, false));
        // It may be crash-looping. Its disk is intact, so the user has to fix the pod.
        assert_eq!(after(one, bound, None), (Unreachable, Unreachable, true));
        assert_eq!(after(&[pod(&scheduled, true)], bound, None).1, Lost);
        assert_eq!(after(&[pod(&unscheduled, false)], bound, None).1, Lost);
        assert_eq!(after(&[], bound, None).1, Lost);
        assert_eq!(after(one, &[claim("Lost")], None).1, Lost);
        assert_eq!(after(one, &[], None).1, Lost);
        assert_eq!(
            after(&[], &[], None),
            (Unreachable, Unreachable, false),
            "never created"
        );
        // It never had a volume: the pod is new, and the cluster has no room for it.
        let new = after(&[pod(&unscheduled, false)], &[claim("Pending")], None);
        assert_eq!(new, (Unreachable, Unreachable, false));
        let soon = health_after(&[pod(&unscheduled, false)], bound, None, LONG / 2);
        assert_eq!(soon, (Unreachable, Unreachable, true));
    }

    #[test]
    fn candidates_have_node_and_zone() {
        let pods = [pod(&json!({ "containers": [], "nodeName": "one" }), false)];
        let observed = ObservedPods {
            current_pods: 2,
            pods: &pods,
            claims: &[],
            disks: &BTreeMap::new(),
        };
        let candidates = PodHealthTracker::default()
            .candidates("p", 2, &observed, None, Instant::now())
            .all;
        assert_eq!(candidates[0].node.as_deref(), Some("one"));
        assert_eq!(candidates[0].zone.as_deref(), Some("west"));
        assert_eq!(
            (candidates[1].pod.as_str(), &candidates[1].node),
            ("p-1", &None)
        );
        assert_eq!(
            candidates[1].health,
            PodHealth::Unreachable,
            "no replace_after"
        );
    }

    #[test]
    fn a_change_of_health_restarts_the_steady_period() {
        let observed = ObservedPods {
            current_pods: 2,
            pods: &[],
            claims: &[],
            disks: &BTreeMap::new(),
        };
        let mut pod_health = PodHealthTracker::default();
        let start = Instant::now();
        let mut candidates = pod_health.candidates("p", 2, &observed, None, start).all;
        assert!(!pod_health.is_steady("p", &candidates, Some(LONG), start));
        assert!(pod_health.is_steady("p", &candidates, Some(LONG), start + LONG));
        candidates[1].health = PodHealth::Up;
        assert!(!pod_health.is_steady("p", &candidates, Some(LONG), start + LONG));
        assert!(pod_health.is_steady("p", &candidates, Some(LONG), start + LONG * 2));
    }
}
