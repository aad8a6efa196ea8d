//! Tests the gateway's client against the shard pod's gRPC service over a real socket.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use anabranch_domain::catalog::{Account, Change, CreateStream, PurgeEnd, Shard, Snapshot, Stream};
use anabranch_domain::quota::Limits;
use anabranch_domain::shard_state::{AppendToken, CallId};
use anabranch_domain::{
    HashKey, PodName, Record, ReplicaId, ShardId, ShardPhase, ShardUid, StreamUid, Timestamp,
};
use anabranch_process::{Clock, SystemEntropy};
use anabranch_raft::{Peers, RaftServer};
use anabranch_shard_api::{
    AppendError, AppendResult, Appended, Attempt, CallAttempt, KeyFile, KeyedRecord, PodAddresses,
    Put, PutPart, ReadBatch, ReadError, ReadFrom, ReadLimits, Reader, ReceivedAttempt, RemoteLogs,
    RemoteReplicas, RemoteShards, ReplicaSelector, ShardClient as _, ShardLogs, ShardPods,
    ShardTarget, StateError, StateRequest, StateResponse, messages, proto as pb,
};
use anabranch_store::entry::RecordKey;
use anabranch_store::{DiskMode, FaultyStore, Store};
use bytes::Bytes;
use bytestring::ByteString;
use prometheus::Registry;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::server::TcpIncoming;
use tower::util::MapRequestLayer;

use crate::local::shards::ServedShards;
use crate::local::throttles::Throttles;
use crate::metrics::ShardMetrics;
use crate::server::ShardServer;
use crate::volume::shard_manifest::ShardManifest;
use crate::{ShardHandle, ShardLimits, ShardRegistry, StateHost};

#[derive(Debug)]
struct Ticking(AtomicU64);

impl Clock for Ticking {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.0.fetch_add(1, Ordering::Relaxed))
    }
}

/// Records which methods of the pods are called.
#[derive(Default)]
pub(crate) struct CallRecorder {
    methods: Mutex<Vec<String>>,
}

impl CallRecorder {
    fn record<B>(&self, request: &http::Request<B>) {
        let method = request.uri().path().rsplit('/').next().unwrap_or_default();
        let mut methods = self.methods.lock().expect("not poisoned");
        methods.push(method.to_owned());
    }

    pub(crate) fn call_count(&self) -> usize {
        self.methods.lock().expect("not poisoned").len()
    }

    pub(crate) fn count(&self, method: &str) -> usize {
        let methods = self.methods.lock().expect("not poisoned");
        methods.iter().filter(|it| it.as_str() == method).count()
    }

    /// The called append methods, in order.
    pub(crate) fn appends(&self) -> Vec<String> {
        let methods = self.methods.lock().expect("not poisoned");
        let appends = methods.iter().filter(|method| method.starts_with("Append"));
        appends.cloned().collect()
    }
}

/// Shard pods, and a gateway that knows their addresses.
pub(crate) struct Cluster {
    pub shards: Arc<RemoteShards>,
    pub logs: RemoteLogs,
    pub connections: Arc<ShardPods>,
    pub stream: Arc<Stream>,
    pub addresses: PodAddresses,
    processes: Vec<JoinHandle<()>>,
    /// The metrics of each pod.
    pub registries: Vec<Registry>,
    keys: Arc<KeyFile>,
    pub stores: Vec<Arc<FaultyStore>>,
    pub pods: Vec<Arc<ShardRegistry>>,
    pub recorder: Arc<CallRecorder>,
    _directory: tempfile::TempDir,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in &self.processes {
            process.abort();
        }
    }
}

async fn cluster(limits: Limits) -> Cluster {
    cluster_of(1, limits).await
}

/// Pods that cannot reach each other.
async fn cluster_of(pods: u64, limits: Limits) -> Cluster {
    connected(pods, limits, |_, _| false).await
}

/// Pod `a` can reach pod `b` if `sees(a, b)`.
pub(crate) async fn connected(pods: u64, limits: Limits, sees: fn(u64, u64) -> bool) -> Cluster {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("keys.yaml");
    let keys = KeyFile::read_or_create(&path, &SystemEntropy::new()).expect("keys");
    let keys = Arc::new(keys);
    let mut addresses = Vec::new();
    let mut listeners = Vec::new();
    for ordinal in 0..pods {
        let name: PodName = format!("pool-{ordinal}").parse().expect("a pod's name");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let address = listener.local_addr().expect("bound").to_string();
        addresses.push((name, address));
        listeners.push(listener);
    }
    let recorder = Arc::<CallRecorder>::default();
    let mut processes = Vec::new();
    let mut registries = Vec::new();
    let mut stores = Vec::new();
    let mut shards = Vec::new();
    for (ordinal, listener) in (0..pods).zip(listeners) {
        let name: PodName = format!("pool-{ordinal}").parse().expect("a pod's name");
        let own = ReplicaId {
            node: 7 + ordinal,
            pod: name,
        };
        let others = PodAddresses::Listed(addresses.clone());
        let locate = move |pod: &PodName| {
            let url = others.url(pod);
            url.filter(|_| sees(ordinal, pod.ordinal().into()))
        };
        let peers = Peers::new(own.pod.clone(), own.node, 1, Box::new(locate));
        let registry = Registry::new();
        let way_in = (listener, Arc::clone(&recorder));
        let store = FaultyStore::new();
        stores.push(Arc::clone(&store));
        let (process, of_pod) = pod((own, store), (&limits, &keys), peers, &registry, way_in).await;
        processes.push(process);
        shards.push(of_pod);
        registries.push(registry);
    }
    let addresses = PodAddresses::Listed(addresses);
    let connections = ShardPods::new(addresses.clone());
    Cluster {
        shards: Arc::new(RemoteShards::new(connections.clone(), keys.ring())),
        logs: RemoteLogs::new(connections.clone()),
        connections,
        stream: Arc::new(stream()),
        addresses,
        processes,
        registries,
        keys,
        stores,
        pods: shards,
        recorder,
        _directory: directory,
    }
}

async fn pod(
    (own, store): (ReplicaId, Arc<dyn Store>),
    (limits, keys): (&Limits, &Arc<KeyFile>),
    peers: Arc<Peers>,
    metrics: &Registry,
    (listener, recorder): (TcpListener, Arc<CallRecorder>),
) -> (JoinHandle<()>, Arc<ShardRegistry>) {
    let clock: Arc<dyn Clock> = Arc::new(Ticking(AtomicU64::new(1_700_000_100_000)));
    let registry = ShardRegistry::replicated(
        store.clone(),
        ShardLimits::default(),
        keys.ring(),
        clock.clone(),
        peers.clone(),
    );
    let registry = Arc::new(registry);
    let replicas = RaftServer::new(peers, registry.clone(), CancellationToken::new());
    let served = Arc::new(ServedShards::new(
        registry.clone(),
        Throttles::new(limits.shard),
        ShardMetrics::register(metrics).expect("registered"),
        own.pod.to_string(),
        clock,
    ));
    served.export(metrics).expect("registered");
    let disk = ShardManifest::open(store.clone(), own.node.into()).await;
    let service = ShardServer {
        gateways: Arc::default(),
        served,
        manifest: Arc::new(disk.expect("opened")),
        keys: keys.clone(),
        store,
        states: Arc::new(NoStates),
        own,
        shutdown: CancellationToken::new(),
    };
    let process = tokio::spawn(async move {
        let serving = tonic::transport::Server::builder()
            .layer(MapRequestLayer::new(move |request| {
                recorder.record(&request);
                request
            }))
            .add_routes(replicas.add_to(service.add_to(Routes::default())))
            .serve_with_incoming(TcpIncoming::from(listener));
        serving.await.expect("served");
    });
    (process, registry)
}

/// Replicated state is tested in the crate that implements it.
struct NoStates;

#[tonic::async_trait]
impl StateHost for NoStates {
    async fn execute(
        &self,
        _: Arc<ShardHandle>,
        _: Option<Arc<RecordKey>>,
        _: StateRequest,
    ) -> Result<StateResponse, StateError> {
        Err(StateError::Failed("no state here".to_owned()))
    }
}

/// A stream with two shards, both on the first pod.
fn stream() -> Stream {
    let account = Account::new(
        "000000000000".parse().expect("an account"),
        "us-east-1".parse().expect("a region"),
    );
    let create = CreateStream::new(
        "clicks".parse().expect("a name"),
        StreamUid::from_bits(1),
        vec![ShardUid::from_bits(10), ShardUid::from_bits(11)],
    );
    let now = Timestamp::from_secs(1_700_000_000);
    let (snapshot, _) = Snapshot::new(account, Limits::unlimited())
        .apply(&Change::from(create), now)
        .expect("accepted");
    let mut stream = Stream::clone(snapshot.stream("clicks").expect("there"));
    for id in 0..2 {
        let id = ShardId::new(id).expect("small");
        let placed = Shard {
            replicas: vec!["pool-0".parse().expect("a pod's name")],
            ..Shard::clone(&stream.shards[&id])
        };
        stream.shards.insert(id, Arc::new(placed));
    }
    stream
}

impl Cluster {
    pub(crate) fn replicas(&self) -> RemoteReplicas {
        RemoteReplicas::new(self.connections.clone())
    }

    pub(crate) fn shard(&self, index: u32) -> Arc<Shard> {
        Arc::clone(&self.stream.shards[&ShardId::new(index).expect("small")])
    }

    pub(crate) async fn create(&self, shard: &Shard) {
        let target = ShardTarget::of(&self.stream, shard);
        self.logs.create(target).await.expect("created");
    }

    pub(crate) async fn append(&self, shard: &Shard, texts: &[&str], token: u128) -> AppendResult {
        let records: Vec<_> = texts.iter().map(|text| ("key", *text)).collect();
        self.append_keyed(shard, &records, token, Attempt::First)
            .await
    }

    /// For the set-up of a test: on a busy machine, replication can take longer than one attempt may.
    pub(crate) async fn append_with_retries(&self, shard: &Shard, text: &str, token: u128) {
        let deadline = std::time::Instant::now() + crate::tests::replicated_test::TIME_LIMIT;
        loop {
            let outcome = self.append(shard, &[text], token).await.outcome;
            if matches!(outcome, Some(Ok(_))) {
                return;
            }
            assert!(std::time::Instant::now() < deadline, "{outcome:?}");
        }
    }

    async fn append_keyed(
        &self,
        shard: &Shard,
        records: &[(&str, &str)],
        token: u128,
        attempt: Attempt,
    ) -> AppendResult {
        let mut results = self.put(&[(shard, records)], token, attempt).await;
        results.pop().expect("one part, one result")
    }

    /// Appends records, as pairs of key and data, to several shards.
    pub(crate) async fn put(
        &self,
        by_shard: &[(&Shard, &[(&str, &str)])],
        token: u128,
        attempt: Attempt,
    ) -> Vec<AppendResult> {
        let mut records = Vec::new();
        let mut parts = Vec::new();
        for (shard, of_shard) in by_shard {
            parts.push(PutPart {
                shard: Arc::new(Shard::clone(shard)),
                places: (records.len()..).take(of_shard.len()).collect(),
                indexes: (0..).take(of_shard.len()).collect(),
                token: AppendToken::from_bits(token),
                attempt,
            });
            records.extend(of_shard.iter().map(|(key, text)| KeyedRecord {
                hash_key: HashKey::MIN,
                record: Record {
                    partition_key: Some(ByteString::from(*key)),
                    explicit_hash_key: None,
                    data: Bytes::copy_from_slice(text.as_bytes()),
                },
            }));
        }
        let put = Put {
            stream: &self.stream,
            records: &records,
            call: Some(ReceivedAttempt {
                attempt: call_attempt(token, 1),
                received: Timestamp::EPOCH,
            }),
            encryption_key: None,
        };
        self.shards.append_many(put, &parts).await
    }

    pub(crate) async fn read(&self, shard: &Shard) -> Result<Vec<String>, ReadError> {
        let batch = self.poll(shard).await?;
        let texts = batch.records().map(|record| {
            let record = record.expect("whole");
            String::from_utf8(record.data.to_vec()).expect("text")
        });
        Ok(texts.collect())
    }

    /// All records, as `GetRecords` returns them.
    pub(crate) async fn poll(&self, shard: &Shard) -> Result<ReadBatch, ReadError> {
        let limits = ReadLimits::new(100, 1 << 20);
        let read = self.shards.read(
            &self.stream,
            shard,
            ReadFrom::TrimHorizon,
            limits,
            Reader::Polling,
        );
        read.await
    }
}

/// An attempt of the call that is put with `token`.
pub(crate) fn call_attempt(token: u128, number: u32) -> CallAttempt {
    let call = CallId(token.to_le_bytes());
    CallAttempt { call, number }
}

pub(crate) fn appended(result: AppendResult) -> Appended {
    assert!(result.throttled.is_empty());
    result.outcome.expect("an outcome").expect("appended")
}

#[tokio::test]
async fn records_appended_to_a_pod_are_read_once_and_in_order() {
    let cluster = cluster(Limits::unlimited()).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    let first = appended(cluster.append(&shard, &["a", "b"], 1).await);
    let repeated = appended(cluster.append(&shard, &["a", "b"], 1).await);
    assert_eq!(
        first, repeated,
        "a retry with the same token returns the first result"
    );
    let second = appended(cluster.append(&shard, &["c"], 2).await);
    assert_eq!((first.first_ordinal, second.first_ordinal), (0, 2));
    assert_eq!(cluster.read(&shard).await.expect("read"), ["a", "b", "c"]);
    let high_watermark = cluster.shards.high_watermark(&cluster.stream, &shard).await;
    assert_eq!(high_watermark.expect("a high watermark").next_ordinal, 3);
}

#[tokio::test]
async fn a_gateway_reads_past_the_purged_records_of_a_pod_that_still_has_them() {
    let mut cluster = cluster(Limits::unlimited()).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    appended(cluster.append(&shard, &["a", "b"], 1).await);
    let confirmed = cluster
        .shards
        .confirmed_high_watermark(&cluster.stream, &shard);
    let end = confirmed.await.expect("the end");
    appended(cluster.append(&shard, &["c"], 2).await);
    let stream = Arc::make_mut(&mut cluster.stream);
    stream.purge = Some(stream.purge_until([(shard.id, end.into())], stream.created));

    assert_eq!(cluster.read(&shard).await.expect("read"), ["c"]);

    // After a rollback of the log, records that arrived later than the purged ones have their positions.
    let before_all = PurgeEnd {
        last_arrival: Timestamp::EPOCH,
        ..end.into()
    };
    let stream = Arc::make_mut(&mut cluster.stream);
    stream.purge = Some(stream.purge_until([(shard.id, before_all)], stream.created));
    assert_eq!(cluster.read(&shard).await.expect("read"), ["a", "b", "c"]);
}

#[tokio::test]
async fn with_asynchronous_durability_the_end_for_a_purge_waits_for_the_disk() {
    let cluster = cluster(Limits::unlimited()).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    cluster.pods[0].set_async_durability([shard.uid].into());
    appended(cluster.append(&shard, &["a"], 1).await);
    let disk = &cluster.stores[0];
    disk.set(DiskMode::Blocks);

    let shards = &cluster.shards;
    let mut end = shards.confirmed_high_watermark(&cluster.stream, &shard);
    let early = tokio::time::timeout(Duration::from_millis(200), &mut end).await;
    assert!(early.is_err(), "{early:?}");
    disk.set(DiskMode::Normal);
    disk.release_blocked();
    assert_eq!(end.await.expect("the end").next_ordinal, 1);
}

#[tokio::test]
async fn small_appends_share_a_stream_and_large_ones_use_unary_calls() {
    let cluster = cluster(Limits::unlimited()).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    let large = "x".repeat(100_000);
    let large = [large.as_str()];
    let (first, second, third) = tokio::join!(
        cluster.append(&shard, &["a"], 1),
        cluster.append(&shard, &large, 2),
        cluster.append(&shard, &["b"], 3),
    );
    let ordinals = [first, second, third].map(|result| appended(result).first_ordinal);
    assert_eq!(ordinals.iter().sum::<u64>(), 3, "{ordinals:?}");
    let mut methods = cluster.recorder.appends();
    methods.sort();
    assert_eq!(methods, ["AppendMany", "AppendManyStream"]);
}

#[tokio::test]
async fn the_gateway_decrypts_encrypted_records() {
    let mut cluster = cluster(Limits::unlimited()).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    let key = "alias/any".parse().expect("a key id");
    assert!(cluster.keys.encryption_key(&key).is_some());
    Arc::make_mut(&mut cluster.stream).encryption = Some(key);
    appended(cluster.append(&shard, &["secret"], 1).await);
    assert_eq!(cluster.read(&shard).await.expect("read"), ["secret"]);
}

#[tokio::test]
async fn a_pod_serves_only_the_shards_in_its_manifest() {
    let cluster = cluster(Limits::unlimited()).await;
    let manifest = cluster.shard(0);
    let missing = cluster.shard(1);
    cluster.create(&manifest).await;
    let result = cluster.append(&missing, &["a"], 1).await;
    assert!(
        matches!(result.outcome, Some(Err(AppendError::Unavailable(_)))),
        "{result:?}"
    );
    assert!(cluster.read(&missing).await.is_err());
    let target = ShardTarget::of(&cluster.stream, &missing);
    assert_eq!(
        cluster.logs.facts(target).await.expect("the pod responds"),
        None
    );
}

#[tokio::test]
async fn the_pod_enforces_the_shard_limits() {
    let mut limits = Limits::unlimited();
    limits.shard.write_records_per_sec = Some(2);
    let cluster = cluster(limits).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    let result = cluster.append(&shard, &["a", "b", "c"], 1).await;
    assert_eq!(result.throttled, [2]);
    assert!(matches!(result.outcome, Some(Ok(_))), "{result:?}");
    let result = cluster.append(&shard, &["d"], 2).await;
    assert_eq!(result.throttled, [0]);
    assert!(result.outcome.is_none());
    assert_eq!(cluster.read(&shard).await.expect("read"), ["a", "b"]);
}

#[tokio::test]
async fn a_throttled_record_takes_the_later_ones_of_its_key_with_it() {
    let mut limits = Limits::unlimited();
    limits.shard.write_bytes_per_sec = Some(20);
    let cluster = cluster(limits).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    let large = "x".repeat(18);
    let records = [("a", "1"), ("a", &large), ("b", "2"), ("a", "3")];
    let result = cluster.append_keyed(&shard, &records, 1, Attempt::First);
    assert_eq!(result.await.throttled, [1, 3]);
    assert_eq!(cluster.read(&shard).await.expect("read"), ["1", "2"]);
}

#[tokio::test]
async fn a_retry_after_a_lost_response_acknowledges_no_throttled_record() {
    let mut limits = Limits::unlimited();
    limits.shard.write_records_per_sec = Some(2);
    let cluster = cluster(limits).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    let records = [("a", "1"), ("b", "2"), ("c", "3")];
    {
        // The gateway stops waiting when the pod has the request, and never sees a response.
        let mut lost = Box::pin(cluster.append_keyed(&shard, &records, 1, Attempt::First));
        let is_throttled = || {
            let families = cluster.registries[0].gather();
            let mut families = families.iter();
            families.any(|it| {
                let mut counters = it
                    .get_metric()
                    .iter()
                    .map(|it| it.get_counter().get_value());
                it.name() == "anabranch_shard_write_throttled_bytes_total"
                    && counters.any(|it| it > 0.0)
            })
        };
        while !is_throttled() {
            let polled = std::future::poll_fn(|cx| Poll::Ready(lost.as_mut().poll(cx)));
            assert!(polled.await.is_pending());
            tokio::task::yield_now().await;
        }
    }
    let retry = cluster.append_keyed(&shard, &records, 1, Attempt::Repeated);
    assert_eq!(appended(retry.await).first_ordinal, 0);
    assert_eq!(cluster.read(&shard).await.expect("read"), ["1", "2", "3"]);
}

#[tokio::test]
async fn a_closed_shard_throttles_no_put_that_waits_for_its_children() {
    let mut limits = Limits::unlimited();
    limits.shard.write_records_per_sec = Some(2);
    let cluster = cluster(limits).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    appended(cluster.append(&shard, &["a", "b"], 1).await);
    let target = ShardTarget::of(&cluster.stream, &shard);
    let children = [ShardId::new(2).expect("small")];
    cluster
        .logs
        .close(target, 1, &children)
        .await
        .expect("closed");
    let result = cluster.append(&shard, &["c"], 2).await;
    assert!(
        matches!(result.outcome, Some(Err(AppendError::Closed { .. }))),
        "{result:?}"
    );
}

#[tokio::test]
async fn a_parent_is_closed_and_deleted_over_grpc() {
    let cluster = cluster(Limits::unlimited()).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    appended(cluster.append(&shard, &["a"], 1).await);
    let target = ShardTarget::of(&cluster.stream, &shard);
    let children = [
        ShardId::new(2).expect("small"),
        ShardId::new(3).expect("small"),
    ];
    for _ in 0..2 {
        cluster
            .logs
            .close(target, 1, &children)
            .await
            .expect("closed");
    }
    let facts = cluster.logs.facts(target).await.expect("the pod responds");
    assert_eq!(facts.expect("a log").phase, ShardPhase::Closed);
    let result = cluster.append(&shard, &["late"], 2).await;
    assert!(matches!(
        result.outcome,
        Some(Err(AppendError::Closed { .. }))
    ));
    cluster.logs.destroy(target).await.expect("destroyed");
    assert_eq!(
        cluster.logs.facts(target).await.expect("the pod responds"),
        None
    );
}

#[tokio::test]
async fn a_waiting_reader_wakes_for_a_new_record() {
    let cluster = cluster(Limits::unlimited()).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    let high_watermark = cluster.shards.high_watermark(&cluster.stream, &shard).await;
    let end = high_watermark.expect("a high watermark").end_index;
    let deadline = Instant::now() + Duration::from_mins(1);
    let leader = ReplicaSelector::from_replicas(&[], 0, end, Instant::now());
    let wait = cluster
        .shards
        .wait_past(&leader, &cluster.stream, &shard, end, deadline);
    let ((), result) = tokio::join!(wait, cluster.append(&shard, &["news"], 1));
    appended(result);
    assert!(Instant::now() < deadline);
}

#[tokio::test]
async fn an_append_to_a_stopped_pod_can_be_retried() {
    let cluster = cluster(Limits::unlimited()).await;
    let shard = cluster.shard(0);
    cluster.processes[0].abort();
    let result = cluster.append(&shard, &["a"], 1).await;
    assert!(
        matches!(
            result.outcome,
            Some(Err(
                AppendError::OutcomeUnknown(_) | AppendError::Unavailable(_)
            ))
        ),
        "{result:?}"
    );
}

#[tokio::test]
async fn a_leader_without_an_address_is_replaced_by_the_next_replica() {
    let cluster = cluster(Limits::unlimited()).await;
    let shard = cluster.shard(0);
    cluster.create(&shard).await;
    let mut placed = Shard::clone(&shard);
    let without_address = "pool-9".parse().expect("a pod's name");
    placed.replicas.insert(0, without_address);
    let first = cluster.append(&placed, &["a"], 1).await.outcome;
    assert!(
        matches!(&first, Some(Err(AppendError::Unavailable(_)))),
        "{first:?}"
    );
    appended(cluster.append(&placed, &["a"], 1).await);
    assert_eq!(cluster.read(&placed).await.expect("read"), ["a"]);
}

#[tokio::test]
async fn a_replica_without_the_shard_is_skipped() {
    let cluster = cluster(Limits::unlimited()).await;
    let shard = cluster.shard(0);
    let other = cluster.shard(1);
    cluster.create(&shard).await;
    let without_address = "pool-9".parse().expect("a pod's name");
    let mut placed = Shard::clone(&other);
    placed.replicas.push(without_address);
    let pod = cluster.connections.leader_of(&placed);
    assert_eq!(pod.as_ref(), other.replicas.first());
    assert!(
        cluster.read(&placed).await.is_err(),
        "the pod does not have the shard"
    );
    assert_ne!(
        cluster.connections.leader_of(&placed),
        pod,
        "the next replica is presumed to lead"
    );
}

#[tokio::test]
async fn a_read_that_fails_on_one_replica_succeeds_on_the_next() {
    let cluster = connected(3, Limits::unlimited(), |_, _| true).await;
    let pod = |ordinal: u32| -> PodName { format!("pool-{ordinal}").parse().expect("a name") };
    let mut shard = Shard::clone(&cluster.shard(0));
    shard.replicas = (0..3).map(pod).collect();
    cluster.create(&shard).await;
    cluster.append_with_retries(&shard, "a", 1).await;
    let target = ShardTarget::of(&cluster.stream, &shard);
    cluster
        .replicas()
        .remove(target, &pod(1))
        .await
        .expect("removed");
    let leader = cluster
        .connections
        .leader_of(&shard)
        .expect("the shard has pods");
    cluster
        .connections
        .note_leader(&shard, &leader, Some(pod(1)));
    assert!(
        cluster.read(&shard).await.is_ok(),
        "another replica responds"
    );
    assert_ne!(cluster.connections.leader_of(&shard), Some(pod(1)));
}

#[tokio::test]
async fn a_named_leader_is_used_even_if_it_is_not_a_desired_replica() {
    let cluster = cluster(Limits::unlimited()).await;
    let pod = |ordinal: u32| -> PodName { format!("pool-{ordinal}").parse().expect("a name") };
    for placed in [vec![pod(0)], vec![pod(0), pod(1), pod(2)]] {
        let mut shard = Shard::clone(&cluster.shard(0));
        shard.replicas = placed;
        let leader = || cluster.connections.leader_of(&shard);
        assert_eq!(leader(), Some(pod(0)));
        cluster
            .connections
            .note_leader(&shard, &pod(0), Some(pod(9)));
        assert_eq!(leader(), Some(pod(9)));
        cluster.connections.note_leader(&shard, &pod(9), None);
        assert_eq!(leader(), Some(pod(0)), "back to the desired replicas");
    }
}

#[tokio::test]
async fn a_child_exists_once_a_majority_of_its_replicas_does() {
    let cluster = cluster_of(3, Limits::unlimited()).await;
    let mut child = Shard::clone(&cluster.shard(0));
    child.parent = Some(ShardId::new(1).expect("small"));
    let pod = |ordinal: u32| -> PodName { format!("pool-{ordinal}").parse().expect("a name") };
    child.replicas = (0..3).map(pod).collect();
    let initial_members = (0..3).map(|ordinal| pb::Replica {
        node: 7 + u64::from(ordinal),
        pod: pod(ordinal).to_string(),
    });
    let request = pb::CreateRequest {
        shard: Some(pb::Shard {
            initial_members: initial_members.collect(),
            ..messages::shard_to(&cluster.stream.name, &child)
        }),
    };
    let target = ShardTarget::of(&cluster.stream, &child);
    let create_at = |ordinal| {
        let client = cluster.connections.client(&pod(ordinal));
        let request = request.clone();
        async move {
            let kind = Some(pb::command::Kind::Create(request));
            let commands = vec![pb::Command { kind }];
            let mut client = client.expect("a client");
            let answer = client.commands(pb::CommandsRequest { commands }).await;
            let mut responses = answer.expect("the pod responds").into_inner();
            let response = responses.message().await.expect("a response");
            assert_eq!(response.expect("a result").results[0].refused, None);
        }
    };
    create_at(0).await;
    assert_eq!(
        cluster.logs.facts(target).await.expect("the pod responds"),
        None
    );
    create_at(1).await;
    let facts = cluster.logs.facts(target).await.expect("the pod responds");
    let phase = facts.expect("a majority has it").phase;
    assert_eq!(phase, ShardPhase::AwaitingActivation);
    cluster
        .logs
        .create(target)
        .await
        .expect("creation is idempotent");
}
