//! Keeps the metrics, and the leader and conditions of each `Shard` object, up to date with the latest report.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog_kube::KubernetesCatalog;
use anabranch_crds::Time;
use anabranch_domain::health::Writes;
use anabranch_process::{Clock as _, SystemClock};
use tokio::join;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::conditions::of_shard;
use super::{HealthMetrics, HealthMonitor, ObservedShard};

const INTERVAL: Duration = Duration::from_secs(1);
/// After this time, the remaining writes are made from a newer report.
const WRITES_TIME_MAX: Duration = Duration::from_secs(5);

pub struct HealthPublisher {
    pub catalog: Arc<KubernetesCatalog>,
    pub monitor: Arc<HealthMonitor>,
    pub metrics: HealthMetrics,
}

impl HealthPublisher {
    /// Runs until dropped. The metrics do not wait for the Kubernetes API.
    pub async fn run(self) {
        let metrics = async {
            loop {
                self.update_metrics();
                sleep(INTERVAL).await;
            }
        };
        let statuses = async {
            loop {
                if let Err(failure) = self.write_statuses().await {
                    warn!(%failure, "health not written to the status of a shard, retrying");
                }
                sleep(INTERVAL).await;
            }
        };
        join!(metrics, statuses);
    }

    fn update_metrics(&self) {
        if let Some(report) = self.monitor.latest() {
            let factors = self.catalog.replication_factors();
            let shards = report.shards.values();
            self.metrics
                .update(shards.filter_map(|it| Some((it, *factors.get(&it.stream)?))));
        }
    }

    /// A failed write does not keep the others from being made.
    async fn write_statuses(&self) -> anyhow::Result<()> {
        let Some(report) = self.monitor.latest() else {
            return Ok(());
        };
        let (factors, deadline) = (
            self.catalog.replication_factors(),
            Instant::now() + WRITES_TIME_MAX,
        );
        let now = Time::from_millis(SystemClock.now().as_millis())?;
        let mut result = Ok(());
        for it in report.shards.values() {
            if Instant::now() >= deadline {
                break;
            }
            if let Some(factor) = factors.get(&it.stream).filter(|_| is_settled(it)) {
                let (leader, conditions) = (it.health.leader.as_ref(), of_shard(it, *factor));
                let written =
                    self.catalog
                        .report_health(&it.stream, it.shard.id, leader, &conditions, now);
                result = result.and(written.await);
            }
        }
        Ok(result?)
    }
}

/// False during an election, so that a change of the leader is one write.
fn is_settled(shard: &ObservedShard) -> bool {
    shard.health.writes < Writes::NoLeader || shard.is_unavailable()
}
