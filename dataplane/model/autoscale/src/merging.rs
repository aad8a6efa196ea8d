//! Merges adjacent shards after a long time with low load, in as few reshards as possible.

use std::time::Duration;

use anabranch_domain::Timestamp;

use crate::inputs::Inputs;
use crate::loads::{ShardLoad, width};
use crate::plan::{Hold, Merge, MergeReason, Move, Plan};
use crate::policy::Strategy;
use crate::run::{Run, fits_one_shard, join_cheapest};
use crate::shard_history::Usage;
use crate::{aws_on_demand, reserve, room};

/// A reshard is worth its cost if it removes one shard in this many. Smaller merges wait for a second stabilization window,
/// unless they reach the minimum shard count.
const WORTHWHILE: u32 = 5;

/// Adds the merges that are due to an empty plan.
pub(crate) fn merge(inputs: Inputs<'_>, plan: &mut Plan) {
    if !inputs.may_remove_boundaries() {
        return;
    }
    let open = plan.open_shards;
    let allowed = room::removable(inputs);
    let maximum = inputs.policy.max_shards;
    if open > maximum {
        plan.desired_shards = plan.desired_shards.min(maximum);
        plan.merges = down_to_maximum(inputs, allowed.min(open - maximum));
        return;
    }
    if open == inputs.policy.floor() {
        return plan.moves.extend(restored_reserve(inputs));
    }

    let Some(due) = due_at(inputs, inputs.now) else {
        return;
    };
    let desired = plan.desired_shards.saturating_sub(due.loss());
    plan.desired_shards = desired.max(inputs.policy.floor());
    plan.hold = lagging_consumer(inputs);
    if plan.hold.is_some() || allowed == 0 {
        return;
    }

    let Proposal { mut merges, even } = due;
    if let Some(even) = even.filter(|even| even.loss() <= allowed) {
        return plan.moves.push(even);
    }
    if merges.is_empty() {
        let usage = |shard: &ShardLoad, _| usage(inputs, shard, inputs.now, 1);
        return plan
            .moves
            .extend(reserve::even_shards(inputs, open - allowed, usage));
    }

    // The scale-down rate may allow only a part of the merges.
    let mut left = allowed;
    for merge in &mut merges {
        merge.at.truncate(left as usize);
        merge.shards.truncate(merge.at.len() + 1);
        left -= merge.loss();
    }
    merges.retain(|merge| !merge.at.is_empty());
    plan.merges = merges;
}

/// Restores the even boundaries of the minimum shard count, once the load that displaced them has gone.
fn restored_reserve(inputs: Inputs<'_>) -> Option<Move> {
    let width_max = reserve::width_max(inputs);
    let is_uneven = inputs
        .loads
        .shards
        .iter()
        .any(|shard| width(shard.range) > width_max);
    if !is_uneven || lagging_consumer(inputs).is_some() {
        return None;
    }
    let usage = |shard: &ShardLoad, _| usage(inputs, shard, inputs.now, 1);
    reserve::even_shards(inputs, inputs.policy.floor(), usage)
}

/// The reason to hold merges back, if the lag of a consumer grows.
fn lagging_consumer(inputs: Inputs<'_>) -> Option<Hold> {
    let name = inputs.history.consumers.lagging.clone();
    (name.is_some() || inputs.has_slow_consumer()).then_some(Hold::LagGrows(name))
}

/// The merges that the observed load allows.
pub(crate) struct Proposal {
    merges: Vec<Merge>,
    /// The alternative of replacing all shards by the minimum number of even ones, if the load allows it and `merges` do not lead
    /// there.
    even: Option<Move>,
}

impl Proposal {
    /// How many shards the proposal removes.
    fn loss(&self) -> u32 {
        let merged = || self.merges.iter().map(Merge::loss).sum();
        self.even.as_ref().map_or_else(merged, Move::loss)
    }
}

/// The merges that are due at `at`, if the load stays as it is until then.
pub(crate) fn due_at(inputs: Inputs<'_>, at: Timestamp) -> Option<Proposal> {
    let open = inputs.loads.open_shards();
    let floor = inputs.policy.floor();
    if open <= floor {
        return None;
    }
    let proposal = propose(inputs, at, 1);
    let loss = proposal.loss();
    let left = open.saturating_sub(loss);
    // While a falling load leaves the window, each round would find some more shards to merge. So a merge waits until
    // few others would follow soon.
    let is_last = || {
        let soon = at.plus(inputs.policy.scale_down.stabilization / 4);
        propose(inputs, soon, 1).loss() <= loss + left / WORTHWHILE
    };
    let is_due = loss > 0
        && (left <= floor
            || loss * WORTHWHILE >= open && is_last()
            || propose(inputs, at, 2).loss() > 0);
    is_due.then_some(proposal)
}

/// The highest loads of a shard in the last `windows` stabilization windows before `at`. `None` if they are not known.
fn usage(inputs: Inputs<'_>, shard: &ShardLoad, at: Timestamp, windows: u32) -> Option<Usage> {
    let window = inputs.history.merge_window(inputs.policy, shard, at);
    let history = inputs.measured(shard)?;
    let start = at.minus(window * windows);
    (history.has_settled() && history.is_known_since(start)).then(|| history.usage_since(start))
}

/// What could be merged at `at`, by the highest loads in the last `windows` stabilization windows.
fn propose(inputs: Inputs<'_>, at: Timestamp, windows: u32) -> Proposal {
    let floor = inputs.policy.floor();
    let width_max = reserve::width_max(inputs);
    let usage = |shard: &ShardLoad| usage(inputs, shard, at, windows);
    let shards_to_keep = match inputs.policy.strategy {
        Strategy::Load => floor,
        Strategy::AwsOnDemand => floor.max(aws_on_demand::shards_to_keep(inputs.history)),
    };
    let mut spare = inputs.loads.open_shards().saturating_sub(shards_to_keep);
    let may_reach_floor = spare + floor == inputs.loads.open_shards();

    // Each shard joins the run before it if it can, and otherwise starts a new run.
    let mut runs = Vec::new();
    let mut current = None::<Run>;
    for shard in &inputs.loads.shards {
        match (&mut current, usage(shard)) {
            (Some(run), Some(next))
                if spare > 0
                    && fits_one_shard(inputs, run.usage.plus(next))
                    && run.width + width(shard.range) <= width_max
                    && !reserve::is_even_boundary(shard.range.start(), floor) =>
            {
                run.join(Run::of(shard, next));
                spare -= 1;
            }
            (_, next) => {
                let ended =
                    std::mem::replace(&mut current, next.map(|usage| Run::of(shard, usage)));
                runs.extend(ended.filter(Run::has_several_shards));
            }
        }
    }
    runs.extend(current.filter(Run::has_several_shards));

    // If a rate allows only some of the merges, the narrowest go first.
    runs.sort_by(|one, other| one.width.total_cmp(&other.width));
    let window = inputs.policy.scale_down.stabilization;
    let merges = runs.into_iter().map(|run| idle_merge(run, window));
    let even = (may_reach_floor && spare > 0)
        .then(|| reserve::even_shards(inputs, floor, |shard, _| usage(shard)));
    Proposal {
        merges: merges.collect(),
        even: even.flatten(),
    }
}

/// There are more shards than `max_shards`, for example after it was lowered. Removes `number`, whatever their load.
fn down_to_maximum(inputs: Inputs<'_>, number: u32) -> Vec<Merge> {
    let runs = inputs.loads.shards.iter().map(|shard| {
        let usage = inputs.measured(shard)?.usage_since(inputs.now);
        Some(Run::of(shard, usage))
    });
    let why = MergeReason::AboveMaximum {
        maximum: inputs.policy.max_shards,
    };
    join_cheapest(runs.collect(), number, |_| true)
        .into_iter()
        .map(|run| run.into_merge(why))
        .collect()
}

/// The merge of a run whose load has been low for the stabilization `window`.
fn idle_merge(run: Run, window: Duration) -> Merge {
    let why = MergeReason::Idle {
        sum: run.usage.mean,
        peak: run.usage.peak,
        quiet_secs: window.as_secs(),
    };
    run.into_merge(why)
}
