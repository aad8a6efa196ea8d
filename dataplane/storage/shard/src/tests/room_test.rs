//! Tests shards with three replicas, of which some have no room on their volumes.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use anabranch_domain::catalog::PurgeEnd;
use anabranch_shard_api::AppendError;

use crate::tests::handle_test::records;
use crate::tests::replicated_test::{Cluster, SHARD, TIME_LIMIT};

fn set_room(cluster: &Cluster, slot: usize, has_room: bool) {
    let process = cluster.processes[slot].as_ref().expect("it runs");
    let throttled: HashSet<_> = (!has_room).then_some(SHARD).into_iter().collect();
    process.registry.room().deny_only(throttled);
}

fn leader(cluster: &Cluster) -> usize {
    let leads = |slot: &usize| {
        cluster.run(*slot, |shard| async move {
            shard.group().leadership().is_here()
        })
    };
    (0..3).find(leads).expect("a leader")
}

#[test]
fn a_replica_without_room_stops_taking_records_and_catches_up_later() {
    for is_leader in [false, true] {
        let cluster = Cluster::new();
        // A follower that was not listening at first counts as having room only after an answer, which precedes its second record.
        let mut written = Vec::new();
        for text in ["first", "second"] {
            written.push(cluster.append(text));
            (0..3).for_each(|slot| cluster.wait_for(slot, &written));
        }
        let full = (leader(&cluster) + usize::from(!is_leader)) % 3;
        set_room(&cluster, full, false);

        written.extend((0..100).map(|_| cluster.append(&"x".repeat(1_000))));
        assert_ne!(leader(&cluster), full);
        // The entries that were on their way before the first answer still arrive.
        let stored = cluster.stores[full].log_bytes(SHARD);
        assert!(stored < 20_000, "{stored}");

        set_room(&cluster, full, true);
        cluster.wait_for(full, &written);
    }
}

#[test]
fn without_a_majority_with_room_puts_are_rejected_and_a_purge_works() {
    let cluster = Cluster::new();
    cluster.append("first");
    let slot = leader(&cluster);
    let followers = [(slot + 1) % 3, (slot + 2) % 3];
    for follower in followers {
        set_room(&cluster, follower, false);
    }
    let mut outcomes = (0..100).map(|_| cluster.try_append(slot, records(&["more"])));
    let refusal = outcomes.find_map(Result::err);
    assert!(
        matches!(refusal, Some(AppendError::StorageLow)),
        "{refusal:?}"
    );

    let is_purged = cluster.run(slot, |shard| async move {
        shard.confirm_current().await?;
        shard
            .purge(PurgeEnd::from(shard.high_watermark().await?))
            .await
    });
    assert!(is_purged.expect("the accepted entries are committed"));
    for follower in followers {
        cluster.wait_for(follower, &[]);
    }

    set_room(&cluster, followers[0], true);
    let began = Instant::now();
    while cluster.try_append(slot, records(&["last"])).is_err() {
        assert!(began.elapsed() < TIME_LIMIT, "puts do not resume");
        std::thread::sleep(Duration::from_millis(10));
    }
}
