//! Shards before and after splits and merges.

use anabranch_wire::shapes::{HashKeyRange, SequenceNumberRange};

use crate::lineage::*;

fn shard(id: &str, parents: &[&str]) -> Shard {
    Shard {
        shard_id: id.to_owned(),
        parent_shard_id: parents.first().map(|parent| (*parent).to_owned()),
        adjacent_parent_shard_id: parents.get(1).map(|parent| (*parent).to_owned()),
        sequence_number_range: SequenceNumberRange::default(),
        ..Shard::default()
    }
}

fn child(id: &str, parents: &[&str]) -> ChildShard {
    ChildShard {
        shard_id: id.to_owned(),
        parent_shards: parents.iter().map(|parent| (*parent).to_owned()).collect(),
        ..ChildShard::default()
    }
}

fn draw_tree(shards: &[Shard]) -> Vec<String> {
    let draw = |line: TreeLine<'_>| {
        format!(
            "{}{}{}",
            line.branch,
            line.shard.shard_id,
            if line.repeated { " (above)" } else { "" }
        )
    };
    lineage_tree(shards).into_iter().map(draw).collect()
}

/// Shard 0 was split into 2 and 3. Then 3 and 1 were merged into 4.
fn lineage() -> Vec<Shard> {
    vec![
        shard("0", &[]),
        shard("1", &[]),
        shard("2", &["0"]),
        shard("3", &["0"]),
        shard("4", &["3", "1"]),
    ]
}

#[test]
fn the_tree_shows_splits_as_branches_and_a_merge_under_both_parents() {
    assert_eq!(
        draw_tree(&lineage()),
        ["0", "├─ 2", "└─ 3", "   └─ 4", "1", "└─ 4 (above)"]
    );
}

#[test]
fn a_shard_whose_parents_have_expired_is_a_root() {
    assert_eq!(
        draw_tree(&[shard("7", &["2"]), shard("8", &["2"])]),
        ["7", "8"]
    );
}

#[test]
fn a_merged_shard_is_read_after_both_parents() {
    let mut order = ReadOrder::default();
    assert_eq!(order.start(&lineage()), ["0", "1"]);
    assert_eq!(
        order.finish("0", &[child("2", &["0"]), child("3", &["0"])]),
        ["2", "3"]
    );
    assert_eq!(
        order.finish("3", &[child("4", &["3", "1"])]),
        Vec::<String>::new()
    );
    assert_eq!(order.finish("1", &[child("4", &["3", "1"])]), ["4"]);
    assert_eq!(order.finish("4", &[]), Vec::<String>::new());
}

#[test]
fn a_child_of_two_parents_is_returned_once() {
    let mut order = ReadOrder::default();
    assert_eq!(order.start(&[shard("0", &[]), shard("1", &[])]), ["0", "1"]);
    assert_eq!(
        order.finish("0", &[child("2", &["0", "1"])]),
        Vec::<String>::new()
    );
    assert_eq!(order.finish("1", &[child("2", &["0", "1"])]), ["2"]);
    assert_eq!(
        order.finish("1", &[child("2", &["0", "1"])]),
        Vec::<String>::new()
    );
}

#[test]
fn a_shard_does_not_wait_for_a_parent_that_is_not_read() {
    let mut order = ReadOrder::default();
    assert_eq!(order.start(&[shard("5", &["9"])]), ["5"]);
    assert_eq!(order.finish("5", &[child("6", &["5", "4"])]), ["6"]);
}

#[test]
fn a_merged_shard_waits_for_a_parent_that_is_not_known_yet() {
    let keys = |first: u32, last: u32| HashKeyRange {
        starting_hash_key: first.to_string(),
        ending_hash_key: last.to_string(),
    };
    let root = |id, hash_key_range| Shard {
        hash_key_range,
        ..shard(id, &[])
    };
    let child = |id, parents: &[&str], hash_key_range| ChildShard {
        hash_key_range,
        ..child(id, parents)
    };
    // From two shards to three: both are split, and the middle parts are merged.
    let mut order = ReadOrder::default();
    order.start(&[root("0", keys(0, 2)), root("1", keys(3, 5))]);
    let of_first = [
        child("2", &["0"], keys(0, 1)),
        child("3", &["0"], keys(2, 2)),
    ];
    let of_second = [
        child("4", &["1"], keys(3, 3)),
        child("5", &["1"], keys(4, 5)),
    ];
    let merged = [child("6", &["3", "4"], keys(2, 3))];
    assert_eq!(order.finish("0", &of_first), ["2", "3"]);
    assert_eq!(order.finish("3", &merged), Vec::<String>::new());
    assert_eq!(order.finish("1", &of_second), ["4", "5"]);
    assert_eq!(order.finish("4", &merged), ["6"]);
}
