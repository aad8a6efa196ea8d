//! The replacement of all open shards after a restore.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::HashKey;
use crate::catalog::test_fixture::{Catalog, name, shard};
use crate::catalog::{LostShards, ReplaceShards, SetShardBoundaries, StreamStatus};

fn replacement(catalog: &mut Catalog, restore: u64) -> ReplaceShards {
    let open = catalog.ranges("s").len();
    ReplaceShards {
        stream: name("s"),
        restore,
        random: 7,
        uids: catalog.uids(open * ReplaceShards::UIDS_PER_SHARD),
        last_arrivals: BTreeMap::new(),
    }
}

#[test]
fn every_range_gets_a_new_shard_even_if_it_has_one_hash_key() {
    let boundaries: [&[u128]; 5] = [
        &[],
        &[1],
        &[1, 2, 3],
        &[5, 6, 8],
        &[u128::MAX - 1, u128::MAX],
    ];
    for added in boundaries {
        let mut catalog = Catalog::with_stream(1);
        if !added.is_empty() {
            let change = SetShardBoundaries {
                stream: name("s"),
                added: added.iter().copied().map(HashKey::new).collect(),
                removed: Vec::new(),
                decided_on: None,
                reason: String::new(),
            };
            catalog.apply(change).unwrap();
            catalog.complete_reshard("s");
        }
        let ranges = catalog.ranges("s");
        let unused = catalog.stream("s").next_shard;
        let change = replacement(&mut catalog, 1);
        catalog.apply(change).unwrap();
        let stream = catalog.stream("s");
        assert_eq!(catalog.ranges("s"), ranges);
        assert_eq!(stream.status, StreamStatus::Active);
        let first_new = unused.checked_add(100_007).unwrap();
        assert!(stream.open_shards.ids().iter().all(|id| *id >= first_new));
        assert!(stream.has_lost(unused));
        assert!(stream.shards.keys().all(|id| !stream.has_lost(*id)));
    }
}

#[test]
fn a_restore_replaces_the_shards_once() {
    let mut catalog = Catalog::with_stream(2);
    for (restore, shards) in [(1, 8), (1, 8), (2, 14)] {
        let change = replacement(&mut catalog, restore);
        catalog.apply(change).unwrap();
        assert_eq!(catalog.stream("s").shards.len(), shards);
    }
}

#[test]
fn a_shard_does_not_close_before_its_last_record() {
    let mut catalog = Catalog::with_stream(1);
    let ahead = catalog.now.plus(Duration::from_hours(1));
    let mut change = replacement(&mut catalog, 1);
    change.last_arrivals.insert(shard(0), ahead);
    catalog.apply(change).unwrap();
    let shards = &catalog.stream("s").shards;
    assert_eq!(shards[&shard(0)].closed_at(), Some(ahead));
}

#[test]
fn the_stored_form_of_lost_shards_is_stable() {
    let golden = r#"{"restore":9,"start":"shardId-000000000001","end":"shardId-000000100008"}"#;
    let mut catalog = Catalog::with_stream(1);
    let change = replacement(&mut catalog, 9);
    catalog.apply(change).unwrap();
    let stream = catalog.stream("s");
    let stored = serde_json::to_string(stream).unwrap();
    assert!(stored.contains(&format!(r#""lost_shards":[{golden}]"#)));
    let read: LostShards = serde_json::from_str(golden).unwrap();
    assert_eq!(stream.lost_shards, [read]);
}
