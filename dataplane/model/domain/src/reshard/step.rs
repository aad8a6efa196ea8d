//! Computes the next steps of a split or merge from the catalog and the state of the shards.

use crate::catalog::{RunningOperation, Shard, Stream};
use crate::{ShardId, ShardPhase, ShardUid, Timestamp};

/// The state of a shard, from its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardFacts {
    pub phase: ShardPhase,
    /// When the last record arrived.
    pub last_arrival: Timestamp,
}

/// A command to the log of a shard. All steps that are returned together can run at the same time. Each can be repeated safely.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Create a child's log in the phase `AwaitingActivation`.
    CreateLog { shard: ShardId, uid: ShardUid },
    /// Commit a `Close` command in a parent's log.
    Close {
        shard: ShardId,
        uid: ShardUid,
        /// The epoch of the operation.
        epoch: u64,
        /// The shards that replace the parent.
        children: Vec<ShardId>,
    },
    /// Commit an `Activate` command in a child's log.
    Activate {
        shard: ShardId,
        uid: ShardUid,
        /// The epoch of the operation.
        epoch: u64,
    },
}

impl Step {
    /// The shard whose log the step changes.
    pub const fn shard(&self) -> ShardId {
        match *self {
            Self::CreateLog { shard, .. }
            | Self::Close { shard, .. }
            | Self::Activate { shard, .. } => shard,
        }
    }
}

/// When the last record of the operation's parents arrived. It is final once they are closed.
pub fn last_arrival(
    stream: &Stream,
    operation: &RunningOperation,
    facts: impl Fn(ShardUid) -> Option<ShardFacts>,
) -> Timestamp {
    let parents = members(stream, &operation.parents).filter_map(|it| facts(it.uid));
    let last_arrivals = parents.map(|it| it.last_arrival);
    last_arrivals.max().unwrap_or(Timestamp::EPOCH)
}

/// Returns the next steps of an operation. `facts` returns the state of a shard, or `None` if its log does not exist.
/// Without further steps, the catalog can finish the operation.
///
/// Each kind of step starts after the previous kind is complete: create the children's logs, close the parents,
/// activate the children.
pub fn next_steps(
    stream: &Stream,
    operation: &RunningOperation,
    facts: impl Fn(ShardUid) -> Option<ShardFacts>,
) -> Vec<Step> {
    let epoch = operation.epoch;
    let create: Vec<_> = members(stream, &operation.children)
        .filter(|child| facts(child.uid).is_none())
        .map(|child| Step::CreateLog {
            shard: child.id,
            uid: child.uid,
        })
        .collect();
    if !create.is_empty() {
        return create;
    }
    let close: Vec<_> = members(stream, &operation.parents)
        .filter(|parent| facts(parent.uid).is_none_or(|parent| parent.phase != ShardPhase::Closed))
        .map(|parent| Step::Close {
            shard: parent.id,
            uid: parent.uid,
            epoch,
            children: operation.children.clone(),
        })
        .collect();
    if !close.is_empty() {
        return close;
    }
    members(stream, &operation.children)
        .filter(|child| {
            facts(child.uid).is_some_and(|child| child.phase == ShardPhase::AwaitingActivation)
        })
        .map(|child| Step::Activate {
            shard: child.id,
            uid: child.uid,
            epoch,
        })
        .collect()
}

fn members<'a>(stream: &'a Stream, ids: &'a [ShardId]) -> impl Iterator<Item = &'a Shard> {
    ids.iter()
        .filter_map(|id| stream.shards.get(id))
        .map(|shard| &**shard)
}
