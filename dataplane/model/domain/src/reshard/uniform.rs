//! `UNIFORM_SCALING`: plans the minimum number of splits and merges for a number of shards of equal size.
//!
//! The result has boundaries exactly at the even boundaries of the target. A split adds one boundary and a merge
//! removes one. Every plan therefore needs at least one operation for each missing boundary and one for each
//! superfluous boundary. This plan needs exactly that many, since it never adds a boundary that it would later remove.
//! Scaling from `n` even shards to `m` takes `n + m − 2·gcd(n, m)` operations; `m − gcd` of them are splits. AWS needs
//! the same number from 4 to 5 shards (15 shards in total) and from 4 to 3 (11:
//! <https://github.com/risingwavelabs/risingwave/issues/9961>). With fewer operations, the shards would have unequal
//! sizes, but the API model says that "uniform scaling creates shards of equal size".
//!
//! A shard is split before its parts are merged, so the capacity never falls below the smaller of the two shard counts.
//!
//! Boundaries that differ only by rounding count as equal, because a rounding difference must not cause a split and a
//! merge. They are compared by absolute position, so that differences do not add up over many changes.
//!
//! The plan depends only on the current shards. When it is computed again during the reshard, it returns the remaining
//! operations.

use std::num::NonZeroU32;

use super::Operation;
use crate::{HashKey, HashKeyRange, ShardId};

/// The maximum distance, in keys, between an existing boundary and a target boundary that counts as rounding. An even
/// boundary of `n` shards is rounded by fewer than `n` keys ([`HashKeyRange::even_split`]), and `n` is a `u32`.
/// Compared with a shard this is negligible: a 10⁻²⁵ part of its width with 10,000 shards.
const ROUNDING_KEYS: u128 = u32::MAX as u128;

/// The operations that can run now, in the order of their hash keys, computed lazily. The shards must cover all hash
/// keys in ascending order.
pub(super) fn operations(
    shards: &[(HashKeyRange, ShardId)],
    target: NonZeroU32,
) -> impl Iterator<Item = Operation> + use<'_> {
    let cuts = cuts(shards, target);
    // Both lists are sorted, so one pass over both is enough.
    let mut index = 0;
    let mut cut = 0;
    std::iter::from_fn(move || {
        while let Some(&(range, shard)) = shards.get(index) {
            index += 1;
            cut += count_until(&cuts[cut..], range.start());
            let inner = count_until(&cuts[cut..], range.end());
            if inner > 0 {
                // Split at the middle boundary, so that a shard with many new boundaries needs few rounds.
                return Some(Operation::split_in_two(shard, cuts[cut + inner / 2]));
            }
            let Some(&(next_range, right)) = shards.get(index) else {
                continue;
            };
            // There is no target boundary at the start of the next shard, nor inside it.
            if count_until(&cuts[cut..], next_range.end()) == 0 {
                index += 1;
                return Some(Operation::Merge { left: shard, right });
            }
        }
        None
    })
}

/// The number of boundaries up to and including `end`. `cuts` must be sorted.
fn count_until(cuts: &[HashKey], end: HashKey) -> usize {
    cuts.iter().take_while(|cut| **cut <= end).count()
}

/// The first hash keys of all target shards but the first. Each is replaced by the nearest existing boundary, if that
/// differs only by rounding.
fn cuts(shards: &[(HashKeyRange, ShardId)], target: NonZeroU32) -> Vec<HashKey> {
    let even = HashKeyRange::ALL
        .even_split(target)
        .expect("there are more hash keys than shards");
    let distance = |start: HashKey, target: HashKey| start.value().abs_diff(target.value());
    let start_at = |index: usize| shards.get(index).map(|(range, _)| range.start());
    // The first shard always starts at hash key 0, so the search starts at the second shard.
    let mut index = 1;
    let nearest = |target: HashKey| {
        while start_at(index + 1).is_some_and(|next| next <= target) {
            index += 1;
        }
        let candidates = start_at(index).into_iter().chain(start_at(index + 1));
        let nearest = candidates.min_by_key(|start| distance(*start, target));
        nearest
            .filter(|start| distance(*start, target) <= ROUNDING_KEYS)
            .unwrap_or(target)
    };
    even[1..]
        .iter()
        .map(|range| range.start())
        .map(nearest)
        .collect()
}

#[cfg(test)]
#[path = "uniform_test.rs"]
mod uniform_test;
