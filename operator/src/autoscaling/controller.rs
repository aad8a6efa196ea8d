//! The state of the operator's autoscaler.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::autoscaler::{ConsumerLags, PersistSchedule, StreamAutoscaler};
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
use crate::pools::FreeCapacity;

/// Histories are persisted in the status of the `DataStream`, so a short interval would load the Kubernetes API.
const PERSIST_INTERVAL: Duration = Duration::from_mins(5);

/// Scales all streams of a namespace.
pub struct Autoscaling {
    pub(super) context: Arc<Context>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) status_cache: Arc<StatusCache>,
    pub(super) capacities: Arc<FreeCapacity>,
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
}

impl Autoscaling {
    pub fn new(
        context: Arc<Context>,
        clock: Arc<dyn Clock>,
        prometheus: Option<Prometheus>,
        status_cache: Arc<StatusCache>,
        capacities: Arc<FreeCapacity>,
        lags: Arc<ConsumerLags>,
        metrics: AutoscalingMetrics,
    ) -> Self {
        let observer = Observer::new(prometheus, RemoteLoads::new(Arc::clone(&context.pods)));
        Self {
            context,
            clock,
            status_cache,
            capacities,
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
        }
    }
}

/// The stored `status.autoscaling` of `object`.
pub(super) fn status_of(object: &DataStream) -> Option<&AutoscalingStatus> {
    object.status.as_ref()?.autoscaling.as_ref()
}
