//! `anabranch shard`: runs a [`Pod`] on a real disk and network, with the catalog of the Kubernetes API.
//!
//! The pod reads the list of its shards from its own disk, so it starts without the Kubernetes API. It needs the
//! catalog only for retention periods, shard settings and its readiness.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog_kube::{
    BucketStates, CatalogConfig, Client, KubernetesCatalog, NewStreamDefaults, Role,
    follow_pod_addresses, register_watch_metrics,
};
use anabranch_client::command::{Failure, Outcome};
use anabranch_domain::PodName;
use anabranch_net::{
    CertificateMetrics, ConnectionMetrics, Connector, connector_for, grpc, incoming,
};
use anabranch_process::{Clock as _, SystemClock, SystemEntropy, run_main, stop_signal};
use anabranch_raft::Peers;
use anabranch_shard::{
    Elections, ServedShards, ShardLimits, ShardManifest, ShardRegistry, StoreMetrics, Throttles,
};
use anabranch_shard_api::{KeyFile, KnownAddresses, Locality, PodAddresses, Relay, ShardPods};
use anabranch_store::Store;
use anyhow::Context;
use prometheus::Registry;
use tracing::{info, warn};

use super::ShardOptions;
use super::archives::Archiver;
use super::backup::BackupServer;
use super::catalog_copy::{copy_catalog, trim_orphaned_logs};
use super::catch_up::Readiness;
use super::pod_clock;
use crate::data_dir::{ClosedStore, Owner, answering_probes};
use crate::listeners::{ADMIN_TIMEOUTS, admin_connections, bind, check_ports};
use crate::options::LimitSetting;
use crate::process::Process;
use crate::runtime;
use crate::shards::{
    self, ClockKeeper, Maintenance, Pod, PodIdentity, ScrubOptions, ShardParts, Shards,
};

/// Minimum time between two updates of the shard settings from the catalog.
const SETTINGS_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Runs a shard pod until SIGTERM or ^C.
pub fn run_shard_pod(options: &ShardOptions) -> Result<Outcome, Failure> {
    options.storage.validate()?;
    let runtime = runtime::for_pod(options.process.worker_threads)?;
    run_main(&runtime, Box::pin(run_until_stop(options)))?;
    Ok(Outcome::Done)
}

/// How this pod reaches the other shard pods.
struct Network {
    addresses: Arc<KnownAddresses>,
    connector: Arc<dyn Connector>,
}

impl Network {
    fn new(options: &ShardOptions, connector: Arc<dyn Connector>) -> Self {
        let cluster = &options.cluster;
        let addresses = KnownAddresses::new(cluster.namespace.clone(), cluster.shard_port);
        Self {
            addresses: Arc::new(addresses),
            connector,
        }
    }

    fn relay(&self, pod: &Pod) -> Relay {
        let addresses = PodAddresses::Known(Arc::clone(&self.addresses));
        pod.relay(Arc::clone(&self.connector), addresses)
    }
}

async fn run_until_stop(options: &ShardOptions) -> anyhow::Result<()> {
    options.process.install_logging()?;
    anabranch_store::failpoints::arm_from_environment()?;
    let metrics = Registry::new();
    let store_metrics = StoreMetrics::register(&metrics)?;
    register_watch_metrics(&metrics)?;
    grpc::register_zone_metrics(&metrics)?;
    let storage = &options.storage;

    // Until the store is opened, a start that fails leaves the directory as it was.
    let keys = Arc::new(super::key_file(options.encryption_keys.as_deref())?);
    let bucket = storage.bucket.open()?;
    let process = Process::default();
    let tls = super::open_tls(
        CertificateMetrics::register(&metrics)?,
        &options.cluster,
        &process.background,
    )?;
    // One listener for the whole run, so that no signal is missed. Process 1 of a container ignores a signal without one.
    let mut signal = pin!(stop_signal());
    let store = tokio::select! {
        biased;
        signal = &mut signal => {
            info!(signal = signal?, "stopping before the start is complete");
            return Ok(());
        }
        store = Box::pin(open_store(options, &store_metrics)) => store?,
    };

    let network = Network::new(options, connector_for(tls.as_ref()));
    let identity = identify(options, Arc::clone(&store), &network).await?;
    let keeper = clock_keeper(options, &identity.peers, &metrics)?;
    let parts = shard_parts(options, store, store_metrics, keys, &identity, &keeper)?;
    let pod = Pod {
        shards: Shards::assemble(parts, &metrics)?,
        identity,
        process,
    };
    let activation_delay = options.cluster.key_activation_delay;
    pod.shards.rotate_keys(
        activation_delay,
        storage.state_cache(),
        &pod.process.background,
    )?;

    let connection_metrics = ConnectionMetrics::register(&metrics)?;
    let readiness = serve_admin(options, &pod, metrics.clone()).await?;
    let listener = bind(options.listen).await?;
    let listening = listener.local_addr()?;

    pod.register_shards()?;
    let registry = &pod.shards.registry;
    let stored = registry.registered();
    let manifest = Some(&*pod.identity.manifest);
    let memory = options.memory.budget();
    shards::connect_bucket(
        registry, bucket, &stored, manifest, storage, memory, &metrics,
    )
    .await?;
    let bucket_state = pod_clock::bucket_state(options, &keeper).await?;
    let backup = BackupServer::start(options, &pod).await?;
    pod_clock::resume(&keeper, registry, &stored, &bucket_state).await;
    pod.shards.recall_faults(&stored).await?;
    let relay = network.relay(&pod);
    start_background_tasks(options, &pod, network, keeper, readiness).await?;

    let services = relay.add_to(pod.start_services().add_service(backup));
    pod.serve(services, incoming(listener, tls, connection_metrics));
    info!(listen = %listening, pod = %options.pod_name, "ready");

    let outcome = pod.process.until_stop(signal).await;
    pod.stop(options.process.shutdown_grace).await;
    outcome
}

/// Opens the data directory, after it has tried the steps of the start that can fail.
async fn open_store(
    options: &ShardOptions,
    metrics: &StoreMetrics,
) -> anyhow::Result<Arc<dyn Store>> {
    options.account()?;
    let memory = options.memory.budget();
    let admin = options.admin_listen.address();
    let inspection = ClosedStore::inspect(&options.storage, memory, metrics, Owner::ShardPod);
    let closed = answering_probes(admin, inspection).await?;
    ShardManifest::open(closed.catalog(), 0)
        .await
        .context("read the shard manifest of this disk")?;
    check_ports([options.listen].into_iter().chain(admin).collect()).await?;
    super::client().await?;

    answering_probes(admin, closed.open()).await
}

async fn identify(
    options: &ShardOptions,
    store: Arc<dyn Store>,
    network: &Network,
) -> anyhow::Result<PodIdentity> {
    let addresses = Arc::clone(&network.addresses);
    let locate = move |pod: &PodName| addresses.url(pod);
    let connector = Arc::clone(&network.connector);
    let name = options.pod_name.clone();
    let identity = PodIdentity::open(store, name, &SystemEntropy::new(), connector, locate).await?;
    let zones = Arc::clone(&network.addresses);
    identity
        .peers
        .set_zones(move |pod| zones.locality(pod) == Locality::OtherZone);
    Ok(identity)
}

/// The guarded clock of this pod. The majority of the pods that share shards with it overrules its system clock.
fn clock_keeper(
    options: &ShardOptions,
    peers: &Arc<Peers>,
    metrics: &Registry,
) -> anyhow::Result<ClockKeeper> {
    let keeper = ClockKeeper::new(
        Arc::new(SystemClock),
        &options.storage,
        Owner::ShardPod,
        metrics,
    )?;
    peers.report_time(|| SystemClock.now());
    let peers = Arc::clone(peers);
    keeper.clock.compare_with(move || peers.system_times());
    Ok(keeper)
}

fn shard_parts(
    options: &ShardOptions,
    store: Arc<dyn Store>,
    store_metrics: StoreMetrics,
    keys: Arc<KeyFile>,
    identity: &PodIdentity,
    keeper: &ClockKeeper,
) -> anyhow::Result<ShardParts> {
    let memory = options.memory.budget();
    let limits = ShardLimits {
        catch_up_bytes_per_sec: match options.catch_up_rate {
            LimitSetting::At(bytes) => Some(bytes),
            LimitSetting::Off => None,
        },
        ..shards::shard_limits(&options.storage, memory, memory.appends())
    };
    let namespace = &options.cluster.namespace;
    let own = &identity.own;
    Ok(ShardParts {
        store,
        store_metrics,
        keys,
        record_clock: Arc::clone(&keeper.clock) as _,
        system_clock: Arc::new(SystemClock),
        peers: Some(Arc::clone(&identity.peers)),
        limits,
        throttles: Throttles::unlimited_until_configured(options.limits.limits().shard),
        reporter: format!("{namespace}/{}/{:016x}", own.pod, own.node),
        account: options.account()?,
        table_bytes_max: options.table_size.table_size_max,
    })
}

/// Serves the probes and the metrics. The pod is not ready until the returned value allows it.
async fn serve_admin(
    options: &ShardOptions,
    pod: &Pod,
    metrics: Registry,
) -> anyhow::Result<Readiness> {
    let mut admin = shards::admin(&pod.shards, metrics);
    let readiness = Readiness::guard(&mut admin);
    if let Some(address) = options.admin_listen.address() {
        let service = admin.router_with(shards::liveness(&pod.shards));
        let requests = &pod.process.requests;
        let connections = admin_connections(ADMIN_TIMEOUTS, requests.stop_token());
        let serving = connections.serve(bind(address).await?, service.into(), None);
        requests.spawn_graceful("admin listener", serving);
    }
    Ok(readiness)
}

/// Starts the tasks that follow the Kubernetes API, and the maintenance of the shards.
async fn start_background_tasks(
    options: &ShardOptions,
    pod: &Pod,
    network: Network,
    keeper: ClockKeeper,
    readiness: Readiness,
) -> anyhow::Result<()> {
    let tasks = &pod.process.background;
    let shards = &pod.shards;
    let manifest = &pod.identity.manifest;
    let storage = &options.storage;
    let client = super::client().await?;

    if shards.registry.tier().is_some() {
        let states = BucketStates::new(client.clone(), &options.cluster.namespace);
        tasks.spawn(
            "restore watch",
            pod_clock::follow_restores(states, keeper.clone()),
        );
    }
    watch_pod_addresses(options, pod, client.clone(), Arc::clone(&network.addresses));
    let catalog = watch_catalog(options, pod, client)?;

    let addresses = PodAddresses::Known(Arc::clone(&network.addresses));
    let pods = ShardPods::with_connector(network.connector, addresses);
    let inheriting = pod_clock::inherit(
        Arc::clone(&keeper.clock),
        Arc::clone(&catalog) as _,
        options.pod_name.clone(),
        network.addresses,
        Arc::clone(&pods),
    );
    tasks.spawn_finite("clock history", inheriting);
    shards.keep_histories(
        keeper,
        Arc::clone(&catalog) as _,
        storage.state_cache(),
        tasks,
    );
    let catching_up =
        readiness.follow_catch_up(options.pod_name.clone(), Arc::clone(&catalog), pods);
    tasks.spawn_finite("readiness", catching_up);

    let archiver = Archiver::new(&catalog, &shards.served, manifest, &shards.record_clock);
    tasks.spawn_finite("archiving", archiver.run());
    tasks.spawn(
        "catalog copy",
        copy_catalog(Arc::clone(&catalog), Arc::clone(manifest)),
    );
    let trimming = trim_orphaned_logs(
        Arc::clone(&catalog),
        Arc::clone(manifest),
        Arc::clone(&shards.registry),
        shards.store_metrics.clone(),
        storage.retention_interval,
    );
    tasks.spawn("retention of orphaned logs", trimming);

    let on_disk = Arc::clone(manifest);
    let maintenance = Maintenance {
        catalog,
        is_local: move |shard| on_disk.has(shard),
        stored: shards.registry.registered(),
        retention_interval: storage.retention_interval,
        scrub: ScrubOptions::of(storage),
        tiering_clock: Arc::clone(&shards.record_clock),
    };
    shards.start_maintenance(maintenance, tasks);
    Ok(())
}

/// Keeps `addresses` current, and notices when this pod is no longer among them.
fn watch_pod_addresses(
    options: &ShardOptions,
    pod: &Pod,
    client: Client,
    addresses: Arc<KnownAddresses>,
) {
    let namespace = options.cluster.namespace.clone();
    let own_name = options.pod_name.clone();
    let registry = Arc::clone(&pod.shards.registry);
    let following = async move {
        follow_pod_addresses(client, &namespace, &|pods, zones| {
            addresses.replace_zones(own_name.as_str(), &zones);
            let was_deleted = addresses.pods().contains(&own_name) && !pods.contains_key(&own_name);
            addresses.replace(pods);
            if was_deleted {
                tokio::spawn(stop_leading(Arc::clone(&registry)));
            }
        })
        .await;
    };
    pod.process.background.spawn("pod address watch", following);
}

/// A pod that was deleted by force runs until its node hears of it, which can take minutes. Gateways no longer find its address.
async fn stop_leading(shards: Arc<ShardRegistry>) {
    warn!("this pod was deleted by force: other pods lead its shards from now on");
    Elections::new(shards).transfer_leadership().await;
}

/// Starts the tasks that keep the returned catalog current, and apply its shard settings.
fn watch_catalog(
    options: &ShardOptions,
    pod: &Pod,
    client: Client,
) -> anyhow::Result<Arc<KubernetesCatalog>> {
    let config = CatalogConfig {
        namespace: options.cluster.namespace.clone(),
        role: Role::ShardPod,
        new_streams: NewStreamDefaults::default(),
    };
    let catalog = Arc::new(KubernetesCatalog::new(
        client,
        config,
        Arc::clone(&pod.shards.record_clock),
        options.account()?,
        options.limits.limits(),
    ));

    let tasks = &pod.process.background;
    let followed = Arc::clone(&catalog);
    tasks.spawn("catalog watch", async move { followed.follow().await });
    let applying = apply_shard_settings(Arc::clone(&catalog), Arc::clone(&pod.shards.served));
    tasks.spawn("shard settings", applying);
    Ok(catalog)
}

/// Applies the shard settings in the specs of the streams whenever the catalog changes.
async fn apply_shard_settings(catalog: Arc<KubernetesCatalog>, served: Arc<ServedShards>) {
    let mut versions = catalog.subscribe_to_contents();
    // The watch may have listed the streams before this task began.
    if catalog.is_synced() {
        versions.mark_changed();
    }
    while versions.changed().await.is_ok() {
        catalog.shard_settings().apply(&*served);
        tokio::time::sleep(SETTINGS_INTERVAL_MIN).await;
    }
}
