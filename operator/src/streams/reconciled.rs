//! The condition `Reconciled` of a `DataStream`: what keeps the operator from applying its spec.
//!
//! It is written apart from the other conditions, which a failed reconcile leaves as they are.

use std::time::Instant;

use anabranch_crds::Time;
use anabranch_crds::condition::{
    ConditionStatus, ConditionType, ConditionUpdate, Reason, find, record,
};
use anabranch_process::{Clock as _, SystemClock};
use kube::Resource as _;
use serde_json::json;

use super::reconcile::{StreamController, pool};
use crate::events::condition_events;
use crate::pools::Conditions;

/// `failure` is that of the last reconcile of the object `name`.
pub(super) async fn write_reconciled(
    streams: &StreamController,
    name: &str,
    failure: Option<&str>,
    pools: Option<&Conditions>,
) -> anyhow::Result<()> {
    let Some(object) = streams.catalog.object(name) else {
        return Ok(());
    };
    let stream = object.spec.stream_name.as_deref().unwrap_or(name);
    let failure = failure.map(str::to_owned);
    let failure = failure.or_else(|| streams.failures.lasting(stream, Instant::now()));
    let update = reconciled(failure, &pool(&object), pools);
    let previous = object.status.as_ref();
    let previous = previous.map_or(&[][..], |status| &status.conditions);
    let mut conditions = previous.to_vec();
    let now = Time::from_millis(SystemClock.now().as_millis())?;
    record(&mut conditions, update, object.metadata.generation, now);
    if conditions != previous {
        let status = json!({ "conditions": conditions });
        streams.catalog.write_status(&object, status).await?;
        for message in condition_events(previous, &conditions) {
            streams.events.emit(&object.object_ref(&()), message);
        }
    }
    Ok(())
}

/// A problem of the pool comes first: it makes the work on its streams fail too.
fn reconciled(failure: Option<String>, pool: &str, pools: Option<&Conditions>) -> ConditionUpdate {
    let kind = ConditionType::Reconciled;
    let of_pool = pools.and_then(|all| find(all.get(pool)?, kind));
    if let Some(it) = of_pool.filter(|it| it.status == ConditionStatus::False) {
        let text = format!("ShardPool {pool}: {}", it.message);
        return ConditionUpdate::does_not_hold(kind, it.reason, text);
    }
    match failure {
        Some(text) => ConditionUpdate::does_not_hold(kind, Reason::ReconcileFailed, text),
        None => ConditionUpdate::holds(kind, Reason::AsExpected, "no step of the operator fails"),
    }
}
