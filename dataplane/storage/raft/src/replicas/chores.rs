//! Does the rare work that a core asks for and that has to wait, each piece in a task of its own, and reports the results back.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::ShardUid;
use anabranch_process::abort_on_panic;
use anabranch_store::LogError;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::core::consensus::{Consensus, Errand, FetchState, Installed, Sent, Session};
use crate::core::puts::event::{Event, Transition};
use crate::core::replica::Owner;
use crate::core::{Chore, Task};
use crate::group::Group;
use crate::group::catch_up::{CatchUp, Fetched};
use crate::journal::ReplicaHandle;
use crate::peers::{ANSWER_TIMEOUT, Link, Peers};
use crate::values::messages::{self, Voted};
use crate::values::proto as pb;
use crate::values::proto::response::Answer;
use crate::values::types::{Vote, end_of};

/// The pause between two attempts to contact an unreachable replica.
const UNREACHABLE_BACKOFF: Duration = Duration::from_millis(200);

/// Gets a shard, and the error if its group has not started.
pub(super) type OnStarted = Arc<dyn Fn(ShardUid, Option<&LogError>) + Send + Sync>;

pub(super) struct Chores {
    pub peers: Option<Arc<Peers>>,
    pub on_started: OnStarted,
}

/// `None` if the group was dropped.
pub(super) fn group_of(owner: &Owner) -> Option<Arc<Group>> {
    owner.upgrade()?.downcast().ok()
}

impl Chores {
    pub(super) fn spawn(&self, Chore { owner, task }: Chore) {
        let Some(group) = group_of(&owner) else {
            return;
        };
        match (task, &self.peers) {
            (Task::Transition(transition), _) => {
                let work = transit(group, transition, self.on_started.clone());
                tokio::spawn(abort_on_panic("start or stop of a group", work));
            }
            (Task::Errand { run, pod, errand }, Some(peers)) => {
                let work = run_errand(Asker { owner, run }, peers.link(&pod), errand);
                tokio::spawn(abort_on_panic("request of a replica", work));
            }
            (Task::ReportBroken, Some(peers)) => peers.set_readable(group.journal().shard(), false),
            (Task::Errand { .. } | Task::ReportBroken, None) => {}
        }
    }
}

async fn transit(group: Arc<Group>, transition: Transition, on_started: OnStarted) {
    match transition {
        Transition::Start => {
            let started = group.start().await;
            let error = started.as_ref().err();
            let error = error.filter(|error| !matches!(error, LogError::NotLeader { .. }));
            on_started(group.journal().shard(), error);
            return group.post(Event::Started(started));
        }
        Transition::Stop => group.stop().await,
        Transition::StopFailed => group.stop_failed().await,
    }
    group.post(Event::Stopped);
}

/// The run that has asked for an errand. The errand does not keep its group alive.
struct Asker {
    owner: Owner,
    run: u64,
}

impl Asker {
    /// Changes the replica, if it still runs. A failure shows in its status.
    fn report<T>(&self, change: impl FnOnce(&mut Consensus) -> Result<T, LogError>) -> Option<T> {
        let replica = ReplicaHandle::new(group_of(&self.owner)?.journal(), self.run);
        replica.try_change(change).ok()
    }

    fn catch_up(&self) -> Option<CatchUp> {
        Some(group_of(&self.owner)?.catch_up())
    }
}

async fn run_errand(asker: Asker, link: Arc<Link>, errand: Errand) {
    match errand {
        Errand::Vote(request, vote) => ask_for_vote(&asker, &link, *request, vote).await,
        Errand::Snapshot(session, vote) => {
            let answer = send_snapshot(&asker, &link, session, vote).await;
            asker.report(|replica| replica.on_installed(session, answer));
        }
        Errand::Fetch(session, index, reads) => fetch(&asker, &link, session, index, reads).await,
        Errand::ProbeLater(session) => probe_later(&asker, &link, session).await,
    }
}

async fn call(link: &Link, request: pb::Request) -> Option<Answer> {
    timeout(ANSWER_TIMEOUT, link.call(request)).await.ok()?.ok()
}

async fn append(asker: &Asker, link: &Link, request: pb::Request, sent: Sent) {
    let answer = call(link, request).await;
    asker.report(|replica| replica.on_appended(sent, answer.as_ref()));
}

/// Without an answer, the election repeats the request in its next round.
async fn ask_for_vote(asker: &Asker, link: &Link, request: pb::Request, vote: Vote) {
    let from = request.to;
    if let Some(Answer::Voted(voted)) = call(link, request).await
        && let Ok(voted) = Voted::from_proto(&voted)
    {
        asker.report(|replica| replica.on_voted(from, vote, voted));
    }
}

/// Sends the snapshot at the start of the log. `None` if the follower has not answered.
async fn send_snapshot(
    asker: &Asker,
    link: &Link,
    session: Session,
    vote: Vote,
) -> Option<Installed> {
    let catch_up = asker.catch_up()?;
    let shard = catch_up.journal.shard();
    let snapshot = catch_up.snapshot().await?;
    let history = catch_up.history(snapshot.position?).await?;
    let install = messages::snapshot_to_proto(shard, vote, &snapshot, &history);
    let Answer::Installed(vote) =
        call(link, messages::request(shard, session.node, install)).await?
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
    asker: &Asker,
    link: &Link,
    session: Session,
    index: u64,
    reads: Option<FetchState>,
) {
    let Some(catch_up) = asker.catch_up() else {
        return;
    };
    let reads = reads.and_then(|reads| reads.downcast().ok());
    let fetched = catch_up.read(index, reads.map(|reads| *reads)).await;
    drop(catch_up);
    let Some(Fetched {
        entries,
        reads,
        memory: _memory,
    }) = fetched
    else {
        asker.report(|replica| {
            replica.on_unreachable(session);
            Ok(())
        });
        return;
    };
    let requests = asker.report(|replica| replica.on_fetched(session, entries, Box::new(reads)));
    let requests = requests.into_iter().flatten();
    join_all(requests.map(|(request, sent)| append(asker, link, request, sent))).await;
}

async fn probe_later(asker: &Asker, link: &Link, session: Session) {
    loop {
        sleep(UNREACHABLE_BACKOFF).await;
        let takes_entries = link.takes_entries();
        let is_done = asker.report(|replica| {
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
