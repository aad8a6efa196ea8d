//! Describes the health of one shard, and decides whether a pod can stop without costing the shard its quorum.

use std::fmt;

use crate::{PodName, ReplicaId};

/// With fewer replicas, no majority is left when one stops.
const REPLICAS_TO_TOLERATE_A_STOP: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardHealth {
    /// Sorted by pod name.
    pub voters: Vec<Voter>,
    /// The pod that a majority of the voters follows.
    pub leader: Option<PodName>,
    pub writes: Writes,
    /// The number of pods that the shard is assigned to, without the one that leaves in a move.
    pub assigned: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    pub pod: PodName,
    /// The Raft node ID of the voter, which identifies its disk. `None` if no replica answers.
    pub node: Option<u64>,
    pub state: VoterState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VoterState {
    CaughtUp,
    /// The voter lacks records that were committed a while ago.
    Behind,
    /// Its pod answers the observer, but does not follow the leader or does not answer the leader.
    Disconnected,
    /// Its pod has not read the log yet.
    Starting,
    /// A write to its pod's disk has neither completed nor failed for seconds.
    DiskStalled,
    /// Its pod cannot read the log, or cannot write to its disk.
    Failed,
    /// Its pod does not answer.
    Unreachable,
    /// Its pod has another disk now, the disk lacks the log, or the voter is a placeholder.
    LogLost,
}

/// Whether a shard accepts writes, or why not. For a closed shard: whether readers can reach its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Writes {
    Accepted,
    /// The leader's disk is almost full.
    StorageLow,
    /// The bucket has entries that the leader's log has lost.
    RolledBack,
    /// A majority answers, but follows no leader. This is normal for the seconds of an election.
    NoLeader,
    /// Too many voters are unreachable or have failed.
    NoMajority,
    /// Too many voters have lost their logs. The others may lack acknowledged records.
    MajorityLost,
    /// Every voter has lost its log.
    Lost,
}

impl ShardHealth {
    /// The number of voters that are reachable and caught up.
    pub fn caught_up(&self) -> usize {
        self.caught_up_voters().count()
    }

    fn caught_up_voters(&self) -> impl Iterator<Item = &Voter> {
        let voters = self.voters.iter();
        voters.filter(|voter| voter.state == VoterState::CaughtUp)
    }

    /// Whether every voter is caught up.
    pub fn is_fully_replicated(&self) -> bool {
        self.caught_up() == self.voters.len()
    }

    pub fn voter(&self, pod: &PodName) -> Option<&Voter> {
        self.voters.iter().find(|voter| voter.pod == *pod)
    }

    /// Whether the other voters keep a caught-up majority without `pod`. Also true where waiting cannot help: the shard
    /// is meant to have too few replicas for that, or its majority is lost for good.
    ///
    /// An unreachable pod counts as one that may still serve clients.
    pub fn may_stop(&self, pod: &PodName) -> bool {
        !self.has_vote(pod)
            || !self.can_tolerate_a_stop()
            || self.has_majority_without(|it| it == pod)
    }

    pub(super) fn has_vote(&self, pod: &PodName) -> bool {
        self.voter(pod)
            .is_some_and(|voter| voter.state != VoterState::LogLost)
    }

    /// Whether waiting can lead to a state in which any one pod may stop.
    pub(super) fn can_tolerate_a_stop(&self) -> bool {
        self.voters.len().max(self.assigned) >= REPLICAS_TO_TOLERATE_A_STOP
            && self.writes < Writes::MajorityLost
    }

    pub(super) fn has_majority_without(&self, is_stopped: impl Fn(&PodName) -> bool) -> bool {
        let others = self
            .caught_up_voters()
            .filter(|voter| !is_stopped(&voter.pod));
        others.count() * 2 > self.voters.len()
    }

    /// The caught-up voters that can take the leadership from `pod`. Empty unless it leads.
    pub fn successors(&self, pod: &PodName) -> Vec<ReplicaId> {
        if self.leader.as_ref() != Some(pod) {
            return Vec::new();
        }
        let others = self.caught_up_voters().filter(|voter| voter.pod != *pod);
        let replicas = others.filter_map(|voter| {
            let node = voter.node?;
            let pod = voter.pod.clone();
            Some(ReplicaId { node, pod })
        });
        replicas.collect()
    }

    /// The voters that are not caught up, such as `pool-1 is unreachable, pool-2 is behind`.
    pub fn describe_faults(&self) -> String {
        let faulty = self
            .voters
            .iter()
            .filter(|voter| voter.state != VoterState::CaughtUp);
        let texts: Vec<_> = faulty.map(ToString::to_string).collect();
        texts.join(", ")
    }
}

impl fmt::Display for Voter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.state == VoterState::LogLost && self.node.is_some_and(ReplicaId::is_placeholder) {
            return write!(f, "{} has not received the log yet", self.pod);
        }
        write!(f, "{} {}", self.pod, self.state)
    }
}

/// Formats the state as a predicate, to follow the name of the voter's pod.
impl fmt::Display for VoterState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::CaughtUp => "is caught up",
            Self::Behind => "is behind",
            Self::Disconnected => "is cut off from the leader",
            Self::Starting => "is starting",
            Self::DiskStalled => "has a hanging disk",
            Self::Failed => "cannot use its log",
            Self::Unreachable => "is unreachable",
            Self::LogLost => "has lost its log",
        })
    }
}
