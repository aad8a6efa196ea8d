//! Sends a request to the voters of a group, and waits until a majority grants it.

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_domain::{PodName, ReplicaId};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use crate::group_state::GroupState;
use crate::log_state::LogState;
use crate::membership::{Host, Membership, hosts};
use crate::proto::request::Call;
use crate::proto::response::Answer;
use crate::transport::{self, PeerError};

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
        let newest = group.replica()?.look(|replica| replica.members().clone());
        Some(Self(newest))
    }

    pub(crate) fn has_voter(&self, node: u64) -> bool {
        self.0.has_voter(node)
    }

    pub(crate) fn of_initial_members(replicas: &[ReplicaId]) -> Option<Self> {
        Membership::of_voters(hosts(replicas)).map(Self)
    }

    /// Sends `call` to all other replicas at once and returns as soon as a majority of every voter set has granted
    /// it. This replica counts as granted. Otherwise the error names the leader, if a replica named one.
    pub(crate) async fn ask(
        &self,
        group: &GroupState,
        call: &Call,
        time_limit: Duration,
        ballot: impl Fn(Result<Answer, PeerError>) -> Ballot,
    ) -> Result<(), Option<PodName>> {
        let own = group.settings.node;
        let peers = group.settings.peers.as_ref();
        let others = self.0.hosts().iter().filter(|(node, _)| **node != own);
        let requests = others.map(|(node, Host(pod))| async move {
            let request = transport::request(group.journal.shard(), *node, call.clone());
            let link = peers?.link(pod.as_ref()?);
            let answer = timeout(time_limit, link.call(request)).await.ok()?;
            Some((*node, answer))
        });
        let mut answers: FuturesUnordered<_> = requests.collect();
        let mut granted = BTreeSet::from([own]);
        let mut leader = None;
        while !self.0.has_majority(|node| granted.contains(&node)) {
            match answers.next().await {
                Some(Some((node, answer))) => match ballot(answer) {
                    Ballot::Granted => {
                        granted.insert(node);
                    }
                    Ballot::Refused(named) => leader = named.or(leader),
                    Ballot::Missing => {}
                },
                Some(None) => {}
                None => return Err(leader),
            }
        }
        Ok(())
    }
}
