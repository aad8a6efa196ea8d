//! Builds the conditions of a `DataStream`. It does no I/O.

use anabranch_crds::condition::{
    Condition, ConditionType, ConditionUpdate, Reason, find, holds, record,
};
use anabranch_crds::labels::{ACCEPT_DATA_LOSS, FORCE_RECOVERY};
use anabranch_crds::schedule::Schedule;
use anabranch_crds::{DataStream, Time};
use anabranch_domain::StreamUid;
use anabranch_domain::backup::BackupStatus;
use anabranch_domain::catalog::{Stream, StreamStatus};

use super::placement::desired_pool;
use super::plan::{Decision, has_unapplied_shards};
use crate::health::conditions::{amend, with_links};

/// Why the pool of a stream is degraded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PoolProblem {
    pub(super) reason: Reason,
    pub(super) message: String,
}

/// The observed state of a stream, apart from its catalog entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ObservedHealth {
    /// The condition `Ready`, if shards refuse writes.
    pub(super) not_ready: Option<ConditionUpdate>,
    /// The number of open shards that have not been seen to accept writes yet.
    pub(super) unobserved: u32,
    /// The number of other open shards whose logs a reshard has closed.
    pub(super) closed_parents: u32,
    /// The unreachable pods of new shards.
    pub(super) awaited_pods: String,
    /// Shards of which no replica has the log, with their hash key ranges.
    pub(super) lost: String,
    /// Shards of which only a minority of the replicas has the log.
    pub(super) majority_lost: String,
    /// Shards whose log has lost entries that the bucket has.
    pub(super) rolled_back: String,
    /// The backup has records that the stream has lost, also if their shards are closed by now.
    pub(super) has_unaccepted_loss: bool,
    /// Pods that refuse puts because their disk is almost full.
    pub(super) low_disks: String,
    /// The shards with too few caught-up replicas, and why.
    pub(super) under_replication: Option<String>,
    /// The broken links of the pods of its shards.
    pub(super) broken_links: Option<String>,
    /// Whether a shard is not observed yet, or has a faulty replica, however briefly.
    pub(super) may_lack_replicas: bool,
    /// The condition `Degraded` of the stream's pool, if it is true.
    pub(super) pool_problem: Option<PoolProblem>,
    /// The progress of the stream's move to another pool, or of moves within its own pool.
    pub(super) moves: Option<String>,
    /// The condition `Reconciling` or `Stalled` of the stream's own pool, whose spec is a part of the stream's.
    pub(super) own_pool_summary: Option<Condition>,
}

/// The conditions of `object` after a reconcile.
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
    let before = find(&conditions, ConditionType::Ready).map(|ready| ready.reason);
    for update in [
        valid(decision),
        ready(stream, decision, health, before),
        progressing(stream, decision, health),
        data_lost(health),
        degraded(stream, health, &conditions),
        storage_low(health),
    ] {
        record(&mut conditions, update, generation, now);
    }

    match schedule_valid(object) {
        Some(update) => record(&mut conditions, update, generation, now),
        None => conditions.retain(|condition| condition.kind != ConditionType::ScheduleValid),
    }
    conditions
}

/// The condition that says why a part of the spec is not in effect yet. `pool` has the replicas now.
pub(super) fn unapplied(
    object: &DataStream,
    stream: Option<&Stream>,
    pool: &str,
    health: &ObservedHealth,
    conditions: &[Condition],
) -> Option<Condition> {
    let reshard = stream.and_then(Stream::running_reshard);
    let is_changing = pool != desired_pool(object)
        || reshard.is_some_and(|running| has_unapplied_shards(object, running));
    let progress = find(conditions, ConditionType::Progressing)
        .filter(|progress| is_changing && progress.reason != Reason::NotDetected);
    let change = health.own_pool_summary.as_ref().or(progress).cloned();
    change.or_else(|| unapplied_factor(object, stream?, conditions))
}

/// The condition `Degraded`, if an open shard has not got the pods for a raised replication factor.
fn unapplied_factor(
    object: &DataStream,
    stream: &Stream,
    conditions: &[Condition],
) -> Option<Condition> {
    let factor = object.spec.replication.factor as usize;
    let mut open = stream.shards.values().filter(|it| it.status.is_routable());
    let short = open.find(|shard| (1..factor).contains(&shard.replicas.len()))?;
    Some(Condition {
        reason: Reason::ReplicasMissing,
        message: format!(
            "{} has no pods for {factor} replicas yet: see the condition ScalingLimited of the pool",
            short.id
        ),
        ..find(conditions, ConditionType::Degraded)?.clone()
    })
}

/// `conditions` with the current health, and nothing else changed. Only a reconcile ends a creation or an adoption.
pub(super) fn with_health(
    conditions: &[Condition],
    stream: &Stream,
    health: &ObservedHealth,
    now: Time,
) -> Vec<Condition> {
    let before = find(conditions, ConditionType::Ready).map(|ready| ready.reason);
    let mut conditions = conditions.to_vec();
    if stream.is_serving() && before.is_some_and(follows_from_health) {
        for update in [
            ready_while_serving(stream, health, before),
            data_lost(health),
            degraded(Some(stream), health, &conditions),
            storage_low(health),
        ] {
            // Without a fault, a new text is not worth a conflict with the writes of a reshard.
            let is_unchanged =
                find(&conditions, update.kind).is_some_and(|stored| stored.reason == update.reason);
            if !(is_unchanged && matches!(update.reason, Reason::AsExpected | Reason::NotDetected))
            {
                amend(&mut conditions, update, now);
            }
        }
        // A reconcile that continues a reshard writes its status only afterwards.
        let shown = find(&conditions, ConditionType::Progressing).map(|it| it.reason);
        if stream.running_reshard().is_some() && shown != Some(Reason::Resharding) {
            amend(
                &mut conditions,
                progressing(Some(stream), &Decision::None, health),
                now,
            );
        }
    } else if !stream.is_serving() && before.is_none_or(|reason| reason == Reason::AsExpected) {
        // A reconcile can fail, and the first one of a stream with hundreds of shards takes long.
        let not_ready = ready(Some(stream), &Decision::None, health, None);
        amend(&mut conditions, not_ready, now);
    }
    conditions
}

/// Corrects the `conditions` of an object that has no stream. They can be from a backup, or from before the stream's
/// deletion.
pub(super) fn without_stream(
    object: &DataStream,
    conditions: &[Condition],
    now: Time,
) -> Vec<Condition> {
    let mut conditions = conditions.to_vec();
    if holds(&conditions, ConditionType::Ready) {
        let (reason, text) = if object.metadata.deletion_timestamp.is_some() {
            (Reason::Deleting, "the stream is being deleted")
        } else {
            (Reason::Creating, "the stream has no shards yet")
        };
        let not_ready = ConditionUpdate::does_not_hold(ConditionType::Ready, reason, text);
        amend(&mut conditions, not_ready, now);
    }
    conditions
}

/// Whether `Ready` has this reason only in a stream that serves.
fn follows_from_health(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::AsExpected
            | Reason::NoLeader
            | Reason::DiskLost
            | Reason::BelowReserve
            | Reason::Resharding
            | Reason::ReferenceNotFound
    )
}

/// `None` for a stream without a schedule.
fn schedule_valid(object: &DataStream) -> Option<ConditionUpdate> {
    let kind = ConditionType::ScheduleValid;
    let autoscaling = object.spec.autoscaling.as_ref();
    let schedule =
        Schedule::of(autoscaling.filter(|autoscaling| !autoscaling.schedule.is_empty())?);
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

/// The condition `Ready`. `before` is its current reason.
fn ready(
    stream: Option<&Stream>,
    decision: &Decision,
    health: &ObservedHealth,
    before: Option<Reason>,
) -> ConditionUpdate {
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
            let text = with_awaited_pods("the shards are being created", health);
            ConditionUpdate::does_not_hold(kind, Reason::Creating, text)
        }
        StreamStatus::Deleting => {
            ConditionUpdate::does_not_hold(kind, Reason::Deleting, "the stream is being deleted")
        }
        StreamStatus::Active | StreamStatus::Updating => {
            ready_while_serving(stream, health, before)
        }
    }
}

/// The condition `Ready` of a stream that serves. Shards that are not observed yet leave its status as it is, so that a
/// new stream waits for them and the condition does not flap during a reshard.
fn ready_while_serving(
    stream: &Stream,
    health: &ObservedHealth,
    before: Option<Reason>,
) -> ConditionUpdate {
    if let Some(not_ready) = &health.not_ready {
        return not_ready.clone();
    }

    let kind = ConditionType::Ready;
    let open = stream.open_shard_count();
    let accepting = open.saturating_sub(health.unobserved + health.closed_parents);
    if health.unobserved == 0 {
        let text = if accepting == open {
            format!("all {open} open shards take puts")
        } else {
            format!(
                "{accepting} of {open} open shards take puts, and the others hand over to their children"
            )
        };
        return ConditionUpdate::holds(kind, Reason::AsExpected, text);
    }

    let text =
        format!("{accepting} of {open} open shards take puts, and the others are not observed yet");
    match before {
        Some(Reason::AsExpected) => ConditionUpdate::holds(kind, Reason::AsExpected, text),
        Some(reason) if reason == Reason::Adopting || follows_from_health(reason) => {
            ConditionUpdate::does_not_hold(kind, reason, text)
        }
        _ => ConditionUpdate::does_not_hold(kind, Reason::Creating, text),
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
        let text = format!(
            "{} splits and merges in progress, {} finished",
            reshard.running.len(),
            reshard.operations_done
        );
        return holds(Reason::Resharding, with_awaited_pods(&text, health));
    }
    match (stream.status, decision) {
        (StreamStatus::Creating, _) => {
            let text = with_awaited_pods("the shards are being created", health);
            holds(Reason::Creating, text)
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

fn with_awaited_pods(text: &str, health: &ObservedHealth) -> String {
    match health.awaited_pods.as_str() {
        "" => text.to_owned(),
        pods => format!("{text}: pods of new shards do not answer ({pods})"),
    }
}

fn degraded(
    stream: Option<&Stream>,
    health: &ObservedHealth,
    before: &[Condition],
) -> ConditionUpdate {
    let of_replicas = degraded_replicas(stream, health, before);
    with_links(of_replicas, health.broken_links.as_deref())
}

fn degraded_replicas(
    stream: Option<&Stream>,
    health: &ObservedHealth,
    before: &[Condition],
) -> ConditionUpdate {
    let kind = ConditionType::Degraded;
    let had_lacked = find(before, kind).is_some_and(|it| it.reason == Reason::ReplicasMissing);
    match (&health.under_replication, &health.pool_problem) {
        (
            Some(own),
            Some(PoolProblem {
                message: of_pool, ..
            }),
        ) => ConditionUpdate::holds(kind, Reason::ReplicasMissing, format!("{own}. {of_pool}")),
        (Some(own), None) => ConditionUpdate::holds(kind, Reason::ReplicasMissing, own.clone()),
        (
            None,
            Some(PoolProblem {
                reason,
                message: text,
            }),
        ) => ConditionUpdate::holds(kind, *reason, text.clone()),
        // A restarted operator reports a fault only after a delay, and users remove the next volume when this condition ends.
        (None, None) if had_lacked && health.may_lack_replicas => {
            let text = "not every replica is known to be caught up yet";
            ConditionUpdate::holds(kind, Reason::ReplicasMissing, text)
        }
        (None, None) if health.unobserved > 0 || !stream.is_some_and(Stream::is_serving) => {
            let text = "no observed shard lacks a replica";
            ConditionUpdate::does_not_hold(kind, Reason::NotDetected, text)
        }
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
            "no pod has reported an almost full disk",
        );
    }
    ConditionUpdate::holds(
        kind,
        Reason::BelowReserve,
        format!(
            "the disks of {} are full, so their replicas take no records: increase storage.size, or purge the stream that `anabranch status` names",
            health.low_disks
        ),
    )
}

/// Whether the backup has records that `stream` has lost. A pod reports such a loss only for an open shard, and may
/// report it before a round of the backup does. So a loss in the conditions `before` also holds until a later round has
/// compared all shards.
pub(super) fn has_unaccepted_loss(
    backup: &BackupStatus,
    stream: StreamUid,
    before: &[Condition],
) -> bool {
    let shown = find(before, ConditionType::DataLost)
        .filter(|condition| condition.reason == Reason::RolledBack);
    let compared_at = backup.newest_complete_point.unwrap_or_default().as_millis();
    backup.rolled_back.contains(&stream)
        || shown.is_some_and(|loss| compared_at < loss.last_transition_time.as_millis())
}

fn data_lost(health: &ObservedHealth) -> ConditionUpdate {
    let kind = ConditionType::DataLost;
    let ObservedHealth {
        lost,
        majority_lost,
        rolled_back,
        ..
    } = health;
    let mut texts = Vec::new();
    if !lost.is_empty() {
        texts.push(format!(
            "the records of {lost} are lost with the volumes of their pods: restore the volumes or a backup, or give up only these \
             records with the annotation {FORCE_RECOVERY}={ACCEPT_DATA_LOSS}. See docs/runbooks/data-lost.md"
        ));
    }

    if !majority_lost.is_empty() {
        texts.push(format!(
            "most replicas of {majority_lost} are lost, and the others may lack the latest records: keep the remaining volumes, and \
             see docs/runbooks/data-lost.md"
        ));
    }

    let reason = if texts.is_empty() {
        Reason::RolledBack
    } else {
        Reason::DiskLost
    };
    if !rolled_back.is_empty() {
        texts.push(format!(
            "the bucket has records of {rolled_back} that the volumes have lost: restore from the bucket, or split these shards and \
             accept the loss. See docs/runbooks/data-lost.md"
        ));
    } else if health.has_unaccepted_loss {
        let text = "the bucket has records that the volumes have lost, and gets no new ones: restore from the bucket, or accept \
                    the loss. See docs/runbooks/data-lost.md";
        texts.push(text.to_owned());
    }

    if texts.is_empty() {
        return ConditionUpdate::does_not_hold(
            kind,
            Reason::NotDetected,
            "no shard is known to have lost records",
        );
    }
    ConditionUpdate::holds(kind, reason, texts.join("; "))
}

#[cfg(test)]
mod tests {
    use anabranch_crds::DataStreamSpec;

    use super::*;
    use crate::health::fixture::Observer;

    fn conditions_of(decision: &Decision, health: &ObservedHealth) -> Vec<Condition> {
        let spec: DataStreamSpec = serde_json::from_str("{}").expect("a spec");
        let object = DataStream::new("clicks", spec);
        let now = Time::from_millis(1_000).expect("a time");
        conditions(&object, None, decision, health, now)
    }

    #[test]
    fn a_new_stream_waits_for_its_shards_to_be_observed_and_a_reshard_does_not_flap() {
        let observer = Observer::new();
        let mut object = DataStream::new("clicks", DataStreamSpec::default());
        let now = Time::from_millis(1_000).expect("a time");
        let unknown = "0 of 1 open shards take puts, and the others are not observed yet";
        for (unobserved, is_ready, text) in [
            (1, false, unknown),
            (1, false, unknown),
            (0, true, "all 1 open shards take puts"),
            (1, true, unknown),
        ] {
            let health = ObservedHealth {
                unobserved,
                ..ObservedHealth::default()
            };
            let stream = Some(observer.stream());
            let next = conditions(&object, stream, &Decision::None, &health, now);
            assert_eq!(holds(&next, ConditionType::Ready), is_ready);
            let ready = find(&next, ConditionType::Ready).expect("a condition");
            assert_eq!(ready.message, text);
            object.status.get_or_insert_default().conditions = next;
        }
    }

    #[test]
    fn between_reconciles_only_faults_and_their_end_are_written() {
        let observer = Observer::new();
        let now = Time::from_millis(1_000).expect("a time");
        let object = DataStream::new("clicks", DataStreamSpec::default());
        let stream = observer.stream();
        let mut health = ObservedHealth::default();
        let healthy = conditions(&object, Some(stream), &Decision::None, &health, now);
        health.unobserved = 1;
        assert_eq!(with_health(&healthy, stream, &health, now), healthy);
        health.under_replication = Some("2 of 3".to_owned());
        let degraded = with_health(&healthy, stream, &health, now);
        assert!(holds(&degraded, ConditionType::Degraded));
        let healed = with_health(&degraded, stream, &ObservedHealth::default(), now);
        assert_eq!(healed, healthy);
    }

    #[test]
    fn a_new_operator_ends_degraded_only_when_all_replicas_are_caught_up() {
        let mut observer = Observer::new();
        let now = Time::from_millis(1_000).expect("a time");
        let object = DataStream::new("clicks", DataStreamSpec::default());
        let known = ObservedHealth {
            under_replication: Some("2 of 3".to_owned()),
            ..ObservedHealth::default()
        };
        let mut shown = conditions(
            &object,
            Some(observer.stream()),
            &Decision::None,
            &known,
            now,
        );
        observer.replica(0).next_ordinal = 200;
        observer.replica(1).next_ordinal = 200;
        for (next_ordinal, is_degraded) in [(1, true), (200, false)] {
            observer.replica(2).next_ordinal = next_ordinal;
            let report = observer.rounds(1);
            let health = crate::streams::observe::stream_health(observer.stream(), 3, &report);
            shown = with_health(&shown, observer.stream(), &health, now);
            assert_eq!(holds(&shown, ConditionType::Degraded), is_degraded);
        }
    }

    #[test]
    fn a_stream_that_does_not_serve_is_not_ready_before_its_reconcile_ends() {
        let observer = Observer::new();
        let now = Time::from_millis(1_000).expect("a time");
        let object = DataStream::new("clicks", DataStreamSpec::default());
        let mut stream = observer.stream().clone();
        let health = ObservedHealth::default();
        let healthy = conditions(&object, Some(&stream), &Decision::None, &health, now);
        for (status, before, reason) in [
            (StreamStatus::Creating, &[][..], Reason::Creating),
            (StreamStatus::Deleting, &healthy[..], Reason::Deleting),
        ] {
            stream.status = status;
            let after = with_health(before, &stream, &health, now);
            let ready = find(&after, ConditionType::Ready).map(|it| it.reason);
            assert_eq!(ready, Some(reason));
        }
        let restored = without_stream(&object, &healthy, now);
        assert!(!holds(&restored, ConditionType::Ready));
        assert_eq!(without_stream(&object, &[], now), []);
    }

    #[test]
    fn a_creation_names_the_pods_that_it_waits_for() {
        let mut stream = Observer::new().stream().clone();
        stream.status = StreamStatus::Creating;
        let health = ObservedHealth {
            awaited_pods: "p-2".to_owned(),
            ..ObservedHealth::default()
        };
        let ready = ready(Some(&stream), &Decision::None, &health, None);
        let progressing = progressing(Some(&stream), &Decision::None, &health);
        assert!(ready.message.ends_with("(p-2)") && progressing.message.ends_with("(p-2)"));
    }

    #[test]
    fn a_closed_parent_is_not_counted_as_taking_puts() {
        let health = ObservedHealth {
            closed_parents: 1,
            ..ObservedHealth::default()
        };
        let observer = Observer::new();
        let ready = ready(Some(observer.stream()), &Decision::None, &health, None);
        assert!(ready.message.starts_with("0 of 1 open shards take puts"));
    }

    #[test]
    fn a_stream_is_ready_again_as_soon_as_a_stalled_handover_ends() {
        let observer = Observer::new();
        let now = Time::from_millis(1_000).expect("a time");
        let object = DataStream::new("clicks", DataStreamSpec::default());
        let stalled = ConditionUpdate::does_not_hold(ConditionType::Ready, Reason::Resharding, "");
        let health = ObservedHealth {
            not_ready: Some(stalled),
            ..ObservedHealth::default()
        };
        let stream = observer.stream();
        let before = conditions(&object, Some(stream), &Decision::None, &health, now);
        assert!(!holds(&before, ConditionType::Ready));
        let after = with_health(&before, stream, &ObservedHealth::default(), now);
        assert!(holds(&after, ConditionType::Ready));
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
    fn a_loss_is_reported_after_its_shards_are_closed() {
        let health = ObservedHealth {
            has_unaccepted_loss: true,
            ..ObservedHealth::default()
        };
        let conditions = conditions_of(&Decision::None, &health);
        assert!(holds(&conditions, ConditionType::DataLost));
    }

    #[test]
    fn a_loss_that_only_a_pod_has_seen_holds_until_a_later_complete_point() {
        let shown = |health| conditions_of(&Decision::None, &health);
        let shard = "shardId-000000000000 (0…9)".to_owned();
        let rolled_back = shown(ObservedHealth {
            rolled_back: shard.clone(),
            ..ObservedHealth::default()
        });
        let lost = shown(ObservedHealth {
            lost: shard,
            ..ObservedHealth::default()
        });
        let holds = |before: &[Condition], point: Option<u64>| {
            let backup = BackupStatus {
                newest_complete_point: point.map(anabranch_domain::Timestamp::from_millis),
                ..BackupStatus::default()
            };
            has_unaccepted_loss(&backup, StreamUid::from_bits(1), before)
        };
        assert!(holds(&rolled_back, None) && holds(&rolled_back, Some(999)));
        assert!(!holds(&rolled_back, Some(1_000)));
        assert!(!holds(&lost, None) && !holds(&[], None));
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

    #[test]
    fn a_broken_link_is_reported_with_or_without_missing_replicas() {
        for (under_replication, reason) in [
            (None, Reason::BrokenLink),
            (Some("2 of 3".to_owned()), Reason::ReplicasMissing),
        ] {
            let health = ObservedHealth {
                under_replication,
                broken_links: Some("the link".to_owned()),
                ..ObservedHealth::default()
            };
            let degraded = degraded(None, &health, &[]);
            assert_eq!(degraded.reason, reason);
            assert!(degraded.message.starts_with("the link"));
        }
    }

    #[test]
    fn a_replication_factor_without_pods_is_unapplied() {
        let observer = Observer::new();
        let health = ObservedHealth::default();
        let conditions = conditions_of(&Decision::None, &health);
        for (factor, expected) in [(3, None), (5, Some(Reason::ReplicasMissing))] {
            let spec = serde_json::from_str("{}").expect("a spec");
            let mut object = DataStream::new("clicks", spec);
            object.spec.replication.factor = factor;
            let found = unapplied(
                &object,
                Some(observer.stream()),
                "clicks",
                &health,
                &conditions,
            );
            assert_eq!(found.map(|it| it.reason), expected);
        }
    }
}
