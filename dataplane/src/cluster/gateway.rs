//! The composition root of `anabranch gateway`: the Kinesis API over custom resources and shard pods.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::Catalog;
use anabranch_catalog_kube::{
    CatalogConfig, CatalogObjects, Client, KubernetesCatalog, LabelledSecret, NewStreamDefaults,
    Role, TokenReviews, follow_secrets,
};
use anabranch_console::TokenReviewer;
use anabranch_domain::access::Caller;
use anabranch_gateway::{
    Authenticator, BodyBudget, Gateway, KeySource, Metrics, Services, SharedKeys, Subscriptions,
    store_positions,
};
use anabranch_net::{ClientTimeouts, Connections, Connector, TlsFiles, WatchedFile, connector_for};
use anabranch_process::{
    Admin, AdminPages, Clock, Entropy, StateCache, SystemClock, SystemEntropy, logging, stop_signal,
};
use anabranch_shard_api::{PodAddresses, RemoteShards, StateClient};
use anabranch_wire::opaque_token::TokenKey;
use anyhow::Context;
use futures_util::future::BoxFuture;
use prometheus::Registry;
use ring::digest::{SHA256, digest};
use tracing::{info, warn};

use super::GatewayOptions;
use crate::cluster::process::Process;
use crate::cluster::state_cache::{CATALOG, KEYS, save_catalog};
use crate::standalone::assemble::{PUT_TIME_LIMIT, account};
use crate::standalone::limits::{call_rates, limits};
use crate::standalone::options::Authentication;
use crate::standalone::series_gc::remove_deleted_series;
use crate::standalone::serve::{
    ADMIN_CONNECTIONS_MAX, authenticator, bind, bounds, console, spawn_file_watch,
};

/// How long the gateway accepts connections after SIGTERM. By then, Kubernetes has removed the pod from the Service.
const ENDPOINT_REMOVAL_TIME: Duration = Duration::from_secs(2);

/// If the Kubernetes API does not respond within this time, the gateway starts with the cached catalog.
const CATALOG_SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a gateway until SIGTERM or ^C.
pub async fn run_gateway(options: GatewayOptions) -> anyhow::Result<()> {
    logging::install(&options.log)?;
    let registry = Registry::new();
    let clock: Arc<dyn Clock> = Arc::new(SystemClock);
    let account = account(&options.account_id, &options.region)?;
    let place = CatalogConfig {
        namespace: options.cluster.namespace.clone(),
        role: Role::Gateway,
        new_streams: NewStreamDefaults {
            pool: options.default_pool.clone(),
            replication_factor: options.default_replication_factor,
        },
    };
    let limits = limits(&options.limits);
    let client = super::client().await?;
    let catalog = Arc::new(KubernetesCatalog::new(
        client.clone(),
        place,
        Arc::clone(&clock),
        account,
        limits,
    ));
    let process = Process::new();
    let state_cache = StateCache::new(options.state_dir.clone());
    let pods = super::watch_pod_addresses(&client, &options.cluster, &state_cache, &process);
    let (tasks, ends) = (&process.tasks, &process.stop_background);
    let tls = super::open_tls(&options.cluster, tasks, ends)?;
    let shards = (pods, connector_for(tls.as_ref()));
    let services = Arc::new(services(&options, &catalog, shards, clock, &registry)?);
    let followed = Arc::clone(&catalog);
    process.spawn_background(async move { followed.follow().await });
    process.spawn_background(save_catalog(state_cache.clone(), Arc::clone(&catalog)));
    maintain(&services, &process);

    let timeouts = ClientTimeouts {
        request_head_max: options.bounds.request_head_timeout,
        idle_max: options.bounds.idle_timeout,
    };
    let stop_requests = process.stop_requests.clone();
    let connections = Connections::new(options.bounds.connections, timeouts, stop_requests);
    let authenticator = create_authenticator(&options, &services, &client, &state_cache, &process)?;
    let gateway = Arc::new(Gateway {
        services: Arc::clone(&services),
        authenticator,
        bodies: BodyBudget::new(
            usize::try_from(options.bounds.inflight_request_bytes).unwrap_or(usize::MAX),
        ),
        bounds: bounds(&services),
        body_time_limit: options.bounds.request_body_timeout,
    });
    // The API starts only after the catalog is loaded, because without it every stream would be unknown. Probes start
    // now.
    let certificate = watch_certificate(&options, &process)?;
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
    let mut stopping = std::pin::pin!(stop_signal());
    let signal = loop {
        tokio::select! {
            signal = &mut stopping => break Some(signal?),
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
    if signal.is_none() {
        let listener = bind(options.listen).await?;
        let listening = listener.local_addr()?;
        if let Some(tls) = &options.tls {
            let listener = bind(tls.listen).await?;
            let service = Arc::clone(&gateway).service();
            let serving = connections.clone().serve(listener, service, certificate);
            process.tasks.spawn(serving);
        }
        let serving = connections.clone().serve(listener, gateway.service(), None);
        process.tasks.spawn(serving);
        info!(listen = %listening, namespace = options.cluster.namespace, "ready");
        if options.authentication == Some(Authentication::Anonymous) {
            warn!("requests are not authenticated, because --allow-anonymous is set");
        }
        let signal = stopping.await?;
        info!(signal, "stopping");
        // The Service still routes new connections to this pod for a moment.
        tokio::time::sleep(ENDPOINT_REMOVAL_TIME).await;
    }
    process.stop_requests.cancel();
    connections.drain(options.shutdown_grace).await;
    process.stop(options.shutdown_grace).await;
    info!("stopped");
    Ok(())
}

/// Starts the background tasks that need nothing but the services.
fn maintain(services: &Arc<Services>, process: &Process) {
    let ends = || process.stop_background.clone();
    process.spawn_background(remove_deleted_series(Arc::clone(services), ends()));
    process.spawn_background(store_positions(Arc::clone(services), ends()));
}

/// Creates the authenticator from the options. By default, it uses the access keys in labelled Secrets.
fn create_authenticator(
    options: &GatewayOptions,
    services: &Services,
    client: &Client,
    state_cache: &StateCache,
    process: &Process,
) -> anyhow::Result<Authenticator> {
    let account = services.snapshot().account.id;
    let (region, skew) = (&options.region, options.clock_skew_max);
    if let Some(method) = &options.authentication {
        let (tasks, ends) = (&process.tasks, &process.stop_background);
        return authenticator(method, account, region, skew, tasks, ends);
    }
    let keys = Arc::new(SharedKeys::new(account));
    let (followed_keys, namespace) = (Arc::clone(&keys), options.cluster.namespace.clone());
    if let Some(secrets) = state_cache.load::<Vec<LabelledSecret>>(KEYS) {
        keys.replace(secrets);
    }
    let (client, state_cache) = (client.clone(), state_cache.clone());
    process.spawn_background(async move {
        follow_secrets(client, &namespace, |secrets| {
            state_cache.save(KEYS, &secrets);
            followed_keys.replace(secrets);
        })
        .await;
    });
    Ok(Authenticator::with_keys(
        KeySource::Shared(keys),
        region,
        skew,
    ))
}

fn services(
    options: &GatewayOptions,
    catalog: &Arc<KubernetesCatalog>,
    (pods, connector): (PodAddresses, Arc<dyn Connector>),
    clock: Arc<dyn Clock>,
    registry: &Registry,
) -> anyhow::Result<Services> {
    let keys = super::key_file(options.encryption_keys.as_deref())?;
    let entropy: Arc<dyn Entropy> = Arc::new(SystemEntropy::new());
    let shards = Arc::new(RemoteShards::with_connector(connector, pods, keys.ring()));
    Ok(Services {
        catalog: Arc::clone(catalog) as Arc<dyn Catalog>,
        subscriptions: Subscriptions::new(options.bounds.subscriptions),
        token_key: token_key(options.token_key_file.as_deref(), &*entropy)?,
        states: Arc::clone(&shards) as Arc<dyn StateClient>,
        lags: anabranch_consumers::LagCache::default(),
        offers_tables: options.tables,
        shards,
        keys: Arc::new(keys),
        clock,
        entropy,
        metrics: Metrics::register(registry)?,
        calls: call_rates(&options.limits),
        put_time_limit: PUT_TIME_LIMIT,
    })
}

/// The key that encrypts shard iterators and page tokens. All gateways need the same key.
fn token_key(path: Option<&Path>, entropy: &dyn Entropy) -> anyhow::Result<TokenKey> {
    let mut secret = [0; TokenKey::LEN];
    match path {
        None => {
            warn!(
                "no --token-key-file: shard iterators are valid only at this gateway and until it restarts"
            );
            entropy.fill(&mut secret);
        }
        Some(path) => {
            let bytes = std::fs::read(path)
                .with_context(|| format!("read the token key {}", path.display()))?;
            anyhow::ensure!(
                bytes.len() >= TokenKey::LEN,
                "the token key {} is shorter than {} bytes; `head -c 32 /dev/urandom` creates one",
                path.display(),
                TokenKey::LEN
            );
            secret.copy_from_slice(digest(&SHA256, &bytes).as_ref());
        }
    }
    Ok(TokenKey::new(&secret))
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
    options: &GatewayOptions,
    process: &Process,
) -> anyhow::Result<Option<Arc<WatchedFile<TlsFiles>>>> {
    let Some(tls) = &options.tls else {
        return Ok(None);
    };
    let files = Arc::new(WatchedFile::open(TlsFiles::new(
        &tls.certificate,
        &tls.key,
    ))?);
    spawn_file_watch(&process.tasks, &process.stop_background, &files);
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
        let ends = process.stop_requests.clone();
        let connections = Connections::new(ADMIN_CONNECTIONS_MAX, timeouts, ends);
        let service = admin.clone().service_with(pages);
        process
            .tasks
            .spawn(connections.serve(listener, service, tls));
    }
    Ok(())
}

fn admin(process: &Process, registry: Registry, catalog: &Arc<KubernetesCatalog>) -> Admin {
    let (catalog, ending) = (Arc::clone(catalog), process.stop_requests.clone());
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
