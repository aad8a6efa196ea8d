//! Observes the health of all shards for a gateway. The gateway asks the pods itself, so a status needs neither the
//! operator nor the Kubernetes API.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Snapshot};
use anabranch_domain::health::{
    ReportIndex, ShardHealth, ShardQuestion, VoterState, Writes, assess, broken_links,
    shards_with_logs,
};
use anabranch_domain::{Backoff, PodName, Timestamp};
use futures_util::future::join_all;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::{ClusterHealth, RemoteHealth, ShardPods};

/// How long an observation is reused. Every open page of the console asks for one.
const CACHED_FOR: Duration = Duration::from_secs(1);
/// How long a follower may take to catch up, and an election to end, before it counts as a fault.
const SETTLE_TIME: Duration = Duration::from_millis(1_500);
/// The pause before the pods are asked again. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_millis(50);

/// Asks the pods for their reports, and caches the result.
pub(super) struct HealthObserver {
    pods: Arc<ShardPods>,
    reports: RemoteHealth,
    last: Mutex<Option<Observation>>,
}

struct Observation {
    health: Arc<ClusterHealth>,
    ended_at: Instant,
}

impl HealthObserver {
    pub(super) fn new(pods: Arc<ShardPods>) -> Self {
        Self {
            reports: RemoteHealth::new(Arc::clone(&pods)),
            pods,
            last: Mutex::default(),
        }
    }

    /// Concurrent callers share one observation.
    pub(super) async fn health(&self, catalog: &Snapshot, now: Timestamp) -> Arc<ClusterHealth> {
        let mut last = self.last.lock().await;
        if let Some(cached) = last.as_ref()
            && cached.ended_at.elapsed() < CACHED_FOR
        {
            return Arc::clone(&cached.health);
        }

        let mut shards = Vec::<&Shard>::new();
        for stream in catalog.streams.values() {
            shards.extend(shards_with_logs(stream, now).map(Arc::as_ref));
        }
        let health = Arc::new(self.observe(&shards).await);
        *last = Some(Observation {
            health: Arc::clone(&health),
            ended_at: Instant::now(),
        });
        health
    }

    async fn observe(&self, shards: &[&Shard]) -> ClusterHealth {
        let assigned = shards
            .iter()
            .flat_map(|shard| shard.replicas.iter().cloned());
        let pods: BTreeSet<PodName> = assigned.chain(self.pods.pods_with_address()).collect();
        let mut health = ClusterHealth::default();
        self.ask(pods.into_iter().collect(), &mut health).await;
        let first = ReportIndex::new(&health.pods);
        let committed: Vec<u64> = shards
            .iter()
            .map(|shard| first.highest_ordinal(shard.uid))
            .collect();
        drop(first);

        let deadline = Instant::now() + SETTLE_TIME;
        let mut backoff = Backoff::new(FIRST_PAUSE, Duration::MAX);
        loop {
            let reports = ReportIndex::new(&health.pods);
            let assessed = shards.iter().zip(&committed).map(|(shard, committed)| {
                let question = ShardQuestion {
                    uid: shard.uid,
                    assigned: &shard.replicas,
                    known_voters: &[],
                    committed_before: *committed,
                };
                (shard.uid, assess(&question, &reports))
            });
            health.shards = assessed.collect();
            health.broken_links = broken_links(&reports);
            drop(reports);
            if Instant::now() >= deadline || !health.shards.values().any(may_recover_soon) {
                return health;
            }
            sleep(backoff.next_delay()).await;
            // Only the voters of those shards are asked again, and only if they have answered.
            let mut answering = Vec::new();
            for shard in health.shards.values().filter(|it| may_recover_soon(it)) {
                for voter in &shard.voters {
                    if health.pods.remove(&voter.pod).is_some() {
                        answering.push(voter.pod.clone());
                    }
                }
            }
            self.ask(answering, &mut health).await;
        }
    }

    async fn ask(&self, pods: Vec<PodName>, health: &mut ClusterHealth) {
        let answers = join_all(pods.iter().map(|pod| self.reports.pod_answer(pod))).await;
        for (pod, answer) in pods.into_iter().zip(answers) {
            match answer {
                Ok(answer) => {
                    health.pods.insert(pod, answer.report);
                    health.closed.extend(answer.closed);
                }
                Err(why) => drop(health.unreachable.insert(pod, why.to_string())),
            }
        }
    }
}

/// Whether the shard has a fault that an election, or a follower that catches up, ends by itself.
fn may_recover_soon(health: &ShardHealth) -> bool {
    let mut states = health.voters.iter().map(|voter| voter.state);
    health.writes == Writes::NoLeader
        || states.any(|state| matches!(state, VoterState::Behind | VoterState::Disconnected))
}
