//! `anabranch gateway`: serves the Kinesis API from the custom resources of one namespace and its shard pods.

mod plan;
mod reach;
mod zone_return;

use std::collections::HashMap;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anabranch_access::Caller;
use anabranch_catalog_kube::{
    BucketStates, CatalogConfig, ChannelPipes, Client, KubernetesCatalog, NewStreamDefaults, Role,
    TokenReviews, follow_pod_addresses, follow_ready_pods, register_watch_metrics,
};
use anabranch_channels::Channels;
use anabranch_client::command::{Failure, Outcome};
use anabranch_console::TokenReviewer;
use anabranch_gateway::{Gateway, Services};
use anabranch_net::{
    CertificateMetrics, Connections, Protocols, TlsFiles, WatchedFile, connector_for, grpc,
};
use anabranch_process::{
    Admin, AdminPages, SystemClock, SystemEntropy, Tasks, run_main, stop_signal,
};
use anabranch_shard_api::{KeyRotation, KnownAddresses, PodAddresses, RemoteShards, ShardPods};
use futures_util::future::BoxFuture;
use prometheus::Registry;
use tracing::{info, warn};

use self::reach::Reach;
use super::GatewayOptions;
use super::access::create_authenticator;
use super::generated_secrets::GeneratedSecret;
use super::state_cache::{PODS, save_catalog, saved_catalog};
use super::token_key::follow_token_key;
use crate::gateways::{self, Backend, ServiceParts};
use crate::listeners::{admin_connections, bind};
use crate::process::Process;
use crate::runtime;

/// How long the gateway accepts connections after SIGTERM. By then, Kubernetes has removed the pod from the Service.
const ENDPOINT_REMOVAL_TIME: Duration = Duration::from_secs(2);

/// If the Kubernetes API does not respond within this time, the gateway starts with the cached catalog.
const CATALOG_SYNC_TIMEOUT: Duration = Duration::from_secs(5);

type Certificate = Arc<WatchedFile<TlsFiles>>;

/// Runs a gateway until SIGTERM or ^C.
pub fn run_gateway(options: &GatewayOptions) -> Result<Outcome, Failure> {
    options.validate()?;
    let runtime = runtime::for_pod(options.process.worker_threads)?;
    run_main(&runtime, Box::pin(run_until_stop(options)))?;
    Ok(Outcome::Done)
}

async fn run_until_stop(options: &GatewayOptions) -> anyhow::Result<()> {
    options.process.install_logging()?;
    let metrics = Registry::new();
    register_watch_metrics(&metrics)?;
    grpc::register_zone_metrics(&metrics)?;
    let account = options.access.account()?;
    let client = options.common_metadata.added_by(super::client().await?);
    let catalog = Arc::new(KubernetesCatalog::new(
        client.clone(),
        catalog_config(options),
        Arc::new(SystemClock),
        account,
        options.limits.limits(),
    ));
    let process = Process::default();
    let tasks = &process.background;

    let addresses = watch_pod_addresses(options, &client, tasks);
    let certificate_metrics = CertificateMetrics::register(&metrics)?;
    let internal_tls = super::open_tls(certificate_metrics.clone(), &options.cluster, tasks)?;
    let pods = ShardPods::relaying(
        connector_for(internal_tls.as_ref()),
        PodAddresses::Known(Arc::clone(&addresses)),
    );
    let services = services(options, &catalog, &pods, &client, &metrics, tasks).await?;
    follow_cluster(options, &catalog, &client, tasks);
    gateways::follow_catalog(&services, &process);
    let reporting = gateways::report_faults(Arc::clone(&services));
    tasks.spawn("fault report", reporting);
    gateways::maintain_state(&services, tasks);

    let resources = &options.resources;
    let connections = Connections::new(
        resources.max_connections,
        resources.client_timeouts(),
        process.requests.stop_token(),
    );
    let authenticator = create_authenticator(options, &services, &client, tasks).await?;
    let body_bytes = options
        .memory
        .budget()
        .gateway_bodies(resources.max_inflight_bytes);
    let gateway = Arc::new(gateways::gateway(
        &services,
        authenticator,
        &options.listeners,
        resources,
        body_bytes,
    ));
    let certificate = options
        .listeners
        .tls()
        .map(|tls| gateways::watch_certificate(tls, certificate_metrics, tasks))
        .transpose()?;

    // Probes start now. The API starts only after the catalog is loaded, because without it every stream would be unknown.
    let reach = watch_reach(
        options,
        Arc::clone(&catalog),
        pods,
        addresses,
        client,
        &connections,
        tasks,
    );
    let admin = admin(&process, metrics, &catalog, Arc::clone(&reach));
    serve_admin(
        options,
        admin,
        reach,
        console_pages(options, &gateway, &catalog),
        certificate.clone(),
        &process,
    )
    .await?;
    let mut stopping = pin!(process.until_stop(stop_signal()));
    let stopped_early = tokio::select! {
        outcome = &mut stopping => Some(outcome),
        () = load_catalog(options, &catalog) => None,
    };
    let outcome = if let Some(outcome) = stopped_early {
        outcome
    } else {
        serve_api(options, gateway, &connections, certificate, &process).await?;
        let outcome = stopping.await;
        // The Service still routes new connections to this pod for a moment.
        tokio::time::sleep(ENDPOINT_REMOVAL_TIME).await;
        outcome
    };

    let grace = options.process.shutdown_grace;
    process.requests.stop_token().cancel();
    connections.drain(grace).await;
    process.stop(grace).await;
    info!("stopped");
    outcome
}

/// Waits until the Kubernetes API has listed the streams, or until the cache has replaced that list.
async fn load_catalog(options: &GatewayOptions, catalog: &KubernetesCatalog) {
    while !catalog.wait_until_synced(CATALOG_SYNC_TIMEOUT).await {
        warn!("waiting for the Kubernetes API to list the streams");
        if let Some(cached) = options.state_dir.as_deref().and_then(saved_catalog) {
            catalog.load_cached(cached);
        }
    }
}

async fn serve_api(
    options: &GatewayOptions,
    gateway: Arc<Gateway>,
    connections: &Connections,
    certificate: Option<Certificate>,
    process: &Process,
) -> anyhow::Result<()> {
    let listener = bind(options.listeners.listen).await?;
    let listening = listener.local_addr()?;
    if let Some(tls) = options.listeners.tls() {
        let tls_listener = bind(tls.listen).await?;
        let service = Arc::clone(&gateway).service();
        let serving = connections
            .clone()
            .serve(tls_listener, service, certificate);
        process.requests.spawn_graceful("TLS listener", serving);
    }
    let serving = connections.clone().serve(listener, gateway.service(), None);
    process.requests.spawn_graceful("API listener", serving);

    info!(listen = %listening, namespace = options.cluster.namespace, "ready");
    if options.access.allow_anonymous {
        warn!("requests are not authenticated, because --allow-anonymous is set");
    }
    Ok(())
}

/// Watches the addresses of the shard pods. Starts with the cached addresses until the Kubernetes API responds.
fn watch_pod_addresses(
    options: &GatewayOptions,
    client: &Client,
    tasks: &Tasks,
) -> Arc<KnownAddresses> {
    let namespace = options.cluster.namespace.clone();
    let state_cache = options.state_cache();
    let known = Arc::new(KnownAddresses::new(
        namespace.clone(),
        options.cluster.shard_port,
    ));
    if let Some(cached) = state_cache.load::<HashMap<String, IpAddr>>(PODS) {
        let pods = cached
            .into_iter()
            .filter_map(|(pod, address)| Some((pod.parse().ok()?, address)));
        known.replace(pods.collect());
    }

    let client = client.clone();
    let watched = Arc::clone(&known);
    tasks.spawn("pod address watch", async move {
        // The zones come from the watch of the ready pods, which also has that of this gateway.
        follow_pod_addresses(client, &namespace, &|pods, _zones| {
            let by_name: HashMap<_, _> = pods
                .iter()
                .map(|(pod, address)| (pod.as_str(), *address))
                .collect();
            state_cache.save(PODS, &by_name);
            watched.replace(pods);
        })
        .await;
    });
    known
}

/// Starts the tasks that follow the zones, and take this gateway out of the Service while it is cut off from the shard pods.
fn watch_reach(
    options: &GatewayOptions,
    catalog: Arc<KubernetesCatalog>,
    pods: Arc<ShardPods>,
    addresses: Arc<KnownAddresses>,
    client: Client,
    clients: &Connections,
    tasks: &Tasks,
) -> Arc<Reach> {
    let reach = Reach::new();
    let namespace = options.cluster.namespace.clone();
    let watched = Arc::clone(&reach);
    let connected = clients.clone();
    tasks.spawn("ready pod watch", async move {
        let own_name = gateways::own_name();
        follow_ready_pods(client, &namespace, &|ready| {
            addresses.replace_zones(&own_name, &ready.zones);
            catalog.report_readiness(&ready);
            let before = watched.note_ready(ready.clone());
            if zone_return::has_zone_returned(&own_name, &before, &ready) {
                tokio::spawn(zone_return::reconnect(connected.clone()));
            }
        })
        .await;
    });
    // Without the admin port, there is no readiness probe.
    let Some(admin) = options.listeners.admin_listen.address() else {
        return reach;
    };
    let probing = Arc::clone(&reach).probe(pods, gateways::own_name(), admin.port());
    tasks.spawn("shard pod probes", probing);
    let deciding = Arc::clone(&reach).decide(gateways::own_name(), admin.port(), clients.clone());
    tasks.spawn("readiness", deciding);
    reach
}

/// Keeps `catalog` and its cache current: the objects, the state of the operator, and that of the backup.
fn follow_cluster(
    options: &GatewayOptions,
    catalog: &Arc<KubernetesCatalog>,
    client: &Client,
    tasks: &Tasks,
) {
    tasks.spawn("catalog watch", {
        let catalog = Arc::clone(catalog);
        async move { catalog.follow().await }
    });
    tasks.spawn("operator watch", {
        let catalog = Arc::clone(catalog);
        let client = client.clone();
        async move { catalog.follow_operator(client).await }
    });
    if options.follow_backup {
        let states = BucketStates::new(client.clone(), &options.cluster.namespace);
        let catalog = Arc::clone(catalog);
        tasks.spawn("backup report watch", async move {
            states
                .follow(&|state| catalog.report_backup(state.report))
                .await;
        });
    }
    let saving = save_catalog(options.state_dir.clone(), Arc::clone(catalog));
    tasks.spawn_finite("catalog cache", saving);
}

fn catalog_config(options: &GatewayOptions) -> CatalogConfig {
    CatalogConfig {
        namespace: options.cluster.namespace.clone(),
        role: Role::Gateway,
        new_streams: NewStreamDefaults {
            pool: options.default_pool.clone(),
            replication_factor: options.default_replication_factor,
        },
    }
}

/// Builds the services, and starts the tasks that keep their keys current.
async fn services(
    options: &GatewayOptions,
    catalog: &Arc<KubernetesCatalog>,
    pods: &Arc<ShardPods>,
    client: &Client,
    metrics: &Registry,
    tasks: &Tasks,
) -> anyhow::Result<Arc<Services>> {
    let keys = Arc::new(super::key_file(options.access.encryption_keys.as_deref())?);
    let shards = Arc::new(RemoteShards::new(Arc::clone(pods), keys.ring()));
    // The delay applies to a gateway too, because it encrypts the state of pipes, which the other gateways read.
    let delay = options.cluster.key_activation_delay;
    let rotation = KeyRotation::new(&keys, delay, options.state_cache())?;
    let decrypting = Arc::clone(&shards);
    tasks.spawn_finite(
        "key rotation",
        rotation.follow(move |keys| decrypting.reload_keys(keys)),
    );

    let secret = options
        .generate_token_key
        .clone()
        .map(|name| GeneratedSecret {
            client: client.clone(),
            namespace: options.cluster.namespace.clone(),
            name,
        });
    let path = options.token_key_file.clone();
    let token_key = follow_token_key(path, secret, delay, options.state_cache(), tasks).await?;

    let parts = ServiceParts {
        faults: None,
        backend: Backend::of_cluster(
            Arc::clone(catalog) as _,
            Arc::clone(catalog) as _,
            Arc::clone(pods),
            shards,
            tasks,
        ),
        pipes: None,
        formats: Some(gateways::formats_of_cluster(
            client,
            &options.cluster.namespace,
        )),
        channels: options.channels.then(|| channels(options, client, tasks)),
        token_key,
        keys,
        clock: Arc::new(SystemClock),
        entropy: Arc::new(SystemEntropy::new()),
        subscriptions_max: options.resources.max_subscriptions,
        response_bytes_max: options.memory.budget().reads(),
        offers_tables: options.tables.are_on(),
        calls: options.limits.call_rates(),
    };
    gateways::assemble(parts, metrics)
}

fn channels(options: &GatewayOptions, client: &Client, tasks: &Tasks) -> Arc<Channels> {
    let pipes = Arc::new(ChannelPipes::new(client, &options.cluster.namespace));
    let followed = Arc::clone(&pipes);
    tasks.spawn("channel watch", async move { followed.follow().await });
    Channels::new(pipes, options.limits.channel_freshness_min)
}

fn console_pages(
    options: &GatewayOptions,
    gateway: &Arc<Gateway>,
    catalog: &Arc<KubernetesCatalog>,
) -> AdminPages {
    let reviews = TokenReviews {
        catalog: Arc::clone(catalog),
    };
    gateways::console(
        &options.listeners,
        options.listeners.listen.port(),
        gateway,
        Some(Arc::new(Tokens(reviews))),
        None,
    )
}

/// Lets users sign in to the console with a Kubernetes token.
struct Tokens(TokenReviews);

impl TokenReviewer for Tokens {
    fn review<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Caller, String>> {
        self.0.review(token)
    }
}

/// Serves the probes, the metrics and the console.
async fn serve_admin(
    options: &GatewayOptions,
    admin: Admin,
    reach: Arc<Reach>,
    console: AdminPages,
    certificate: Option<Certificate>,
    process: &Process,
) -> anyhow::Result<()> {
    let listeners = &options.listeners;
    let (shared, apart) = match options.console_tls_listen {
        Some(_) => (AdminPages::new(), console),
        None => (console, AdminPages::new()),
    };
    let admin = admin.service_with(reach.page());
    let admin_port = gateways::admin_port(listeners, admin.clone(), shared, certificate.clone());
    let console_port = Protocols::only(admin.merge(apart).into(), certificate);
    for (address, protocols) in [
        (listeners.admin_listen.address(), admin_port),
        (options.console_tls_listen, console_port),
    ] {
        let Some(address) = address else {
            continue;
        };
        let listener = bind(address).await?;
        let connections = admin_connections(
            options.resources.client_timeouts(),
            process.requests.stop_token(),
        );
        process.requests.spawn_graceful(
            "admin listener",
            connections.serve_protocols(listener, protocols),
        );
    }
    Ok(())
}

fn admin(
    process: &Process,
    registry: Registry,
    catalog: &Arc<KubernetesCatalog>,
    reach: Arc<Reach>,
) -> Admin {
    let catalog = Arc::clone(catalog);
    let ending = process.requests.stop_token();
    Admin {
        registry,
        // Ready even if the Kubernetes API is unavailable, because reads and writes work without it.
        readiness: Arc::new(move || {
            if ending.is_cancelled() {
                Err("stopping".to_owned())
            } else if reach.has_left() {
                Err(
                    "most shard pods are unreachable from this gateway, or it loses packets: check its network"
                        .to_owned(),
                )
            } else if catalog.is_synced() {
                Ok(())
            } else {
                Err("waiting for the Kubernetes API to list the streams".to_owned())
            }
        }),
        before_scrape: Arc::new(|| {}),
    }
}
