//! Decides when a shard can start: after its parents, whichever workers run them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::shapes::Shard;

use crate::model::spread::{open_shards, parents};
use crate::state::stored::StoredPosition;

/// What one worker knows about the shards of a pipe.
#[derive(Debug, Default)]
pub(crate) struct ShardOrder {
    /// The shards that this worker reads now.
    running: BTreeSet<String>,
    /// The shards that any worker has processed to their ends.
    finished: BTreeSet<String>,
}

/// The shards that the pipe reads, and its stored positions.
#[derive(Debug)]
pub(crate) struct KnownShards {
    pub(crate) selected: BTreeMap<String, Shard>,
    pub(crate) stored: BTreeMap<String, StoredPosition>,
}

impl ShardOrder {
    pub(crate) fn start(&mut self, shard: &str) {
        self.running.insert(shard.to_owned());
    }

    pub(crate) fn finish(&mut self, shard: &str) {
        self.running.remove(shard);
        self.finished.insert(shard.to_owned());
    }

    pub(crate) fn has_started(&self, shard: &str) -> bool {
        self.running.contains(shard) || self.finished.contains(shard)
    }

    /// Whether all parents of a shard are finished. A parent that is not listed has expired or is before the start, but a worker can
    /// still hold records of it.
    pub(crate) fn is_ready(&self, shard: &Shard, known: &KnownShards) -> bool {
        parents(shard).all(|parent| {
            let is_left = known.selected.contains_key(parent)
                || self.running.contains(parent)
                || known
                    .stored
                    .get(parent)
                    .is_some_and(|position| !position.is_ended());
            self.finished.contains(parent) || !is_left
        })
    }

    /// Whether `listed` lacks the children of a finished shard, as it can for a moment.
    pub(crate) fn is_newer_than(&self, listed: &[Shard]) -> bool {
        let open = open_shards(listed);
        open.iter().any(|shard| self.finished.contains(*shard))
    }
}

/// Whether a shard is gone. A list can also lack the newest shards for a moment, but those have higher IDs than all listed ones.
pub(crate) fn has_expired(shard: &str, listed: &[Shard]) -> bool {
    listed.iter().all(|other| other.shard_id != shard)
        && listed.iter().any(|other| *other.shard_id > *shard)
}
