//! Asks the voters of a group a question until a majority agrees.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_domain::{PodName, ReplicaId};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::alias::StoredMembershipOf;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::timeout;

use crate::Types;
use crate::group_state::GroupState;
use crate::log_state::LogState;
use crate::proto::request::Call;
use crate::proto::response::Answer;
use crate::transport::{self, PeerError};
use crate::types::{Host, hosts};

/// The voters whose majority decides. During a membership change there are two sets, and both must agree.
pub(crate) struct Quorum {
    hosts: BTreeMap<u64, Host>,
    voter_sets: Vec<BTreeSet<u64>>,
}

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
        Self::of_membership(&state.membership)
    }

    /// The voters of an election: those of the newest membership in the log, committed or not (Ongaro, *Consensus: Bridging
    /// Theory and Practice*, §4.1). The applied one may need a replica that is gone, and only a leader can replace it.
    /// `None` while the group is stopped.
    pub(crate) fn of_election(group: &GroupState) -> Option<Self> {
        let metrics = group.running().as_ref()?.raft.metrics();
        let newest = metrics.borrow_watched().membership_config.clone();
        // The library publishes its first metrics after the start.
        newest
            .log_id()
            .is_some()
            .then(|| Self::of_membership(&newest))
    }

    fn of_membership(stored: &StoredMembershipOf<Types>) -> Self {
        let hosts = stored.nodes().map(|(node, host)| (*node, host.clone()));
        Self {
            hosts: hosts.collect(),
            voter_sets: stored.membership().get_joint_config().clone(),
        }
    }

    pub(crate) fn has_voter(&self, node: u64) -> bool {
        self.voter_sets.iter().any(|voters| voters.contains(&node))
    }

    pub(crate) fn of_initial_members(replicas: &[ReplicaId]) -> Self {
        Self {
            hosts: hosts(replicas),
            voter_sets: vec![replicas.iter().map(|replica| replica.node).collect()],
        }
    }

    fn is_reached_by(&self, nodes: &BTreeSet<u64>) -> bool {
        let is_majority =
            |voters: &BTreeSet<u64>| voters.intersection(nodes).count() * 2 > voters.len();
        self.voter_sets.iter().all(is_majority)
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
        let others = self.hosts.iter().filter(|(node, _)| **node != own);
        let answers = others.map(|(node, Host(pod))| async move {
            let request = transport::request(group.journal.shard(), *node, call.clone());
            let link = peers?.link(pod.as_ref()?);
            let answer = timeout(time_limit, link.call(request)).await.ok()?;
            Some((*node, answer))
        });
        let mut answers: FuturesUnordered<_> = answers.collect();
        let mut granted = BTreeSet::from([own]);
        let mut leader = None;
        while !self.is_reached_by(&granted) {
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
