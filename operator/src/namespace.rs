//! Starts the controllers of one namespace, and runs the loop that reconciles its streams and pools.
//!
//! The caller holds the namespace's Lease. **Invariant:** when [`Namespace::run`] returns, none of the namespace's
//! tasks is running.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_catalog::autoscaler::ConsumerLags;
use anabranch_catalog::{Catalog, Executor, Reconciler, StreamChange, stream_changes};
use anabranch_catalog_kube::OperatorCatalog;
use anabranch_catalog_kube::{
    CatalogConfig, KubernetesCatalog, NewStreamDefaults, Restored, Role, follow_pod_addresses,
    with_causes,
};
use anabranch_consumers::{ConsumerLag, ConsumerMetrics, ConsumerMonitor, MirrorLag, known_lags};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::quota::Limits;
use anabranch_net::{InternalTls, connector_for};
use anabranch_process::{Clock, ClockRules, Entropy, GuardedClock, SystemClock, SystemEntropy};
use anabranch_queues::{QueueMetrics, QueueMonitor, Queues};
use anabranch_shard_api::{
    KeyFile, KnownAddresses, PodAddresses, RemoteLogs, RemoteShards, RemoteState, ShardLogs,
    ShardPods,
};
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::warn;

use crate::Options;
use crate::archives::ArchiveController;
use crate::autoscaling::{Autoscaling, Prometheus};
use crate::backup::{self, BackupArgs};
use crate::consumers::ConsumerLagStatus;
use crate::context::Context;
use crate::events::{EventMessage, EventRecorder, reshard_events};
use crate::failures::Failures;
use crate::health::{HealthMetrics, HealthPublisher};
use crate::installations::Settings;
use crate::lost_gateways::delete_lost_gateways;
use crate::metrics::{Metrics, NamespaceMetrics};
use crate::pipes::PipeController;
use crate::pools::{self, Conditions, PoolController};
use crate::queues::QueueController;
use crate::removal::Removal;
use crate::replicas::ReplicaController;
use crate::resources::ShardPodSettings;
use crate::routine::stretched;
use crate::streams::{self, StreamController};

/// Interval between reconciles without a change of the custom resources. Pods change without one.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between reconciles while pods start or restart.
const AWAITING_INTERVAL: Duration = Duration::from_secs(1);
/// Changes are collected for as long as the last reconcile took, within these bounds.
const DEBOUNCE_MIN: Duration = Duration::from_millis(100);
const DEBOUNCE_MAX: Duration = Duration::from_millis(500);
/// Interval between updates of the conditions on health while a reconcile lasts.
const HEALTH_INTERVAL: Duration = Duration::from_secs(2);
/// Names the work of the catalog's `Reconciler` in the text of a failure.
const STREAM_TASKS: &str = "creating, resharding or deleting shards";

/// What the controllers of all namespaces share.
pub struct Process {
    pub client: kube::Client,
    pub options: Options,
    pub metrics: Metrics,
}

impl Process {
    /// The client that creates the objects of the installation with these settings.
    pub fn client_for(&self, settings: &Settings) -> kube::Client {
        let metadata = settings.pod_defaults.common_metadata();
        metadata.added_by(self.client.clone())
    }
}

/// A namespace that this operator manages.
pub struct Namespace {
    pub process: Arc<Process>,
    pub name: String,
    pub settings: Settings,
    /// Client certificate for connections to the shard pods. `None` without TLS between pods.
    pub tls: Option<InternalTls>,
    pub failures: Arc<Failures>,
}

/// Where the consumer monitor puts its latest results.
struct LagOutputs {
    for_status: Arc<ConsumerLagStatus>,
    for_scaling: Arc<ConsumerLags>,
}

/// The tasks of one namespace. Dropping it cancels them.
struct Tasks {
    group: anabranch_process::Tasks,
    shutdown: CancellationToken,
    _when_dropped: DropGuard,
}

impl Tasks {
    fn new(shutdown: &CancellationToken) -> Self {
        let shutdown = shutdown.child_token();
        Self {
            group: anabranch_process::Tasks::until(shutdown.clone()),
            _when_dropped: shutdown.clone().drop_guard(),
            shutdown,
        }
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.group.spawn(name, task);
    }

    /// Observes the health and the disks of the shard pods.
    fn monitor_pods(&self, context: &Arc<Context>, metrics: HealthMetrics) {
        let publisher = HealthPublisher {
            context: Arc::clone(context),
            metrics,
        };
        self.spawn("health monitor", Arc::clone(&context.health).run());
        self.spawn("health status", publisher.run());
        self.spawn("disk monitor", Arc::clone(&context.disks).run());
    }

    /// Measures how far the consumers are behind.
    fn monitor_consumers(
        &self,
        context: &Context,
        shards: &Arc<RemoteShards>,
        metrics: ConsumerMetrics,
    ) -> LagOutputs {
        let monitor = ConsumerMonitor {
            shards: Arc::clone(shards) as _,
            states: Arc::new(RemoteState::new(Arc::clone(&context.pods))),
            clock: Arc::new(SystemClock),
            metrics,
        };
        let catalog = Arc::clone(&context.catalog);
        let snapshot = move || catalog.snapshot();
        let health = Arc::clone(&context.health);
        let outages = move || health.latest().map(|report| report.outages());

        let outputs = LagOutputs {
            for_status: Arc::default(),
            for_scaling: Arc::default(),
        };
        let for_status = Arc::clone(&outputs.for_status);
        let for_scaling = Arc::clone(&outputs.for_scaling);
        let report = move |lags: &[ConsumerLag], mirrors: &[MirrorLag]| {
            for_status.replace(lags, mirrors);
            for_scaling.replace(known_lags(lags));
        };

        let monitoring = monitor.run(snapshot, outages, report, self.shutdown.clone());
        self.group.spawn_graceful("consumer monitor", monitoring);
        outputs
    }

    fn monitor_queues(
        &self,
        context: &Arc<Context>,
        shards: Arc<RemoteShards>,
        metrics: QueueMetrics,
    ) {
        let queues = Queues::new(
            Arc::clone(&context.catalog) as _,
            shards,
            Arc::new(RemoteState::new(Arc::clone(&context.pods))),
            Arc::new(SystemClock),
            Arc::new(SystemEntropy::new()),
        );
        let controller = QueueController {
            context: Arc::clone(context),
        };
        let running = controller.run(QueueMonitor { queues, metrics }, self.shutdown.clone());
        self.spawn("queue controller", running);
    }

    /// Starts the watch of the custom resources, and returns when the catalog is synced.
    async fn follow_catalog(&self, catalog: &Arc<OperatorCatalog>, namespace: &str) {
        let watched_catalog = Arc::clone(catalog);
        let following = async move { watched_catalog.reader().follow().await };
        self.spawn("catalog watch", following);
        while !catalog
            .reader()
            .wait_until_synced(Duration::from_secs(10))
            .await
        {
            warn!(
                namespace,
                "waiting for the Kubernetes API to list the custom resources"
            );
        }
    }

    /// Starts the backup, if there is a bucket. Returns the client that creates the logs of shards, because the logs
    /// of restored shards need more steps than those of new ones.
    fn run_backup(
        &self,
        context: &Arc<Context>,
        backup: Option<backup::BackupController>,
        addresses: Arc<KnownAddresses>,
        clock: Arc<dyn Clock>,
    ) -> Arc<dyn ShardLogs> {
        let restored_logs = backup
            .as_ref()
            .and_then(|backup| backup.logs(&context.pods));
        if let Some(backup) = backup {
            self.spawn("backup", backup.run(Arc::clone(context), addresses, clock));
        }
        restored_logs.unwrap_or_else(|| Arc::new(RemoteLogs::new(Arc::clone(&context.pods))))
    }

    /// Keeps the addresses of the shard pods in `known` up to date.
    fn follow_addresses(
        &self,
        client: kube::Client,
        namespace: String,
        known: &Arc<KnownAddresses>,
    ) {
        let known = Arc::clone(known);
        self.spawn("pod address watch", async move {
            follow_pod_addresses(client, &namespace, &|pods, _zones| known.replace(pods)).await;
        });
    }

    /// Runs the catalog's `Reconciler`, and records its failures.
    fn run_stream_tasks(&self, reconciler: Reconciler, failures: &Arc<Failures>) {
        let failures = Arc::clone(failures);
        let reconciler = reconciler.on_attempt(move |stream, error| {
            let stream = Some(stream.as_str());
            match error {
                Some(error) => {
                    failures.record(stream, STREAM_TASKS, &with_causes(error), Instant::now());
                }
                None => failures.end(stream, STREAM_TASKS),
            }
        });
        self.spawn("stream tasks", reconciler.run(self.shutdown.clone()));
    }

    async fn stop(self) {
        self.group.stop().await;
    }
}

impl Namespace {
    /// Runs the controllers until `shutdown` or the failure of a task, and waits for their tasks.
    pub async fn run(&self, shutdown: &CancellationToken) -> anyhow::Result<()> {
        let tasks = Tasks::new(shutdown);
        // The process has checked the gateways of its own namespace since its start.
        if self.name != self.process.options.namespace {
            let client = self.process.client.clone();
            let own_pod = self.process.options.pod_name.clone();
            let checks = delete_lost_gateways(client, self.name.clone(), own_pod);
            tasks.spawn("gateway checks", checks);
        }
        let removal = Removal {
            client: &self.process.client,
            namespace: &self.name,
            operator_namespace: &self.process.options.namespace,
        };
        let result = tokio::select! {
            result = Box::pin(self.run_controllers(&tasks)) => result,
            failure = tasks.group.failure() => Err(failure.into()),
            () = shutdown.cancelled() => Ok(()),
            () = removal.until_terminating() => Ok(()),
        };
        tasks.stop().await;
        result?;
        removal.release_if_removed().await;
        shutdown.cancelled().await;
        Ok(())
    }

    /// Starts the background controllers, and then reconciles streams and pools until the future is dropped.
    async fn run_controllers(&self, tasks: &Tasks) -> anyhow::Result<()> {
        let settings = &self.settings;
        let metrics = self.process.metrics.for_namespace(&self.name)?;
        let clock = guarded_clock();
        let catalog = Arc::new(self.catalog(Arc::clone(&clock) as _)?);
        tasks.follow_catalog(&catalog, &self.name).await;

        // A restore writes its objects before any controller runs.
        let backup = Box::pin(self.start_backup(&catalog, &metrics)).await?;

        let addresses = Arc::new(KnownAddresses::new(self.name.clone(), settings.shard_port));
        let context = self.start_context(tasks, catalog, &addresses);

        // The operator has no keys for encryption at rest.
        let shards = Arc::new(RemoteShards::new(
            Arc::clone(&context.pods),
            KeyFile::none().ring(),
        ));

        if let Some(backup) = &backup {
            backup.note_restore(&clock).await;
            let archives = ArchiveController::new(Arc::clone(&context));
            tasks.spawn("archive controller", archives.run());
        }

        let logs = tasks.run_backup(&context, backup, addresses, Arc::clone(&clock) as _);

        tasks.monitor_pods(&context, metrics.health.clone());
        let replicas = ReplicaController::new(Arc::clone(&context), settings.leadership_delay());
        tasks.spawn("replica controller", replicas.run());

        let pools = PoolController::new(
            Arc::clone(&context),
            self.shard_pods(),
            settings.pool_timeouts(),
            metrics.pools.clone(),
        );
        let entropy: Arc<dyn Entropy> = Arc::new(SystemEntropy::new());
        let executor = Executor {
            catalog: Arc::clone(&pools.placing_catalog) as Arc<dyn Catalog>,
            logs,
            entropy: Arc::clone(&entropy),
        };
        tasks.run_stream_tasks(Reconciler::new(executor, clock), &context.failures);

        let consumer_lags = tasks.monitor_consumers(&context, &shards, metrics.consumers.clone());
        let pipes = PipeController::new(
            Arc::clone(&context),
            settings.shard_pods(&self.name, &self.process.options.namespace),
            Arc::clone(&consumer_lags.for_status),
            metrics.pipes.clone(),
        );
        tasks.spawn("pipe controller", pipes.run());
        let measuring = metrics
            .sizes
            .clone()
            .run(Arc::clone(&context.catalog) as _, Arc::clone(&shards) as _);
        tasks.spawn("size monitor", measuring);
        tasks.monitor_queues(&context, shards, metrics.queues.clone());

        let streams = StreamController::new(
            Arc::clone(&context),
            entropy,
            consumer_lags.for_status,
            metrics.sizes.clone(),
            Arc::clone(&pools.capacity),
        );
        let autoscaling = Autoscaling::new(
            context,
            Arc::new(SystemClock),
            self.prometheus()?,
            Arc::clone(&streams.autoscaling_reports),
            Arc::clone(&pools.capacity),
            consumer_lags.for_scaling,
            metrics.autoscaling.clone(),
        );
        let interval = Duration::from_secs(self.process.options.autoscaling_interval);
        tasks.spawn(
            "autoscaler",
            autoscaling.run(interval, tasks.shutdown.clone()),
        );

        reconcile_streams_and_pools(&streams, &pools, &metrics).await;
        Ok(())
    }

    /// Builds the context, and starts the tasks that send its events and follow the addresses of its pods.
    fn start_context(
        &self,
        tasks: &Tasks,
        catalog: Arc<OperatorCatalog>,
        addresses: &Arc<KnownAddresses>,
    ) -> Arc<Context> {
        let client = self.process.client_for(&self.settings);
        let pod_name = &self.process.options.pod_name;
        let (events, send_events) =
            EventRecorder::new(client.clone(), pod_name, tasks.shutdown.clone());
        let pods = ShardPods::relaying(
            connector_for(self.tls.as_ref()),
            PodAddresses::Known(Arc::clone(addresses)),
        );
        let context = Arc::new(Context::new(
            client.clone(),
            self.name.clone(),
            catalog,
            pods,
            Arc::clone(addresses),
            events,
            Arc::clone(&self.failures),
        ));

        tasks.spawn("reshard events", watch_reshards(Arc::clone(&context)));
        tasks.group.spawn_finite("events", send_events);
        tasks.follow_addresses(client, self.name.clone(), addresses);
        context
    }

    /// Returns `None` if the namespace has no bucket.
    async fn start_backup(
        &self,
        catalog: &Arc<OperatorCatalog>,
        metrics: &NamespaceMetrics,
    ) -> anyhow::Result<Option<backup::BackupController>> {
        let Some(args) = self.backup_args() else {
            return Ok(None);
        };
        let keys_secret = self.settings.encryption_keys_secret.clone();
        backup::start(
            &self.process.client_for(&self.settings),
            &self.name,
            args,
            keys_secret,
            catalog,
            metrics,
        )
        .await
    }

    /// The flags for the bucket. Only the operator's own namespace has them.
    fn backup_args(&self) -> Option<&BackupArgs> {
        let options = &self.process.options;
        (options.namespace == self.name).then_some(&options.backup)
    }

    fn shard_pods(&self) -> ShardPodSettings {
        let operator = &self.process.options.namespace;
        ShardPodSettings {
            bucket: self.backup_args().and_then(BackupArgs::shard_pods),
            ..self.settings.shard_pods(&self.name, operator)
        }
    }

    fn prometheus(&self) -> anyhow::Result<Option<Prometheus>> {
        let options = self.process.options.prometheus(&self.name, &self.settings);
        let prometheus = options.map(|options| Prometheus::new(options, &self.name));
        prometheus.transpose()
    }

    /// The catalog of the namespace's streams, backed by its custom resources.
    fn catalog(&self, clock: Arc<dyn Clock>) -> anyhow::Result<OperatorCatalog> {
        let config = CatalogConfig {
            namespace: self.name.clone(),
            role: Role::Operator,
            new_streams: NewStreamDefaults::default(),
        };
        let client = self.process.client_for(&self.settings);
        // Quotas apply to API requests. The gateway has enforced them already.
        let limits = Limits::unlimited();
        let account = self.settings.account()?;
        let reader = KubernetesCatalog::new(client, config, clock, account, limits);
        Ok(OperatorCatalog::new(reader))
    }
}

/// The main loop. It reconciles after each change of the catalog or of a lasting fault, and at an interval. Runs until
/// dropped.
async fn reconcile_streams_and_pools(
    streams: &StreamController,
    pools: &PoolController,
    metrics: &NamespaceMetrics,
) {
    let context = &streams.context;
    let catalog = &context.catalog;
    let mut versions = catalog.subscribe();
    let mut faults = context.health.subscribe();
    let mut pool_conditions = None;
    loop {
        versions.mark_unchanged();
        faults.mark_unchanged();

        let start = Instant::now();
        let before = pool_conditions.as_ref();
        let changes = Box::pin(async {
            restore_shards(context).await;
            let decisions = streams::reconcile(streams, before).await;
            let conditions = Box::pin(pools::reconcile(pools, &decisions.placements)).await;
            if conditions.is_none() {
                write_health_of_pools(pools).await;
            }
            (decisions, conditions)
        });
        let (decisions, conditions) = reporting_health(streams, pools, before, changes).await;
        pool_conditions = conditions;

        let after = pool_conditions.as_ref();
        let statuses = Box::pin(streams::write_statuses(streams, decisions, after));
        reporting_health(streams, pools, after, statuses).await;
        metrics.count_reconcile(&catalog.data_streams(), after);

        let debounce = start.elapsed().clamp(DEBOUNCE_MIN, DEBOUNCE_MAX);
        let interval = if pools.awaits_pods() {
            AWAITING_INTERVAL
        } else {
            stretched(RECONCILE_INTERVAL, &catalog.snapshot())
        };
        tokio::select! {
            _ = timeout(interval, versions.changed()) => {}
            _ = faults.changed() => {}
        }
        sleep(debounce).await;
    }
}

/// Runs a part of a reconcile. If that takes long, the conditions on health are written meanwhile.
async fn reporting_health<T>(
    streams: &StreamController,
    pools: &PoolController,
    pool_conditions: Option<&Conditions>,
    work: impl Future<Output = T>,
) -> T {
    let of_streams = async {
        loop {
            sleep(HEALTH_INTERVAL).await;
            streams.write_health(pool_conditions).await;
        }
    };
    let of_pools = async {
        loop {
            sleep(HEALTH_INTERVAL).await;
            write_health_of_pools(pools).await;
        }
    };
    tokio::select! {
        result = work => result,
        never = of_streams => never,
        never = of_pools => never,
    }
}

async fn write_health_of_pools(pools: &PoolController) {
    if let Err(failure) = pools.write_health().await {
        warn!(%failure, "status of pool not written, retrying");
    }
}

/// The clock for times in the catalog. The operator has no disk, so it trusts the time of its start. That deletes no
/// record: a closed shard stays until the shard pods have trimmed it.
fn guarded_clock() -> Arc<GuardedClock> {
    let clock = GuardedClock::new(Arc::new(SystemClock), ClockRules::default());
    clock.resume_after(&[]);
    Arc::new(clock)
}

/// Recreates deleted `Shard` objects that their stream still needs, and reports them in an event on the `DataStream`.
async fn restore_shards(context: &Context) {
    let catalog = &context.catalog;
    let work = "restoring deleted Shard objects";
    let restored = match catalog.recovery().restore_shards().await {
        Ok(restored) => restored,
        Err(failure) => {
            warn!(%failure, "restore of shards failed, retrying");
            context
                .failures
                .record(None, work, &failure, Instant::now());
            return;
        }
    };
    context.failures.end(None, work);
    for Restored { stream, shards } in restored {
        let message = EventMessage::warning(
            "ShardRestored",
            "Restore",
            format!(
                "restored {}, which was deleted although the stream needs it. The operator deletes a shard after its last \
                 record has expired, or with its DataStream",
                shards.join(", ")
            ),
        );
        if let Some(object) = catalog.object(&stream) {
            context.emit(&object, message);
        }
    }
}

/// Emits an event on the `Reshard` object for each step of a reshard.
async fn watch_reshards(context: Arc<Context>) {
    let catalog = &context.catalog;
    let mut versions = catalog.subscribe();
    let mut reported = catalog.snapshot();
    while versions.changed().await.is_ok() {
        let current = catalog.snapshot();
        report_reshard_steps(&context, &reported, &current);
        reported = current;
    }
}

fn report_reshard_steps(context: &Context, reported: &Snapshot, current: &Snapshot) {
    for change in stream_changes(reported, current) {
        let (before, after) = match change {
            StreamChange::Created(after) => (None, after),
            StreamChange::Updated { before, after } => (Some(&**before), after),
            StreamChange::Deleted(_) => continue,
        };
        // Each step of a reshard fails until its new shards have pods. A reshard that advances is not failing.
        if before.is_some_and(|before| before.next_shard != after.next_shard) {
            context
                .failures
                .end(Some(after.name.as_str()), STREAM_TASKS);
        }

        for (reshard, message) in reshard_events(before, after) {
            if let Some(object) = context
                .catalog
                .reshards()
                .reshard_reference_of(&after.name, reshard)
            {
                context.events.emit(&object, message);
            }
        }
    }
}
