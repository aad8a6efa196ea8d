//! Reconciles all `DataStream`s: creates their pools and streams, and writes their status.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::{KubernetesCatalog, with_causes};
use anabranch_crds::DataStream;
use anabranch_crds::condition::{ConditionType, Reason, find};
use anabranch_domain::catalog::ScaleStream;
use anabranch_process::Entropy;
use anabranch_shard_api::RemoteShards;
use futures_util::stream::{self, StreamExt as _};
use kube::ResourceExt as _;
use serde_json::json;
use tracing::{info, warn};

use super::apply::{create_or_adopt, write_health, write_status};
use super::encryption::note_encryption;
use super::internal_state::{follow_factor, highest_factor};
use super::own_pool::{Refusal, apply_own_pool};
use super::plan::{Decision, decide};
use super::reconciled::write_reconciled;
use crate::apply_cache::ApplyCache;
use crate::autoscaling::StatusCache;
use crate::consumers::ConsumerLagStatus;
use crate::events::{EventRecorder, refused_reshard_event};
use crate::failures::Failures;
use crate::health::HealthMonitor;
use crate::pools::Conditions;
use crate::recovery::RecoveryController;
use crate::removal::restore_finalizer;

const CONCURRENT_STREAMS: usize = 8;

pub struct StreamController {
    pub client: kube::Client,
    pub namespace: String,
    pub catalog: Arc<KubernetesCatalog>,
    pub pods: Arc<RemoteShards>,
    pub health: Arc<HealthMonitor>,
    /// Source of UIDs.
    pub entropy: Arc<dyn Entropy>,
    /// Conditions and `status.autoscaling` from the autoscaler.
    pub autoscaling_reports: Arc<StatusCache>,
    /// `status.consumerLag`.
    pub consumer_lags: Arc<ConsumerLagStatus>,
    pub recovery: RecoveryController,
    pub events: EventRecorder,
    pub failures: Arc<Failures>,
    pub apply_cache: ApplyCache,
}

impl StreamController {
    /// Updates the conditions of all streams that follow from the health of their shards.
    pub async fn write_health(&self, pools: Option<&Conditions>) {
        let objects = self.catalog.data_streams();
        let names: Vec<_> = objects.iter().map(DataStream::name_any).collect();
        self.write_health_of(&names, pools).await;
    }

    async fn write_health_of(&self, names: &[String], pools: Option<&Conditions>) {
        let writes = names.iter().map(|name| async move {
            if let Err(failure) = write_health(self, name, pools).await {
                warn!(stream = name, %failure, "status of stream not written, retrying");
            }
        });
        let writes = stream::iter(writes.collect::<Vec<_>>());
        writes.buffer_unordered(CONCURRENT_STREAMS).count().await;
    }
}

/// Where the shards of a stream are placed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacementSpec {
    /// Name of the `ShardPool`.
    pub pool: String,
    /// Replication factor.
    pub factor: u32,
}

impl PlacementSpec {
    pub fn of(object: &DataStream) -> Self {
        Self {
            pool: pool(object),
            factor: object.spec.replication.factor,
        }
    }
}

/// The result of one reconcile, for the status.
pub struct ReconciledStreams {
    /// By stream name.
    pub placements: BTreeMap<String, PlacementSpec>,
    decisions: Vec<(String, Decision)>,
    /// The generation of each object when it was reconciled.
    generations: BTreeMap<String, Option<i64>>,
    /// The errors of the objects without a decision.
    errors: Vec<(String, String)>,
}

/// Reconciles all streams. `pools` has the conditions of all pools from the last reconcile, or `None` if they could not
/// be listed.
pub async fn reconcile(
    streams: &StreamController,
    pools: Option<&Conditions>,
) -> ReconciledStreams {
    streams.recovery.reconcile().await;
    let objects = streams.catalog.data_streams();
    let pending = streams.catalog.pending_reshards();
    let start = Instant::now();
    let starting = "starting a Reshard";
    for reshard in pending {
        match streams.catalog.accept_reshard(&reshard).await {
            Ok(None) => {}
            Ok(Some(refusal)) => {
                if let Some(object) = streams.catalog.reshard_reference(&reshard) {
                    streams
                        .events
                        .emit(&object, refused_reshard_event(&refusal));
                }
            }
            Err(failure) => {
                warn!(reshard, %failure, "reshard not started, retrying");
                let error = format!("{reshard}: {failure}");
                streams
                    .failures
                    .record(None, starting, &error, Instant::now());
            }
        }
    }
    streams.failures.end_round(starting, start);
    let named_pools = objects.iter().filter_map(|it| it.spec.pool.as_ref());
    let named_pools: BTreeSet<_> = named_pools.collect();
    let highest = highest_factor(objects.iter());
    let raising = "raising the replication factor";
    for object in &objects {
        if let Err(failure) = follow_factor(streams, object, highest).await {
            warn!(%failure, "replication factor of internal state not raised, retrying");
            let error = with_causes(&failure);
            let stream = object.spec.stream_name.as_deref();
            streams
                .failures
                .record(stream, raising, &error, Instant::now());
        }
    }
    streams.failures.end_round(raising, start);
    // Collected first: the future would not be `Send` with a closure inside the stream.
    let reconciles = objects.iter().map(|object| async {
        let name = object.name_any();
        let result = reconcile_stream(streams, object, pools, named_pools.contains(&name)).await;
        (name, result)
    });
    let reconciles: Vec<_> = reconciles.collect();
    let results = stream::iter(reconciles).buffer_unordered(CONCURRENT_STREAMS);
    let mut decisions = Vec::new();
    let mut errors = Vec::new();
    for (name, result) in results.collect::<Vec<_>>().await {
        match result {
            Ok(decision) => decisions.extend(decision.map(|decision| (name, decision))),
            Err(failure) => {
                warn!(stream = name, %failure, "reconcile of stream failed, retrying");
                errors.push((name, with_causes(failure.as_ref())));
            }
        }
    }
    let placements = objects.iter().map(|object| {
        let name = object.spec.stream_name.clone();
        (
            name.unwrap_or_else(|| object.name_any()),
            PlacementSpec::of(object),
        )
    });
    let generations = objects
        .iter()
        .map(|it| (it.name_any(), it.metadata.generation));
    ReconciledStreams {
        placements: placements.collect(),
        generations: generations.collect(),
        decisions,
        errors,
    }
}

/// Writes the status of all streams.
pub async fn write_statuses(
    streams: &StreamController,
    reconciled: ReconciledStreams,
    pools: Option<&Conditions>,
) {
    // The first report starts another reconcile.
    if streams.health.latest().is_none() {
        return;
    }
    let generations = &reconciled.generations;
    // A failed reconcile must not leave `Ready` as it was.
    let decided: BTreeSet<_> = reconciled.decisions.iter().map(|(name, _)| name).collect();
    let undecided = generations.keys().filter(|name| !decided.contains(name));
    let undecided: Vec<_> = undecided.cloned().collect();
    streams.write_health_of(&undecided, pools).await;
    let writes = reconciled
        .decisions
        .iter()
        .map(|(name, decision)| async move {
            let generation = generations.get(name).copied().flatten();
            let written = write_status(streams, (name, generation), decision, pools).await;
            let error = written.err().map(|failure| {
                warn!(stream = name, %failure, "status of stream not written, retrying");
                format!(
                    "writing the status failed: {}",
                    with_causes(failure.as_ref())
                )
            });
            (name, error)
        });
    let writes = stream::iter(writes.collect::<Vec<_>>());
    let written: Vec<_> = writes.buffer_unordered(CONCURRENT_STREAMS).collect().await;
    let decided = written
        .iter()
        .map(|(name, error)| (*name, error.as_deref()));
    let failed = reconciled.errors.iter();
    let failed = failed.map(|(name, error)| (name, Some(error.as_str())));
    let writes = decided.chain(failed).map(|(name, error)| async move {
        if let Err(failure) = write_reconciled(streams, name, error, pools).await {
            warn!(stream = name, %failure, "status of stream not written, retrying");
        }
    });
    let writes = stream::iter(writes.collect::<Vec<_>>());
    writes.buffer_unordered(CONCURRENT_STREAMS).count().await;
}

/// The pool is the one in the spec, or the stream's own, which has the name of the object.
pub(super) fn pool(object: &DataStream) -> String {
    object
        .spec
        .pool
        .clone()
        .unwrap_or_else(|| object.name_any())
}

fn current_pool(object: &DataStream) -> Option<&String> {
    object.status.as_ref()?.pool.as_ref()
}

/// `is_pool_shared` says that other streams name the pool with the name of this object.
async fn reconcile_stream(
    streams: &StreamController,
    object: &DataStream,
    pools: Option<&Conditions>,
    is_pool_shared: bool,
) -> anyhow::Result<Option<Decision>> {
    let name = object.name_any();
    let catalog = &streams.catalog;
    let stream = catalog.stream_of(&name);
    let mut decision = decide(object, catalog.owns_stream_name(&name), stream.as_deref());
    if object.spec.pool.is_none() && object.metadata.deletion_timestamp.is_none() {
        let exists = pools.is_some_and(|all| all.contains_key(&name));
        match apply_own_pool(streams, object, exists, is_pool_shared).await? {
            Some(Refusal::Rejected(text)) => {
                decision = Decision::InvalidSpec(format!("spec.podTemplate: {text}"));
            }
            // A stream that exists has its records in that pool, and goes on using it.
            Some(Refusal::NameTaken) if stream.is_none() => {
                decision = Decision::InvalidSpec(format!(
                    "ShardPool {name} was not created for this stream: create the DataStream with another name, or with pool: {name}"
                ));
            }
            Some(Refusal::NameTaken) if current_pool(object).is_some_and(|it| *it != name) => {
                decision = Decision::InvalidSpec(format!(
                    "ShardPool {name} was not created for this stream: set pool to the pool that the stream is to use"
                ));
            }
            Some(Refusal::NameTaken) | None => {}
        }
    }
    let api = kube::Api::namespaced(streams.client.clone(), &streams.namespace);
    restore_finalizer(&api, object).await?;
    note_encryption(&api, object).await?;
    if let (Decision::None, Some(pool), Some(all)) = (&decision, &object.spec.pool, pools)
        && !all.contains_key(pool)
    {
        decision = Decision::ReferenceNotFound(format!(
            "ShardPool {pool} does not exist: create it, or correct pool. The records stay on their volumes"
        ));
    }
    if let (Some(stream), Some(all)) = (stream.as_ref().filter(|it| it.is_serving()), pools)
        && !matches!(decision, Decision::InvalidSpec(_) | Decision::Release)
        && all.contains_key(&pool(object))
    {
        let is_paused = |pool: &str| {
            let reconciled = all
                .get(pool)
                .and_then(|it| find(it, ConditionType::Reconciled));
            reconciled.is_some_and(|it| it.reason == Reason::Paused)
        };
        catalog
            .assign_pool(&stream.name, &pool(object), is_paused)
            .await?;
    }
    if decision == Decision::Create {
        decision = match (&object.spec.pool, pools) {
            // The next reconcile knows whether the pool exists.
            (Some(_), None) => Decision::None,
            (Some(pool), Some(all)) if !all.contains_key(pool) => {
                Decision::ReferenceNotFound(format!(
                    "ShardPool {pool} does not exist: create it, or remove pool to give the stream its own pods"
                ))
            }
            _ => create_or_adopt(streams, object).await?,
        };
    }
    match &decision {
        Decision::Release => {
            catalog.remove_finalizer(&name).await?;
            info!(stream = name, "released stream");
            return Ok(None);
        }
        Decision::Reshard(target) => {
            // The status gets the new value later, and not at all if the spec changes first. The previous value must not
            // remain, or a return to it would count as applied.
            let unapplied = json!({ "appliedShards": null });
            if !catalog.try_write_status(object, unapplied).await? {
                return Ok(None);
            }
            if let Some(stream) = &stream {
                let change = ScaleStream {
                    stream: stream.name.clone(),
                    target: *target,
                    reason: format!("SpecChanged: spec.shards is {target}"),
                };
                catalog.commit(change.into()).await?;
                info!(
                    stream = name,
                    target, "resharding because spec.shards changed"
                );
            }
        }
        Decision::None
        | Decision::Create
        | Decision::RecordShardCount(_)
        | Decision::ReferenceNotFound(_)
        | Decision::AwaitAdoption(_)
        | Decision::CannotAdopt(_)
        | Decision::InvalidSpec(_)
        | Decision::DuplicateName => {}
    }
    catalog.delete_orphaned(&name).await?;
    Ok(Some(decision))
}
