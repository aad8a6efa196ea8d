//! Restarts the pods of a pool for a new pod template. The pool controller calls it.
//!
//! The `StatefulSet` has the strategy `OnDelete`: its own rolling update knows neither voters nor disruption budgets.
//! A partition cannot replace that. It lets pods go only from the last to the first, and `kubectl rollout status` reports
//! success whenever the pods above it are updated.
//!
//! **Invariants.** A pod that may be serving is deleted only if each of its replicated shards keeps a caught-up majority. Until a
//! pod with the new template is ready, the template is tried on only one pod. If that pod answers the operator, pods that cannot
//! start get the template too. A pod whose claim is being deleted is left to the replacement of volumes.

mod apply;
mod observe;
mod plan;
mod tracker;

pub(crate) use apply::{restart, stop_rolling_update};
pub(crate) use observe::{is_observed, is_ready, rollout_pods, start_failure};
pub(crate) use plan::{Step, next_step, tolerates_eviction};
pub(crate) use tracker::{Rollout, RolloutTracker};
