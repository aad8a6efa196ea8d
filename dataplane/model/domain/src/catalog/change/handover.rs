//! A split or merge that the logs can complete before the catalog records it (ADR 35).

use std::sync::Arc;

use super::CatalogEdit;
use super::reshard_operations::replace_parents;
use crate::catalog::{Reshard, RunningOperation, Shard, Snapshot, Stream};
use crate::{ShardId, StreamName, StreamUid, Timestamp};

/// A split or merge whose children have their pods and their final creation time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handover {
    pub stream: StreamName,
    pub stream_uid: StreamUid,
    /// The epoch of the operation.
    pub epoch: u64,
    /// In the order of their hash keys.
    pub parents: Vec<Arc<Shard>>,
    /// In the order of their hash keys.
    pub children: Vec<Arc<Shard>>,
}

impl Handover {
    /// The running operations of `stream` that need the catalog no more once a parent is closed.
    pub fn running(stream: &Stream) -> impl Iterator<Item = Self> {
        let reshard = stream.running_reshard().filter(|_| stream.is_serving());
        let operations = reshard.into_iter().flat_map(|it| &it.running);
        operations.filter_map(|operation| {
            let shards = |ids: &[ShardId]| -> Option<Vec<_>> {
                let found = ids.iter().map(|id| stream.shards.get(id).cloned());
                found.collect()
            };
            let handover = Self {
                stream: stream.name.clone(),
                stream_uid: stream.uid,
                epoch: operation.epoch,
                parents: shards(&operation.parents)?,
                children: shards(&operation.children)?,
            };
            let mut children = handover.children.iter();
            let is_ready = children.all(|it| it.has_final_creation_time() && has_pods(it));
            is_ready.then_some(handover)
        })
    }

    pub fn child_ids(&self) -> Vec<ShardId> {
        self.children.iter().map(|child| child.id).collect()
    }

    /// Whether `stream` still routes puts to the parents, and knows nothing else about the children.
    fn is_pending_in(&self, stream: &Stream) -> bool {
        let is_routed_to = |parent: &Arc<Shard>| {
            let known = stream.shards.get(&parent.id);
            known.is_some_and(|it| it.uid == parent.uid && it.status.is_routable())
        };
        let is_same = |child: &Arc<Shard>| {
            let known = stream.shards.get(&child.id);
            known.is_none_or(|it| it.uid == child.uid && it.created == child.created)
        };
        stream.uid == self.stream_uid
            && stream.is_serving()
            && self.parents.iter().all(is_routed_to)
            && self.children.iter().all(is_same)
    }
}

impl Snapshot {
    /// The snapshot with the shards that [`FinishOperations`](super::FinishOperations) will leave, whenever it is committed.
    /// `last_arrival` is that of the closed parents. `None` if the snapshot has the result already, or contradicts `handover`.
    pub fn with_handover(&self, handover: &Handover, last_arrival: Timestamp) -> Option<Self> {
        let stream = self.streams.get(&handover.stream);
        let mut stream = Stream::clone(stream.filter(|it| handover.is_pending_in(it))?);
        let mut edit = CatalogEdit::of(self);
        for child in &handover.children {
            if !stream.shards.get(&child.id).is_some_and(|it| has_pods(it)) {
                edit.put_shard(&mut stream, Shard::clone(child));
            }
            stream.next_shard = stream.next_shard.max(child.id.checked_add(1)?);
        }
        let operation = RunningOperation {
            epoch: handover.epoch,
            parents: handover.parents.iter().map(|parent| parent.id).collect(),
            children: handover.child_ids(),
        };
        replace_parents(&mut edit, &mut stream, &operation, last_arrival).ok()?;
        let reshard = stream.running_reshard();
        if let Some(reshard) = reshard.filter(|it| it.operation(handover.epoch).is_some()) {
            let mut reshard = Reshard::clone(reshard);
            reshard.running.retain(|it| it.epoch != handover.epoch);
            reshard.operations_done += 1;
            edit.put_reshard(&mut stream, reshard);
        }
        edit.put_stream(stream);
        Some(edit.finish().0)
    }
}

fn has_pods(shard: &Shard) -> bool {
    !shard.replicas.is_empty()
}
