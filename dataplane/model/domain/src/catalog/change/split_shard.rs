//! `SplitShard`: splits a shard in two.

use super::{CatalogEdit, begin_reshard, check_shard_limit};
use crate::catalog::{ChangeError, ReshardKind, ShardStatus, Stream, StreamMode};
use crate::{HashKey, ShardId, StreamName, Timestamp};

/// Splits a shard in two.
#[derive(Clone, Debug)]
pub struct SplitShard {
    pub stream: StreamName,
    pub shard: ShardId,
    /// The first hash key of the second child.
    pub new_starting_hash_key: HashKey,
    /// What triggered the split; see [`Reshard::reason`](crate::catalog::Reshard::reason).
    pub reason: String,
}

impl SplitShard {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let stream = edit.active_stream(&self.stream)?;
        if stream.mode == StreamMode::OnDemand {
            return Err(ChangeError::StreamIsOnDemand {
                stream: self.stream.clone(),
            });
        }
        let shard = stream
            .shards
            .get(&self.shard)
            .ok_or_else(|| ChangeError::ShardNotFound {
                stream: self.stream.clone(),
                shard: self.shard,
            })?;
        check_shard_limit(edit, 1)?;
        let start = shard.range.start();
        let end = shard.range.end();
        // AWS requires two hash keys on the left, although one would be enough.
        let is_cut = start
            .successor()
            .is_some_and(|second| self.new_starting_hash_key > second)
            && self.new_starting_hash_key < end;
        if !is_cut {
            return Err(ChangeError::SplitOutOfRange {
                stream: self.stream.clone(),
                shard: self.shard,
                key: self.new_starting_hash_key,
                start,
                end,
            });
        }
        if shard.status != ShardStatus::Open {
            return Err(ChangeError::ShardNotOpen {
                stream: self.stream.clone(),
                shard: self.shard,
            });
        }
        let kind = ReshardKind::Split {
            shard: self.shard,
            new_starting_hash_key: self.new_starting_hash_key,
        };
        let stream = Stream::clone(stream);
        begin_reshard(edit, stream, kind, &self.reason, now)
    }
}
