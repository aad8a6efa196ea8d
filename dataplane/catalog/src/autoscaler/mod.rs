//! Autoscaling: measures the shards of each stream, and splits and merges them to fit their load.
//!
//! ```text
//!  LoadSource ─► StreamAutoscaler ─► ScalingAction ─► SetShardBoundaries
//!                        └► autoscale::decide, in the domain
//! ```
//!
//! All rules are in `anabranch_domain::autoscale`. [`StreamAutoscaler`] handles one stream and has two callers:
//! [`Autoscaler`] in a standalone server, and the operator in a cluster.

mod loads;
mod policy;
mod rates;
mod report;
mod standalone;
mod stream_autoscaler;

pub use loads::Capacity;
pub use policy::policy;
pub use rates::{Meter, ReplicaMeter};
pub use report::{DRY_RUN, ScalingReport};
pub use standalone::Autoscaler;
pub use stream_autoscaler::{
    LoadSource, PersistSchedule, ScalingAction, ScalingDecision, ScalingTarget, StreamAutoscaler,
};
