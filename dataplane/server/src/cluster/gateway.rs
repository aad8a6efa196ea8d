//! The composition root of `anabranch gateway`: the Kinesis API over custom resources and shard pods.

use std::sync::Arc;
use std::time::Duration;

use anabranch_access::Caller;
use anabranch_catalog::{Catalog, HandoverCatalog};
use anabranch_catalog_kube::{
    BucketStates, CatalogConfig, CatalogObjects, ChannelPipes, Client, KubernetesCatalog,
    NewStreamDefaults, Role, TokenReviews,
};
use anabranch_channels::Channels;
use anabranch_console::TokenReviewer;
use anabranch_gateway::{
    BodyBudget, Gateway, Metrics, PutAdmission, ResponseBudget, Services, Subscriptions,
    reseal_pipe_state, store_positions,
};
use anabranch_net::{
    CertificateMetrics, ClientTimeouts, Connections, Connector, TlsFiles, WatchedFile,
    connector_for,
};
use anabranch_process::{
    Admin, AdminPages, Entropy, StateCache, SystemClock, SystemEntropy, logging, stop_signal,
};
use anabranch_queues::Queues;
use anabranch_shard_api::{KeyRotation, PodAddresses, RemoteShards, StateClient};
use futures_util::future::BoxFuture;
use prometheus::Registry;
use tracing::{info, warn};

use super::GatewayOptions;
use crate::cluster::access::create_authenticator;
use crate::cluster::generated_secrets::GeneratedSecret;
use crate::cluster::process::Process;
use crate::cluster::state_cache::{CATALOG, save_catalog};
use crate::cluster::token_key::follow_token_key;
use crate::standalone::assemble::{PUT_TIME_LIMIT, account};
use crate::standalone::limits::{call_rates, limits};
use crate::standalone::options::Authentication;
use crate::standalone::series_gc::remove_deleted_series;
use crate::standalone::serve::{ADMIN_CONNECTIONS_MAX, bind, bounds, console, spawn_file_watch};

/// How long the gateway accepts connections after SIGTERM. By then, Kubernetes has removed the pod from the Service.
const ENDPOINT_REMOVAL_TIME: Duration = Duration::from_secs(2);

/// If the Kubernetes API does not respond within this time, the gateway starts with the cached catalog.
const CATALOG_SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a gateway until SIGTERM or ^C.
pub async fn run_gateway(options: GatewayOptions) -> anyhow::Result<()> {
    logging::install(&options.log)?;
    let registry = Registry::new();
    let account = account(&options.account_id, &options.region)?;
    let limits = limits(&options.limits);
    let client = super::client().await?;
    let catalog = Arc::new(KubernetesCatalog::new(
        client.clone(),
        catalog_config(&options),
        Arc::new(SystemClock),
        account,
        limits,
    ));
    let process = Process::new();
    let state_cache = StateCache::new(options.state_dir.clone());
    let pods = super::watch_pod_addresses(&client, &options.cluster, &state_cache, &process);

    let validity = CertificateMetrics::register(&registry)?;
    let tls = super::open_tls(validity.clone(), &options.cluster, &process.background)?;
    let shards = (pods, connector_for(tls.as_ref()));
    let services = services(&options, &catalog, shards, &client, &registry, &process).await?;
    follow_cluster(&options, &catalog, &client, &process);
    process.background.spawn_finite(
        "catalog cache",
        save_catalog(state_cache.clone(), Arc::clone(&catalog)),
    );
    maintain(&services, &process);

    let timeouts = ClientTimeouts {
        request_head_max: options.bounds.request_head_timeout,
        idle_max: options.bounds.idle_timeout,
    };
    let stop_requests = process.requests.stop_token();
    let connections = Connections::new(options.bounds.connections, timeouts, stop_requests);
    let authenticator =
        create_authenticator(&options, &services, &client, &state_cache, &process).await?;
    let body_bytes = (options.memory).gateway_bodies(options.bounds.inflight_request_bytes);
    let gateway = Arc::new(Gateway {
        admin_key: None,
        services: Arc::clone(&services),
        authenticator,
        bodies: BodyBudget::new(body_bytes),
        puts: PutAdmission::new(body_bytes),
        bounds: bounds(&services),
        body_time_limit: options.bounds.request_body_timeout,
    });
    // The API starts only after the catalog is loaded, because without it every stream would be unknown. Probes start
    // now.
    let certificate = watch_certificate(validity, &options, &process)?;
    let admin = admin(&process, registry, &catalog);
    serve_admin(
        &options,
        admin,
        &gateway,
        certificate.clone(),
        timeouts,
        &process,
    )
    .await?;
    let mut stopping = std::pin::pin!(process.until_stop(stop_signal()));
    let stopped_early = loop {
        tokio::select! {
            outcome = &mut stopping => break Some(outcome),
            synced = catalog.wait_until_synced(CATALOG_SYNC_TIMEOUT) => {
                if synced {
                    break None;
                }
                warn!("waiting for the Kubernetes API to list the streams");
                if let Some(seen_last) = state_cache.load::<CatalogObjects>(CATALOG) {
                    catalog.load_cached(seen_last);
                }
            }
        }
    };
    let outcome = if let Some(outcome) = stopped_early {
        outcome
    } else {
        let listener = bind(options.listen).await?;
        let listening = listener.local_addr()?;
        if let Some(tls) = &options.tls {
            let listener = bind(tls.listen).await?;
            let service = Arc::clone(&gateway).service();
            let serving = connections.clone().serve(listener, service, certificate);
            process.requests.spawn_graceful("TLS listener", serving);
        }
        let serving = connections.clone().serve(listener, gateway.service(), None);
        process.requests.spawn_graceful("API listener", serving);
        info!(listen = %listening, namespace = options.cluster.namespace, "ready");
        if options.authentication == Some(Authentication::Anonymous) {
            warn!("requests are not authenticated, because --allow-anonymous is set");
        }
        let outcome = stopping.await;
        // The Service still routes new connections to this pod for a moment.
        tokio::time::sleep(ENDPOINT_REMOVAL_TIME).await;
        outcome
    };
    process.requests.stop_token().cancel();
    connections.drain(options.shutdown_grace).await;
    process.stop(options.shutdown_grace).await;
    info!("stopped");
    outcome
}

/// Keeps `catalog` current: its objects, the state of the operator, and that of the backup.
fn follow_cluster(
    options: &GatewayOptions,
    catalog: &Arc<KubernetesCatalog>,
    client: &Client,
    process: &Process,
) {
    let followed = Arc::clone(catalog);
    process
        .background
        .spawn("catalog watch", async move { followed.follow().await });
    let followed = Arc::clone(catalog);
    let asked = client.clone();
    let following = async move { followed.follow_operator(asked).await };
    process.background.spawn("operator watch", following);
    if options.follows_backup {
        let states = BucketStates::new(client.clone(), &options.cluster.namespace);
        let catalog = Arc::clone(catalog) as _;
        process.background.spawn(
            "backup report watch",
            super::backup::follow_reports(states, catalog),
        );
    }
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

/// Starts the background tasks that need nothing but the services.
fn maintain(services: &Arc<Services>, process: &Process) {
    let ends = || process.background.stop_token();
    process.background.spawn(
        "metric cleanup",
        remove_deleted_series(Arc::clone(services), ends()),
    );
    process.background.spawn(
        "fan-out positions",
        store_positions(Arc::clone(services), ends()),
    );
    process.background.spawn(
        "pipe state encryption",
        reseal_pipe_state(Arc::clone(services), ends()),
    );
    let opening = Arc::clone(&services.queues).run(process.requests.stop_token());
    process.requests.spawn_graceful("queue opening", opening);
}

async fn services(
    options: &GatewayOptions,
    catalog: &Arc<KubernetesCatalog>,
    (pods, connector): (PodAddresses, Arc<dyn Connector>),
    client: &Client,
    registry: &Registry,
    process: &Process,
) -> anyhow::Result<Arc<Services>> {
    let keys = Arc::new(super::key_file(options.encryption_keys.as_deref())?);
    let entropy: Arc<dyn Entropy> = Arc::new(SystemEntropy::new());
    let shards = Arc::new(RemoteShards::with_connector(connector, pods, keys.ring()));
    // A gateway encrypts the state of pipes, which the other gateways read.
    let rotation = KeyRotation::new(
        &keys,
        options.cluster.key_activation_delay,
        StateCache::new(options.state_dir.clone()),
    )?;
    let decrypting = Arc::clone(&shards);
    process.background.spawn_finite(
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
    let delay = options.cluster.key_activation_delay;
    let cache = StateCache::new(options.state_dir.clone());
    let token_key = follow_token_key(path, secret, delay, cache, process).await?;
    let catalog = HandoverCatalog::new(
        Arc::clone(catalog) as _,
        Arc::clone(&shards) as _,
        Arc::clone(&shards) as _,
    );
    let completing = Arc::clone(&catalog).run();
    process.background.spawn("handovers", completing);
    Ok(Arc::new(Services {
        queues: Queues::new(
            Arc::clone(&catalog) as _,
            Arc::clone(&shards) as _,
            Arc::clone(&shards) as _,
            Arc::new(SystemClock),
            Arc::clone(&entropy),
        ),
        catalog: catalog as Arc<dyn Catalog>,
        pipes: None,
        channels: options.channels.then(|| channels(options, client, process)),
        subscriptions: Subscriptions::new(options.bounds.subscriptions),
        token_key,
        states: Arc::clone(&shards) as Arc<dyn StateClient>,
        lags: anabranch_consumers::LagCache::default(),
        invocation_ids: anabranch_gateway::InvocationIds::default(),
        responses: ResponseBudget::new(options.memory.reads()),
        offers_tables: options.tables,
        shards,
        keys,
        clock: Arc::new(SystemClock),
        entropy,
        metrics: Metrics::register(registry)?,
        routine_changes: anabranch_gateway::RoutineChanges::default(),
        calls: call_rates(&options.limits),
        put_time_limit: PUT_TIME_LIMIT,
    }))
}

fn channels(options: &GatewayOptions, client: &Client, process: &Process) -> Arc<Channels> {
    let pipes = Arc::new(ChannelPipes::new(client, &options.cluster.namespace));
    let followed = Arc::clone(&pipes);
    process
        .background
        .spawn("channel watch", async move { followed.follow().await });
    Channels::new(pipes, options.limits.channel_freshness_min)
}

fn pages(options: &GatewayOptions, gateway: &Arc<Gateway>) -> AdminPages {
    let reviews = TokenReviews {
        namespace: options.cluster.namespace.clone(),
        account: gateway.services.snapshot().account.id,
    };
    console(
        &options.console,
        options.listen.port(),
        gateway,
        Some(Arc::new(Tokens(reviews))),
    )
}

/// Lets users sign in to the console with a Kubernetes token.
struct Tokens(TokenReviews);

impl TokenReviewer for Tokens {
    fn review<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Caller, String>> {
        self.0.review(token)
    }
}

/// The certificate of the listeners with TLS. It is reloaded when its files change.
fn watch_certificate(
    metrics: CertificateMetrics,
    options: &GatewayOptions,
    process: &Process,
) -> anyhow::Result<Option<Arc<WatchedFile<TlsFiles>>>> {
    let Some(tls) = &options.tls else {
        return Ok(None);
    };
    let files = TlsFiles::new(&tls.certificate, &tls.key).with_metrics(metrics);
    let files = Arc::new(WatchedFile::open(files)?);
    spawn_file_watch(&process.background, &files);
    Ok(Some(files))
}

/// Serves the probes, the metrics and the console.
async fn serve_admin(
    options: &GatewayOptions,
    admin: Admin,
    gateway: &Arc<Gateway>,
    certificate: Option<Arc<WatchedFile<TlsFiles>>>,
    timeouts: ClientTimeouts,
    process: &Process,
) -> anyhow::Result<()> {
    let console = pages(options, gateway);
    let (plain, secure) = match options.console_tls_listen {
        Some(_) => (AdminPages::new(), console),
        None => (console, AdminPages::new()),
    };
    for (address, pages, tls) in [
        (options.admin_listen, plain, None),
        (options.console_tls_listen, secure, certificate),
    ] {
        let Some(address) = address else {
            continue;
        };
        let listener = bind(address).await?;
        let ends = process.requests.stop_token();
        let connections = Connections::new(ADMIN_CONNECTIONS_MAX, timeouts, ends);
        let service = admin.clone().service_with(pages);
        process
            .requests
            .spawn_graceful("admin listener", connections.serve(listener, service, tls));
    }
    Ok(())
}

fn admin(process: &Process, registry: Registry, catalog: &Arc<KubernetesCatalog>) -> Admin {
    let catalog = Arc::clone(catalog);
    let ending = process.requests.stop_token();
    Admin {
        registry,
        // Ready even if the Kubernetes API is unavailable, because reads and writes work without it.
        readiness: Arc::new(move || {
            if ending.is_cancelled() {
                Err("stopping".to_owned())
            } else if catalog.is_synced() {
                Ok(())
            } else {
                Err("waiting for the Kubernetes API to list the streams".to_owned())
            }
        }),
        before_scrape: Arc::new(|| {}),
    }
}
