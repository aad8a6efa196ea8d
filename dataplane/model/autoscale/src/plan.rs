//! Defines the autoscaler's output: the splits, merges and boundary moves to perform now, with the measurements behind them.

use std::collections::BTreeSet;

use anabranch_domain::{HashKey, PodName, ShardId, Timestamp};

use crate::loads::{ShardLoad, count};
use crate::policy::Minimum;

/// The result of one autoscaling decision: the shard changes to make now, or the reason for making none.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    pub splits: Vec<Split>,
    pub merges: Vec<Merge>,
    pub moves: Vec<Move>,
    /// The current number of open shards.
    pub open_shards: u32,
    /// The number of shards that the stream would get if there were no limits.
    pub desired_shards: u32,
    /// The offered load without retries, in shards.
    pub load: f64,
    /// The throttled fraction of the load.
    pub refused_share: f64,
    /// The number of shards whose load is unknown.
    pub unmeasured: usize,
    /// Why the plan is empty, if the reason is not the load.
    pub hold: Option<Hold>,
    /// The limit that reduced the plan.
    pub limited_by: Option<Limit>,
    /// Hot keys, for which splits do not help.
    pub hot_keys: Vec<HotKey>,
    /// When the next merge is due if the load does not change. The caller sets it, from [`crate::next_merge_at`].
    pub next_merge_at: Option<Timestamp>,
}

/// A shard to split.
#[derive(Clone, Debug, PartialEq)]
pub struct Split {
    pub shard: ShardId,
    /// The first hash keys of all parts but the first, in ascending order.
    pub at: Vec<HashKey>,
    pub why: SplitReason,
}

/// Why a shard is split.
#[derive(Clone, Debug, PartialEq)]
pub enum SplitReason {
    /// The load is too high.
    Load {
        /// Over 15 s, as a fraction of the shard's limit.
        fast: f64,
        /// Over 60 s.
        slow: f64,
        /// The load to plan for.
        demand: f64,
        /// The throttled fraction of the offered load.
        refused_share: f64,
        /// Whether the split points come from a load sketch.
        is_by_sketch: bool,
    },
    /// The mean load fits, but its peaks are throttled.
    Bursts {
        peak: f64,
        /// The mean over 60 s.
        slow: f64,
    },
    /// A consumer is falling behind.
    Consumer {
        /// The consumer's speed: how many seconds of the shard's records it reads per second.
        pace: f64,
        /// The load of all polling consumers, as a fraction of the read limit.
        read: f64,
    },
    /// The minimum shard count needs the split: the shard is wider than its even share, or the stream has too few shards.
    Floor(Minimum),
}

/// Moves the boundaries between adjacent shards.
#[derive(Clone, Debug, PartialEq)]
pub struct Move {
    /// In the order of their hash keys.
    pub shards: Vec<ShardId>,
    /// Boundaries, in ascending order.
    pub added: Vec<HashKey>,
    pub removed: Vec<HashKey>,
    pub why: MoveReason,
}

/// Why boundaries move.
#[derive(Clone, Debug, PartialEq)]
pub enum MoveReason {
    /// A shard throttles beside others with less load, and the stream may not grow.
    Uneven { highest: f64, mean: f64 },
    /// The minimum needs shards of equal width.
    Floor(Minimum),
}

/// Adjacent shards to merge.
#[derive(Clone, Debug, PartialEq)]
pub struct Merge {
    /// Two or more, in the order of their hash keys.
    pub shards: Vec<ShardId>,
    /// The first hash keys of all shards but the first.
    pub at: Vec<HashKey>,
    pub why: MergeReason,
}

/// Why shards are merged.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum MergeReason {
    /// Their combined load has been low for a long time.
    Idle {
        /// The sum of their highest means, as a fraction of one shard's limit.
        sum: f64,
        /// The sum of their highest peaks.
        peak: f64,
        /// For how long the load has been low, in seconds.
        quiet_secs: u64,
    },
    /// Another shard throttles, and the stream may not grow.
    MakeRoom { sum: f64 },
    /// There are more shards than the maximum.
    AboveMaximum { maximum: u32 },
}

/// Why nothing is done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hold {
    /// An annotation pauses the autoscaler.
    Paused,
    /// A reshard is running.
    Resharding,
    /// The shards have no write limit, so their utilization is unknown.
    NoLimits,
    /// The load of some shards is unknown, and the others need no change.
    Unmeasured,
    /// Merges are due, but the lag of a consumer grows. Its name is known if it stores its position.
    LagGrows(Option<String>),
    /// A server or shard pod throttles puts because it is overloaded, independently of the shard limits.
    Overloaded(Overloaded),
}

/// The process that throttles puts because it is overloaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Overloaded {
    /// The single server. More shards would share the same machine.
    Server,
    /// One of the stream's shard pods. New shards can go to other pods.
    Pod(PodName),
}

/// A limit that reduces a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    MaxShards(u32),
    /// The scale-up rate of the policy.
    ScaleUpRate,
    /// The server's limit on the shards of a stream.
    Stream,
    /// The server's limit on the shards of all streams.
    Account,
    /// The pods of the pool are full.
    Pool,
    /// The single server is overloaded.
    Server,
    /// A consumer is falling behind, and a split has not helped it, or its records have one key.
    Consumer,
}

/// A partition key with more load than one shard can take.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct HotKey {
    pub shard: ShardId,
    /// The hash of the key; `None` if the key is unknown.
    pub key: Option<HashKey>,
    /// The load of the key, as a fraction of the shard's limit.
    pub load: f64,
    /// The key's fraction of the shard's load.
    pub share: f64,
}

impl Plan {
    pub(crate) fn held(self, hold: Hold) -> Self {
        Self {
            hold: Some(hold),
            ..self
        }
    }

    /// The shards that the plan replaces.
    pub(crate) fn changed_shards(&self) -> BTreeSet<ShardId> {
        let merged = self.merges.iter().flat_map(|merge| &merge.shards);
        let moved = self.moves.iter().flat_map(|moved| &moved.shards);
        let split = self.splits.iter().map(|split| &split.shard);
        split.chain(merged).chain(moved).copied().collect()
    }

    pub fn is_empty(&self) -> bool {
        self.splits.is_empty() && self.merges.is_empty() && self.moves.is_empty()
    }

    /// The number of open shards after the plan.
    pub fn shards_after(&self) -> u32 {
        let more = count(self.added_boundaries().len());
        let fewer = count(self.removed_boundaries().len());
        self.open_shards.saturating_add(more).saturating_sub(fewer)
    }

    /// The first hash keys of new shards, in ascending order.
    pub fn added_boundaries(&self) -> Vec<HashKey> {
        let mut added: Vec<_> = self
            .splits
            .iter()
            .flat_map(|split| split.at.clone())
            .collect();
        added.extend(self.moves.iter().flat_map(|moved| &moved.added));
        added.sort_unstable();
        added
    }

    /// The first hash keys of shards to merge into their predecessors, in ascending order.
    pub fn removed_boundaries(&self) -> Vec<HashKey> {
        let mut removed: Vec<_> = self
            .merges
            .iter()
            .flat_map(|merge| merge.at.clone())
            .collect();
        removed.extend(self.moves.iter().flat_map(|moved| &moved.removed));
        removed.sort_unstable();
        removed
    }
}

impl Merge {
    /// How many shards the merge removes.
    pub fn loss(&self) -> u32 {
        count(self.at.len())
    }
}

impl Move {
    /// Gives adjacent `shards` the ascending `boundaries` between them.
    pub(crate) fn to(shards: &[&ShardLoad], boundaries: &[HashKey], why: MoveReason) -> Self {
        let before: Vec<_> = shards
            .iter()
            .skip(1)
            .map(|shard| shard.range.start())
            .collect();
        let without = |all: &[HashKey], others: &[HashKey]| {
            let keys = all.iter().filter(|key| others.binary_search(key).is_err());
            keys.copied().collect()
        };
        Self {
            shards: shards.iter().map(|shard| shard.id).collect(),
            added: without(boundaries, &before),
            removed: without(&before, boundaries),
            why,
        }
    }

    /// How many shards the move removes.
    pub(crate) fn loss(&self) -> u32 {
        count(self.removed.len().saturating_sub(self.added.len()))
    }
}
