//! Tests that only a leader with a majority confirms the end of the log, whether its group is running or stopped.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anabranch_shard_api::{ReadError, ReadFrom, ReadLimits, Reader};
use anabranch_store::keys::{RaftItem, RaftKey};
use anabranch_store::{Family, LogError, WriteSet, commit};
use futures_util::FutureExt as _;

use crate::local::shards::confirm_batch;
use crate::tests::replicated_test::{Cluster, SHARD, TIME_LIMIT, pod};
use crate::*;

/// `Ok` if the replica at `slot` confirms that it is current. Otherwise the name of the leader, if known.
fn confirm(cluster: &Cluster, slot: usize) -> Result<(), String> {
    cluster.run(slot, |shard| async move {
        match shard.confirm_current().await {
            Ok(()) => Ok(()),
            Err(ReadError::Log(LogError::NotLeader { leader })) => {
                Err(leader.map(|pod| pod.to_string()).unwrap_or_default())
            }
            Err(error) => panic!("{error}"),
        }
    })
}

fn led_by(slot: usize) -> Result<(), String> {
    Err(pod(slot).to_string())
}

fn until(what: &str, is_so: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < TIME_LIMIT, "{what}");
        sleep(Duration::from_millis(5));
    }
}

fn is_running(cluster: &Cluster, slot: usize) -> bool {
    cluster.run(slot, |shard| async move { shard.group().is_running() })
}

#[test]
fn only_a_leader_with_a_majority_confirms_the_end() {
    let mut cluster = Cluster::new();
    until("it confirms an empty log", || {
        confirm(&cluster, 0) == Ok(())
    });
    assert_eq!(confirm(&cluster, 1), Err(String::new()), "a follower");
    let first = cluster.append("a");
    cluster.wait_for_all(std::slice::from_ref(&first));
    until("it confirms", || confirm(&cluster, 0) == Ok(()));
    assert_eq!(confirm(&cluster, 1), led_by(0));

    cluster.hand_over(0, 1);
    until("the transfer target leads", || {
        confirm(&cluster, 1) == Ok(())
    });
    until("the old leader names the new one", || {
        let confirmed = confirm(&cluster, 0);
        assert!(confirmed.is_err(), "it no longer leads");
        confirmed == led_by(1)
    });

    // It still presumes to lead, and cannot know whether the others elected a new leader.
    cluster.kill(0);
    cluster.kill(2);
    assert_eq!(confirm(&cluster, 1), Err(String::new()));
    cluster.start(0);
    until("it has a majority again", || confirm(&cluster, 1) == Ok(()));

    // After a restart, it does not know whether the entries it had sent were acknowledged.
    cluster.kill(0);
    cluster.kill(1);
    cluster.start(1);
    assert_eq!(confirm(&cluster, 1), Err(String::new()));
    cluster.start(0);
    until("a leader is elected", || {
        (0..2).any(|slot| confirm(&cluster, slot) == Ok(()))
    });
}

#[test]
fn a_search_does_not_report_the_end_from_before_an_election() {
    let cluster = Cluster::new();
    let first = cluster.append("a");
    cluster.wait_for_all(std::slice::from_ref(&first));
    let limits = ReadLimits::new(1, 1);
    let before = cluster.run(1, |shard| async move {
        let read = shard.read(ReadFrom::Ordinal(1), limits).await;
        read.expect("a follower reads")
    });
    assert!(before.is_empty() && before.is_at_end());

    let second = cluster.append("b");
    cluster.wait_for_all(&[first, second]);
    cluster.hand_over(0, 1);
    until("the new leader confirms the batch", || {
        let batch = before.clone();
        let confirmed = cluster.run(1, |shard| async move {
            confirm_batch(&shard, batch, limits, Reader::Search).await
        });
        if let Ok(current) = &confirmed {
            assert_eq!(current.len(), 1);
            assert_eq!(current.high_watermark.next_ordinal, 2);
        }
        confirmed.is_ok()
    });
}

#[test]
fn a_leader_confirms_nothing_if_its_log_is_read_again_meanwhile_with_fewer_applied_entries() {
    let cluster = Cluster::new();
    let first = cluster.append("a");
    let key = RaftKey::new(SHARD, RaftItem::Committed).encode();
    let stored = cluster.stores[0].get(Family::Raft, &key).expect("it reads");
    let mut earlier_commit_index = WriteSet::new();
    earlier_commit_index.put_critical(Family::Raft, key, stored.expect("it has peers"));
    cluster.wait_for_all(&[first, cluster.append("b")]);
    until("it confirms", || confirm(&cluster, 0) == Ok(()));

    let confirmed = cluster.run(0, |shard| async move {
        let group = shard.group();
        let journal = group.journal();
        let begun = Instant::now();
        // The followers can answer within the first poll.
        let confirming = loop {
            let mut confirming = Box::pin(group.read_index().confirm());
            if confirming.as_mut().now_or_never().is_none() {
                break confirming;
            }
            assert!(begun.elapsed() < TIME_LIMIT, "it asks no follower");
        };

        // A failed sync leaves this state: the vote is the same, and the stored commit index is behind.
        group.end().await;
        let written = commit(&**journal.store(), earlier_commit_index).await;
        written.expect("written");
        journal.unload();
        journal.load().await.expect("it loads");
        let end = journal.high_watermark().expect("it is loaded");
        assert!(end.next_ordinal < 2, "the second record is still applied");
        confirming.await
    });
    assert!(confirmed.is_err(), "a read would miss the second record");
}

#[test]
fn a_group_that_never_ran_gets_a_leader_without_its_first_member() {
    for is_disk_lost in [false, true] {
        let mut cluster = Cluster::new();
        cluster.kill(0);
        if is_disk_lost {
            cluster.lose_disk(0);
            cluster.start(0);
        }
        until("a read finds a leader", || {
            (1..3).any(|slot| confirm(&cluster, slot) == Ok(()))
        });
        assert_eq!(cluster.append("a").0, 0);
    }
}

#[test]
fn a_read_starts_no_group_whose_first_member_lives() {
    let cluster = Cluster::new();
    assert_eq!(confirm(&cluster, 1), Err(String::new()));
    assert!(!is_running(&cluster, 1));
}

#[test]
fn confirming_an_idle_leader_starts_no_group() {
    let limits = ShardLimits {
        idle_after: Duration::from_millis(100),
        ..ShardLimits::default()
    };
    let cluster = Cluster::bootstrapped_with(3, limits);
    let first = cluster.append("a");
    cluster.wait_for_all(std::slice::from_ref(&first));
    until("all groups stop", || {
        (0..3).all(|slot| !is_running(&cluster, slot))
    });
    until("it confirms", || confirm(&cluster, 0) == Ok(()));
    assert_eq!(confirm(&cluster, 2), led_by(0));
    assert!((0..3).all(|slot| !is_running(&cluster, slot)));
}
