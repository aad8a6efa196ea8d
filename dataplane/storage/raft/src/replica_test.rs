//! One replica against the requests of scripted leaders and candidates, and a leader's writes.

use std::pin::pin;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use anabranch_domain::{Bootstrap, InitialState, Record, ReplicaId, ShardUid, Timestamp};
use anabranch_process::SystemClock;
use anabranch_shard_api::{Append, PackedAppend};
use anabranch_store::entry::Position;
use anabranch_store::{DiskMode, FaultyStore, Store};
use anabranch_store_rocksdb::{RocksOptions, RocksStore};
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use tokio::task::coop::unconstrained;
use tokio::time::timeout;

use crate::core::puts::budget::Unlimited;
use crate::values::members::Membership;
use crate::values::messages::{AppendEntries, Appended, Payload, RequestVote, SentEntry};
use crate::values::types::{LeaderId, Vote};
use crate::{Group, GroupSettings, Replicas, ReplicasParts, ShardLimits};

pub(crate) const OWN: u64 = 3;
pub(crate) const FIRST: LeaderId = LeaderId { term: 1, node: 1 };

/// One loop, in a process without peers.
pub(crate) fn replicas(store: Arc<dyn Store>, limits: ShardLimits) -> Replicas {
    let parts = ReplicasParts {
        store,
        settings: GroupSettings::one_voter(OWN),
        limits,
        clock: Arc::new(SystemClock),
        budget: Arc::new(Unlimited),
        on_started: Arc::new(|_, _| ()),
    };
    Replicas::with_loops(1, parts)
}

pub(crate) fn group(replicas: &Replicas, shard: u128, bootstrap: Bootstrap) -> Arc<Group> {
    let initial_state = InitialState::open(Timestamp::EPOCH);
    replicas.group(ShardUid::from_bits(shard), initial_state, bootstrap)
}

fn record_of(bytes: usize) -> PackedAppend {
    let record = Record {
        partition_key: Some("key".into()),
        explicit_hash_key: None,
        data: vec![0; bytes].into(),
    };
    let append = Append {
        records: vec![record],
        ..Append::default()
    };
    append.pack().expect("it fits")
}

pub(crate) fn follower(store: Arc<dyn Store>) -> Arc<Group> {
    follower_in(&replicas(store, ShardLimits::default()), 1)
}

/// The third of three initial members. It reaches no other.
pub(crate) fn follower_in(replicas: &Replicas, shard: u128) -> Arc<Group> {
    let replica = |node| ReplicaId {
        node,
        pod: format!("pool-{node}").parse().expect("a pod's name"),
    };
    let bootstrap = Bootstrap::InitialMembers([1, 2, OWN].map(replica).to_vec());
    group(replicas, shard, bootstrap)
}

/// `count` blank entries of `leader` after `previous`, of which the log has `committed`.
pub(crate) fn entries(
    leader: LeaderId,
    previous: Position,
    count: u64,
    committed: Position,
) -> AppendEntries {
    let entry = |offset| SentEntry {
        position: leader.at(previous.index + offset),
        payload: Payload::Blank,
    };
    AppendEntries {
        leader,
        previous: Some(previous),
        entries: (1..=count).map(entry).collect(),
        committed: Some(committed),
        shard_start: 0,
    }
}

pub(crate) async fn send(group: &Group, request: AppendEntries) -> Appended {
    let answer = group.receiver().append_entries(request, None).await;
    answer.expect("the group runs")
}

pub(crate) fn candidate(term: u64, node: u64, last: Position) -> RequestVote {
    RequestVote {
        vote: Vote::new(term, node),
        last: Some(last),
        is_transfer: true,
    }
}

pub(crate) fn last(group: &Group) -> Option<Position> {
    group.journal().with(|state| state.last).flatten()
}

fn stored_vote(group: &Group) -> Option<Vote> {
    group.journal().with(|state| state.vote).flatten()
}

pub(crate) async fn started_on(disk: &Arc<FaultyStore>) -> Arc<Group> {
    let group = follower(disk.clone());
    let probe = entries(FIRST, FIRST.at(0), 0, FIRST.at(0));
    assert_eq!(send(&group, probe).await, Appended::Done);
    group
}

#[tokio::test(start_paused = true)]
async fn a_vote_is_granted_only_once_it_is_on_disk() {
    let disk = FaultyStore::new();
    let group = started_on(&disk).await;
    disk.set(DiskMode::Blocks);
    let mut voting = pin!(group.receiver().vote(candidate(2, 2, FIRST.at(0))));
    assert!(
        timeout(Duration::from_secs(1), &mut voting).await.is_err(),
        "after a crash now, the replica would follow the leader that it has fenced"
    );
    disk.set(DiskMode::Normal);
    disk.release_blocked();
    assert!(voting.await.expect("the disk works").is_granted);
    let after_a_crash = follower(disk);
    let answer = send(&after_a_crash, entries(FIRST, FIRST.at(0), 1, FIRST.at(0)));
    assert_eq!(answer.await, Appended::HigherVote(Vote::new(2, 2)));
}

#[tokio::test(start_paused = true)]
async fn entries_are_confirmed_only_once_they_are_on_disk() {
    let disk = FaultyStore::new();
    let group = started_on(&disk).await;
    disk.set(DiskMode::Blocks);
    // The second request adds nothing, but confirms the same entries.
    for _ in 0..2 {
        let answer = send(&group, entries(FIRST, FIRST.at(0), 2, FIRST.at(0)));
        assert!(timeout(Duration::from_secs(1), answer).await.is_err());
    }
}

/// As after a crash before its answer: the leader knows of fewer entries than the replica has.
#[tokio::test(start_paused = true)]
async fn a_joining_replica_answers_a_request_that_ends_before_the_commit_index() {
    let group = started_on(&FaultyStore::new()).await;
    send(&group, entries(FIRST, FIRST.at(0), 3, FIRST.at(0))).await;
    group.journal().with_mut(|state| state.is_joining = true);
    for (count, is_joining) in [(0, true), (2, true), (3, false)] {
        let request = entries(FIRST, FIRST.at(0), count, FIRST.at(3));
        assert_eq!(send(&group, request).await, Appended::Done);
        assert_eq!(group.is_joining(), is_joining, "after {count} entries");
    }
}

#[tokio::test]
async fn a_failed_write_does_not_change_the_vote() {
    let disk = FaultyStore::new();
    let group = started_on(&disk).await;
    disk.set(DiskMode::FailsBeforeWrite);
    let answer = group.receiver().vote(candidate(2, 2, FIRST.at(0))).await;
    assert!(answer.is_err());
    group.journal().load().await.expect("nothing is damaged");
    assert_eq!(stored_vote(&group), Some(Vote::for_leader(FIRST)));
}

#[tokio::test]
async fn a_candidate_with_a_shorter_log_does_not_disturb_the_leader() {
    let group = started_on(&FaultyStore::new()).await;
    send(&group, entries(FIRST, FIRST.at(0), 1, FIRST.at(0))).await;
    let answer = group.receiver().vote(candidate(2, 2, FIRST.at(0))).await;
    assert!(!answer.expect("the group runs").is_granted);
    assert_eq!(stored_vote(&group), Some(Vote::for_leader(FIRST)));
}

#[tokio::test]
async fn the_entries_of_two_leaders_in_one_term_are_told_apart() {
    let disk = FaultyStore::new();
    let group = started_on(&disk).await;
    let [lower, higher] = [1, 2].map(|node| LeaderId { term: 2, node });
    let start = FIRST.at(0);
    assert_eq!(
        send(&group, entries(lower, start, 3, start)).await,
        Appended::Done
    );
    // Also after a restart, which finds the leaders in the log.
    let group = follower(disk.clone());
    let answer = send(&group, entries(higher, higher.at(2), 1, start)).await;
    assert!(matches!(answer, Appended::Conflict(_)), "{answer:?}");
    let answer = send(&group, entries(higher, lower.at(1), 1, higher.at(2))).await;
    assert_eq!((answer, last(&group)), (Appended::Done, Some(higher.at(2))));
    let answer = send(&group, entries(lower, lower.at(1), 3, start)).await;
    assert_eq!(answer, Appended::HigherVote(Vote::for_leader(higher)));
    let restarted = follower(disk);
    restarted.journal().load().await.expect("it loads");
    assert_eq!(last(&restarted), Some(higher.at(2)));
}

#[tokio::test]
async fn a_message_that_starts_among_the_committed_entries_adds_the_rest() {
    let group = started_on(&FaultyStore::new()).await;
    send(&group, entries(FIRST, FIRST.at(0), 3, FIRST.at(3))).await;
    let answer = send(&group, entries(FIRST, FIRST.at(1), 5, FIRST.at(3))).await;
    assert_eq!((answer, last(&group)), (Appended::Done, Some(FIRST.at(6))));
}

#[tokio::test]
async fn a_membership_applies_while_it_is_in_the_log() {
    let disk = FaultyStore::new();
    let group = started_on(&disk).await;
    let mut request = entries(FIRST, FIRST.at(0), 1, FIRST.at(0));
    request.entries[0].payload = Payload::Membership(Membership::without_pods(&[&[1, 2]], &[OWN]));
    send(&group, request).await;
    let is_voter = |group: &Group| {
        let state = group.receiver().0;
        state.look(|it| it.members().has_voter(OWN))
    };
    assert_eq!(is_voter(&group), Some(false));
    let group = started_on(&disk).await;
    assert_eq!(is_voter(&group), Some(false), "also after a restart");
    let second = LeaderId { term: 2, node: 2 };
    send(&group, entries(second, FIRST.at(0), 1, FIRST.at(0))).await;
    assert_eq!(is_voter(&group), Some(true));
}

#[tokio::test(start_paused = true)]
async fn the_proposals_of_many_shards_are_one_write() {
    let disk = FaultyStore::new();
    let replicas = replicas(disk.clone(), ShardLimits::default());
    let groups = (0..300).map(|shard| group(&replicas, shard, Bootstrap::SingleVoter));
    let groups: Vec<_> = groups.collect();
    let append_to_all = || {
        let appends = groups.iter().map(|group| group.append(record_of(4), None));
        unconstrained(try_join_all(appends))
    };
    append_to_all().await.expect("they lead");
    disk.set(DiskMode::Blocks);
    let mut appending = pin!(append_to_all());
    assert!(
        timeout(Duration::from_secs(1), &mut appending)
            .await
            .is_err()
    );
    assert_eq!(disk.blocked_count(), 1);
    disk.release_blocked();
    let appended = appending.await.expect("the disk works");
    assert!(appended.iter().all(|it| it.first_ordinal == 1));
}

#[test]
fn entries_for_a_lagging_follower_are_read_on_a_blocking_thread() {
    let dir = tempfile::tempdir().expect("a directory");
    let store =
        Arc::new(RocksStore::open(dir.path(), &RocksOptions::default()).expect("a new store"));
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().max_blocking_threads(1).build();
    runtime.expect("a runtime").block_on(async {
        let request = entries(FIRST, FIRST.at(0), 2, FIRST.at(0));
        send(&follower(store.clone()), request).await;
        let restarted = follower(store);
        restarted.journal().load().await.expect("it loads");
        let catch_up = restarted.catch_up();
        let (release, released) = mpsc::channel::<()>();
        let busy = tokio::task::spawn_blocking(move || released.recv().is_err());
        let mut reading = pin!(catch_up.read(0, None));
        assert!(
            reading.as_mut().now_or_never().is_none(),
            "the only blocking thread is busy"
        );
        drop(release);
        assert!(busy.await.expect("no panic"));
        assert_eq!(reading.await.expect("readable").entries.len(), 3);
    });
}

#[tokio::test]
async fn an_entry_that_is_larger_than_the_tail_cache_leaves_memory_once_it_is_applied() {
    let limits = ShardLimits {
        tail_cache_bytes_max: 1,
        ..ShardLimits::default()
    };
    let group = group(
        &replicas(FaultyStore::new(), limits),
        1,
        Bootstrap::SingleVoter,
    );
    group.append(record_of(4), None).await.expect("it leads");
    let journal = group.journal();
    assert_eq!(journal.tail_start(), journal.visible().map(|it| it.end));
}

#[tokio::test]
async fn appends_that_do_not_fit_into_one_round_go_into_the_next() {
    let replicas = replicas(FaultyStore::new(), ShardLimits::default());
    let groups = (0..20).map(|shard| group(&replicas, shard, Bootstrap::SingleVoter));
    let groups: Vec<_> = groups.collect();
    for first_ordinal in 0..2 {
        let appends = groups
            .iter()
            .map(|group| group.append(record_of(1 << 20), None));
        let appended = timeout(Duration::from_mins(1), try_join_all(appends)).await;
        let appended = appended.expect("none is left behind").expect("they lead");
        assert!(appended.iter().all(|it| it.first_ordinal == first_ordinal));
    }
}
