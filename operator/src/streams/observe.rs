//! Derives the health of a stream from that of its shards. It does no I/O.

use anabranch_crds::condition::{ConditionType, ConditionUpdate, Reason};
use anabranch_domain::PodName;
use anabranch_domain::catalog::{Shard, ShardStatus, Stream};
use anabranch_domain::health::Writes;

use super::status::ObservedHealth;
use crate::health::conditions::{broken_links, list, not_ready, under_replication};
use crate::health::{HandoverState, HealthReport, ObservedShard};

pub(super) fn stream_health(stream: &Stream, factor: u32, report: &HealthReport) -> ObservedHealth {
    if !stream.is_serving() {
        return ObservedHealth {
            awaited_pods: awaited_pods(stream, report),
            ..ObservedHealth::default()
        };
    }

    let shards: Vec<_> = stream
        .shards
        .values()
        .filter_map(|shard| report.shards.get(&shard.uid))
        .collect();
    let shards_with = |writes| {
        let affected = shards
            .iter()
            .filter(|observed| observed.lasting_writes == writes);
        list(affected.map(|observed| describe_shard(&observed.shard)))
    };
    let pods = shards.iter().flat_map(|observed| &observed.shard.replicas);
    let low_disks = pods.filter(|pod| report.low_disks.contains(*pod));

    let open = stream
        .shards
        .values()
        .filter(|shard| shard.status.is_routable());
    let observed: Vec<_> = open.map(|shard| report.shards.get(&shard.uid)).collect();
    // A shard counts as observed once it has accepted writes, and it is known whether its pods have the key.
    let is_observed = |shard: &ObservedShard| {
        shard.has_accepted_writes && pods_without_key(stream, shard, report).is_some()
    };
    let closed_parents = observed
        .iter()
        .flatten()
        .filter(|shard| shard.handover.is_some() && is_observed(shard));
    let unobserved = observed
        .iter()
        .filter(|shard| !shard.is_some_and(is_observed));

    ObservedHealth {
        unobserved: u32::try_from(unobserved.count()).unwrap_or(u32::MAX),
        closed_parents: u32::try_from(closed_parents.count()).unwrap_or(u32::MAX),
        not_ready: not_ready(&shards)
            .or_else(|| stalled_handover(stream, report))
            .or_else(|| unknown_key(stream, report)),
        awaited_pods: awaited_pods(stream, report),
        lost: shards_with(Writes::Lost),
        majority_lost: shards_with(Writes::MajorityLost),
        rolled_back: shards_with(Writes::RolledBack),
        low_disks: list(low_disks.map(ToString::to_string)),
        under_replication: under_replication(shards.iter().map(|shard| shard.with_factor(factor))),
        broken_links: broken_links(shards.iter().copied(), report),
        may_lack_replicas: shards
            .iter()
            .any(|shard| !shard.health.is_fully_replicated())
            || report
                .unobserved
                .iter()
                .any(|shard| shard.stream == stream.name),
        ..ObservedHealth::default()
    }
}

/// The unreachable pods of new shards. The creation of a shard may have to wait for them.
fn awaited_pods(stream: &Stream, report: &HealthReport) -> String {
    let new = stream
        .shards
        .values()
        .filter(|shard| shard.status == ShardStatus::Creating);
    let pods = new.flat_map(|shard| &shard.replicas);
    let awaited = pods.filter(|pod| report.unreachable.contains(*pod));
    list(awaited.map(ToString::to_string))
}

/// `Ready=False`, if a reshard has closed parents and does not open their children.
fn stalled_handover(stream: &Stream, report: &HealthReport) -> Option<ConditionUpdate> {
    let open = stream
        .shards
        .values()
        .filter(|shard| shard.status.is_routable());
    let observed = open.filter_map(|shard| report.shards.get(&shard.uid));
    let stalled = observed.filter(|shard| shard.handover == Some(HandoverState::Stalled));
    let parents = list(stalled.map(ObservedShard::name));
    (!parents.is_empty()).then(|| {
        let text = format!(
            "a reshard has closed {parents}, and the children are not open yet: puts to these shards wait or fail. See the \
             conditions Progressing and Reconciled"
        );
        ConditionUpdate::does_not_hold(ConditionType::Ready, Reason::Resharding, text)
    })
}

/// The pods that may receive the puts of `shard`, and have no key for the key ID of the stream. `None` if that is
/// unknown.
fn pods_without_key<'a>(
    stream: &Stream,
    shard: &'a ObservedShard,
    report: &HealthReport,
) -> Option<Vec<&'a PodName>> {
    let Some(id) = &stream.encryption else {
        return Some(Vec::new());
    };

    let mut pods = match &shard.health.leader {
        Some(leader) => vec![report.is_reachable(leader).then_some(leader)?],
        // Without a leader, the first put makes the voters elect one of themselves.
        None if shard.health.writes == Writes::Accepted => {
            shard.health.voters.iter().map(|voter| &voter.pod).collect()
        }
        None => return None,
    };
    pods.retain(|pod| {
        let ids = report
            .pods
            .get(*pod)
            .and_then(|answer| answer.key_ids.as_ref());
        ids.is_some_and(|ids| !ids.iter().any(|known| known == id.as_str()))
    });
    Some(pods)
}

/// `Ready=False`, if a pod that leads an open shard has no key for the key id of the stream.
fn unknown_key(stream: &Stream, report: &HealthReport) -> Option<ConditionUpdate> {
    let id = stream.encryption.as_ref()?;
    let open = stream
        .shards
        .values()
        .filter(|shard| shard.status.is_routable());
    let lacking =
        open.filter_map(|shard| pods_without_key(stream, report.shards.get(&shard.uid)?, report));
    let pods = list(lacking.flatten().map(ToString::to_string));
    (!pods.is_empty()).then(|| {
        let text = format!(
            "the key file of {pods} has no key for the key ID {id}, so puts fail: add the key, or change spec.encryption"
        );
        ConditionUpdate::does_not_hold(ConditionType::Ready, Reason::ReferenceNotFound, text)
    })
}

/// A shard's ID and hash key range.
fn describe_shard(shard: &Shard) -> String {
    let range = shard.range;
    format!("{} ({}…{})", shard.id, range.start(), range.end())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::health::fixture::{Observer, SHARD, empty_catalog, pod};

    fn lasting(mut observer: Observer, factor: u32) -> ObservedHealth {
        let report = observer.rounds(3);
        stream_health(observer.stream(), factor, &report)
    }

    #[test]
    fn a_healthy_stream_has_no_problem() {
        assert_eq!(lasting(Observer::new(), 3), ObservedHealth::default());
    }

    #[test]
    fn a_shard_counts_as_observed_when_it_has_accepted_writes() {
        let mut observer = Observer::new();
        let unobserved = |observer: &mut Observer| {
            let report = observer.rounds(1);
            stream_health(observer.stream(), 3, &report).unobserved
        };
        observer.catalog_before = Arc::new(empty_catalog());
        assert_eq!(unobserved(&mut observer), 1, "it is newer than the answers");
        observer.catalog_before = Arc::clone(&observer.catalog);
        observer.replica(0).leader = None;
        assert_eq!(unobserved(&mut observer), 1, "it has no leader yet");
        observer.replica(0).leader = Some(pod(0));
        assert_eq!(unobserved(&mut observer), 0);
        observer.replica(0).leader = None;
        assert_eq!(unobserved(&mut observer), 0, "a later election");
    }

    #[test]
    fn a_leader_whose_log_is_older_than_the_bucket_has_lost_data() {
        let mut observer = Observer::new();
        observer.replica(0).has_lost_entries = true;
        let health = lasting(observer, 3);
        assert!(health.rolled_back.starts_with("shardId-000000000000 (0…"));
        assert_eq!(health.not_ready.map(|it| it.reason), Some(Reason::DiskLost));
    }

    fn after(observer: &mut Observer, rounds: usize) -> ObservedHealth {
        let report = observer.rounds(rounds);
        stream_health(observer.stream(), 3, &report)
    }

    #[test]
    fn a_closed_parent_takes_no_puts_and_ends_the_readiness_if_that_lasts() {
        let mut observer = Observer::new();
        observer.set_status(ShardStatus::Sealing);
        let healthy = ObservedHealth::default();
        assert_eq!(after(&mut observer, 30), healthy, "its log is still open");
        observer.closed.insert(SHARD);
        let timely = after(&mut observer, 3);
        assert_eq!((timely.closed_parents, timely.not_ready), (1, None));
        observer.closed.clear();
        let not_ready = after(&mut observer, 1).not_ready.expect("not ready");
        assert_eq!(not_ready.reason, Reason::Resharding);
        assert!(not_ready.message.contains("clicks/shardId-000000000000"));
        let parent = observer.stream().shards.values().next().expect("a shard");
        observer.set_status(ShardStatus::Closed {
            ending: parent.starting_sequence_number(),
            closed_at: parent.created,
        });
        assert_eq!(after(&mut observer, 1), healthy);
    }

    #[test]
    fn a_handover_that_the_gateways_have_completed_is_not_stalled() {
        let mut observer = Observer::new();
        observer.rounds(1);
        observer.begin_split();
        observer.closed.insert(SHARD);
        assert!(after(&mut observer, 10).not_ready.is_some());
        observer.awaiting.pop_first();
        assert!(after(&mut observer, 1).not_ready.is_some(), "one child");
        observer.awaiting.clear();
        let complete = after(&mut observer, 1);
        assert_eq!((complete.closed_parents, complete.not_ready), (1, None));
    }

    #[test]
    fn a_new_operator_does_not_count_a_closed_parent_as_taking_puts() {
        let mut observer = Observer::new();
        observer.set_status(ShardStatus::Sealing);
        observer.closed.insert(SHARD);
        let first = after(&mut observer, 1);
        assert_eq!((first.unobserved, first.not_ready), (1, None));
        assert!(after(&mut observer, 3).not_ready.is_some());
    }

    #[test]
    fn a_new_shard_waits_for_its_unreachable_pod() {
        let mut observer = Observer::new();
        observer.pods.remove(&pod(2));
        assert_eq!(after(&mut observer, 1).awaited_pods, "");
        observer.set_status(ShardStatus::Creating);
        assert_eq!(after(&mut observer, 1).awaited_pods, "p-2");
    }

    #[test]
    fn a_dead_replica_does_not_count() {
        let mut observer = Observer::new();
        observer.pods.remove(&pod(2));
        let health = lasting(observer, 3);
        assert_eq!(health.not_ready, None);
        let text = health.under_replication.expect("degraded");
        assert!(
            text.contains("clicks/shardId-000000000000 has 2 of 3 (p-2 is unreachable)"),
            "{text}"
        );
        let raised = lasting(Observer::new(), 5).under_replication;
        assert!(raised.expect("degraded").contains("has 3 of 5"));
    }

    #[test]
    fn a_leader_without_a_majority_is_not_ready() {
        let mut observer = Observer::new();
        observer.pods.retain(|it, _| *it == pod(0));
        let health = lasting(observer, 3);
        let not_ready = health.not_ready.expect("not ready");
        assert_eq!(not_ready.reason, Reason::NoLeader);
        assert!(
            not_ready
                .message
                .contains("(p-1 is unreachable, p-2 is unreachable)")
        );
        assert_eq!(
            (health.lost.as_str(), health.majority_lost.as_str()),
            ("", "")
        );
    }

    #[test]
    fn lost_volumes_are_reported_with_the_range() {
        let without = |count| {
            let mut observer = Observer::new();
            let emptied = observer.pods.values_mut().take(count);
            emptied.for_each(|it| it.replicas.clear());
            lasting(observer, 3)
        };
        assert!(
            without(2)
                .majority_lost
                .starts_with("shardId-000000000000 (0…")
        );
        assert!(without(3).lost.starts_with("shardId-000000000000 (0…"));
        assert_eq!(
            without(2).not_ready.map(|it| it.reason),
            Some(Reason::DiskLost)
        );
    }

    #[test]
    fn full_disks_reject_puts_once_they_are_a_majority() {
        for (full, reason) in [(1, None), (2, Some(Reason::BelowReserve))] {
            let mut observer = Observer::new();
            for report in observer.pods.values_mut().take(full) {
                report.is_storage_low = true;
            }
            let health = lasting(observer, 3);
            assert!(health.low_disks.starts_with("p-0"));
            assert_eq!(health.not_ready.map(|it| it.reason), reason);
        }
    }

    #[test]
    fn a_missing_answer_does_not_prove_that_the_leader_has_the_key() {
        let mut observer = Observer::new();
        let mut stream = observer.stream().clone();
        stream.encryption = "typo".parse().ok();
        let health = stream_health(&stream, 3, &observer.rounds(1));
        assert_eq!(health, ObservedHealth::default(), "a default key");
        observer.pods.get_mut(&pod(0)).expect("a pod").key_ids = Some(Vec::new());
        let health = stream_health(&stream, 3, &observer.rounds(1));
        let reason = health.not_ready.map(|it| it.reason);
        assert_eq!(reason, Some(Reason::ReferenceNotFound));
        observer.pods.remove(&pod(0));
        assert_eq!(stream_health(&stream, 3, &observer.rounds(1)).unobserved, 1);
        (1..3).for_each(|ordinal| observer.replica(ordinal).leader = None);
        assert_eq!(stream_health(&stream, 3, &observer.rounds(1)).unobserved, 1);
    }

    #[test]
    fn a_full_disk_ends_only_with_an_answer_of_its_pod() {
        let mut observer = Observer::new();
        let roomy = observer.pods[&pod(0)].clone();
        let leader = observer.pods.get_mut(&pod(0)).expect("a pod");
        leader.is_storage_low = true;
        observer.rounds(3);
        observer.pods.remove(&pod(0));
        let report = observer.rounds(1);
        let health = stream_health(observer.stream(), 3, &report);
        assert_eq!(health.low_disks, "p-0");
        observer.pods.insert(pod(0), roomy);
        assert_eq!(lasting(observer, 3), ObservedHealth::default());
    }

    #[test]
    fn lost_logs_are_back_only_with_an_answer_of_their_pod() {
        let mut observer = Observer::new();
        let restored = observer.pods[&pod(1)].clone();
        let emptied = observer.pods.values_mut().skip(1);
        emptied.for_each(|it| it.replicas.clear());
        observer.rounds(3);
        for silent in [1, 0] {
            observer.pods.remove(&pod(silent));
            let report = observer.rounds(2);
            let health = stream_health(observer.stream(), 3, &report);
            assert_ne!(health.majority_lost, "", "p-{silent} is silent");
        }
        observer.pods.insert(pod(1), restored);
        assert_eq!(lasting(observer, 3).majority_lost, "");
    }

    #[test]
    fn a_broken_link_is_named_while_it_lasts() {
        let mut observer = Observer::new();
        observer.report_of(1).silent_peers.insert(pod(2));
        assert_eq!(after(&mut observer, 4).broken_links, None);
        let links = after(&mut observer, 1).broken_links;
        assert_eq!(links.as_deref(), Some("the link from p-1 to p-2 is broken"));
        observer.report_of(1).silent_peers.clear();
        assert_eq!(after(&mut observer, 1), ObservedHealth::default());
        observer.report_of(1).silent_peers.insert(pod(2));
        assert_eq!(after(&mut observer, 1).broken_links, None);
    }

    #[test]
    fn a_hanging_disk_is_named_instead_of_its_links() {
        let mut observer = Observer::new();
        observer.report_of(2).is_disk_stalled = true;
        observer.report_of(0).silent_peers.insert(pod(2));
        let health = after(&mut observer, 5);
        assert_eq!(health.broken_links, None);
        let text = health.under_replication.expect("degraded");
        assert!(text.contains("(p-2 has a hanging disk)"), "{text}");
    }
}
