//! Merges adjacent shards after a long time with low load, in as few reshards as possible.

use std::time::Duration;

use super::loads::{ShardLoad, count, width};
use super::plan::{Hold, Merge, MergeReason, Move, Plan};
use super::policy::Strategy;
use super::shard_history::Usage;
use super::{Inputs, aws_on_demand, reserve, room};
use anabranch_domain::{HashKey, ShardId, Timestamp};

/// The peaks of merged shards add up to at most this.
const PEAK_MAX: f64 = 0.9;
/// A reshard is worth its cost if it removes one shard in this many. Smaller merges wait for a second window.
const WORTHWHILE: u32 = 5;

/// Adds the merges that are due to an empty plan.
pub(super) fn merge(inputs: Inputs<'_>, plan: &mut Plan) {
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
    if let Some(even) = even.filter(|it| it.loss() <= allowed) {
        return plan.moves.push(even);
    }
    if merges.is_empty() {
        let usage = |shard: &ShardLoad, _| usage(inputs, shard, inputs.now, 1);
        return plan
            .moves
            .extend(reserve::even_shards(inputs, open - allowed, usage));
    }
    let mut left = allowed;
    for merge in &mut merges {
        merge.at.truncate(left as usize);
        merge.shards.truncate(merge.at.len() + 1);
        left -= merge.loss();
    }
    merges.retain(|merge| !merge.at.is_empty());
    plan.merges = merges;
}

/// Boundaries that have moved to a load return to their even places when it has gone.
fn restored_reserve(inputs: Inputs<'_>) -> Option<Move> {
    let width_max = reserve::width_max(inputs);
    let is_uneven = inputs
        .loads
        .shards
        .iter()
        .any(|it| width(it.range) > width_max);
    if !is_uneven || lagging_consumer(inputs).is_some() {
        return None;
    }
    let usage = |shard: &ShardLoad, _| usage(inputs, shard, inputs.now, 1);
    reserve::even_shards(inputs, inputs.policy.floor(), usage)
}

fn lagging_consumer(inputs: Inputs<'_>) -> Option<Hold> {
    let is_slow = |it: &ShardLoad| {
        inputs
            .measured(it)
            .is_some_and(|it| it.read_capacity().is_some())
    };
    let name = inputs.history.consumers.lagging.clone();
    (name.is_some() || inputs.loads.shards.iter().any(is_slow)).then_some(Hold::LagGrows(name))
}

/// What the load allows to merge.
pub(super) struct Proposal {
    merges: Vec<Merge>,
    /// The even shards of the minimum, if the load allows them and the merges do not end there.
    even: Option<Move>,
}

impl Proposal {
    fn loss(&self) -> u32 {
        let merged = || self.merges.iter().map(Merge::loss).sum();
        self.even.as_ref().map_or_else(merged, Move::loss)
    }
}

/// The merges that are due at `at`, if the load stays as it is until then.
pub(super) fn due_at(inputs: Inputs<'_>, at: Timestamp) -> Option<Proposal> {
    let open = inputs.loads.open_shards();
    let floor = inputs.policy.floor();
    if open <= floor {
        return None;
    }
    let proposal = propose(inputs, at, 1);
    let loss = proposal.loss();
    let left = open.saturating_sub(loss);
    // While a falling load leaves the window, each round would find some more shards to merge.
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

fn propose(inputs: Inputs<'_>, at: Timestamp, windows: u32) -> Proposal {
    let floor = inputs.policy.floor();
    let width_max = reserve::width_max(inputs);
    let usage = |shard: &ShardLoad| usage(inputs, shard, at, windows);
    let mut spare = inputs
        .loads
        .open_shards()
        .saturating_sub(match inputs.policy.strategy {
            Strategy::Load => floor,
            Strategy::AwsOnDemand => floor.max(aws_on_demand::shards_to_keep(inputs.history)),
        });
    let may_reach_floor = spare + floor == inputs.loads.open_shards();
    let mut runs = Vec::new();
    let mut current = None::<Run>;
    for shard in &inputs.loads.shards {
        match (&mut current, usage(shard)) {
            (Some(run), Some(next))
                if spare > 0
                    && fits(inputs, run.usage.plus(next))
                    && run.width + width(shard.range) <= width_max
                    && !reserve::is_even_boundary(shard.range.start(), floor) =>
            {
                run.join(Run::of(shard, next));
                spare -= 1;
            }
            (_, next) => {
                let ended = std::mem::replace(&mut current, next.map(|it| Run::of(shard, it)));
                runs.extend(ended.filter(|run| run.shards.len() > 1));
            }
        }
    }
    runs.extend(current.filter(|run| run.shards.len() > 1));
    // If a rate allows only some of them, the narrowest go first.
    runs.sort_by(|one, other| one.width.total_cmp(&other.width));
    let window = inputs.policy.scale_down.stabilization;
    let merges = runs.into_iter().map(|run| run.into_idle_merge(window));
    let even = (may_reach_floor && spare > 0)
        .then(|| reserve::even_shards(inputs, floor, |shard, _| usage(shard)));
    Proposal {
        merges: merges.collect(),
        even: even.flatten(),
    }
}

/// Whether one shard takes this load, and its consumers keep up with it.
pub(super) fn fits(inputs: Inputs<'_>, usage: Usage) -> bool {
    let below = match inputs.policy.strategy {
        Strategy::Load => inputs.policy.merge_below(),
        Strategy::AwsOnDemand => aws_on_demand::HALF_FULL,
    };
    usage.mean < below * inputs.history.consumers.capacity()
        && usage.peak < PEAK_MAX
        && usage.read < PEAK_MAX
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
    let runs = join_cheapest(runs.collect(), number, |_| true).into_iter();
    runs.map(|run| run.into_merge(why)).collect()
}

/// Removes up to `number` boundaries between adjacent `runs`: those with the least load, and of idle ones the narrowest.
/// A shard without a run stays. Returns the runs of several shards.
pub(super) fn join_cheapest(
    mut runs: Vec<Option<Run>>,
    number: u32,
    is_allowed: impl Fn(Usage) -> bool,
) -> Vec<Run> {
    // A shard of the mean width costs as much as a tenth of the write limit.
    let width_cost = 0.1 * f64::from(count(runs.len()));
    for _ in 0..number {
        let pairs = runs.windows(2).enumerate().filter_map(|(index, pair)| {
            let left = pair[0].as_ref()?;
            let right = pair[1].as_ref()?;
            let usage = left.usage.plus(right.usage);
            let cost = usage.mean.max(usage.peak) + width_cost * (left.width + right.width);
            is_allowed(usage).then_some((index, cost))
        });
        let Some((index, _)) = pairs.min_by(|one, other| one.1.total_cmp(&other.1)) else {
            break;
        };
        if let (Some(right), Some(left)) = (runs.remove(index + 1), &mut runs[index]) {
            left.join(right);
        }
    }
    let runs = runs.into_iter().flatten();
    runs.filter(|run| run.shards.len() > 1).collect()
}

/// Adjacent shards that become one.
pub(super) struct Run {
    /// Each with its first hash key.
    shards: Vec<(ShardId, HashKey)>,
    pub(super) usage: Usage,
    width: f64,
}

impl Run {
    pub(super) fn of(shard: &ShardLoad, usage: Usage) -> Self {
        Self {
            shards: vec![(shard.id, shard.range.start())],
            usage,
            width: width(shard.range),
        }
    }

    fn join(&mut self, next: Self) {
        self.shards.extend(next.shards);
        self.usage = self.usage.plus(next.usage);
        self.width += next.width;
    }

    fn into_idle_merge(self, window: Duration) -> Merge {
        let why = MergeReason::Idle {
            sum: self.usage.mean,
            peak: self.usage.peak,
            quiet_secs: window.as_secs(),
        };
        self.into_merge(why)
    }

    pub(super) fn into_merge(self, why: MergeReason) -> Merge {
        Merge {
            shards: self.shards.iter().map(|(id, _)| *id).collect(),
            at: self.shards.iter().skip(1).map(|(_, key)| *key).collect(),
            why,
        }
    }
}
