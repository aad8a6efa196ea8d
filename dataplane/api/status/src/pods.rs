//! Shard pods, their disks and their replicas. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::health::{BrokenLink, ShardHealth, Voter, VoterState, Writes};
use anabranch_domain::names::{QUEUES_STREAM, TABLES_STREAM};
use anabranch_domain::{PodName, Timestamp};
use anabranch_shard_api::{ClusterHealth, ServerProblem};

use crate::gateways::{GatewayView, failed_puts};
use crate::health::sentence;
use crate::shapes::{Level, PodList, PodStatus, Replica, ShardFault};

/// This many of the worst faults are listed. The others are only counted.
const FAULTS_MAX: usize = 100;

/// Which pods a list has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodSelection {
    All,
    /// Only the pods with replicas of the given streams.
    OfStreams,
}

/// Lists the pods, with their replicas of `streams` and the faults of these shards.
pub fn list_pods(
    cluster: &ClusterHealth,
    view: &GatewayView,
    streams: &[Arc<Stream>],
    selection: PodSelection,
    now: Timestamp,
) -> PodList {
    let excused = view.excused_pods(cluster);
    let mut failed_puts = failed_puts(cluster);
    let mut pods = BTreeMap::new();
    if selection == PodSelection::All {
        let all = cluster.pods.keys().chain(cluster.unreachable.keys());
        pods.extend(all.map(|pod| (pod, pod_status(cluster, pod, &excused))));
    }
    let mut faults = Vec::new();
    for stream in streams {
        for shard in stream.shards.values() {
            let Some(health) = cluster.shards.get(&shard.uid) else {
                continue;
            };
            for voter in &health.voters {
                let pod = pods
                    .entry(&voter.pod)
                    .or_insert_with(|| pod_status(cluster, &voter.pod, &excused));
                pod.replicas += 1;
                pod.caught_up += u32::from(voter.state == VoterState::CaughtUp);
                pod.leaders += u32::from(health.leader.as_ref() == Some(&voter.pod));
            }
            let of_replicas = problem(stream, shard, health, &excused);
            let both = of_replicas
                .into_iter()
                .chain(failed_puts.remove(&shard.uid));
            let worst = both.min_by_key(|problem| !problem.is_error);
            faults.extend(worst.map(|problem| ShardFault {
                stream_name: stream.name.as_str().to_owned(),
                shard_id: shard.id.to_string(),
                level: if problem.is_error {
                    Level::Error
                } else {
                    Level::Warning
                },
                text: problem.text,
            }));
        }
    }
    let mut pods: Vec<_> = pods.into_iter().collect();
    for (_, pod) in &mut pods {
        if pod.level == Level::Ok && pod.caught_up < pod.replicas {
            pod.level = Level::Warning;
            pod.state = format!(
                "{} of its replicas are not caught up",
                pod.replicas - pod.caught_up
            );
        }
    }
    pods.sort_by_key(|(name, pod)| (Reverse(pod.level), (*name).stateful_set(), name.ordinal()));
    faults.sort_by_key(|fault| Reverse(fault.level));
    let fault_count = faults.len() as u64;
    faults.truncate(FAULTS_MAX);
    let mut problems = view.problems(cluster);
    if selection == PodSelection::OfStreams && streams.is_empty() {
        problems.clear();
    }
    PodList {
        problems,
        now: now.as_millis(),
        pods: pods.into_iter().map(|(_, pod)| pod).collect(),
        faults,
        fault_count,
    }
}

/// The status of a pod, before its replicas are counted.
fn pod_status(cluster: &ClusterHealth, pod: &PodName, excused: &BTreeSet<&PodName>) -> PodStatus {
    let report = cluster.pods.get(pod);
    let (level, state) = match (report, cluster.unreachable.get(pod)) {
        (None, _) if excused.contains(pod) => {
            let state = "It answers the other pods, but this gateway may have its old address";
            (Level::Warning, state.to_owned())
        }
        (None, Some(why)) => (Level::Error, format!("Unreachable: {why}")),
        (None, None) => (Level::Error, "Unreachable".to_owned()),
        (Some(report), _) if report.is_unwritable => {
            (Level::Error, "Writes to its disk fail".to_owned())
        }
        (Some(report), _) if report.is_disk_stalled => {
            (Level::Error, format!("{pod} {}", VoterState::DiskStalled))
        }
        (Some(report), _) if report.is_storage_low => {
            (Level::Error, "Its disk is almost full".to_owned())
        }
        (Some(_), _) => {
            let links = cluster.broken_links.iter().filter(|link| link.to == *pod);
            match BrokenLink::describe_all(links) {
                Some(links) => (Level::Warning, sentence(&links)),
                None => (Level::Ok, "Healthy".to_owned()),
            }
        }
    };
    PodStatus {
        pod_name: pod.as_str().to_owned(),
        level,
        state,
        used_bytes: report.map(|it| it.used_bytes),
        free_bytes: report.map(|it| it.free_bytes),
        replicas: 0,
        caught_up: 0,
        leaders: 0,
    }
}

/// The voters of a shard, and the pods that will vote.
pub(crate) fn replicas(cluster: &ClusterHealth, shard: &Shard) -> Vec<Replica> {
    let health = cluster.shards.get(&shard.uid);
    let voters = health.iter().flat_map(|it| &it.voters).map(|it| &it.pod);
    let leaving = voters.filter(|pod| !shard.replicas.contains(pod));
    let replicas = shard.replicas.iter().chain(leaving).map(|pod| Replica {
        pod_name: pod.as_str().to_owned(),
        is_leader: health.is_some_and(|health| health.leader.as_ref() == Some(pod)),
        fault: health.and_then(|health| match health.voter(pod) {
            Some(voter) if voter.state == VoterState::CaughtUp => None,
            Some(voter) => Some(voter.state.to_string()),
            None => Some("does not vote yet".to_owned()),
        }),
    });
    replicas.collect()
}

pub(crate) fn shard_problems(
    catalog: &Snapshot,
    cluster: &ClusterHealth,
    excused: &BTreeSet<&PodName>,
) -> Vec<ServerProblem> {
    let mut problems = Vec::new();
    for stream in catalog.streams.values() {
        problems.extend(stream.shards.values().filter_map(|shard| {
            let health = cluster.shards.get(&shard.uid)?;
            Some(problem(stream, shard, health, excused)?.in_shard(shard.uid))
        }));
    }
    problems
}

/// The problem of a shard's replicas, if they have one.
fn problem(
    stream: &Stream,
    shard: &Shard,
    health: &ShardHealth,
    excused: &BTreeSet<&PodName>,
) -> Option<ServerProblem> {
    let is_excused = |voter: &Voter| excused.contains(&voter.pod);
    let mut lagging = health
        .voters
        .iter()
        .filter(|voter| voter.state != VoterState::CaughtUp);
    if !health.is_fully_replicated() && lagging.all(is_excused) {
        return None;
    }

    let effect = match stream.name.as_str() {
        TABLES_STREAM => "leases and checkpoints fail",
        QUEUES_STREAM => "receives and acknowledgements fail for the queues in this shard",
        _ if shard.status.is_closed() => "readers may not reach the end of this closed shard",
        _ => "puts fail, and reads may lack the newest records",
    };
    let faults = health.describe_faults();
    Some(match health.writes {
        Writes::StorageLow if !stream.name.is_internal() && !shard.status.is_closed() => {
            ServerProblem::of_shard_without_room()
        }
        Writes::Accepted | Writes::StorageLow if health.is_fully_replicated() => return None,
        Writes::Accepted | Writes::StorageLow => ServerProblem::warning(
            format!(
                "{} of {} replicas are caught up: {faults}.",
                health.caught_up(),
                health.voters.len()
            ),
            // Shards with the same advice are shown together, so it names the pods.
            &format!(
                "Do not stop another pod of this shard while {faults}. `anabranch status --pods` shows all pods."
            ),
        ),
        Writes::RolledBack => ServerProblem::error(
            "The bucket has records that the volumes have lost, so puts fail.".to_owned(),
            "Restore from the bucket, or split the shard: see the condition DataLost of the DataStream.",
        ),
        Writes::NoLeader => ServerProblem::error(
            format!("No leader is elected, so {effect}."),
            "If this lasts, check the network between the shard pods.",
        ),
        Writes::NoMajority => ServerProblem::error(
            format!("No majority of the replicas is reachable, so {effect}: {faults}."),
            "Bring these pods back, and keep their volumes. `anabranch status --pods` shows all pods.",
        ),
        Writes::MajorityLost => ServerProblem::error(
            format!("Most replicas are lost, so {effect}: {faults}."),
            "Restore the volumes, or recover from the remaining replica: see the condition DataLost of the DataStream.",
        ),
        Writes::Lost => ServerProblem::error(
            format!("The records are lost: {faults}."),
            "Restore the volumes or a backup, or give up only these records: annotate the DataStream with anabranch.dev/force-recovery=accept-data-loss.",
        ),
    })
}
