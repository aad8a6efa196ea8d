//! Restarts the pods of a pool for a new pod template. The pool controller calls it.
//!
//! The `StatefulSet` has the strategy `OnDelete`: its own rolling update knows neither voters nor disruption budgets.
//!
//! **Invariants.** A pod that may be serving is deleted only if each of its replicated shards keeps a caught-up
//! majority. A template with which no pod has become ready gets one pod, and no more.

mod apply;
mod observe;
mod plan;
mod tracker;

pub(crate) use apply::{restart, stop_rolling_update};
pub(crate) use observe::{is_observed, rollout_pods};
pub(crate) use plan::{Step, next_step, tolerates_eviction};
pub(crate) use tracker::{Rollout, RolloutTracker};
