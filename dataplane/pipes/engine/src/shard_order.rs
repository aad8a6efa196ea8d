//! Decides when a shard can start: after its parents, whichever workers run them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::shapes::Shard;

use crate::spread::{open_shards, parents};
use crate::stored::StoredPosition;

/// What one worker knows about the shards of a pipe.
#[derive(Debug, Default)]
pub(super) struct ShardOrder {
    /// Those that this worker reads now.
    running: BTreeSet<String>,
    /// Those that any worker has processed to their ends.
    finished: BTreeSet<String>,
}

/// The shards that the pipe reads, and its stored positions.
#[derive(Debug)]
pub(super) struct Survey {
    pub(super) selected: BTreeMap<String, Shard>,
    pub(super) stored: BTreeMap<String, StoredPosition>,
}

impl ShardOrder {
    pub(super) fn start(&mut self, shard: &str) {
        self.running.insert(shard.to_owned());
    }

    pub(super) fn finish(&mut self, shard: &str) {
        self.running.remove(shard);
        self.finished.insert(shard.to_owned());
    }

    pub(super) fn has_started(&self, shard: &str) -> bool {
        self.running.contains(shard) || self.finished.contains(shard)
    }

    /// A parent without a place in the list has expired or is before the start. A worker can still hold records of it.
    pub(super) fn is_ready(&self, shard: &Shard, survey: &Survey) -> bool {
        parents(shard).all(|parent| {
            let is_left = survey.selected.contains_key(parent)
                || self.running.contains(parent)
                || survey.stored.get(parent).is_some_and(|it| !it.is_ended());
            self.finished.contains(parent) || !is_left
        })
    }

    /// Whether `listed` lacks the children of a finished shard, as it can for a moment.
    pub(super) fn is_newer_than(&self, listed: &[Shard]) -> bool {
        let open = open_shards(listed);
        open.iter().any(|shard| self.finished.contains(*shard))
    }
}

/// A list can lack the newest shards for a moment. Those have higher IDs than all that it has.
pub(super) fn has_expired(shard: &str, listed: &[Shard]) -> bool {
    listed.iter().all(|it| it.shard_id != shard) && listed.iter().any(|it| *it.shard_id > *shard)
}
