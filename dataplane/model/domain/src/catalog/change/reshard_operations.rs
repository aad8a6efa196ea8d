//! The catalog's two steps of a split or merge: the first adds the child shards, the second opens them.
//!
//! Between the steps, the parents are closed and the children activated in their own logs. The parents stay in the
//! routing table until the second step, so the routable shards cover all hash keys at all times.

use std::sync::Arc;

use super::CatalogEdit;
use crate::catalog::shard::FINAL_TIME_FRACTION;
use crate::catalog::{
    ChangeError, Reshard, ReshardId, ReshardStatus, RunningOperation, Shard, ShardStatus, Stream,
    StreamStatus,
};
use crate::reshard::{self, Operation};
use crate::{
    HashKeyRange, InitialState, SequenceNumber, ShardId, ShardUid, StreamName, StreamUid, Timestamp,
};

/// A split or merge, with the IDs of its child shards.
#[derive(Clone, Debug)]
pub struct NewOperation {
    pub operation: Operation,
    /// One ID per child.
    pub child_uids: Vec<ShardUid>,
}

/// Starts splits and merges of a reshard: adds the child shards with their parents and hash key ranges.
#[derive(Clone, Debug)]
pub struct BeginOperations {
    pub stream: StreamName,
    pub uid: StreamUid,
    pub reshard: ReshardId,
    /// Operations from the result of [`reshard::next_operations`].
    pub operations: Vec<NewOperation>,
}

impl BeginOperations {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let (mut stream, mut reshard) =
            running_reshard(edit, &self.stream, self.uid, self.reshard)?;
        // Refuses operations that were planned from an outdated list of shards.
        let possible = reshard::next_operations(&stream, &reshard);
        for new in &self.operations {
            if !possible.contains(&new.operation) {
                let shard = new.operation.first_shard();
                return Err(ChangeError::ShardNotOpen {
                    stream: self.stream.clone(),
                    shard,
                });
            }
            let running = begin(edit, &mut stream, new, now)?;
            reshard.running.push(running);
        }
        // The routing table does not change: puts still go to the closing parents.
        edit.put_reshard(&mut stream, reshard);
        edit.put_stream(stream);
        Ok(())
    }
}

/// Adds the children of one operation to `stream`, and marks its parents as sealing.
pub(super) fn begin(
    edit: &mut CatalogEdit,
    stream: &mut Stream,
    new: &NewOperation,
    now: Timestamp,
) -> Result<RunningOperation, ChangeError> {
    let parents = open_parents(stream, &new.operation)?;
    let ranges = child_ranges(stream, &new.operation, &parents)?;
    if ranges.len() != new.child_uids.len() {
        return Err(ChangeError::WrongUidCount {
            given: new.child_uids.len(),
            needed: ranges.len(),
        });
    }
    stream.epoch += 1;
    let epoch = stream.epoch;
    let mut created = children_created(&parents, now);
    // In a cluster, gateways issue the sequence numbers of the children before the catalog has finished the operation.
    if parents.iter().any(|parent| !parent.replicas.is_empty()) {
        created = created.plus(FINAL_TIME_FRACTION);
    }
    let mut children = Vec::with_capacity(ranges.len());
    for (range, uid) in ranges.into_iter().zip(&new.child_uids) {
        let id = stream.next_shard;
        stream.next_shard = id
            .checked_add(1)
            .ok_or_else(|| ChangeError::ShardIdsExhausted {
                stream: stream.name.clone(),
            })?;
        children.push(id);
        let child = Shard {
            id,
            uid: *uid,
            created,
            opened_at: None,
            range,
            parent: parents.first().map(|parent| parent.id),
            adjacent_parent: parents.get(1).map(|parent| parent.id),
            status: ShardStatus::Creating,
            epoch,
            replicas: Vec::new(),
            archive: None,
        };
        edit.put_shard(stream, child);
    }
    let parent_ids = parents.iter().map(|parent| parent.id).collect();
    for parent in parents {
        edit.put_shard(
            stream,
            Shard {
                status: ShardStatus::Sealing,
                epoch,
                ..parent
            },
        );
    }
    Ok(RunningOperation {
        epoch,
        parents: parent_ids,
        children,
    })
}

fn open_parents(stream: &Stream, operation: &Operation) -> Result<Vec<Shard>, ChangeError> {
    let open = |id: ShardId| {
        let not_open = || ChangeError::ShardNotOpen {
            stream: stream.name.clone(),
            shard: id,
        };
        let shard = stream
            .shards
            .get(&id)
            .filter(|shard| shard.status == ShardStatus::Open);
        shard.map(|shard| Shard::clone(shard)).ok_or_else(not_open)
    };
    operation.parents().map(open).collect()
}

fn child_ranges(
    stream: &Stream,
    operation: &Operation,
    parents: &[Shard],
) -> Result<Vec<HashKeyRange>, ChangeError> {
    match (operation, parents) {
        (Operation::Split { shard, at }, [parent]) => {
            let start = parent.range.start();
            let end = parent.range.end();
            let outside = at.iter().find(|key| parent.range.split_at(**key).is_none());
            let out_of_range = || ChangeError::SplitOutOfRange {
                stream: stream.name.clone(),
                shard: *shard,
                key: outside.copied().unwrap_or(start),
                start,
                end,
            };
            parent.range.split_at_each(at).ok_or_else(out_of_range)
        }
        (&Operation::Merge { left, right }, [first, second]) => {
            let not_adjacent = || ChangeError::NotAdjacent {
                stream: stream.name.clone(),
                first: left,
                second: right,
            };
            first
                .range
                .join(second.range)
                .map(|joined| vec![joined])
                .ok_or_else(not_adjacent)
        }
        _ => unreachable!("a split has one parent and a merge two"),
    }
}

/// The creation time in the children's sequence numbers: the second after `now`, as on AWS. It is also at least one
/// second after the parents' own creation time, so numbers grow from parent to child even if the clock goes back.
fn children_created(parents: &[Shard], now: Timestamp) -> Timestamp {
    let parents_created = parents
        .iter()
        .map(|parent| parent.created.as_secs())
        .max()
        .unwrap_or(0);
    Timestamp::from_secs(parents_created.max(now.as_secs()) + 1)
}

/// A split or merge whose parents are closed and whose children are activated in their logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FinishedOperation {
    /// Identifies the operation.
    pub epoch: u64,
    /// The time of the last entry in the parents' logs. The parents' closing time is not earlier, regardless of the clock.
    pub last_arrival: Timestamp,
}

/// Completes splits and merges of a reshard: the children replace their parents in the routing table. Completes the
/// reshard after its last operation.
#[derive(Clone, Debug)]
pub struct FinishOperations {
    pub stream: StreamName,
    pub uid: StreamUid,
    pub reshard: ReshardId,
    pub finished: Vec<FinishedOperation>,
}

impl FinishOperations {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let (mut stream, mut reshard) =
            running_reshard(edit, &self.stream, self.uid, self.reshard)?;
        for finished in &self.finished {
            let position = reshard
                .running
                .iter()
                .position(|running| running.epoch == finished.epoch)
                .ok_or_else(|| ChangeError::StaleOperation {
                    stream: self.stream.clone(),
                    reshard: self.reshard,
                    epoch: finished.epoch,
                })?;
            let operation = reshard.running.remove(position);
            reshard.operations_done += 1;
            // With a handover, gateways may already have reported a closing time from the parents' logs, so `now` is not used.
            let mut children = (operation.children.iter()).filter_map(|id| stream.shards.get(id));
            let closed_at = if children.all(|child| child.has_final_creation_time()) {
                finished.last_arrival
            } else {
                now.max(finished.last_arrival)
            };
            replace_parents(edit, &mut stream, &operation, closed_at)?;
        }
        if reshard.running.is_empty() && reshard::next_operations(&stream, &reshard).is_empty() {
            reshard.status = ReshardStatus::Done { finished_at: now };
            if stream.status == StreamStatus::Updating {
                stream.status = StreamStatus::Active;
            }
        }
        edit.put_reshard(&mut stream, reshard);
        edit.put_stream(stream);
        Ok(())
    }
}

/// Closes the parents of one operation at `closed_at` or later, and opens its children in their place.
pub(super) fn replace_parents(
    edit: &mut CatalogEdit,
    stream: &mut Stream,
    operation: &RunningOperation,
    closed_at: Timestamp,
) -> Result<(), ChangeError> {
    let parents = operation
        .parents
        .iter()
        .map(|id| member(stream, *id))
        .collect::<Result<Vec<_>, _>>()?;
    let children = operation
        .children
        .iter()
        .map(|id| member(stream, *id))
        .collect::<Result<Vec<_>, _>>()?;

    // A shard does not close before it has opened, even if the clock goes back.
    let openings = parents.iter().filter_map(|parent| parent.opened_at);
    // A forced recovery ends a log at its last record, which may be so old that the parent would expire at once.
    let fixed = children
        .iter()
        .filter(|child| child.has_final_creation_time());
    let floors = fixed.map(|child| InitialState::of(child).arrival_floor);
    let closed_at = openings.chain(floors).fold(closed_at, Timestamp::max);
    let created = children_created(&parents, closed_at);
    for parent in parents {
        let ending = SequenceNumber::ending(parent.created, parent.id, closed_at);
        edit.put_shard(
            stream,
            Shard {
                status: ShardStatus::Closed { ending, closed_at },
                ..parent
            },
        );
    }

    let replacements: Vec<_> = children
        .iter()
        .map(|child| (child.range, child.id))
        .collect();
    stream.open_shards = Arc::new(
        stream
            .open_shards
            .with_replaced_shards(&operation.parents, &replacements)?,
    );
    for child in children {
        edit.put_shard(
            stream,
            Shard {
                status: ShardStatus::Open,
                opened_at: Some(closed_at),
                created: if child.has_final_creation_time() {
                    child.created
                } else {
                    created
                },
                ..child
            },
        );
    }
    Ok(())
}

fn member(stream: &Stream, id: ShardId) -> Result<Shard, ChangeError> {
    let not_found = || ChangeError::ShardNotFound {
        stream: stream.name.clone(),
        shard: id,
    };
    stream
        .shards
        .get(&id)
        .map(|shard| Shard::clone(shard))
        .ok_or_else(not_found)
}

/// Copies of the running reshard with `id` and of its stream, for the caller to change.
fn running_reshard(
    edit: &CatalogEdit,
    name: &StreamName,
    uid: StreamUid,
    id: ReshardId,
) -> Result<(Stream, Reshard), ChangeError> {
    let stream = edit.stream_of_uid(name, uid)?;
    let running = stream
        .reshards
        .get(&id)
        .filter(|reshard| reshard.status == ReshardStatus::Running);
    match running {
        Some(reshard) if stream.is_serving() => {
            Ok((Stream::clone(stream), Reshard::clone(reshard)))
        }
        _ => Err(ChangeError::ReshardNotRunning {
            stream: name.clone(),
            reshard: id,
        }),
    }
}
