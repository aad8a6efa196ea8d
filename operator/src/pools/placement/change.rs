//! The output of placement: a change of the pods of one shard.

use anabranch_domain::{PodName, ShardUid};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveCause {
    /// A pod is lost.
    Replace,
    /// A pod will be removed, gets another volume, or belongs to the pool that the stream leaves.
    Drain,
    /// Pods have different loads, or replicas share a node or zone.
    Balance,
    /// Pods lead different numbers of shards. No records are copied.
    Leaders,
    /// The next step of a move that has started.
    Finish,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacementChange {
    pub shard: ShardUid,
    /// The shard's new pods. The first one becomes the leader.
    pub pods: Vec<PodName>,
    pub cause: MoveCause,
}
