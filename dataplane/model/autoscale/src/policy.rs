//! The autoscaling settings of a stream. All tunable values of the algorithm are here; the other constants are next to
//! their use.

use std::time::Duration;

use anabranch_domain::load_meter::PEAK_WINDOW;
use serde::{Deserialize, Serialize};

/// The autoscaling settings of a stream.
#[derive(Clone, Debug, PartialEq)]
pub struct Policy {
    pub strategy: Strategy,
    pub min_shards: u32,
    pub max_shards: u32,
    /// The minimum number of shards for the stream's warm throughput. Applies in addition to `min_shards`.
    pub warm_shards: u32,
    /// The active time window of the schedule, with the minimum shard count that it sets.
    pub scheduled: Option<ScheduledMinimum>,
    /// The target load of a shard after a change, as a fraction of its limit.
    pub target: f64,
    /// Limits for splits.
    pub scale_up: ScalingRules,
    /// Limits for merges. `stabilization` is how long the load of two adjacent shards must have been low.
    pub scale_down: ScalingRules,
    /// What to do with a key that uses up its shard.
    pub hot_key: HotKeyPolicy,
    /// Older readings are ignored.
    pub fresh_within: Duration,
    /// Pauses the autoscaler.
    pub is_paused: bool,
}

/// The minimum number of shards that applies now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Minimum {
    pub shards: u32,
    /// The window of the schedule that sets the minimum, if any.
    pub window: Option<String>,
}

/// A minimum that a window of the schedule sets for some time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduledMinimum {
    pub name: String,
    pub shards: u32,
}

/// The algorithm that decides on splits and merges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Strategy {
    /// Splits by the load of each shard, at quantiles of the load, within seconds.
    #[default]
    Load,
    /// As AWS's on-demand mode: splits a shard in even halves when it is more than half full, and keeps capacity for
    /// twice the peak of 30 days.
    AwsOnDemand,
}

/// What to do with a key that uses up its shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HotKeyPolicy {
    /// Gives the key its own shard. Reports the key if that is not enough.
    #[default]
    Isolate,
    /// Only reports the key.
    Report,
}

/// The stabilization window and the rates for one direction, as in the `HorizontalPodAutoscaler`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScalingRules {
    /// For how long the load must require a change before it is made.
    pub stabilization: Duration,
    /// Rate limits; an empty list means no limit.
    pub policies: Vec<RatePolicy>,
    /// Which of several rate limits applies.
    pub select: SelectPolicy,
}

/// Allows a change of `value` per `period`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RatePolicy {
    pub unit: RateUnit,
    pub value: u32,
    pub period: Duration,
}

/// The unit of a rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RateUnit {
    Shards,
    /// Percent of the shards at the start of the period.
    Percent,
}

/// Which of several rate limits applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SelectPolicy {
    /// The rate that allows the largest change.
    #[default]
    Max,
    /// The rate that allows the smallest change.
    Min,
    /// Disables scaling in this direction.
    Disabled,
}

impl Policy {
    /// Default stabilization window for merges.
    pub const MERGE_WINDOW: Duration = Duration::from_hours(4);
    /// Default target load of a shard.
    pub const TARGET: f64 = 0.65;

    /// The default policy with these bounds.
    pub fn new(min_shards: u32, max_shards: u32) -> Self {
        Self {
            strategy: Strategy::Load,
            min_shards,
            max_shards,
            warm_shards: 0,
            scheduled: None,
            target: Self::TARGET,
            scale_up: ScalingRules::default(),
            scale_down: ScalingRules {
                stabilization: Self::MERGE_WINDOW,
                ..ScalingRules::default()
            },
            hot_key: HotKeyPolicy::Isolate,
            fresh_within: PEAK_WINDOW,
            is_paused: false,
        }
    }

    /// The minimum number of shards that merges must leave.
    pub fn floor(&self) -> u32 {
        self.min_shards
            .max(self.warm_shards)
            .max(self.scheduled.as_ref().map_or(0, |window| window.shards))
            .clamp(1, self.max_shards.max(1))
    }

    /// The minimum, and where it comes from.
    pub(crate) fn minimum(&self) -> Minimum {
        let others = self.min_shards.max(self.warm_shards);
        let scheduled = self
            .scheduled
            .as_ref()
            .filter(|window| window.shards > others);
        Minimum {
            shards: self.floor(),
            window: scheduled.map(|window| window.name.clone()),
        }
    }

    /// A boundary that returns within this time after its removal counts as flapping.
    pub(crate) fn flap_within(&self) -> Duration {
        Duration::from_hours(1).max(4 * self.scale_down.stabilization)
    }

    /// Flapping extends the stabilization window up to this duration: a day by default.
    pub(crate) fn merge_window_max(&self) -> Duration {
        Duration::from_hours(4).max(6 * self.scale_down.stabilization)
    }

    /// After this time a flapping boundary is treated like any other.
    pub(crate) fn flap_kept(&self) -> Duration {
        6 * self.merge_window_max()
    }

    /// For how long the highest loads of a shard are needed.
    pub(crate) fn loads_kept(&self) -> Duration {
        2 * self.merge_window_max()
    }

    /// A shard above this load over 15 s will soon throttle writes.
    pub fn split_above_fast(&self) -> f64 {
        self.split_above_slow().max(0.95)
    }

    /// A shard above this load over 60 s has too little capacity for a peak.
    pub fn split_above_slow(&self) -> f64 {
        (self.target + 0.15).min(0.97)
    }

    /// Two adjacent shards with a combined load below this can be merged. It is below the target, so that the merged
    /// shard is not split again.
    pub fn merge_below(&self) -> f64 {
        (self.target - 0.05).max(0.05)
    }
}
