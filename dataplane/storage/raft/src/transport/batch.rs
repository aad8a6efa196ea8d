//! Handles the ordinary requests of one message from a leader's pod together: entries that continue the log of a running follower,
//! and commit indexes. They share one wait for the disk, and one message with their answers.
//!
//! Any other request may have to start a group or read its log. It is answered by itself, so that it holds up no other shard.

use std::sync::Arc;

use anabranch_domain::ShardUid;

use super::messages::{self, AppendEntries};
use crate::pod_loop::ReplicaHandle;
use crate::proto::response::Answer;
use crate::replica::Durable;
use crate::{Group, proto as pb};

/// Finds the groups of this process.
pub trait Directory: Send + Sync {
    /// `None` if this process has no replica of `shard`.
    fn group(&self, shard: ShardUid) -> Option<Arc<Group>>;
}

/// Requests that their replicas have handled, and whose answers wait for the disk.
#[derive(Default)]
pub(super) struct Batch {
    responses: Vec<pb::Response>,
    writers: Vec<Writer>,
    durable: Durable,
}

/// A replica whose answer holds only if its writes succeed.
struct Writer {
    /// The index of the answer in [`Batch::responses`].
    response: usize,
    group: Arc<Group>,
    replica: Arc<ReplicaHandle>,
}

impl Batch {
    pub(super) fn is_empty(&self) -> bool {
        self.responses.is_empty()
    }

    /// Handles `request`, which is for this pod's disk. Returns it if it is not an ordinary one.
    pub(super) fn add(
        &mut self,
        directory: &dyn Directory,
        mut request: pb::Request,
    ) -> Option<pb::Request> {
        let answer = match &mut request.call {
            Some(pb::request::Call::AppendEntries(append)) => {
                group_of(directory, &request.shard).and_then(|group| self.append(group, append))
            }
            Some(pb::request::Call::CommitIndexes(list)) => Some(commit(directory, list)),
            _ => None,
        };
        if answer.is_none() {
            return Some(request);
        }
        let id = request.id;
        self.responses.push(pb::Response { id, answer });
        None
    }

    /// Takes the content of `sent`, unless it returns `None`.
    fn append(&mut self, group: Arc<Group>, sent: &mut pb::AppendEntries) -> Option<Answer> {
        let leader = messages::vote_from_proto(sent.vote).ok()?.leader;
        let previous = messages::position_from_proto(sent.previous?);
        let receiver = group.receiver();
        let replica = receiver.follower_of(leader, |replica| replica.ends_with(previous))?;

        let shard = group.journal().shard();
        let request = match AppendEntries::from_proto(shard, std::mem::take(sent)) {
            Ok(request) => request,
            Err(malformed) => return Some(Answer::Unavailable(malformed.to_string())),
        };
        let appended = replica.try_change(|replica| {
            let appended = replica.append_entries(request)?;
            replica.add_writes_to(&self.durable);
            Ok(appended)
        });
        let answer = match appended {
            Ok(Ok(appended)) => receiver.answer_with(appended),
            // Another stream has changed the log meanwhile. The leader's next probe shows how.
            Ok(Err(_)) => Answer::Unavailable("the log has changed".to_owned()),
            Err(error) => Answer::Unavailable(error.to_string()),
        };
        self.writers.push(Writer {
            response: self.responses.len(),
            group,
            replica,
        });
        Some(answer)
    }

    /// Returns the answers once everything that they rest on is on disk.
    pub(super) async fn finish(mut self) -> Vec<pb::Response> {
        self.durable.wait().await;
        for writer in self.writers {
            if writer.replica.check_not_failed().is_err() {
                let stopped = writer.group.receiver().stop_if_failed(&writer.replica);
                let answer = Answer::Unavailable(stopped.await.to_string());
                self.responses[writer.response].answer = Some(answer);
            }
        }
        self.responses
    }
}

fn group_of(directory: &dyn Directory, shard: &[u8]) -> Option<Arc<Group>> {
    directory.group(ShardUid::from_bytes(shard.try_into().ok()?))
}

fn commit(directory: &dyn Directory, list: &pb::CommitIndexes) -> Answer {
    let mut refused = Vec::new();
    for (offset, sent) in (0..).zip(&list.commit_indexes) {
        let committed = sent.committed.map(messages::position_from_proto);
        let is_taken = group_of(directory, &sent.shard)
            .zip(committed)
            .is_some_and(|(group, committed)| group.receiver().commit(committed));
        if !is_taken {
            refused.push(offset);
        }
    }
    Answer::CommitIndexesTaken(pb::CommitIndexesTaken { refused })
}
