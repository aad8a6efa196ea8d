//! Makes the shards on one disk a member of a cluster: it serves them over gRPC, holds their elections and stops them in order.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::{PodName, ReplicaId};
use anabranch_net::{Connector, Io, grpc};
use anabranch_process::Entropy;
use anabranch_raft::{Peers, RaftServer};
use anabranch_shard::{Elections, ShardManifest, ShardServer};
use anabranch_shard_api::{PodAddresses, Relay};
use anabranch_store::Store;
use anyhow::Context as _;
use futures_util::stream::BoxStream;
use tonic::service::Routes;
use tracing::{error, info, warn};

use super::Shards;
use crate::process::Process;

/// Who a pod is, and how it reaches the other pods. It exists before the shards, which are built with its `peers`.
pub struct PodIdentity {
    /// The list of the shards on this disk. With it, the pod starts without the catalog.
    pub manifest: Arc<ShardManifest>,
    pub own: ReplicaId,
    pub peers: Arc<Peers>,
}

impl PodIdentity {
    /// Reads the identity of the disk, or gives a new disk a random one. `locate` returns the URL of another pod.
    pub async fn open(
        store: Arc<dyn Store>,
        pod: PodName,
        entropy: &dyn Entropy,
        connector: Arc<dyn Connector>,
        locate: impl Fn(&PodName) -> Option<String> + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        let manifest = ShardManifest::open(store, entropy.random_u128())
            .await
            .context("read the shard manifest of this disk")?;
        info!(
            shards = manifest.all().len(),
            disk = format!("{:032x}", manifest.disk()),
            "disk opened"
        );

        let node = manifest.node();
        let incarnation = u64::try_from(entropy.random_u128() >> 64).unwrap_or_default();
        let peers = Peers::over(connector, pod.clone(), node, incarnation, Box::new(locate));
        Ok(Self {
            manifest: Arc::new(manifest),
            own: ReplicaId { node, pod },
            peers,
        })
    }
}

/// A shard pod without its sources of settings and its listeners, which differ between a cluster and the simulation.
pub struct Pod {
    pub identity: PodIdentity,
    pub shards: Shards,
    pub process: Process,
}

impl Pod {
    /// Registers the shards of the manifest with their replicas. Call it before any task runs: a shard that a task uses
    /// earlier would start without its replicas.
    pub fn register_shards(&self) -> anyhow::Result<()> {
        Ok(self.shard_server().register_shards()?)
    }

    /// The relay of this pod. A pod that a gateway does not reach may not work for this pod either, so its link is tested.
    pub fn relay(&self, connector: Arc<dyn Connector>, addresses: PodAddresses) -> Relay {
        let peers = Arc::clone(&self.identity.peers);
        let stop = self.process.requests.stop_token();
        Relay::new(connector, addresses, stop, move |pod| peers.test_link(pod))
    }

    /// Starts the elections, and returns the gRPC services for gateways, the operator and other pods.
    pub fn start_services(&self) -> Routes {
        let raft = RaftServer::new(
            Arc::clone(&self.identity.peers),
            Arc::clone(&self.shards.registry) as _,
            self.process.requests.stop_token(),
        );
        let electing = self.elections().lead_leaderless_shards();
        self.process.background.spawn("elections", electing);

        let services = self.shard_server().add_to(Routes::default());
        raft.add_to(services)
    }

    /// Serves `services` until the requests of the process stop.
    pub fn serve(
        &self,
        services: Routes,
        connections: BoxStream<'static, io::Result<Box<dyn Io>>>,
    ) {
        let requests = &self.process.requests;
        let serving = grpc::serve(services, connections, requests.stop_token());
        requests.spawn_graceful("gRPC server", async move {
            if let Err(error) = serving.await {
                error!(%error, "cannot serve gRPC");
            }
        });
    }

    /// Moves the leaders before it rejects requests, so that writes continue at the new leaders without an error.
    pub async fn stop(&self, grace: Duration) {
        self.identity.peers.leave().await;
        self.elections().transfer_leadership().await;

        let calls = tokio::time::timeout(grace, self.process.requests.stop());
        if calls.await.is_err() {
            warn!("calls did not finish within the grace period");
        }
        let tasks = tokio::time::timeout(grace, self.process.background.stop());
        if tasks.await.is_err() {
            info!("background tasks did not finish within the grace period");
        }

        self.shards.registry.stop().await;
        info!("stopped");
    }

    fn elections(&self) -> Elections {
        Elections::new(Arc::clone(&self.shards.registry))
    }

    fn shard_server(&self) -> ShardServer {
        ShardServer {
            served: Arc::clone(&self.shards.served),
            manifest: Arc::clone(&self.identity.manifest),
            keys: Arc::clone(&self.shards.keys),
            store: Arc::clone(&self.shards.store),
            states: Arc::clone(&self.shards.states) as _,
            own: self.identity.own.clone(),
            gateways: Arc::default(),
            shutdown: self.process.requests.stop_token(),
        }
    }
}
