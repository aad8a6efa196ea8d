//! Keeps the metrics, and the leader and conditions of each `Shard` object, up to date with the latest report.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog_kube::KubernetesCatalog;
use anabranch_crds::Time;
use anabranch_crds::condition::{ConditionStatus, ConditionUpdate, find};
use anabranch_crds::shard::ShardStatus;
use anabranch_domain::PodName;
use anabranch_domain::health::Writes;
use anabranch_process::{Clock as _, SystemClock};
use tokio::join;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::conditions::of_shard;
use super::{HealthMetrics, HealthMonitor, ObservedShard};

const INTERVAL: Duration = Duration::from_secs(1);
/// After this time, the remaining writes are made from a newer report.
const URGENT_WRITES_TIME_MAX: Duration = Duration::from_secs(5);
/// The restart of one pod changes `Degraded` of thousands of shards twice. This leaves the Kubernetes API to other work.
const OTHER_WRITES_TIME_MAX: Duration = Duration::from_millis(250);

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
        let factors = self.catalog.replication_factors();
        let (mut urgent, mut others) = (Vec::new(), Vec::new());
        for it in report.shards.values().filter(|it| is_settled(it)) {
            let Some(factor) = factors.get(&it.stream) else {
                continue;
            };
            let conditions = of_shard(it, *factor);
            let compare =
                |status: &ShardStatus| difference(status, it.health.leader.as_ref(), &conditions);
            match self
                .catalog
                .with_shard_status(&it.stream, it.shard.id, compare)
            {
                Some(Difference::Availability) => urgent.push((it, conditions)),
                Some(Difference::Details) => others.push((it, conditions)),
                Some(Difference::None) | None => {}
            }
        }
        let now = Time::from_millis(SystemClock.now().as_millis())?;
        let mut result = Ok(());
        for (writes, time_max) in [
            (urgent, URGENT_WRITES_TIME_MAX),
            (others, OTHER_WRITES_TIME_MAX),
        ] {
            let deadline = Instant::now() + time_max;
            for (it, conditions) in writes {
                let leader = it.health.leader.as_ref();
                let written =
                    self.catalog
                        .report_health(&it.stream, it.shard.id, leader, &conditions, now);
                result = result.and(written.await);
                if Instant::now() >= deadline {
                    break;
                }
            }
        }
        Ok(result?)
    }
}

/// What is outdated in the status of a shard.
enum Difference {
    None,
    Details,
    /// The leader, or whether the shard is ready.
    Availability,
}

fn difference(
    status: &ShardStatus,
    leader: Option<&PodName>,
    conditions: &[ConditionUpdate; 2],
) -> Difference {
    let [ready, _] = conditions;
    let was_ready =
        find(&status.conditions, ready.kind).map_or(ConditionStatus::True, |it| it.status);
    let is_written = |update: &ConditionUpdate| {
        let known = find(&status.conditions, update.kind);
        known.is_some_and(|it| it.status == update.status && it.message == update.message)
    };
    if was_ready != ready.status || status.leader.as_deref() != leader.map(PodName::as_str) {
        Difference::Availability
    } else if conditions.iter().all(is_written) {
        Difference::None
    } else {
        Difference::Details
    }
}

/// False during an election, so that a change of the leader is one write.
fn is_settled(shard: &ObservedShard) -> bool {
    shard.health.writes < Writes::NoLeader || shard.is_unavailable()
}
