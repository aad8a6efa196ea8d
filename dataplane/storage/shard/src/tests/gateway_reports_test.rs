//! Tests that the fault of one gateway reaches other observers through the shard pods.

use anabranch_domain::ShardUid;
use anabranch_domain::health::GatewayReport;
use anabranch_domain::quota::Limits;
use anabranch_shard_api::{RemoteHealth, ShardClient as _, ShardPods};

use crate::tests::serving_test::{Cluster, connected};

async fn observed(cluster: &Cluster) -> Vec<GatewayReport> {
    let observer = RemoteHealth::new(ShardPods::new(cluster.addresses.clone()));
    let mut reports = Vec::new();
    for pod in cluster.connections.pods_with_address() {
        reports.extend(observer.pod_report(&pod).await.expect("an answer").gateways);
    }
    reports
}

#[tokio::test]
async fn a_fault_is_left_with_three_pods_and_withdrawn_when_it_ends() {
    let cluster = connected(5, Limits::unlimited(), |_, _| true).await;
    let healthy = GatewayReport {
        name: "gateway-a".to_owned(),
        ..GatewayReport::default()
    };
    let failing = GatewayReport {
        failing_shards: [ShardUid::from_bits(1)].into(),
        ..healthy.clone()
    };
    for _ in 0..2 {
        cluster.shards.report_faults(failing.clone()).await;
    }
    assert_eq!(observed(&cluster).await, vec![failing; 3]);
    cluster.shards.report_faults(healthy).await;
    assert_eq!(observed(&cluster).await, []);
}
