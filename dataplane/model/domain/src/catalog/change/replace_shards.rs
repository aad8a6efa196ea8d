//! Replaces the open shards of a restored stream, so that no new record gets a position that a consumer has stored.
//!
//! Each shard is split, and its two empty children are merged. The Kinesis Client Library rejects an only child with one
//! parent. No quota applies: the stream has the same hash key ranges before and after the change.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use super::reshard_operations::{begin, replace_parents};
use super::{CatalogEdit, NewOperation, begin_reshard};
use crate::catalog::{ChangeError, LostShards, ReshardKind, Stream};
use crate::reshard::Operation;
use crate::{HashKey, ShardId, ShardUid, StreamName, Timestamp};

/// A restore skips at least this many shard IDs.
const SKIPPED_MIN: u32 = 100_000;
/// A restore also skips a random number of IDs, up to one in this many of the unused ones. Two restores of one backup know nothing of
/// each other, and must not choose the same IDs.
const SKIPPED_SHARE: u32 = 16;
const TWO: NonZeroU32 = NonZeroU32::new(2).expect("not zero");

/// Closes all open shards, and opens successors with the same hash key ranges. The caller then closes and activates the
/// logs, and accepts no put until it has.
#[derive(Clone, Debug)]
pub struct ReplaceShards {
    pub stream: StreamName,
    /// The random ID of the restore. The change does nothing if this is already the stream's last restore.
    pub restore: u64,
    /// Chooses the IDs of the new shards.
    pub random: u128,
    /// [`Self::UIDS_PER_SHARD`] for each open shard.
    pub uids: Vec<ShardUid>,
    /// When the last record of each open shard arrived.
    pub last_arrivals: BTreeMap<ShardId, Timestamp>,
}

impl ReplaceShards {
    pub const UIDS_PER_SHARD: usize = 3;

    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let mut stream = Stream::clone(edit.active_stream(&self.stream)?);
        let last_restore = stream.lost_shards.last().map(|lost| lost.restore);
        if last_restore == Some(self.restore) {
            return Ok(());
        }
        let open: Vec<_> = stream.open_shards.iter().collect();
        let given = self.uids.len();
        let needed = open.len() * Self::UIDS_PER_SHARD;
        if given != needed {
            return Err(ChangeError::WrongUidCount { given, needed });
        }
        self.skip_ids(&mut stream)?;

        for ((range, shard), uids) in open.into_iter().zip(self.uids.chunks(Self::UIDS_PER_SHARD)) {
            if stream.open_shards.shard_of(range.start()) != Some(shard) {
                // The shard was already replaced together with its neighbour.
                continue;
            }
            let (split_uids, merge_uids) = uids.split_at(2);
            let mut perform = |stream: &mut Stream, operation: Operation, uids: &[ShardUid]| {
                let closed_at = operation
                    .parents()
                    .filter_map(|id| self.last_arrivals.get(&id).copied())
                    .fold(now, Timestamp::max);
                let new = NewOperation {
                    operation,
                    child_uids: uids.to_vec(),
                };
                let running = begin(edit, stream, &new, now)?;
                replace_parents(edit, stream, &running, closed_at)?;
                Ok::<_, ChangeError>(running.children)
            };
            if let Some(halves) = range.even_split(TWO) {
                let at = halves[1].start();
                let children =
                    perform(&mut stream, Operation::split_in_two(shard, at), split_uids)?;
                let merge = Operation::Merge {
                    left: children[0],
                    right: children[1],
                };
                perform(&mut stream, merge, merge_uids)?;
            } else {
                // A shard with one hash key cannot be split. It is merged with a neighbour, and the result is split again.
                let at = range.end().successor().unwrap_or(range.start());
                let merge = merge_at(&stream, at);
                let shard = perform(&mut stream, merge, merge_uids)?[0];
                perform(&mut stream, Operation::split_in_two(shard, at), split_uids)?;
            }
        }

        // This reshard only records the restore in the stream's history. No boundary changes, so it is complete at once.
        let kind = ReshardKind::Boundaries {
            added: Vec::new(),
            removed: Vec::new(),
        };
        let reason = "Restored: all shards were replaced after a restore from a backup";
        begin_reshard(edit, stream, kind, reason, now)
    }

    fn skip_ids(&self, stream: &mut Stream) -> Result<(), ChangeError> {
        let start = stream.next_shard;
        let choices = (ShardId::INDEX_MAX - start.index()) / SKIPPED_SHARE + 1;
        let extra = u32::try_from(self.random % u128::from(choices)).expect("less than a u32");
        let exhausted = || ChangeError::ShardIdsExhausted {
            stream: self.stream.clone(),
        };
        let end = start
            .checked_add(SKIPPED_MIN + extra)
            .ok_or_else(exhausted)?;
        stream.next_shard = end;
        stream.lost_shards.push(LostShards {
            restore: self.restore,
            start,
            end,
        });
        Ok(())
    }
}

/// The merge that removes the boundary `at` between two open shards.
fn merge_at(stream: &Stream, at: HashKey) -> Operation {
    let before = at.predecessor().expect("a stream has two hash keys");
    let owner = |key| {
        stream
            .open_shards
            .shard_of(key)
            .expect("open shards cover all keys")
    };
    Operation::Merge {
        left: owner(before),
        right: owner(at),
    }
}
