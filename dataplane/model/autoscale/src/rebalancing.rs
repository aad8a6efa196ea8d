//! Moves boundaries to where the load is, when a shard throttles and the stream may not grow.

use std::time::Duration;

use super::loads::{ShardLoad, count};
use super::merging::{self, Run};
use super::plan::{MergeReason, Move, MoveReason, Plan};
use super::room::Room;
use super::{Inputs, Sketches, hot_key};
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::{HashKey, HashKeyRange, ShardId};

/// A shard above this load throttles, or nearly.
pub(super) const FULL: f64 = 0.95;
/// Moved boundaries leave a shard with at most this load, if they can.
pub(super) const LOAD_MAX: f64 = 0.8;
/// Records are throttled now, so a shard gives way if it was idle for this long, not for the stabilization window.
const IDLE_FOR: Duration = Duration::from_mins(5);
/// The most shards among which one load is spread.
const SPREAD_SHARDS_MAX: usize = 64;
/// Boundaries stay for at least this long, so that the readings and sketches of their shards are reliable.
const SPREAD_AGE_MIN: Duration = Duration::from_secs(15);
/// Spreading must leave at most this fraction of the excess load, …
const EXCESS_LEFT_MAX: f64 = 0.75;
/// … and remove at least this much of it, in shards.
const GAIN_MIN: f64 = 0.1;

/// Merges shards that are not `busy`, to make room for up to `missing` others.
pub(super) fn make_room(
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
    // Each merge needs another boundary for its split.
    let missing = missing.min(room.boundaries.saturating_sub(room.for_minimum()) / 2);
    let runs = merging::join_cheapest(runs.collect(), missing, |usage| {
        merging::fits(inputs, usage)
    });
    for run in runs {
        let sum = run.usage.mean;
        let merge = run.into_merge(MergeReason::MakeRoom { sum });
        room.free(merge.loss());
        plan.merges.push(merge);
    }
}

/// A shard with its load, and how that is distributed. Without a sketch, it counts as even.
struct Source<'a> {
    shard: &'a ShardLoad,
    load: f64,
    sketch: Option<&'a LoadSketch>,
}

/// Gives the first of the `throttling` shards for which it helps, and its neighbours, equal parts of their load.
pub(super) fn spread(
    inputs: Inputs<'_>,
    sketches: &Sketches,
    throttling: &[ShardId],
    plan: &mut Plan,
) {
    if throttling.is_empty() || !inputs.may_remove_boundaries() {
        return;
    }
    let sources = inputs.loads.shards.iter().map(|shard| {
        let history = inputs.measured(shard)?;
        let sketch = sketches
            .get(&shard.id)
            .filter(|it| it.range() == shard.range);
        let source = Source {
            shard,
            load: history.current_load(),
            sketch: sketch.filter(|it| hot_key::is_telling(it, inputs.now)),
        };
        let is_old = inputs.now.saturating_since(shard.opened_at) >= SPREAD_AGE_MIN;
        // No boundary spreads one key. Without a sketch, the load may be that of one key.
        let is_divisible = source.load <= FULL
            || sketch
                .is_some_and(|it| hot_key::saturating_key(shard.id, it, source.load).is_none());
        (is_old && history.has_settled() && is_divisible).then_some(source)
    });
    let sources: Vec<_> = sources.collect();
    let moves = throttling.iter().take(SPREAD_SHARDS_MAX).filter_map(|id| {
        let index = inputs.loads.shards.iter().position(|it| it.id == *id)?;
        even_out(&neighbourhood(&sources, index)?)
    });
    plan.moves.extend(moves.take(1));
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
    let total: f64 = sources.iter().map(|it| it.load).sum();
    let parts = count(sources.len());
    let cuts = (1..parts).map(|part| key_at(sources, total * f64::from(part) / f64::from(parts)));
    let cuts: Vec<_> = cuts.collect::<Option<_>>()?;
    let start = sources.first()?.shard.range.start();
    if !std::iter::once(&start)
        .chain(&cuts)
        .is_sorted_by(|one, other| one < other)
    {
        return None;
    }
    let below = |key: &HashKey| sources.iter().map(|it| it.load_below(*key)).sum::<f64>();
    let ranks: Vec<_> = [0.0]
        .into_iter()
        .chain(cuts.iter().map(below))
        .chain([total])
        .collect();
    let excess = |load: f64| (load - FULL).max(0.0);
    let before: f64 = sources.iter().map(|it| excess(it.load)).sum();
    let after: f64 = ranks.windows(2).map(|it| excess(it[1] - it[0])).sum();
    let why = MoveReason::Uneven {
        highest: sources.iter().map(|it| it.load).fold(0.0, f64::max),
        mean: total / f64::from(parts),
    };
    let shards: Vec<_> = sources.iter().map(|it| it.shard).collect();
    (after <= EXCESS_LEFT_MAX * before && before - after >= GAIN_MIN)
        .then(|| Move::to(&shards, &cuts, why))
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

impl Source<'_> {
    fn load_below(&self, key: HashKey) -> f64 {
        let range = self.shard.range;
        let fraction = match (self.sketch, range.split_at(key)) {
            (Some(sketch), _) => sketch.rank(key).estimate,
            (None, Some((below, _))) => super::loads::width(below) / super::loads::width(range),
            (None, None) => f64::from(key > range.end()),
        };
        self.load * fraction
    }
}
