//! Finds out from the health reports whether a shard needs a call. It does no I/O.
//!
//! The reports are seconds old, so they only select shards. A step asks the pods again before it changes anything.

use anabranch_domain::catalog::Shard;
use anabranch_domain::health::{BrokenLink, LinkSource, ReportIndex, VoterState};
use anabranch_domain::{PodName, ReplicaId, ShardUid};

use super::plan::{ShardDisk, ShardDisks};
use crate::health::HealthReport;

/// The leadership of a shard, according to its replicas.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Leadership<'a> {
    Known {
        leader: &'a PodName,
        voters: &'a [ReplicaId],
    },
    /// A call may find the leader, make a pod read its log again, or start a group that has never run.
    Unclear { holder: &'a PodName },
    /// No call helps until pods return or elect a leader.
    Vacant,
}

pub(super) fn leadership<'a>(shard: ShardUid, reports: &ReportIndex<'a>) -> Leadership<'a> {
    let mut leaders = reports
        .replicas_of(shard)
        .filter(|(pod, replica)| replica.leader.as_ref() == Some(*pod));
    match (leaders.next(), leaders.next()) {
        (Some((leader, replica)), None) => Leadership::Known {
            leader,
            voters: &replica.voters,
        },
        (Some((holder, _)), Some(_)) => Leadership::Unclear { holder },
        (None, _) => reports
            .logs_of(shard)
            .iter()
            .find(|log| log.replica.is_none_or(|replica| replica.next_ordinal == 0))
            .map_or(Leadership::Vacant, |log| Leadership::Unclear {
                holder: log.pod,
            }),
    }
}

/// The disks of the pods that have a log of `shard`, are assigned to it, or are among its `known_voters`.
pub(super) fn reported_disks(
    shard: &Shard,
    known_voters: &[PodName],
    reports: &ReportIndex<'_>,
) -> ShardDisks {
    let holders = reports.logs_of(shard.uid).iter().map(|log| log.pod);
    let mut disks = ShardDisks::new();
    for pod in holders.chain(&shard.replicas).chain(known_voters) {
        if !disks.contains_key(pod)
            && let Some(report) = reports.pod(pod)
        {
            let disk = ShardDisk {
                node: report.node,
                has_log: report.replicas.contains_key(&shard.uid),
            };
            disks.insert(pod.clone(), disk);
        }
    }
    disks
}

/// Whether the only replica is on its assigned pod, and no other pod has a log. If its disk is lost, the stream's
/// condition `DataLost` reports it.
pub(super) fn is_single_and_in_place(
    shard: &Shard,
    known_voters: &[PodName],
    disks: &ShardDisks,
) -> bool {
    let [assigned] = shard.replicas.as_slice() else {
        return false;
    };
    disks.keys().chain(known_voters).all(|pod| pod == assigned)
}

/// The voters of `shard` that are not caught up, or that would leave another voter behind if they led.
pub(super) fn lagging_voters(shard: ShardUid, report: &HealthReport) -> Vec<PodName> {
    let observed = report.shards.get(&shard).into_iter();
    let voters = observed.flat_map(|observed| &observed.health.voters);
    let has_broken_link = |pod: &PodName| {
        voters.clone().any(|other| {
            report.broken_links.contains(&BrokenLink {
                from: LinkSource::ShardPod(pod.clone()),
                to: other.pod.clone(),
            })
        })
    };
    voters
        .clone()
        .filter(|voter| voter.state != VoterState::CaughtUp || has_broken_link(&voter.pod))
        .map(|voter| voter.pod.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::fixture::{Observer, SHARD, pod};

    #[test]
    fn a_pod_with_a_broken_link_or_a_hanging_disk_counts_as_lagging() {
        let mut observer = Observer::new();
        observer.report_of(1).silent_peers.insert(pod(2));
        assert_eq!(lagging_voters(SHARD, &observer.rounds(5)), [pod(1)]);
        observer.report_of(2).is_disk_stalled = true;
        assert_eq!(lagging_voters(SHARD, &observer.rounds(1)), [pod(2)]);
    }
}
