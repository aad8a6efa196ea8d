//! The autoscaling of one stream, shared by the standalone server and the operator.
//!
//! ```text
//!  readings ─► observe ─► shards to sketch ─► sketches ─► decide ─► Plan ─► ScalingAction
//! ```
//!
//! A caller supplies the measurements, stores the history, commits the change and reports it.

use std::time::Duration;

use anabranch_autoscale::{
    Headroom, History, Overloaded, PersistedHistory, Plan, Policy, Reading, Sketches, StreamLoads,
    WriteLimits, decide, next_merge_at, shards_to_sketch,
};
use anabranch_domain::catalog::{SetShardBoundaries, Shard, Stream};
use anabranch_domain::{ShardId, Timestamp};

use super::loads::stream_loads;

/// The reason of a `Reshard` object has at most this length.
const REASON_BYTES_MAX: usize = 1_024;
/// How often the time of the next merge is computed.
const NEXT_MERGE_INTERVAL: Duration = Duration::from_secs(30);

/// A stream to scale, and its settings.
#[derive(Debug, Clone)]
pub struct ScalingTarget<'a> {
    pub stream: &'a Stream,
    pub policy: Policy,
    /// Limits of one shard.
    pub limits: WriteLimits,
    pub headroom: Headroom,
    /// A process of the stream that throttles puts because it is overloaded.
    pub overloaded: Option<Overloaded>,
    /// Decide, but do not reshard.
    pub is_dry_run: bool,
}

/// The plan for a stream and the action that follows from it.
#[derive(Debug, Clone)]
pub struct ScalingDecision {
    pub plan: Plan,
    pub action: ScalingAction,
    /// Whether the number of shards has changed since the last decision. Rate limits depend on such changes, so the history
    /// is persisted at once.
    pub has_observed_change: bool,
}

#[derive(Debug, Clone)]
pub enum ScalingAction {
    /// The shards fit the load, or the plan is on hold.
    None,
    /// The stream needs this change, but is in dry-run mode.
    DryRun(SetShardBoundaries),
    /// The caller commits this change.
    Reshard(SetShardBoundaries),
}

/// Decides on the shards of one stream, from all measurements so far.
#[derive(Debug, Default)]
pub struct StreamAutoscaler {
    history: History,
    merge_forecast: Option<MergeForecast>,
    /// The number of open shards at the previous decision.
    open_shards: Option<u32>,
}

/// When shards will next be merged if the load stays as it is.
#[derive(Debug, Clone, Copy)]
struct MergeForecast {
    computed_at: Timestamp,
    /// `None` if no merge is expected.
    merge_at: Option<Timestamp>,
}

impl MergeForecast {
    fn is_current(&self, now: Timestamp) -> bool {
        let valid = self.computed_at..self.computed_at.plus(NEXT_MERGE_INTERVAL);
        valid.contains(&now) && self.merge_at.is_none_or(|at| at > now)
    }
}

impl ScalingAction {
    pub fn is_reshard(&self) -> bool {
        matches!(self, Self::Reshard(_))
    }
}

/// The loads of a stream in one round.
#[derive(Debug)]
pub struct Observation {
    loads: StreamLoads,
    /// The shards whose load sketches the decision needs.
    pub shards_to_sketch: Vec<ShardId>,
}

impl StreamAutoscaler {
    /// Continues with the history that an earlier process persisted.
    pub fn resume(persisted: PersistedHistory) -> Self {
        Self {
            history: History::restored(persisted),
            ..Self::default()
        }
    }

    pub fn persisted(&self) -> PersistedHistory {
        self.history.persisted()
    }

    /// Takes a new measurement of the consumers of the stream: the name and lag of each one whose lag is known.
    pub fn observe_lags(
        &mut self,
        lags: impl IntoIterator<Item = (String, Duration)>,
        now: Timestamp,
    ) {
        self.history.observe_lags(lags, now);
    }

    /// Adds the reading of each open shard to the history.
    pub fn observe(
        &mut self,
        target: &ScalingTarget<'_>,
        reading: impl FnMut(&Shard) -> Option<Reading>,
        now: Timestamp,
    ) -> Observation {
        let loads = stream_loads(target.stream, target.limits, target.headroom, now, reading);
        self.history.observe(&target.policy, &loads, now);
        Observation {
            shards_to_sketch: shards_to_sketch(&target.policy, &loads, &self.history, now),
            loads,
        }
    }

    /// Decides on an observation. The headroom of `target` may have changed since. A shard without a sketch is split
    /// evenly.
    pub fn decide(
        &mut self,
        target: &ScalingTarget<'_>,
        observation: Observation,
        sketches: &Sketches,
        now: Timestamp,
    ) -> ScalingDecision {
        let stream = target.stream;
        let policy = &target.policy;
        let loads = StreamLoads {
            headroom: target.headroom,
            ..observation.loads
        };
        let mut plan = decide(policy, &loads, sketches, &self.history, now);
        if let Some(what) = &target.overloaded {
            plan = plan.while_overloaded(what.clone());
        }
        self.merge_forecast = match self.merge_forecast {
            _ if !plan.is_empty() || plan.hold.is_some() => None,
            Some(forecast) if forecast.is_current(now) => Some(forecast),
            _ => Some(MergeForecast {
                computed_at: now,
                merge_at: next_merge_at(policy, &loads, &self.history, now),
            }),
        };
        plan.next_merge_at = self.merge_forecast.and_then(|it| it.merge_at);
        let action = if plan.is_empty() {
            ScalingAction::None
        } else if target.is_dry_run {
            ScalingAction::DryRun(change(stream, &plan))
        } else {
            ScalingAction::Reshard(change(stream, &plan))
        };
        let before = self.open_shards.replace(plan.open_shards);
        ScalingDecision {
            has_observed_change: before.is_some_and(|it| it != plan.open_shards),
            plan,
            action,
        }
    }
}

/// The catalog refuses the change if the stream has been changed since the decision. The next round decides again.
fn change(stream: &Stream, plan: &Plan) -> SetShardBoundaries {
    SetShardBoundaries {
        stream: stream.name.clone(),
        added: plan.added_boundaries(),
        removed: plan.removed_boundaries(),
        decided_on: Some(stream.epoch),
        reason: plan.reason(REASON_BYTES_MAX),
    }
}

/// When to persist histories: after each decision to change shards, and otherwise once per interval.
#[derive(Debug)]
pub struct PersistSchedule {
    interval: Duration,
    persisted_at: Timestamp,
}

impl PersistSchedule {
    /// The first interval starts `now`.
    pub fn new(interval: Duration, now: Timestamp) -> Self {
        Self {
            interval,
            persisted_at: now,
        }
    }

    /// Returns whether to persist now. If so, the next interval starts.
    pub fn should_persist(&mut self, has_change: bool, now: Timestamp) -> bool {
        let is_due = has_change || now.saturating_since(self.persisted_at) >= self.interval;
        if is_due {
            self.persisted_at = now;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histories_are_persisted_after_changes_and_once_per_interval() {
        let start = Timestamp::from_secs(1_700_000_000);
        let after = |secs| start.plus(Duration::from_secs(secs));
        let mut schedule = PersistSchedule::new(Duration::from_mins(1), start);
        for (secs, has_change, expected) in [
            (59, false, false),
            (60, false, true),
            (70, true, true),
            (129, false, false),
            (130, false, true),
        ] {
            let should_persist = schedule.should_persist(has_change, after(secs));
            assert_eq!(should_persist, expected, "after {secs} s");
        }
    }
}
