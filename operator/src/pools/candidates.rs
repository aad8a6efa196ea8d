//! Derives the node, zone and health of a pool's pods, as placement needs them. It does no I/O.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::{Duration, Instant};

use anabranch_domain::PodName;
use anabranch_shard_api::Disk;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt as _;

use super::claims::{has_volume, is_blank, listed_streams, shard_pod_of};
use super::observe::ObservedPool;
use super::placement::{Candidate, PlacedShard, PodHealth, PodRole, ShardStage, Volume};
use crate::resources::set_name;
use crate::rollouts::start_failure;

/// Kubernetes creates a pod within moments, unless admission rejects it.
const CREATION_TIME_MAX: Duration = Duration::from_secs(10);
/// Nothing waits longer for a new pod.
const START_TIME_MAX: Duration = Duration::from_mins(1);
/// The most pods that one plan adds. It bounds the work for a pool whose maximum is huge.
const GROWTH_MAX: u32 = 1_000;

/// Delays before replicas move.
#[derive(Debug, Clone, Copy)]
pub struct PoolTimeouts {
    /// How long a pod must have answered before it takes part in balancing. `None` disables it.
    pub rebalance_after: Option<Duration>,
    /// How long a pod must be lost before its replicas are replaced on other pods. `None` disables it.
    pub replace_after: Option<Duration>,
}

/// What is known about one pod.
struct PodFacts<'a> {
    pod: Option<&'a Pod>,
    claim: Option<&'a PersistentVolumeClaim>,
    /// `None` if the pod does not answer.
    disk: Option<&'a Disk>,
    /// Whether the `StatefulSet` has this ordinal.
    is_current: bool,
}

impl PodFacts<'_> {
    fn node(&self) -> Option<&String> {
        self.pod?.spec.as_ref()?.node_name.as_ref()
    }

    /// Whether the pod has started on a volume that it has reported before.
    fn has_run(&self) -> bool {
        let phase = self
            .pod
            .and_then(|pod| pod.status.as_ref()?.phase.as_deref());
        self.is_current && phase == Some("Running") && self.claim.and_then(listed_streams).is_some()
    }

    fn scheduling_failure(&self) -> Option<String> {
        start_failure(self.pod.filter(|_| self.node().is_none())?)
    }

    fn claim_phase(&self) -> Option<&str> {
        self.claim?.status.as_ref()?.phase.as_deref()
    }

    /// Why an unreachable pod will not come back without help. `None` if it can come back, or never existed.
    fn loss_reason(&self) -> Option<&'static str> {
        let Some(claim) = self.claim else {
            return self.pod.map(|_| "its PersistentVolumeClaim is deleted");
        };
        match self.claim_phase() {
            Some("Lost") => return Some("its volume is lost"),
            _ if !self.is_current => return None,
            Some("Bound") => {}
            _ => return (!has_volume(claim)).then_some("it gets no new volume"),
        }
        let Some(pod) = self.pod else {
            return Some("it is not recreated");
        };
        if pod.metadata.deletion_timestamp.is_some() {
            return Some("its node is unreachable");
        }
        self.node()
            .is_none()
            .then_some("no node in the zone of its volume can run it")
    }

    /// Why a pod that has been awaited for `time` does not run. `None` while it may be starting.
    fn obstacle(&self, name: &PodName, observed: &ObservedPool, time: Duration) -> Option<String> {
        let Some(pod) = self.pod else {
            let unknown = format!("kubectl describe statefulset {}", name.stateful_set());
            let reason = observed.creation_failure.as_ref().unwrap_or(&unknown);
            return (time >= CREATION_TIME_MAX)
                .then(|| format!("pod {name} is not created ({reason})"));
        };
        // With immediate binding, each new pod is unschedulable until its volume is provisioned.
        let failure = start_failure(pod).filter(|_| time >= CREATION_TIME_MAX);
        let overdue = (time >= START_TIME_MAX)
            .then(|| format!("pod {name} does not answer (kubectl describe pod {name})"));
        failure
            .map(|reason| format!("pod {name} cannot start ({reason})"))
            .or(overdue)
    }

    /// Whether the answering pod has logs. Its claim counts too: once the pod is gone, nothing would correct that list.
    fn has_logs(&self) -> bool {
        let claim = self.claim.filter(|claim| has_volume(claim));
        self.disk.is_some_and(|disk| !disk.shards.is_empty())
            || claim
                .and_then(listed_streams)
                .is_some_and(|streams| !streams.is_empty())
    }

    fn volume(&self) -> Option<Volume> {
        self.disk.map(|disk| Volume {
            used_bytes: disk.used_bytes,
            // The reserve is not for records, and may be more than a fifth of a small volume.
            free_bytes: if disk.is_storage_low {
                0
            } else {
                disk.free_bytes
            },
        })
    }
}

/// The pods that the shards of a pool name.
struct NamedPods<'a> {
    assigned: HashSet<&'a PodName>,
    /// The pods that are voters, or may be.
    voting: HashSet<&'a PodName>,
}

impl<'a> NamedPods<'a> {
    fn of(shards: &'a [PlacedShard]) -> Self {
        let voting = shards.iter().flat_map(|shard| {
            let are_unknown = shard.voters.is_empty() && shard.stage != ShardStage::Creating;
            if are_unknown {
                &shard.replicas
            } else {
                &shard.voters
            }
        });
        Self {
            assigned: shards.iter().flat_map(|shard| &shard.replicas).collect(),
            voting: voting.collect(),
        }
    }

    /// The number of pods to consider: those that the pool has or may get, and spare ones for a change of the volumes.
    fn candidate_count(&self, observed: &ObservedPool) -> u32 {
        let (_, pods_max) = observed.pool.spec.bounds();
        let named = self.assigned.iter().chain(&self.voting);
        let current = named.fold(observed.current_pods(), |count, pod| {
            count.max(pod.ordinal() + 1)
        });
        pods_max.clamp(current, current + GROWTH_MAX) + current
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
#[derive(Debug, Clone, Default)]
pub(super) struct Candidates {
    /// By ordinal.
    pub(super) all: Vec<Candidate>,
    pub(super) lost: Vec<LostPod>,
    /// The pods without data that do not start, each with the reason.
    pub(super) stuck: BTreeMap<PodName, String>,
    /// Why a pod with data has no node, if there is such a pod.
    pub(super) unscheduled: Option<String>,
    /// The pods without data that have got a node after waiting for one.
    pub(super) latecomers: Vec<PodName>,
}

/// Since when a pod has been in each state. `None` if it is not in that state.
#[derive(Debug, Clone, Default)]
struct Timers {
    up: Option<Instant>,
    absent: Option<Instant>,
    seems_lost: Option<Instant>,
    /// The following fields are about the `Pod` object with this UID.
    uid: Option<String>,
    recreated: Option<Instant>,
    has_waited_for_node: bool,
}

impl Timers {
    fn follow_object(&mut self, facts: &PodFacts<'_>, now: Instant) {
        if let Some(uid) = facts.pod.and_then(Pod::uid)
            && self
                .uid
                .replace(uid.clone())
                .is_some_and(|before| before != uid)
        {
            self.recreated = Some(now);
            self.has_waited_for_node = false;
        }
        self.has_waited_for_node |= facts.scheduling_failure().is_some();
    }
}

/// Starts or stops `timer`, and returns for how long it has run.
fn run_while(timer: &mut Option<Instant>, holds: bool, now: Instant) -> Option<Duration> {
    *timer = holds.then(|| timer.unwrap_or(now));
    timer.map(|since| now.saturating_duration_since(since))
}

fn has_lasted(time: Option<Duration>, period: Option<Duration>) -> bool {
    period.is_some() && time >= period
}

/// Records for how long the pods have been in their states. It is kept in memory only: a new leader starts all timers
/// again, so it acts later.
#[derive(Debug, Default)]
pub(super) struct PodHealthTracker {
    /// By the name of the pool, and then by ordinal.
    timers: BTreeMap<String, Vec<Timers>>,
}

impl PodHealthTracker {
    /// `disks` are those of the pods that answer.
    pub(super) fn candidates(
        &mut self,
        observed: &ObservedPool,
        disks: &BTreeMap<PodName, Disk>,
        timeouts: PoolTimeouts,
        now: Instant,
    ) -> Candidates {
        let set = set_name(&observed.pool.name_any());
        let pods: HashMap<_, _> = observed
            .pods
            .iter()
            .map(|pod| (pod.name_any(), pod))
            .collect();
        let claims = observed.claims.iter();
        let claims: HashMap<_, _> = claims
            .filter_map(|claim| Some((shard_pod_of(claim)?, claim)))
            .collect();
        let named = NamedPods::of(&observed.shards);
        let all_timers = self.timers.entry(observed.pool.name_any()).or_default();
        all_timers.resize(named.candidate_count(observed) as usize, Timers::default());

        let mut candidates = Candidates::default();
        let pod_names =
            (0..u32::MAX).map_while(|ordinal| format!("{set}-{ordinal}").parse::<PodName>().ok());
        for (timers, name) in all_timers.iter_mut().zip(pod_names) {
            let facts = PodFacts {
                pod: pods.get(name.as_str()).copied(),
                claim: claims.get(&name).copied(),
                disk: disks.get(&name),
                is_current: name.ordinal() < observed.current_pods(),
            };
            let is_up = facts.disk.is_some();
            let is_blank = facts
                .claim
                .is_none_or(|claim| is_blank(claim, &observed.pool));
            let is_assigned = named.assigned.contains(&name);
            let has_no_data = if is_assigned {
                is_blank && facts.node().is_none()
            } else {
                is_blank || !facts.is_current
            };
            let is_absent =
                !is_up && !facts.has_run() && has_no_data && !named.voting.contains(&name);
            // A volume ties even an empty pod to a node or a zone, so another pod may start where this one does not.
            let can_be_lost = !is_up && (!is_absent || facts.claim.is_some_and(has_volume));
            let loss_reason = facts.loss_reason().filter(|_| can_be_lost);

            let up_for = run_while(&mut timers.up, is_up, now);
            let absent_for = run_while(&mut timers.absent, is_absent && facts.is_current, now);
            let lost_for = run_while(&mut timers.seems_lost, loss_reason.is_some(), now);
            let obstacle = absent_for.and_then(|time| facts.obstacle(&name, observed, time));
            candidates
                .stuck
                .extend(obstacle.map(|text| (name.clone(), text)));
            timers.follow_object(&facts, now);
            // A node that returns lets its pod be created again. That pod goes before its own replacement.
            let may_return = is_assigned
                && timers
                    .recreated
                    .zip(timeouts.replace_after)
                    .is_some_and(|(at, delay)| now < at + delay.min(START_TIME_MAX));
            let health = match loss_reason {
                Some(reason) if has_lasted(lost_for, timeouts.replace_after) && !may_return => {
                    let pod = name.clone();
                    candidates.lost.push(LostPod { pod, reason });
                    PodHealth::Lost
                }
                _ if is_up => PodHealth::Up,
                _ if is_absent => PodHealth::Absent,
                _ => PodHealth::Unreachable,
            };
            if health == PodHealth::Unreachable
                && let Some(reason) = facts.scheduling_failure()
            {
                candidates.unscheduled = Some(format!(
                    "pod {name} needs a node before the pool adds pods ({reason})"
                ));
            }
            if timers.has_waited_for_node
                && facts.node().is_some()
                && has_no_data
                && !facts.has_logs()
            {
                candidates.latecomers.push(name.clone());
            }

            candidates.all.push(Candidate {
                node: facts.node().cloned(),
                zone: observed.zones.get(&name).cloned(),
                is_faulty: false,
                is_steady: has_lasted(up_for, timeouts.rebalance_after),
                may_have_logs: match health {
                    PodHealth::Up => facts.has_logs(),
                    // The disk cannot be read. If no replica is assigned to the pod, its log is not needed.
                    PodHealth::Lost => false,
                    PodHealth::Unreachable | PodHealth::Absent => !is_blank,
                },
                volume: facts.volume(),
                pod: name,
                health,
                role: PodRole::Stays,
            });
        }
        candidates
    }

    /// Removes the pools that no longer exist, and returns their names.
    pub(super) fn retain_pools(&mut self, exists: impl Fn(&str) -> bool) -> Vec<String> {
        let known = self.timers.keys().filter(|pool| !exists(pool));
        let removed = known.cloned().collect();
        self.timers.retain(|pool, _| exists(pool));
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
            is_faulty: false,
            is_steady: false,
            may_have_logs: true,
            volume: None,
            role: PodRole::Foreign,
        }
    });
    foreign.collect()
}

#[cfg(test)]
#[path = "candidates_test.rs"]
mod tests;
