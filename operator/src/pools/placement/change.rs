//! The output of placement: changes of the pods of shards.

use anabranch_domain::{PodName, ShardUid};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveCause {
    /// A pod is lost.
    Replace,
    /// A pod will be removed, gets another volume, or belongs to the pool that the stream leaves.
    Drain,
    /// Pods have different loads, or replicas share a node or zone.
    Balance,
    /// Pods lead different loads. No records are copied.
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

/// The result of one round of planning.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlannedMoves {
    pub changes: Vec<PlacementChange>,
    /// Shards that a reshard should replace, because their successors would go to pods with less load.
    pub renewals: Vec<ShardUid>,
    /// The number of shards that have to move, and for which no pod has room.
    pub blocked_shards: usize,
}
