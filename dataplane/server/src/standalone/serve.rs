//! The running parts of a single server: listeners and background tasks. They stop in reverse order.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anabranch_catalog::autoscaler::{ConsumerLags, ScalingMetrics};
use anabranch_catalog::{Autoscaler, Executor, Reconciler, manifests};
use anabranch_client::{Credentials, Endpoint, Kinesis};
use anabranch_consumers::{ConsumerLag, ConsumerMonitor, known_lags};
use anabranch_gateway::{AdminKey, Authenticator, Gateway, admin_key_file};
use anabranch_net::{CertificateMetrics, Connections, TlsFiles, WatchedFile};
use anabranch_pipes::local::LocalFunctions;
use anabranch_process::{AdminPages, Entropy, StateCache, TaskFailure, Tasks};
use anabranch_queues::QueueMonitor;
use anabranch_shard::LocalLogs;
use anabranch_shard_api::ShardTuning;
use prometheus::Registry;
use tracing::{info, warn};

use super::assemble::{Components, stored_shards};
use super::backup::ServerBackup;
use super::pipe_runner::PipeRunner;
use super::pipe_trials::LocalTrials;
use super::{StandaloneOptions, admin_key};
use crate::listeners::{admin_connections, bind};
use crate::options::ConsoleMode;
use crate::process::Process;
use crate::shards::{self, Maintenance, ScrubOptions};
use crate::{gateways, pipes};

/// A running server.
pub(super) struct RunningServer {
    connections: Connections,
    /// The access key of the pipes in this process.
    own_key: Credentials,
    /// The consumer monitor writes the lags, and the autoscaler reads them.
    lags: Arc<ConsumerLags>,
    /// Updates the metrics of the pipes, once they run.
    update_pipe_metrics: Arc<OnceLock<pipes::metrics::Update>>,
    /// These tasks stop before those of `process`, because pipes are clients of this server.
    pipes: Tasks,
    process: Process,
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
        let process = Process::default();
        let tasks = &process.background;
        let resources = &options.resources;
        let connections = Connections::new(
            resources.max_connections,
            resources.client_timeouts(),
            process.requests.stop_token(),
        );

        let services = &components.services;
        let account = services.snapshot().account.id;
        let own_key = own_key(&*services.entropy);
        let authenticator =
            gateways::authenticator(&options.authentication()?, &options.access, account, tasks)?
                .with_own_key(account, &own_key.access_key_id, &own_key.secret_access_key)
                .with_web_identity(gateways::web_identity(
                    &options.access,
                    "anabranch",
                    services,
                    tasks,
                )?);
        // A new key is used at once, because no other process has to get it first.
        components
            .shards
            .rotate_keys(Duration::ZERO, StateCache::new(None), tasks)?;
        let gateway = Arc::new(gateway(options, components, authenticator));

        let api = bind(options.listeners.listen).await?;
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
            process,
        };
        server.start_background_tasks(options, components);
        server.start_controllers(components);

        let certificate = server
            .serve_tls(options, &gateway, &components.metrics)
            .await?;
        let trials = LocalTrials::new(
            Arc::clone(&components.pipes),
            server.own_client(options)?,
            LocalFunctions::new(options.storage.runtime_api),
        );
        let console = gateways::console(
            &options.listeners,
            server.listening.port(),
            &gateway,
            None,
            Some(Arc::new(trials)),
        );
        server
            .serve_admin(options, components, console, certificate)
            .await?;
        let serving = server
            .connections
            .clone()
            .serve(api, gateway.service(), None);
        server
            .process
            .requests
            .spawn_graceful("API listener", serving);
        Ok(server)
    }

    /// Starts the tasks that shard pods and gateways run in a cluster.
    fn start_background_tasks(&self, options: &StandaloneOptions, components: &Components) {
        let tasks = &self.process.background;
        let storage = &options.storage;
        let services = &components.services;
        let shards = &components.shards;

        shards.keep_histories(
            components.keeper.clone(),
            Arc::clone(&services.catalog),
            storage.state_cache(),
            tasks,
        );
        let maintenance = Maintenance {
            catalog: Arc::clone(&services.catalog),
            is_local: |_| true,
            stored: stored_shards(&services.snapshot()),
            retention_interval: storage.retention_interval,
            scrub: ScrubOptions::of(storage),
            tiering_clock: Arc::clone(&shards.record_clock),
        };
        shards.start_maintenance(maintenance, tasks);

        gateways::follow_catalog(services, &self.process);
        gateways::maintain_state(services, tasks);
    }

    /// Starts the tasks that the operator runs in a cluster.
    fn start_controllers(&self, components: &Components) {
        let tasks = &self.process.background;
        let services = &components.services;

        let executor = Executor {
            catalog: Arc::clone(&services.catalog),
            logs: Arc::new(LocalLogs::new(Arc::clone(&components.shards.registry))),
            entropy: Arc::clone(&services.entropy),
        };
        let reconciler = Reconciler::new(executor, Arc::clone(&components.shards.record_clock));
        tasks.spawn_graceful("stream tasks", reconciler.run(tasks.stop_token()));

        let consumers = ConsumerMonitor {
            shards: Arc::clone(&services.shards),
            states: Arc::clone(&services.states),
            clock: Arc::clone(&services.clock),
            metrics: components.consumer_metrics.clone(),
        };
        let catalog = Arc::clone(&services.catalog);
        let snapshot = move || catalog.snapshot();
        let lags = Arc::clone(&self.lags);
        let report = move |measured: &[ConsumerLag], _: &[_]| lags.replace(known_lags(measured));
        tasks.spawn_graceful(
            "consumer monitor",
            consumers.run(snapshot, || None, report, tasks.stop_token()),
        );

        let queues = QueueMonitor {
            queues: Arc::clone(&services.queues),
            metrics: components.queue_metrics.clone(),
        };
        tasks.spawn_graceful("queue monitor", queues.run(|_| {}, tasks.stop_token()));

        let measuring = components
            .sizes
            .clone()
            .run(Arc::clone(&services.catalog), Arc::clone(&services.shards));
        tasks.spawn("size monitor", measuring);
    }

    /// Starts the autoscaler, which splits and merges shards according to load.
    pub(super) fn autoscale(
        &self,
        options: &StandaloneOptions,
        components: &Components,
    ) -> anyhow::Result<()> {
        let services = &components.services;
        let shards = Arc::clone(&components.shards.registry);
        let autoscaler = Autoscaler::new(
            Arc::clone(&services.catalog),
            Arc::clone(&components.status),
            Arc::clone(&components.shards.served) as Arc<dyn ShardTuning>,
            Arc::clone(&services.clock),
            options.storage.state_cache(),
            ScalingMetrics::register(&components.metrics)?,
        )
        .with_lags(Arc::clone(&self.lags))
        .with_overload(move || shards.budget().overloaded_for());
        let scaling = autoscaler.run(self.process.background.stop_token());
        self.process
            .background
            .spawn_graceful("autoscaler", scaling);
        Ok(())
    }

    /// The client with which pipes in this process call the server.
    fn own_client(&self, options: &StandaloneOptions) -> anyhow::Result<Arc<Kinesis>> {
        let endpoint: Endpoint = format!("http://{}", local(self.listening)).parse()?;
        let kinesis = Kinesis::connect(endpoint, &options.access.region, self.own_key.clone())?;
        Ok(Arc::new(kinesis))
    }

    /// Runs the pipes of the catalog.
    pub(super) async fn run_pipes(
        &self,
        options: &StandaloneOptions,
        components: &Components,
    ) -> anyhow::Result<()> {
        let runner = PipeRunner {
            catalog: Arc::clone(&components.pipes),
            kinesis: self.own_client(options)?,
            functions: LocalFunctions::new(options.storage.runtime_api),
            registry: components.metrics.clone(),
            update_metrics: Arc::clone(&self.update_pipe_metrics),
            tasks: self.pipes.clone(),
            worker: None,
        };
        runner.start().await
    }

    /// Applies the shard settings of the manifests, also to shards that are created later.
    pub(super) fn apply_shard_settings(&self, components: &Components) {
        let catalog = Arc::clone(&components.services.catalog);
        let applying = manifests::apply_shard_settings(
            catalog,
            Arc::clone(&components.shards.served) as Arc<dyn ShardTuning>,
            components.status.files(),
        );
        self.process.background.spawn("shard settings", applying);
    }

    /// Returns the certificate, if there is one.
    async fn serve_tls(
        &mut self,
        options: &StandaloneOptions,
        gateway: &Arc<Gateway>,
        registry: &Registry,
    ) -> anyhow::Result<Option<Arc<WatchedFile<TlsFiles>>>> {
        let Some(tls) = options.listeners.tls() else {
            return Ok(None);
        };
        let metrics = CertificateMetrics::register(registry)?;
        let certificate = gateways::watch_certificate(tls, metrics, &self.process.background)?;
        let listener = bind(tls.listen).await?;
        self.listening_tls = Some(listener.local_addr()?);
        let service = Arc::clone(gateway).service();
        let connections = self.connections.clone();
        let serving = connections.serve(listener, service, Some(Arc::clone(&certificate)));
        self.process
            .requests
            .spawn_graceful("TLS listener", serving);
        Ok(Some(certificate))
    }

    async fn serve_admin(
        &mut self,
        options: &StandaloneOptions,
        components: &Components,
        console: AdminPages,
        certificate: Option<Arc<WatchedFile<TlsFiles>>>,
    ) -> anyhow::Result<()> {
        let Some(address) = options.listeners.admin_listen.address() else {
            return Ok(());
        };
        let listener = bind(address).await?;
        self.listening_admin = Some(listener.local_addr()?);

        let mut admin = shards::admin(&components.shards, components.metrics.clone());
        let is_started = Arc::clone(&self.is_started);
        let store_readiness = admin.readiness;
        admin.readiness = Arc::new(move || {
            if is_started.load(Ordering::Relaxed) {
                store_readiness()
            } else {
                Err("the server is starting".to_owned())
            }
        });
        let update_pipe_metrics = Arc::clone(&self.update_pipe_metrics);
        let update_store_metrics = admin.before_scrape;
        admin.before_scrape = Arc::new(move || {
            update_store_metrics();
            if let Some(update) = update_pipe_metrics.get() {
                update();
            }
        });

        let admin = admin.router_with(shards::liveness(&components.shards));
        let protocols = gateways::admin_port(&options.listeners, admin, console, certificate);
        let requests = &self.process.requests;
        let connections =
            admin_connections(options.resources.client_timeouts(), requests.stop_token());
        requests.spawn_graceful(
            "admin listener",
            connections.serve_protocols(listener, protocols),
        );
        Ok(())
    }

    /// Ends the start, and logs the addresses. Tests that let the system choose the ports read them from the log.
    pub(super) fn log_ready(&self, options: &StandaloneOptions) {
        self.is_started.store(true, Ordering::Relaxed);
        let data_dir = options.storage.data_dir.display();
        let scheme = self.listening_tls.map_or("http", |_| "https");
        let console = self
            .listening_admin
            .filter(|_| options.listeners.console != ConsoleMode::Off)
            .map(|admin| {
                if admin.ip().is_unspecified() {
                    format!("{scheme}://localhost:{}/console/", admin.port())
                } else {
                    format!("{scheme}://{admin}/console/")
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
        if options.access.allow_anonymous {
            warn!("requests are not authenticated, because --allow-anonymous is set");
        }
    }

    /// Waits until a task fails. The server must then stop.
    pub(super) async fn failure(&self) -> TaskFailure {
        self.process.background.failure().await
    }

    /// Stops accepting requests, finishes those in flight, then stops the background tasks and the shards.
    /// Fails if `backup` lacks the last records.
    pub(super) async fn stop(
        self,
        components: &Components,
        backup: Option<&ServerBackup>,
        grace: Duration,
    ) -> anyhow::Result<()> {
        // Pipes need the API to store their positions and release their leases.
        let pipes = tokio::time::timeout(grace, self.pipes.stop());
        if pipes.await.is_err() {
            warn!("stopped before all batches of the pipes were finished: they are sent again");
        }

        self.process.requests.stop_token().cancel();
        self.connections.drain(grace).await;
        let others =
            async { tokio::join!(self.process.requests.stop(), self.process.background.stop()) };
        if tokio::time::timeout(grace, others).await.is_err() {
            warn!(
                "background tasks did not finish within the grace period; they continue after the next start"
            );
        }

        let backed_up = match backup {
            Some(backup) => backup.finish(grace).await,
            None => Ok(()),
        };
        components.shards.registry.stop().await;
        backed_up
    }
}

/// The handler of API requests. Unlike a gateway pod, it has an admin key and tells the shards when it throttles puts.
fn gateway(
    options: &StandaloneOptions,
    components: &Components,
    authenticator: Authenticator,
) -> Gateway {
    let directory = &options.storage.data_dir;
    // A full disk must not keep the server from starting.
    let secret =
        admin_key::read_or_create(directory, &*components.services.entropy).inspect_err(|error| {
            let path = directory.join(admin_key_file::FILE);
            warn!(path = %path.display(), %error, "no admin key, so pipes cannot be changed");
        });

    let shards = Arc::clone(&components.shards.registry);
    let common = gateways::gateway(
        &components.services,
        authenticator,
        &options.listeners,
        &options.resources,
        options.body_bytes_max(),
    );
    Gateway {
        admin_key: secret
            .ok()
            .map(|secret| AdminKey::new(&secret, options.access.clock_skew_max)),
        puts: common
            .puts
            .with_listener(move || shards.budget().note_throttled()),
        ..common
    }
}

/// An access key that only this process knows.
fn own_key(entropy: &dyn Entropy) -> Credentials {
    Credentials {
        access_key_id: super::assemble::OWN_KEY_ID.to_owned(),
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
