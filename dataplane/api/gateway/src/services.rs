//! The dependencies of the operations. The composition root creates them once.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::pipes::LocalPipeCatalog;
use anabranch_catalog::{Catalog, StatusSource};
use anabranch_channels::Channels;
use anabranch_consumers::{ConsumerLag, LagCache, PositionCache, measure};
use anabranch_domain::Timestamp;
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::health::GatewayReport;
use anabranch_formats::Formats;
use anabranch_process::{Clock, Entropy};
use anabranch_queues::Queues;
use anabranch_shard_api::{KeyFile, ShardClient, StateClient};
use anabranch_status::GatewayView;
use anabranch_wire::{ApiError, ErrorKind};
use tokio::time::{Instant, sleep};

use crate::audit::RoutineChanges;
use crate::failed_puts::FailedPuts;
use crate::fanout::Subscriptions;
use crate::faults::Faults;
use crate::long_calls::LongCalls;
use crate::metrics::Metrics;
use crate::pipe_orders::PipeOrders;
use crate::request::call_limits::CallRates;
use crate::request::errors::tables_unavailable;
use crate::response_budget::ResponseBudget;
use crate::routing::InvocationIds;
use crate::size_limits::SizeLimits;
use crate::token_keys::TokenKeys;

/// How long a read of the tables waits for their next leader.
const ELECTION_WAIT: Duration = Duration::from_secs(2);
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Everything that an operation may use.
pub struct Services {
    /// Streams, shards and consumers. Its snapshots also contain the configured limits.
    pub catalog: Arc<dyn Catalog>,
    /// What the operator, the autoscaler and the backup report.
    pub status: Arc<dyn StatusSource>,
    /// The pipes of a single server. `None` in a cluster, where the admission policy has to see the author of a pipe.
    pub pipes: Option<Arc<LocalPipeCatalog>>,
    /// The schemas of streams. `None` in a simulation, which has no `ConfigMap`s.
    pub formats: Option<Formats>,
    /// `None` if the installation has turned channels off.
    pub channels: Option<Arc<Channels>>,
    /// The rules with which tests make calls fail. `None` unless a single server was started for that.
    pub faults: Option<Arc<Faults>>,
    /// The open `SubscribeToShard` streams of this process.
    pub subscriptions: Arc<Subscriptions>,
    /// Encrypts and decrypts shard iterators, page tokens and receipt handles.
    pub token_key: Arc<TokenKeys>,
    /// The keys for encryption at rest.
    pub keys: Arc<KeyFile>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub metrics: Metrics,
    /// Access to all shards, in this process or on shard pods.
    pub shards: Arc<dyn ShardClient>,
    /// Access to the state that internal streams replicate.
    pub states: Arc<dyn StateClient>,
    /// Delivers the records of queues.
    pub queues: Arc<Queues>,
    /// The lag of all consumers, for the console.
    pub lags: LagCache,
    pub pipe_orders: PipeOrders,
    /// The positions of all consumers, for the mirrors of other sites.
    pub positions: PositionCache,
    /// Whether clients can use the DynamoDB API.
    pub offers_tables: bool,
    /// Rate limits of control-plane calls.
    pub calls: CallRates,
    /// Keeps changes that workers repeat from flooding the audit log.
    pub routine_changes: RoutineChanges,
    pub long_calls: LongCalls,
    pub failed_puts: FailedPuts,
    /// Recognizes the retries of an SDK call.
    pub invocation_ids: InvocationIds,
    /// Limits the memory of responses that clients have not received yet.
    pub responses: ResponseBudget,
    pub size_limits: SizeLimits,
    /// How long a put waits for a reshard before it fails. Shorter than the timeout of every SDK.
    pub put_time_limit: Duration,
}

impl Services {
    /// Counts a request that this process has no room for, and returns its error.
    pub(crate) fn overloaded(&self, kind: ErrorKind, cause: &str) -> ApiError {
        let throttled = &self.metrics.requests.overload_throttled;
        throttled.with_label_values(&[cause]).inc();
        ApiError::new(kind, "Rate exceeded: the server is overloaded.")
    }

    /// The faults of this gateway, apart from those of its links.
    pub fn fault_report(&self, name: String) -> GatewayReport {
        GatewayReport {
            name,
            failing_shards: self.failed_puts.shards(),
            is_stale: GatewayView::of(&*self.status).is_stale(),
            ..GatewayReport::default()
        }
    }

    /// The newest committed version of the catalog.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.catalog.snapshot()
    }

    pub fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// How far each consumer is behind. At most a few seconds old.
    pub(crate) async fn lags(&self) -> Result<Arc<[ConsumerLag]>, ApiError> {
        let measured =
            async { measure(&self.snapshot(), &*self.shards, &*self.states, &*self.clock).await };
        let lags = self.lags.get(measured).await;
        lags.map_err(|error| tables_unavailable(&error))
    }

    /// Whether the shard of the lease tables has no majority.
    pub async fn are_tables_down(&self) -> bool {
        let snapshot = self.snapshot();
        let health = self.shards.health(&snapshot, self.now()).await;
        health.tables_if_down(&snapshot).is_some()
    }
}

/// Repeats `read` while the tables are unavailable, for as long as a change of their leader takes.
pub(crate) async fn outlast_election<T, F>(read: impl Fn() -> F) -> Result<T, ApiError>
where
    F: Future<Output = Result<T, ApiError>>,
{
    let deadline = Instant::now() + ELECTION_WAIT;
    loop {
        match read().await {
            Err(error)
                if error.kind == ErrorKind::ServiceUnavailable && Instant::now() < deadline => {}
            result => return result,
        }
        sleep(ELECTION_POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    /// Whether a read succeeds that fails with `kind` for `outage`, and how long it takes.
    async fn read_during(outage: Duration, kind: ErrorKind) -> Result<Duration, Duration> {
        let start = Instant::now();
        let read = || {
            let has_ended = start.elapsed() >= outage;
            let error = ApiError::new(kind, "no leader".to_owned());
            ready(has_ended.then_some(()).ok_or(error))
        };
        match outlast_election(read).await {
            Ok(()) => Ok(start.elapsed()),
            Err(_) => Err(start.elapsed()),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_of_the_tables_outlasts_an_election_but_not_an_outage() {
        let election = Duration::from_secs(1);
        let unavailable = ErrorKind::ServiceUnavailable;
        assert_eq!(read_during(election, unavailable).await, Ok(election));
        let outage = read_during(Duration::from_mins(1), unavailable).await;
        assert_eq!(outage, Err(ELECTION_WAIT));
        let invalid = read_during(election, ErrorKind::ValidationException).await;
        assert_eq!(invalid, Err(Duration::ZERO));
    }
}
