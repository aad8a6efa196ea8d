//! Executes the effects that replicas request besides writes, such as messages to peers and timers, and reports the results back.
//! It holds only weak references to replicas.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use anabranch_process::abort_on_panic;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};

use super::ReplicaHandle;
use super::handle::report;
use super::outbox::Outbox;
use crate::catch_up::Fetched;
use crate::proto as pb;
use crate::proto::response::Answer;
use crate::replica::{Effect, Installed, Sent, Session};
use crate::throttle::budget::FollowerReads;
use crate::transport::messages::{self, Readers, Voted};
use crate::transport::{self, ANSWER_TIMEOUT, Link};
use crate::types::{Vote, end_of};

/// The pause between two attempts to contact an unreachable replica.
const UNREACHABLE_BACKOFF: Duration = Duration::from_millis(200);

/// How long a commit index waits for entries to the same pod. Sent at once, it would double the number of messages. Readers at a
/// follower see the last record later by this time.
fn commit_index_delay(readers: Readers) -> Duration {
    match readers {
        Readers::Some => Duration::from_millis(3),
        Readers::None => Duration::from_millis(100),
    }
}

pub(super) struct Effects {
    /// Those that have something to send.
    outboxes: Vec<Outbox>,
    /// Outboxes on their way. They are first polled, and therefore sent, in the order in which they were added.
    calls: FuturesUnordered<BoxFuture<'static, ()>>,
    /// For the first commit index that is due.
    timer: Pin<Box<Sleep>>,
}

impl Effects {
    pub(super) fn new() -> Self {
        Self {
            outboxes: Vec::new(),
            calls: FuturesUnordered::new(),
            timer: Box::pin(sleep_until(Instant::now())),
        }
    }

    /// Rare effects get a task of their own. `now` is the time of the round.
    pub(super) fn start(&mut self, replica: &Arc<ReplicaHandle>, effect: Effect, now: Instant) {
        let replica = Arc::downgrade(replica);
        match effect {
            Effect::Append(link, request, sent) => {
                let outbox = self.outbox(link, sent.session.node);
                outbox.add_append(replica, request, sent);
            }
            Effect::CommitIndexLater(link, session, readers) => {
                let outbox = self.outbox(link, session.node);
                outbox.add_commit_index(replica, session, now + commit_index_delay(readers));
            }
            rare => spawn(replica, rare),
        }
    }

    fn outbox(&mut self, link: Arc<Link>, node: u64) -> &mut Outbox {
        let known = self.outboxes.iter().position(|it| it.is_for(&link, node));
        let index = known.unwrap_or_else(|| {
            self.outboxes.push(Outbox::new(link, node));
            self.outboxes.len() - 1
        });
        &mut self.outboxes[index]
    }

    /// Sends the new requests and the commit indexes that are due, and reports answers.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) {
        while !self.outboxes.is_empty() {
            let now = Instant::now();
            for outbox in self.outboxes.extract_if(.., |it| it.must_leave(now)) {
                // Tokio's cooperative scheduling would interrupt the call, and a later one might pass it.
                self.calls.push(unconstrained(outbox.send()).boxed());
            }
            let Some(due) = self.outboxes.iter().filter_map(Outbox::due).min() else {
                break;
            };
            if self.timer.deadline() != due {
                self.timer.as_mut().reset(due);
            }
            if self.timer.poll_unpin(context).is_pending() {
                break;
            }
        }
        while let Poll::Ready(Some(())) = self.calls.poll_next_unpin(context) {}
    }
}

fn spawn(replica: Weak<ReplicaHandle>, effect: Effect) {
    let work = async move {
        match effect {
            Effect::Append(link, request, sent) => append(replica, link, request, sent).await,
            Effect::Vote(link, request, vote) => ask_for_vote(replica, &link, request, vote).await,
            Effect::Snapshot(link, session, vote) => {
                let answer = send_snapshot(&replica, &link, session, vote).await;
                report(&replica, |replica| replica.on_installed(session, answer));
            }
            Effect::Fetch(session, index, reads) => fetch(replica, session, index, reads).await,
            Effect::ProbeLater(link, session) => probe_later(&replica, &link, session).await,
            // Only the loop has the timer.
            Effect::CommitIndexLater(..) => {}
        }
    };
    tokio::spawn(abort_on_panic("request of a replica", work));
}

async fn call(link: &Link, request: pb::Request) -> Option<Answer> {
    timeout(ANSWER_TIMEOUT, link.call(request)).await.ok()?.ok()
}

async fn append(replica: Weak<ReplicaHandle>, link: Arc<Link>, request: pb::Request, sent: Sent) {
    let answer = call(&link, request).await;
    report(&replica, |replica| {
        replica.on_appended(sent, answer.as_ref())
    });
}

/// Without an answer, the election repeats the request in its next round.
async fn ask_for_vote(replica: Weak<ReplicaHandle>, link: &Link, request: pb::Request, vote: Vote) {
    let from = request.to;
    if let Some(Answer::Voted(voted)) = call(link, request).await
        && let Ok(voted) = Voted::from_proto(&voted)
    {
        report(&replica, |replica| replica.on_voted(from, vote, voted));
    }
}

/// Sends the snapshot at the start of the log. `None` if the follower has not answered.
async fn send_snapshot(
    replica: &Weak<ReplicaHandle>,
    link: &Link,
    session: Session,
    vote: Vote,
) -> Option<Installed> {
    let catch_up = replica.upgrade()?.catch_up.clone();
    let shard = catch_up.journal.shard();
    let snapshot = catch_up.snapshot().await?;
    let history = catch_up.history(snapshot.position?).await?;
    let install = messages::snapshot_to_proto(shard, vote, &snapshot, &history);
    let Answer::Installed(vote) =
        call(link, transport::request(shard, session.node, install)).await?
    else {
        return None;
    };
    let vote = messages::vote_from_proto(Some(vote)).ok()?;
    Some(Installed {
        end: end_of(snapshot.position),
        vote,
    })
}

/// Keeps its share of the memory for catching up until the follower has answered.
async fn fetch(
    replica: Weak<ReplicaHandle>,
    session: Session,
    index: u64,
    reads: Option<FollowerReads>,
) {
    let Some(catch_up) = replica.upgrade().map(|it| it.catch_up.clone()) else {
        return;
    };
    let Some(Fetched {
        entries,
        reads,
        memory: _memory,
    }) = catch_up.read(index, reads).await
    else {
        report(&replica, |replica| {
            replica.on_unreachable(session);
            Ok(())
        });
        return;
    };
    let effects = report(&replica, |it| it.on_fetched(session, entries, reads));
    let mut requests = Vec::new();
    for effect in effects.into_iter().flatten() {
        match effect {
            Effect::Append(link, request, sent) => {
                requests.push(append(replica.clone(), link, request, sent));
            }
            other => spawn(replica.clone(), other),
        }
    }
    futures_util::future::join_all(requests).await;
}

async fn probe_later(replica: &Weak<ReplicaHandle>, link: &Link, session: Session) {
    loop {
        sleep(UNREACHABLE_BACKOFF).await;
        let is_done = report(replica, |replica| {
            let takes_entries = link.takes_entries();
            if takes_entries {
                replica.probe(session)?;
            }
            Ok(takes_entries || !replica.is_in_session(session))
        });
        if is_done != Some(false) {
            return;
        }
    }
}
