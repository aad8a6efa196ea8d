//! The controllers of one namespace.
//!
//! The caller holds the namespace's Lease. **Invariant:** when [`Namespace::run`] returns, none of the namespace's
//! tasks is running.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_catalog::autoscaler::ConsumerLags;
use anabranch_catalog::{Catalog, Executor, Reconciler, StreamChange, stream_changes};
use anabranch_catalog_kube::{
    CatalogConfig, KubernetesCatalog, NewStreamDefaults, Restored, Role, follow_pod_addresses,
    with_causes,
};
use anabranch_consumers::{ConsumerLag, ConsumerMetrics, ConsumerMonitor, known_lags};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::quota::Limits;
use anabranch_net::{InternalTls, connector_for};
use anabranch_process::{Clock, ClockRules, Entropy, GuardedClock, SystemClock, SystemEntropy};
use anabranch_queues::{QueueMetrics, QueueMonitor, Queues};
use anabranch_shard_api::{
    KeyFile, KnownAddresses, PodAddresses, RemoteShards, ShardClient, ShardLogs, StateClient,
};
use kube::Resource as _;
use prometheus::IntGauge;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::warn;

use crate::Options;
use crate::apply_cache::ApplyCache;
use crate::archives::ArchiveController;
use crate::autoscaling::{Autoscaling, Prometheus, StatusCache};
use crate::backup::{self, BackupArgs};
use crate::consumers::ConsumerLagStatus;
use crate::disks::DiskMonitor;
use crate::events::{EventMessage, EventRecorder, Severity, reshard_events};
use crate::failures::Failures;
use crate::health::{HealthMetrics, HealthMonitor, HealthPublisher};
use crate::installations::Settings;
use crate::metrics::{Metrics, NamespaceMetrics};
use crate::pipes::PipeController;
use crate::pools::{self, Conditions, PoolController};
use crate::queues::QueueController;
use crate::recovery::RecoveryController;
use crate::removal::Removal;
use crate::replicas::ReplicaController;
use crate::resources::ShardPodSettings;
use crate::streams::{self, StreamController};

/// Interval between reconciles without a change of the custom resources. Pods change without one.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(5);
/// The same during a rollout.
const ROLLOUT_INTERVAL: Duration = Duration::from_secs(1);
/// Changes within this time are reconciled together.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// Interval between updates of the conditions on health while a reconcile lasts.
const HEALTH_INTERVAL: Duration = Duration::from_secs(2);
/// The work of the catalog's `Reconciler`, in the text of a failure.
const STREAM_TASKS: &str = "creating, resharding or deleting shards";

/// What the controllers of all namespaces share.
pub struct Process {
    pub client: kube::Client,
    pub options: Options,
    pub metrics: Metrics,
}

pub struct Namespace {
    pub process: Arc<Process>,
    pub name: String,
    pub settings: Settings,
    /// Client certificate for connections to the shard pods. `None` without TLS between pods.
    pub tls: Option<InternalTls>,
    pub failures: Arc<Failures>,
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

    fn monitor_pods(
        &self,
        catalog: &Arc<KubernetesCatalog>,
        pods: &Arc<RemoteShards>,
        addresses: Arc<KnownAddresses>,
        (metrics, failures): (HealthMetrics, &Arc<Failures>),
    ) -> (Arc<HealthMonitor>, Arc<DiskMonitor>) {
        let health = HealthMonitor::new(
            Arc::clone(catalog),
            Arc::clone(pods),
            Arc::clone(&addresses),
        );
        let disks = DiskMonitor::new(Arc::clone(catalog), Arc::clone(pods), addresses);
        let health = Arc::new(health);
        let disks = Arc::new(disks);
        let publisher = HealthPublisher {
            catalog: Arc::clone(catalog),
            monitor: Arc::clone(&health),
            metrics,
            failures: Arc::clone(failures),
        };
        self.spawn("health monitor", Arc::clone(&health).run());
        self.spawn("health status", publisher.run());
        self.spawn("disk monitor", Arc::clone(&disks).run());
        (health, disks)
    }

    /// Measures how far the consumers are behind. Returns the latest results for the status of the streams, and for the
    /// autoscaler.
    fn monitor_consumers(
        &self,
        catalog: &Arc<KubernetesCatalog>,
        pods: &Arc<RemoteShards>,
        clock: &Arc<dyn Clock>,
        metrics: ConsumerMetrics,
    ) -> (Arc<ConsumerLagStatus>, Arc<ConsumerLags>) {
        let monitor = ConsumerMonitor {
            shards: Arc::clone(pods) as Arc<dyn ShardClient>,
            states: Arc::clone(pods) as Arc<dyn StateClient>,
            clock: Arc::clone(clock),
            metrics,
        };
        let status = Arc::new(ConsumerLagStatus::default());
        let catalog = Arc::clone(catalog);
        let reported = Arc::clone(&status);
        let snapshot = move || catalog.snapshot();
        let for_scaling = Arc::new(ConsumerLags::default());
        let measured = Arc::clone(&for_scaling);
        let report = move |lags: &[ConsumerLag]| {
            reported.replace(lags);
            measured.replace(known_lags(lags));
        };
        let monitoring = monitor.run(snapshot, report, self.shutdown.clone());
        self.group.spawn_graceful("consumer monitor", monitoring);
        (status, for_scaling)
    }

    fn monitor_queues(
        &self,
        namespace: &Namespace,
        catalog: &Arc<KubernetesCatalog>,
        pods: &Arc<RemoteShards>,
        metrics: QueueMetrics,
    ) {
        let queues = Queues::new(
            Arc::clone(catalog) as _,
            Arc::clone(pods) as _,
            Arc::clone(pods) as _,
            Arc::new(SystemClock),
            Arc::new(SystemEntropy::new()),
        );
        let controller = QueueController {
            api: kube::Api::namespaced(namespace.process.client.clone(), &namespace.name),
            catalog: Arc::clone(catalog),
        };
        let running = controller.run(QueueMonitor { queues, metrics }, self.shutdown.clone());
        self.spawn("queue controller", running);
    }

    /// Returns when the catalog is synced.
    async fn follow_catalog(&self, catalog: &Arc<KubernetesCatalog>, namespace: &str) {
        let watched_catalog = Arc::clone(catalog);
        let following = async move { watched_catalog.follow().await };
        self.spawn("catalog watch", following);
        while !catalog.wait_until_synced(Duration::from_secs(10)).await {
            warn!(
                namespace,
                "waiting for the Kubernetes API to list the custom resources"
            );
        }
    }

    /// Returns what creates the logs of shards: those of a restore need more than new ones.
    fn run_backup(
        &self,
        backup: Option<backup::BackupController>,
        pods: &Arc<RemoteShards>,
        addresses: &Arc<KnownAddresses>,
        clock: &Arc<dyn Clock>,
    ) -> Arc<dyn ShardLogs> {
        let logs = backup.as_ref().and_then(|it| it.logs(pods));
        if let Some(backup) = backup {
            let running = backup.run(Arc::clone(pods), Arc::clone(addresses), Arc::clone(clock));
            self.spawn("backup", running);
        }
        logs.unwrap_or_else(|| Arc::clone(pods) as _)
    }

    fn archive_shards(
        &self,
        catalog: &Arc<KubernetesCatalog>,
        pods: &Arc<RemoteShards>,
        failures: &Arc<Failures>,
    ) {
        let archives = ArchiveController {
            catalog: Arc::clone(catalog),
            pods: Arc::clone(pods),
            failures: Arc::clone(failures),
        };
        self.spawn("archive controller", archives.run());
    }

    fn follow_addresses(
        &self,
        client: kube::Client,
        namespace: String,
        known: &Arc<KnownAddresses>,
    ) {
        let known = Arc::clone(known);
        self.spawn("pod address watch", async move {
            follow_pod_addresses(client, &namespace, |pods| known.replace(pods)).await;
        });
    }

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

    async fn run_controllers(&self, tasks: &Tasks) -> anyhow::Result<()> {
        let client = self.process.client.clone();
        let options = &self.process.options;
        let settings = &self.settings;
        let metrics = self.process.metrics.for_namespace(&self.name)?;
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let entropy: Arc<dyn Entropy> = Arc::new(SystemEntropy::new());
        let own_clock = guarded_clock();
        let guarded: Arc<dyn Clock> = Arc::clone(&own_clock) as _;
        let catalog = Arc::new(self.catalog(Arc::clone(&guarded))?);
        tasks.follow_catalog(&catalog, &self.name).await;
        let backup = Box::pin(backup::start(self, &catalog, &metrics)).await?;
        let (events, send_events) =
            EventRecorder::new(client.clone(), &options.pod_name, tasks.shutdown.clone());
        let failures = Arc::clone(&self.failures);
        let reshards = watch_reshards(events.clone(), Arc::clone(&catalog), Arc::clone(&failures));
        tasks.spawn("reshard events", reshards);
        tasks.group.spawn_finite("events", send_events);
        let known_addresses = Arc::new(KnownAddresses::new(self.name.clone(), settings.shard_port));
        tasks.follow_addresses(client.clone(), self.name.clone(), &known_addresses);
        let connector = connector_for(self.tls.as_ref());
        let keys = KeyFile::none().ring();
        let addresses = PodAddresses::Known(Arc::clone(&known_addresses));
        let remote = Arc::new(RemoteShards::with_connector(connector, addresses, keys));
        let reports = (metrics.health.clone(), &failures);
        if let Some(backup) = &backup {
            backup.note_restore(&own_clock).await;
            tasks.archive_shards(&catalog, &remote, &failures);
        }
        let logs = tasks.run_backup(backup, &remote, &known_addresses, &guarded);
        let (health, disks) = tasks.monitor_pods(&catalog, &remote, known_addresses, reports);
        let replicas = ReplicaController::new(
            Arc::clone(&catalog),
            Arc::clone(&remote),
            Arc::clone(&disks),
            Arc::clone(&failures),
            settings.leadership_delay(),
        );
        tasks.spawn("replica controller", replicas.run());
        let pools = PoolController::new(
            client.clone(),
            self.name.clone(),
            Arc::clone(&catalog),
            self.shard_pods(),
            events.clone(),
            (Arc::clone(&disks), Arc::clone(&health), Arc::clone(&remote)),
            Arc::clone(&failures),
            settings.pool_timeouts(),
            metrics.pools.clone(),
        );
        let executor = Executor {
            catalog: Arc::clone(&pools.placing_catalog) as Arc<dyn Catalog>,
            logs,
            entropy: Arc::clone(&entropy),
        };
        tasks.run_stream_tasks(Reconciler::new(executor, guarded), &failures);
        let (consumer_lags, lags_for_scaling) =
            tasks.monitor_consumers(&catalog, &remote, &clock, metrics.consumers.clone());
        let pipes = self.pipes(metrics.pipes.clone(), &consumer_lags);
        tasks.spawn("pipe controller", pipes.run());
        tasks.monitor_queues(self, &catalog, &remote, metrics.queues.clone());
        let autoscaling_reports = Arc::new(StatusCache::default());
        let autoscaling = Autoscaling::new(
            (events.clone(), Arc::clone(&failures)),
            Arc::clone(&catalog),
            clock,
            self.prometheus()?,
            Arc::clone(&remote),
            Arc::clone(&autoscaling_reports),
            (Arc::clone(&pools.free_capacity), Arc::clone(&disks)),
            lags_for_scaling,
            metrics.autoscaling.clone(),
        );
        let interval = Duration::from_secs(options.autoscaling_interval);
        let scaling = autoscaling.run(interval, tasks.shutdown.clone());
        tasks.spawn("autoscaler", scaling);
        let streams = StreamController {
            recovery: RecoveryController::new(
                (client.clone(), self.name.clone()),
                Arc::clone(&catalog),
                Arc::clone(&remote),
                Arc::clone(&disks),
                events.clone(),
                Arc::clone(&failures),
            ),
            client,
            namespace: self.name.clone(),
            catalog: Arc::clone(&catalog),
            pods: remote,
            health: Arc::clone(&health),
            entropy,
            autoscaling_reports,
            consumer_lags,
            events,
            failures,
            apply_cache: ApplyCache::default(),
        };
        reconcile_streams_and_pools(&streams, &pools, &metrics).await;
        Ok(())
    }

    /// `None` in another namespace than the operator's.
    pub(crate) fn backup_args(&self) -> Option<&BackupArgs> {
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

    fn pipes(&self, count: IntGauge, lags: &Arc<ConsumerLagStatus>) -> PipeController {
        let operator = &self.process.options.namespace;
        PipeController {
            client: self.process.client.clone(),
            namespace: self.name.clone(),
            settings: self.settings.shard_pods(&self.name, operator),
            lags: Arc::clone(lags),
            count,
            apply_cache: ApplyCache::default(),
        }
    }

    /// The catalog of the namespace's streams, backed by its custom resources.
    fn catalog(&self, clock: Arc<dyn Clock>) -> anyhow::Result<KubernetesCatalog> {
        let place = CatalogConfig {
            namespace: self.name.clone(),
            role: Role::Operator,
            new_streams: NewStreamDefaults::default(),
        };
        // Quotas apply to API requests. The gateway has enforced them already.
        let client = self.process.client.clone();
        let limits = Limits::unlimited();
        let account = self.settings.account()?;
        Ok(KubernetesCatalog::new(
            client, place, clock, account, limits,
        ))
    }
}

/// Runs until dropped.
async fn reconcile_streams_and_pools(
    streams: &StreamController,
    pools: &PoolController,
    metrics: &NamespaceMetrics,
) {
    let catalog = &streams.catalog;
    let mut versions = catalog.subscribe();
    let mut faults = streams.health.subscribe();
    let mut pool_conditions = None;
    loop {
        versions.mark_unchanged();
        faults.mark_unchanged();
        let before = pool_conditions.as_ref();
        let changes = Box::pin(async {
            restore_shards(catalog, streams).await;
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
        let interval = if pools.is_rolling_out() {
            ROLLOUT_INTERVAL
        } else {
            RECONCILE_INTERVAL
        };
        tokio::select! {
            _ = timeout(interval, versions.changed()) => {}
            _ = faults.changed() => {}
        }
        sleep(DEBOUNCE).await;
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
async fn restore_shards(catalog: &KubernetesCatalog, streams: &StreamController) {
    let work = "restoring deleted Shard objects";
    let restored = match catalog.restore_shards().await {
        Ok(restored) => restored,
        Err(failure) => {
            warn!(%failure, "restore of shards failed, retrying");
            streams
                .failures
                .record(None, work, &failure, Instant::now());
            return;
        }
    };
    streams.failures.end(None, work);
    for Restored { stream, shards } in restored {
        let message = EventMessage {
            severity: Severity::Warning,
            reason: "ShardRestored".to_owned(),
            action: "Restore".to_owned(),
            text: format!(
                "restored {}, which was deleted although the stream needs it. The operator deletes a shard after its last \
                 record has expired, or with its DataStream",
                shards.join(", ")
            ),
        };
        if let Some(object) = catalog.object(&stream) {
            streams.events.emit(&object.object_ref(&()), message);
        }
    }
}

/// Emits an event on the `Reshard` object for each step of a reshard.
async fn watch_reshards(
    events: EventRecorder,
    catalog: Arc<KubernetesCatalog>,
    failures: Arc<Failures>,
) {
    let mut versions = catalog.subscribe();
    let mut reported = catalog.snapshot();
    while versions.changed().await.is_ok() {
        let current = catalog.snapshot();
        report_reshard_steps(&events, &catalog, &failures, &reported, &current);
        reported = current;
    }
}

fn report_reshard_steps(
    events: &EventRecorder,
    catalog: &KubernetesCatalog,
    failures: &Failures,
    reported: &Snapshot,
    current: &Snapshot,
) {
    for change in stream_changes(reported, current) {
        let (before, after) = match change {
            StreamChange::Created(after) => (None, after),
            StreamChange::Updated { before, after } => (Some(&**before), after),
            StreamChange::Deleted(_) => continue,
        };
        // Each step of a reshard fails until its new shards have pods. A reshard that advances is not failing.
        if before.is_some_and(|it| it.next_shard != after.next_shard) {
            failures.end(Some(after.name.as_str()), STREAM_TASKS);
        }
        for (reshard, message) in reshard_events(before, after) {
            if let Some(object) = catalog.reshard_reference_of(&after.name, reshard) {
                events.emit(&object, message);
            }
        }
    }
}
