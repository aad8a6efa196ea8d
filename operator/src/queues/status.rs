//! Builds the status of a `Queue`. It does no I/O.

use anabranch_access::ResourcePolicy;
use anabranch_catalog_kube::QueueAcceptance;
use anabranch_crds::condition::kstatus::summarize;
use anabranch_crds::condition::{ConditionType, ConditionUpdate, Reason, record};
use anabranch_crds::queue::{QueueLimits, QueuePhase};
use anabranch_crds::{Queue, QueueStatus, Time};
use anabranch_domain::catalog::Account;
use anabranch_queues::{Backlog, IN_FLIGHT_MAX, QueueError, STATE_BYTES_MAX};

use crate::consumers::age_text;

/// The last measurement of a queue.
pub(super) enum Observed {
    Open(Backlog),
    NotOpen(String),
    Failed(String),
}

impl Observed {
    pub(super) fn of(measured: &Result<Option<Backlog>, QueueError>) -> Self {
        match measured {
            Ok(Some(backlog)) => Self::Open(*backlog),
            Ok(None) => Self::NotOpen("no gateway has opened the queue yet".to_owned()),
            Err(QueueError::NotOpen(reason)) => Self::NotOpen(reason.clone()),
            Err(failure) => Self::Failed(failure.to_string()),
        }
    }
}

fn not_ready(reason: Reason, message: impl Into<String>) -> ConditionUpdate {
    ConditionUpdate::does_not_hold(ConditionType::Ready, reason, message)
}

/// The whole status of `object`. `observed` is `None` without a recent measurement.
pub(super) fn of(
    object: &Queue,
    acceptance: &QueueAcceptance,
    observed: Option<&Observed>,
    account: &Account,
    now: Time,
) -> QueueStatus {
    let before = object.status.clone().unwrap_or_default();
    let generation = object.metadata.generation;
    let mut status = QueueStatus {
        observed_generation: generation,
        conditions: before.conditions,
        ..QueueStatus::default()
    };
    let stream = &object.spec.stream;
    let ready = match acceptance {
        QueueAcceptance::Invalid(problem) => not_ready(Reason::InvalidSpec, problem),
        QueueAcceptance::Duplicate(older) => not_ready(
            Reason::DuplicateQueue,
            format!(
                "the older Queue {older} has the same queueName or queueId: delete one of them"
            ),
        ),
        QueueAcceptance::NoStream => not_ready(
            Reason::ReferenceNotFound,
            format!("the DataStream {stream} does not exist, is being deleted, or is a duplicate"),
        ),
        QueueAcceptance::AwaitsStream => {
            status.phase = Some(QueuePhase::Creating);
            not_ready(
                Reason::Creating,
                format!("waiting for the DataStream {stream}"),
            )
        }
        QueueAcceptance::Accepted { id, .. } => {
            status.queue_arn = Some(account.queue_arn(*id).to_string());
            status.limits = Some(QueueLimits {
                in_flight: IN_FLIGHT_MAX,
                state_bytes: STATE_BYTES_MAX,
            });
            // A failed measurement does not undo the creation.
            status.phase = before.phase.or(Some(QueuePhase::Creating));
            status.starting_timestamp = before.starting_timestamp;
            let ready = record_measurement(&mut status, observed);
            policy_problem(object).map_or(ready, |problem| not_ready(Reason::InvalidSpec, problem))
        }
    };
    record(&mut status.conditions, ready, generation, now);
    summarize(&mut status.conditions, None, generation, now);
    status
}

fn policy_problem(object: &Queue) -> Option<String> {
    let policy = object.spec.resource_policy.as_ref()?.to_string();
    let problem = ResourcePolicy::parse(&policy).err()?;
    Some(format!("spec.resourcePolicy: {problem}"))
}

/// Puts the figures of `observed` into `status`, and returns the condition `Ready`.
fn record_measurement(status: &mut QueueStatus, observed: Option<&Observed>) -> ConditionUpdate {
    let unknown = |message: &str| {
        ConditionUpdate::unknown(ConditionType::Ready, Reason::NotMeasured, message)
    };
    match observed {
        None => unknown("the queue has no recent measurement"),
        Some(Observed::Failed(failure)) => unknown(failure),
        Some(Observed::NotOpen(reason)) => {
            status.phase = Some(QueuePhase::Creating);
            status.starting_timestamp = None;
            not_ready(Reason::Creating, reason)
        }
        Some(Observed::Open(backlog)) => {
            status.phase = Some(QueuePhase::Active);
            status.starting_timestamp = Time::from_millis(backlog.began.as_millis()).ok();
            status.visible = Some(backlog.visible);
            status.in_flight = Some(backlog.in_flight);
            status.dead = Some(backlog.dead_visible + backlog.dead_in_flight);
            let has_records = backlog.visible > 0 || backlog.in_flight > 0;
            status.oldest = has_records.then(|| age_text(backlog.oldest_age.as_secs()));
            status.expired = Some(backlog.expired);
            status.state_bytes = Some(backlog.state_bytes);
            match &backlog.limit {
                Some(limit) => not_ready(Reason::LimitReached, limit.to_string()),
                None => ConditionUpdate::holds(
                    ConditionType::Ready,
                    Reason::AsExpected,
                    "workers can receive records",
                ),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use anabranch_crds::condition::ConditionStatus;
    use anabranch_domain::{QueueId, QueueUid, Timestamp};
    use anabranch_queues::Limit;
    use serde_json::json;

    use super::*;

    #[test]
    fn figures_are_shown_only_while_they_are_measured() {
        let account = Account::new(
            "000000000000".parse().expect("an account ID"),
            "us-east-1".parse().expect("a region"),
        );
        let spec = serde_json::from_value(json!({ "stream": "orders" })).expect("a spec");
        let mut object = Queue::new("work", spec);
        let mut millis = 0..;
        let mut observe = |acceptance: &QueueAcceptance, observed: Option<Observed>| {
            let now = Time::from_millis(millis.next().expect("endless")).expect("a time");
            let status = of(&object, acceptance, observed.as_ref(), &account, now);
            let is_written = object.status.replace(status.clone()).as_ref() != Some(&status);
            let ready = &status.conditions[0];
            (
                ready.status,
                ready.reason,
                status.phase,
                status.dead,
                is_written,
            )
        };
        let open = |limit| {
            Some(Observed::Open(Backlog {
                began: Timestamp::from_secs(1),
                visible: 1,
                in_flight: 2,
                dead_visible: 3,
                dead_in_flight: 4,
                oldest_age: Duration::from_secs(90),
                expires_in: Duration::from_hours(23),
                expired: 0,
                since_expiry: None,
                last_receive: None,
                state_bytes: 100,
                limit,
            }))
        };
        let id = QueueId::from_bits(1);
        let uid = QueueUid::from_bits(2);
        let accepted = QueueAcceptance::Accepted { id, uid };
        let yes = ConditionStatus::True;
        let no = ConditionStatus::False;
        let unknown = ConditionStatus::Unknown;
        let creating = Some(QueuePhase::Creating);
        let active = Some(QueuePhase::Active);
        for (observed, expected) in [
            (None, (unknown, Reason::NotMeasured, creating, None, true)),
            (
                Some(Observed::of(&Ok(None))),
                (no, Reason::Creating, creating, None, true),
            ),
            (open(None), (yes, Reason::AsExpected, active, Some(7), true)),
            (
                open(None),
                (yes, Reason::AsExpected, active, Some(7), false),
            ),
            (
                open(Some(Limit::InFlight)),
                (no, Reason::LimitReached, active, Some(7), true),
            ),
            (
                Some(Observed::Failed(String::new())),
                (unknown, Reason::NotMeasured, active, None, true),
            ),
        ] {
            assert_eq!(observe(&accepted, observed), expected);
        }
        assert_eq!(
            observe(&QueueAcceptance::NoStream, None),
            (no, Reason::ReferenceNotFound, None, None, true)
        );
    }
}
