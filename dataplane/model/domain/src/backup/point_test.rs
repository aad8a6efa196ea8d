//! Tests which shards a restore point counts as complete.

use super::RoundSpans;
use crate::catalog::test_fixture::{Catalog, shard};
use crate::catalog::{Shard, Stream};
use crate::tiering::ShardEnd;

#[test]
fn a_point_is_incomplete_while_children_take_records_that_the_catalog_has_not_opened() {
    for (has_pods, is_closed, behind_count) in [(true, true, 2), (true, false, 0), (false, true, 0)]
    {
        let mut catalog = Catalog::with_stream(1);
        let mut stream = Stream::clone(catalog.stream("s"));
        let mut parent = Shard::clone(&stream.shards[&shard(0)]);
        parent
            .replicas
            .extend(has_pods.then(|| "p-0".parse().unwrap()));
        stream.shards.insert(parent.id, parent.into());
        catalog.snapshot = catalog.snapshot.with_stream(stream).unwrap();
        catalog.begin_scaling("s", 2);
        catalog.begin_operations("s");

        let mut spans = RoundSpans::default();
        let asked = spans.wanted([catalog.stream("s")].into_iter(), |_, _| false);
        let end = ShardEnd {
            is_closed,
            ..ShardEnd::default()
        };
        spans.note(&asked, vec![(asked[0].uid, Ok(end))]);
        let behind = spans.finish(&catalog.snapshot).behind;
        assert_eq!(behind.len(), behind_count, "{has_pods} {is_closed}");
    }
}
