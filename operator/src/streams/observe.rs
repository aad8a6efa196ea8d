//! Derives the health of a stream from that of its shards. Pure.

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::health::Writes;

use super::status::ObservedHealth;
use crate::health::HealthReport;
use crate::health::conditions::{list, not_ready, under_replication};

/// Shards that are newer than `report` do not count.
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
    ObservedHealth {
        not_ready: not_ready(&shards),
        lost: with(Writes::Lost),
        majority_lost: with(Writes::MajorityLost),
        low_disks: list(low_disks.map(ToString::to_string)),
        under_replication: under_replication(shards.iter().map(|it| (*it, factor))),
        ..ObservedHealth::default()
    }
}

/// A shard's ID and hash key range.
fn describe_shard(shard: &Shard) -> String {
    let range = shard.range;
    format!("{} ({}…{})", shard.id, range.start(), range.end())
}

#[cfg(test)]
mod tests {
    use anabranch_crds::condition::Reason;

    use super::*;
    use crate::health::fixture::{Observer, pod};

    fn lasting(mut observer: Observer, factor: u32) -> ObservedHealth {
        let report = observer.rounds(3);
        stream_health(observer.stream(), factor, &report)
    }

    #[test]
    fn a_healthy_stream_has_no_problem() {
        assert_eq!(lasting(Observer::new(), 3), ObservedHealth::default());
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
