//! Sends a request to the voters of a group, and waits until a majority grants it.

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_domain::{PodName, ReplicaId};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use crate::core::log_state::LogState;
use crate::group::state::GroupState;
use crate::peers::PeerError;
use crate::values::members::{Host, Membership, hosts};
use crate::values::messages;
use crate::values::proto::request::Call;
use crate::values::proto::response::Answer;

/// Several round trips between zones. A voter that has just failed delays a request by this time.
const RESERVE_AFTER: Duration = Duration::from_millis(20);

/// Who gets a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Audience {
    All,
    /// As few as make a majority. The others get it if one of these does not grant it within [`RESERVE_AFTER`].
    MajorityFirst,
}

/// The voters whose majority decides. During a membership change there are two sets, and both must agree.
pub(crate) struct Quorum(Membership);

/// How one replica answers.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Ballot {
    Granted,
    /// The replica may name the leader that it follows.
    Refused(Option<PodName>),
    /// No usable answer arrived in time.
    Missing,
}

impl Quorum {
    /// The voters as of the last applied entry.
    pub(crate) fn of(state: &LogState) -> Self {
        Self(state.membership.members.clone())
    }

    /// The voters of an election: those of the newest membership in the log, committed or not (Ongaro, *Consensus: Bridging
    /// Theory and Practice*, §4.1). The applied one may need a replica that is gone, and only a leader can replace it.
    /// `None` while the group is stopped.
    pub(crate) fn of_election(group: &GroupState) -> Option<Self> {
        group.look(|replica| Self(replica.members().clone()))
    }

    pub(crate) fn has_voter(&self, node: u64) -> bool {
        self.0.has_voter(node)
    }

    pub(crate) fn of_initial_members(replicas: &[ReplicaId]) -> Option<Self> {
        Membership::of_voters(hosts(replicas)).map(Self)
    }

    /// Sends `call` to other replicas and returns as soon as a majority of every voter set has granted it. This replica counts
    /// as granted. Otherwise the error names the leader, if a replica named one.
    pub(crate) async fn ask(
        &self,
        group: &GroupState,
        audience: Audience,
        call: &Call,
        time_limit: Duration,
        ballot: impl Fn(Result<Answer, PeerError>) -> Ballot,
    ) -> Result<(), Option<PodName>> {
        let own = group.settings.node;
        let peers = group.settings.peers.as_deref();
        let hosts = self.0.hosts().iter().filter(|(node, _)| **node != own);
        let hosts = hosts.filter_map(|(node, Host(pod))| Some((*node, pod.as_ref()?)));
        let mut others: Vec<_> = hosts.collect();
        let mut first = others.len();
        if audience == Audience::MajorityFirst {
            // The order is the same for all groups, so their requests share a message.
            others.sort_by_key(|(node, pod)| peers.is_none_or(|it| !it.is_working(pod, *node)));
            let is_enough = |count: &usize| {
                let is_asked = |node| others[..*count].iter().any(|(asked, _)| *asked == node);
                self.0.has_majority(|node| node == own || is_asked(node))
            };
            first = (0..first).find(is_enough).unwrap_or(first);
        }
        let mut reserve = others.split_off(first);

        let send = |(node, pod)| async move {
            let request = messages::request(group.journal.shard(), node, call.clone());
            let link = peers?.link(pod);
            let answer = timeout(time_limit, link.call(request)).await.ok()?;
            Some((node, answer))
        };
        let mut answers: FuturesUnordered<_> = others.into_iter().map(send).collect();
        let mut granted = BTreeSet::from([own]);
        let mut leader = None;
        while !self.0.has_majority(|node| granted.contains(&node)) {
            let next = if reserve.is_empty() {
                answers.next().await.ok_or_else(|| leader.clone())?
            } else {
                match timeout(RESERVE_AFTER, answers.next()).await {
                    Ok(Some(answer)) => answer,
                    Ok(None) | Err(_) => None,
                }
            };
            match next.map(|(node, answer)| (node, ballot(answer))) {
                Some((node, Ballot::Granted)) => {
                    granted.insert(node);
                    continue;
                }
                Some((_, Ballot::Refused(named))) => leader = named.or(leader),
                Some((_, Ballot::Missing)) | None => {}
            }
            answers.extend(reserve.drain(..).map(send));
        }
        Ok(())
    }
}
