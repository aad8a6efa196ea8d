//! Three processes whose disks forget writes, as in a power loss with asynchronous durability or after a rollback to a snapshot.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_domain::Timestamp;
use anabranch_raft::Divergence;
use anabranch_shard_api::{ReadError, ReadFrom, ServerProblem};
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, KeyRange, LogError, MemoryStore, Order, Store, WriteSet};

use crate::health::problems::problems_of;
use crate::tests::handle_test::{everything, records};
use crate::tests::replicated_test::{Cluster, SHARD, ShiftedClock, TIME_LIMIT};
use crate::{Scrubber, ShardLimits};

type Records = Vec<(u64, String)>;

fn copy_of(store: &dyn Store) -> Arc<dyn Store> {
    let mut set = WriteSet::new();
    for family in [Family::Log, Family::Raft, Family::Catalog] {
        let all = KeyRange::prefix([]);
        let scanned = store.scan(family, &all, Order::Forward, &mut |key, value| {
            set.put_critical(family, key, value);
            ControlFlow::Continue(())
        });
        scanned.expect("it reads");
    }
    let copy = Arc::new(MemoryStore::new());
    copy.submit(set, Box::new(|done| done.expect("written")));
    copy
}

fn append_all(cluster: &Cluster, name: &str, count: usize) -> Records {
    let texts = (0..count).map(|number| format!("{name}-{number}"));
    texts.map(|text| cluster.append(&text)).collect()
}

fn wait_until(what: &str, holds: impl Fn() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < TIME_LIMIT, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn problems(cluster: &Cluster, slot: usize) -> Vec<ServerProblem> {
    let process = cluster.processes[slot].as_ref().expect("it runs");
    problems_of(&process.registry)
}

fn assert_loss_is_reported(cluster: &Cluster) {
    let found = problems(cluster, 0);
    assert!(
        matches!(&found[..], [it] if !it.is_error && it.text.contains("given up")),
        "{found:?}"
    );
}

fn next_ordinal(cluster: &Cluster, slot: usize) -> Option<u64> {
    let end = cluster.run(
        slot,
        |shard| async move { shard.journal().entry_position() },
    );
    end.map(|it| it.first_ordinal)
}

/// Asserts that a replica reports a difference, and still has its `records` after the leader has had time to replace them.
fn assert_keeps(cluster: &Cluster, slot: usize, records: u64) {
    wait_until("the difference", || divergence(cluster, slot).is_some());
    append_all(cluster, "later", 20);
    assert!(matches!(&problems(cluster, slot)[..], [it] if it.is_error));
    assert_eq!(next_ordinal(cluster, slot), Some(records));
}

fn divergence(cluster: &Cluster, slot: usize) -> Option<Divergence> {
    cluster.run(slot, |shard| async move { shard.journal().divergence() })
}

fn kill_all(cluster: &mut Cluster) {
    for slot in 0..3 {
        cluster.kill(slot);
    }
}

/// Only the first disk has 20 acknowledged records. The other two have gone on without them, and the first process is down.
/// Returns the records of the other two.
fn forked(has_async_durability: bool, new_records: usize) -> (Cluster, Records) {
    let mut cluster = Cluster::new();
    let mut kept = append_all(&cluster, "kept", 1);
    cluster.wait_for_all(&kept);
    let earlier = [1, 2].map(|slot| copy_of(&*cluster.stores[slot]));
    let lost = append_all(&cluster, "lost", 20);
    cluster.wait_for_all(&[kept.clone(), lost].concat());
    kill_all(&mut cluster);
    cluster.stores[1..].clone_from_slice(&earlier);
    cluster.has_async_durability = has_async_durability;
    cluster.start(1);
    cluster.start(2);
    kept.extend(append_all(&cluster, "new", new_records));
    (cluster, kept)
}

#[test]
fn after_a_power_loss_the_longest_log_takes_the_records_of_the_others() {
    for new_records in [2, 30] {
        let (mut cluster, mut expected) = forked(true, new_records);
        cluster.start(0);
        cluster.wait_for_all(&expected);
        assert_loss_is_reported(&cluster);
        // It is a full replica again.
        cluster.kill(1);
        expected.push(cluster.append("last"));
        cluster.wait_for_all(&expected);
    }
}

#[test]
fn a_replica_keeps_fsynced_records_that_the_others_have_lost_until_their_loss_is_allowed() {
    let (mut cluster, expected) = forked(false, 30);
    let entries = |cluster: &Cluster| -> Vec<_> {
        let entry = |index| cluster.stores[0].get(Family::Log, &LogKey::new(SHARD, index).encode());
        (0..40).map(|index| entry(index).expect("read")).collect()
    };
    let before = entries(&cluster);
    for _ in 0..2 {
        cluster.start(0);
        wait_until("the first difference", || {
            divergence(&cluster, 0) == Some(Divergence::At(2))
        });
        let read = cluster.run(0, |shard| async move {
            let batch = shard.read(ReadFrom::TrimHorizon, everything()).await;
            batch.map(drop)
        });
        assert!(matches!(
            read,
            Err(ReadError::Log(LogError::NotLeader { .. }))
        ));
        assert!(cluster.try_append(0, records(&["refused"])).is_err());
        let found = problems(&cluster, 0);
        assert!(matches!(&found[..], [it] if it.is_error && it.shard == Some(SHARD)));
        cluster.stop(0);
        assert_eq!(entries(&cluster), before);
    }
    cluster.start(0);
    let process = cluster.processes[0].as_ref().expect("it runs");
    process.registry.set_async_durability([SHARD].into());
    cluster.wait_for_all(&expected);
    assert_loss_is_reported(&cluster);
}

#[test]
fn a_snapshot_replaces_records_that_the_others_have_lost_only_if_their_loss_is_allowed() {
    let (mut cluster, expected) = forked(false, 30);
    cluster.wait_for_all(&expected);
    for slot in [1, 2] {
        let offloaded = cluster.run(slot, |shard| async move {
            shard.group().offload_through(30, Timestamp::MAX).await
        });
        offloaded.expect("trimmed");
    }
    cluster.start(0);
    assert_keeps(&cluster, 0, 21);
    let process = cluster.processes[0].as_ref().expect("it runs");
    process.registry.set_async_durability([SHARD].into());
    wait_until("the repair", || {
        next_ordinal(&cluster, 0) == next_ordinal(&cluster, 1)
    });
    assert_loss_is_reported(&cluster);
}

#[test]
fn asynchronous_durability_keeps_the_records_from_after_a_rollback_of_most_volumes() {
    let mut cluster = Cluster::new();
    let mut expected = append_all(&cluster, "shared", 1);
    cluster.wait_for_all(&expected);
    let earlier = [1, 2].map(|slot| copy_of(&*cluster.stores[slot]));
    cluster.hand_over(0, 2);
    cluster.hand_over(2, 0);
    append_all(&cluster, "before", 2);
    kill_all(&mut cluster);
    cluster.stores[1..].clone_from_slice(&earlier);
    let lagging = copy_of(&*cluster.stores[2]);
    cluster.has_async_durability = true;
    // With this clock, the first replica has a later term than the others reach after their rollback.
    cluster.clock = ShiftedClock(-600);
    cluster.start(1);
    cluster.start(2);
    expected.extend(append_all(&cluster, "after", 20));
    cluster.wait_for_all(&expected);
    kill_all(&mut cluster);
    // With this volume, the first replica has a majority whatever the second one does.
    cluster.stores[2] = lagging;
    cluster.start(0);
    cluster.start(2);
    cluster.append("elected");
    cluster.start(1);
    assert_keeps(&cluster, 1, 21);
}

#[test]
fn a_replica_from_before_a_rollback_does_not_outvote_the_later_records() {
    let mut cluster = Cluster::new();
    let mut expected = append_all(&cluster, "shared", 1);
    cluster.wait_for_all(&expected);
    let earlier = [1, 2].map(|slot| copy_of(&*cluster.stores[slot]));
    for _ in 0..4 {
        cluster.hand_over(0, 2);
        cluster.hand_over(2, 0);
    }
    kill_all(&mut cluster);
    cluster.stores[1..].clone_from_slice(&earlier);
    cluster.clock = ShiftedClock(60);
    cluster.start(1);
    cluster.start(2);
    expected.extend(append_all(&cluster, "after", 3));
    cluster.wait_for_all(&expected);

    kill_all(&mut cluster);
    cluster.start(0);
    cluster.start(1);
    expected.push(cluster.append("last"));
    cluster.wait_for_all(&expected);
}

#[test]
fn a_wrong_clock_prevents_no_election() {
    const YEAR: i64 = 365 * 86_400;
    let mut cluster = Cluster::new();
    let mut expected = Vec::new();
    for years in [500, 20, -20] {
        kill_all(&mut cluster);
        cluster.clock = ShiftedClock(years * YEAR);
        cluster.start(0);
        cluster.start(1);
        expected.push(cluster.append(&years.to_string()));
        cluster.wait_for_all(&expected);
    }
}

#[test]
fn one_rolled_back_volume_gets_the_records_of_the_others() {
    // Without a record, the copy is from before the first entry of the group.
    for (slot, before) in [(0, 0), (0, 3), (1, 0), (1, 3)] {
        let mut cluster = Cluster::new();
        let mut expected = append_all(&cluster, "before", before);
        cluster.wait_for_all(&expected);
        let snapshot = copy_of(&*cluster.stores[slot]);
        expected.extend(append_all(&cluster, "after", 10));
        cluster.wait_for_all(&expected);
        cluster.kill(slot);
        cluster.stores[slot] = snapshot;
        cluster.start(slot);
        expected.extend(append_all(&cluster, "new", 2));
        cluster.wait_for_all(&expected);
    }
}

#[test]
fn other_content_at_the_same_position_is_not_confirmed() {
    let mut cluster = Cluster::new();
    let appended = append_all(&cluster, "first", 10);
    cluster.wait_for_all(&appended);
    kill_all(&mut cluster);
    // The empty volume takes the first term for unused.
    cluster.stores[0] = Arc::new(MemoryStore::new());
    cluster.is_created = false;
    cluster.start(0);
    let put = cluster.begin(0, |shard| async move {
        while shard.append(records(&["second"])).await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    // One follower alone elects no other leader.
    cluster.start(1);
    wait_until("the difference", || {
        divergence(&cluster, 1) == Some(Divergence::InContent)
    });
    assert!(!put.is_finished());
    assert_eq!(problems(&cluster, 1).len(), 1);
}

fn scrub(cluster: &Cluster, slot: usize) {
    let process = cluster.processes[slot].as_ref().expect("it runs");
    let mut scrubber = Scrubber::new(process.registry.clone());
    cluster.run(slot, |shard| async move {
        shard.load().await.expect("it loads");
        while !scrubber.step().await.expect("it reads").is_complete {}
    });
}

/// A stored log can have the leader's entries joined to others that the leader lacks. No request shows that afterwards.
#[test]
fn the_scrub_reports_the_replica_with_other_entries_in_the_middle_of_its_log() {
    let (mut cluster, expected) = forked(true, 30);
    cluster.wait_for_all(&expected);
    cluster.stop(1);
    cluster.stop(2);
    let joined = copy_of(&*cluster.stores[1]);
    let mut set = WriteSet::new();
    for index in 2..10 {
        let key = LogKey::new(SHARD, index).encode();
        let lost = cluster.stores[0].get(Family::Log, &key).expect("it reads");
        set.put_critical(Family::Log, key, lost.expect("it is there"));
    }
    joined.submit(set, Box::new(|done| done.expect("written")));
    cluster.stores[0] = joined;
    for slot in 0..3 {
        cluster.start(slot);
    }
    wait_until("only the first replica is reported", || {
        let reported = [0, 1, 2].map(|slot| {
            scrub(&cluster, slot);
            problems(&cluster, slot).len()
        });
        reported == [1, 0, 0]
    });
    assert!(problems(&cluster, 0)[0].text.contains("entry 9"));
}

#[test]
fn the_scrub_fills_a_rolled_back_follower_of_an_idle_shard() {
    let limits = ShardLimits {
        idle_after: Duration::from_millis(200),
        ..ShardLimits::default()
    };
    let mut cluster = Cluster::bootstrapped_with(3, limits);
    let mut expected = append_all(&cluster, "before", 2);
    cluster.wait_for_all(&expected);
    cluster.wait_until_stopped();
    let snapshot = copy_of(&*cluster.stores[2]);
    expected.extend(append_all(&cluster, "after", 2));
    cluster.wait_for_all(&expected);
    cluster.wait_until_stopped();
    cluster.kill(2);
    cluster.stores[2] = snapshot;
    cluster.start(2);
    wait_until("the follower has all records", || {
        scrub(&cluster, 2);
        let summary = cluster.run(2, |shard| async move { shard.summary().await });
        summary.expect("it loads").next_ordinal == 4
    });
    cluster.wait_for(2, &expected);
    assert_eq!(problems(&cluster, 2), []);
}
