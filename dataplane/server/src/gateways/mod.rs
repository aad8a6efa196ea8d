//! Assembles the services behind the API, and runs their background tasks. A single server, a gateway pod and a simulated gateway
//! all start here. They differ in their [`Backend`].

mod authentication;
mod formats;
mod front_end;
mod series_gc;

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::pipes::LocalPipeCatalog;
use anabranch_catalog::{Catalog, HandoverCatalog, StatusSource};
use anabranch_channels::Channels;
use anabranch_consumers::{LagCache, PositionCache};
use anabranch_formats::Formats;
use anabranch_gateway::{
    CallRates, FailedPuts, Faults, InvocationIds, LongCalls, Metrics, ResponseBudget,
    RoutineChanges, Services, Subscriptions, TokenKeys, reseal_pipe_state, store_positions,
};
use anabranch_net::{RELOAD_INTERVAL, Source, WatchedFile};
use anabranch_process::{Clock, Entropy, Tasks};
use anabranch_queues::Queues;
use anabranch_shard_api::{
    KeyFile, RemoteLogs, RemoteShards, RemoteState, RemoteVolumes, ShardClient, ShardPods,
    StateClient,
};
use prometheus::Registry;

pub(crate) use authentication::{authenticator, web_identity};
pub(crate) use formats::{formats_of_cluster, formats_of_server};
pub(crate) use front_end::{admin_port, console, gateway, watch_certificate};

use crate::process::Process;

/// How long a put waits for a reshard. Longer than any reshard takes, and shorter than the read timeout of every SDK.
const PUT_TIME_LIMIT: Duration = Duration::from_secs(10);
const FAULT_REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// Where a gateway finds streams, records and replicated state: in its own process, or in a cluster.
pub struct Backend {
    pub catalog: Arc<dyn Catalog>,
    pub status: Arc<dyn StatusSource>,
    pub shards: Arc<dyn ShardClient>,
    pub states: Arc<dyn StateClient>,
}

impl Backend {
    /// The backend in a cluster. Starts the task with which the gateway completes a reshard that the operator has left half done.
    pub fn of_cluster(
        catalog: Arc<dyn Catalog>,
        status: Arc<dyn StatusSource>,
        pods: Arc<ShardPods>,
        shards: Arc<RemoteShards>,
        tasks: &Tasks,
    ) -> Self {
        let handovers = HandoverCatalog::new(
            catalog,
            Arc::clone(&status),
            Arc::new(RemoteLogs::new(Arc::clone(&pods))),
            Arc::new(RemoteVolumes::new(Arc::clone(&pods))),
        );
        tasks.spawn("handovers", Arc::clone(&handovers).run());
        Self {
            catalog: handovers,
            status,
            shards,
            states: Arc::new(RemoteState::new(pods)),
        }
    }
}

/// What the services are built from. [`Services`] describes the fields that it takes over unchanged.
pub struct ServiceParts {
    pub backend: Backend,
    pub pipes: Option<Arc<LocalPipeCatalog>>,
    pub formats: Option<Formats>,
    pub channels: Option<Arc<Channels>>,
    pub faults: Option<Arc<Faults>>,
    pub token_key: Arc<TokenKeys>,
    pub keys: Arc<KeyFile>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    /// The number of open `SubscribeToShard` streams.
    pub subscriptions_max: usize,
    /// The memory for `GetRecords` responses.
    pub response_bytes_max: usize,
    pub offers_tables: bool,
    pub calls: CallRates,
}

/// Builds the services and registers their metrics. Starts no task.
pub fn assemble(parts: ServiceParts, metrics: &Registry) -> anyhow::Result<Arc<Services>> {
    let backend = parts.backend;
    let queues = Queues::new(
        Arc::clone(&backend.catalog),
        Arc::clone(&backend.shards),
        Arc::clone(&backend.states),
        Arc::clone(&parts.clock),
        Arc::clone(&parts.entropy),
    );
    Ok(Arc::new(Services {
        catalog: backend.catalog,
        status: backend.status,
        shards: backend.shards,
        states: backend.states,
        queues,
        pipes: parts.pipes,
        formats: parts.formats,
        channels: parts.channels,
        faults: parts.faults,
        token_key: parts.token_key,
        keys: parts.keys,
        clock: parts.clock,
        entropy: parts.entropy,
        metrics: Metrics::register(metrics)?,
        subscriptions: Subscriptions::new(parts.subscriptions_max),
        responses: ResponseBudget::new(parts.response_bytes_max),
        size_limits: anabranch_gateway::SizeLimits::default(),
        offers_tables: parts.offers_tables,
        calls: parts.calls,
        lags: LagCache::default(),
        pipe_orders: anabranch_gateway::PipeOrders::default(),
        positions: PositionCache::default(),
        failed_puts: FailedPuts::default(),
        invocation_ids: InvocationIds::default(),
        long_calls: LongCalls::default(),
        routine_changes: RoutineChanges::default(),
        put_time_limit: PUT_TIME_LIMIT,
    }))
}

/// Starts the tasks that open new queues, remove the metrics of deleted streams, bound the sizes of streams, and end stalled
/// responses and the subscriptions at a stop.
pub fn follow_catalog(services: &Arc<Services>, process: &Process) {
    let removing =
        series_gc::remove_deleted_series(Arc::clone(services), process.background.stop_token());
    process.background.spawn("metric cleanup", removing);

    let enforcing = anabranch_gateway::enforce_size_limits(Arc::clone(services));
    process.background.spawn("size limits", enforcing);

    let ending = Arc::clone(services);
    let ending = async move { ending.responses.end_stalled().await };
    process.background.spawn("stalled responses", ending);

    let opening = Arc::clone(&services.queues).run(process.requests.stop_token());
    process.requests.spawn_graceful("queue opening", opening);

    let ending = Arc::clone(&services.subscriptions).end_at(process.requests.stop_token());
    process
        .requests
        .spawn_graceful("subscription ending", ending);
}

/// Starts the tasks that write to the replicated state of tables: the positions of fan-out consumers, and the state of pipes
/// after a change of keys.
pub fn maintain_state(services: &Arc<Services>, tasks: &Tasks) {
    let storing = store_positions(Arc::clone(services), tasks.stop_token());
    tasks.spawn_graceful("fan-out positions", storing);

    let resealing = reseal_pipe_state(Arc::clone(services), tasks.stop_token());
    tasks.spawn("pipe state encryption", resealing);
}

/// The name of this gateway's pod, which container runtimes use as its host name.
pub(crate) fn own_name() -> String {
    std::env::var("HOSTNAME").unwrap_or_else(|_| format!("process-{}", std::process::id()))
}

/// Makes the faults of this gateway known to the other gateways and the operator. Runs until dropped.
pub(crate) async fn report_faults(services: Arc<Services>) {
    loop {
        let report = services.fault_report(own_name());
        services.shards.report_faults(report).await;
        tokio::time::sleep(FAULT_REPORT_INTERVAL).await;
    }
}

/// Reads a file, and starts the task that reloads it when it changes.
fn watch_file<S: Source>(source: S, tasks: &Tasks) -> anyhow::Result<Arc<WatchedFile<S>>> {
    let file = Arc::new(WatchedFile::open(source)?);
    tasks.spawn("file reload", Arc::clone(&file).follow(RELOAD_INTERVAL));
    Ok(file)
}
