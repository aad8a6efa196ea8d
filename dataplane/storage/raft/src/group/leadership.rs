//! Tracks the leadership of a group as this replica sees it: the leader, the voters, and whether to campaign.
//!
//! Decides from the stored vote and from which pods work ([`Peers`](crate::Peers)). Sends no messages:
//! [`Election`](crate::group::election::Election) does.

use std::time::Duration;

use anabranch_domain::{Bootstrap, PodName, ReplicaId, ShardUid};
use md5::{Digest as _, Md5};
use tokio::time::Instant;

use crate::core::consensus::Consensus;
use crate::core::log_state::LogState;
use crate::group::quorum::Quorum;
use crate::group::state::GroupState;
use crate::values::types::{LeaderId, Vote};

/// How long a group may have no leader before a replica campaigns: another election may be in progress.
const LEADERLESS_TIMEOUT: Duration = Duration::from_millis(500);
/// The replicas of a group campaign one after the other, with this delay between them.
const CAMPAIGN_STAGGER: Duration = Duration::from_millis(300);

/// The leader and the voters of a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Roles {
    pub leader: Option<PodName>,
    pub voters: Vec<ReplicaId>,
}

/// The leader, as far as this replica knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Leader {
    /// This replica leads, or led when it last ran.
    This,
    /// Another replica, whose pod works.
    Other(PodName),
    /// No leader is known, or its pod does not work.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextCampaign {
    /// Not unless the replica or a pod changes.
    None,
    Later,
    Now,
}

/// The leadership of one group. See the [module](self).
#[derive(Clone, Copy)]
pub struct Leadership<'a>(pub(crate) &'a GroupState);

impl Leadership<'_> {
    pub(crate) fn leader(self) -> Leader {
        let Some(peers) = &self.0.settings.peers else {
            return Leader::This;
        };
        let known = self.0.journal.with(|state| {
            let vote = state.vote.filter(|vote| vote.is_committed)?;
            let node = vote.leader.node;
            let host = state.hosts().find(|(known, _)| *known == node);
            Some((node, host.and_then(|(_, host)| host.0.clone())))
        });
        match known.flatten() {
            Some((node, _)) if node == self.0.settings.node => {
                // A stalled disk keeps the old vote, whoever has been elected since.
                if self.gives_way() {
                    Leader::Unknown
                } else {
                    Leader::This
                }
            }
            Some((node, Some(pod)))
                if !self.0.journal.look(|it| it.watch.leader_is_candidate)
                    && peers.may_lead(&pod, node, self.0.journal.shard()) =>
            {
                Leader::Other(pod)
            }
            _ => Leader::Unknown,
        }
    }

    /// Whether this replica leaves the shard to the other voters, because its disk is stalled. It needs no write for that.
    pub fn gives_way(self) -> bool {
        let has_other_voters = |state: &LogState| {
            let is_own = |node| node == self.0.settings.node;
            state.is_uninitialized() || !state.membership.members.has_majority(is_own)
        };
        self.0.settings.disk.gives_way()
            && self.0.has_peers()
            && self.0.journal.with(has_other_voters) != Some(false)
    }

    /// Whether this replica leads, but gets no answers from a majority.
    fn is_cut_off(self) -> bool {
        let Some(peers) = &self.0.settings.peers else {
            return false;
        };
        let is_cut_off = self.0.look(|replica| {
            let members = replica.members();
            let answers = |node| {
                members
                    .pod_of(node)
                    .is_none_or(|pod| !peers.is_overdue(pod))
            };
            replica.leadership().is_some() && !members.has_majority(answers)
        });
        is_cut_off == Some(true)
    }

    /// Updates what [`Self::has_resigned`] knows of the links.
    pub(super) fn check_quorum(self) {
        let is_cut_off = self.is_cut_off();
        self.0.watch(|watch| watch.was_cut_off = is_cut_off);
    }

    /// Whether proposals must go to another replica, because they would not complete here. A leader keeps its term meanwhile,
    /// so it continues after the fault unless another one was elected.
    pub fn has_resigned(self) -> bool {
        self.gives_way() || (self.0.journal.look(|it| it.watch.was_cut_off) && self.is_cut_off())
    }

    /// Whether this pod works with a majority, but not with `candidate`. Without such a majority, any leader is better than none.
    pub(crate) fn can_do_better_than(self, candidate: u64) -> bool {
        let Some(peers) = &self.0.settings.peers else {
            return false;
        };
        let shard = self.0.journal.shard();
        let can_do_better = self.0.look(|replica| {
            let members = replica.members();
            let may_lead = |node| {
                members
                    .pod_of(node)
                    .is_none_or(|pod| peers.may_lead(pod, node, shard))
            };
            !may_lead(candidate) && members.has_majority(may_lead)
        });
        can_do_better == Some(true)
    }

    /// Whether this replica leads, or led when the group last ran.
    pub fn is_here(self) -> bool {
        self.leader() == Leader::This
    }

    /// The pod of the leader, if another replica leads.
    pub fn other_leader(self) -> Option<PodName> {
        match self.leader() {
            Leader::Other(pod) => Some(pod),
            Leader::This | Leader::Unknown => None,
        }
    }

    pub(crate) fn leader_pod(self) -> Option<PodName> {
        match self.leader() {
            Leader::This => Some(self.0.settings.peers.as_ref()?.pod().clone()),
            Leader::Other(pod) => Some(pod),
            Leader::Unknown => None,
        }
    }

    /// The leader and the voters. A group that never ran has neither on disk: all its initial members will vote, and
    /// the first of them will lead.
    pub fn roles(self) -> Roles {
        if let Bootstrap::InitialMembers(initial_members) = &self.0.bootstrap
            && self.0.journal.with(LogState::is_uninitialized) == Some(true)
        {
            let first = initial_members.first();
            let leader =
                first.filter(|first| first.node == self.0.settings.node && !self.gives_way());
            return Roles {
                leader: leader.map(|leader| leader.pod.clone()),
                voters: initial_members.clone(),
            };
        }
        let voters = self.0.journal.with(|state| {
            if state.is_joining {
                return Vec::new();
            }
            let members = &state.membership.members;
            let voters = state.hosts().filter(|(node, _)| members.has_voter(*node));
            voters
                .filter_map(|(node, host)| host.replica(node))
                .collect()
        });
        Roles {
            leader: self.leader_pod(),
            voters: voters.unwrap_or_default(),
        }
    }

    pub(crate) fn is_voter(self) -> bool {
        let node = self.0.settings.node;
        let known = self
            .0
            .journal
            .with(|state| (state.is_joining, state.membership.members.has_voter(node)));
        // A new voter may have the longest log before it has applied its promotion. It must campaign, because no other replica
        // can then win.
        let is_promoted = || Quorum::of_election(self.0).is_some_and(|it| it.has_voter(node));
        known.is_some_and(|(is_joining, is_voter)| !is_joining && (is_voter || is_promoted()))
    }

    /// Whether this replica has applied everything up to the first entry of its own leadership `leader`, and has stored its vote.
    pub(crate) fn has_caught_up(self, leader: LeaderId) -> bool {
        let caught_up = self.0.journal.with(|state| {
            state.applied == state.last
                && state.last.map(LeaderId::of) == Some(leader)
                && state.vote == Some(Vote::for_leader(leader))
        });
        caught_up == Some(true)
    }

    /// When this replica should campaign: if the leader is down, in its turn. And at once if it led before its restart, because
    /// others may wait for the end of what it replicated.
    pub(super) fn next_campaign(self) -> NextCampaign {
        if !self.0.has_peers() || !self.is_voter() || self.gives_way() {
            return NextCampaign::None;
        }
        match self.leader() {
            Leader::Other(_) => {
                self.0.watch(|watch| watch.leaderless_since = None);
                NextCampaign::None
            }
            Leader::This => {
                let is_leader = self.0.look(Consensus::leadership).flatten().is_some();
                // After a clean stop nothing is unfinished, unless another replica reports otherwise.
                let is_finished =
                    self.0.is_cleanly_stopped() && !self.0.watch(|watch| watch.is_asked_to_lead);
                if is_leader || is_finished {
                    NextCampaign::None
                } else {
                    NextCampaign::Now
                }
            }
            Leader::Unknown => {
                let now = Instant::now().into_std();
                let since = self
                    .0
                    .watch(|watch| *watch.leaderless_since.get_or_insert(now));
                let turn = CAMPAIGN_STAGGER * u32::try_from(self.rank()).unwrap_or(u32::MAX);
                let time_limit = if self.leader_is_down() {
                    Duration::ZERO
                } else {
                    LEADERLESS_TIMEOUT
                };
                if now.saturating_duration_since(since) >= time_limit + turn {
                    NextCampaign::Now
                } else {
                    NextCampaign::Later
                }
            }
        }
    }

    /// Whether there was an elected leader, which is down. Otherwise an election may be in progress.
    fn leader_is_down(self) -> bool {
        self.0
            .journal
            .with(|state| state.vote.is_some_and(|vote| vote.is_committed))
            == Some(true)
    }

    /// The number of working replicas that campaign before this one.
    fn rank(self) -> usize {
        let Some(peers) = &self.0.settings.peers else {
            return 0;
        };
        let shard = self.0.journal.shard();
        let own = campaign_order(shard, self.0.settings.node);
        let before = self.0.journal.with(|state| {
            let others = state.hosts().filter(|(node, host)| {
                let may_lead = |pod| peers.may_lead(pod, *node, shard);
                host.0.as_ref().is_some_and(may_lead) && campaign_order(shard, *node) < own
            });
            others.count()
        });
        before.unwrap_or(0)
    }
}

/// The working replica with the lowest value campaigns first. The order differs between shards, so that the
/// leaderships of a dead pod are spread over the others.
///
/// All processes must agree on it, whatever release they run. Hence MD5 and not [`std::hash::DefaultHasher`], whose
/// algorithm may change with the compiler.
fn campaign_order(shard: ShardUid, node: u64) -> [u8; 16] {
    let hasher = Md5::new_with_prefix(shard.to_bytes());
    hasher.chain_update(node.to_be_bytes()).finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nodes 1 to 3 in the order in which they campaign for `shard`.
    fn order(shard: u128) -> Vec<u64> {
        let mut nodes = vec![1, 2, 3];
        nodes.sort_by_key(|node| campaign_order(ShardUid::from_bits(shard), *node));
        nodes
    }

    #[test]
    fn the_campaign_order_is_fixed() {
        assert_eq!(order(42), [2, 1, 3]);
        assert_eq!(order(43), [3, 2, 1]);
    }

    #[test]
    fn each_replica_campaigns_first_for_a_third_of_the_shards() {
        for node in 1..=3 {
            let first = (0..3_000).filter(|shard| order(*shard)[0] == node).count();
            assert!((900..1_100).contains(&first), "node {node}: {first}");
        }
    }
}
