//! The replicas of a shard's Raft group, and the initial members of a new group.

use crate::PodName;

/// A replica of a shard: a disk, and the pod that mounts it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ReplicaId {
    /// The ID of the disk. It is generated when the disk is first used, so a replaced disk is a new replica.
    pub node: u64,
    /// The pod that mounts the disk.
    pub pod: PodName,
}

impl ReplicaId {
    /// Stands for a pod that did not answer when the group was created. It never votes, because no disk has its ID.
    /// `number` distinguishes the placeholders of one group.
    pub fn placeholder(number: u8, pod: PodName) -> Self {
        let node = u64::MAX - u64::from(number);
        Self { node, pod }
    }

    /// Whether `node` is the ID of a placeholder. A real disk gets such an ID with a probability of 2⁻⁵⁶.
    pub fn is_placeholder(node: u64) -> bool {
        node >= u64::MAX - u64::from(u8::MAX)
    }
}

/// How this replica's Raft group starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Bootstrap {
    /// This replica is the only voter and stays the only one.
    #[default]
    SingleVoter,
    /// The initial members of a new group; a single one is allowed. Each writes the same first entry, and the first
    /// member leads without an election.
    InitialMembers(Vec<ReplicaId>),
    /// The group already exists. Its leader replicates the missing entries to this disk.
    JoinExisting,
}

/// The Raft node ID of a disk: the lower half of the disk's ID.
pub fn node_of_disk(disk: u128) -> u64 {
    u64::try_from(disk & u128::from(u64::MAX)).expect("the masked value fits 64 bits")
}
