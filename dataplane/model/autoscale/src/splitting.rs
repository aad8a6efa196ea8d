//! Splits overloaded shards, each at once into as many parts as it will need.

use std::time::Duration;

use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::{HashKey, ShardId, Timestamp};

use crate::history::share;
use crate::inputs::{Inputs, Sketches};
use crate::loads::{ShardLoad, count, shards_for, width};
use crate::plan::{HotKey, Limit, Plan, Split, SplitReason};
use crate::policy::{HotKeyPolicy, SelectPolicy};
use crate::room::{Claim, Room, share_out};
use crate::shard_history::{Bursts, ShardHistory};
use crate::split_points::{SplitRequest, split_points};
use crate::{hot_key, rebalancing};

/// Maximum number of parts of one split. A part that is still overloaded is split again a few seconds later.
const PARTS_MAX: u32 = 16;
/// A split provides for this multiple of the load, because a load that has grown usually goes on growing.
const GROWTH: f64 = 1.3;
/// Bursts cause a split if the stream throttles this fraction of its writes, …
const THROTTLED_SHARE_MIN: f64 = 0.01;
/// … or if the shard has throttled this many of them.
const BURSTS_MIN: u32 = 3;
/// The key of a burst is isolated only from a shard with more than this fraction of all hash keys.
const ISOLATING_WIDTH_MIN: f64 = 1.0 / 32.0;
/// A peak that is younger may still be growing.
const PEAK_AGE_MIN: Duration = Duration::from_millis(500);
/// A split for a consumer assumes at least this pace, because the consumer may be slow for a moment only.
const PACE_MIN: f64 = 0.25;

/// An overloaded shard, with the cause and the load that a split must distribute.
pub(crate) struct Overload<'a> {
    pub(crate) shard: &'a ShardLoad,
    history: &'a ShardHistory,
    cause: Cause,
    /// The height of its throttled bursts, or zero.
    peak: f64,
    /// The load to distribute, in shards.
    pub(crate) demand: f64,
}

/// An overloaded shard that a split would help.
struct Candidate<'a> {
    overload: Overload<'a>,
    /// The number of parts that the shard gets if there is room, at least 2.
    parts: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    Load,
    /// The load is above the target. The shard is split with others, to save a reshard later.
    NearLoad,
    Bursts,
    Consumer,
}

/// The shards to split, most urgent first.
pub(crate) fn overloads(inputs: Inputs<'_>) -> Vec<Overload<'_>> {
    let mut overloads: Vec<_> = inputs
        .loads
        .shards
        .iter()
        .filter_map(|shard| overload(inputs, shard, inputs.measured(shard)?))
        .collect();
    if overloads
        .iter()
        .all(|overload| overload.cause == Cause::NearLoad)
    {
        overloads.clear();
    }
    overloads.sort_by(|one, other| other.demand.total_cmp(&one.demand));
    overloads
}

/// Why the shard needs more parts, and for which load. `None` if it needs none, or not yet.
fn overload<'a>(
    inputs: Inputs<'a>,
    shard: &'a ShardLoad,
    history: &'a ShardHistory,
) -> Option<Overload<'a>> {
    let policy = inputs.policy;
    let report = history.report();
    let stabilization = policy.scale_up.stabilization;
    let is_stable = |since: Timestamp| inputs.now.saturating_since(since) >= stabilization;
    let bursts = history.bursts.filter(|bursts| are_serious(inputs, bursts));
    let peak = bursts.map_or(0.0, |bursts| bursts.peak);
    let load = history.averages.demand().max(peak);
    let is_slow = history.slow_reader_since.is_some_and(is_stable)
        && inputs.history.consumers.are_helped_by_splits();
    let for_consumer = 1.0 / report.reader_pace.max(PACE_MIN) / GROWTH;

    let (cause, demand) = if history.over_since.is_some_and(is_stable) {
        (Cause::Load, load)
    } else if bursts.is_some() {
        (Cause::Bursts, load)
    } else if is_slow {
        (Cause::Consumer, for_consumer)
    } else if load > policy.target && stabilization.is_zero() && history.has_settled() {
        (Cause::NearLoad, load)
    } else {
        return None;
    };

    // A sudden rise in load that has just begun is only partly measured, so the split waits for the next reading.
    let has_just_begun = history.bursts.is_some_and(|bursts| bursts.count <= 1)
        && report.peak_age_secs < PEAK_AGE_MIN.as_secs_f64()
        && report.peak > 2.0 * (report.load - history.averages.slow);
    (!has_just_begun).then_some(Overload {
        shard,
        history,
        cause,
        peak,
        demand,
    })
}

/// Whether the bursts have lasted long enough, and have throttled enough, for a split.
fn are_serious(inputs: Inputs<'_>, bursts: &Bursts) -> bool {
    let lasted = bursts.last_at.saturating_since(bursts.first_at);
    lasted >= inputs.policy.scale_up.stabilization
        && (bursts.count >= BURSTS_MIN || inputs.history.throttled_share() >= THROTTLED_SHARE_MIN)
}

/// Adds the splits that the load requires to the plan, as far as there is room or room can be made.
pub(crate) fn split(inputs: Inputs<'_>, sketches: &Sketches, room: &mut Room, plan: &mut Plan) {
    let candidates = candidates(inputs, sketches, plan);
    if !candidates.iter().any(Candidate::is_required) {
        return;
    }

    // Shards beyond the required ones are a reserve. A limit that takes only the reserve is not reported.
    let required = additional_shards(
        candidates
            .iter()
            .filter(|candidate| candidate.is_required()),
        inputs.policy.target,
    );
    plan.desired_shards = plan.desired_shards.saturating_add(required);
    plan.limited_by = room.limit_for_load(required).or(plan.limited_by);
    if inputs.policy.scale_up.select == SelectPolicy::Disabled {
        return;
    }

    // If the throttling shards lack room, merges of idle shards make some.
    let throttling = || {
        candidates
            .iter()
            .filter(|candidate| candidate.overload.throttles())
    };
    let urgent = additional_shards(throttling(), rebalancing::LOAD_MAX);
    if room.limit_for_minimum(urgent).is_some() {
        let missing = urgent.saturating_sub(room.for_minimum());
        let busy: Vec<_> = candidates.iter().map(Candidate::shard).collect();
        rebalancing::make_room(inputs, &busy, missing, room, plan);
    }

    let claims: Vec<_> = candidates.iter().map(Candidate::claim).collect();
    for (candidate, parts) in candidates.iter().zip(share_out(&claims, room.for_load())) {
        let at = candidate.overload.cuts(inputs, sketches, parts);
        room.take(count(at.len()));
        if !at.is_empty() {
            plan.splits.push(Split {
                shard: candidate.shard(),
                at,
                why: candidate.overload.reason(inputs, sketches),
            });
        }
    }

    // Without a split, the merges that made room are pointless. Moved boundaries may still help.
    if plan.splits.is_empty() {
        plan.merges.clear();
        if room.limit_for_minimum(1).is_some() {
            let shards: Vec<_> = throttling().map(Candidate::shard).collect();
            rebalancing::spread(inputs, sketches, &shards, plan);
        }
    }
    plan.desired_shards = plan.desired_shards.max(plan.shards_after());
}

/// The overloaded shards that a split would help. Reports in the plan what no split helps: hot keys and slow consumers.
fn candidates<'a>(inputs: Inputs<'a>, sketches: &Sketches, plan: &mut Plan) -> Vec<Candidate<'a>> {
    let mut candidates = Vec::new();
    for overload in overloads(inputs) {
        let parts = count(overload.cuts(inputs, sketches, PARTS_MAX).len()) + 1;
        plan.hot_keys
            .extend(overload.hot_key(inputs, sketches, parts));
        if parts > 1 {
            candidates.push(Candidate { overload, parts });
        } else if overload.cause == Cause::Consumer && overload.is_located(inputs, sketches) {
            plan.limited_by = Some(Limit::Consumer);
        }
    }
    if !inputs.history.consumers.are_helped_by_splits() && inputs.has_slow_consumer() {
        plan.limited_by = Some(Limit::Consumer);
    }
    candidates
}

/// The number of shards to add so that no part of a candidate has more than `load_max`.
fn additional_shards<'a>(
    candidates: impl Iterator<Item = &'a Candidate<'a>>,
    load_max: f64,
) -> u32 {
    candidates
        .map(|candidate| {
            shards_for(candidate.overload.demand / load_max).clamp(2, candidate.parts) - 1
        })
        .sum()
}

impl Candidate<'_> {
    fn shard(&self) -> ShardId {
        self.overload.shard.id
    }

    /// Whether the shard needs a split by itself, and is not only split along with others.
    fn is_required(&self) -> bool {
        self.overload.cause != Cause::NearLoad
    }

    fn claim(&self) -> Claim {
        Claim {
            weight: self.overload.demand,
            parts: self.parts,
        }
    }
}

impl Overload<'_> {
    fn throttles(&self) -> bool {
        self.peak > 0.0
            || self.cause == Cause::Load && self.history.averages.fast > rebalancing::FULL
    }

    /// Whether only bursts of one key or of a few large records are throttled.
    fn is_indivisible(&self) -> bool {
        self.cause == Cause::Bursts && self.peak <= 1.0
    }

    fn sketch<'s>(&self, sketches: &'s Sketches) -> Option<&'s LoadSketch> {
        sketches
            .get(&self.shard.id)
            .filter(|sketch| sketch.range() == self.shard.range)
    }

    /// Whether the sketch shows where the load is.
    fn is_located(&self, inputs: Inputs<'_>, sketches: &Sketches) -> bool {
        self.sketch(sketches)
            .is_some_and(|sketch| hot_key::is_informative(sketch, inputs.now))
    }

    /// Where to split the shard into at most `parts_max` parts. Empty if no split helps, or if that is not known yet.
    fn cuts(&self, inputs: Inputs<'_>, sketches: &Sketches, parts_max: u32) -> Vec<HashKey> {
        let sketch = self.sketch(sketches);
        let is_one_key =
            |sketch| hot_key::saturating_key(self.shard.id, sketch, self.demand).is_some();
        // The next burst may have another key. Isolating each of them must not go on forever.
        let may_isolate = self.cause != Cause::Bursts
            || width(self.shard.range) > ISOLATING_WIDTH_MIN
                && self
                    .history
                    .bursts
                    .is_some_and(|bursts| bursts.count >= BURSTS_MIN);
        if self.is_indivisible() || !may_isolate && sketch.is_some_and(is_one_key) {
            return Vec::new();
        }
        let request = SplitRequest {
            demand: self.demand,
            target: inputs.policy.target / GROWTH,
            parts_max,
            isolates: inputs.policy.hot_key == HotKeyPolicy::Isolate && may_isolate,
        };
        split_points(self.shard.range, sketch, &request, inputs.now)
    }

    /// The key that fills the shard, or the shard itself if it throttles and cannot be split into several `parts`.
    fn hot_key(&self, inputs: Inputs<'_>, sketches: &Sketches, parts: u32) -> Option<HotKey> {
        let sketch = self.sketch(sketches);
        if !self.throttles()
            || sketch.is_some_and(|sketch| !hot_key::is_informative(sketch, inputs.now))
        {
            return None;
        }
        let load = self.history.averages.fast.max(self.peak);
        let hot = sketch.and_then(|sketch| hot_key::saturating_key(self.shard.id, sketch, load));
        hot.or_else(|| {
            (parts == 1 && !self.is_indivisible())
                .then(|| hot_key::unsplittable_shard(self.shard.id, sketch, load))
        })
    }

    fn reason(&self, inputs: Inputs<'_>, sketches: &Sketches) -> SplitReason {
        let report = self.history.report();
        let averages = self.history.averages;
        match self.cause {
            Cause::Load | Cause::NearLoad => SplitReason::Load {
                fast: averages.fast,
                slow: averages.slow,
                demand: self.demand,
                refused_share: share(report.throttled, report.accepted + report.throttled),
                is_by_sketch: self.is_located(inputs, sketches),
            },
            Cause::Bursts => SplitReason::Bursts {
                peak: report.peak,
                slow: averages.slow,
            },
            Cause::Consumer => SplitReason::Consumer {
                pace: report.reader_pace,
                read: report.read,
            },
        }
    }
}
