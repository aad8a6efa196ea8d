//! Tests what a retry finds of the earlier attempts of its call, with three replicas.

use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anabranch_domain::Timestamp;
use anabranch_domain::shard_state::{AppendToken, CallId};
use anabranch_process::{Clock, SystemClock};
use anabranch_shard_api::{Append, AppendError, CallAttempt, CallPart};
use anabranch_store::{DiskMode, FaultyStore, Store};

use crate::tests::handle_test::records;
use crate::tests::replicated_test::{Cluster, TIME_LIMIT};
use crate::*;

fn attempt(number: u32) -> CallAttempt {
    let call = CallId([7; 16]);
    CallAttempt { call, number }
}

/// The records 0, 1 and 3 of the call.
fn part(number: u32, received: Timestamp) -> Append {
    Append {
        token: Some(AppendToken::from_bits(
            (1 << 100) + u128::from(received.as_millis()),
        )),
        call: Some(CallPart {
            attempt: attempt(number),
            indexes: vec![0, 1, 3].into(),
            received,
        }),
        ..records(&["0", "1", "3"])
    }
}

/// The first index, the count and the first ordinal of each run, as the leader reports them.
fn found(cluster: &Cluster) -> Vec<(u16, u16, u64)> {
    let begun = Instant::now();
    loop {
        assert!(begun.elapsed() < TIME_LIMIT, "no replica leads");
        for slot in (0..3).filter(|slot| cluster.processes[*slot].is_some()) {
            let found = cluster.run(
                slot,
                |shard| async move { shard.find_call(attempt(2)).await },
            );
            if let Ok(runs) = found {
                let runs = runs.iter();
                return runs
                    .map(|it| (it.run.first_index, it.run.count, it.numbers.first_ordinal))
                    .collect();
            }
        }
        sleep(Duration::from_millis(10));
    }
}

fn until_blocked(disk: &FaultyStore) {
    let begun = Instant::now();
    while disk.blocked_count() == 0 {
        assert!(begun.elapsed() < TIME_LIMIT, "no write arrives");
        sleep(Duration::from_millis(5));
    }
}

/// All disks block, and an append of the first attempt waits for them.
fn with_a_blocked_append() -> (Cluster, [Arc<FaultyStore>; 3]) {
    let disks: [_; 3] = std::array::from_fn(|_| FaultyStore::new());
    let stores = disks.iter().map(|disk| disk.clone() as Arc<dyn Store>);
    let cluster = Cluster::on_disks(stores.collect(), 3, ShardLimits::default());
    cluster.wait_for_all(&[cluster.append("before")]);
    for disk in &disks {
        disk.set(DiskMode::Blocks);
    }
    let append = part(1, SystemClock.now());
    drop(cluster.begin(0, |shard| async move { shard.append(append).await }));
    until_blocked(&disks[0]);
    (cluster, disks)
}

#[test]
fn a_call_is_found_after_a_leader_change_and_after_a_restart_of_all_replicas() {
    let mut cluster = Cluster::new();
    cluster.append("before");
    cluster
        .try_append(0, part(1, SystemClock.now()))
        .expect("appended");
    let runs = [(0, 2, 1), (3, 1, 3)];
    assert_eq!(found(&cluster), runs);
    cluster.kill(0);
    assert_eq!(found(&cluster), runs);
    cluster.kill(1);
    cluster.kill(2);
    for slot in 0..3 {
        cluster.start(slot);
    }
    assert_eq!(found(&cluster), runs);
}

#[test]
fn a_lookup_waits_for_an_append_in_flight() {
    let (cluster, disks) = with_a_blocked_append();
    let lookup = cluster.begin(0, |shard| async move { shard.find_call(attempt(2)).await });
    let other = CallAttempt {
        call: CallId([8; 16]),
        number: 2,
    };
    let of_other = cluster.run(0, |shard| async move { shard.find_call(other).await });
    assert_eq!(of_other.expect("it does not wait"), []);
    for disk in &disks {
        disk.set(DiskMode::Normal);
        disk.release_blocked();
    }
    let runs = cluster
        .run(0, |_| lookup)
        .expect("no panic")
        .expect("found");
    assert_eq!(runs.len(), 2);
}

#[test]
fn an_append_that_was_never_committed_is_not_found() {
    let mut cluster = Cluster::new();
    cluster.wait_for_all(&[cluster.append("before")]);
    cluster.kill(1);
    cluster.kill(2);
    let append = part(1, SystemClock.now());
    let (appended, looked_up) = cluster.run(0, |shard| async move {
        let limit = Duration::from_millis(300);
        let appended = tokio::time::timeout(limit, shard.append(append)).await;
        (
            appended,
            tokio::time::timeout(limit, shard.find_call(attempt(2))).await,
        )
    });
    assert!(!matches!(appended, Ok(Ok(_))) && !matches!(looked_up, Ok(Ok(_))));
    cluster.kill(0);
    cluster.start(1);
    cluster.start(2);
    assert_eq!(found(&cluster), []);
    assert_eq!(cluster.append("after").0, 1);
}

#[test]
fn a_lookup_fences_only_the_earlier_attempts_that_are_on_their_way() {
    let cluster = Cluster::new();
    cluster.append("before");
    let received = SystemClock.now();
    assert_eq!(found(&cluster), []);
    let late = cluster.try_append(0, part(1, received));
    assert!(matches!(late, Err(AppendError::Failed(_))), "{late:?}");
    let retry = cluster.try_append(0, part(2, received));
    assert_eq!(retry.expect("appended").first_ordinal, 1);
    let reused = cluster.try_append(0, part(1, SystemClock.now().plus(Duration::from_millis(1))));
    assert_eq!(reused.expect("appended").first_ordinal, 4);
    assert_eq!(found(&cluster).len(), 4, "both calls are in the result");
}
