//! The health of all shards, for a gateway. It asks the pods itself, so a status needs neither the operator nor the
//! Kubernetes API.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Snapshot};
use anabranch_domain::health::{
    PodReport, ShardHealth, ShardQuestion, VoterState, Writes, assess, highest_ordinal,
    shards_with_logs,
};
use anabranch_domain::names::TABLES_STREAM;
use anabranch_domain::{PodName, ShardUid, Timestamp};
use futures_util::future::join_all;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::remote::RemoteShards;

/// Every open page of the console asks.
const KEPT: Duration = Duration::from_secs(1);
/// How long a follower may take to catch up, and an election to end, before it counts as a fault.
const SETTLE_TIME: Duration = Duration::from_millis(1_500);
/// The pause before the pods are asked again. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_millis(50);

/// Empty on a single server.
#[derive(Debug, Default)]
pub struct ClusterHealth {
    /// The pods that answer.
    pub pods: BTreeMap<PodName, PodReport>,
    /// Why the others do not.
    pub unreachable: BTreeMap<PodName, String>,
    pub shards: BTreeMap<ShardUid, ShardHealth>,
    /// The shards whose log is closed on one of the pods.
    pub closed: BTreeSet<ShardUid>,
}

impl ClusterHealth {
    /// Whether the shard has no majority, so that a request would only wait for its timeout.
    pub fn is_down(&self, shard: ShardUid) -> bool {
        let health = self.shards.get(&shard);
        health.is_some_and(|it| it.writes >= Writes::NoMajority)
    }

    /// The shard of the lease tables, if it is down.
    pub fn tables_if_down(&self, catalog: &Snapshot) -> Option<&ShardHealth> {
        let shard = catalog.streams.get(TABLES_STREAM)?.shards.values().next()?;
        self.shards
            .get(&shard.uid)
            .filter(|_| self.is_down(shard.uid))
    }
}

/// The last observation, and when it ended.
#[derive(Default)]
pub(crate) struct HealthCache(Mutex<Option<(Instant, Arc<ClusterHealth>)>>);

impl RemoteShards {
    /// Concurrent callers share one observation.
    pub(crate) async fn cluster_health(
        &self,
        catalog: &Snapshot,
        now: Timestamp,
    ) -> Arc<ClusterHealth> {
        let mut last = self.health_cache.0.lock().await;
        if let Some((_, health)) = last.as_ref().filter(|(at, _)| at.elapsed() < KEPT) {
            return Arc::clone(health);
        }
        let mut shards = Vec::<&Shard>::new();
        for stream in catalog.streams.values() {
            shards.extend(shards_with_logs(stream, now).map(Arc::as_ref));
        }
        let health = Arc::new(self.observe(&shards).await);
        *last = Some((Instant::now(), Arc::clone(&health)));
        health
    }

    async fn observe(&self, shards: &[&Shard]) -> ClusterHealth {
        let assigned = shards
            .iter()
            .flat_map(|shard| shard.replicas.iter().cloned());
        let pods: BTreeSet<PodName> = assigned.chain(self.addresses.pods()).collect();
        let mut health = ClusterHealth::default();
        self.ask(pods.into_iter().collect(), &mut health).await;
        let committed = shards
            .iter()
            .map(|it| highest_ordinal(it.uid, &health.pods));
        let committed: Vec<u64> = committed.collect();
        let deadline = Instant::now() + SETTLE_TIME;
        let mut pause = FIRST_PAUSE;
        loop {
            let assessed = shards.iter().zip(&committed).map(|(shard, committed)| {
                let question = ShardQuestion {
                    uid: shard.uid,
                    assigned: &shard.replicas,
                    known_voters: &[],
                    committed_before: *committed,
                };
                (shard.uid, assess(&question, &health.pods))
            });
            health.shards = assessed.collect();
            if Instant::now() >= deadline || !health.shards.values().any(may_end_soon) {
                return health;
            }
            sleep(pause).await;
            pause *= 2;
            let answering = std::mem::take(&mut health.pods).into_keys().collect();
            self.ask(answering, &mut health).await;
        }
    }

    async fn ask(&self, pods: Vec<PodName>, health: &mut ClusterHealth) {
        let answers = join_all(pods.iter().map(|pod| self.pod_answer(pod))).await;
        for (pod, answer) in pods.into_iter().zip(answers) {
            match answer {
                Ok(answer) => {
                    health.pods.insert(pod, answer.report);
                    health.closed.extend(answer.closed);
                }
                Err(why) => drop(health.unreachable.insert(pod, why)),
            }
        }
    }
}

fn may_end_soon(health: &ShardHealth) -> bool {
    let mut states = health.voters.iter().map(|voter| voter.state);
    health.writes == Writes::NoLeader
        || states.any(|state| matches!(state, VoterState::Behind | VoterState::Disconnected))
}
