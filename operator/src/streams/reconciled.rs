//! Reports in the condition `Reconciled` of a `DataStream` what prevents the operator from applying its spec.
//!
//! It is written apart from the other conditions, which a failed reconcile leaves as they are.

use std::time::Instant;

use anabranch_crds::Time;
use anabranch_crds::condition::kstatus::summarize;
use anabranch_crds::condition::{
    Condition, ConditionStatus, ConditionType, ConditionUpdate, Reason, find, record,
};
use anabranch_process::{Clock as _, SystemClock};
use serde_json::json;

use super::controller::StreamController;
use super::placement::desired_pool;
use crate::pools::Conditions;

/// Writes the condition for the object `name`. `failure` is the error of its last reconcile.
pub(super) async fn write_reconciled(
    streams: &StreamController,
    name: &str,
    failure: Option<&str>,
    pools: Option<&Conditions>,
) -> anyhow::Result<()> {
    let Some(object) = streams.context.catalog.object(name) else {
        return Ok(());
    };

    let stream = object.spec.stream_name.as_deref().unwrap_or(name);
    let is_status_outdated = failure.is_some();
    let failure = failure
        .map(str::to_owned)
        .or_else(|| streams.context.failures.lasting(stream, Instant::now()));
    let update = reconciled(failure, &desired_pool(&object), pools);

    let previous = object
        .status
        .as_ref()
        .map_or(&[][..], |status| &status.conditions);
    let mut conditions = previous.to_vec();
    let now = Time::from_millis(SystemClock.now().as_millis())?;
    record(&mut conditions, update, object.metadata.generation, now);
    if is_status_outdated {
        summarize_failure(&mut conditions, object.metadata.generation, now);
    }
    if conditions != previous {
        let status = json!({ "conditions": conditions });
        streams
            .context
            .catalog
            .streams()
            .write_status(&object, status)
            .await?;
        streams.context.emit_changes(&object, previous, &conditions);
    }
    Ok(())
}

/// Renews `Reconciling` or `Stalled` after a failed reconcile, which has left the former obstacle there. The condition `Reconciled`
/// names the present one, also if that is a problem of the pool.
fn summarize_failure(conditions: &mut Vec<Condition>, generation: Option<i64>, now: Time) {
    let obstacle = find(conditions, ConditionType::Reconciled).cloned();
    summarize(conditions, obstacle.as_ref(), generation, now);
}

/// A problem of the pool comes first: it makes the work on its streams fail too.
fn reconciled(failure: Option<String>, pool: &str, pools: Option<&Conditions>) -> ConditionUpdate {
    let kind = ConditionType::Reconciled;
    let of_pool = pools.and_then(|all| find(all.get(pool)?, kind));
    if let Some(problem) = of_pool.filter(|condition| condition.status == ConditionStatus::False) {
        let text = format!("ShardPool {pool}: {}", problem.message);
        return ConditionUpdate::does_not_hold(kind, problem.reason, text);
    }
    // The work on a shard only knows that it has no pods. The pool knows why, for example because of a quota.
    let limit = pools
        .and_then(|all| find(all.get(pool)?, ConditionType::ScalingLimited))
        .filter(|condition| condition.status == ConditionStatus::True);
    match (failure, limit) {
        (Some(error), Some(limit)) => {
            let text = format!("{error}. ShardPool {pool}: {}", limit.message);
            ConditionUpdate::does_not_hold(kind, Reason::ReconcileFailed, text)
        }
        (Some(text), None) => ConditionUpdate::does_not_hold(kind, Reason::ReconcileFailed, text),
        (None, _) => {
            ConditionUpdate::holds(kind, Reason::AsExpected, "no step of the operator fails")
        }
    }
}

#[cfg(test)]
mod tests {
    use anabranch_crds::condition::kstatus::summary;

    use super::*;

    #[test]
    fn an_obstacle_that_has_ended_is_replaced_while_the_reconcile_fails() {
        let now = Time::from_millis(0).expect("a time");
        for reason in [
            Reason::ReconcileFailed,
            Reason::RolloutBlocked,
            Reason::Paused,
        ] {
            let mut conditions = Vec::new();
            for update in [
                ConditionUpdate::holds(ConditionType::Ready, Reason::AsExpected, ""),
                ConditionUpdate::holds(ConditionType::Stalled, Reason::NoLeader, ""),
                ConditionUpdate::does_not_hold(ConditionType::Reconciled, reason, ""),
            ] {
                record(&mut conditions, update, None, now);
            }
            summarize_failure(&mut conditions, None, now);
            assert_eq!(summary(&conditions).map(|it| it.reason), Some(reason));
        }
    }

    #[test]
    fn only_a_failing_stream_names_the_limit_of_its_pool() {
        let limit = ConditionUpdate::holds(
            ConditionType::ScalingLimited,
            Reason::LimitReached,
            "exceeded quota",
        );
        let mut conditions = Vec::new();
        record(
            &mut conditions,
            limit,
            None,
            Time::from_millis(0).expect("a time"),
        );
        let pools = Conditions::from([("shared".to_owned(), conditions)]);

        let failing = reconciled(Some("no pods".to_owned()), "shared", Some(&pools));
        assert_eq!(failing.message, "no pods. ShardPool shared: exceeded quota");
        assert_eq!(
            reconciled(None, "shared", Some(&pools)).status,
            ConditionStatus::True
        );
    }
}
