//! Tests which records a purge covers.

use std::time::Duration;

use crate::backup::RoundSpans;
use crate::catalog::test_fixture::{Catalog, name, shard};
use crate::catalog::{ChangeError, Purge, PurgeEnd, PurgeStream, Stream};
use crate::tiering::ShardEnd;
use crate::{StreamUid, Timestamp};

/// The arrival of the last purged record.
const ARRIVAL: Timestamp = Timestamp::from_secs(4_000_000_000);

fn at(ordinal: u64) -> PurgeEnd {
    PurgeEnd {
        log_index: ordinal + 1,
        ordinal,
        last_arrival: ARRIVAL,
    }
}

/// The purge of the stream `s` while each open shard has `records`.
fn purge_of(catalog: &Catalog, records: u64) -> PurgeStream {
    let stream = catalog.stream("s");
    let open = stream.shards.values().filter(|it| !it.status.is_closed());
    let ends = open.map(|it| (it.id, at(records)));
    PurgeStream {
        stream: name("s"),
        purge: stream.purge_until(ends, catalog.now),
        replaces: stream.purge.clone(),
    }
}

fn ends(catalog: &Catalog) -> Vec<Option<PurgeEnd>> {
    let stream = catalog.stream("s");
    let shards = stream.shards.values();
    shards.map(|it| stream.purge_end(it)).collect()
}

#[test]
fn a_purge_covers_closed_shards_as_a_whole_and_nothing_that_follows_it() {
    let mut catalog = Catalog::with_stream(1);
    catalog.scale("s", 2);
    catalog.apply(purge_of(&catalog, 5)).unwrap();
    let purged = [Some(PurgeEnd::WHOLE_SHARD), Some(at(5)), Some(at(5))];
    assert_eq!(ends(&catalog), purged);

    for count in [1, 2] {
        catalog.scale("s", count);
        let all = ends(&catalog);
        assert_eq!(all[..3], purged);
        assert!(all.len() > 3 && all[3..].iter().all(Option::is_none));
    }
}

#[test]
fn a_purge_spares_the_children_that_a_lagging_catalog_did_not_show() {
    // Two splits create the shards 2 to 5. The catalog shows none of them, or only those of one split.
    for hidden in [2..6, 2..4, 4..6] {
        let mut catalog = Catalog::with_stream(2);
        let before = catalog.stream("s").clone();
        catalog.scale("s", 4);
        let mut seen = catalog.stream("s").clone();
        for id in hidden.clone().map(shard) {
            let child = seen.shards.remove(&id).unwrap();
            let parent = child.parent.unwrap();
            seen.shards.insert(parent, before.shards[&parent].clone());
        }
        let open = seen.shards.values().filter(|it| !it.status.is_closed());
        let purge = seen.purge_until(open.map(|it| (it.id, at(5))), catalog.now);
        let change = PurgeStream {
            stream: name("s"),
            purge,
            replaces: None,
        };
        catalog.apply(change).unwrap();

        catalog.scale("s", 2);
        let stream = catalog.stream("s");
        for id in hidden.map(shard) {
            let child = &stream.shards[&id];
            assert!(child.status.is_closed());
            assert_eq!(stream.purge_end(child), None, "{id}");
        }
    }
}

#[test]
fn a_purge_that_is_stored_late_brings_no_record_back() {
    let mut catalog = Catalog::with_stream(1);
    let late = purge_of(&catalog, 3);
    catalog.apply(purge_of(&catalog, 7)).unwrap();
    catalog.apply(late.clone()).unwrap();
    assert_eq!(ends(&catalog), [Some(at(7))]);

    catalog.scale("s", 2);
    catalog.apply(purge_of(&catalog, 0)).unwrap();
    catalog.apply(late).unwrap();
    assert_eq!(ends(&catalog), [Some(PurgeEnd::WHOLE_SHARD), None, None]);
}

#[test]
fn a_purge_after_a_rollback_forgets_the_positions_of_the_longer_log() {
    let mut catalog = Catalog::with_stream(1);
    catalog.apply(purge_of(&catalog, 7)).unwrap();
    catalog.apply(purge_of(&catalog, 3)).unwrap();
    assert_eq!(ends(&catalog), [Some(at(3))]);
}

#[test]
fn a_purge_spares_a_shard_that_was_open_again_after_a_rollback() {
    let mut catalog = Catalog::with_stream(1);
    let mut purged = Catalog::with_stream(1);
    purged.scale("s", 2);
    let purge = purged.stream("s").purge_until([], purged.now);

    catalog.now = purged.now.plus(Duration::from_hours(1));
    catalog.scale("s", 2);
    let end_in = |catalog: &Catalog| purge.end_in(&catalog.stream("s").shards[&shard(0)]);
    assert_eq!(end_in(&purged), Some(PurgeEnd::WHOLE_SHARD));
    assert_eq!(end_in(&catalog), None);
}

#[test]
fn a_purge_does_not_reach_a_later_stream_of_the_same_name() {
    let mut catalog = Catalog::with_stream(1);
    let mut change = purge_of(&catalog, 3);
    change.purge.stream = StreamUid::from_bits(u128::MAX);
    let replaced = ChangeError::StreamReplaced { stream: name("s") };
    assert_eq!(catalog.apply(change), Err(replaced));
}

#[test]
fn a_purge_keeps_its_stored_form() {
    let golden = r#"{"stream":"00000000000000000000000000000001","time":9,"lastArrival":4000000000000,"nextShard":"shardId-000000000003","ends":[[2,6,5]]}"#;
    let ends = [(shard(2), at(5))];
    let time = Timestamp::from_millis(9);
    let purge = Purge::new(StreamUid::from_bits(1), None, shard(3), ends, None, time);
    assert_eq!(serde_json::to_string(&purge).unwrap(), golden);
    assert_eq!(serde_json::from_str::<Purge>(golden).unwrap(), purge);
}

#[test]
fn a_purge_without_an_arrival_time_allows_for_the_skew_of_clocks() {
    let golden = r#"{"stream":"00000000000000000000000000000001","time":9,"nextShard":"shardId-000000000001","ends":[[0,6,5]]}"#;
    let purge: Purge = serde_json::from_str(golden).unwrap();
    assert_eq!(serde_json::to_string(&purge).unwrap(), golden);
    let end = PurgeEnd {
        last_arrival: Timestamp::from_millis(900_009),
        ..at(5)
    };
    let catalog = Catalog::with_stream(1);
    let shard = &catalog.stream("s").shards[&shard(0)];
    assert_eq!(purge.end_in(shard), Some(end));
}

#[test]
fn a_restore_point_lacks_purged_records_that_the_leader_still_has_and_no_later_ones() {
    for (records, last_arrival, start_index, start_ordinal) in [
        (5, ARRIVAL, 6, 5),
        (20, ARRIVAL, 10, 9),
        (20, Timestamp::MAX, 0, 0),
    ] {
        let mut catalog = Catalog::with_stream(1);
        catalog.apply(purge_of(&catalog, records)).unwrap();
        let stream: &Stream = catalog.stream("s");
        let mut spans = RoundSpans::default();
        let asked = spans.wanted([stream].into_iter(), |_, _| false);
        let end = ShardEnd {
            end_index: 10,
            next_ordinal: 9,
            last_arrival,
            ..ShardEnd::default()
        };
        spans.note(&asked, vec![(asked[0].uid, Ok(end))]);
        let finished = spans.finish(&catalog.snapshot);
        let span = &finished.spans[&asked[0].uid];
        assert_eq!(
            (span.start_index, span.start_ordinal),
            (start_index, start_ordinal)
        );
    }
}

#[test]
fn drops_and_purges_keep_each_other_also_if_they_are_stored_at_the_same_time() {
    let mut catalog = Catalog::with_stream(1);
    catalog.scale("s", 2);
    let drop_of = |catalog: &Catalog, second| PurgeStream {
        purge: catalog
            .stream("s")
            .drop_before(Timestamp::from_secs(second)),
        ..purge_of(catalog, 0)
    };
    let late_drop = drop_of(&catalog, 20);
    catalog.apply(drop_of(&catalog, 10)).unwrap();
    assert_eq!(ends(&catalog), [None; 3]);

    catalog.apply(purge_of(&catalog, 5)).unwrap();
    assert_eq!(catalog.stream("s").dropped_before().as_secs(), 10);
    catalog.apply(late_drop).unwrap();
    assert_eq!(catalog.stream("s").dropped_before().as_secs(), 20);
    let purged = [Some(PurgeEnd::WHOLE_SHARD), Some(at(5)), Some(at(5))];
    assert_eq!(ends(&catalog), purged);
}
