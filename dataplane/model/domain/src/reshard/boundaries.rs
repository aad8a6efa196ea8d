//! Plans a change of boundaries. A boundary is the first hash key of a shard: adding one splits a shard, and removing one
//! merges two. One reshard can contain many splits and merges, and those of different shards run at the same time.
//!
//! A consumer reads a child only after its parents, and the KCL pauses at each generation of shards. So a shard is split
//! into many children at once (ADR 18), and merges form a balanced tree, in whatever order they run.
//!
//! The plan depends only on the current shards. When it is computed again during the reshard, it returns the remaining
//! operations.

use std::collections::BTreeMap;

use super::Operation;
use crate::quota::SPLIT_CHILDREN_MAX;
use crate::{HashKey, HashKeyRange, ShardId};

/// The operations that can run now. Splits come first, because they end throttling. The shards must cover all hash keys
/// in ascending order; both lists of keys must be ascending.
pub(super) fn operations(
    shards: &[(HashKeyRange, ShardId)],
    added: &[HashKey],
    removed: &[HashKey],
) -> Vec<Operation> {
    let inside = |range: HashKeyRange| {
        let first = added.partition_point(|key| *key <= range.start());
        let after = added.partition_point(|key| *key <= range.end());
        &added[first..after]
    };
    let to_split = shards
        .iter()
        .filter(|(range, _)| !inside(*range).is_empty());
    let splits = to_split.map(|&(range, shard)| Operation::Split {
        shard,
        at: first_cuts(inside(range)),
    });
    let ranks = merge_ranks(shards, added, removed);
    let merges = shards.windows(2).filter_map(|pair| {
        let (first, left) = pair[0];
        let (second, right) = pair[1];
        let rank = ranks.get(&second.start())?;
        let outer = [Some(first.start()), second.end().successor()];
        let mut outer_ranks = outer.iter().flatten().filter_map(|key| ranks.get(key));
        let is_due = outer_ranks.all(|outer| rank < outer);
        (is_due && inside(first).is_empty() && inside(second).is_empty())
            .then_some(Operation::Merge { left, right })
    });
    splits.chain(merges).collect()
}

/// The cuts that the first split of a shard makes. If one split cannot make all `cuts`, it leaves the others to its children: to
/// as few children as possible without an additional generation.
fn first_cuts(cuts: &[HashKey]) -> Vec<HashKey> {
    if cuts.len() < SPLIT_CHILDREN_MAX {
        return cuts.to_vec();
    }
    let parts_per_child = SPLIT_CHILDREN_MAX.pow(cuts.len().ilog(SPLIT_CHILDREN_MAX));
    let cut_before = |child: usize| {
        let parts_before_max = cuts.len() + 1 - (SPLIT_CHILDREN_MAX - child);
        cuts[(child * parts_per_child).min(parts_before_max) - 1]
    };
    (1..SPLIT_CHILDREN_MAX).map(cut_before).collect()
}

/// The order in which two neighbouring boundaries are removed: the one with the lower rank goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MergeRank {
    /// The level in the tree of merges, counted from the leaves.
    level: u32,
    position: usize,
}

/// The rank of each boundary in `removed`.
///
/// The parts of a future shard are the leaves of a binary tree. The boundary at position `p` is on the level of the
/// trailing zeros of `p`. A part that a split must create first is a generation late, and takes two aligned positions.
/// The position decides between equal levels, which only meet in a stored reshard that has merged in another order.
fn merge_ranks(
    shards: &[(HashKeyRange, ShardId)],
    added: &[HashKey],
    removed: &[HashKey],
) -> BTreeMap<HashKey, MergeRank> {
    let starts = shards.iter().map(|(range, _)| range.start());
    let kept = starts.filter(|key| removed.binary_search(key).is_err());
    let mut future: Vec<_> = kept.chain(added.iter().copied()).collect();
    future.sort_unstable();
    let next_start = |key: &HashKey| future.partition_point(|start| start <= key);
    let is_added = |index: Option<usize>| {
        let start = index.and_then(|index| future.get(index));
        start.is_some_and(|key| added.binary_search(key).is_ok())
    };
    let mut ranks = BTreeMap::new();
    for keys in removed.chunk_by(|one, other| next_start(one) == next_start(other)) {
        let next = next_start(&keys[0]);
        let first_position = 1 + usize::from(is_added(next.checked_sub(1)));
        for (index, key) in keys.iter().enumerate() {
            let mut position = first_position + index;
            if index + 1 == keys.len() && is_added(Some(next)) {
                position = position.next_multiple_of(2);
            }
            let level = position.trailing_zeros();
            ranks.insert(*key, MergeRank { level, position });
        }
    }
    ranks
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use proptest::prelude::*;

    use super::*;

    /// Open shards, and the generation of every shard by its index.
    struct Shards {
        open: Vec<(HashKeyRange, ShardId)>,
        generations: Vec<u32>,
    }

    impl Shards {
        fn even(count: u32) -> Self {
            let ranges = HashKeyRange::ALL.even_split(NonZeroU32::new(count).unwrap());
            let ids = (0..).map(|id| ShardId::new(id).unwrap());
            Self {
                open: ranges.unwrap().into_iter().zip(ids).collect(),
                generations: vec![0; count as usize],
            }
        }

        fn starts(&self) -> Vec<HashKey> {
            self.open.iter().map(|(range, _)| range.start()).collect()
        }

        fn generation(&self, shard: ShardId) -> u32 {
            self.generations[shard.index() as usize]
        }

        fn execute(&mut self, operation: &Operation) {
            let place = |id| self.open.iter().position(|it| it.1 == id).unwrap();
            let places: Vec<_> = operation.parents().map(place).collect();
            let first = places[0];
            let last = places[places.len() - 1];
            let ranges = match operation {
                Operation::Split { at, .. } => self.open[first].0.split_at_each(at).unwrap(),
                Operation::Merge { .. } => {
                    vec![self.open[first].0.join(self.open[last].0).unwrap()]
                }
            };
            assert!(ranges.len() <= SPLIT_CHILDREN_MAX);
            let parents = operation.parents().map(|id| self.generation(id));
            let generation = parents.max().unwrap() + 1;
            let children = ranges.into_iter().map(|range| {
                let id = ShardId::new(u32::try_from(self.generations.len()).unwrap());
                self.generations.push(generation);
                (range, id.unwrap())
            });
            self.open.splice(first..=last, children);
        }

        /// Executes only the first `at_once` operations of each round.
        fn change(&mut self, added: &[HashKey], removed: &[HashKey], at_once: usize) {
            loop {
                let next = operations(&self.open, added, removed);
                if next.is_empty() {
                    return;
                }
                for operation in next.iter().take(at_once) {
                    self.execute(operation);
                }
            }
        }
    }

    #[test]
    fn a_split_takes_the_fewest_generations_and_closes_the_fewest_shards() {
        for (parts, generations, closed) in [
            (2, 1, 1),
            (16, 1, 1),
            (17, 2, 2),
            (31, 2, 2),
            (32, 2, 3),
            (256, 2, 17),
            (257, 3, 18),
            (513, 3, 35),
        ] {
            let expected = Shards::even(parts).starts();
            let mut shards = Shards::even(1);
            shards.change(&expected[1..], &[], 2);
            assert_eq!(shards.starts(), expected);
            assert_eq!(shards.generations.iter().max(), Some(&generations));
            assert_eq!(shards.generations.len() - shards.open.len(), closed);
        }
    }

    #[test]
    fn merges_form_a_balanced_tree_although_few_run_at_once() {
        let mut shards = Shards::even(512);
        shards.change(&[], &shards.starts()[1..], 16);
        assert_eq!(shards.open.len(), 1);
        assert_eq!(shards.generation(shards.open[0].1), 9);
    }

    /// The added and the removed keys, and the first keys of all shards afterwards.
    fn plan(shards: &Shards, added: impl Iterator<Item = u128>, kept: &[u8]) -> [Vec<HashKey>; 3] {
        let starts = shards.starts();
        let added = added.map(HashKey::new).filter(|key| !starts.contains(key));
        let added: Vec<_> = added.collect();
        let removed = starts[1..].iter().zip(kept).filter(|it| *it.1 != 0);
        let removed: Vec<_> = removed.map(|(key, _)| *key).collect();
        let kept = starts.iter().filter(|key| !removed.contains(key));
        let mut expected: Vec<_> = kept.chain(&added).copied().collect();
        expected.sort_unstable();
        [added, removed, expected]
    }

    proptest! {
        #[test]
        fn each_shard_of_the_result_has_the_fewest_generations(
            count in 1_u32..40,
            added in prop::collection::btree_set(any::<u128>(), 0..SPLIT_CHILDREN_MAX),
            kept in prop::collection::vec(0_u8..4, 40),
            at_once in 1_usize..20,
        ) {
            let mut shards = Shards::even(count);
            let before: Vec<_> = shards.open.iter().map(|(range, _)| *range).collect();
            let [added, removed, expected] = plan(&shards, added.into_iter(), &kept);
            shards.change(&added, &removed, at_once);
            prop_assert_eq!(shards.starts(), expected);
            for (range, shard) in &shards.open {
                // A binary tree of height `h` has room for `2^h` leaves, and a part of a split shard counts as two.
                let parts = before.iter().filter(|it| it.start() <= range.end() && range.start() <= it.end());
                let leaves: u32 = parts.map(|it| 1 + u32::from(it.start() < range.start() || range.end() < it.end())).sum();
                prop_assert_eq!(shards.generation(*shard), leaves.next_power_of_two().ilog2());
            }
        }

        #[test]
        fn it_completes_a_reshard_that_began_in_another_order(
            count in 1_u32..20,
            added in prop::collection::btree_set(any::<u128>(), 0..60),
            kept in prop::collection::vec(0_u8..4, 20),
            done in prop::collection::vec(any::<bool>(), 60),
        ) {
            let mut shards = Shards::even(count);
            let [added, removed, expected] = plan(&shards, added.into_iter(), &kept);
            let some = |keys: &[HashKey]| -> Vec<_> {
                keys.iter().zip(&done).filter(|it| *it.1).map(|(key, _)| *key).collect()
            };
            shards.change(&some(&added), &some(&removed), usize::MAX);
            shards.change(&added, &removed, usize::MAX);
            prop_assert_eq!(shards.starts(), expected);
        }
    }
}
