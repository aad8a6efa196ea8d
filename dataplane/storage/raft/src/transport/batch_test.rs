//! One follower against the messages of a scripted leader.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::ShardUid;
use anabranch_store::entry::Position;
use anabranch_store::{DiskMode, FaultyStore};
use tokio::time::{sleep, timeout};

use super::batch::{Batch, Directory};
use super::messages::{self, Appended, Readers};
use crate::log_state::LogState;
use crate::proto::request::Call;
use crate::proto::response::Answer;
use crate::replica_test::{FIRST, OWN, candidate, entries, follower, send, started_on};
use crate::types::LeaderId;
use crate::{Group, proto as pb};

const SECOND: LeaderId = LeaderId { term: 2, node: 2 };

struct OneGroup(Arc<Group>);

impl Directory for OneGroup {
    fn group(&self, shard: ShardUid) -> Option<Arc<Group>> {
        (shard == self.0.journal().shard()).then(|| self.0.clone())
    }
}

impl OneGroup {
    async fn on(disk: &Arc<FaultyStore>) -> Self {
        Self(Arc::new(started_on(disk).await))
    }

    /// One blank entry of `leader` after `previous`.
    fn append(&self, leader: LeaderId, previous: Position) -> pb::Request {
        let mut append = messages::append_to_proto(leader, Some(previous), None);
        append.entries.push(pb::Entry {
            at: Some(messages::position_to_proto(leader.at(previous.index + 1))),
            payload: Some(pb::entry::Payload::Blank(true)),
        });
        messages::request(self.0.journal().shard(), OWN, Call::AppendEntries(append))
    }

    fn batch(&self, requests: impl IntoIterator<Item = pb::Request>) -> Batch {
        let mut batch = Batch::default();
        for request in requests {
            assert_eq!(batch.add(self, request), None);
        }
        batch
    }

    /// Returns the offsets of the positions that the follower refuses.
    async fn commit(&self, positions: &[Position]) -> Vec<u32> {
        let commit_indexes = positions.iter().map(|position| pb::CommitIndex {
            shard: self.0.journal().shard().to_bytes().to_vec().into(),
            committed: Some(messages::position_to_proto(*position)),
        });
        let commit_indexes = commit_indexes.collect();
        let request = pb::Request {
            call: Some(Call::CommitIndexes(pb::CommitIndexes { commit_indexes })),
            ..pb::Request::default()
        };
        let answer = self.batch([request]).finish().await.remove(0).answer;
        let Some(Answer::CommitIndexesTaken(taken)) = answer else {
            panic!("{answer:?}");
        };
        taken.refused
    }

    async fn visible_end(&self) -> Option<u64> {
        sleep(Duration::from_secs(1)).await;
        self.0.journal().with(LogState::visible_end)
    }
}

fn done(readers: Readers) -> Answer {
    Answer::Appended(Appended::Done.to_proto(readers, true))
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_answered_only_once_its_entries_are_on_disk() {
    let disk = FaultyStore::new();
    let pod = OneGroup::on(&disk).await;
    disk.set(DiskMode::Blocks);
    let batch = pod.batch([0, 1].map(|index| pod.append(FIRST, FIRST.at(index))));
    let mut finishing = pin!(batch.finish());
    assert!(
        timeout(Duration::from_secs(1), &mut finishing)
            .await
            .is_err()
    );
    disk.set(DiskMode::Normal);
    disk.release_blocked();
    let answers: Vec<_> = finishing.await.into_iter().map(|it| it.answer).collect();
    assert_eq!(answers, vec![Some(done(Readers::None)); 2]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_write_confirms_no_entry_and_stops_the_replica() {
    let disk = FaultyStore::new();
    let pod = OneGroup::on(&disk).await;
    disk.set(DiskMode::FailsBeforeWrite);
    let responses = pod.batch([pod.append(FIRST, FIRST.at(0))]).finish().await;
    assert!(matches!(responses[0].answer, Some(Answer::Unavailable(_))));
    assert!(!pod.0.is_running());
}

#[tokio::test(start_paused = true)]
async fn a_follower_tells_its_leader_that_it_has_readers() {
    let pod = OneGroup::on(&FaultyStore::new()).await;
    pod.0.note_reader();
    let responses = pod.batch([pod.append(FIRST, FIRST.at(0))]).finish().await;
    assert_eq!(responses[0].answer, Some(done(Readers::Some)));
}

#[tokio::test(start_paused = true)]
async fn a_request_that_may_have_to_wait_is_left_unchanged() {
    let is_left = |pod: &OneGroup, request: pb::Request| {
        Batch::default().add(pod, request.clone()) == Some(request)
    };
    let stopped = OneGroup(Arc::new(follower(FaultyStore::new())));
    assert!(is_left(&stopped, stopped.append(FIRST, FIRST.at(0))));

    let pod = OneGroup::on(&FaultyStore::new()).await;
    send(&pod.0, entries(FIRST, FIRST.at(0), 1, FIRST.at(0))).await;
    assert!(is_left(&pod, pod.append(FIRST, FIRST.at(0))), "a repeat");
    assert!(is_left(&pod, pod.append(FIRST, FIRST.at(2))), "a gap");
    assert!(
        is_left(&pod, pod.append(SECOND, FIRST.at(1))),
        "a new leader"
    );
    pod.0.journal().with_mut(|state| state.is_joining = true);
    assert!(is_left(&pod, pod.append(FIRST, FIRST.at(1))), "joining");
}

#[tokio::test(start_paused = true)]
async fn a_listed_commit_index_counts_only_for_an_entry_that_the_log_has() {
    let pod = OneGroup::on(&FaultyStore::new()).await;
    send(&pod.0, entries(FIRST, FIRST.at(0), 3, FIRST.at(0))).await;
    let positions = [FIRST.at(4), FIRST.at(2), FIRST.at(u64::MAX), FIRST.at(1)];
    assert_eq!(pod.commit(&positions).await, [0, 2]);
    assert_eq!(pod.visible_end().await, Some(3));

    // The second leader has another entry at index 3, which it has not sent yet.
    send(&pod.0, entries(SECOND, FIRST.at(2), 0, FIRST.at(2))).await;
    assert_eq!(pod.commit(&[SECOND.at(3)]).await, [0]);
    assert_eq!(pod.visible_end().await, Some(3));
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_voted_since_refuses_a_listed_commit_index() {
    let pod = OneGroup::on(&FaultyStore::new()).await;
    send(&pod.0, entries(FIRST, FIRST.at(0), 1, FIRST.at(0))).await;
    let voted = pod.0.receiver().vote(candidate(2, 2, FIRST.at(1))).await;
    assert!(voted.expect("the disk works").is_granted);
    assert_eq!(pod.commit(&[FIRST.at(1)]).await, [0]);
}
