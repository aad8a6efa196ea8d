//! The running parts of a standalone server: listeners and background tasks. They stop in reverse order.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anabranch_catalog::autoscaler::{ConsumerLags, ScalingMetrics};
use anabranch_catalog::{Autoscaler, Executor, Reconciler, manifests};
use anabranch_client::{Credentials, Endpoint, Kinesis};
use anabranch_console::{Console, TokenReviewer};
use anabranch_consumers::{ConsumerLag, ConsumerMonitor, known_lags};
use anabranch_crds::DesiredStream;
use anabranch_domain::AccountId;
use anabranch_gateway::{
    AdminKey, Authenticator, BodyBudget, CredentialsFile, Gateway, KeySource, PutAdmission,
    Services, reseal_pipe_state, store_positions,
};
use anabranch_net::{
    CertificateMetrics, ClientTimeouts, Connections, RELOAD_INTERVAL, Source, TlsFiles, WatchedFile,
};
use anabranch_process::{Admin, AdminPages, Clock, Entropy, StateCache, TaskFailure, Tasks};
use anabranch_queues::QueueMonitor;
use anabranch_shard::{ShardRegistry, StoreMetrics, record_load_history};
use anabranch_shard_api::{KeyRotation, ShardLogs, ShardTuning};
use anabranch_store::Store;
use anabranch_wire::constraint::Bounds;
use anyhow::Context;
use prometheus::Registry;
use tokio::net::TcpListener;
use tracing::{info, warn};

use super::backup::ServerBackup;
use super::pipe_runner::PipeRunner;
use super::{StandaloneOptions, admin_key, retention, scrubbing, series_gc};
use crate::cluster::pipe_metrics;
use crate::pipes::LocalFunctions;
use crate::standalone::assemble::{Components, stored_shards};
use crate::standalone::options::{Authentication, ConsoleMode, ConsoleOptions};
use crate::standalone::web_identity::web_identity;

/// The admin port serves only probes and metrics scrapes.
pub(crate) const ADMIN_CONNECTIONS_MAX: usize = 64;

/// A running server.
pub(super) struct RunningServer {
    connections: Connections,
    /// The access key of the pipes in this process.
    own_key: Credentials,
    /// From the consumer monitor to the autoscaler.
    lags: Arc<ConsumerLags>,
    /// Updates the metrics of the pipes, once they run.
    update_pipe_metrics: Arc<OnceLock<pipe_metrics::Update>>,
    /// Stop first, because pipes are clients of this server.
    pipes: Tasks,
    /// Stop next, so that no more requests are accepted.
    requests: Tasks,
    /// Stop after all requests have finished.
    tasks: Tasks,
    listening: SocketAddr,
    listening_tls: Option<SocketAddr>,
    listening_admin: Option<SocketAddr>,
    /// Whether the start is complete, which `/readyz` says.
    is_started: Arc<AtomicBool>,
}

impl RunningServer {
    /// Binds all ports and starts all tasks.
    pub(super) async fn start(
        options: &StandaloneOptions,
        components: &Components,
    ) -> anyhow::Result<Self> {
        let tasks = Tasks::default();
        let requests = tasks.sibling();
        let timeouts = ClientTimeouts {
            request_head_max: options.bounds.request_head_timeout,
            idle_max: options.bounds.idle_timeout,
        };
        let connections =
            Connections::new(options.bounds.connections, timeouts, requests.stop_token());
        let account = components.services.snapshot().account.id;
        let authenticator = authenticator(
            &options.authentication,
            account,
            &options.region,
            options.clock_skew_max,
            &tasks,
        )?;
        let own_key = own_key(&*components.services.entropy);
        let id = &own_key.access_key_id;
        let secret = &own_key.secret_access_key;
        let services = &components.services;
        let identity = web_identity(&options.web_identity, "anabranch", services, &tasks)?;
        let authenticator = authenticator
            .with_own_key(account, id, secret)
            .with_web_identity(identity);
        // No other process has to get a new key first.
        let rotation = KeyRotation::new(&services.keys, Duration::ZERO, StateCache::new(None))?;
        let shards = Arc::clone(&components.served.registry);
        let rotating = rotation.follow(move |keys| shards.reload_keys(keys));
        tasks.spawn_finite("key rotation", rotating);
        let gateway = Arc::new(gateway(options, components, authenticator));
        let api = bind(options.listen).await?;
        let mut server = Self {
            listening: api.local_addr()?,
            listening_tls: None,
            listening_admin: None,
            is_started: Arc::default(),
            connections,
            own_key,
            lags: Arc::default(),
            update_pipe_metrics: Arc::default(),
            pipes: tasks.sibling(),
            requests,
            tasks,
        };
        server.start_background_tasks(options, components);
        server
            .serve_tls(options, &gateway, &components.registry)
            .await?;
        let pages = console(&options.console, server.listening.port(), &gateway, None);
        server
            .serve_admin(options, components, timeouts, pages)
            .await?;
        let connections = server.connections.clone();
        let serving = connections.serve(api, gateway.service(), None);
        server.requests.spawn_graceful("API listener", serving);
        Ok(server)
    }

    fn start_background_tasks(&self, options: &StandaloneOptions, components: &Components) {
        let services = &components.services;
        let executor = Executor {
            catalog: Arc::clone(&services.catalog),
            logs: Arc::clone(&components.served.registry) as Arc<dyn ShardLogs>,
            entropy: Arc::clone(&services.entropy),
        };
        let keeper = components.keeper.clone();
        let clock: Arc<dyn Clock> = Arc::clone(&keeper.clock) as _;
        let keeping = keeper.run(Arc::clone(&services.catalog), self.tasks.stop_token());
        self.tasks.spawn_graceful("clock", keeping);
        let reconciler = Reconciler::new(executor, Arc::clone(&clock));
        let reconciling = reconciler.run(self.tasks.stop_token());
        self.tasks.spawn_graceful("stream tasks", reconciling);
        let removing =
            series_gc::remove_deleted_series(Arc::clone(services), self.tasks.stop_token());
        self.tasks.spawn_graceful("metric cleanup", removing);
        let trimming = retention::trim_periodically(
            Arc::clone(&services.catalog),
            Arc::clone(&components.served.registry),
            |_| true,
            clock,
            components.store_metrics.clone(),
            options.storage.retention_interval,
            self.tasks.stop_token(),
        );
        self.tasks.spawn_graceful("retention", trimming);
        let catalog = Arc::clone(&services.catalog);
        let shards = Arc::clone(&components.served.registry);
        let tiering = crate::tiering::tier_periodically(catalog, shards, |_| true);
        self.tasks.spawn_finite("tiered storage", tiering);
        let expiring = anabranch_shard::expire_tokens(Arc::clone(&components.served.registry));
        self.tasks.spawn("retry window", expiring);
        let recording = record_load_history(
            Arc::clone(&components.served),
            StateCache::new(Some(options.data_dir.clone())),
            self.tasks.stop_token(),
        );
        self.tasks.spawn_graceful("load history", recording);
        let monitor = ConsumerMonitor {
            shards: Arc::clone(&services.shards),
            states: Arc::clone(&services.states),
            clock: Arc::clone(&services.clock),
            metrics: components.consumer_metrics.clone(),
        };
        let catalog = Arc::clone(&services.catalog);
        let snapshot = move || catalog.snapshot();
        let lags = Arc::clone(&self.lags);
        let report = move |measured: &[ConsumerLag]| lags.replace(known_lags(measured));
        let monitoring = monitor.run(snapshot, report, self.tasks.stop_token());
        self.tasks.spawn_graceful("consumer monitor", monitoring);
        let opening = Arc::clone(&services.queues).run(self.requests.stop_token());
        self.requests.spawn_graceful("queue opening", opening);
        let monitor = QueueMonitor {
            queues: Arc::clone(&services.queues),
            metrics: components.queue_metrics.clone(),
        };
        let monitoring = monitor.run(|_| {}, self.tasks.stop_token());
        self.tasks.spawn_graceful("queue monitor", monitoring);
        let storing = store_positions(Arc::clone(services), self.tasks.stop_token());
        self.tasks.spawn_graceful("fan-out positions", storing);
        let resealing = reseal_pipe_state(Arc::clone(services), self.tasks.stop_token());
        self.tasks
            .spawn_graceful("pipe state encryption", resealing);
        let checking = scrubbing::scrub_periodically(
            Arc::clone(&components.served.registry),
            stored_shards(&services.snapshot()),
            components.store_metrics.clone(),
            options.storage.scrub,
            self.tasks.stop_token(),
        );
        self.tasks.spawn_finite("scrub", checking);
    }

    /// Starts the autoscaler, which splits and merges shards according to load.
    pub(super) fn autoscale(
        &self,
        options: &StandaloneOptions,
        components: &Components,
        desired_streams: Vec<DesiredStream>,
    ) -> anyhow::Result<()> {
        let services = &components.services;
        let shards = Arc::clone(&components.served.registry);
        let autoscaler = Autoscaler::new(
            Arc::clone(&services.catalog),
            Arc::clone(&components.served) as Arc<dyn ShardTuning>,
            Arc::clone(&services.clock),
            desired_streams,
            StateCache::new(Some(options.data_dir.clone())),
            ScalingMetrics::register(&components.registry)?,
        )
        .with_lags(Arc::clone(&self.lags))
        .with_overload(move || shards.budget().overloaded_for());
        let scaling = autoscaler.run(self.tasks.stop_token());
        self.tasks.spawn_graceful("autoscaler", scaling);
        Ok(())
    }

    /// Runs the pipes of the catalog.
    pub(super) async fn run_pipes(
        &self,
        options: &StandaloneOptions,
        components: &Components,
    ) -> anyhow::Result<()> {
        let endpoint: Endpoint = format!("http://{}", local(self.listening))
            .parse()
            .map_err(anyhow::Error::msg)?;
        let own_key = self.own_key.clone();
        let kinesis = Kinesis::connect(endpoint, &options.region, own_key);
        let runner = PipeRunner {
            catalog: Arc::clone(&components.pipes),
            kinesis: Arc::new(kinesis.map_err(anyhow::Error::msg)?),
            functions: LocalFunctions::new(options.runtime_api),
            registry: components.registry.clone(),
            update_metrics: Arc::clone(&self.update_pipe_metrics),
            tasks: self.pipes.clone(),
            worker: None,
        };
        runner.start().await
    }

    /// Applies the shard settings of the manifests, also to shards that are created later.
    pub(super) fn apply_shard_settings(
        &self,
        components: &Components,
        desired_streams: Vec<DesiredStream>,
    ) {
        let catalog = Arc::clone(&components.services.catalog);
        let applying = manifests::apply_shard_settings(
            catalog,
            Arc::clone(&components.served) as Arc<dyn ShardTuning>,
            desired_streams,
        );
        self.tasks.spawn("shard settings", applying);
    }

    async fn serve_tls(
        &mut self,
        options: &StandaloneOptions,
        gateway: &Arc<Gateway>,
        registry: &Registry,
    ) -> anyhow::Result<()> {
        let Some(tls) = &options.tls else {
            return Ok(());
        };
        let metrics = CertificateMetrics::register(registry)?;
        let files = TlsFiles::new(&tls.certificate, &tls.key).with_metrics(metrics);
        let files = Arc::new(WatchedFile::open(files)?);
        spawn_file_watch(&self.tasks, &files);
        let listener = bind(tls.listen).await?;
        self.listening_tls = Some(listener.local_addr()?);
        let service = Arc::clone(gateway).service();
        let connections = self.connections.clone();
        let serving = connections.serve(listener, service, Some(files));
        self.requests.spawn_graceful("TLS listener", serving);
        Ok(())
    }

    async fn serve_admin(
        &mut self,
        options: &StandaloneOptions,
        components: &Components,
        timeouts: ClientTimeouts,
        console: AdminPages,
    ) -> anyhow::Result<()> {
        let Some(address) = options.admin_listen else {
            return Ok(());
        };
        let listener = bind(address).await?;
        self.listening_admin = Some(listener.local_addr()?);
        let connections =
            Connections::new(ADMIN_CONNECTIONS_MAX, timeouts, self.requests.stop_token());
        let mut pages = admin(
            Arc::clone(&components.store),
            Arc::clone(&components.served.registry),
            components.store_metrics.clone(),
            components.registry.clone(),
        );
        let is_started = Arc::clone(&self.is_started);
        let readiness = pages.readiness;
        pages.readiness = Arc::new(move || {
            if is_started.load(Ordering::Relaxed) {
                readiness()
            } else {
                Err("the server is starting".to_owned())
            }
        });
        let of_pipes = Arc::clone(&self.update_pipe_metrics);
        let of_store = pages.before_scrape;
        pages.before_scrape = Arc::new(move || {
            of_store();
            if let Some(update) = of_pipes.get() {
                update();
            }
        });
        let pages = pages.service_with_liveness(console, liveness(Arc::clone(&components.store)));
        let serving = connections.serve(listener, pages, None);
        self.requests.spawn_graceful("admin listener", serving);
        Ok(())
    }

    /// Ends the start, and logs the addresses. Tests that let the system choose the ports read them from the log.
    pub(super) fn log_ready(&self, options: &StandaloneOptions) {
        self.is_started.store(true, Ordering::Relaxed);
        let data_dir = options.data_dir.display();
        let console = self
            .listening_admin
            .filter(|_| options.console.mode != ConsoleMode::Off);
        let console = console.map(|admin| {
            if admin.ip().is_unspecified() {
                format!("http://localhost:{}/console/", admin.port())
            } else {
                format!("http://{admin}/console/")
            }
        });
        info!(
            listen = %self.listening,
            tls = self.listening_tls.map(tracing::field::display),
            admin = self.listening_admin.map(tracing::field::display),
            console = console.map(tracing::field::display),
            %data_dir,
            "ready"
        );
        if options.authentication == Authentication::Anonymous {
            warn!("requests are not authenticated, because --allow-anonymous is set");
        }
    }

    /// Waits until a task fails. The server must then stop.
    pub(super) async fn failure(&self) -> TaskFailure {
        self.tasks.failure().await
    }

    /// Stops accepting requests, finishes those in flight, then stops the background tasks and the shards.
    /// Fails if `backup` lacks the last records.
    pub(super) async fn stop(
        self,
        components: &Components,
        backup: Option<&ServerBackup>,
        grace: Duration,
    ) -> anyhow::Result<()> {
        // They store their positions and release their leases with requests.
        let pipes = tokio::time::timeout(grace, self.pipes.stop());
        if pipes.await.is_err() {
            warn!("stopped before all batches of the pipes were finished: they are sent again");
        }
        self.requests.stop_token().cancel();
        self.connections.drain(grace).await;
        let others = async { tokio::join!(self.requests.stop(), self.tasks.stop()) };
        if tokio::time::timeout(grace, others).await.is_err() {
            warn!(
                "background tasks did not finish within the grace period; they continue after the next start"
            );
        }
        let backed_up = match backup {
            Some(backup) => backup.finish(grace).await,
            None => Ok(()),
        };
        components.served.registry.stop().await;
        backed_up
    }
}

/// The pages of the console. None if it is off.
pub(crate) fn console(
    options: &ConsoleOptions,
    api_port: u16,
    gateway: &Arc<Gateway>,
    tokens: Option<Arc<dyn TokenReviewer>>,
) -> AdminPages {
    if options.mode == ConsoleMode::Off {
        return AdminPages::new();
    }
    let console = Console {
        gateway: Arc::clone(gateway),
        is_read_only: options.mode == ConsoleMode::ReadOnly,
        hosts: options.hosts.clone(),
        api_port,
        tokens,
    };
    console.router()
}

fn gateway(
    options: &StandaloneOptions,
    components: &Components,
    authenticator: Authenticator,
) -> Gateway {
    // A full disk must not keep the server from starting.
    let secret = admin_key::read_or_create(&options.data_dir, &*components.services.entropy);
    let secret = secret.inspect_err(|error| {
        let path = options.data_dir.join(admin_key::FILE);
        warn!(path = %path.display(), %error, "no admin key, so pipes cannot be changed");
    });
    let shards = Arc::clone(&components.served.registry);
    let memory = options.storage.memory;
    let body_bytes = memory.server_bodies(options.bounds.inflight_request_bytes);
    Gateway {
        admin_key: (secret.ok()).map(|secret| AdminKey::new(&secret, options.clock_skew_max)),
        services: Arc::clone(&components.services),
        authenticator,
        bounds: bounds(&components.services),
        bodies: BodyBudget::new(body_bytes),
        puts: PutAdmission::new(body_bytes).with_listener(move || shards.budget().note_throttled()),
        body_time_limit: options.bounds.request_body_timeout,
    }
}

/// An access key that only this process knows.
fn own_key(entropy: &dyn Entropy) -> Credentials {
    Credentials {
        access_key_id: "ANABRANCHPIPES".to_owned(),
        secret_access_key: format!("{:032x}", entropy.random_u128()),
        session_token: None,
    }
}

/// The address at which this machine reaches a listener on all addresses.
fn local(listening: SocketAddr) -> SocketAddr {
    match listening {
        SocketAddr::V4(address) if address.ip().is_unspecified() => {
            SocketAddr::from(([127, 0, 0, 1], address.port()))
        }
        SocketAddr::V6(address) if address.ip().is_unspecified() => {
            SocketAddr::from((std::net::Ipv6Addr::LOCALHOST, address.port()))
        }
        address => address,
    }
}

/// The configured limits on the members of a request.
pub(crate) fn bounds(services: &Services) -> Bounds {
    let limits = services.snapshot().limits.request;
    Bounds {
        put_records_count: limits.put_records_count.map(|count| count as usize),
        get_records_limit: limits.get_records_count.map(i64::from),
    }
}

/// Creates the authenticator. Access keys are reloaded when their file changes.
pub(crate) fn authenticator(
    authentication: &Authentication,
    account: AccountId,
    region: &str,
    clock_skew_max: Duration,
    tasks: &Tasks,
) -> anyhow::Result<Authenticator> {
    let path = match authentication {
        Authentication::Anonymous => return Ok(Authenticator::anonymous(account, region.parse()?)),
        Authentication::Credentials(path) => path,
    };
    let keys = Arc::new(WatchedFile::open(CredentialsFile::new(path, account))?);
    spawn_file_watch(tasks, &keys);
    let keys = KeySource::File(keys);
    Ok(Authenticator::with_keys(keys, region, clock_skew_max))
}

pub(crate) fn spawn_file_watch<S: Source>(tasks: &Tasks, source: &Arc<WatchedFile<S>>) {
    let following = Arc::clone(source).follow(RELOAD_INTERVAL);
    tasks.spawn("file reload", following);
}

pub(crate) fn admin(
    store: Arc<dyn Store>,
    shards: Arc<ShardRegistry>,
    metrics: StoreMetrics,
    registry: Registry,
) -> Admin {
    let store_of_probe = Arc::clone(&store);
    Admin {
        registry,
        // A low disk stays ready: consumers must still reach its records.
        readiness: Arc::new(
            move || match (store_of_probe.unwritable(), store_of_probe.usage()) {
                (Some(why), _) => Err(format!("cannot write to the store: {}", why.error)),
                (None, Err(failed)) => Err(format!("cannot read the store: {failed}")),
                (None, Ok(_)) => Ok(()),
            },
        ),
        before_scrape: Arc::new(move || {
            let (found, replaced) = shards.damage().counts();
            metrics.set_damage(found, replaced);
            let sent = shards.follower_throttle().take_sent_bytes();
            metrics.catch_up_bytes.inc_by(sent);
            match store.usage() {
                Ok(usage) => metrics.set_usage(&usage),
                Err(failed) => warn!(%failed, "cannot read the disk usage"),
            }
        }),
    }
}

/// Fails if the store does not write, and a new process could.
pub(crate) fn liveness(
    store: Arc<dyn Store>,
) -> impl Fn() -> Result<(), String> + Clone + Send + Sync {
    move || match store.unwritable() {
        Some(why) if why.needs_restart => Err(format!("cannot write to the store: {}", why.error)),
        _ => Ok(()),
    }
}

pub(crate) async fn bind(address: SocketAddr) -> anyhow::Result<TcpListener> {
    anabranch_net::bind(address)
        .await
        .with_context(|| format!("listen on {address} (another process may use the port)"))
}
