//! Keeps a shard pod from being ready until its replicas have caught up. No request is routed by readiness. It only makes the drain of
//! a node wait.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::KubernetesCatalog;
use anabranch_domain::PodName;
use anabranch_domain::health::{AssignedShard, CatchUp, catch_up};
use anabranch_process::{Admin, Clock as _, SystemClock};
use anabranch_shard_api::{KeyFile, RemoteShards, ShardClient as _, ShardPods};
use parking_lot::Mutex;
use tokio::time::sleep;
use tracing::info;

const CATALOG_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Each check asks every shard pod.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Why the pod is not ready, apart from its store.
#[derive(Clone)]
pub(super) struct Readiness(Arc<Mutex<Result<(), String>>>);

impl Readiness {
    /// Fails `/readyz` until [`Self::follow_catch_up`] allows it.
    pub(super) fn guard(admin: &mut Admin) -> Self {
        let own = Self(Arc::new(Mutex::new(Err("the pod is starting".to_owned()))));
        let state = Arc::clone(&own.0);
        let of_store = Arc::clone(&admin.readiness);
        admin.readiness = Arc::new(move || {
            of_store()?;
            state.lock().clone()
        });
        own
    }

    fn set(&self, state: Result<(), String>) {
        *self.0.lock() = state;
    }

    /// Returns when the pod has caught up. From then on, only the operator notices that it falls behind.
    pub(super) async fn follow_catch_up(
        self,
        pod: PodName,
        catalog: Arc<KubernetesCatalog>,
        pods: Arc<ShardPods>,
    ) {
        // This client reads no records, so it needs no keys.
        let remote = RemoteShards::new(pods, KeyFile::none().ring());

        // An empty volume does not know which replicas it lacks.
        self.set(Err(
            "the Kubernetes API has not listed the shards".to_owned()
        ));
        while !catalog.is_listed() {
            sleep(CATALOG_POLL_INTERVAL).await;
        }

        self.set(Err("the replicas are being checked".to_owned()));
        loop {
            match observe(&pod, &catalog, &remote).await {
                CatchUp::Pending(count) => {
                    self.set(Err(format!("{count} replicas are not caught up")));
                }
                CatchUp::Needed => self.set(Ok(())),
                CatchUp::Done => break,
            }
            sleep(CHECK_INTERVAL).await;
        }
        info!("replicas caught up");
        self.set(Ok(()));
    }
}

async fn observe(pod: &PodName, catalog: &KubernetesCatalog, pods: &RemoteShards) -> CatchUp {
    let snapshot = catalog.snapshot();
    let health = pods.health(&snapshot, SystemClock.now()).await;
    let shards: Vec<_> = snapshot
        .streams
        .values()
        .flat_map(|stream| stream.shards.values())
        .filter_map(|shard| {
            Some(AssignedShard {
                assigned: &shard.replicas,
                health: health.shards.get(&shard.uid)?,
            })
        })
        .collect();
    catch_up(pod, &shards)
}
