//! Asks the leaders of replicated shards whether their logs exist, and derives the health of each stream.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, ShardStatus, Snapshot, Stream};
use anabranch_domain::retention::{Trim, trim};
use anabranch_domain::{PodName, ShardId, ShardUid, Timestamp};
use anabranch_shard_api::{Disk, RemoteShards, ShardLogs as _, ShardTarget};
use futures_util::stream::{self, StreamExt as _};
use tokio::time::timeout;

use super::status::ObservedHealth;
use crate::streams::status::describe_shard;

const CONCURRENT_REQUESTS: usize = 16;
/// Shards named in a condition. More are counted.
const NAMED_MAX: usize = 20;

/// A shard is unreachable if none of its replicas answers within this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct PodReports {
    /// Disks by pod. Pods that did not answer are missing.
    disks: BTreeMap<PodName, Disk>,
    /// Whether the log of a replicated shard exists. Shards without an answer are missing.
    logs: HashMap<ShardUid, bool>,
}

/// Asks the leaders of all replicated shards in `snapshot`. `disks` are the answers of the pods.
pub(super) async fn query_leaders(
    pods: &RemoteShards,
    snapshot: &Snapshot,
    disks: BTreeMap<PodName, Disk>,
) -> PodReports {
    let serving_streams = || snapshot.streams.values().filter(|it| it.is_serving());
    let replicated = serving_streams().flat_map(|stream| {
        let shards = stream.shards.values();
        let replicated = shards.filter(|it| it.replicas.len() > 1);
        replicated.map(move |shard| ShardTarget::of(stream, shard))
    });
    let replicated: Vec<_> = replicated.collect();
    let logs = replicated.into_iter().map(|target| async move {
        let answer = timeout(ANSWER_TIMEOUT, pods.facts(target)).await;
        let facts = answer.ok()?.ok()?;
        Some((target.shard.uid, facts.is_some()))
    });
    let logs = stream::iter(logs.collect::<Vec<_>>());
    let logs: Vec<_> = logs.buffer_unordered(CONCURRENT_REQUESTS).collect().await;
    PodReports {
        disks,
        logs: logs.into_iter().flatten().collect(),
    }
}

/// The health of a stream. `before` is the stream from before the requests. Shards that were created later, or that
/// expire now, do not count. Pure.
pub(super) fn stream_health(
    before: &Stream,
    stream: &Stream,
    reports: &PodReports,
    now: Timestamp,
) -> ObservedHealth {
    let mut health = ObservedHealth::default();
    if !stream.is_serving() || before.uid != stream.uid {
        return health;
    }
    let is_current = |shard: &&Arc<Shard>| {
        stream.shards.contains_key(&shard.id)
            && trim(shard, None, stream.retention_hours, now) != Trim::Everything
    };
    let mut low_disks = BTreeSet::new();
    // From before the requests: these shards had their logs by then.
    for shard in before.shards.values().filter(is_current) {
        let is_creating = shard.status == ShardStatus::Creating;
        // The shard has no assigned pods yet.
        let Some(first) = shard.replicas.first().filter(|_| !is_creating) else {
            continue;
        };
        let has_log = if shard.replicas.len() > 1 {
            reports.logs.get(&shard.uid).copied()
        } else {
            let disk = reports.disks.get(first);
            disk.map(|disk| disk.shards.contains(&shard.uid))
        };
        match has_log {
            None => health.unreachable.push(shard.id.to_string()),
            Some(false) => health.lost.push(describe_shard(shard)),
            Some(true) => {}
        }
        let disks = shard
            .replicas
            .iter()
            .map(|pod| (pod, reports.disks.get(pod)));
        let low = disks.filter(|(_, disk)| disk.is_some_and(|disk| disk.is_storage_low));
        low_disks.extend(low.map(|(pod, _)| pod.to_string()));
    }
    truncate(&mut health.unreachable);
    truncate(&mut health.lost);
    health.low_disks = low_disks.into_iter().collect();
    truncate(&mut health.low_disks);
    health
}

/// Describes the shards of `stream` that have fewer voters than `factor`. Shards with unknown voters do not count.
/// Pure.
pub(super) fn missing_replicas(
    stream: &Stream,
    factor: u32,
    voters: &BTreeMap<ShardId, Vec<PodName>>,
) -> Vec<String> {
    let created = stream
        .shards
        .values()
        .filter(|shard| shard.status != ShardStatus::Creating);
    let mut missing: Vec<_> = created
        .filter_map(|shard| {
            let count = voters.get(&shard.id)?.len();
            let is_missing_replicas =
                count > 0 && u32::try_from(count).is_ok_and(|count| count < factor);
            is_missing_replicas.then(|| format!("{} has {count} of {factor}", shard.id))
        })
        .collect();
    truncate(&mut missing);
    missing
}

fn truncate(names: &mut Vec<String>) {
    if names.len() > NAMED_MAX {
        let more = names.len() - NAMED_MAX;
        names.truncate(NAMED_MAX);
        names.push(format!("{more} more"));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use anabranch_domain::StreamUid;
    use anabranch_domain::catalog::{Account, CreateStream, Shard, StreamBecameActive, StreamMode};
    use anabranch_domain::quota::Limits;

    use super::*;

    /// Two shards: the first on pod 0, the second on pod 1.
    fn stream() -> Stream {
        let account = Account::new(
            "000000000000".parse().expect("an account"),
            "us-east-1".parse().expect("a region"),
        );
        let name: anabranch_domain::StreamName = "clicks".parse().expect("a name");
        let uid = StreamUid::from_bits(1);
        let now = Timestamp::from_secs(1_700_000_000);
        let create = CreateStream {
            name: name.clone(),
            uid,
            mode: StreamMode::Provisioned,
            shard_uids: vec![ShardUid::from_bits(1), ShardUid::from_bits(2)],
            tags: std::collections::BTreeMap::new(),
            max_record_size_kib: None,
            warm_throughput_mibps: None,
            record_distribution: None,
        };
        let empty = Snapshot::new(account, Limits::unlimited());
        let created = empty.apply(&create.into(), now).expect("accepted").0;
        let active = StreamBecameActive {
            name: name.clone(),
            uid,
        };
        let active = created.apply(&active.into(), now).expect("accepted").0;
        let mut stream = Stream::clone(&active.streams[&name]);
        for (pod, shard) in stream.shards.clone().values().enumerate() {
            let placed = Shard {
                replicas: vec![format!("p-{pod}").parse().expect("a pod's name")],
                ..Shard::clone(shard)
            };
            stream.shards.insert(shard.id, placed.into());
        }
        stream
    }

    fn disk(shards: &[u128], is_storage_low: bool) -> Disk {
        Disk {
            node: 0,
            shards: shards
                .iter()
                .map(|uid| ShardUid::from_bits(*uid))
                .collect::<HashSet<_>>(),
            is_storage_low,
            ..Disk::default()
        }
    }

    fn missing(disks: &[(u32, Disk)]) -> ObservedHealth {
        let named = disks.iter().map(|(pod, disk)| {
            let pod = format!("p-{pod}").parse().expect("a pod's name");
            (pod, disk.clone())
        });
        let stream = stream();
        let reports = PodReports {
            disks: named.collect(),
            logs: HashMap::new(),
        };
        stream_health(&stream, &stream, &reports, Timestamp::EPOCH)
    }

    #[test]
    fn shards_with_missing_replicas_are_reported() {
        let pod = |ordinal: usize| -> PodName { format!("p-{ordinal}").parse().expect("a name") };
        let stream = stream();
        let [one, two] = [0, 1].map(|place| *stream.shards.keys().nth(place).expect("two"));
        let voters = |counts: [usize; 2]| {
            let of = |count| (0..count).map(pod).collect();
            BTreeMap::from([(one, of(counts[0])), (two, of(counts[1]))])
        };
        let missing = |factor, counts| missing_replicas(&stream, factor, &voters(counts));
        assert_eq!(missing(3, [3, 2]), ["shardId-000000000001 has 2 of 3"]);
        assert!(missing(3, [4, 3]).is_empty(), "a replica moves");
        assert!(missing(3, [0, 3]).is_empty(), "the voters are unknown");
        assert!(missing(1, [1, 1]).is_empty());
    }

    #[test]
    fn an_unreachable_pod_is_not_a_lost_disk() {
        assert_eq!(
            missing(&[(0, disk(&[1], false)), (1, disk(&[2, 7], false))]),
            ObservedHealth::default()
        );
        let away = missing(&[(0, disk(&[1], false))]);
        assert_eq!(away.unreachable, ["shardId-000000000001"]);
        assert!(away.lost.is_empty());
        let lost = missing(&[(0, disk(&[], false)), (1, disk(&[2], true))]);
        assert!(
            lost.lost[0].starts_with("shardId-000000000000 (0…"),
            "{:?}",
            lost.lost
        );
        assert_eq!(lost.low_disks, ["p-1"]);
    }
}
