//! The voters and learners of a group, and their pods.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::{PodName, ReplicaId};
use anabranch_store::LogError;
use anabranch_store::entry::Position;

/// The pod of a replica. `None` in a process without peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Host(pub Option<PodName>);

impl Host {
    /// The replica with the disk `node` on this host. `None` in a process without peers.
    pub(crate) fn replica(&self, node: u64) -> Option<ReplicaId> {
        self.0.clone().map(|pod| ReplicaId { node, pod })
    }
}

/// The voters and learners of a group, by node ID, which identifies a disk. The default is empty, as for a log without entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// During a change, the old set and the new one. A decision needs a majority of each.
    voter_sets: Vec<BTreeSet<u64>>,
    /// Every voter, and the learners.
    hosts: BTreeMap<u64, Host>,
}

/// A membership and the log entry that set it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredMembership {
    pub position: Option<Position>,
    pub members: Membership,
}

impl Membership {
    /// The nodes of `hosts` that are in no voter set are learners. `None` unless there are at most two sets, none is empty,
    /// every voter has a host, and no node has the ID 0, which the Raft library reserves.
    pub(crate) fn new(voter_sets: Vec<BTreeSet<u64>>, hosts: BTreeMap<u64, Host>) -> Option<Self> {
        let is_valid = |voters: &BTreeSet<u64>| {
            !voters.is_empty() && voters.iter().all(|voter| hosts.contains_key(voter))
        };
        (voter_sets.len() <= 2 && voter_sets.iter().all(is_valid) && !hosts.contains_key(&0))
            .then_some(Self { voter_sets, hosts })
    }

    /// All of `hosts` vote.
    pub(crate) fn of_voters(hosts: BTreeMap<u64, Host>) -> Option<Self> {
        Self::new(vec![hosts.keys().copied().collect()], hosts)
    }

    pub(crate) fn voter_sets(&self) -> &[BTreeSet<u64>] {
        &self.voter_sets
    }

    pub(crate) fn is_joint(&self) -> bool {
        self.voter_sets.len() > 1
    }

    pub(crate) fn hosts(&self) -> &BTreeMap<u64, Host> {
        &self.hosts
    }

    pub(crate) fn has_voter(&self, node: u64) -> bool {
        self.voter_sets.iter().any(|voters| voters.contains(&node))
    }

    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.voter_sets.iter().flatten().copied().collect()
    }

    pub(crate) fn learners(&self) -> impl Iterator<Item = u64> {
        let nodes = self.hosts.keys().copied();
        nodes.filter(|node| !self.has_voter(*node))
    }

    /// Whether the nodes that `agrees` accepts are a majority of every voter set.
    pub(crate) fn has_majority(&self, agrees: impl Fn(u64) -> bool) -> bool {
        let is_majority = |voters: &BTreeSet<u64>| {
            voters.iter().filter(|node| agrees(**node)).count() * 2 > voters.len()
        };
        self.voter_sets.iter().all(is_majority)
    }

    pub(crate) fn pod_of(&self, node: u64) -> Option<&PodName> {
        self.hosts.get(&node)?.0.as_ref()
    }

    pub(crate) fn with_learner(&self, node: u64, host: Host) -> Option<Self> {
        let mut hosts = self.hosts.clone();
        hosts.insert(node, host);
        Self::new(self.voter_sets.clone(), hosts)
    }

    /// The next membership on the way to exactly the voters `goal`, which are members already. It shares a voter set with
    /// this one, so any two of their majorities overlap.
    pub(crate) fn towards(&self, goal: &BTreeSet<u64>) -> Option<Self> {
        let newest = self.voter_sets.last()?;
        let mut voter_sets = vec![newest.clone(), goal.clone()];
        voter_sets.dedup();
        let mut hosts = self.hosts.clone();
        hosts.retain(|node, _| newest.contains(node) || goal.contains(node));
        Self::new(voter_sets, hosts)
    }
}

/// The error for replicas that [`Membership::new`] rejects.
pub(crate) fn invalid_replicas() -> LogError {
    LogError::InvalidReplicas("a shard needs a voter, and no disk has the number 0".to_owned())
}

/// Replicas as the nodes of a membership.
pub(crate) fn hosts(replicas: &[ReplicaId]) -> BTreeMap<u64, Host> {
    let host = |replica: &ReplicaId| (replica.node, Host(Some(replica.pod.clone())));
    replicas.iter().map(host).collect()
}

#[cfg(test)]
impl Membership {
    pub(crate) fn without_pods(voter_sets: &[&[u64]], learners: &[u64]) -> Self {
        let nodes = voter_sets.iter().copied().flatten().chain(learners);
        let hosts = nodes.map(|node| (*node, Host::default())).collect();
        let voter_sets = voter_sets.iter().map(|set| set.iter().copied().collect());
        Self::new(voter_sets.collect(), hosts).expect("a valid membership")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_change_through_a_joint_membership() {
        let goal = BTreeSet::from([2, 3, 4]);
        let before = Membership::without_pods(&[&[1, 2, 3]], &[4, 9]);
        let joint = before.towards(&goal).expect("all are members");
        assert_eq!(
            joint,
            Membership::without_pods(&[&[1, 2, 3], &[2, 3, 4]], &[])
        );
        assert!(!joint.has_majority(|node| node <= 2));
        assert!(!joint.has_majority(|node| node >= 3));
        assert!(joint.has_majority(|node| node == 2 || node == 3));
        let after = Membership::without_pods(&[&[2, 3, 4]], &[]);
        assert_eq!(joint.towards(&goal), Some(after));
        assert_eq!(before.towards(&BTreeSet::from([1, 5])), None);
    }
}
