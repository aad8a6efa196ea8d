//! A split or merge, and the next ones of a reshard.

use std::num::NonZeroU32;

use super::{boundaries, uniform};
use crate::catalog::{Reshard, ReshardKind, ReshardStatus, ShardStatus, Stream};
use crate::quota::{OPEN_SHARDS_MAX, RESHARD_OPERATIONS_AT_ONCE_MAX};
use crate::{HashKey, ShardId};

/// A split or merge of open shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Splits one shard in two.
    Split {
        shard: ShardId,
        /// The first hash key of the second child.
        at: HashKey,
    },
    /// Merges two adjacent shards.
    Merge {
        /// The shard with the lower hash keys.
        left: ShardId,
        /// The shard directly after it.
        right: ShardId,
    },
}

impl Operation {
    /// The shards that the operation closes, in the order of their hash keys.
    pub fn parents(self) -> impl Iterator<Item = ShardId> {
        let (first, second) = match self {
            Self::Split { shard, .. } => (shard, None),
            Self::Merge { left, right } => (left, Some(right)),
        };
        std::iter::once(first).chain(second)
    }

    /// The number of shards that the operation creates.
    pub const fn child_count(self) -> usize {
        match self {
            Self::Split { .. } => 2,
            Self::Merge { .. } => 1,
        }
    }

    pub(crate) const fn first_shard(self) -> ShardId {
        match self {
            Self::Split { shard, .. } => shard,
            Self::Merge { left, .. } => left,
        }
    }
}

/// The operations that can start now, in addition to the running ones. Empty if all operations have started.
pub fn next_operations(stream: &Stream, reshard: &Reshard) -> Vec<Operation> {
    if matches!(reshard.status, ReshardStatus::Done { .. }) {
        return Vec::new();
    }
    let capacity = RESHARD_OPERATIONS_AT_ONCE_MAX.saturating_sub(reshard.running.len());
    let is_untouched = reshard.running.is_empty() && reshard.operations_done == 0;
    let is_free = |id: ShardId| {
        stream
            .shards
            .get(&id)
            .is_some_and(|it| it.status == ShardStatus::Open)
    };
    match &reshard.kind {
        &ReshardKind::Split {
            shard,
            new_starting_hash_key,
        } => {
            let split = Operation::Split {
                shard,
                at: new_starting_hash_key,
            };
            if is_untouched {
                vec![split]
            } else {
                Vec::new()
            }
        }
        &ReshardKind::Merge { shard, adjacent } => {
            let merge = Operation::Merge {
                left: shard,
                right: adjacent,
            };
            if is_untouched {
                vec![merge]
            } else {
                Vec::new()
            }
        }
        &ReshardKind::Uniform { target } => {
            // Earlier releases stored any target. Such a reshard ends with its running operations.
            let Some(target) = NonZeroU32::new(target).filter(|it| it.get() <= OPEN_SHARDS_MAX)
            else {
                return Vec::new();
            };
            let shards: Vec<_> = stream.open_shards.iter().collect();
            let operations = uniform::operations(&shards, target);
            operations
                .filter(|operation| operation.parents().all(is_free))
                .take(capacity)
                .collect()
        }
        ReshardKind::Boundaries { added, removed } => {
            let shards: Vec<_> = stream.open_shards.iter().collect();
            let operations = boundaries::operations(&shards, added, removed).into_iter();
            operations
                .filter(|operation| operation.parents().all(is_free))
                .take(capacity)
                .collect()
        }
    }
}
