//! Moves boundaries to where the load is, when a shard throttles and the stream may not grow.

use std::time::Duration;

use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::{HashKey, HashKeyRange, ShardId};

use crate::hot_key;
use crate::inputs::{Inputs, Sketches};
use crate::loads::{ShardLoad, count, width};
use crate::plan::{MergeReason, Move, MoveReason, Plan};
use crate::room::Room;
use crate::run::{Run, fits_one_shard, join_cheapest};

/// A shard above this fraction of its write limit is throttling, or is about to.
pub(crate) const FULL: f64 = 0.95;
/// Moved boundaries leave a shard with at most this load, if they can.
pub(crate) const LOAD_MAX: f64 = 0.8;
/// While records are throttled, a shard is merged to make room if it was idle for this long. The stabilization window
/// would be too long to wait.
const IDLE_FOR: Duration = Duration::from_mins(5);
/// The most shards among which one load is spread.
const SPREAD_SHARDS_MAX: usize = 64;
/// A shard must be this old before its boundaries move, so that its readings and its sketch are reliable.
const SPREAD_AGE_MIN: Duration = Duration::from_secs(15);
/// Spreading must leave at most this fraction of the excess load, …
const EXCESS_LEFT_MAX: f64 = 0.75;
/// … and remove at least this much of it, in shards.
const GAIN_MIN: f64 = 0.1;

/// Merges shards that are not `busy`, to make room for up to `missing` others.
pub(crate) fn make_room(
    inputs: Inputs<'_>,
    busy: &[ShardId],
    missing: u32,
    room: &mut Room,
    plan: &mut Plan,
) {
    let is_above_maximum = inputs.loads.open_shards() > inputs.policy.max_shards;
    if !inputs.may_remove_boundaries() || is_above_maximum {
        return;
    }
    let start = inputs
        .now
        .minus(IDLE_FOR.min(inputs.policy.scale_down.stabilization));
    let runs = inputs.loads.shards.iter().map(|shard| {
        let history = inputs.measured(shard)?;
        let is_free =
            !busy.contains(&shard.id) && history.has_settled() && history.read_capacity().is_none();
        is_free.then(|| Run::of(shard, history.usage_since(start)))
    });

    // Each merge changes one boundary, and the split that it makes room for changes another.
    let merges_max = missing.min(room.boundaries.saturating_sub(room.for_minimum()) / 2);
    for run in join_cheapest(runs.collect(), merges_max, |usage| {
        fits_one_shard(inputs, usage)
    }) {
        let sum = run.usage.mean;
        let merge = run.into_merge(MergeReason::MakeRoom { sum });
        room.free(merge.loss());
        plan.merges.push(merge);
    }
}

/// A shard whose load is to be spread. Without a sketch, the load counts as even over the shard's hash keys.
struct Source<'a> {
    shard: &'a ShardLoad,
    load: f64,
    sketch: Option<&'a LoadSketch>,
}

/// Moves boundaries so that a throttling shard and its neighbours get equal parts of their load. Takes the first of the
/// `throttling` shards for which that helps.
pub(crate) fn spread(
    inputs: Inputs<'_>,
    sketches: &Sketches,
    throttling: &[ShardId],
    plan: &mut Plan,
) {
    if throttling.is_empty() || !inputs.may_remove_boundaries() {
        return;
    }
    let shards = &inputs.loads.shards;
    let sources: Vec<_> = shards
        .iter()
        .map(|shard| Source::of(inputs, sketches, shard))
        .collect();
    let first_helpful = throttling.iter().take(SPREAD_SHARDS_MAX).find_map(|id| {
        let index = shards.iter().position(|shard| shard.id == *id)?;
        even_out(&neighbourhood(&sources, index)?)
    });
    plan.moves.extend(first_helpful);
}

/// The shards around `index` that can take their load together, or as many as there are.
fn neighbourhood<'a, 's>(
    sources: &'a [Option<Source<'s>>],
    index: usize,
) -> Option<Vec<&'a Source<'s>>> {
    let load_of = |index: Option<usize>| Some(sources.get(index?)?.as_ref()?.load);
    let mut first = index;
    let mut last = index;
    let mut load = load_of(Some(index))?;
    // Grows towards the neighbour with less load.
    while load > LOAD_MAX * f64::from(count(last - first + 1))
        && last - first + 1 < SPREAD_SHARDS_MAX
    {
        match (load_of(first.checked_sub(1)), load_of(Some(last + 1))) {
            (Some(before), after) if after.is_none_or(|after| before <= after) => {
                first -= 1;
                load += before;
            }
            (_, Some(after)) => {
                last += 1;
                load += after;
            }
            (_, None) => break,
        }
    }
    Some(sources[first..=last].iter().flatten().collect())
}

/// New boundaries between `sources`. `None` if they would not help much.
fn even_out(sources: &[&Source<'_>]) -> Option<Move> {
    let total: f64 = sources.iter().map(|source| source.load).sum();
    let parts = count(sources.len());
    let cuts: Vec<_> = (1..parts)
        .map(|part| key_at(sources, total * f64::from(part) / f64::from(parts)))
        .collect::<Option<_>>()?;
    let start = sources.first()?.shard.range.start();
    if !std::iter::once(&start)
        .chain(&cuts)
        .is_sorted_by(|one, other| one < other)
    {
        return None;
    }

    // The load below each new boundary. The difference of two neighbours is the load of a new shard.
    let below = |key: &HashKey| {
        sources
            .iter()
            .map(|source| source.load_below(*key))
            .sum::<f64>()
    };
    let ranks: Vec<_> = [0.0]
        .into_iter()
        .chain(cuts.iter().map(below))
        .chain([total])
        .collect();
    let excess = |load: f64| (load - FULL).max(0.0);
    let excess_before: f64 = sources.iter().map(|source| excess(source.load)).sum();
    let excess_after: f64 = ranks.windows(2).map(|pair| excess(pair[1] - pair[0])).sum();
    let helps =
        excess_after <= EXCESS_LEFT_MAX * excess_before && excess_before - excess_after >= GAIN_MIN;

    let why = MoveReason::Uneven {
        highest: sources.iter().map(|source| source.load).fold(0.0, f64::max),
        mean: total / f64::from(parts),
    };
    let shards: Vec<_> = sources.iter().map(|source| source.shard).collect();
    helps.then(|| Move::to(&shards, &cuts, why))
}

/// The key below which `sources` have `load`.
fn key_at(sources: &[&Source<'_>], mut load: f64) -> Option<HashKey> {
    for source in sources {
        if load < source.load {
            let range = source.shard.range;
            let fraction = load / source.load;
            return match source.sketch {
                Some(sketch) => sketch.cuts_at([fraction]).pop().or(Some(range.start())),
                None => Some(key_in(range, fraction)),
            };
        }
        load -= source.load;
    }
    None
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "a part of the span"
)]
fn key_in(range: HashKeyRange, fraction: f64) -> HashKey {
    let offset = (range.span() as f64 * fraction) as u128;
    HashKey::new(range.start().value() + offset.min(range.span()))
}

impl<'a> Source<'a> {
    /// `None` if the boundaries of the shard must stay where they are.
    fn of(inputs: Inputs<'_>, sketches: &'a Sketches, shard: &'a ShardLoad) -> Option<Self> {
        let history = inputs.measured(shard)?;
        let load = history.current_load();
        let sketch = sketches
            .get(&shard.id)
            .filter(|sketch| sketch.range() == shard.range);
        let is_old = inputs.now.saturating_since(shard.opened_at) >= SPREAD_AGE_MIN;
        // Moving a boundary cannot divide the load of one key. Without a sketch, a full shard is assumed to have such a load.
        let is_divisible = load <= FULL
            || sketch
                .is_some_and(|sketch| hot_key::saturating_key(shard.id, sketch, load).is_none());
        (is_old && history.has_settled() && is_divisible).then(|| Self {
            shard,
            load,
            sketch: sketch.filter(|sketch| hot_key::is_informative(sketch, inputs.now)),
        })
    }

    /// The load of the shard's hash keys below `key`.
    fn load_below(&self, key: HashKey) -> f64 {
        let range = self.shard.range;
        let fraction = match (self.sketch, range.split_at(key)) {
            (Some(sketch), _) => sketch.rank(key).estimate,
            (None, Some((below, _))) => width(below) / width(range),
            (None, None) => f64::from(key > range.end()),
        };
        self.load * fraction
    }
}
