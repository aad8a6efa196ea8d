//! Keeps the capacity of the minimum shard count in reserve. With a minimum of `n`, shards are split until none covers more than
//! `1/n` of the hash keys. The stream then accepts `n` shards' worth of writes with evenly spread keys.

use std::num::NonZeroU32;
use std::time::Duration;

use anabranch_domain::quota::CHANGED_BOUNDARIES_MAX;
use anabranch_domain::{HashKey, HashKeyRange};

use crate::inputs::Inputs;
use crate::loads::{ShardLoad, count, shards_for, width};
use crate::plan::{Move, MoveReason, Plan, Split, SplitReason};
use crate::room::{Claim, Room, share_out};
use crate::run::fits_one_shard;
use crate::shard_history::Usage;
use crate::split_points;

/// A shard may be this much wider than its part, because even boundaries are rounded.
const TOLERANCE: f64 = 0.01;
/// Shards that open this soon after the minimum was raised were made for the minimum. Later ones were made for a load.
const FIRST_RESHARD: Duration = Duration::from_secs(30);

/// The widest shard that keeps the reserve, as a fraction of all hash keys.
pub(crate) fn width_max(inputs: Inputs<'_>) -> f64 {
    (1.0 + TOLERANCE) / f64::from(inputs.policy.floor())
}

/// Adds splits of the shards that are too wide to the plan.
pub(crate) fn split(inputs: Inputs<'_>, room: &mut Room, plan: &mut Plan) {
    let floor = inputs.policy.floor();
    let width_max = width_max(inputs);
    plan.desired_shards = plan.desired_shards.max(floor);
    let missing = floor.saturating_sub(plan.shards_after());
    plan.limited_by = plan.limited_by.or(room.limit_for_minimum(missing));

    let changed = plan.changed_shards();
    let mut wide: Vec<_> = inputs
        .loads
        .shards
        .iter()
        .filter(|shard| width(shard.range) > width_max && !changed.contains(&shard.id))
        .collect();
    let parts_for_floor = |width: f64| shards_for(width * f64::from(floor) - TOLERANCE).max(2);
    let mut claims = claims_by_width(&wide, parts_for_floor);
    let more: u32 = claims.iter().map(|claim| claim.parts - 1).sum();
    if plan.is_empty()
        && let Some(even) = instead_of_splits(inputs, room, &wide, missing, more)
    {
        return plan.moves.push(even);
    }

    // Because of the tolerance, the last 1 % of a large minimum can be missing although no shard is too wide.
    if more == 0 && plan.is_empty() {
        wide = widest(inputs, missing);
        claims = claims_by_width(&wide, |_| 2);
    }

    let will_fit = room.limit_for_minimum(more).is_none();
    let granted = share_out(&claims, room.for_minimum());
    for ((shard, claim), parts) in wide.iter().zip(&claims).zip(granted) {
        // If later plans can add the remaining shards, this plan uses a subset of the final boundaries.
        let final_parts = if will_fit { claim.parts } else { parts };
        let final_cuts = split_points::evenly(shard.range, final_parts);
        let at = evenly_selected(&final_cuts, parts as usize - 1);
        room.take(count(at.len()));
        if !at.is_empty() {
            plan.splits.push(Split {
                shard: shard.id,
                at,
                why: SplitReason::Floor(inputs.policy.minimum()),
            });
        }
    }
    plan.desired_shards = plan.desired_shards.max(plan.shards_after());
}

/// Creates a split request for each shard, weighted by its width. `parts_for` gives the number of parts for a width.
fn claims_by_width(shards: &[&ShardLoad], parts_for: impl Fn(f64) -> u32) -> Vec<Claim> {
    let claim = |weight| Claim {
        weight,
        parts: parts_for(weight),
    };
    shards
        .iter()
        .map(|shard| claim(width(shard.range)))
        .collect()
}

/// Even shards, if splits of the `wide` ones would add `more` shards than are `missing` or than there is room for.
fn instead_of_splits(
    inputs: Inputs<'_>,
    room: &Room,
    wide: &[&ShardLoad],
    missing: u32,
    more: u32,
) -> Option<Move> {
    let past = inputs.now.minus(inputs.policy.scale_down.stabilization);
    // Assumes the worst case, in which any part of a shard gets all of its load.
    let usage = |shard: &ShardLoad, _| Some(inputs.measured(shard)?.usage_since(past));
    if (1..more).contains(&missing)
        && missing <= room.for_minimum()
        && inputs.may_remove_boundaries()
        && let Some(even) = even_shards(inputs, inputs.policy.floor(), usage)
    {
        return Some(even);
    }
    let fits = |shards| room.limit_for_minimum(shards).is_none();
    (!fits(more) && fits(missing)).then(|| for_raised_minimum(inputs, wide))?
}

/// Even shards for a minimum that was raised, if there is no room to split the `wide` ones. A raised minimum announces an
/// even load, so only the current load can keep the boundaries where they are.
fn for_raised_minimum(inputs: Inputs<'_>, wide: &[&ShardLoad]) -> Option<Move> {
    let raised_at = inputs.history.floor_raised_at?;
    let is_later = |shard: &&ShardLoad| shard.opened_at > raised_at.plus(FIRST_RESHARD);
    if !inputs.may_remove_boundaries() || wide.iter().all(is_later) {
        return None;
    }
    let usage = |shard: &ShardLoad, part: f64| {
        let history = inputs
            .measured(shard)
            .filter(|history| history.has_settled())?;
        Some(Usage {
            peak: history.current_load() * part,
            ..Usage::default()
        })
    };
    let number = inputs.policy.floor().max(inputs.loads.open_shards());
    even_shards(inputs, number.min(inputs.policy.max_shards), usage)
}

/// Up to `number` of the split points, at even distances.
fn evenly_selected(cuts: &[HashKey], number: usize) -> Vec<HashKey> {
    let number = number.min(cuts.len());
    let indexes = (1..=number).map(|index| index * (cuts.len() + 1) / (number + 1) - 1);
    indexes.map(|index| cuts[index]).collect()
}

/// The `number` widest shards.
fn widest(inputs: Inputs<'_>, number: u32) -> Vec<&ShardLoad> {
    if number == 0 {
        return Vec::new();
    }
    let mut shards: Vec<_> = inputs.loads.shards.iter().collect();
    shards.sort_by_key(|shard| std::cmp::Reverse(shard.range.span()));
    shards.truncate(number as usize);
    shards
}

/// Whether `key` is a boundary of the minimum's even shards. Merges keep these, so that they can end at the minimum.
pub(crate) fn is_even_boundary(key: HashKey, shards: u32) -> bool {
    let below = HashKeyRange::new(HashKey::MIN, key).map_or(0.0, width);
    let position = below * f64::from(shards);
    (1.0..f64::from(shards)).contains(&position.round())
        && (position - position.round()).abs() < TOLERANCE / 1_000.0
}

/// Replaces all shards by `number` even ones. `None` if one of them could get too much load, or if the catalog does not
/// take that many changes at once. `usage` gives the load to expect from a shard, of which a new one gets a fraction.
pub(crate) fn even_shards(
    inputs: Inputs<'_>,
    number: u32,
    usage: impl Fn(&ShardLoad, f64) -> Option<Usage>,
) -> Option<Move> {
    let shards = &inputs.loads.shards;
    let parts = HashKeyRange::ALL.even_split(NonZeroU32::new(number)?)?;
    let containing = |key: HashKey| shards.partition_point(|shard| shard.range.end() < key);

    // An existing boundary stays if it is very near to an even one.
    let cut_before = |part: &HashKeyRange| {
        let distance = |key: &HashKey| key.value().abs_diff(part.start().value());
        shards[containing(part.start())..]
            .iter()
            .take(2)
            .map(|shard| shard.range.start())
            .find(|key| distance(key) < part.span() / 100_000)
            .unwrap_or(part.start())
    };
    let cuts: Vec<_> = parts.iter().skip(1).map(cut_before).collect();

    // Each new shard that combines parts of several old ones must take their load.
    let starts = std::iter::once(HashKey::MIN).chain(cuts.iter().copied());
    let ends = cuts.iter().filter_map(|cut| cut.predecessor());
    for (start, end) in starts.zip(ends.chain([HashKey::MAX])) {
        let sources = &shards[containing(start)..=containing(end)];
        let mut usages = sources.iter().map(|shard| {
            let part =
                HashKeyRange::new(start.max(shard.range.start()), end.min(shard.range.end()))
                    .ok()?;
            let whole = width(shard.range);
            let fraction = if whole > 0.0 {
                width(part) / whole
            } else {
                1.0
            };
            usage(shard, fraction)
        });
        let sum = usages.try_fold(Usage::default(), |sum, usage| Some(sum.plus(usage?)));
        if sources.len() > 1 && !fits_one_shard(inputs, sum?) {
            return None;
        }
    }

    let why = MoveReason::Floor(inputs.policy.minimum());
    let even = Move::to(&shards.iter().collect::<Vec<_>>(), &cuts, why);
    (even.added.len() + even.removed.len() <= CHANGED_BOUNDARIES_MAX).then_some(even)
}
