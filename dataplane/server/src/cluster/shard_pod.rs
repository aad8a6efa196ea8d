//! The composition root of `anabranch shard`: serves the shards on one disk over gRPC.
//!
//! The pod reads the list of its shards from its own disk, so it starts without the Kubernetes API. It needs the
//! catalog only for retention periods, shard settings and its readiness.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::Catalog;
use anabranch_catalog_kube::{
    BucketStates, CatalogConfig, KubernetesCatalog, NewStreamDefaults, Role, follow_pod_addresses,
};
use anabranch_domain::{PodName, ReplicaId};
use anabranch_net::{
    CertificateMetrics, ClientTimeouts, ConnectionMetrics, Connections, Connector, connector_for,
    grpc, incoming,
};
use anabranch_process::{
    AdminPages, Clock, Entropy as _, StateCache, SystemClock, SystemEntropy, Tasks, logging,
    stop_signal,
};
use anabranch_queue_state::RestoreQueues;
use anabranch_queues::protocol::OPERATION;
use anabranch_raft::{Peers, RaftServer};
use anabranch_shard::{
    ServedShards, ShardLimits, ShardManifest, ShardMetrics, ShardRegistry, ShardServer,
    StoreMetrics, Throttles, record_load_history,
};
use anabranch_shard_api::{
    KeyFile, KeyRotation, KnownAddresses, PodAddresses, RemoteShards, ShardTuning as _,
};
use anabranch_state::LocalStates;
use anabranch_store::Store;
use anyhow::Context;
use prometheus::Registry;
use tracing::{error, info, warn};

use super::ShardOptions;
use super::archives::Archiver;
use super::backup::BackupServer;
use super::catalog_copy::{copy_catalog, trim_orphaned_logs};
use super::catch_up::Readiness;
use super::pod_clock;
use super::process::Process;
use crate::closed_store::{ClosedStore, Owner};
use crate::preflight::check_ports;
use crate::standalone::assemble::{account, open_and_answer_probes, restore_tables, shard_limits};
use crate::standalone::clock::ClockKeeper;
use crate::standalone::limits::limits;
use crate::standalone::serve::{ADMIN_CONNECTIONS_MAX, admin, bind, liveness};
use crate::standalone::{retention, scrubbing};
use crate::tiering;

/// Timeouts of the admin listener.
const ADMIN_TIMEOUTS: ClientTimeouts = ClientTimeouts {
    request_head_max: Duration::from_secs(10),
    idle_max: Duration::from_mins(10),
};

/// Runs a shard pod until SIGTERM or ^C.
pub async fn run_shard_pod(options: ShardOptions) -> anyhow::Result<()> {
    logging::install(&options.log)?;
    anabranch_store::failpoints::arm_from_environment()?;
    let registry = Registry::new();
    let store_metrics = StoreMetrics::register(&registry)?;
    // Up to the opening, a start that fails leaves the directory as it was.
    let keys = Arc::new(super::key_file(options.encryption_keys.as_deref())?);
    let bucket = options.storage.bucket.open()?;
    let process = Process::new();
    let tasks = &process.background;
    let stop_requests = process.requests.stop_token();
    let validity = CertificateMetrics::register(&registry)?;
    let tls = super::open_tls(validity, &options.cluster, tasks)?;
    // One listener for the whole run, so that no signal is missed. Process 1 of a container ignores a signal without one.
    let mut signal = pin!(stop_signal());
    let store = tokio::select! {
        biased;
        signal = &mut signal => {
            info!(signal = signal?, "stopping before the start is complete");
            return Ok(());
        }
        store = Box::pin(open_store(&options, &store_metrics)) => store?,
    };
    let limits = limits(&options.limits);
    let manifest = open_shard_manifest(Arc::clone(&store)).await?;
    let own = ReplicaId {
        node: manifest.node(),
        pod: options.pod.clone(),
    };
    let namespace = options.cluster.namespace.clone();
    let known = Arc::new(KnownAddresses::new(namespace, options.cluster.shard_port));
    let peers = peers(connector_for(tls.as_ref()), Arc::clone(&known), &own);
    let keeper = clock_keeper(&options, &peers, &registry)?;
    let served = served_shards(&options, &store, &keys, &keeper, &peers, &own, &registry)?;
    let rotating = rotate_keys(&options, &keys, &served)?;
    tasks.spawn_finite("key rotation", rotating);
    let states = local_states(&options, &served, &keys, &keeper, &registry)?;
    let connections = ConnectionMetrics::register(&registry)?;
    let shards = Arc::clone(&served.registry);
    let metrics = store_metrics.clone();
    let all_metrics = registry.clone();
    let mut pages = admin(Arc::clone(&store), shards, metrics, all_metrics);
    let readiness = Readiness::guard(&mut pages);
    let pages = pages.service_with_liveness(AdminPages::new(), liveness(Arc::clone(&store)));
    if let Some(address) = options.admin_listen {
        let connections =
            Connections::new(ADMIN_CONNECTIONS_MAX, ADMIN_TIMEOUTS, stop_requests.clone());
        let serving = connections.serve(bind(address).await?, pages, None);
        process.requests.spawn_graceful("admin listener", serving);
    }
    let listener = bind(options.listen).await?;
    let listening = listener.local_addr()?;
    let service = ShardServer {
        served: Arc::clone(&served),
        manifest: Arc::clone(&manifest),
        keys,
        store,
        states: Arc::new(states),
        own,
        shutdown: stop_requests.clone(),
    };
    service.register_shards().map_err(anyhow::Error::msg)?;
    let stored = served.registry.registered();
    let settings = (&options.storage, &registry);
    let on_volume = (&stored[..], Some(&*manifest));
    tiering::connect(&served.registry, bucket, on_volume, settings).await?;
    let bucket_state = pod_clock::bucket_state(&options, &keeper).await?;
    let backup = BackupServer::start(&options, &service, tasks).await?;
    let registry = Arc::clone(&served.registry);
    pod_clock::resume(&keeper, &registry, &stored, &bucket_state).await;
    let recalled = registry.recall_faults(&stored).await;
    recalled.context("read the list of damaged entries")?;
    // After the registration: a shard that retention uses before it would start without its replicas.
    start_background_tasks(
        &options,
        &served,
        &manifest,
        (known, connector_for(tls.as_ref()), readiness),
        keeper,
        limits,
        &store_metrics,
        tasks,
    )
    .await?;
    let groups = Arc::clone(&registry) as _;
    let replicas = RaftServer::new(Arc::clone(&peers), groups, stop_requests.clone());
    tasks.spawn("elections", registry.lead_leaderless_shards());
    let ending = stop_requests.clone().cancelled_owned();
    let serving = grpc::server()
        .add_service(service.archive_service())
        .add_service(service.into_service())
        .add_service(replicas.into_service())
        .add_service(backup)
        .serve_with_incoming_shutdown(incoming(listener, tls, connections), ending);
    process.requests.spawn_graceful("gRPC server", async move {
        if let Err(error) = serving.await {
            error!(%error, "cannot serve gRPC");
        }
    });
    info!(listen = %listening, pod = %options.pod, "ready");
    let outcome = process.until_stop(signal).await;
    stop(&options, &served, &peers, &process).await;
    outcome
}

/// Moves the leaders before it refuses requests, so that writes continue at the new leaders without an error.
async fn stop(
    options: &ShardOptions,
    served: &ServedShards,
    peers: &Arc<Peers>,
    process: &Process,
) {
    peers.leave().await;
    served.registry.transfer_leadership().await;
    let finished = tokio::time::timeout(options.shutdown_grace, process.requests.stop()).await;
    if finished.is_err() {
        warn!("calls did not finish within the grace period");
    }
    let finished = tokio::time::timeout(options.shutdown_grace, process.background.stop()).await;
    if finished.is_err() {
        info!("background tasks did not finish within the grace period");
    }
    served.registry.stop().await;
    info!("stopped");
}

/// Applies changes of the key file until the future is dropped.
fn rotate_keys(
    options: &ShardOptions,
    keys: &Arc<KeyFile>,
    served: &ServedShards,
) -> anyhow::Result<impl Future<Output = ()> + use<>> {
    let cache = StateCache::new(Some(options.data_dir.clone()));
    let rotation = KeyRotation::new(keys, options.cluster.key_activation_delay, cache)?;
    let shards = Arc::clone(&served.registry);
    Ok(rotation.follow(move |keys| shards.reload_keys(keys)))
}

fn served_shards(
    options: &ShardOptions,
    store: &Arc<dyn Store>,
    keys: &KeyFile,
    keeper: &ClockKeeper,
    peers: &Arc<Peers>,
    own: &ReplicaId,
    metrics: &Registry,
) -> anyhow::Result<Arc<ServedShards>> {
    let shards = ShardRegistry::replicated(
        Arc::clone(store),
        ShardLimits {
            catch_up_bytes_per_sec: options.catch_up_rate,
            ..shard_limits(&options.storage, options.storage.memory.appends())
        },
        keys.ring(),
        Arc::clone(&keeper.clock) as _,
        Arc::clone(peers),
    );
    let limits = limits(&options.limits);
    shards.budget().register(metrics)?;
    let namespace = &options.cluster.namespace;
    let reporter = format!("{namespace}/{}/{:016x}", own.pod, own.node);
    let served = Arc::new(ServedShards::new(
        Arc::new(shards),
        Throttles::unlimited_until_configured(limits.shard),
        ShardMetrics::register(metrics)?,
        reporter,
        Arc::new(SystemClock),
    ));
    served.export(metrics)?;
    Ok(served)
}

/// The guarded clock of this pod. The majority of the pods that share shards with it overrules its system clock.
fn clock_keeper(
    options: &ShardOptions,
    peers: &Arc<Peers>,
    metrics: &Registry,
) -> anyhow::Result<ClockKeeper> {
    let cache = StateCache::new(Some(options.data_dir.clone()));
    let keeper = ClockKeeper::new(Arc::new(SystemClock), cache, &options.storage, metrics)?;
    peers.report_time(|| SystemClock.now());
    let peers = Arc::clone(peers);
    keeper.clock.compare_with(move || peers.system_times());
    Ok(keeper)
}

/// Opens the data directory, after it has tried the steps of the start that can fail.
async fn open_store(
    options: &ShardOptions,
    metrics: &StoreMetrics,
) -> anyhow::Result<Arc<dyn Store>> {
    account(&options.account_id, &options.region)?;
    let directory = &options.data_dir;
    let storage = &options.storage;
    let closed = ClosedStore::inspect(directory, storage, metrics, Owner::ShardPod).await?;
    let manifest = ShardManifest::open(closed.catalog(), 0).await;
    manifest.context("read the shard manifest of this disk")?;
    check_ports(
        [options.listen]
            .into_iter()
            .chain(options.admin_listen)
            .collect(),
    )
    .await?;
    super::client().await?;
    open_and_answer_probes(closed, options.admin_listen).await
}

fn local_states(
    options: &ShardOptions,
    served: &ServedShards,
    keys: &Arc<KeyFile>,
    keeper: &ClockKeeper,
    metrics: &Registry,
) -> anyhow::Result<LocalStates> {
    let account = account(&options.account_id, &options.region)?;
    let states = LocalStates::new(
        Arc::clone(&served.registry),
        restore_tables(&account, options.table_bytes_max),
        Arc::clone(keys),
        Arc::clone(&keeper.clock) as _,
        metrics,
    )?;
    Ok(states.with_kind(OPERATION, Arc::new(RestoreQueues)))
}

/// Reads the list of shards on this disk, and the identity of the disk.
async fn open_shard_manifest(store: Arc<dyn Store>) -> anyhow::Result<Arc<ShardManifest>> {
    let new_disk = SystemEntropy::new().random_u128();
    let manifest = ShardManifest::open(store, new_disk)
        .await
        .context("read the shard manifest of this disk")?;
    info!(
        shards = manifest.all().len(),
        disk = format!("{:032x}", manifest.disk()),
        "disk opened"
    );
    Ok(Arc::new(manifest))
}

/// Connections to the other shard pods, which hold the other replicas.
fn peers(connector: Arc<dyn Connector>, known: Arc<KnownAddresses>, own: &ReplicaId) -> Arc<Peers> {
    let drawn = SystemEntropy::new().random_u128() >> 64;
    let incarnation = u64::try_from(drawn).unwrap_or_default();
    let locate = Box::new(move |pod: &PodName| known.url(pod));
    Peers::over(connector, own.pod.clone(), own.node, incarnation, locate)
}

/// Minimum time between two updates of the shard settings from the catalog.
const SETTINGS_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Applies the shard settings in the specs of the streams whenever the catalog changes.
async fn apply_shard_settings(catalog: Arc<KubernetesCatalog>, served: Arc<ServedShards>) {
    let mut versions = catalog.subscribe();
    while versions.changed().await.is_ok() {
        served.set_limits(catalog.shard_limits(served.default_limits()));
        served
            .registry
            .set_async_durability(catalog.shards_with_async_durability());
        served.set_local_retention(catalog.local_retentions());
        tokio::time::sleep(SETTINGS_INTERVAL_MIN).await;
    }
}

/// A pod that was deleted by force runs until its node hears of it, which can take minutes. Gateways no longer find its address.
async fn stop_leading(shards: Arc<ShardRegistry>) {
    warn!("this pod was deleted by force: other pods lead its shards from now on");
    shards.transfer_leadership().await;
}

/// Starts the tasks that follow the catalog, decide the readiness, delete expired records and check the disk. Without a
/// catalog no record expires.
#[allow(
    clippy::too_many_arguments,
    reason = "the composition root passes every component once"
)]
async fn start_background_tasks(
    options: &ShardOptions,
    served: &Arc<ServedShards>,
    manifest: &Arc<ShardManifest>,
    (known, connector, readiness): (Arc<KnownAddresses>, Arc<dyn Connector>, Readiness),
    keeper: ClockKeeper,
    limits: anabranch_domain::quota::Limits,
    store_metrics: &StoreMetrics,
    tasks: &Tasks,
) -> anyhow::Result<()> {
    let clock: Arc<dyn Clock> = Arc::clone(&keeper.clock) as _;
    let place = CatalogConfig {
        namespace: options.cluster.namespace.clone(),
        role: Role::ShardPod,
        new_streams: NewStreamDefaults::default(),
    };
    let account = account(&options.account_id, &options.region)?;
    let client = super::client().await?;
    if served.registry.tier().is_some() {
        let states = BucketStates::new(client.clone(), &options.cluster.namespace);
        let following = pod_clock::follow_restores(states, keeper.clone());
        tasks.spawn("restore watch", following);
    }
    let asked = client.clone();
    let of = options.cluster.namespace.clone();
    let own = options.pod.clone();
    let registry = Arc::clone(&served.registry);
    let addresses = PodAddresses::Known(Arc::clone(&known));
    let pods = RemoteShards::with_connector(connector, addresses, KeyFile::none().ring());
    let pods = Arc::new(pods);
    let others = (Arc::clone(&known), Arc::clone(&pods));
    let finding = async move {
        follow_pod_addresses(asked, &of, |pods| {
            let was_deleted = known.pods().contains(&own) && !pods.contains_key(&own);
            known.replace(pods);
            if was_deleted {
                tokio::spawn(stop_leading(Arc::clone(&registry)));
            }
        })
        .await;
    };
    tasks.spawn("pod address watch", finding);
    let catalog = KubernetesCatalog::new(client, place, Arc::clone(&clock), account, limits);
    let catalog = Arc::new(catalog);
    let followed = Arc::clone(&catalog);
    let following = async move { followed.follow().await };
    tasks.spawn("catalog watch", following);
    let applying = apply_shard_settings(Arc::clone(&catalog), Arc::clone(served));
    tasks.spawn("shard settings", applying);
    let guarded = Arc::clone(&keeper.clock);
    let own = options.pod.clone();
    let inheriting = pod_clock::inherit(guarded, Arc::clone(&catalog) as _, own, others);
    tasks.spawn_finite("clock history", inheriting);
    let keeping = keeper.run(Arc::clone(&catalog) as _, tasks.stop_token());
    tasks.spawn_graceful("clock", keeping);
    let catching_up = readiness.follow_catch_up(options.pod.clone(), Arc::clone(&catalog), pods);
    tasks.spawn_finite("readiness", catching_up);
    let archiving = Archiver::new(&catalog, served, manifest, &clock).run();
    tasks.spawn_finite("archiving", archiving);
    let copying = copy_catalog(Arc::clone(&catalog), Arc::clone(manifest));
    tasks.spawn("catalog copy", copying);
    let trimming = trim_orphaned_logs(
        Arc::clone(&catalog),
        Arc::clone(manifest),
        Arc::clone(&served.registry),
        store_metrics.clone(),
        options.storage.retention_interval,
    );
    tasks.spawn("retention of orphaned logs", trimming);
    let is_ours = Arc::clone(manifest);
    let shards = Arc::clone(&served.registry);
    let tiering =
        tiering::tier_periodically(Arc::clone(&catalog) as _, shards, move |it| is_ours.has(it));
    tasks.spawn_finite("tiered storage", tiering);
    let is_ours = Arc::clone(manifest);
    let trimming = retention::trim_periodically(
        catalog as Arc<dyn Catalog>,
        Arc::clone(&served.registry),
        move |shard| is_ours.has(shard),
        clock,
        store_metrics.clone(),
        options.storage.retention_interval,
        tasks.stop_token(),
    );
    tasks.spawn_graceful("retention", trimming);
    let expiring = anabranch_shard::expire_tokens(Arc::clone(&served.registry));
    tasks.spawn("retry window", expiring);
    let recording = record_load_history(
        Arc::clone(served),
        StateCache::new(Some(options.data_dir.clone())),
        tasks.stop_token(),
    );
    tasks.spawn_graceful("load history", recording);
    let checking = scrubbing::scrub_periodically(
        Arc::clone(&served.registry),
        served.registry.registered(),
        store_metrics.clone(),
        options.storage.scrub,
        tasks.stop_token(),
    );
    tasks.spawn_finite("scrub", checking);
    Ok(())
}
