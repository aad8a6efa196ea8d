//! The state of the operator's autoscaler.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_autoscale::{Limit, Plan};
use anabranch_catalog::autoscaler::{
    ConsumerLags, PersistSchedule, ScalingTarget, StreamAutoscaler,
};
use anabranch_crds::DataStream;
use anabranch_crds::data_stream::AutoscalingStatus;
use anabranch_domain::{StreamUid, Timestamp};
use anabranch_process::Clock;
use anabranch_shard_api::RemoteLoads;

use super::metrics::AutoscalingMetrics;
use super::observe::Observer;
use super::prometheus::Prometheus;
use super::status_cache::StatusCache;
use crate::context::Context;
use crate::pools::Capacity;

/// Histories are persisted in the status of the `DataStream`, so a short interval would load the Kubernetes API.
const PERSIST_INTERVAL: Duration = Duration::from_mins(5);
/// How long a request for slots outlasts the plan that has made it, so that pods do not come and go with each burst.
const SHORTAGE_KEPT: Duration = Duration::from_mins(1);

/// Scales all streams of a namespace.
pub struct Autoscaling {
    pub(super) context: Arc<Context>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) status_cache: Arc<StatusCache>,
    pub(super) capacity: Arc<Capacity>,
    pub(super) lags: Arc<ConsumerLags>,
    pub(super) metrics: AutoscalingMetrics,
    pub(super) observer: Observer,
    pub(super) streams: BTreeMap<StreamUid, StreamState>,
}

/// What the autoscaler keeps of one stream between rounds.
pub(super) struct StreamState {
    pub(super) autoscaler: StreamAutoscaler,
    pub(super) persist_schedule: PersistSchedule,
    /// The history as JSON, as `status.autoscaling.memory` has it.
    pub(super) persisted: Option<String>,
    shortage: Option<Shortage>,
}

/// A plan for which the pool had too few slots.
#[derive(Clone, Copy)]
struct Shortage {
    desired_shards: u32,
    at: Timestamp,
}

impl Autoscaling {
    pub fn new(
        context: Arc<Context>,
        clock: Arc<dyn Clock>,
        prometheus: Option<Prometheus>,
        status_cache: Arc<StatusCache>,
        capacity: Arc<Capacity>,
        lags: Arc<ConsumerLags>,
        metrics: AutoscalingMetrics,
    ) -> Self {
        let observer = Observer::new(prometheus, RemoteLoads::new(Arc::clone(&context.pods)));
        Self {
            context,
            clock,
            status_cache,
            capacity,
            lags,
            metrics,
            observer,
            streams: BTreeMap::new(),
        }
    }
}

impl StreamState {
    /// Continues with the history in the status of the object. An unreadable history is dropped: merges then wait
    /// longer.
    pub(super) fn resume(object: &DataStream, now: Timestamp) -> Self {
        let persisted = status_of(object).and_then(|status| status.memory.clone());
        let history = persisted
            .as_deref()
            .and_then(|json| serde_json::from_str(json).ok());
        Self {
            autoscaler: history.map_or_else(StreamAutoscaler::default, StreamAutoscaler::resume),
            persist_schedule: PersistSchedule::new(PERSIST_INTERVAL, now),
            persisted,
            shortage: None,
        }
    }

    /// The number of shards for which the pool should have slots, if it has limited `plan` or a recent one. Otherwise 0.
    pub(super) fn shards_to_request(
        &mut self,
        plan: &Plan,
        target: &ScalingTarget<'_>,
        now: Timestamp,
    ) -> u32 {
        if plan.limited_by == Some(Limit::Pool) {
            self.shortage = Some(Shortage {
                desired_shards: plan.desired_shards,
                at: now,
            });
        }
        self.shortage
            .take_if(|shortage| shortage.at.plus(SHORTAGE_KEPT) < now);
        let desired = self.shortage.map_or(0, |shortage| shortage.desired_shards);
        let quotas = [target.headroom.stream, target.headroom.account]
            .into_iter()
            .flatten();
        quotas
            .map(|more| plan.open_shards.saturating_add(more))
            .fold(desired.min(target.policy.max_shards), u32::min)
    }
}

/// The stored `status.autoscaling` of `object`.
pub(super) fn status_of(object: &DataStream) -> Option<&AutoscalingStatus> {
    object.status.as_ref()?.autoscaling.as_ref()
}
