//! Followers against the lists of a scripted leader.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::Record;
use anabranch_store::entry::{BatchBuilder, Position};
use anabranch_store::keys::LogKey;
use anabranch_store::{DiskMode, FaultyStore};
use tokio::time::{sleep, timeout};

use crate::core::log_state::LogState;
use crate::replica_test::{FIRST, candidate, entries, follower_in, last, replicas, send};
use crate::values::entry_list::{self, Confirmation, ListedEntry};
use crate::values::messages::{self, Readers};
use crate::values::proto as pb;
use crate::values::proto::response::Answer;
use crate::values::types::LeaderId;
use crate::{Group, Replicas, ShardLimits};

const SECOND: LeaderId = LeaderId { term: 2, node: 2 };

struct Pod {
    replicas: Replicas,
    group: Arc<Group>,
}

impl Pod {
    fn stopped(disk: &Arc<FaultyStore>) -> Self {
        let replicas = replicas(disk.clone(), ShardLimits::default());
        let group = follower_in(&replicas, 1);
        Self { replicas, group }
    }

    async fn on(disk: &Arc<FaultyStore>) -> Self {
        let pod = Self::stopped(disk);
        send(&pod.group, entries(FIRST, FIRST.at(0), 0, FIRST.at(0))).await;
        pod
    }

    /// An entry at `position` with the record `ordinal`.
    fn entry(&self, position: Position, ordinal: u64) -> ListedEntry {
        let shard = self.group.journal().shard();
        let mut at = LogState::uninitialized(self.group.journal().initial_state()).entry_position;
        at.first_ordinal = ordinal;
        let mut batch = BatchBuilder::plain(100);
        let record = Record {
            partition_key: Some("key".into()),
            explicit_hash_key: None,
            data: "data".into(),
        };
        batch.push(&record).expect("it fits");
        ListedEntry {
            key: LogKey::new(shard, position.index),
            committed_end: 1,
            shard_start: 0,
            bytes: batch.finish(shard, at).place(shard, position),
        }
    }

    async fn take(&self, list: &[ListedEntry]) -> Vec<Option<Confirmation>> {
        let answer = self.replicas.take_entries(entry_list::encode(list)).await;
        let Ok(Answer::Confirmations(bytes)) = answer else {
            panic!("{answer:?}");
        };
        bytes.into_iter().map(Confirmation::decode).collect()
    }

    /// Returns the offsets of the positions that the follower refuses.
    fn commit(&self, positions: &[Position]) -> Vec<u32> {
        let commit_indexes = positions.iter().map(|position| pb::CommitIndex {
            shard: self.group.journal().shard().to_bytes().to_vec().into(),
            committed: Some(messages::position_to_proto(*position)),
        });
        let commit_indexes = commit_indexes.collect();
        let answer = (self.replicas).take_commit_indexes(&pb::CommitIndexes { commit_indexes });
        let Ok(Answer::CommitIndexesTaken(taken)) = answer else {
            panic!("{answer:?}");
        };
        taken.refused
    }

    async fn visible_end(&self) -> Option<u64> {
        sleep(Duration::from_secs(1)).await;
        self.group.journal().with(LogState::visible_end)
    }
}

fn confirmed(readers: Readers) -> Confirmation {
    let has_room = true;
    Confirmation { readers, has_room }
}

#[tokio::test(start_paused = true)]
async fn a_list_is_answered_only_once_its_entries_are_on_disk() {
    let disk = FaultyStore::new();
    let pod = Pod::on(&disk).await;
    disk.set(DiskMode::Blocks);
    let list = [pod.entry(FIRST.at(1), 0), pod.entry(FIRST.at(2), 1)];
    let mut taking = pin!(pod.take(&list));
    assert!(timeout(Duration::from_secs(1), &mut taking).await.is_err());
    disk.set(DiskMode::Normal);
    disk.release_blocked();
    assert_eq!(taking.await, [Some(confirmed(Readers::None)); 2]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_write_confirms_no_entry_and_the_next_request_stops_the_replica() {
    let disk = FaultyStore::new();
    let pod = Pod::on(&disk).await;
    disk.set(DiskMode::FailsBeforeWrite);
    assert_eq!(pod.take(&[pod.entry(FIRST.at(1), 0)]).await, [None]);
    let probe = entries(FIRST, FIRST.at(1), 0, FIRST.at(0));
    assert!(
        pod.group
            .receiver()
            .append_entries(probe, None)
            .await
            .is_err()
    );
    assert!(!pod.group.is_running());
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_fails_on_a_later_entry_of_a_list_confirms_no_earlier_one() {
    let pod = Pod::on(&FaultyStore::new()).await;
    let with_gap = [pod.entry(FIRST.at(1), 0), pod.entry(FIRST.at(2), 7)];
    assert_eq!(pod.take(&with_gap).await, [None, None]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_tells_its_leader_that_it_has_readers() {
    let pod = Pod::on(&FaultyStore::new()).await;
    pod.group.note_reader();
    let confirmations = pod.take(&[pod.entry(FIRST.at(1), 0)]).await;
    assert_eq!(confirmations, [Some(confirmed(Readers::Some))]);
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_may_have_to_wait_is_refused_without_an_effect() {
    let stopped = Pod::stopped(&FaultyStore::new());
    assert_eq!(stopped.take(&[stopped.entry(FIRST.at(1), 0)]).await, [None]);

    let pod = Pod::on(&FaultyStore::new()).await;
    send(&pod.group, entries(FIRST, FIRST.at(0), 1, FIRST.at(0))).await;
    for (position, case) in [
        (FIRST.at(1), "a repeat"),
        (FIRST.at(3), "a gap"),
        (SECOND.at(2), "a new leader"),
    ] {
        assert_eq!(pod.take(&[pod.entry(position, 0)]).await, [None], "{case}");
    }
    pod.group
        .journal()
        .with_mut(|state| state.is_joining = true);
    assert_eq!(pod.take(&[pod.entry(FIRST.at(2), 0)]).await, [None]);
    assert_eq!(last(&pod.group), Some(FIRST.at(1)));
}

#[tokio::test(start_paused = true)]
async fn a_listed_commit_index_counts_only_for_an_entry_that_the_log_has() {
    let pod = Pod::on(&FaultyStore::new()).await;
    send(&pod.group, entries(FIRST, FIRST.at(0), 3, FIRST.at(0))).await;
    let positions = [FIRST.at(4), FIRST.at(2), FIRST.at(u64::MAX), FIRST.at(1)];
    assert_eq!(pod.commit(&positions), [0, 2]);
    assert_eq!(pod.visible_end().await, Some(3));

    // The second leader has another entry at index 3, which it has not sent yet.
    send(&pod.group, entries(SECOND, FIRST.at(2), 0, FIRST.at(2))).await;
    assert_eq!(pod.commit(&[SECOND.at(3)]), [0]);
    assert_eq!(pod.visible_end().await, Some(3));
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_voted_since_refuses_a_listed_commit_index() {
    let pod = Pod::on(&FaultyStore::new()).await;
    send(&pod.group, entries(FIRST, FIRST.at(0), 1, FIRST.at(0))).await;
    let voted = pod
        .group
        .receiver()
        .vote(candidate(2, 2, FIRST.at(1)))
        .await;
    assert!(voted.expect("the disk works").is_granted);
    assert_eq!(pod.commit(&[FIRST.at(1)]), [0]);
}
