//! Tests puts that span many shards and several pods, over real sockets.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::Shard;
use anabranch_domain::quota::Limits;
use anabranch_domain::{PodName, ShardId, ShardUid};
use anabranch_shard_api::{
    AppendError, AppendResult, Attempt, PodAddresses, RemoteShards, RemoteState, Retry,
    ShardClient as _, ShardPods, StateClient as _, StateRequest, proto as pb,
};
use anabranch_store::DiskMode;
use anabranch_store::entry::KeyRing;
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::tests::serving_test::{Cluster, appended, call_attempt, connected};

async fn cluster(pods: u64, limits: Limits) -> Cluster {
    connected(pods, limits, |_, _| true).await
}

fn pod(ordinal: u32) -> PodName {
    format!("pool-{ordinal}").parse().expect("a pod's name")
}

fn placed(cluster: &Cluster, index: u32, pods: &[u32]) -> Shard {
    Shard {
        id: ShardId::new(index).expect("small"),
        uid: ShardUid::from_bits((7 << 100) + u128::from(index)),
        replicas: pods.iter().copied().map(pod).collect(),
        ..Shard::clone(&cluster.shard(0))
    }
}

async fn created(cluster: &Cluster, index: u32, pods: &[u32]) -> Shard {
    let shard = placed(cluster, index, pods);
    cluster.create(&shard).await;
    shard
}

async fn put_to_each(
    cluster: &Cluster,
    shards: &[Shard],
    text: &str,
    token: u128,
) -> Vec<AppendResult> {
    let records = [("key", text)];
    let by_shard: Vec<_> = shards.iter().map(|it| (it, &records[..])).collect();
    cluster.put(&by_shard, token, Attempt::First).await
}

fn ordinals(results: Vec<AppendResult>) -> Vec<u64> {
    results
        .into_iter()
        .map(|it| appended(it).first_ordinal)
        .collect()
}

#[tokio::test]
async fn a_put_is_one_call_to_each_pod() {
    let cluster = cluster(2, Limits::unlimited()).await;
    let mut shards = Vec::new();
    for index in 0..6 {
        shards.push(created(&cluster, index, &[index % 2]).await);
    }
    let large = "x".repeat(30_000);
    for _ in 0..2 {
        let results = put_to_each(&cluster, &shards, &large, 1).await;
        assert_eq!(ordinals(results), [0; 6], "a token counts for each shard");
    }
    assert_eq!(cluster.recorder.appends(), ["AppendMany"; 4]);
    for shard in &shards {
        assert_eq!(cluster.read(shard).await.expect("read"), [large.as_str()]);
    }
}

/// One shard is missing, one throttles a part, one has another leader, and one takes its records.
#[tokio::test]
async fn each_shard_has_its_own_result() {
    let mut limits = Limits::unlimited();
    limits.shard.write_records_per_sec = Some(2);
    let cluster = cluster(2, limits).await;
    let missing = placed(&cluster, 0, &[0]);
    let full = created(&cluster, 1, &[0]).await;
    let elsewhere = created(&cluster, 2, &[1, 0]).await;
    let plain = created(&cluster, 3, &[0]).await;
    appended(cluster.append(&elsewhere, &["first"], 1).await);
    cluster
        .connections
        .note_leader(&elsewhere, &pod(1), Some(pod(0)));
    let by_shard: [(_, &[_]); 4] = [
        (&missing, &[("a", "1")]),
        (&full, &[("b", "2"), ("c", "3"), ("d", "4")]),
        (&elsewhere, &[("e", "5")]),
        (&plain, &[("f", "6"), ("g", "7")]),
    ];
    let results = cluster.put(&by_shard, 2, Attempt::First).await;
    let summary = results
        .into_iter()
        .map(|AppendResult { throttled, outcome }| {
            let outcome = outcome.expect("an outcome");
            (
                throttled,
                outcome.map(|it| it.first_ordinal).map_err(|it| it.retry()),
            )
        });
    let expected = [
        (vec![], Err(Retry::Later)),
        (vec![2], Ok(0)),
        (vec![], Ok(1)),
        (vec![], Ok(0)),
    ];
    assert_eq!(summary.collect::<Vec<_>>(), expected);
    assert_eq!(cluster.read(&full).await.expect("read"), ["2", "3"]);
    assert_eq!(
        cluster.read(&elsewhere).await.expect("read"),
        ["first", "5"]
    );
    assert_eq!(cluster.read(&plain).await.expect("read"), ["6", "7"]);
    assert_eq!(cluster.recorder.appends(), ["AppendManyStream"; 2]);
}

#[tokio::test]
async fn a_shard_without_a_majority_does_not_cost_the_others_their_results() {
    let cluster = cluster(2, Limits::unlimited()).await;
    let mut shards = vec![created(&cluster, 0, &[0, 1]).await];
    for index in 1..4 {
        shards.push(created(&cluster, index, &[0]).await);
    }
    assert_eq!(
        ordinals(put_to_each(&cluster, &shards, "a", 1).await),
        [0; 4]
    );
    cluster.stores[1].set(DiskMode::BlocksEntries);
    let mut results = put_to_each(&cluster, &shards, "b", 2).await;
    let stalled = results.remove(0).outcome;
    assert!(
        matches!(stalled, Some(Err(AppendError::OutcomeUnknown(_)))),
        "{stalled:?}"
    );
    assert_eq!(ordinals(results), [1; 3]);
    cluster.stores[1].set(DiskMode::Normal);
    cluster.stores[1].release_blocked();
    let again = cluster
        .put(&[(&shards[0], &[("key", "b")])], 2, Attempt::Repeated)
        .await;
    assert_eq!(ordinals(again), [1]);
    assert_eq!(cluster.read(&shards[0]).await.expect("read"), ["a", "b"]);
}

#[tokio::test]
async fn a_retry_finds_its_records_in_each_shard() {
    let cluster = cluster(2, Limits::unlimited()).await;
    let missing = placed(&cluster, 0, &[0]);
    let unused = created(&cluster, 1, &[0]).await;
    let shards = [
        created(&cluster, 2, &[0]).await,
        created(&cluster, 3, &[1, 0]).await,
    ];
    appended(cluster.append(&shards[1], &["of another call"], 1).await);
    assert_eq!(
        ordinals(put_to_each(&cluster, &shards, "a", 2).await),
        [0, 1]
    );
    cluster
        .connections
        .note_leader(&shards[1], &pod(1), Some(pod(0)));
    let asked = [&missing, &shards[1], &unused, &shards[0]];
    let found = cluster
        .shards
        .find_call(&cluster.stream, &asked, call_attempt(2, 2))
        .await;
    let found = found.into_iter().map(|runs| {
        let runs = runs.map_err(|it| it.retry())?;
        Ok(runs.iter().map(|it| it.numbers.first_ordinal).collect())
    });
    let found: Vec<Result<Vec<u64>, Retry>> = found.collect();
    assert_eq!(
        found,
        [Err(Retry::Later), Ok(vec![1]), Ok(vec![]), Ok(vec![0])]
    );
}

#[tokio::test]
async fn the_retry_of_a_cancelled_call_goes_to_the_next_replica() {
    let mut cluster = cluster(1, Limits::unlimited()).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let address = silent.local_addr().expect("bound").to_string();
    let pods = ShardPods::new(PodAddresses::Listed(vec![(pod(0), address)]));
    cluster.shards = Arc::new(RemoteShards::new(Arc::clone(&pods), KeyRing::new()));
    let states = RemoteState::new(Arc::clone(&pods));
    let stream = &cluster.stream;
    tokio::time::pause();

    for (index, kind) in (0..).zip(["put", "search", "read", "state"]) {
        let shard = placed(&cluster, index, &[0, 1, 2]);
        for (millis, leader) in [(10, pod(0)), (300, pod(1))] {
            let request = StateRequest {
                operation: "GetItem".into(),
                body: "{}".into(),
            };
            let call = Box::pin(async {
                match kind {
                    "put" => drop(cluster.append(&shard, &["a"], 1).await),
                    "search" => drop(
                        cluster
                            .shards
                            .find_call(stream, &[&shard], call_attempt(1, 2))
                            .await,
                    ),
                    "read" => drop(cluster.read(&shard).await),
                    _ => drop(states.execute(stream, &shard, request).await),
                }
            });
            timeout(Duration::from_millis(millis), call)
                .await
                .expect_err(kind);
            assert_eq!(pods.leader_of(&shard), Some(leader), "{kind}, {millis} ms");
        }
    }
}

#[tokio::test]
async fn a_malformed_request_writes_nothing() {
    let cluster = cluster(1, Limits::unlimited()).await;
    let shard = created(&cluster, 5, &[0]).await;
    let cases: [(&[u32], Option<&[u32]>, _); 6] = [
        (&[1, 0, 1], None, "record_count"),
        (&[1, 2], None, "record_count"),
        (&[1], None, "record_count"),
        (&[1, 1], Some(&[0]), "indexes"),
        (&[2], Some(&[1, 0]), "indexes"),
        (&[1, 1], Some(&[0, 1 << 15]), "indexes"),
    ];
    for (counts, indexes, field) in cases {
        let appends = counts.iter().map(|&record_count| pb::ShardAppend {
            uid_high: 7 << 36,
            uid_low: 5,
            record_count,
            ..pb::ShardAppend::default()
        });
        let request = pb::AppendManyRequest {
            time_limit_ms: 1_000,
            appends: appends.collect(),
            records: vec![pb::Record::default(); 2],
            call: indexes.map(|indexes| pb::CallPart {
                attempt: Some(pb::CallAttempt {
                    call: vec![1; 16].into(),
                    number: 1,
                }),
                indexes: indexes.to_vec(),
                received_ms: 0,
            }),
            ..pb::AppendManyRequest::default()
        };
        let mut client = cluster.connections.client(&pod(0)).expect("a client");
        let response = client
            .append_many(request)
            .await
            .expect("a response")
            .into_inner();
        assert_eq!(response.malformed, format!("malformed message: {field}"));
        assert!(response.results.is_empty());
    }
    assert!(cluster.read(&shard).await.expect("read").is_empty());
}

#[tokio::test]
async fn records_that_a_gateway_throttles_for_a_pod_count_as_its_overload() {
    let cluster = cluster(1, Limits::unlimited()).await;
    let mut client = cluster.connections.client(&pod(0)).expect("a client");
    for throttled_records in [3, 0, 4] {
        let request = pb::AppendManyRequest {
            throttled_records,
            ..pb::AppendManyRequest::default()
        };
        client.append_many(request).await.expect("a response");
    }
    let budget = cluster.pods[0].budget();
    assert!(!budget.overloaded_for().is_zero());
    let registry = prometheus::Registry::new();
    budget.register(&registry).expect("new metrics");
    let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather());
    let line = "anabranch_overload_throttled_records_total{cause=\"delay\"} 7";
    assert!(text.expect("encoded").contains(line));
}
