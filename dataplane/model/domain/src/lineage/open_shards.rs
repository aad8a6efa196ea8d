//! The routing table of a stream: maps each hash key to its open shard. Every change of the shards creates a new table.
//!
//! **Invariant:** the ranges cover all hash keys without gaps and overlaps, so every hash key has exactly one shard.
//! All constructors check this.

use thiserror::Error;

use crate::{HashKey, HashKeyRange, ShardId};

/// The open shards, in the order of their hash keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenShards {
    /// The first hash key of each shard. Stored apart from the IDs, so that a search touches few cache lines.
    starts: Vec<HashKey>,
    ids: Vec<ShardId>,
}

/// The ranges have gaps or overlaps, or do not cover all hash keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the hash key ranges have gaps or overlaps")]
pub struct InvalidShardRanges;

impl OpenShards {
    /// Accepts the shards in any order.
    pub fn new(
        shards: impl IntoIterator<Item = (HashKeyRange, ShardId)>,
    ) -> Result<Self, InvalidShardRanges> {
        let mut shards: Vec<_> = shards.into_iter().collect();
        shards.sort_unstable_by_key(|(range, _)| range.start());
        if !HashKeyRange::cover_all_keys(shards.iter().map(|(range, _)| *range)) {
            return Err(InvalidShardRanges);
        }
        let (starts, ids) = shards
            .into_iter()
            .map(|(range, id)| (range.start(), id))
            .unzip();
        Ok(Self { starts, ids })
    }

    /// The table after `children` have replaced `parents`, both in the order of their hash keys. Fails unless the
    /// parents are neighbours in this table and the children cover exactly the same hash keys.
    pub fn with_replaced_shards(
        &self,
        parents: &[ShardId],
        children: &[(HashKeyRange, ShardId)],
    ) -> Result<Self, InvalidShardRanges> {
        let (first_range, _) = children.first().ok_or(InvalidShardRanges)?;
        let (last_range, _) = children.last().ok_or(InvalidShardRanges)?;
        let from = self
            .starts
            .binary_search(&first_range.start())
            .map_err(|_| InvalidShardRanges)?;
        let replaced = from..from + parents.len();

        let are_parents_neighbours =
            !parents.is_empty() && self.ids.get(replaced.clone()) == Some(parents);
        let are_children_neighbours = children
            .iter()
            .zip(&children[1..])
            .all(|((range, _), (next, _))| range.is_directly_before(*next));
        let is_covered = are_parents_neighbours
            && are_children_neighbours
            && self.range_at(replaced.end - 1).end() == last_range.end();
        if !is_covered {
            return Err(InvalidShardRanges);
        }

        let mut table = self.clone();
        table.starts.splice(
            replaced.clone(),
            children.iter().map(|(range, _)| range.start()),
        );
        table
            .ids
            .splice(replaced, children.iter().map(|(_, id)| *id));
        Ok(table)
    }

    /// The shard that `key` belongs to; `None` only if the stream has no open shards yet.
    pub fn shard_of(&self, key: HashKey) -> Option<ShardId> {
        let after = self.starts.partition_point(|start| *start <= key);
        after.checked_sub(1).map(|index| self.ids[index])
    }

    /// The number of open shards.
    pub fn len(&self) -> u32 {
        u32::try_from(self.ids.len()).expect("a stream has fewer than 2^31 shards")
    }

    /// Whether there are no open shards: the stream is still being created.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// In the order of their hash keys.
    pub fn ids(&self) -> &[ShardId] {
        &self.ids
    }

    /// Ranges and shards, in the order of their hash keys.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (HashKeyRange, ShardId)> + '_ {
        self.ids
            .iter()
            .enumerate()
            .map(|(index, id)| (self.range_at(index), *id))
    }

    fn range_at(&self, index: usize) -> HashKeyRange {
        let end = self.starts.get(index + 1).map_or(HashKey::MAX, |next| {
            next.predecessor()
                .expect("only the first range begins at 0")
        });
        HashKeyRange::new(self.starts[index], end).expect("starts are ascending")
    }
}
