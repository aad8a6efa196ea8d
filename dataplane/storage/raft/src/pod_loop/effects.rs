//! Executes the effects that replicas request besides writes, such as messages to peers and timers, and reports the results back.
//! It holds only weak references to replicas.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use anabranch_process::abort_on_panic;
use anabranch_store::LogError;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};

use super::ReplicaHandle;
use crate::catch_up::Fetched;
use crate::proto as pb;
use crate::proto::response::Answer;
use crate::replica::{Effect, Installed, Replica, Sent, Session};
use crate::throttle::budget::FollowerReads;
use crate::transport::messages::{self, Appended, Voted};
use crate::transport::{self, Link};
use crate::types::{Vote, end_of};

/// How long another replica may take to answer. Its disk may hang while its connection lives.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two attempts to contact an unreachable replica.
const UNREACHABLE_BACKOFF: Duration = Duration::from_millis(200);

/// A new commit index is sent with the next entries, or alone after a delay. Sent at once, it would double the number of
/// messages. Consumers at a follower see the last record later by up to twice this delay, which grows with the number of shards that wait:
/// the more shards share the puts, the longer each waits for its next entry.
const COMMIT_INDEX_DELAY_MIN: Duration = Duration::from_millis(3);
const COMMIT_INDEX_DELAY_PER_SHARD: Duration = Duration::from_micros(500);
const COMMIT_INDEX_DELAY_MAX: Duration = Duration::from_millis(200);

pub(super) struct Effects {
    /// Requests with entries. They are first polled, and therefore sent, in the order in which they were added.
    appends: FuturesUnordered<BoxFuture<'static, ()>>,
    /// Replicas whose commit index waits, and since when.
    commit_indexes: VecDeque<(Instant, Weak<ReplicaHandle>)>,
    timer: Pin<Box<Sleep>>,
}

impl Effects {
    pub(super) fn new() -> Self {
        Self {
            appends: FuturesUnordered::new(),
            commit_indexes: VecDeque::new(),
            timer: Box::pin(sleep_until(Instant::now())),
        }
    }

    /// Rare effects get a task of their own.
    pub(super) fn start(&mut self, replica: &Arc<ReplicaHandle>, effect: Effect) {
        let replica = Arc::downgrade(replica);
        match effect {
            Effect::Append(link, request, sent) => {
                // Tokio's cooperative scheduling would interrupt the batch, and might reorder its requests.
                let append = unconstrained(append(replica, link, request, sent));
                self.appends.push(append.boxed());
            }
            Effect::CommitIndexLater => self.commit_indexes.push_back((Instant::now(), replica)),
            rare => spawn(replica, rare),
        }
    }

    /// Sends the new requests, and reports answers and commit indexes that are due.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(Some(())) = self.appends.poll_next_unpin(context) {}
        if self.commit_indexes.is_empty() {
            return;
        }
        let waiting = u32::try_from(self.commit_indexes.len()).unwrap_or(u32::MAX);
        let delay = (COMMIT_INDEX_DELAY_PER_SHARD * waiting)
            .clamp(COMMIT_INDEX_DELAY_MIN, COMMIT_INDEX_DELAY_MAX);
        let now = Instant::now();
        while let Some((since, replica)) = self.commit_indexes.front() {
            let due = *since + delay;
            if due > now {
                if self.timer.deadline() != due {
                    self.timer.as_mut().reset(due);
                }
                if self.timer.poll_unpin(context).is_pending() {
                    return;
                }
            }
            report(replica, |replica| {
                replica.on_commit_index_due();
                Ok(())
            });
            self.commit_indexes.pop_front();
        }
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
            Effect::CommitIndexLater => {}
        }
    };
    tokio::spawn(abort_on_panic("request of a replica", work));
}

/// Changes the replica, if it still runs. A failure shows in its status.
fn report<T>(
    replica: &Weak<ReplicaHandle>,
    change: impl FnOnce(&mut Replica) -> Result<T, LogError>,
) -> Option<T> {
    replica.upgrade()?.try_change(change).ok()
}

async fn call(link: &Link, request: pb::Request) -> Option<Answer> {
    timeout(ANSWER_TIMEOUT, link.call(request)).await.ok()?.ok()
}

async fn append(replica: Weak<ReplicaHandle>, link: Arc<Link>, request: pb::Request, sent: Sent) {
    let answer = match call(&link, request).await {
        Some(Answer::Appended(appended)) => Appended::from_proto(&appended).ok(),
        _ => None,
    };
    report(&replica, |replica| replica.on_appended(sent, answer));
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
    // A pod may come back with an earlier release that cannot install a cold range, despite the operator's version check. Such a
    // replica gets no snapshot and stays behind.
    if snapshot.cold.is_some() && !link.knows_cold_ranges() {
        return None;
    }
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
