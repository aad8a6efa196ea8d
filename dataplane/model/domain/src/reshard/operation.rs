//! One split or merge. A reshard consists of any number of them.

use crate::{HashKey, ShardId};

/// A split or merge of open shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Splits one shard into two or more.
    Split {
        shard: ShardId,
        /// The first hash keys of all children but the first, in ascending order.
        at: Vec<HashKey>,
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
    /// Splits a shard in two, as AWS does. `at` is the first hash key of the second child.
    pub fn split_in_two(shard: ShardId, at: HashKey) -> Self {
        Self::Split {
            shard,
            at: vec![at],
        }
    }

    /// The shards that the operation closes, in the order of their hash keys.
    pub fn parents(&self) -> impl Iterator<Item = ShardId> + use<> {
        let (first, second) = match *self {
            Self::Split { shard, .. } => (shard, None),
            Self::Merge { left, right } => (left, Some(right)),
        };
        std::iter::once(first).chain(second)
    }

    /// The number of shards that the operation creates.
    pub const fn child_count(&self) -> usize {
        match self {
            Self::Split { at, .. } => at.len() + 1,
            Self::Merge { .. } => 1,
        }
    }

    pub(crate) const fn first_shard(&self) -> ShardId {
        match *self {
            Self::Split { shard, .. } => shard,
            Self::Merge { left, .. } => left,
        }
    }
}
