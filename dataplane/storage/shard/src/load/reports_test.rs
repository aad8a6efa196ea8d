//! Tests what the pods report to the autoscaler and to Prometheus, over real sockets.

use anabranch_domain::catalog::Shard;
use anabranch_domain::load_meter::{LoadReport, RATE_WINDOW};
use anabranch_domain::quota::Limits;
use anabranch_domain::{ShardId, Timestamp};
use anabranch_shard_api::load_reports::{SIGNALS, from_values};
use anabranch_shard_api::{
    ReadFrom, ReadLimits, Reader, Retry, ShardClient as _, ShardLogs as _, ShardTarget,
};

use crate::tests::replica_selector_test::replicated;
use crate::tests::serving_test::{Cluster, appended, connected};

const RECORDS_PER_SEC: u32 = 10;

async fn cluster(pods: u64) -> Cluster {
    let mut limits = Limits::unlimited();
    limits.shard.write_records_per_sec = Some(RECORDS_PER_SEC.into());
    limits.shard.read_bytes_per_sec = Some(1_000);
    connected(pods, limits, |_, _| true).await
}

async fn report(cluster: &Cluster, pod: usize, shard: &Shard) -> Option<LoadReport> {
    let name = format!("pool-{pod}").parse().expect("a pod's name");
    let reports = anabranch_shard_api::RemoteLoads::new(cluster.connections.clone())
        .reports(&name)
        .await
        .expect("a response");
    assert_eq!(reports.reporter, name.as_str());
    reports.by_shard.get(&shard.uid).copied()
}

/// The label values and the gauge's value of each series of the metrics whose names start with `prefix`.
fn series(cluster: &Cluster, pod: usize, prefix: &str) -> Vec<(Vec<String>, f64)> {
    let families = cluster.registries[pod].gather();
    let families = families.iter().filter(|it| it.name().starts_with(prefix));
    let series = families
        .flat_map(prometheus::proto::MetricFamily::get_metric)
        .map(|series| {
            let labels = series.get_label().iter().map(|it| it.value().to_owned());
            (labels.collect(), series.get_gauge().get_value())
        });
    series.collect()
}

#[track_caller]
fn assert_records(load: f64, expected: f64) {
    let records = load * RATE_WINDOW.as_secs_f64() * f64::from(RECORDS_PER_SEC);
    assert!((records - expected).abs() < 1e-6, "{records} records");
}

#[tokio::test]
async fn a_scrape_and_a_call_give_the_same_report() {
    let cluster = cluster(1).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    assert_eq!(report(&cluster, 0, &shard).await, None);
    let texts: Vec<_> = (0..14).map(|number| number.to_string()).collect();
    let texts: Vec<_> = texts.iter().map(String::as_str).collect();
    assert_eq!(cluster.append(&shard, &texts, 1).await.throttled.len(), 4);
    let called = report(&cluster, 0, &shard).await.expect("it had traffic");
    assert_records(called.load, 14.0);
    assert_records(called.accepted, 10.0);
    assert_records(called.throttled, 4.0);
    let series = series(&cluster, 0, "anabranch_shard_load");
    let value = |signal: &str| {
        let mut series = series.iter();
        let found = series.find(|(labels, _)| labels.iter().any(|it| it == signal));
        found.expect("every signal has a series").1
    };
    let scraped = LoadReport {
        // Each call advances the clock.
        peak_age_secs: called.peak_age_secs,
        ..from_values(SIGNALS.map(value))
    };
    assert_eq!(scraped, called);
    assert!(series.contains(&(vec!["pool-0".to_owned()], 1.0)));
}

#[tokio::test]
async fn a_postponed_put_counts_once() {
    let cluster = cluster(1).await;
    let child = Shard {
        parent: Some(ShardId::new(0).expect("small")),
        ..Shard::clone(&cluster.shard(1))
    };
    cluster.create(&child).await;
    for token in 1..4 {
        let outcome = cluster.append(&child, &["a", "b"], token).await.outcome;
        assert!(matches!(outcome, Some(Err(error)) if error.retry() == Retry::Later));
    }
    let target = ShardTarget::of(&cluster.stream, &child);
    let activated = cluster.logs.activate(target, 1, Timestamp::EPOCH).await;
    activated.expect("activated");
    appended(cluster.append(&child, &["a", "b"], 4).await);
    appended(cluster.append(&child, &["c"], 5).await);
    assert_records(report(&cluster, 0, &child).await.expect("there").load, 3.0);
}

#[tokio::test]
async fn a_follower_counts_no_put_and_exports_no_counters() {
    let cluster = cluster(3).await;
    let shard = replicated(&cluster).await;
    appended(cluster.append(&shard, &["a"], 1).await);
    // The gateway takes a follower for the leader. It is redirected, or tries the replicas in turn.
    let leader = &shard.replicas[0];
    let follower = shard.replicas[1].clone();
    cluster
        .connections
        .note_leader(&shard, leader, Some(follower));
    for _ in &shard.replicas {
        if let Some(Ok(_)) = cluster.append(&shard, &["b"], 2).await.outcome {
            break;
        }
    }
    assert_records(report(&cluster, 0, &shard).await.expect("there").load, 2.0);
    assert_eq!(series(&cluster, 0, "anabranch_shard_").len(), 7 + 7 + 1);
    for pod in 1..3 {
        assert_eq!(report(&cluster, pod, &shard).await, None);
        let only_the_count = [(vec![format!("pool-{pod}")], 0.0)];
        assert_eq!(series(&cluster, pod, "anabranch_shard_"), only_the_count);
    }
}

#[tokio::test]
async fn only_consumers_count_as_read_load() {
    let cluster = cluster(1).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    appended(cluster.append(&shard, &["a"], 1).await);
    let limits = ReadLimits::new(100, 1 << 20);
    for (reader, is_load) in [
        (Reader::Search, false),
        (Reader::FanOut, false),
        (Reader::Polling, true),
    ] {
        let stream = &cluster.stream;
        let from = ReadFrom::TrimHorizon;
        let read = cluster.shards.read(stream, &shard, from, limits, reader);
        assert_eq!(read.await.expect("read").len(), 1);
        let report = report(&cluster, 0, &shard).await.expect("there");
        assert_eq!(report.read > 0.0, is_load, "{reader:?}");
    }
}

#[tokio::test]
async fn a_closed_shard_has_no_report_and_only_counters_of_its_reads() {
    let cluster = cluster(1).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    assert_eq!(series(&cluster, 0, "anabranch_shard_").len(), 7 + 1);
    appended(cluster.append(&shard, &["a"], 1).await);
    let target = ShardTarget::of(&cluster.stream, &shard);
    let children = [ShardId::new(2).expect("small")];
    let closed = cluster.logs.close(target, 1, &children).await;
    closed.expect("closed");
    assert_eq!(series(&cluster, 0, "anabranch_shard_").len(), 1);
    cluster.poll(&shard).await.expect("read");
    assert_eq!(series(&cluster, 0, "anabranch_shard_").len(), 3 + 1);
    assert_eq!(report(&cluster, 0, &shard).await, None);
}
