//! A handover moves the puts from the parents of a split or merge to its children, before the catalog records the end of the
//! operation (ADR 35). Gateways compute the resulting shards themselves, so puts do not wait for the catalog.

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
    /// The shards that are closed, in the order of their hash keys.
    pub parents: Vec<Arc<Shard>>,
    /// The shards that replace the parents, in the order of their hash keys.
    pub children: Vec<Arc<Shard>>,
}

impl Handover {
    /// The running operations of `stream` that can go on without the catalog once a parent is closed.
    pub fn running(stream: &Stream) -> impl Iterator<Item = Self> {
        let reshard = stream.running_reshard().filter(|_| stream.is_serving());
        let operations = reshard.into_iter().flat_map(|reshard| &reshard.running);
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
            let is_ready = handover
                .children
                .iter()
                .all(|child| child.has_final_creation_time() && has_pods(child));
            is_ready.then_some(handover)
        })
    }

    pub fn child_ids(&self) -> Vec<ShardId> {
        self.children.iter().map(|child| child.id).collect()
    }

    /// Whether `stream` still routes puts to the parents, and does not contradict what the handover says about the children.
    fn is_pending_in(&self, stream: &Stream) -> bool {
        let is_routed_to = |parent: &Arc<Shard>| {
            let known = stream.shards.get(&parent.id);
            known.is_some_and(|known| known.uid == parent.uid && known.status.is_routable())
        };
        let is_same = |child: &Arc<Shard>| {
            let known = stream.shards.get(&child.id);
            known.is_none_or(|known| known.uid == child.uid && known.created == child.created)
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
        let before = self
            .streams
            .get(&handover.stream)
            .filter(|stream| handover.is_pending_in(stream))?;
        let mut stream = Stream::clone(before);
        let mut edit = CatalogEdit::of(self);

        // This snapshot may be too old to have the children, or their pods.
        for child in &handover.children {
            if !stream
                .shards
                .get(&child.id)
                .is_some_and(|known| has_pods(known))
            {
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

        if let Some(reshard) = stream.running_reshard()
            && reshard.operation(handover.epoch).is_some()
        {
            let mut reshard = Reshard::clone(reshard);
            reshard
                .running
                .retain(|running| running.epoch != handover.epoch);
            reshard.operations_done += 1;
            edit.put_reshard(&mut stream, reshard);
        }
        edit.put_stream(stream);
        let (snapshot, _) = edit.finish();
        Some(snapshot)
    }
}

fn has_pods(shard: &Shard) -> bool {
    !shard.replicas.is_empty()
}
