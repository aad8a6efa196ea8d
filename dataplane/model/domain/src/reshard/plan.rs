//! Selects the splits and merges of a reshard that start next, and those whose parents are closed next.

use std::num::NonZeroU32;

use super::{Operation, boundaries, uniform};
use crate::ShardId;
use crate::catalog::{Reshard, ReshardKind, ReshardStatus, RunningOperation, ShardStatus, Stream};
use crate::quota::{OPEN_SHARDS_MAX, RESHARD_BATCH_CHILDREN_MAX, RESHARD_BATCH_OPERATIONS_MAX};

/// One batch closes its parents while the next one is prepared.
const RUNNING_BATCHES_MAX: usize = 2;

/// The operations that can start now, in addition to the running ones. Empty if all operations have started.
pub fn next_operations(stream: &Stream, reshard: &Reshard) -> Vec<Operation> {
    if matches!(reshard.status, ReshardStatus::Done { .. }) {
        return Vec::new();
    }
    let is_untouched = !reshard.has_begun();
    match &reshard.kind {
        &ReshardKind::Split {
            shard,
            new_starting_hash_key,
        } => {
            if is_untouched {
                vec![Operation::split_in_two(shard, new_starting_hash_key)]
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
            // A stored target may never have been validated. If it is out of range, no further operation starts.
            let Some(target) =
                NonZeroU32::new(target).filter(|target| target.get() <= OPEN_SHARDS_MAX)
            else {
                return Vec::new();
            };
            let shards: Vec<_> = stream.open_shards.iter().collect();
            startable(stream, reshard, uniform::operations(&shards, target))
        }
        ReshardKind::Boundaries { added, removed } => {
            let shards: Vec<_> = stream.open_shards.iter().collect();
            let operations = boundaries::operations(&shards, added, removed).into_iter();
            startable(stream, reshard, operations)
        }
    }
}

/// The running operations whose parents may be closed now: the oldest ones. An operation stays in the batch until it is
/// finished, so no restart or failed commit lets more puts wait.
pub fn next_batch(reshard: &Reshard) -> &[RunningOperation] {
    let mut children = 0;
    let oldest = reshard.running.iter().take(RESHARD_BATCH_OPERATIONS_MAX);
    let batch = oldest.take_while(|operation| {
        let is_first = children == 0;
        children += operation.children.len();
        is_first || children <= RESHARD_BATCH_CHILDREN_MAX
    });
    &reshard.running[..batch.count()]
}

/// The first operations that share no parent with a running operation, within the limits on concurrent operations.
fn startable(
    stream: &Stream,
    reshard: &Reshard,
    operations: impl Iterator<Item = Operation>,
) -> Vec<Operation> {
    let is_free = |id: ShardId| {
        let shard = stream.shards.get(&id);
        shard.is_some_and(|shard| shard.status == ShardStatus::Open)
    };
    let operations_max = RUNNING_BATCHES_MAX * RESHARD_BATCH_OPERATIONS_MAX;
    let mut children: usize = reshard
        .running
        .iter()
        .map(|operation| operation.children.len())
        .sum();
    operations
        .filter(|operation| operation.parents().all(is_free))
        .take(operations_max.saturating_sub(reshard.running.len()))
        .take_while(|operation| {
            children += operation.child_count();
            children <= RUNNING_BATCHES_MAX * RESHARD_BATCH_CHILDREN_MAX
        })
        .collect()
}
