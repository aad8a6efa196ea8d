//! The inputs of a decision, and the questions that several of its steps ask about them.

use std::collections::BTreeMap;

use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::{ShardId, Timestamp};

use crate::history::History;
use crate::loads::{ShardLoad, StreamLoads};
use crate::policy::{Policy, SelectPolicy};
use crate::shard_history::ShardHistory;

/// The available load sketches, for the shards that [`shards_to_sketch`](crate::shards_to_sketch) requested.
pub type Sketches = BTreeMap<ShardId, LoadSketch>;

/// The inputs of a decision.
#[derive(Clone, Copy)]
pub(crate) struct Inputs<'a> {
    pub(crate) policy: &'a Policy,
    pub(crate) loads: &'a StreamLoads,
    pub(crate) history: &'a History,
    pub(crate) now: Timestamp,
}

impl<'a> Inputs<'a> {
    /// The history of a shard with a recent reading.
    pub(crate) fn measured(&self, shard: &ShardLoad) -> Option<&'a ShardHistory> {
        self.history.measured(self.policy, shard.id, self.now)
    }

    /// The number of shards whose load is unknown now. The load of a new shard is unknown until its first reading.
    pub(crate) fn unmeasured(&self) -> usize {
        let is_recent = |at| self.now.saturating_since(at) <= self.policy.fresh_within;
        let is_known = |shard: &&ShardLoad| {
            if self.loads.is_resharding {
                // The history has no new shards yet, and a long reshard always has some without a first reading.
                is_recent(
                    shard
                        .reading
                        .map_or(shard.opened_at, |reading| reading.at()),
                )
            } else {
                shard.reading.is_some() && self.measured(shard).is_some()
            }
        };
        self.loads.shards.len() - self.loads.shards.iter().filter(is_known).count()
    }

    /// Whether the policy allows merges, and the load of every shard is known.
    pub(crate) fn may_remove_boundaries(&self) -> bool {
        self.policy.scale_down.select != SelectPolicy::Disabled
            && !self.loads.limits.are_none()
            && self.unmeasured() == 0
    }

    /// Whether a consumer is falling behind in any shard with a recent reading.
    pub(crate) fn has_slow_consumer(&self) -> bool {
        self.loads
            .shards
            .iter()
            .filter_map(|shard| self.measured(shard))
            .any(|history| history.read_capacity().is_some())
    }
}
