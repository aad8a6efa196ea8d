//! Tests what follows a change of the leader: entries that may or may not be committed, and the next election.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anabranch_domain::shard_state::AppendToken;
use anabranch_shard_api::Append;
use anabranch_store::keys::LogKey;
use anabranch_store::{DiskMode, Family, FaultyStore, Order, Store};

use crate::tests::handle_test::records;
use crate::tests::replicated_test::{Cluster, SHARD, TIME_LIMIT};
use crate::*;

fn entries_on(disk: &FaultyStore) -> usize {
    let mut count = 0;
    let scanned = disk.scan(
        Family::Log,
        &LogKey::all(SHARD),
        Order::Forward,
        &mut |_, _| {
            count += 1;
            ControlFlow::Continue(())
        },
    );
    scanned.expect("it reads");
    count
}

fn until(what: &str, is_so: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < TIME_LIMIT, "{what}");
        sleep(Duration::from_millis(5));
    }
}

fn leads(cluster: &Cluster, slot: usize) -> bool {
    cluster.run(
        slot,
        |shard| async move { shard.group().leadership().is_here() },
    )
}

/// The retried put is already in the new leader's log, but the leader does not know yet whether it is committed. If the
/// leader accepted appends now, it would not find the put's token and would write the records twice.
#[test]
fn a_new_leader_accepts_appends_only_after_its_first_commit() {
    let disks: [_; 3] = std::array::from_fn(|_| FaultyStore::new());
    let stores = disks.iter().map(|disk| disk.clone() as Arc<dyn Store>);
    let mut cluster = Cluster::on_disks(stores.collect(), 3, ShardLimits::default());
    let first = cluster.append("a");
    cluster.wait_for_all(std::slice::from_ref(&first));
    let before = entries_on(&disks[1]);

    // The entry reaches one of three disks, and the leader dies.
    for slow in [0, 2] {
        disks[slow].set(DiskMode::Blocks);
    }
    let token = AppendToken::from_bits(7 << 64);
    let put = || Append {
        token: Some(token),
        ..records(&["b"])
    };
    let append = put();
    let _unanswered = cluster.begin(0, |shard| async move { shard.append(append).await });
    until("one follower has it", || entries_on(&disks[1]) > before);
    disks[1].set(DiskMode::BlocksEntries);
    cluster.kill(0);
    disks[2].set(DiskMode::Normal);
    disks[2].release_blocked();

    // The follower refuses the put until it notices the death. Then it is elected, and its first entry waits for its disk.
    until("the put reaches the next leader", || {
        let is_elected = disks[1].blocked_count() > 0;
        let append = put();
        let repeated = cluster.begin(1, |shard| async move { shard.append(append).await });
        until("the put is written or refused", || {
            repeated.is_finished() || disks[1].blocked_count() > 1
        });
        is_elected
    });
    disks[1].set(DiskMode::Normal);
    disks[1].release_blocked();

    let mut appended = vec![first, cluster.append_with(token, "b")];
    appended.push(cluster.append("c"));
    assert_eq!(
        appended
            .iter()
            .map(|(ordinal, _)| *ordinal)
            .collect::<Vec<_>>(),
        [0, 1, 2]
    );
    cluster.wait_for_all(&appended);
}

/// A transfer refuses proposals while it lasts.
#[test]
fn no_transfer_begins_to_a_replica_that_has_never_answered() {
    let mut cluster = Cluster::new();
    cluster.kill(2);
    cluster.append("a");
    let silent = cluster.replica(2).node;
    let handed = cluster.run(0, move |shard| async move {
        shard.transfer_leadership_to(silent).await
    });
    let error = format!("{:?}", handed.expect_err("it is down"));
    assert!(error.contains("lacks too much of the log"), "{error}");
}

/// The leader has to ask its followers how far they are before it decides.
#[test]
fn the_leader_of_an_idle_group_transfers_its_leadership() {
    let limits = ShardLimits {
        idle_after: Duration::from_millis(100),
        ..ShardLimits::default()
    };
    let cluster = Cluster::bootstrapped_with(3, limits);
    cluster.wait_for_all(&[cluster.append("a")]);
    let target = cluster.replica(1).node;
    let begun = Instant::now();
    // A busy machine can fail an attempt, so each one starts from a stopped group.
    loop {
        cluster.wait_until_stopped();
        let handed = cluster.run(0, move |shard| async move {
            shard.transfer_leadership_to(target).await
        });
        let leads = |shard: Arc<ShardHandle>| async move { shard.group().leadership().is_here() };
        if handed.is_ok() || cluster.run(1, leads) {
            return;
        }
        assert!(begun.elapsed() < TIME_LIMIT, "{handed:?}");
    }
}

/// No put comes to start the election, as on a closed shard.
#[test]
fn a_replica_that_led_without_a_put_campaigns_again() {
    let mut cluster = Cluster::new();
    let mut appended = vec![cluster.append("a")];
    cluster.wait_for_all(&appended);
    cluster.hand_over(0, 1);
    cluster.kill(2);
    cluster.hand_over(1, 0);
    appended.push(cluster.append("b"));
    cluster.wait_for(1, &appended);

    // The third replica lacks a record, so only the second one can win.
    cluster.kill(0);
    cluster.start(2);
    until("the second replica leads", || leads(&cluster, 1));
    cluster.wait_for_all(&appended);
}
