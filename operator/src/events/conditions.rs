//! Builds Kubernetes Events for status conditions that have changed. It does no I/O.

use anabranch_crds::condition::{Condition, ConditionStatus, ConditionType, Reason, find};

use super::{EventMessage, Severity};

/// One event for each condition whose status or reason changed. A new condition without a problem causes no event.
pub fn condition_events(before: &[Condition], after: &[Condition]) -> Vec<EventMessage> {
    let changed = after
        .iter()
        .filter(|current| match find(before, current.kind) {
            Some(previous) => {
                previous.status != current.status || previous.reason != current.reason
            }
            None => !matches!(current.reason, Reason::AsExpected | Reason::NotDetected),
        });
    changed
        .filter(|current| !is_redundant(current, find(before, current.kind)))
        .map(message)
        .collect()
}

/// Whether the condition only says that a change has finished or that no problem exists, or repeats another one.
fn is_redundant(current: &Condition, previous: Option<&Condition>) -> bool {
    if current.kind == ConditionType::Reconciling {
        return true;
    }
    current.reason == Reason::NotDetected
        && (current.kind == ConditionType::Progressing
            || previous.is_none_or(|previous| previous.status != ConditionStatus::True))
}

fn message(condition: &Condition) -> EventMessage {
    let kind = format!("{:?}", condition.kind);
    EventMessage {
        severity: severity(condition),
        reason: match condition.reason {
            _ if condition.kind == ConditionType::Stalled => kind.clone(),
            Reason::AsExpected => kind.clone(),
            Reason::NotDetected => "Recovered".to_owned(),
            reason => format!("{reason:?}"),
        },
        text: match condition.reason {
            Reason::NotDetected => format!("{kind} resolved: {}", condition.message),
            _ => condition.message.clone(),
        },
        action: kind,
    }
}

fn severity(condition: &Condition) -> Severity {
    use ConditionType as Type;
    let is_transient = matches!(
        condition.reason,
        Reason::Creating | Reason::Deleting | Reason::GrowingVolumes | Reason::Adopting
    );
    let healthy_status = match condition.kind {
        Type::Ready
        | Type::Valid
        | Type::MetricsAvailable
        | Type::ScheduleValid
        | Type::BackupCurrent
        | Type::Reconciled => ConditionStatus::True,
        Type::Progressing | Type::Reconciling | Type::Unrecognised => return Severity::Normal,
        Type::Stalled => return Severity::Warning,
        Type::Degraded
        | Type::ScalingLimited
        | Type::HotKey
        | Type::StorageLow
        | Type::Blocked
        | Type::RecoveryNeeded
        | Type::SharedZone
        | Type::DataLost => ConditionStatus::False,
    };
    if condition.status == healthy_status || is_transient {
        Severity::Normal
    } else {
        Severity::Warning
    }
}

#[cfg(test)]
mod tests {
    use anabranch_crds::Time;
    use anabranch_crds::condition::{ConditionUpdate, record};

    use super::*;

    fn record_condition(before: &[Condition], update: ConditionUpdate) -> Vec<Condition> {
        let mut after = before.to_vec();
        let now = Time::from_millis(1_000).expect("a time");
        record(&mut after, update, Some(1), now);
        after
    }

    fn event_reasons(before: &[Condition], after: &[Condition]) -> Vec<(Severity, String)> {
        let event_reasons = condition_events(before, after).into_iter();
        event_reasons.map(|it| (it.severity, it.reason)).collect()
    }

    #[test]
    fn a_new_stream_causes_two_events() {
        use ConditionType as Type;
        let creating = record_condition(
            &[],
            ConditionUpdate::holds(Type::Valid, Reason::AsExpected, "fine"),
        );
        let creating = record_condition(
            &creating,
            ConditionUpdate::does_not_hold(
                Type::Ready,
                Reason::Creating,
                "the shards are being created",
            ),
        );
        let creating = record_condition(
            &creating,
            ConditionUpdate::does_not_hold(Type::DataLost, Reason::NotDetected, "nothing"),
        );
        assert_eq!(
            event_reasons(&[], &creating),
            [(Severity::Normal, "Creating".to_owned())]
        );
        let ready = record_condition(
            &creating,
            ConditionUpdate::holds(Type::Ready, Reason::AsExpected, "all"),
        );
        assert_eq!(
            event_reasons(&creating, &ready),
            [(Severity::Normal, "Ready".to_owned())]
        );
        assert_eq!(event_reasons(&ready, &ready), []);
    }

    #[test]
    fn a_problem_is_a_warning_and_its_end_is_not() {
        use ConditionType as Type;
        let healthy = record_condition(
            &[],
            ConditionUpdate::does_not_hold(Type::DataLost, Reason::NotDetected, "well"),
        );
        let lost = record_condition(
            &healthy,
            ConditionUpdate::holds(Type::DataLost, Reason::DiskLost, "lost"),
        );
        assert_eq!(
            event_reasons(&healthy, &lost),
            [(Severity::Warning, "DiskLost".to_owned())]
        );
        assert_eq!(
            event_reasons(&lost, &healthy),
            [(Severity::Normal, "Recovered".to_owned())]
        );
    }

    #[test]
    fn a_changed_message_alone_causes_no_event() {
        use ConditionType as Type;
        let one =
            ConditionUpdate::does_not_hold(Type::Ready, Reason::NoLeader, "no pod answers for 1");
        let two = ConditionUpdate::does_not_hold(
            Type::Ready,
            Reason::NoLeader,
            "no pod answers for 1, 2",
        );
        let one = record_condition(&[], one);
        assert_eq!(event_reasons(&one, &record_condition(&one, two)), []);
    }
}
