//! Tests plans on plain ranges: the number of operations, the states in between and the result.

use std::num::NonZeroU32;

use proptest::prelude::*;

use super::*;

/// The shards of a stream without a catalog.
struct Shards {
    open: Vec<(HashKeyRange, ShardId)>,
    next_id: u32,
    /// All shards that have ever existed, as `ListShards` counts them.
    lineage: u32,
    splits: u32,
    merges: u32,
    open_min: usize,
    open_max: usize,
}

fn count(count: u32) -> NonZeroU32 {
    NonZeroU32::new(count).unwrap()
}

fn even(shard_count: u32) -> Vec<HashKeyRange> {
    HashKeyRange::ALL.even_split(count(shard_count)).unwrap()
}

impl Shards {
    fn new(ranges: &[HashKeyRange]) -> Self {
        let ids = (0..).map(|index| ShardId::new(index).unwrap());
        let shard_count = u32::try_from(ranges.len()).unwrap();
        Self {
            open: ranges.iter().copied().zip(ids).collect(),
            next_id: shard_count,
            lineage: shard_count,
            splits: 0,
            merges: 0,
            open_min: ranges.len(),
            open_max: ranges.len(),
        }
    }

    fn even(shard_count: u32) -> Self {
        Self::new(&even(shard_count))
    }

    fn new_id(&mut self) -> ShardId {
        self.next_id += 1;
        self.lineage += 1;
        ShardId::new(self.next_id - 1).unwrap()
    }

    fn position_of(&self, id: ShardId) -> usize {
        let position = self.open.iter().position(|(_, it)| *it == id);
        position.expect("an operation names open shards")
    }

    fn execute(&mut self, operation: Operation) {
        match operation {
            Operation::Split { shard, at } => {
                let [at] = at[..] else {
                    panic!("a split of AWS has two children");
                };
                let position = self.position_of(shard);
                let (left, right) = self.open[position]
                    .0
                    .split_at(at)
                    .expect("the cut is inside");
                let children = [(left, self.new_id()), (right, self.new_id())];
                self.open.splice(position..=position, children);
                self.splits += 1;
            }
            Operation::Merge { left, right } => {
                let position = self.position_of(left);
                assert_eq!(
                    self.position_of(right),
                    position + 1,
                    "only adjacent shards can be merged"
                );
                let joined = self.open[position]
                    .0
                    .join(self.open[position + 1].0)
                    .unwrap();
                let child = (joined, self.new_id());
                self.open.splice(position..=position + 1, [child]);
                self.merges += 1;
            }
        }
        self.open_min = self.open_min.min(self.open.len());
        self.open_max = self.open_max.max(self.open.len());
        assert!(
            HashKeyRange::cover_all_keys(self.ranges()),
            "all hash keys are covered after each step"
        );
    }

    /// Scales to the target. Executes only the first `at_once` operations of each round, although all could run at the
    /// same time.
    fn scale(&mut self, target: u32, at_once: usize) {
        loop {
            let wanted = operations(&self.open, count(target)).take(at_once);
            let wanted: Vec<_> = wanted.collect();
            if wanted.is_empty() {
                return;
            }
            for operation in wanted {
                self.execute(operation);
            }
        }
    }

    fn ranges(&self) -> Vec<HashKeyRange> {
        self.open.iter().map(|(range, _)| *range).collect()
    }

    fn assert_even(&self) {
        let should_be = even(u32::try_from(self.open.len()).unwrap());
        for (is, should_be) in self.ranges().iter().zip(should_be) {
            let difference = is.start().value().abs_diff(should_be.start().value());
            assert!(difference <= ROUNDING_KEYS, "{is} instead of {should_be}");
        }
    }
}

fn greatest_common_divisor(a: u32, b: u32) -> u32 {
    if b == 0 {
        a
    } else {
        greatest_common_divisor(b, a % b)
    }
}

/// Shards of any size, with boundaries at these keys.
fn cut_at(keys: &[u128]) -> Vec<HashKeyRange> {
    let mut starts: Vec<u128> = keys.iter().copied().chain([0]).collect();
    starts.sort_unstable();
    starts.dedup();
    let ends = starts[1..].iter().map(|next| next - 1).chain([u128::MAX]);
    let range =
        |(start, end): (&u128, u128)| HashKeyRange::new(HashKey::new(*start), HashKey::new(end));
    starts
        .iter()
        .zip(ends)
        .map(|ends| range(ends).unwrap())
        .collect()
}

#[test]
fn scaling_between_even_counts_takes_the_minimum_of_operations() {
    // From, to, splits, merges, and the total number of shards at the end.
    for (from, to, splits, merges, lineage) in [
        (1, 1, 0, 0, 1),
        (1, 2, 1, 0, 3),
        // Recorded from AWS: doubled, halved, a quarter more, a quarter less.
        (2, 4, 2, 0, 6),
        (4, 2, 0, 2, 6),
        (4, 5, 4, 3, 15),
        (4, 3, 2, 3, 11),
        // The second step of `make demo`.
        (4, 7, 6, 3, 19),
        (7, 4, 3, 6, 19),
        (6, 9, 6, 3, 21),
        (64, 128, 64, 0, 192),
        // There is no shorter way to ranges of equal size: no tenth is a thirteenth.
        (10, 13, 12, 9, 43),
        (5, 3, 2, 4, 13),
    ] {
        let mut shards = Shards::even(from);
        shards.scale(to, usize::MAX);
        shards.assert_even();
        assert_eq!(
            (shards.splits, shards.merges, shards.lineage),
            (splits, merges, lineage),
            "{from} to {to}"
        );
    }
}

#[test]
fn scaling_back_restores_the_exact_boundaries() {
    let mut shards = Shards::even(4);
    for target in [8, 16, 48, 24, 12, 4] {
        shards.scale(target, usize::MAX);
        shards.assert_even();
    }
    assert_eq!(shards.ranges(), even(4));
}

#[test]
fn rounding_tolerance_keeps_ten_thousand_shards_apart() {
    let shards = Shards::even(9_999);
    let missing = operations(&shards.open, count(10_000));
    let splits = missing.filter(|operation| matches!(operation, Operation::Split { .. }));
    assert_eq!(splits.count(), 9_999, "one in each shard");
}

proptest! {
    #[test]
    fn the_plan_is_minimal_and_each_step_covers_all_hash_keys(
        from in 1_u32..80, to in 1_u32..80, at_once in 1_usize..12,
    ) {
        let mut shards = Shards::even(from);
        shards.scale(to, at_once);
        shards.assert_even();
        let common = greatest_common_divisor(from, to);
        prop_assert_eq!((shards.splits, shards.merges), (to - common, from - common));
        prop_assert!(shards.open_min >= from.min(to) as usize, "the capacity never falls below both counts");
        prop_assert!(shards.open_max <= (from + to - common) as usize, "there are never more shards than boundaries of both");
    }

    #[test]
    fn each_boundary_takes_at_most_one_operation(
        keys in prop::collection::vec(any::<u128>(), 0..40), to in 1_u32..60, at_once in 1_usize..12,
    ) {
        let before = cut_at(&keys);
        let mut shards = Shards::new(&before);
        shards.scale(to, at_once);
        shards.assert_even();
        let superfluous = u32::try_from(before.len()).unwrap() - 1;
        prop_assert!(shards.splits < to && shards.merges <= superfluous);
        prop_assert_eq!(operations(&shards.open, count(to)).count(), 0, "a repeated plan is empty");
    }

    #[test]
    fn boundaries_that_differ_by_rounding_take_no_operation(from in 1_u32..200, factor in 1_u32..50, wobble in -200_i64..200) {
        // Boundaries as for `factor` times the number of shards, each off by a few keys.
        let wide = even(from);
        let keys: Vec<u128> = wide[1..].iter().map(|range| range.start().value().saturating_add_signed(wobble.into())).collect();
        let mut shards = Shards::new(&cut_at(&keys));
        shards.scale(from * factor, usize::MAX);
        prop_assert_eq!((shards.splits, shards.merges), (from * (factor - 1), 0));
    }
}
