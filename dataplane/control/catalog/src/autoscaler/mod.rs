//! Autoscaling: measures the shards of each stream, and splits and merges them to fit their load.
//!
//! ```text
//!  readings ───► StreamAutoscaler ─► ScalingAction ─► SetShardBoundaries
//!                        └► anabranch_autoscale::decide
//! ```
//!
//! All rules are in `anabranch_autoscale`. [`StreamAutoscaler`] handles one stream and has two callers:
//! [`Autoscaler`] in a standalone server, and the operator in a cluster.

mod consumer_lags;
mod loads;
mod metrics;
mod policy;
mod report;
mod standalone;
mod stream_autoscaler;

pub use anabranch_crds::data_stream::WindowStatus;
pub use consumer_lags::{ConsumerLags, MeasuredLag};
pub use loads::{headroom, opened_at};
pub use metrics::ScalingMetrics;
pub use policy::ScalingSettings;
pub use report::{DRY_RUN, ScalingReport};
pub use standalone::Autoscaler;
pub use stream_autoscaler::{
    Observation, PersistSchedule, ScalingAction, ScalingDecision, ScalingTarget, StreamAutoscaler,
};
