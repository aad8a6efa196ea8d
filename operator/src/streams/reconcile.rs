//! Reconciles all `DataStream`s: creates their pools and streams, and writes their status.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::with_causes;
use anabranch_crds::DataStream;
use anabranch_crds::condition::{ConditionType, Reason, find};
use anabranch_domain::catalog::ScaleStream;
use futures_util::stream::{self, StreamExt as _};
use kube::ResourceExt as _;
use serde_json::json;
use tracing::{info, instrument, warn};

use super::apply::{create_or_adopt, withdraw_unwanted_reshard, write_health, write_status};
use super::controller::StreamController;
use super::encryption::note_encryption;
use super::internal_state::{follow_factor, highest_factor};
use super::own_pool::{PoolUse, Refusal, apply_own_pool};
use super::placement::{PlacementSpec, desired_pool};
use super::plan::{Decision, decide};
use super::reconciled::write_reconciled;
use crate::context::Context;
use crate::events::refused_reshard_event;
use crate::pools::Conditions;
use crate::removal::restore_finalizer;

/// These name the work in the text of a failure.
const STARTING_RESHARD: &str = "starting a Reshard";
const RAISING_FACTOR: &str = "raising the replication factor";

const CONCURRENT_STREAMS: usize = 8;

impl StreamController {
    /// Updates the conditions of all streams that follow from the health of their shards.
    pub async fn write_health(&self, pools: Option<&Conditions>) {
        let objects = self.context.catalog.data_streams();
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

/// The result of one reconcile, for the status.
pub struct ReconciledStreams {
    /// The placement that each stream asks for, by stream name.
    pub placements: BTreeMap<String, PlacementSpec>,
    /// The decision for each object, with its name.
    decisions: Vec<(String, Decision)>,
    /// The generation of each object when it was reconciled.
    generations: BTreeMap<String, Option<i64>>,
    /// The error of each object whose reconcile has failed, with its name.
    errors: Vec<(String, String)>,
}

/// Reconciles all streams. `pools` has the conditions of all pools from the last reconcile, or `None` if they could not
/// be listed.
pub async fn reconcile(
    streams: &StreamController,
    pools: Option<&Conditions>,
) -> ReconciledStreams {
    streams.recovery.reconcile().await;
    let objects = streams.context.catalog.data_streams();
    let pending = streams.context.catalog.reshards().pending_reshards();
    let start = Instant::now();
    start_reshards(&streams.context, pending, start).await;
    if let Err(failure) = streams.context.catalog.readiness().report().await {
        warn!(%failure, "status of reshard or consumer not written, retrying");
    }
    raise_internal_factors(streams, &objects, start).await;

    let named_pools: BTreeSet<_> = objects
        .iter()
        .filter_map(|object| object.spec.pool.as_ref())
        .collect();
    // Collected first: the future would not be `Send` with a closure inside the stream.
    let reconciles: Vec<_> = objects
        .iter()
        .map(|object| async {
            let name = object.name_any();
            let own_pool_use = if named_pools.contains(&name) {
                PoolUse::Shared
            } else {
                PoolUse::Exclusive
            };
            let result = reconcile_stream(streams, object, pools, own_pool_use).await;
            (name, result)
        })
        .collect();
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
        .map(|object| (object.name_any(), object.metadata.generation));
    ReconciledStreams {
        placements: placements.collect(),
        generations: generations.collect(),
        decisions,
        errors,
    }
}

/// Accepts or rejects each of the `pending` `Reshard` objects. `start` is the start of the reconcile.
async fn start_reshards(context: &Context, pending: Vec<String>, start: Instant) {
    for reshard in pending {
        match context.catalog.reshards().accept_reshard(&reshard).await {
            Ok(None) => {}
            Ok(Some(refusal)) => {
                if let Some(object) = context.catalog.reshards().reshard_reference(&reshard) {
                    context
                        .events
                        .emit(&object, refused_reshard_event(&refusal));
                }
            }
            Err(failure) => {
                warn!(reshard, %failure, "reshard not started, retrying");
                let error = format!("{reshard}: {failure}");
                context
                    .failures
                    .record(None, STARTING_RESHARD, &error, Instant::now());
            }
        }
    }
    context.failures.end_round(STARTING_RESHARD, start);
}

/// Gives the internal streams the highest replication factor in use. `start` is the start of the reconcile.
async fn raise_internal_factors(
    streams: &StreamController,
    objects: &[DataStream],
    start: Instant,
) {
    let failures = &streams.context.failures;
    let highest = highest_factor(objects.iter());
    for object in objects {
        if let Err(failure) = follow_factor(streams, object, highest).await {
            warn!(%failure, "replication factor of internal state not raised, retrying");
            let stream = object.spec.stream_name.as_deref();
            failures.record(
                stream,
                RAISING_FACTOR,
                &with_causes(&failure),
                Instant::now(),
            );
        }
    }
    failures.end_round(RAISING_FACTOR, start);
}

/// Writes the status of all streams.
pub async fn write_statuses(
    streams: &StreamController,
    reconciled: ReconciledStreams,
    pools: Option<&Conditions>,
) {
    // The first report starts another reconcile.
    if streams.context.health.latest().is_none() {
        return;
    }

    let generations = &reconciled.generations;
    // A failed reconcile must not leave `Ready` as it was.
    let decided: BTreeSet<_> = reconciled.decisions.iter().map(|(name, _)| name).collect();
    let undecided: Vec<_> = generations
        .keys()
        .filter(|name| !decided.contains(name))
        .cloned()
        .collect();
    streams.write_health_of(&undecided, pools).await;

    let writes = reconciled
        .decisions
        .iter()
        .map(|(name, decision)| async move {
            let generation = generations.get(name).copied().flatten();
            let written = write_status(streams, name, generation, decision, pools).await;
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

    // The condition `Reconciled` comes last, because it also shows a failed write of the status.
    let decided = written
        .iter()
        .map(|(name, error)| (*name, error.as_deref()));
    let failed = reconciled
        .errors
        .iter()
        .map(|(name, error)| (name, Some(error.as_str())));
    let writes = decided.chain(failed).map(|(name, error)| async move {
        if let Err(failure) = write_reconciled(streams, name, error, pools).await {
            warn!(stream = name, %failure, "status of stream not written, retrying");
        }
    });
    let writes = stream::iter(writes.collect::<Vec<_>>());
    writes.buffer_unordered(CONCURRENT_STREAMS).count().await;
}

/// The pool that has the stream's replicas now.
fn current_pool(object: &DataStream) -> Option<&String> {
    object.status.as_ref()?.pool.as_ref()
}

fn is_pool_paused(pools: &Conditions, pool: &str) -> bool {
    let reconciled = pools
        .get(pool)
        .and_then(|conditions| find(conditions, ConditionType::Reconciled));
    reconciled.is_some_and(|condition| condition.reason == Reason::Paused)
}

/// Takes the next step for one object. Returns `None` if no status is to be written for the decision.
#[instrument(skip_all, fields(namespace = streams.context.namespace, stream = object.name_any()))]
async fn reconcile_stream(
    streams: &StreamController,
    object: &DataStream,
    pools: Option<&Conditions>,
    own_pool_use: PoolUse,
) -> anyhow::Result<Option<Decision>> {
    let name = object.name_any();
    let catalog = &streams.context.catalog;
    let stream = catalog.stream_of(&name);
    let mut decision = decide(object, catalog.owns_stream_name(&name), stream.as_deref());
    if object.spec.pool.is_none() && object.metadata.deletion_timestamp.is_none() {
        let exists = pools.is_some_and(|all| all.contains_key(&name));
        match apply_own_pool(streams, object, exists, own_pool_use).await? {
            Some(Refusal::Rejected(text)) => {
                decision = Decision::InvalidSpec(format!("spec.podTemplate: {text}"));
            }
            // Only a new stream is rejected here. An existing one has its records in that pool, and keeps using it.
            Some(Refusal::NameTaken) if stream.is_none() => {
                decision = Decision::InvalidSpec(format!(
                    "ShardPool {name} was not created for this stream: create the DataStream with another name, or with pool: {name}"
                ));
            }
            Some(Refusal::NameTaken) if current_pool(object).is_some_and(|pool| *pool != name) => {
                decision = Decision::InvalidSpec(format!(
                    "ShardPool {name} was not created for this stream: set pool to the pool that the stream is to use"
                ));
            }
            Some(Refusal::NameTaken) | None => {}
        }
    }

    let api = streams.context.api();
    restore_finalizer(&api, object).await?;
    note_encryption(&api, object).await?;
    catalog.streams().correct_deletion_policy(object).await?;
    withdraw_unwanted_reshard(streams, &name).await?;
    if let (Decision::None, Some(pool), Some(all)) = (&decision, &object.spec.pool, pools)
        && !all.contains_key(pool)
    {
        decision = Decision::ReferenceNotFound(format!(
            "ShardPool {pool} does not exist: create it, or correct pool. The records stay on their volumes"
        ));
    }

    // Assigning the shards to the desired pool starts a move, if they are in another pool.
    if let (Some(stream), Some(all)) = (stream.as_ref().filter(|stream| stream.is_serving()), pools)
        && !matches!(decision, Decision::InvalidSpec(_) | Decision::Release)
        && all.contains_key(&desired_pool(object))
    {
        let is_paused = |pool: &str| is_pool_paused(all, pool);
        catalog
            .replicas()
            .assign_pool(&stream.name, &desired_pool(object), is_paused)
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
            catalog.recovery().retain_settings(object).await?;
            catalog.streams().remove_finalizer(&name).await?;
            info!(stream = name, "released stream");
            return Ok(None);
        }
        Decision::Reshard(target) => {
            // The status gets the new value later, and not at all if the spec changes first. The previous value must not
            // remain, or a return to it would count as applied.
            let unapplied = json!({ "appliedShards": null });
            if !catalog
                .streams()
                .try_write_status(object, unapplied)
                .await?
            {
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
    catalog.streams().delete_orphaned(&name).await?;
    Ok(Some(decision))
}
