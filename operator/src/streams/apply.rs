//! Creates streams and their pools, and writes their status.

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::RetainedShard;
use anabranch_crds::condition::{ConditionStatus, ConditionType, Reason, find, record};
use anabranch_crds::data_stream::{AutoscalingStatus, DataStreamStatus, StreamCounts, StreamPhase};
use anabranch_crds::{DataStream, ShardPool, Time, labels};
use anabranch_domain::catalog::{Stream, StreamStatus};
use anabranch_process::{Clock as _, SystemClock};
use anabranch_shard_api::{ShardLogs as _, ShardTarget};
use futures_util::stream::{self, StreamExt as _};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource as _, ResourceExt as _};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::adoption::{Adoption, LogPresence, adoption_message, check_adoption};
use super::moving::observe_move;
use super::observe::stream_health;
use super::own_pool::reopen_own_pool;
use super::plan::Decision;
use super::reconcile::{PlacementSpec, StreamController, pool};
use super::status::{ObservedHealth, conditions, has_unaccepted_loss, with_health, without_stream};
use crate::events::{EventMessage, Severity, condition_events};
use crate::health::HealthReport;
use crate::pools::Conditions;
use crate::recovery::Start;
use crate::resources::selector_text;

const CONCURRENT_REQUESTS: usize = 8;
/// A pod is unreachable if it does not answer within this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Creates the stream, or adopts the records that the volumes have of it. Returns the decision for the status.
pub(super) async fn create_or_adopt(
    streams: &StreamController,
    object: &DataStream,
) -> anyhow::Result<Decision> {
    let catalog = &streams.catalog;
    let name = object.name_any();
    let created = match streams.recovery.prepare(object, &pool(object)).await? {
        Start::Ready(created) => created,
        Start::Waiting(text) => return Ok(Decision::AwaitAdoption(text)),
        Start::NeedsOwnPool(size) => {
            reopen_own_pool(streams, object, size).await?;
            return Ok(Decision::AwaitAdoption(format!(
                "starting the pods of ShardPool {name}: their volumes may have records of this stream"
            )));
        }
        Start::Refused(text) => return Ok(Decision::CannotAdopt(text)),
    };
    let retained = catalog.retained_shards(&name)?;
    if retained.is_empty() {
        catalog.initialize_stream(&name, &*streams.entropy).await?;
        return Ok(Decision::Create);
    }
    let open = retained.iter().filter(|it| !it.shard.status.is_closed());
    let open: &BTreeSet<_> = &open.map(|it| it.shard.id).collect();
    let checks = retained.into_iter().map(|retained| async move {
        // The interrupted reshard creates the log of this child if it is missing.
        let shard = &retained.shard;
        if shard.opened_at.is_none() && shard.parents().any(|id| open.contains(&id)) {
            return (retained, LogPresence::Present);
        }
        let target = ShardTarget {
            stream: &retained.stream,
            shard: &retained.shard,
        };
        let answer = timeout(ANSWER_TIMEOUT, streams.pods.facts(target)).await;
        let presence = match answer {
            Ok(Ok(Some(_))) => LogPresence::Present,
            Ok(Ok(None)) => LogPresence::Missing,
            Ok(Err(_)) | Err(_) => LogPresence::Unknown,
        };
        (retained, presence)
    });
    let retained: Vec<_> = stream::iter(checks)
        .buffered(CONCURRENT_REQUESTS)
        .collect()
        .await;
    let stream = object.spec.stream_name.as_deref().unwrap_or(&name);
    match check_adoption(&name, stream, &retained) {
        Adoption::Waiting(text) => Ok(Decision::AwaitAdoption(text)),
        Adoption::Ready if !has_current_pods(streams, object, &retained).await? => {
            let text = "adopting the records of the deleted stream: waiting until Kubernetes has replaced its pods";
            Ok(Decision::AwaitAdoption(text.to_owned()))
        }
        Adoption::Refused(text) => Ok(Decision::CannotAdopt(text)),
        Adoption::Ready => {
            let shards = retained.iter().map(|(it, _)| it.shard.uid).collect();
            match catalog.adopt(&name, &shards, created).await {
                Ok(()) => {
                    let message = EventMessage {
                        severity: Severity::Normal,
                        reason: "Adopted".to_owned(),
                        action: "Adopt".to_owned(),
                        text: adoption_message(&retained),
                    };
                    streams.events.emit(&object.object_ref(&()), message);
                    Ok(Decision::None)
                }
                Err(failure) => Ok(Decision::AwaitAdoption(failure.to_string())),
            }
        }
    }
}

/// Whether the pods with the shards belong to the current objects. Otherwise Kubernetes is about to remove them, because their
/// stream was deleted a moment ago.
async fn has_current_pods(
    streams: &StreamController,
    object: &DataStream,
    retained: &[(RetainedShard, LogPresence)],
) -> anyhow::Result<bool> {
    let client = &streams.client;
    let namespace = &streams.namespace;
    let pools = kube::Api::<ShardPool>::namespaced(client.clone(), namespace);
    let sets = kube::Api::<StatefulSet>::namespaced(client.clone(), namespace);
    let pods = kube::Api::<Pod>::namespaced(client.clone(), namespace);
    let replicas = retained.iter().flat_map(|(it, _)| &it.shard.replicas);
    let mut checked_sets = BTreeSet::new();
    for replica in replicas.collect::<BTreeSet<_>>() {
        let (Some(pod), Some(set)) = (
            pods.get_metadata_opt(replica.as_str()).await?,
            sets.get_metadata_opt(replica.stateful_set()).await?,
        ) else {
            return Ok(false);
        };
        if !is_owned(&pod.metadata, &set.metadata) {
            return Ok(false);
        }
        if !checked_sets.insert(replica.stateful_set()) {
            continue;
        }
        let Some(name) = set.labels().get(labels::POOL) else {
            return Ok(false);
        };
        let is_current = pools.get_metadata_opt(name).await?.is_some_and(|pool| {
            // A pool without an owner stays, also if it is the stream's own.
            let is_own = *name == object.name_any() && !pool.owner_references().is_empty();
            (!is_own || is_owned(&pool.metadata, &object.metadata))
                && is_owned(&set.metadata, &pool.metadata)
        });
        if !is_current {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether `object` belongs to `owner` and will stay.
fn is_owned(object: &ObjectMeta, owner: &ObjectMeta) -> bool {
    let mut owners = object.owner_references.iter().flatten();
    object.deletion_timestamp.is_none() && owners.any(|it| Some(&it.uid) == owner.uid.as_ref())
}

/// `generation` is that of the spec that `decision` and `pools` follow from.
pub(super) async fn write_status(
    streams: &StreamController,
    (name, generation): (&str, Option<i64>),
    decision: &Decision,
    pools: Option<&Conditions>,
) -> anyhow::Result<()> {
    // The reconcile may have changed the object, and may have taken long. So the status is based on the current state.
    let (Some(object), Some(report)) = (&streams.catalog.object(name), streams.health.latest())
    else {
        return Ok(());
    };
    // `kubectl wait` would take the conditions for those of the newer spec.
    if object.metadata.generation != generation {
        return Ok(());
    }
    let stream = streams.catalog.stream_of(name);
    let mut health = observed_health(streams, object, stream.as_deref(), pools, &report);
    let desired = PlacementSpec::of(object);
    let no_pools = Conditions::new();
    let moving = stream.as_ref().and_then(|stream| {
        let voters = streams.catalog.reported_voters(&stream.name);
        let is_unreachable = |pod: &_| report.unreachable.contains(pod);
        observe_move(
            stream,
            &voters,
            &desired,
            pools.unwrap_or(&no_pools),
            is_unreachable,
        )
    });
    let pool = match moving {
        Some(moving) => {
            health.moves = Some(moving.progress);
            moving.from.or_else(|| object.status.as_ref()?.pool.clone())
        }
        None => None,
    };
    let pool = pool.unwrap_or(desired.pool);
    patch_status(streams, object, stream.as_deref(), decision, &health, pool).await
}

/// Writes only the conditions that follow from the health of the shards. Waits for no other write.
pub(super) async fn write_health(
    streams: &StreamController,
    name: &str,
    pools: Option<&Conditions>,
) -> anyhow::Result<()> {
    let catalog = &streams.catalog;
    let (Some(object), Some(report)) = (catalog.object(name), streams.health.latest()) else {
        return Ok(());
    };
    let stream = catalog.stream_of(name);
    let health = observed_health(streams, &object, stream.as_deref(), pools, &report);
    let previous = object.status.as_ref();
    let previous = previous.map_or(&[][..], |status| &status.conditions);
    let now = Time::from_millis(SystemClock.now().as_millis())?;
    let conditions = match &stream {
        Some(stream) => with_health(previous, stream, &health, now),
        None => without_stream(&object, previous, now),
    };
    if conditions != previous && catalog.write_conditions(&object, &conditions).await? {
        for message in condition_events(previous, &conditions) {
            streams.events.emit(&object.object_ref(&()), message);
        }
    }
    Ok(())
}

fn observed_health(
    streams: &StreamController,
    object: &DataStream,
    stream: Option<&Stream>,
    pools: Option<&Conditions>,
    report: &HealthReport,
) -> ObservedHealth {
    let factor = object.spec.replication.factor;
    let health = stream.map(|it| stream_health(it, factor, report));
    let mut health = health.unwrap_or_default();
    let backup = streams.catalog.backup().zip(stream);
    let before = object.status.as_ref().map_or(&[][..], |it| &it.conditions);
    health.has_unaccepted_loss =
        backup.is_some_and(|(it, stream)| has_unaccepted_loss(&it.status, stream.uid, before));
    let of_pool = pools.and_then(|all| all.get(&pool(object)));
    let problem = of_pool.and_then(|it| find(it, ConditionType::Degraded));
    health.pool_problem = problem
        // The stream reports its own shards, and not those of its neighbours.
        .filter(|it| it.status == ConditionStatus::True && it.reason != Reason::UnderReplicated)
        .map(|it| {
            (
                it.reason,
                format!("ShardPool {}: {}", pool(object), it.message),
            )
        });
    let moves = of_pool.and_then(|it| find(it, ConditionType::Progressing));
    let moves = moves.filter(|it| {
        it.status == ConditionStatus::True
            && it.reason == Reason::MovingReplicas
            && object.spec.pool.is_none()
    });
    health.moves = moves.map(|it| it.message.clone());
    health
}

const AUTOSCALER_CONDITIONS: [ConditionType; 3] = [
    ConditionType::ScalingLimited,
    ConditionType::MetricsAvailable,
    ConditionType::HotKey,
];

/// `pool` is the one that a moving stream leaves.
async fn patch_status(
    streams: &StreamController,
    object: &DataStream,
    stream: Option<&Stream>,
    decision: &Decision,
    health: &ObservedHealth,
    pool: String,
) -> anyhow::Result<()> {
    let now = Time::from_millis(SystemClock.now().as_millis())?;
    let mut conditions = conditions(object, stream, decision, health, now);
    let report = streams.autoscaling_reports.read(&object.name_any());
    let is_autoscaling_off = report.as_ref().is_some_and(|it| it.status.is_none());
    if is_autoscaling_off {
        conditions.retain(|it| !AUTOSCALER_CONDITIONS.contains(&it.kind));
    }
    let report = report.unwrap_or_default();
    for update in report.conditions {
        record(&mut conditions, update, object.metadata.generation, now);
    }
    streams.recovery.amend(object, &mut conditions, now);
    let backup = streams.catalog.backup();
    let created = stream.map(|it| it.created);
    let at = (object.metadata.generation, now);
    crate::backup::amend(&mut conditions, backup.as_deref(), created, at);
    let previous = object.status.clone().unwrap_or_default();
    let mut status = json!({});
    if streams.recovery.ends_empty_start(object) {
        status["startedEmpty"] = Value::Null;
    }
    if let Some((phase, shards)) = stream.and_then(|it| missed_summary(it, &previous)) {
        (status["phase"], status["shards"]) = (json!(phase), json!(shards));
    }
    if conditions != previous.conditions {
        status["conditions"] = json!(conditions);
    }
    if previous.observed_generation != object.metadata.generation {
        status["observedGeneration"] = json!(object.metadata.generation);
    }
    if previous.pool.as_ref() != Some(&pool) {
        status["pool"] = json!(pool);
        status["selector"] = json!(selector_text(&pool));
    }
    if previous.durability != object.spec.durability {
        status["durability"] = json!(object.spec.durability);
    }
    if let Some(current) = report
        .status
        .filter(|current| Some(current) != previous.autoscaling.as_ref())
    {
        status["autoscaling"] = autoscaling_patch(&current);
    } else if is_autoscaling_off && previous.autoscaling.is_some() {
        status["autoscaling"] = Value::Null;
    }
    let consumer_lag = stream.and_then(|stream| streams.consumer_lags.of(&stream.name));
    if consumer_lag != previous.consumer_lag {
        status["consumerLag"] = json!(consumer_lag);
    }
    let applied = match decision {
        Decision::Create => object.spec.shards,
        Decision::RecordShardCount(shards) | Decision::Reshard(shards) => Some(*shards),
        _ => None,
    };
    if applied.is_some() && applied != previous.applied_shards {
        status["appliedShards"] = json!(applied);
    }
    if status.as_object().is_some_and(|fields| !fields.is_empty()) {
        streams.catalog.write_status(object, status).await?;
        let reference = object.object_ref(&());
        for message in condition_events(&previous.conditions, &conditions) {
            streams.events.emit(&reference, message);
        }
    }
    Ok(())
}

/// The phase and the numbers of shards, if `status` has others. They are the last write of a change of the catalog, which a
/// conflict or a restart can lose: the change is complete without it, and is not repeated.
fn missed_summary(
    stream: &Stream,
    status: &DataStreamStatus,
) -> Option<(StreamPhase, StreamCounts)> {
    let phase = match stream.status {
        StreamStatus::Active => StreamPhase::Active,
        StreamStatus::Updating => StreamPhase::Updating,
        StreamStatus::Creating | StreamStatus::Deleting => return None,
    };
    let closed = stream.shards.values().filter(|it| it.status.is_closed());
    let shards = StreamCounts {
        open: stream.open_shard_count(),
        closed: u32::try_from(closed.count()).unwrap_or(u32::MAX),
    };
    // The catalog reads `Creating` from the status, so only its own change ends that phase.
    let is_missed =
        status.phase != StreamPhase::Creating && (status.phase, status.shards) != (phase, shards);
    is_missed.then_some((phase, shards))
}

/// `status.autoscaling` as a merge patch that removes absent fields.
fn autoscaling_patch(status: &AutoscalingStatus) -> Value {
    let mut patch = json!({
        "load": null, "throttled": null, "lastDecision": null, "lastDecisionAt": null, "holding": null,
        "nextMergeAt": null, "activeWindow": null, "nextWindow": null, "memory": null,
    });
    if let (Some(fields), Value::Object(present)) = (patch.as_object_mut(), json!(status)) {
        fields.extend(present);
    }
    patch
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::fixture::Observer;

    #[test]
    fn a_status_that_missed_the_end_of_a_reshard_is_corrected() {
        let observer = Observer::new();
        let missed = |phase, open| {
            let status = DataStreamStatus {
                phase,
                shards: StreamCounts { open, closed: 0 },
                ..DataStreamStatus::default()
            };
            missed_summary(observer.stream(), &status).map(|(phase, shards)| (phase, shards.open))
        };
        assert_eq!(
            missed(StreamPhase::Updating, 2),
            Some((StreamPhase::Active, 1))
        );
        assert_eq!(missed(StreamPhase::Active, 1), None);
        assert_eq!(missed(StreamPhase::Creating, 0), None);
    }
}
