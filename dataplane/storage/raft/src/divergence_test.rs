//! One replica against a scripted leader that lacks its committed entries. No entry has records, so each may be deleted.

use std::sync::Arc;

use anabranch_store::entry::Position;
use anabranch_store::{DiskMode, FaultyStore};

use crate::core::log_state::LogState;
use crate::replica_test::{FIRST, OWN, candidate, entries, follower, last, send, started_on};
use crate::values::leader_history::LeaderHistory;
use crate::values::members::Membership;
use crate::values::messages::{AppendEntries, Appended, InstallSnapshot, Payload, Transfer};
use crate::values::types::{LeaderId, Vote};
use crate::{Divergence, Group, ShardSnapshot};

const SECOND: LeaderId = LeaderId { term: 2, node: 2 };
const THIRD: LeaderId = LeaderId { term: 3, node: 1 };

/// A replica that has applied the entries of the first leader through index 9.
async fn committed_on(disk: &Arc<FaultyStore>) -> Arc<Group> {
    let group = started_on(disk).await;
    send(&group, entries(FIRST, FIRST.at(0), 9, FIRST.at(9))).await;
    wait_until_applied(&group, FIRST.at(9)).await;
    group
}

async fn wait_until_applied(group: &Group, position: Position) {
    for _ in 0..1_000 {
        if group.journal().with(|state| state.applied) == Some(Some(position)) {
            return;
        }
        tokio::task::yield_now().await;
    }
    panic!("{position:?} is not applied: {group:?}");
}

async fn is_confirmed(group: &Group, request: AppendEntries) -> bool {
    let answer = group.receiver().append_entries(request, None).await;
    group.journal().load().await.expect("it loads");
    matches!(answer, Ok(Appended::Done))
}

/// A snapshot through `last`.
fn snapshot_at(group: &Group, firsts: &[Position], last: Position) -> InstallSnapshot {
    let snapshot = group.journal().with(LogState::snapshot).expect("loaded");
    InstallSnapshot {
        leader: LeaderId::of(last).max(SECOND),
        snapshot: ShardSnapshot {
            position: Some(last),
            ..snapshot
        },
        history: LeaderHistory::new(firsts.to_vec(), last),
    }
}

#[tokio::test]
async fn another_previous_entry_is_a_conflict_also_below_the_commit_index() {
    for (index, count) in [(5, 0), (5, 2), (5, 20), (9, 0), (9, 3)] {
        let group = committed_on(&FaultyStore::new()).await;
        let request = entries(SECOND, SECOND.at(index), count, SECOND.at(index + count));
        assert_eq!(send(&group, request).await, Appended::Conflict(index));
        assert_eq!(group.journal().divergence(), Some(Divergence::At(index)));
        assert_eq!(last(&group), Some(FIRST.at(9)));
    }
}

#[tokio::test]
async fn committed_entries_that_the_leader_lacks_are_replaced_before_a_confirmation() {
    for count in [1, 6, 20] {
        let disk = FaultyStore::new();
        let group = committed_on(&disk).await;
        let request = || entries(SECOND, FIRST.at(3), count, SECOND.at(3 + count));
        assert!(!is_confirmed(&group, request()).await);
        // What is left is on disk.
        let restarted = follower(disk);
        restarted.journal().load().await.expect("it loads");
        for group in [&group, &restarted] {
            assert_eq!(last(group), Some(FIRST.at(3)));
            assert_eq!(group.journal().visible(), Some(0..4));
            assert_eq!(group.journal().divergence(), None);
            assert!(!group.is_joining());
        }
        assert!(is_confirmed(&group, request()).await);
        wait_until_applied(&group, SECOND.at(3 + count)).await;
    }
}

#[tokio::test]
async fn a_rewind_takes_the_stored_snapshot_back() {
    let group = committed_on(&FaultyStore::new()).await;
    group.trim_through(1).await.expect("trimmed");
    assert!(!is_confirmed(&group, entries(SECOND, FIRST.at(3), 1, FIRST.at(3))).await);
    assert_eq!(group.journal().visible(), Some(2..4));
    assert_eq!(last(&group), Some(FIRST.at(3)));
}

#[tokio::test]
async fn a_failed_rewind_changes_nothing() {
    let disk = FaultyStore::new();
    let group = committed_on(&disk).await;
    send(&group, entries(SECOND, SECOND.at(4), 0, FIRST.at(3))).await;
    disk.set(DiskMode::FailsBeforeWrite);
    let request = || entries(SECOND, FIRST.at(3), 1, FIRST.at(3));
    assert!(!is_confirmed(&group, request()).await);
    assert_eq!(last(&group), Some(FIRST.at(9)));
    assert_eq!(group.journal().divergence(), Some(Divergence::At(4)));
    disk.set(DiskMode::Normal);
    assert!(!is_confirmed(&group, request()).await);
    assert!(is_confirmed(&group, request()).await);
}

#[tokio::test]
async fn a_divergence_outlasts_a_restart_with_an_older_commit_index() {
    let disk = FaultyStore::new();
    let group = started_on(&disk).await;
    send(&group, entries(FIRST, FIRST.at(0), 3, FIRST.at(3))).await;
    send(&group, entries(SECOND, SECOND.at(3), 0, FIRST.at(0))).await;
    let restarted = follower(disk);
    restarted.journal().load().await.expect("it loads");
    assert_eq!(restarted.journal().visible(), Some(0..1));
    assert_eq!(restarted.journal().divergence(), Some(Divergence::At(3)));
    let request = || entries(SECOND, FIRST.at(1), 1, FIRST.at(0));
    assert!(!is_confirmed(&restarted, request()).await);
    assert_eq!(last(&restarted), Some(FIRST.at(1)));
    assert!(is_confirmed(&restarted, request()).await);
}

#[tokio::test]
async fn a_later_leader_with_the_same_log_ends_the_divergence() {
    let group = committed_on(&FaultyStore::new()).await;
    send(&group, entries(SECOND, SECOND.at(5), 0, FIRST.at(0))).await;
    for (index, divergence) in [(4, Some(Divergence::At(5))), (5, None)] {
        assert!(is_confirmed(&group, entries(THIRD, FIRST.at(index), 0, FIRST.at(0))).await);
        assert_eq!(group.journal().divergence(), divergence);
    }
    assert_eq!(last(&group), Some(FIRST.at(9)));
}

#[tokio::test]
async fn a_diverged_replica_takes_no_leadership_and_helps_no_other() {
    let group = committed_on(&FaultyStore::new()).await;
    send(&group, entries(SECOND, SECOND.at(5), 0, FIRST.at(0))).await;
    let transfer = Transfer {
        from: Vote::for_leader(SECOND),
        to: OWN,
        last: Some(FIRST.at(3)),
    };
    let refused = group.receiver().transfer_leader(transfer).await;
    assert!(refused.expect("it runs").contains("diverged"));
    assert!(group.repair().committed_entry(5).await.is_err());
    assert!(crate::group::sync::here(group.journal(), 6).await.is_err());
}

/// The replica has kept its vote, and gives no other until it has the log again.
async fn assert_joins_again(group: &Group) {
    group.journal().load().await.expect("it loads");
    assert_eq!(last(group), None);
    assert!(group.is_joining());
    let stale = send(group, entries(FIRST, FIRST.at(0), 0, FIRST.at(0))).await;
    assert_eq!(stale, Appended::HigherVote(Vote::for_leader(SECOND)));
    let voted = group.receiver().vote(candidate(3, 1, FIRST.at(0))).await;
    assert!(!voted.expect("it runs").is_granted);
}

#[tokio::test]
async fn a_replica_that_has_trimmed_the_difference_joins_again() {
    for (previous, count) in [(FIRST.at(3), 1), (SECOND.at(4), 0), (SECOND.at(6), 9)] {
        let group = committed_on(&FaultyStore::new()).await;
        group.trim_through(6).await.expect("trimmed");
        assert!(is_confirmed(&group, entries(SECOND, FIRST.at(3), 0, FIRST.at(0))).await);
        assert!(!is_confirmed(&group, entries(SECOND, previous, count, FIRST.at(0))).await);
        assert_joins_again(&group).await;
    }
}

#[tokio::test]
async fn a_replica_with_members_that_the_leader_lacks_joins_again() {
    let group = committed_on(&FaultyStore::new()).await;
    let mut request = entries(FIRST, FIRST.at(9), 1, FIRST.at(10));
    request.entries[0].payload = Payload::Membership(Membership::without_pods(&[&[OWN]], &[]));
    send(&group, request).await;
    wait_until_applied(&group, FIRST.at(10)).await;
    assert!(!is_confirmed(&group, entries(SECOND, FIRST.at(3), 1, FIRST.at(0))).await);
    assert_joins_again(&group).await;
}

#[tokio::test]
async fn a_snapshot_below_the_commit_index_is_compared() {
    let group = committed_on(&FaultyStore::new()).await;
    let same = snapshot_at(&group, &[], FIRST.at(5));
    let other = snapshot_at(&group, &[], SECOND.at(5));
    let receiver = group.receiver();
    assert!(receiver.install_snapshot(&same).await.is_ok());
    assert_eq!(last(&group), Some(FIRST.at(9)));
    assert!(receiver.install_snapshot(&other).await.is_err());
    assert_joins_again(&group).await;
    assert!(receiver.install_snapshot(&other).await.is_ok());
    assert!(is_confirmed(&group, entries(SECOND, SECOND.at(5), 1, SECOND.at(6))).await);
    assert!(!group.is_joining());
}

#[tokio::test]
async fn a_snapshot_beyond_the_log_must_not_have_an_earlier_leader_or_fewer_records() {
    for (position, next_ordinal, continues_log) in [
        (SECOND.at(30), 50, true),
        (THIRD.at(30), 70, true),
        (FIRST.at(30), 70, false),
        (THIRD.at(30), 49, false),
    ] {
        let group = committed_on(&FaultyStore::new()).await;
        let snapshot = |leader, position, next_ordinal| {
            let mut request = snapshot_at(&group, &[], position);
            request.leader = leader;
            request.snapshot.next_ordinal = next_ordinal;
            request
        };
        let own = snapshot(SECOND, SECOND.at(20), 50);
        let theirs = snapshot(THIRD, position, next_ordinal);
        let receiver = group.receiver();
        assert!(receiver.install_snapshot(&own).await.is_ok());
        let installed = receiver.install_snapshot(&theirs).await;
        assert_eq!(installed.is_ok(), continues_log, "{theirs:?}");
        group.journal().load().await.expect("it loads");
        assert_eq!(group.is_joining(), !continues_log);
        assert!(receiver.install_snapshot(&theirs).await.is_ok());
        assert_eq!(last(&group), Some(position));
    }
}

#[tokio::test]
async fn a_snapshot_beyond_the_log_is_compared_by_the_leaders_of_its_entries() {
    // The log has the entries 10 to 14 of the second leader. `left` is its last entry after the request.
    for (later, left) in [
        (vec![SECOND.at(10), THIRD.at(15)], Some(THIRD.at(30))),
        (vec![SECOND.at(10), THIRD.at(30)], Some(THIRD.at(30))),
        (vec![SECOND.at(10), THIRD.at(14)], Some(SECOND.at(13))),
        (vec![THIRD.at(10)], Some(FIRST.at(9))),
        (vec![SECOND.at(12), THIRD.at(20)], None),
        (vec![THIRD.at(20)], None),
    ] {
        let group = committed_on(&FaultyStore::new()).await;
        send(&group, entries(SECOND, FIRST.at(9), 5, SECOND.at(14))).await;
        wait_until_applied(&group, SECOND.at(14)).await;
        let firsts = [vec![FIRST.at(0)], later].concat();
        let request = snapshot_at(&group, &firsts, THIRD.at(30));
        let installed = group.receiver().install_snapshot(&request).await;
        assert_eq!(installed.is_ok(), left == Some(THIRD.at(30)), "{firsts:?}");
        group.journal().load().await.expect("it loads");
        assert_eq!(last(&group), left, "{firsts:?}");
        assert!(group.receiver().install_snapshot(&request).await.is_ok());
        assert_eq!(stored_history(&group), request.history);
    }
}

fn stored_history(group: &Group) -> LeaderHistory {
    let journal = group.journal();
    let purged = journal
        .with(|state| state.purged)
        .flatten()
        .expect("trimmed");
    LeaderHistory::read(&**journal.store(), journal.shard(), purged).expect("it reads")
}

#[tokio::test]
async fn running_and_stopped_groups_remember_the_leaders_of_trimmed_entries() {
    let group = committed_on(&FaultyStore::new()).await;
    send(&group, entries(SECOND, FIRST.at(9), 5, FIRST.at(9))).await;
    send(&group, entries(THIRD, SECOND.at(14), 5, THIRD.at(19))).await;
    wait_until_applied(&group, THIRD.at(19)).await;
    let firsts = [FIRST.at(0), SECOND.at(10), THIRD.at(15)];
    for (index, leaders) in [(11, 2), (13, 2), (17, 3), (19, 3)] {
        group.trim_through(index).await.expect("trimmed");
        assert_eq!(stored_history(&group).firsts(), &firsts[..leaders]);
        group.stop().await;
    }
}

#[tokio::test]
async fn asynchronous_durability_does_not_apply_to_entries_without_records() {
    let disk = FaultyStore::new();
    let group = started_on(&disk).await;
    group.journal().set_async_durability(true);
    disk.set(DiskMode::Blocks);
    let sending = send(&group, entries(FIRST, FIRST.at(0), 1, FIRST.at(0)));
    let unanswered = tokio::time::timeout(std::time::Duration::from_millis(50), sending);
    assert!(unanswered.await.is_err());
    while disk.blocked_count() == 0 {
        tokio::task::yield_now().await;
    }
    let writes = disk.take_blocked();
    assert!(writes.iter().all(|(set, _)| !set.allows_async_durability()));
}
