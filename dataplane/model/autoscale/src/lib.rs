//! The autoscaler: decides from the load of each shard how many shards a stream should have and where their boundaries
//! are. It only returns a plan.
//!
//! ```text
//! loads ─► History::observe   averages, bursts, the highest load of each shard, what consumers can read
//!              │
//!              ▼
//! decide ─► room         how many shards the stream, account, pool and rates allow
//!        ─► splitting    overloaded shards and those with a slow consumer, at quantiles of the load
//!        ─► rebalancing  without room: moves boundaries to where the load is
//!        ─► reserve      even hash key ranges for the minimum
//!        ─► merging      adjacent shards with low load over a long time
//!              │
//!              ▼
//!           Plan         what to do now, with the measured values; active limits; hot keys
//! ```
//!
//! # Design
//!
//! * The load is what producers **offer for the first time**. From the accepted load alone, a throttled shard would only
//!   look full. With retries, it would look many times as loaded as it is.
//! * **Splits are early and generous, merges late and together.** A throttled put costs most, then a late record, then a
//!   reshard, which stalls consumers. An idle shard costs least.
//! * **Merges need evidence.** The highest loads of the shards within the stabilization window must fit one shard, even
//!   if they all come at once. After a time without readings, the window starts again.
//! * **Flapping doubles the stabilization window.** A boundary that returns soon after its removal stays twice as
//!   long. With the default window, a stream thus comes to keep the shards of its daily peak.
//! * **Hot keys are isolated and reported.** A single key cannot be split, so there is no endless series of splits.
//! * **The history contains observations, not decisions.** The same inputs give the same plan. A plan that was not
//!   carried out is simply created again.
//!
//! **Invariants:**
//! * A plan keeps all hash keys covered without gaps and overlaps.
//! * A plan stays within `max_shards` and the limits of the stream, account, pool and catalog.
//! * Merges never go below the minimum.
//! * No boundary is removed while the load of a shard is unknown.
//! * There is no plan while the stream is being resharded.

mod averages;
mod aws_on_demand;
mod consumers;
mod history;
mod hot_key;
mod inputs;
mod loads;
mod merging;
mod overloaded;
mod persisted;
mod plan;
mod policy;
mod reasons;
mod rebalancing;
mod reserve;
mod room;
mod run;
mod shard_history;
mod split_points;
mod splitting;
mod window_max;

use std::time::Duration;

use anabranch_domain::{ShardId, Timestamp};

pub use history::History;
pub use inputs::Sketches;
pub use loads::{Headroom, ImplausibleReading, Reading, ShardLoad, StreamLoads, WriteLimits};
pub use persisted::PersistedHistory;
pub use plan::{
    Hold, HotKey, Limit, Merge, MergeReason, Move, MoveReason, Overloaded, Plan, Split, SplitReason,
};
pub use policy::{
    HotKeyPolicy, Minimum, Policy, RatePolicy, RateUnit, ScalingRules, ScheduledMinimum,
    SelectPolicy, Strategy,
};
pub use reasons::is_autoscaler_reason;
pub use split_points::{SplitRequest, split_points};

use inputs::Inputs;
use room::Room;

#[cfg(test)]
mod autoscale_test;
#[cfg(test)]
mod fixture;
#[cfg(test)]
mod invariants_test;
#[cfg(test)]
mod limits_test;
#[cfg(test)]
mod traffic_test;

/// The shards for which the next decision needs a sketch.
pub fn shards_to_sketch(
    policy: &Policy,
    loads: &StreamLoads,
    history: &History,
    now: Timestamp,
) -> Vec<ShardId> {
    if policy.is_paused || loads.is_resharding || policy.strategy != Strategy::Load {
        return Vec::new();
    }
    let inputs = Inputs {
        policy,
        loads,
        history,
        now,
    };
    let overloads = splitting::overloads(inputs);
    overloads.iter().map(|overload| overload.shard.id).collect()
}

/// Creates the plan. The history must have observed `loads` ([`History::observe`]).
pub fn decide(
    policy: &Policy,
    loads: &StreamLoads,
    sketches: &Sketches,
    history: &History,
    now: Timestamp,
) -> Plan {
    let inputs = Inputs {
        policy,
        loads,
        history,
        now,
    };
    let mut plan = empty_plan(loads, history);
    if !loads.limits.are_none() {
        plan.unmeasured = inputs.unmeasured();
    }

    if policy.is_paused {
        let required = loads::shards_for(plan.load / policy.target);
        plan.desired_shards = plan.desired_shards.max(required);
        return plan.held(Hold::Paused);
    }
    if loads.is_resharding {
        return plan.held(Hold::Resharding);
    }

    let mut room = Room::of(inputs);
    if loads.limits.are_none() {
        reserve::split(inputs, &mut room, &mut plan);
        plan.hold = plan.is_empty().then_some(Hold::NoLimits);
        return plan;
    }

    match policy.strategy {
        Strategy::Load => splitting::split(inputs, sketches, &mut room, &mut plan),
        Strategy::AwsOnDemand => aws_on_demand::split(inputs, &mut room, &mut plan),
    }
    reserve::split(inputs, &mut room, &mut plan);
    // Merges are planned only if nothing else is. Splits are urgent, and merges in the same reshard would delay the next ones.
    if plan.is_empty() {
        merging::merge(inputs, &mut plan);
    }
    if plan.is_empty() && plan.unmeasured > 0 {
        return plan.held(Hold::Unmeasured);
    }
    plan
}

/// A plan without changes, with the measured load of the stream.
fn empty_plan(loads: &StreamLoads, history: &History) -> Plan {
    Plan {
        open_shards: loads.open_shards(),
        desired_shards: loads.open_shards(),
        load: history.total_load(),
        refused_share: history.newest_throttled_share(),
        ..Plan::default()
    }
}

/// When shards will be merged if the load stays as it is, to within ten seconds. This costs as much as ten decisions.
pub fn next_merge_at(
    policy: &Policy,
    loads: &StreamLoads,
    history: &History,
    now: Timestamp,
) -> Option<Timestamp> {
    const PRECISION: Duration = Duration::from_secs(10);
    let inputs = Inputs {
        policy,
        loads,
        history,
        now,
    };
    let is_due = |at| merging::due_at(inputs, at).is_some();
    let mut early = now;
    let mut late = now.plus(policy.loads_kept());
    if policy.is_paused || !inputs.may_remove_boundaries() || is_due(early) || !is_due(late) {
        return None;
    }

    // A binary search: merges are not due at `early`, and are due at `late`.
    while late.saturating_since(early) > PRECISION {
        let middle = early.plus(late.saturating_since(early) / 2);
        if is_due(middle) {
            late = middle;
        } else {
            early = middle;
        }
    }
    Some(late)
}
