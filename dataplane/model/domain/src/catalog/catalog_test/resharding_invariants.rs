//! Tests properties of all sequences of splits, merges and uniform scalings.

use std::num::NonZeroU32;
use std::time::Duration;

use proptest::prelude::*;

use super::resharding::{merge, split, update};
use crate::catalog::test_fixture::Catalog;
use crate::catalog::*;
use crate::quota::Limits;
use crate::{HashKeyRange, ShardId};

/// A reshard request. Shard numbers above the number of open shards wrap around.
#[derive(Clone, Debug)]
enum ReshardRequest {
    Split(usize, u128),
    Merge(usize),
    Uniform(u32),
    WaitMs(u64),
}

fn any_request() -> impl Strategy<Value = ReshardRequest> {
    prop_oneof![
        (any::<usize>(), any::<u128>()).prop_map(|(index, key)| ReshardRequest::Split(index, key)),
        any::<usize>().prop_map(ReshardRequest::Merge),
        (1_u32..40).prop_map(ReshardRequest::Uniform),
        (0_u64..5_000).prop_map(ReshardRequest::WaitMs),
    ]
}

fn apply_request(catalog: &mut Catalog, request: &ReshardRequest) {
    let open: Vec<ShardId> = catalog.stream("s").open_shards.ids().to_vec();
    let id_at = |index: usize| open[index % open.len()].index();
    let result = match request {
        ReshardRequest::Split(index, key) => {
            let range = catalog.ranges("s")[index % open.len()];
            let key = range.start().value() + key % range.span().max(1);
            catalog.apply(split(id_at(*index), key))
        }
        ReshardRequest::Merge(index) => {
            catalog.apply(merge(id_at(*index), id_at(index.wrapping_add(1))))
        }
        ReshardRequest::Uniform(target) => catalog.apply(update(*target)),
        ReshardRequest::WaitMs(ms) => {
            catalog.wait(Duration::from_millis(*ms));
            return;
        }
    };
    if result.is_ok() {
        catalog.complete_reshard("s");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    // The fixture checks hash key coverage, totals and lineage after every change.
    #[test]
    fn any_sequence_of_reshards_keeps_the_invariants(
        shard_count in 1_u32..12, requests in prop::collection::vec(any_request(), 1..12),
    ) {
        let mut catalog = Catalog::with_limits(Limits::unlimited());
        catalog.create("s", shard_count);
        for request in &requests {
            apply_request(&mut catalog, request);
        }
        prop_assert_eq!(catalog.stream("s").status, StreamStatus::Active);
    }

    #[test]
    fn uniform_scaling_ends_with_even_shards_from_any_state(
        shard_count in 1_u32..12, requests in prop::collection::vec(any_request(), 0..5), target in 1_u32..60,
    ) {
        let mut catalog = Catalog::with_limits(Limits::unlimited());
        catalog.create("s", shard_count);
        for request in &requests {
            apply_request(&mut catalog, request);
        }
        catalog.apply(update(target)).unwrap();
        catalog.complete_reshard("s");
        let ranges = catalog.ranges("s");
        prop_assert_eq!(ranges.len(), target as usize);
        let even = HashKeyRange::ALL.even_split(NonZeroU32::new(target).unwrap()).unwrap();
        for (is, should_be) in ranges.iter().zip(&even) {
            // Boundaries of earlier even counts remain, and they are rounded by at most one key per shard.
            let tolerance = 120;
            prop_assert!(is.start().value().abs_diff(should_be.start().value()) <= tolerance);
            prop_assert!(is.span().abs_diff(should_be.span()) <= tolerance);
        }
    }

    #[test]
    fn uniform_scaling_takes_one_operation_for_each_different_boundary(before in 1_u32..60, after in 1_u32..60) {
        let mut catalog = Catalog::with_limits(Limits::unlimited());
        catalog.create("s", before);
        catalog.apply(update(after)).unwrap();
        catalog.complete_reshard("s");
        // Boundaries k/before and j/after are equal where both are multiples of 1/gcd.
        let gcd = (1..=before.min(after)).rev().find(|it| before % it == 0 && after % it == 0).unwrap();
        let least = (before - gcd) + (after - gcd);
        prop_assert_eq!(catalog.stream("s").reshards.get_max().unwrap().1.operations_done, least);
    }
}
