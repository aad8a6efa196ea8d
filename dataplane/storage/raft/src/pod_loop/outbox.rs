//! Collects what the replicas of a loop have for one other pod, and sends it as one call with one timer.
//!
//! Entries leave at the end of their round. Commit indexes wait for the next entries to that pod, whichever shard has them, or
//! until the first of them is due.

use std::sync::{Arc, Weak};

use tokio::time::{Instant, timeout};

use super::ReplicaHandle;
use super::handle::report;
use crate::proto as pb;
use crate::proto::request::Call;
use crate::proto::response::Answer;
use crate::replica::{Sent, Session};
use crate::transport::{ANSWER_TIMEOUT, Link};

pub(super) struct Outbox {
    link: Arc<Link>,
    /// The disk that the replicas expect in the pod.
    node: u64,
    requests: Vec<pb::Request>,
    /// One for each of `requests`.
    senders: Vec<Sender>,
    /// The leaders whose commit index the pod may lack.
    leaders: Vec<Leader>,
    /// When the first of `leaders` may wait no longer.
    due: Option<Instant>,
}

/// Who gets the answer to a request.
enum Sender {
    Append(Weak<ReplicaHandle>, Sent),
    /// In the order of the list.
    CommitIndexes(Vec<Leader>),
}

struct Leader {
    replica: Weak<ReplicaHandle>,
    session: Session,
}

impl Outbox {
    pub(super) fn new(link: Arc<Link>, node: u64) -> Self {
        Self {
            link,
            node,
            requests: Vec::new(),
            senders: Vec::new(),
            leaders: Vec::new(),
            due: None,
        }
    }

    pub(super) fn is_for(&self, link: &Arc<Link>, node: u64) -> bool {
        self.node == node && Arc::ptr_eq(&self.link, link)
    }

    pub(super) fn add_append(
        &mut self,
        replica: Weak<ReplicaHandle>,
        request: pb::Request,
        sent: Sent,
    ) {
        self.requests.push(request);
        self.senders.push(Sender::Append(replica, sent));
    }

    pub(super) fn add_commit_index(
        &mut self,
        replica: Weak<ReplicaHandle>,
        session: Session,
        due: Instant,
    ) {
        self.leaders.push(Leader { replica, session });
        self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.due
    }

    pub(super) fn must_leave(&self, now: Instant) -> bool {
        !self.requests.is_empty() || self.due.is_some_and(|due| due <= now)
    }

    /// Sends the requests when it is first polled, and reports each answer to its replica as it arrives.
    pub(super) async fn send(mut self) {
        self.list_commit_indexes();
        if self.requests.is_empty() {
            return;
        }
        let mut unanswered: Vec<_> = self.senders.into_iter().map(Some).collect();
        let on_response = |offset: usize, response: pb::Response| {
            if let Some(sender) = unanswered[offset].take() {
                sender.report(response.answer);
            }
        };
        let call = self.link.call_all(self.requests, on_response);
        // Both a timeout and a broken connection leave requests unanswered.
        let _ = timeout(ANSWER_TIMEOUT, call).await;
        for sender in unanswered.into_iter().flatten() {
            sender.report(None);
        }
    }

    /// Asks the leaders only now, because their own entries have often carried the commit index meanwhile.
    fn list_commit_indexes(&mut self) {
        let mut commit_indexes = Vec::new();
        let mut listed = Vec::new();
        for leader in std::mem::take(&mut self.leaders) {
            if let Some(commit_index) = leader.take_commit_index() {
                commit_indexes.push(commit_index);
                listed.push(leader);
            }
        }
        if listed.is_empty() {
            return;
        }

        self.requests.push(pb::Request {
            to: self.node,
            call: Some(Call::CommitIndexes(pb::CommitIndexes { commit_indexes })),
            ..pb::Request::default()
        });
        self.senders.push(Sender::CommitIndexes(listed));
    }
}

impl Leader {
    /// `None` if the follower needs no commit index, or if the replica has stopped.
    fn take_commit_index(&self) -> Option<pb::CommitIndex> {
        report(&self.replica, |replica| {
            Ok(replica.take_commit_index(self.session))
        })?
    }
}

impl Sender {
    fn report(self, answer: Option<Answer>) {
        match self {
            Self::Append(replica, sent) => {
                report(&replica, |replica| {
                    replica.on_appended(sent, answer.as_ref())
                });
            }
            Self::CommitIndexes(leaders) => report_commit_indexes(&leaders, answer),
        }
    }
}

fn report_commit_indexes(leaders: &[Leader], answer: Option<Answer>) {
    let send_alone = |Leader { replica, session }: &Leader| {
        report(replica, |replica| {
            replica.on_commit_index_refused(*session);
            Ok(())
        });
    };
    match answer {
        Some(Answer::CommitIndexesTaken(taken)) => {
            let refused = taken.refused.iter();
            refused
                .filter_map(|offset| leaders.get(*offset as usize))
                .for_each(send_alone);
        }
        _ => {
            for Leader { replica, session } in leaders {
                report(replica, |replica| {
                    replica.on_unreachable(*session);
                    Ok(())
                });
            }
        }
    }
}
