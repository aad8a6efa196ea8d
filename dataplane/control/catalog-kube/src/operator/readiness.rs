//! Writes the conditions of `StreamConsumer` objects and of users' `Reshard` objects, for tools that know no phases.

use std::sync::Arc;

use anabranch_catalog::CatalogError;
use anabranch_crds::condition::{
    Condition, ConditionType, ConditionUpdate, Reason, kstatus, record,
};
use anabranch_crds::reshard::ReshardPhase;
use anabranch_crds::stream_consumer::StreamConsumerPhase;
use anabranch_crds::{Reshard, StreamConsumer, Time};
use kube::ResourceExt as _;
use serde_json::json;

use crate::client::Planned;
use crate::fields::{NUMBER_ANNOTATION, is_restored};
use crate::kind::Kind;
use crate::shared::Shared;
use crate::view::View;
use crate::writes::{Verb, Write};

/// Reshards wait for the write lock meanwhile. The next reconcile continues.
const WRITES_MAX: usize = 64;

/// Reports whether consumers and reshards are ready.
pub struct Readiness {
    pub(super) shared: Arc<Shared>,
}

impl Readiness {
    /// Writes the conditions that have changed.
    pub async fn report(&self) -> Result<(), CatalogError> {
        let Ok(now) = Time::from_millis(self.shared.clock.now().as_millis()) else {
            return Ok(());
        };
        let planned = || {
            let view = self.shared.view();
            let reshards = view
                .objects
                .reshards
                .values()
                .filter_map(|it| reshard_write(&view, it, now));
            let consumers = view
                .objects
                .consumers
                .values()
                .filter_map(|it| consumer_write(&view, it, now));
            let writes = reshards.chain(consumers).take(WRITES_MAX).collect();
            Planned::on(&view.objects, writes)
        };
        // The usual case. It does not wait for the write lock.
        if planned().writes.is_empty() {
            return Ok(());
        }
        let _guard = self.shared.write_lock.lock().await;
        self.shared.execute_all(vec![planned()]).await
    }
}

fn reshard_write(view: &View, object: &Reshard, now: Time) -> Option<Write> {
    let stream = view.objects.streams.get(&object.spec.stream);
    // A restored reshard is recognized by its lack of a status.
    let may_be_restored =
        object.status.is_none() && stream.is_none_or(|it| is_restored(object, it));
    if may_be_restored || object.annotations().contains_key(NUMBER_ANNOTATION) {
        return None;
    }
    let status = object.status.clone().unwrap_or_default();
    let update = match status.phase {
        ReshardPhase::Pending => {
            not_ready(Reason::Resharding, "waiting until the stream is active")
        }
        ReshardPhase::Running => not_ready(Reason::Resharding, "splits and merges are in progress"),
        ReshardPhase::Failed => not_ready(Reason::Refused, &status.message.unwrap_or_default()),
        ReshardPhase::Done => ready("the reshard has finished"),
    };
    Some(Write {
        verb: patch(object, &status.conditions, update, now)?,
        kind: Kind::Reshard,
        name: object.name_any(),
        stream: object.spec.stream.clone(),
    })
}

fn consumer_write(view: &View, object: &StreamConsumer, now: Time) -> Option<Write> {
    let stream = &object.spec.stream;
    let status = object.status.clone().unwrap_or_default();
    let update = if !view.name_of.contains_key(stream) {
        not_ready(
            Reason::ReferenceNotFound,
            &format!("the DataStream {stream} does not exist"),
        )
    } else if status.phase == StreamConsumerPhase::Active && view.is_initialized(stream) {
        ready("the consumer can subscribe")
    } else {
        not_ready(
            Reason::Creating,
            &format!("the consumer is not registered with the DataStream {stream} yet"),
        )
    };
    Some(Write {
        verb: patch(object, &status.conditions, update, now)?,
        kind: Kind::Consumer,
        name: object.name_any(),
        stream: stream.clone(),
    })
}

fn ready(message: &str) -> ConditionUpdate {
    ConditionUpdate::holds(ConditionType::Ready, Reason::AsExpected, message)
}

fn not_ready(reason: Reason, message: &str) -> ConditionUpdate {
    ConditionUpdate::does_not_hold(ConditionType::Ready, reason, message)
}

/// `None` if `update` changes nothing.
fn patch(
    object: &impl kube::Resource,
    stored: &[Condition],
    update: ConditionUpdate,
    now: Time,
) -> Option<Verb> {
    let generation = object.meta().generation;
    let mut conditions = stored.to_vec();
    record(&mut conditions, update, generation, now);
    kstatus::summarize(&mut conditions, None, generation, now);
    (conditions != stored)
        .then(|| Verb::PatchStatus(json!({ "status": { "conditions": conditions } })))
}
