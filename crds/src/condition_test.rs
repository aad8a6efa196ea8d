//! Transition times, order, and reasons of later releases.

use super::*;

fn at(seconds: u64) -> Time {
    Time::from_millis(seconds * 1000).expect("in range")
}

fn ready(message: &str) -> ConditionUpdate {
    ConditionUpdate::holds(ConditionType::Ready, Reason::AsExpected, message)
}

#[test]
fn the_transition_time_changes_only_with_the_status() {
    let mut conditions = Vec::new();
    record(&mut conditions, ready("4 shards"), Some(1), at(1));
    record(&mut conditions, ready("5 shards"), Some(2), at(2));
    let ready_now = find(&conditions, ConditionType::Ready).expect("recorded");
    assert_eq!(ready_now.last_transition_time, at(1));
    assert_eq!(
        (ready_now.message.as_str(), ready_now.observed_generation),
        ("5 shards", Some(2))
    );

    let no_leader =
        ConditionUpdate::does_not_hold(ConditionType::Ready, Reason::NoLeader, "shard 3");
    record(&mut conditions, no_leader, Some(2), at(3));
    assert_eq!(conditions[0].last_transition_time, at(3));
    assert!(!holds(&conditions, ConditionType::Ready));
}

#[test]
fn recording_the_same_again_changes_nothing() {
    let mut conditions = Vec::new();
    record(&mut conditions, ready("fine"), Some(1), at(1));
    let before = conditions.clone();
    record(&mut conditions, ready("fine"), Some(1), at(9));
    assert_eq!(conditions, before);
}

#[test]
fn conditions_are_sorted_by_type() {
    let updates = [
        ConditionUpdate::does_not_hold(ConditionType::StorageLow, Reason::NotDetected, ""),
        ConditionUpdate::unknown(ConditionType::Degraded, Reason::MetricsUnavailable, ""),
        ready(""),
    ];
    let mut forwards = Vec::new();
    let mut backwards = Vec::new();
    for update in updates.iter().cloned() {
        record(&mut forwards, update, None, at(1));
    }
    for update in updates.into_iter().rev() {
        record(&mut backwards, update, None, at(1));
    }
    assert_eq!(forwards, backwards);
    let kinds: Vec<ConditionType> = forwards.iter().map(|condition| condition.kind).collect();
    assert_eq!(
        kinds,
        [
            ConditionType::Ready,
            ConditionType::Degraded,
            ConditionType::StorageLow
        ]
    );
}

#[test]
fn stored_aliases_of_reasons_are_read_and_written_with_their_current_names() {
    for (stored, current) in [("AsWished", "AsExpected"), ("NothingFound", "NotDetected")] {
        let reason: Reason = serde_json::from_value(stored.into()).expect("readable");
        assert_eq!(serde_json::to_value(reason).expect("writable"), current);
    }
}

#[test]
fn types_and_reasons_of_a_later_release_can_be_cached_and_leave_the_next_status() {
    let text = r#"{"type":"Warmed","status":"True","reason":"PreHeated","message":"",
        "lastTransitionTime":"2026-01-31T12:00:00Z"}"#;
    let condition: Condition = serde_json::from_str(text).expect("readable");
    assert_eq!(condition.kind, ConditionType::Unrecognised);
    assert_eq!(condition.reason, Reason::Unrecognised);
    let cached = serde_json::to_string(&[condition]).expect("writable");
    let mut conditions: Vec<Condition> = serde_json::from_str(&cached).expect("readable");
    record(&mut conditions, ready(""), None, at(1));
    assert_eq!(conditions.len(), 1);
}
