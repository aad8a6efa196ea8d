//! Three shard pods with their stores, and one stream whose shards they lead in turns.

use std::io;
use std::path::Path;
use std::sync::Arc;

use anabranch_domain::catalog::{Account, Change, CreateStream, Shard, Snapshot, Stream};
use anabranch_domain::quota::Limits;
use anabranch_domain::{PodName, ReplicaId, ShardUid, StreamUid, Timestamp};
use anabranch_process::Clock;
use anabranch_raft::{Peers, RaftServer};
use anabranch_shard::{
    Elections, ServedShards, ShardHandle, ShardLimits, ShardManifest, ShardMetrics, ShardRegistry,
    ShardServer, StateHost, Throttles, expire_tokens,
};
use anabranch_shard_api::{
    KeyFile, PodAddresses, RemoteLogs, RemoteShards, ShardLogs as _, ShardPods, ShardTarget,
    StateError, StateRequest, StateResponse,
};
use anabranch_store::Store;
use anabranch_store::entry::{KeyRing, RecordKey};
use anabranch_store_rocksdb::{RocksOptions, RocksStore};
use anyhow::anyhow;
use tokio::io::DuplexStream;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use crate::network::Network;

pub(crate) const PODS: u32 = 3;
const START: Timestamp = Timestamp::from_secs(1_800_000_000);
/// Full after the warm-up, so that each entry evicts another one.
const TAIL_CACHE_BYTES: usize = 4 << 20;

pub(crate) struct Cluster {
    pub(crate) client: RemoteShards,
    pub(crate) stream: Stream,
    pub(crate) clock: SimulatedClock,
}

/// Follows the paused clock of the runtime.
#[derive(Clone, Copy)]
pub(crate) struct SimulatedClock(Instant);

impl Clock for SimulatedClock {
    fn now(&self) -> Timestamp {
        START.plus(self.0.elapsed())
    }
}

impl Cluster {
    pub(crate) async fn start(disks: &Path, shards: u32) -> anyhow::Result<Self> {
        let names = (0..PODS).map(|ordinal| format!("pool-{ordinal}").parse());
        let names: Vec<PodName> = names.collect::<Result<_, _>>()?;
        let listed = names.iter().map(|pod| (pod.clone(), format!("{pod}:1")));
        let mut network = Network::default();
        let listeners: Vec<_> = (names.iter())
            .map(|pod| network.listen(pod.to_string()))
            .collect();
        let site = Site {
            network,
            addresses: PodAddresses::Listed(listed.collect()),
            clock: SimulatedClock(Instant::now()),
        };
        for ((pod, node), connections) in names.iter().cloned().zip(1..).zip(listeners) {
            let disk = disks.join(pod.as_str());
            let own = ReplicaId { node, pod };
            site.start_pod(own, &disk, connections).await?;
        }

        let stream = stream(shards, &names)?;
        let pods = ShardPods::with_connector(Arc::new(site.network), site.addresses);
        let logs = RemoteLogs::new(Arc::clone(&pods));
        for shard in stream.shards.values() {
            logs.create(ShardTarget::of(&stream, shard)).await?;
        }
        Ok(Self {
            client: RemoteShards::new(pods, KeyRing::new()),
            stream,
            clock: site.clock,
        })
    }
}

/// What the pods share.
struct Site {
    network: Network,
    addresses: PodAddresses,
    clock: SimulatedClock,
}

impl Site {
    async fn start_pod(
        &self,
        own: ReplicaId,
        disk: &Path,
        connections: impl futures_util::Stream<Item = io::Result<DuplexStream>> + Send + 'static,
    ) -> anyhow::Result<()> {
        let options = RocksOptions {
            writes_on_caller: true,
            direct_io: false,
            ..RocksOptions::default()
        };
        let store: Arc<dyn Store> = Arc::new(RocksStore::open(disk, &options)?);
        let addresses = self.addresses.clone();
        let locate = Box::new(move |pod: &PodName| addresses.url(pod));
        let network = Arc::new(self.network.clone());
        let peers = Peers::over(network, own.pod.clone(), own.node, 1, locate);
        let limits = ShardLimits {
            tail_cache_bytes_max: TAIL_CACHE_BYTES,
            ..ShardLimits::default()
        };
        let clock: Arc<dyn Clock> = Arc::new(self.clock);
        let registry = Arc::new(ShardRegistry::replicated(
            Arc::clone(&store),
            limits,
            KeyRing::new(),
            Arc::clone(&clock),
            Arc::clone(&peers),
        ));
        tokio::spawn(Elections::new(Arc::clone(&registry)).lead_leaderless_shards());
        tokio::spawn(expire_tokens(Arc::clone(&registry)));

        let shutdown = CancellationToken::new();
        let raft = RaftServer::new(peers, Arc::clone(&registry) as _, shutdown.clone());
        let metrics = ShardMetrics::register(&prometheus::Registry::new())?;
        let throttles = Throttles::new(Limits::unlimited().shard);
        let served = ServedShards::new(registry, throttles, metrics, own.pod.to_string(), clock);
        let shards = ShardServer {
            gateways: Arc::default(),
            served: Arc::new(served),
            manifest: Arc::new(ShardManifest::open(Arc::clone(&store), own.node.into()).await?),
            keys: Arc::new(KeyFile::none()),
            store,
            states: Arc::new(NoStates),
            own,
            shutdown,
        };
        let routes = raft.add_to(shards.add_to(Routes::default()));
        let serving = tonic::transport::Server::builder().add_routes(routes);
        tokio::spawn(serving.serve_with_incoming(connections));
        Ok(())
    }
}

fn stream(shards: u32, pods: &[PodName]) -> anyhow::Result<Stream> {
    let account = Account::new("000000000000".parse()?, "us-east-1".parse()?);
    let mut random = fastrand::Rng::with_seed(1);
    let uids = (0..shards).map(|_| ShardUid::from_bits(random.u128(..)));
    let create = CreateStream::new("counted".parse()?, StreamUid::from_bits(1), uids.collect());
    let created = Snapshot::new(account, Limits::unlimited()).apply(&Change::from(create), START);
    let (snapshot, _) = created?;
    let unplaced = snapshot.stream("counted");
    let unplaced = unplaced.ok_or_else(|| anyhow!("the stream was not created"))?;

    let mut stream = Stream::clone(unplaced);
    let mut replicas = pods.to_vec();
    for shard in unplaced.shards.values() {
        let placed = Shard {
            replicas: replicas.clone(),
            ..Shard::clone(shard)
        };
        stream.shards.insert(shard.id, Arc::new(placed));
        replicas.rotate_left(1);
    }
    Ok(stream)
}

/// The stream has no internal shards.
struct NoStates;

#[tonic::async_trait]
impl StateHost for NoStates {
    async fn execute(
        &self,
        _: Arc<ShardHandle>,
        _: Option<Arc<RecordKey>>,
        _: StateRequest,
    ) -> Result<StateResponse, StateError> {
        Err(StateError::Failed("this pod has no state".to_owned()))
    }
}
