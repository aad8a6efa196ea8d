//! Derives the health of a stream from that of its shards. Pure.

use anabranch_crds::condition::{ConditionType, ConditionUpdate, Reason};
use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::health::Writes;

use super::status::ObservedHealth;
use crate::disks::KeyIds;
use crate::health::HealthReport;
use crate::health::conditions::{list, not_ready, under_replication};

pub(super) fn stream_health(stream: &Stream, factor: u32, report: &HealthReport) -> ObservedHealth {
    if !stream.is_serving() {
        return ObservedHealth::default();
    }
    let shards = stream.shards.values();
    let shards: Vec<_> = shards.filter_map(|it| report.shards.get(&it.uid)).collect();
    let with = |writes| {
        let affected = shards.iter().filter(|it| it.lasting_writes == writes);
        list(affected.map(|it| describe_shard(&it.shard)))
    };
    let pods = shards.iter().flat_map(|it| &it.shard.replicas);
    let low_disks = pods.filter(|pod| report.pods.get(*pod).is_some_and(|it| it.is_storage_low));
    let open = stream.shards.values().filter(|it| it.status.is_routable());
    let observed = open.map(|it| report.shards.get(&it.uid));
    let unobserved = observed.filter(|it| it.is_none_or(|it| !it.has_accepted_writes));
    ObservedHealth {
        unobserved: u32::try_from(unobserved.count()).unwrap_or(u32::MAX),
        not_ready: not_ready(&shards),
        lost: with(Writes::Lost),
        majority_lost: with(Writes::MajorityLost),
        low_disks: list(low_disks.map(ToString::to_string)),
        under_replication: under_replication(shards.iter().map(|it| (*it, factor))),
        ..ObservedHealth::default()
    }
}

/// `Ready=False`, if a pod that leads an open shard has no key for the key id of the stream.
pub(super) fn unknown_key(
    stream: &Stream,
    report: &HealthReport,
    key_ids: &KeyIds,
) -> Option<ConditionUpdate> {
    let id = stream.encryption.as_ref()?;
    let open = stream.shards.values().filter(|it| it.status.is_routable());
    let leaders = open.filter_map(|it| report.shards.get(&it.uid)?.health.leader.as_ref());
    let lacking = leaders.filter(|pod| {
        let ids = key_ids.get(*pod);
        ids.is_some_and(|ids| !ids.iter().any(|it| it == id.as_str()))
    });
    let pods = list(lacking.map(ToString::to_string));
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
    use crate::health::fixture::{Observer, empty_catalog, pod};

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
    fn a_full_disk_of_the_leader_rejects_puts() {
        let mut observer = Observer::new();
        observer
            .pods
            .get_mut(&pod(0))
            .expect("a pod")
            .is_storage_low = true;
        let health = lasting(observer, 3);
        assert_eq!(health.low_disks, "p-0");
        assert_eq!(
            health.not_ready.map(|it| it.reason),
            Some(Reason::BelowReserve)
        );
    }
}
