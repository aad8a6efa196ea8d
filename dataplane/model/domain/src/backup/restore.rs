//! Plans the catalog of a restored installation. All shards of the backup are closed at their recorded ends, and new shards
//! accept the writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::catalog::{
    BeginOperations, Change, ChangeError, FinishOperations, FinishedOperation, NewOperation,
    ReplaceShards, Reshard, Shard, Snapshot, Stream, StreamBecameActive, StreamStatus,
};
use crate::reshard::{Operation, next_operations};
use crate::tiering::ShardEnd;
use crate::{ShardId, ShardUid, StreamName, Timestamp};

#[derive(Clone, Debug)]
pub struct RestorePlan {
    /// The log of each open child must be activated with its `epoch` and `opened_at`.
    pub catalog: Snapshot,
    /// All closed shards. They get no log: the bucket serves them up to these ends.
    pub archived: BTreeMap<ShardUid, ShardEnd>,
    /// One replay for each shard of an internal stream.
    pub states: Vec<StateReplay>,
}

/// An internal shard gets a new log with the records of its old log. Nothing may use the shard before all records are copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateReplay {
    pub stream: StreamName,
    pub shard: ShardId,
    /// The UID of the old log.
    pub source: ShardUid,
    pub span: ShardEnd,
}

/// Plans the restore of the point that has the catalog `backup` and `spans`. The same arguments give the same plan.
pub fn plan_restore(
    backup: &Snapshot,
    spans: &BTreeMap<ShardUid, ShardEnd>,
    now: Timestamp,
    random: &mut dyn FnMut() -> u128,
) -> Result<RestorePlan, ChangeError> {
    let mut planner = Planner {
        catalog: backup.clone(),
        spans,
        now,
        random,
    };
    let mut archived = BTreeMap::new();
    let mut states = Vec::new();
    for (name, stream) in &backup.streams {
        // Clients may have positions in the shards of an unfinished creation or reshard, so those are replaced too.
        if stream.status == StreamStatus::Creating {
            let name = name.clone();
            let uid = stream.uid;
            planner.apply(StreamBecameActive { name, uid })?;
        }
        if name.is_internal() {
            states.extend(planner.renew_logs(name)?);
        } else {
            planner.finish_reshard(name)?;
            planner.replace_shards(name)?;
            archived.extend(planner.closed_ends(name));
        }
    }
    let catalog = planner.catalog;
    Ok(RestorePlan {
        catalog,
        archived,
        states,
    })
}

struct Planner<'a> {
    catalog: Snapshot,
    spans: &'a BTreeMap<ShardUid, ShardEnd>,
    now: Timestamp,
    random: &'a mut dyn FnMut() -> u128,
}

impl Planner<'_> {
    fn apply(&mut self, change: impl Into<Change>) -> Result<(), ChangeError> {
        let (catalog, _) = self.catalog.apply(&change.into(), self.now)?;
        self.catalog = catalog;
        Ok(())
    }

    fn stream(&self, name: &StreamName) -> Arc<Stream> {
        Arc::clone(&self.catalog.streams[name])
    }

    fn span(&self, shard: &Shard) -> ShardEnd {
        self.spans.get(&shard.uid).cloned().unwrap_or_default()
    }

    fn uids(&mut self, count: usize) -> Vec<ShardUid> {
        let uids = (0..count).map(|_| ShardUid::from_bits((self.random)()));
        uids.collect()
    }

    /// Completes the reshard that was running at the restore point, if there was one.
    fn finish_reshard(&mut self, name: &StreamName) -> Result<(), ChangeError> {
        loop {
            let stream = self.stream(name);
            let Some(reshard) = stream.running_reshard() else {
                return Ok(());
            };
            let next = next_operations(&stream, reshard);
            if reshard.running.is_empty() && !next.is_empty() {
                self.begin_operations(&stream, reshard, next)?;
            } else {
                self.finish_operations(&stream, reshard)?;
            }
        }
    }

    fn begin_operations(
        &mut self,
        stream: &Stream,
        reshard: &Reshard,
        next: Vec<Operation>,
    ) -> Result<(), ChangeError> {
        let operations = next
            .into_iter()
            .map(|operation| NewOperation {
                child_uids: self.uids(operation.child_count()),
                operation,
            })
            .collect();
        self.apply(BeginOperations {
            stream: stream.name.clone(),
            uid: stream.uid,
            reshard: reshard.id,
            operations,
        })
    }

    fn finish_operations(&mut self, stream: &Stream, reshard: &Reshard) -> Result<(), ChangeError> {
        let finished = reshard
            .running
            .iter()
            .map(|operation| {
                let parents = operation
                    .parents
                    .iter()
                    .filter_map(|id| stream.shards.get(id));
                let arrivals = parents.map(|parent| self.span(parent).last_arrival);
                FinishedOperation {
                    epoch: operation.epoch,
                    // The parents may have been open at the restore point, so they close now at the earliest.
                    last_arrival: arrivals.fold(self.now, Timestamp::max),
                }
            })
            .collect();
        self.apply(FinishOperations {
            stream: stream.name.clone(),
            uid: stream.uid,
            reshard: reshard.id,
            finished,
        })
    }

    fn replace_shards(&mut self, name: &StreamName) -> Result<(), ChangeError> {
        let stream = self.stream(name);
        let open = stream.open_shards.ids();
        let last_arrivals = open
            .iter()
            .map(|id| (*id, self.span(&stream.shards[id]).last_arrival))
            .collect();
        let change = ReplaceShards {
            stream: name.clone(),
            restore: u64::try_from((self.random)() >> 64).expect("64 bits"),
            random: (self.random)(),
            uids: self.uids(open.len() * ReplaceShards::UIDS_PER_SHARD),
            last_arrivals,
        };
        self.apply(change)
    }

    /// The end of each closed shard of the stream, with its children.
    fn closed_ends(&self, name: &StreamName) -> BTreeMap<ShardUid, ShardEnd> {
        let stream = self.stream(name);
        let mut ends = BTreeMap::<_, ShardEnd>::new();
        // Parents have lower IDs than their children.
        for shard in stream.shards.values() {
            for parent in shard.parents().filter_map(|id| stream.shards.get(&id)) {
                ends.entry(parent.uid)
                    .and_modify(|end| end.children.push(shard.id));
            }
            if shard.status.is_closed() {
                let end = ShardEnd {
                    is_closed: true,
                    epoch: shard.epoch,
                    children: Vec::new(),
                    ..self.span(shard)
                };
                ends.insert(shard.uid, end);
            }
        }
        ends
    }

    /// Gives each shard of an internal stream a new UID, and thus a new log.
    fn renew_logs(&mut self, name: &StreamName) -> Result<Vec<StateReplay>, ChangeError> {
        let mut stream = Stream::clone(&self.stream(name));
        let mut states = Vec::new();
        for shard in stream.shards.clone().values() {
            states.push(StateReplay {
                stream: name.clone(),
                shard: shard.id,
                source: shard.uid,
                span: self.span(shard),
            });
            let renewed = Shard {
                uid: ShardUid::from_bits((self.random)()),
                ..Shard::clone(shard)
            };
            stream.shards.insert(shard.id, Arc::new(renewed));
        }
        self.catalog = self.catalog.with_stream(stream)?;
        Ok(states)
    }
}
