//! A plan: what to do now, with the reasons as numbers and as text for operators.

use std::fmt;

use super::history::History;
use super::loads::StreamLoads;
use crate::{HashKey, HashKeyRange, ShardId, Timestamp};

/// What to do now.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    pub splits: Vec<Split>,
    pub merges: Vec<Merge>,
    /// The current number of open shards.
    pub open_shards: u32,
    /// The number of shards without any limits.
    pub desired_shards: u32,
    /// The offered load, in shards.
    pub load: f64,
    /// The refused fraction of the load.
    pub refused_share: f64,
    /// The number of shards without a recent reading.
    pub unmeasured: usize,
    /// Why the plan is empty, if the reason is not the load.
    pub hold: Option<Hold>,
    /// The limit that reduced the plan.
    pub limited_by: Option<Limit>,
    /// Hot keys, for which splits do not help.
    pub hot_keys: Vec<HotKey>,
    /// When the next merge is possible, if the load does not change.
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
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SplitReason {
    /// The load is too high.
    Load {
        /// Over 15 s, as a fraction of the shard's limit.
        fast: f64,
        /// Over 60 s.
        slow: f64,
        /// The load to plan for.
        demand: f64,
        /// The refused fraction of the offered load.
        refused_share: f64,
        /// Whether the split points come from a load sketch.
        is_by_sketch: bool,
    },
    /// There are fewer shards than the minimum.
    Floor { floor: u32 },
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
        /// The combined load, as a fraction of one shard's limit.
        sum: f64,
        /// For how long the load has been low, in seconds.
        quiet_secs: u64,
    },
    /// There are more shards than the maximum.
    AboveMaximum { maximum: u32 },
}

/// Why nothing is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    /// An annotation pauses the autoscaler.
    Paused,
    /// A reshard is running.
    Resharding,
    /// The shards have no write limit, so their utilization is unknown.
    NoLimits,
    /// Some shards have no recent reading, and the others need no change.
    Unmeasured,
}

/// A limit that reduces a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    MaxShards(u32),
    /// The scale-up rate of the policy.
    ScaleUpRate,
    /// The pods have capacity for this many more shards.
    Capacity(u32),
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
    pub(super) fn empty(loads: &StreamLoads, history: &History) -> Self {
        let (load, refused_share) = history.totals();
        Self {
            splits: Vec::new(),
            merges: Vec::new(),
            open_shards: loads.open_shards(),
            desired_shards: loads.open_shards(),
            load,
            refused_share,
            unmeasured: 0,
            hold: None,
            limited_by: None,
            hot_keys: Vec::new(),
            next_merge_at: None,
        }
    }

    pub(super) fn held(self, hold: Hold) -> Self {
        Self {
            hold: Some(hold),
            ..self
        }
    }

    pub(super) fn add_wanted_shards(&mut self, more: u32) {
        self.desired_shards = self.desired_shards.saturating_add(more);
    }

    pub fn is_empty(&self) -> bool {
        self.splits.is_empty() && self.merges.is_empty()
    }

    /// The number of open shards after the plan.
    pub fn shards_after(&self) -> u32 {
        let more: u32 = self.splits.iter().map(Split::gain).sum();
        let fewer: u32 = self.merges.iter().map(Merge::loss).sum();
        self.open_shards.saturating_add(more).saturating_sub(fewer)
    }

    /// The number of shards that the plan creates, including intermediate ones.
    pub fn new_shards(&self) -> u32 {
        let cut: u32 = self.splits.iter().map(Split::new_shards).sum();
        let merged: u32 = self.merges.iter().map(Merge::loss).sum();
        cut.saturating_add(merged)
    }

    /// The first hash keys of new shards, in ascending order.
    pub fn added_boundaries(&self) -> Vec<HashKey> {
        let mut added: Vec<_> = self.splits.iter().flat_map(|it| it.at.clone()).collect();
        added.sort_unstable();
        added
    }

    /// The first hash keys of shards to merge into their predecessors, in ascending order.
    pub fn removed_boundaries(&self) -> Vec<HashKey> {
        let mut removed: Vec<_> = self.merges.iter().flat_map(|it| it.at.clone()).collect();
        removed.sort_unstable();
        removed
    }

    /// The reason as one word, for `Reshard.spec.trigger`.
    fn trigger(&self) -> &'static str {
        let splits_load = |split: &Split| matches!(split.why, SplitReason::Load { .. });
        let merges_idle = |merge: &Merge| matches!(merge.why, MergeReason::Idle { .. });
        match (
            self.splits.iter().any(splits_load),
            self.merges.iter().any(merges_idle),
        ) {
            (true, true) => "WriteLoadUneven",
            (true, false) => "WriteLoadHigh",
            (false, true) => "WriteLoadLow",
            (false, false) => "ShardCountOutOfRange",
        }
    }

    /// The reason: one word, followed by details. At most `length` bytes.
    pub fn reason(&self, length: usize) -> String {
        let what = format!(
            "{} to {} shards (write load of {:.2} shards, {:.1} % throttled)",
            self.open_shards,
            self.shards_after(),
            self.load,
            self.refused_share * 100.0
        );
        let splits = self.splits.iter().map(ToString::to_string);
        let merges = self.merges.iter().map(ToString::to_string);
        let mut text = format!("{}: {what}", self.trigger());
        let mut left_out = 0;
        for sentence in splits.chain(merges) {
            // Leaves space for the final count.
            if text.len() + sentence.len() + 32 <= length {
                text = format!("{text}; {sentence}");
            } else {
                left_out += 1;
            }
        }
        if left_out > 0 {
            text = format!("{text}; and {left_out} more");
        }
        text
    }
}

impl Split {
    /// How many shards the split adds.
    pub fn gain(&self) -> u32 {
        u32::try_from(self.at.len()).unwrap_or(u32::MAX)
    }

    /// How many shards the split creates, including intermediate ones: each step splits one shard in two.
    pub fn new_shards(&self) -> u32 {
        self.gain().saturating_mul(2)
    }

    /// The parts of `range`, which must be the range of the shard.
    pub fn parts(&self, range: HashKeyRange) -> Option<Vec<HashKeyRange>> {
        super::history::parts(range, &self.at)
    }
}

impl Merge {
    /// How many shards the merge removes.
    pub fn loss(&self) -> u32 {
        u32::try_from(self.at.len()).unwrap_or(u32::MAX)
    }
}

impl fmt::Display for Split {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.at.len() + 1;
        match self.why {
            SplitReason::Load {
                fast,
                slow,
                demand,
                refused_share,
                is_by_sketch,
            } => {
                write!(
                    f,
                    "{} split into {parts} ({}): load {fast:.2} of its limit over 15 s, {slow:.2} over 60 s, {:.0} % throttled, \
                     {demand:.2} expected",
                    self.shard,
                    if is_by_sketch {
                        "by load"
                    } else {
                        "evenly, because the load of its keys is unknown"
                    },
                    refused_share * 100.0,
                )
            }
            SplitReason::Floor { floor } => {
                write!(
                    f,
                    "{} split into {parts}: the minimum is {floor} shards",
                    self.shard
                )
            }
        }
    }
}

impl fmt::Display for Merge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, shard) in self.shards.iter().enumerate() {
            write!(f, "{}{shard}", if place == 0 { "" } else { " and " })?;
        }
        f.write_str(" merged: ")?;
        match self.why {
            MergeReason::Idle { sum, quiet_secs } => {
                write!(
                    f,
                    "together {sum:.2} of the limit of one shard, low for {quiet_secs} s"
                )
            }
            MergeReason::AboveMaximum { maximum } => write!(f, "the maximum is {maximum} shards"),
        }
    }
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Paused => "paused by the annotation anabranch.dev/autoscaling-paused",
            Self::Resharding => "another reshard is in progress",
            Self::NoLimits => "the shards have no write limit, so their utilization is unknown",
            Self::Unmeasured => {
                "some shards have no recent metrics, and shards are not merged without them"
            }
        })
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MaxShards(maximum) => {
                write!(
                    f,
                    "maxShards is {maximum}: increase it to allow more shards"
                )
            }
            Self::ScaleUpRate => {
                f.write_str("behavior.scaleUp allows no more splits at the moment")
            }
            Self::Capacity(capacity) => write!(
                f,
                "the pods of the pool have capacity for {capacity} more shards (split shards count until their records expire): \
                 increase maxReplicas or shardsPerPod of the ShardPool, or add nodes"
            ),
        }
    }
}

impl fmt::Display for HotKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let load = self.load;
        match self.key {
            Some(key) => write!(
                f,
                "the partition key with hash {key} has a load of {load:.2} of the limit of a shard ({:.0} % of the load of {}): \
                 splitting does not help, so spread its records over several partition keys",
                self.share * 100.0,
                self.shard
            ),
            None => write!(
                f,
                "{} has a load of {load:.2} of its limit, and its hash key range cannot be split further: spread its records over \
                 more partition keys",
                self.shard
            ),
        }
    }
}
