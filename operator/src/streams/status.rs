//! Builds the conditions of a `DataStream`. Pure.

use anabranch_crds::condition::{Condition, ConditionType, ConditionUpdate, Reason, record};
use anabranch_crds::schedule::Schedule;
use anabranch_crds::{DataStream, Time};
use anabranch_domain::catalog::{Stream, StreamStatus};

use super::plan::Decision;

/// The observed state of a stream, apart from its catalog entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ObservedHealth {
    /// The condition `Ready`, if shards refuse writes.
    pub(super) not_ready: Option<ConditionUpdate>,
    /// Shards of which no replica has the log, with their hash key ranges.
    pub(super) lost: String,
    /// The same, if a minority has it.
    pub(super) majority_lost: String,
    /// Pods that refuse puts because their disk is almost full.
    pub(super) low_disks: String,
    /// The shards with too few caught-up replicas, and why.
    pub(super) under_replication: Option<String>,
    /// The condition `Degraded` of the stream's pool, if it is true.
    pub(super) pool_problem: Option<(Reason, String)>,
    /// Moves in the stream's own pool.
    pub(super) moves: Option<String>,
}

pub(super) fn conditions(
    object: &DataStream,
    stream: Option<&Stream>,
    decision: &Decision,
    health: &ObservedHealth,
    now: Time,
) -> Vec<Condition> {
    let mut conditions = object
        .status
        .as_ref()
        .map(|status| status.conditions.clone())
        .unwrap_or_default();
    let generation = object.metadata.generation;
    for update in [
        valid(decision),
        ready(stream, decision, health),
        progressing(stream, decision, health),
        data_lost(health),
        degraded(health),
        storage_low(health),
    ] {
        record(&mut conditions, update, generation, now);
    }
    match schedule_valid(object) {
        Some(update) => record(&mut conditions, update, generation, now),
        None => conditions.retain(|it| it.kind != ConditionType::ScheduleValid),
    }
    conditions
}

/// `None` for a stream without a schedule.
fn schedule_valid(object: &DataStream) -> Option<ConditionUpdate> {
    let kind = ConditionType::ScheduleValid;
    let autoscaling = object.spec.autoscaling.as_ref();
    let schedule = Schedule::of(autoscaling.filter(|it| !it.schedule.is_empty())?);
    let invalid: Vec<_> = schedule.invalid().iter().map(ToString::to_string).collect();
    Some(if invalid.is_empty() {
        ConditionUpdate::holds(kind, Reason::AsExpected, "all windows are valid")
    } else {
        let text = format!("invalid windows are ignored: {}", invalid.join("; "));
        ConditionUpdate::does_not_hold(kind, Reason::InvalidSpec, text)
    })
}

fn valid(decision: &Decision) -> ConditionUpdate {
    let kind = ConditionType::Valid;
    match decision {
        Decision::InvalidSpec(text) => {
            ConditionUpdate::does_not_hold(kind, Reason::InvalidSpec, text.clone())
        }
        Decision::DuplicateName => ConditionUpdate::does_not_hold(
            kind,
            Reason::DuplicateStreamName,
            "an older DataStream has the same streamName: choose another name, or delete the other DataStream",
        ),
        Decision::ReferenceNotFound(text) => {
            ConditionUpdate::does_not_hold(kind, Reason::ReferenceNotFound, text.clone())
        }
        Decision::CannotAdopt(text) => {
            ConditionUpdate::does_not_hold(kind, Reason::Unsafe, text.clone())
        }
        _ => ConditionUpdate::holds(kind, Reason::AsExpected, "the spec is valid"),
    }
}

fn ready(stream: Option<&Stream>, decision: &Decision, health: &ObservedHealth) -> ConditionUpdate {
    let kind = ConditionType::Ready;
    let Some(stream) = stream else {
        return match decision {
            Decision::InvalidSpec(_)
            | Decision::DuplicateName
            | Decision::CannotAdopt(_)
            | Decision::ReferenceNotFound(_) => ConditionUpdate::does_not_hold(
                kind,
                Reason::InvalidSpec,
                "the spec is not applied: see the condition Valid",
            ),
            Decision::AwaitAdoption(text) => {
                ConditionUpdate::does_not_hold(kind, Reason::Adopting, text.clone())
            }
            _ => ConditionUpdate::does_not_hold(
                kind,
                Reason::Creating,
                "the shards are being created",
            ),
        };
    };
    match stream.status {
        StreamStatus::Creating => {
            ConditionUpdate::does_not_hold(kind, Reason::Creating, "the shards are being created")
        }
        StreamStatus::Deleting => {
            ConditionUpdate::does_not_hold(kind, Reason::Deleting, "the stream is being deleted")
        }
        StreamStatus::Active | StreamStatus::Updating => {
            health.not_ready.clone().unwrap_or_else(|| {
                let text = format!("all {} open shards take puts", stream.open_shard_count());
                ConditionUpdate::holds(kind, Reason::AsExpected, text)
            })
        }
    }
}

fn progressing(
    stream: Option<&Stream>,
    decision: &Decision,
    health: &ObservedHealth,
) -> ConditionUpdate {
    let kind = ConditionType::Progressing;
    let holds = |reason, text: String| ConditionUpdate::holds(kind, reason, text);
    if let Decision::AwaitAdoption(text) = decision {
        return holds(Reason::Adopting, text.clone());
    }
    let Some(stream) = stream else {
        return ConditionUpdate::does_not_hold(
            kind,
            Reason::NotDetected,
            "no change is in progress",
        );
    };
    if let Some(reshard) = stream.running_reshard() {
        return holds(
            Reason::Resharding,
            format!(
                "{} splits and merges in progress, {} finished",
                reshard.running.len(),
                reshard.operations_done
            ),
        );
    }
    match (stream.status, decision) {
        (StreamStatus::Creating, _) => {
            holds(Reason::Creating, "the shards are being created".to_owned())
        }
        (StreamStatus::Deleting, _) => {
            holds(Reason::Deleting, "the records are being deleted".to_owned())
        }
        (_, Decision::Reshard(target)) => holds(
            Reason::Resharding,
            format!("changing the number of shards to {target}"),
        ),
        _ => match &health.moves {
            Some(moves) => holds(Reason::MovingReplicas, moves.clone()),
            None => ConditionUpdate::does_not_hold(
                kind,
                Reason::NotDetected,
                "no change is in progress",
            ),
        },
    }
}

fn degraded(health: &ObservedHealth) -> ConditionUpdate {
    let kind = ConditionType::Degraded;
    match (&health.under_replication, &health.pool_problem) {
        (Some(own), Some((_, of_pool))) => {
            ConditionUpdate::holds(kind, Reason::ReplicasMissing, format!("{own}. {of_pool}"))
        }
        (Some(own), None) => ConditionUpdate::holds(kind, Reason::ReplicasMissing, own.clone()),
        (None, Some((reason, text))) => ConditionUpdate::holds(kind, *reason, text.clone()),
        (None, None) => ConditionUpdate::does_not_hold(
            kind,
            Reason::NotDetected,
            "every shard has the requested number of replicas, and they are caught up",
        ),
    }
}

fn storage_low(health: &ObservedHealth) -> ConditionUpdate {
    let kind = ConditionType::StorageLow;
    if health.low_disks.is_empty() {
        return ConditionUpdate::does_not_hold(
            kind,
            Reason::NotDetected,
            "every pod has free disk space",
        );
    }
    ConditionUpdate::holds(
        kind,
        Reason::BelowReserve,
        format!(
            "the disks of {} are almost full, so their shards reject puts: increase storage.size or shorten the retention",
            health.low_disks
        ),
    )
}

fn data_lost(health: &ObservedHealth) -> ConditionUpdate {
    let kind = ConditionType::DataLost;
    let ObservedHealth {
        lost,
        majority_lost,
        ..
    } = health;
    let mut texts = Vec::new();
    if !lost.is_empty() {
        texts.push(format!(
            "the records of {lost} are lost with the volumes of their pods: restore the volumes, or delete the stream and create it again"
        ));
    }
    if !majority_lost.is_empty() {
        texts.push(format!(
            "most replicas of {majority_lost} are lost, and the others may lack the latest records: keep the remaining volumes, and \
             see docs/runbooks/data-lost.md"
        ));
    }
    if texts.is_empty() {
        return ConditionUpdate::does_not_hold(
            kind,
            Reason::NotDetected,
            "no shard is known to have lost records",
        );
    }
    ConditionUpdate::holds(kind, Reason::DiskLost, texts.join("; "))
}

#[cfg(test)]
mod tests {
    use anabranch_crds::DataStreamSpec;
    use anabranch_crds::condition::{find, holds};

    use super::*;

    fn conditions_of(decision: &Decision, health: &ObservedHealth) -> Vec<Condition> {
        let spec: DataStreamSpec = serde_json::from_str("{}").expect("a spec");
        let object = DataStream::new("clicks", spec);
        let now = Time::from_millis(1_000).expect("a time");
        conditions(&object, None, decision, health, now)
    }

    #[test]
    fn an_invalid_spec_is_reported_in_full() {
        let conditions = conditions_of(
            &Decision::InvalidSpec("write 1".to_owned()),
            &ObservedHealth::default(),
        );
        let valid = find(&conditions, ConditionType::Valid).expect("a condition");
        assert_eq!(valid.message, "write 1");
        assert!(!holds(&conditions, ConditionType::Ready));
    }

    #[test]
    fn missing_replicas_are_reported() {
        let health = ObservedHealth {
            under_replication: Some("shardId-000000000000 has 2 of 3".to_owned()),
            ..ObservedHealth::default()
        };
        let conditions = conditions_of(&Decision::None, &health);
        let degraded = find(&conditions, ConditionType::Degraded).expect("a condition");
        assert_eq!(degraded.reason, Reason::ReplicasMissing);
        assert!(degraded.message.contains("has 2 of 3"));
    }

    #[test]
    fn lost_shards_are_reported_with_their_ranges() {
        let health = ObservedHealth {
            lost: "shardId-000000000000 (0…9)".to_owned(),
            ..ObservedHealth::default()
        };
        let conditions = conditions_of(&Decision::None, &health);
        let lost = find(&conditions, ConditionType::DataLost).expect("a condition");
        assert!(lost.message.contains("(0…9)"));
        assert!(holds(&conditions, ConditionType::DataLost));
    }
}
