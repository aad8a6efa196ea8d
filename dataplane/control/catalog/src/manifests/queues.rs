//! Creates the missing queues of the manifests, and updates existing ones.

use anabranch_crds::{DesiredQueue, DesiredStart};
use anabranch_domain::catalog::{
    Change, CreateQueue, DeadLetters, Queue, QueueAttributes, QueueStart, Resource, Snapshot,
    UpdateQueue,
};
use anabranch_domain::{QueueId, QueueName, QueueScope, QueueUid, Timestamp};
use tracing::info;

use super::apply::{Applier, ApplyError, check_tags_and_policy};
use super::plan::{policy_change, tag_changes};

/// The queue that a manifest describes. `None` if its name is invalid.
pub fn queue_of(
    desired: &DesiredQueue,
    uid: QueueUid,
    scope: QueueScope,
    created: Timestamp,
) -> Option<Queue> {
    let name: QueueName = desired.queue_name.parse().ok()?;
    let id = desired.queue_id.map(QueueId::from_bits);
    Some(Queue {
        id: id.unwrap_or_else(|| QueueId::of_name(&name)),
        name,
        uid,
        scope,
        continues_earlier: false,
        created,
        start: match desired.start {
            DesiredStart::Latest => QueueStart::Latest,
            DesiredStart::TrimHorizon => QueueStart::TrimHorizon,
            DesiredStart::AtTimestamp(time) => {
                QueueStart::AtTimestamp(Timestamp::from_millis(time.as_millis()))
            }
        },
        attributes: QueueAttributes {
            visibility_timeout_secs: desired.visibility_timeout_secs,
            max_receive_count: desired.max_receive_count,
        },
        tags: desired.tags.clone(),
        resource_policy: desired.resource_policy.clone(),
    })
}

/// Applies one manifest after the other. Call it after those of the streams.
pub async fn apply_queues(
    applier: &Applier<'_>,
    desired_queues: &[DesiredQueue],
) -> Result<(), ApplyError> {
    for desired in desired_queues {
        let queue = &desired.queue_name;
        let uid = QueueUid::from_bits(applier.entropy.random_u128());
        let planned = changes(desired, &applier.catalog.snapshot(), uid).map_err(|reason| {
            ApplyError::InvalidQueue {
                queue: queue.clone(),
                reason,
            }
        })?;
        for change in planned {
            info!(queue, change = ?change, "applying a change of the manifest");
            let committed = applier.catalog.commit(change).await;
            committed.map_err(|source| ApplyError::Queue {
                queue: queue.clone(),
                source,
            })?;
        }
    }
    Ok(())
}

/// The changes that the catalog needs. A new queue gets `uid`. Pure.
pub(super) fn changes(
    desired: &DesiredQueue,
    snapshot: &Snapshot,
    uid: QueueUid,
) -> Result<Vec<Change>, String> {
    check_tags_and_policy(&desired.tags, desired.resource_policy.as_deref())?;
    // The catalog sets the scope and the time.
    let wanted = queue_of(
        desired,
        uid,
        QueueScope::from_bits(0),
        Timestamp::from_secs(0),
    )
    .ok_or("spec.queueName is not a valid queue name")?;
    let stream = snapshot
        .stream(&desired.stream)
        .filter(|stream| !stream.name.is_internal())
        .ok_or_else(|| {
            let stream = &desired.stream;
            format!("spec.stream: there is no stream {stream}: add its DataStream to the manifests")
        })?;
    let Some((known_stream, known)) = snapshot
        .queues()
        .find(|(_, queue)| queue.name == wanted.name)
    else {
        if let Some((_, other)) = snapshot.queue(wanted.id) {
            return Err(format!(
                "spec.queueId: the queue {} has this ID: set another one",
                other.name
            ));
        }
        let policy = policy_change(Resource::Queue(wanted.id), wanted.resource_policy, None);
        let create = CreateQueue {
            stream: stream.name.clone(),
            name: wanted.name,
            id: wanted.id,
            uid,
            start: wanted.start,
            attributes: wanted.attributes,
            tags: wanted.tags,
        };
        return Ok([create.into()].into_iter().chain(policy).collect());
    };
    let immutable = |field: &str, value: String| {
        Err(format!(
            "spec.{field} is immutable, and the queue has {value}: undo the change, or first delete the queue with DeleteQueue"
        ))
    };
    if known_stream.name != stream.name {
        return immutable("stream", format!("the stream {}", known_stream.name));
    }
    // Without an ID, the manifest takes over a queue that the API has created.
    if desired.queue_id.is_some() && known.id != wanted.id {
        return immutable("queueId", format!("the ID {}", known.id));
    }
    if known.start != wanted.start {
        return immutable("startingPosition", describe(known.start));
    }
    Ok(updates(wanted, known))
}

fn describe(start: QueueStart) -> String {
    match start {
        QueueStart::Latest => "the type Latest".to_owned(),
        QueueStart::TrimHorizon => "the type TrimHorizon".to_owned(),
        QueueStart::AtTimestamp(time) => {
            match anabranch_crds::Time::from_millis(time.as_millis()) {
                Ok(time) => format!("the timestamp {time}"),
                Err(_) => "the type AtTimestamp".to_owned(),
            }
        }
    }
}

/// The changes of the mutable fields that turn `known` into `wanted`.
fn updates(wanted: Queue, known: &Queue) -> Vec<Change> {
    let resource = Resource::Queue(known.id);
    let attributes = wanted.attributes;
    let mut changes = tag_changes(&resource, &wanted.tags, &known.tags);
    if attributes != known.attributes {
        let count = attributes.max_receive_count;
        let update = UpdateQueue {
            id: known.id,
            visibility_timeout_secs: Some(attributes.visibility_timeout_secs),
            dead_letters: Some(count.map_or(DeadLetters::Never, DeadLetters::AfterReceives)),
        };
        changes.push(update.into());
    }
    let current = known.resource_policy.as_deref();
    changes.extend(policy_change(resource, wanted.resource_policy, current));
    changes
}
