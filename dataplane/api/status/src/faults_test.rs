//! Tests the sentences for faults of links, disks and gateways.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::health::{
    GatewayReport, PodReport, ReplicaReport, ReportIndex, ShardQuestion, assess, broken_links,
};
use anabranch_domain::{PodName, ReplicaId, ShardId};
use anabranch_shard_api::ClusterHealth;

use crate::gateways::failed_puts;
use crate::servers::tests::{NOW, SHARD, catalog};
use crate::servers::{Servers, with_problems};
use crate::shapes::{Level, PodList};
use crate::{GatewayView, PodSelection, list_pods};

fn pod(ordinal: u64) -> PodName {
    format!("p-{ordinal}").parse().expect("a name")
}

fn stream_on(ordinals: &[u64]) -> Stream {
    let mut stream = Stream::clone(catalog().stream("clicks").expect("the stream"));
    let shard = Shard {
        replicas: ordinals.iter().copied().map(pod).collect(),
        ..Shard::clone(&stream.shards[&ShardId::FIRST])
    };
    stream.shards.insert(shard.id, Arc::new(shard));
    stream
}

/// Pod 0 leads three voters, whose reports `change` edits.
fn cluster(change: impl FnOnce(&mut Vec<PodReport>)) -> ClusterHealth {
    let voter = |node| ReplicaId {
        node,
        pod: pod(node),
    };
    let replica = ReplicaReport {
        leader: Some(pod(0)),
        voters: (0..3).map(voter).collect(),
        ..ReplicaReport::default()
    };
    let report = |node| PodReport {
        node,
        replicas: [(SHARD, Some(replica.clone()))].into(),
        ..PodReport::default()
    };
    let mut reports = (0..3).map(report).collect();
    change(&mut reports);
    let mut cluster = ClusterHealth::default();
    cluster.pods.extend((0..3).map(pod).zip(reports));
    let index = ReportIndex::new(&cluster.pods);
    let question = ShardQuestion {
        uid: SHARD,
        assigned: &[0, 1, 2].map(pod),
        known_voters: &[],
        committed_before: 0,
    };
    cluster.shards.insert(SHARD, assess(&question, &index));
    cluster.broken_links = broken_links(&index);
    cluster
}

fn with_gateway(change: impl FnOnce(&mut GatewayReport)) -> ClusterHealth {
    let mut report = GatewayReport {
        name: "g".to_owned(),
        ..GatewayReport::default()
    };
    change(&mut report);
    cluster(|pods| {
        pods[0].gateways.push(report.clone());
        pods[1].gateways.push(report);
    })
}

fn pods(cluster: &ClusterHealth, view: &GatewayView) -> PodList {
    let streams = [Arc::new(stream_on(&[0, 1, 2]))];
    list_pods(cluster, view, &streams, PodSelection::All, NOW)
}

fn texts(cluster: &ClusterHealth, stream: &Stream) -> Vec<String> {
    let servers = Servers {
        problems: failed_puts(cluster).into_values().collect(),
        shared: Vec::new(),
        of_queues: Vec::new(),
        broken_links: cluster.broken_links.clone(),
    };
    let problems = with_problems(stream, &servers, Vec::new());
    problems.into_iter().map(|it| it.text).collect()
}

#[test]
fn a_broken_link_has_the_same_words_for_its_streams_and_its_pod() {
    let of_pod = cluster(|pods| pods[1].silent_peers = [pod(2)].into());
    let of_gateway = with_gateway(|it| it.relayed_pods = [pod(2)].into());
    for (cluster, text) in [
        (of_pod, "The link from p-1 to p-2 is broken."),
        (of_gateway, "The link from gateway g to p-2 is broken."),
    ] {
        assert_eq!(texts(&cluster, &stream_on(&[0, 1, 2])), [text]);
        assert!(texts(&cluster, &stream_on(&[1])).is_empty());
        assert_eq!(pods(&cluster, &GatewayView::default()).pods[0].state, text);
    }
}

#[test]
fn a_hanging_disk_is_named_for_its_pod_and_its_shards() {
    let cluster = cluster(|pods| pods[2].is_disk_stalled = true);
    let list = pods(&cluster, &GatewayView::default());
    assert_eq!(list.pods[0].state, "p-2 has a hanging disk");
    assert!(list.faults[0].text.contains("p-2 has a hanging disk"));
}

#[test]
fn the_failed_puts_of_another_gateway_are_an_error() {
    let cluster = with_gateway(|it| it.failing_shards = [SHARD].into());
    let fault = &pods(&cluster, &GatewayView::default()).faults[0];
    assert_eq!(fault.level, Level::Error);
    assert_eq!(fault.text, "Gateway g has failed puts in the last seconds.");
    assert!(texts(&cluster, &stream_on(&[0]))[0].ends_with(&fault.text));
}

#[test]
fn other_gateways_are_named_if_they_are_not_ready_or_have_an_old_view() {
    let view = GatewayView {
        unready: vec!["h".to_owned()],
        ..GatewayView::default()
    };
    let problems = pods(&with_gateway(|it| it.is_stale = true), &view).problems;
    assert_eq!(problems.len(), 2);
    assert!(problems[0].text.starts_with("Gateway h is not ready"));
    assert!(problems[1].text.starts_with("Gateway g has an old view"));
}

#[test]
fn a_zone_with_fewer_than_half_the_gateways_of_another_is_named() {
    let problems = |counts: [usize; 3]| {
        let zones = ["a", "b", "c"].map(str::to_owned);
        let view = GatewayView {
            by_zone: zones.into_iter().zip(counts).collect(),
            ..GatewayView::default()
        };
        pods(&cluster(|_| {}), &view).problems
    };
    assert!(problems([1, 2, 2]).is_empty());
    let text = &problems([2, 1, 3])[0].text;
    assert!(text.ends_with("zone b has 1, and zone c has 3."), "{text}");
}

#[test]
fn a_gateway_with_an_old_view_blames_a_pod_only_if_its_peers_do() {
    let stale = GatewayView {
        stale_for: Some(Duration::from_secs(40)),
        ..GatewayView::default()
    };
    let moved = cluster(|pods| pods.truncate(2));
    let list = pods(&moved, &stale);
    assert!(list.problems[0].text.starts_with("This gateway has an old"));
    assert_eq!((list.pods[0].level, list.fault_count), (Level::Warning, 0));

    let down = cluster(|pods| {
        pods.truncate(2);
        pods[0].silent_peers.insert(pod(2));
    });
    for list in [
        pods(&down, &stale),
        pods(&cluster(Vec::clear), &stale),
        pods(&moved, &GatewayView::default()),
    ] {
        assert_eq!(list.fault_count, 1);
    }
}
