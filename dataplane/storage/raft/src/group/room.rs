//! Keeps a shard's entries off the volumes that have no room for them.
//!
//! A follower never refuses entries. It says in each answer whether it has room, and the leader sends it no more until it has. The
//! leader accepts puts while it has room itself, and so has a majority.
//!
//! **Invariant:** the entries that were accepted are committed all the same, so a full shard still confirms reads and purges.

use std::collections::HashSet;

use anabranch_domain::ShardUid;
use parking_lot::RwLock;

/// The shards for which the volume of this process has no room.
#[derive(Debug, Default)]
pub struct VolumeRoom(RwLock<HashSet<ShardUid>>);

impl VolumeRoom {
    pub fn deny_only(&self, shards: HashSet<ShardUid>) {
        *self.0.write() = shards;
    }

    pub fn has_all(&self) -> bool {
        self.0.read().is_empty()
    }

    pub fn has(&self, shard: ShardUid) -> bool {
        !self.0.read().contains(&shard)
    }
}

/// Where the next records of a shard can be accepted, as its leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    Here,
    /// The leader has no room, but the other replicas may have it.
    Elsewhere,
    /// No majority of the replicas has room.
    Nowhere,
}
