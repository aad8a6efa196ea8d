//! Builds the history of a stream from its observed loads and lags. The autoscaler's own decisions are not an input.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use anabranch_domain::load_meter::RATE_WINDOW;
use anabranch_domain::{HashKey, HashKeyRange, ShardId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::averages::weight;
use crate::consumers::Consumers;
use crate::loads::{ShardLoad, StreamLoads, count};
use crate::policy::Policy;
use crate::shard_history::ShardHistory;

/// Maximum number of stored merges and count changes.
pub(crate) const STORED_EVENTS_MAX: usize = 64;
/// The longest period of a rate, as in the `HorizontalPodAutoscaler`.
const RATE_PERIOD_MAX: Duration = Duration::from_mins(30);
/// AWS's on-demand mode considers the daily peaks of this many days.
const PEAK_DAYS: u64 = 30;
/// A new peak must exceed the day's peak by one part in this many.
const PEAK_STEP: u64 = 50;
/// The time over which the throttled share of the stream is averaged.
const THROTTLING_WINDOW: Duration = Duration::from_mins(5);

/// The observed history of one stream.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    /// The open shards. During a reshard, these are the shards from before it.
    shards: BTreeMap<ShardId, ShardHistory>,
    pub(crate) consumers: Consumers,
    pub(crate) boundaries: BTreeMap<HashKey, Boundary>,
    pub(crate) merges: VecDeque<PastMerge>,
    pub(crate) changes: VecDeque<CountChange>,
    pub(crate) peaks: VecDeque<DailyPeak>,
    /// Recent throttled and offered writes of the stream, in seconds of a shard's limit.
    throttled: f64,
    offered: f64,
    /// The minimum shard count at the last observation.
    floor: Option<u32>,
    /// When the minimum last grew. A scheduled window at the first observation counts too.
    pub(crate) floor_raised_at: Option<Timestamp>,
    /// The time of the last observation. `None` before the first one, which does not count as a change.
    observed_at: Option<Timestamp>,
}

/// A boundary between two shards: the first hash key of the right one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Boundary {
    /// When the boundary was first observed.
    pub(crate) made_at: Timestamp,
    /// Multiplies the stabilization window: 1, 2, 4, … It doubles each time a split undoes a recent merge at this boundary.
    pub(crate) stabilization: u32,
}

/// Shards that were merged.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct PastMerge {
    range: HashKeyRange,
    at: Timestamp,
    /// The [`Boundary::stabilization`] of the removed boundary.
    #[serde(rename = "patience")]
    stabilization: u32,
}

/// A change of the number of shards.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct CountChange {
    at: Timestamp,
    added: u32,
    removed: u32,
}

/// The peak load of one day.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DailyPeak {
    /// Days since 1970-01-01.
    day: u64,
    /// In hundredths of a shard.
    load_hundredths: u64,
}

/// How many shards were added and removed within some time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ChangedShards {
    pub(crate) added: u32,
    pub(crate) removed: u32,
}

impl History {
    /// Records the loads at `now`. Repeating a call changes nothing.
    pub fn observe(&mut self, policy: &Policy, loads: &StreamLoads, now: Timestamp) {
        // Resets all but the daily peaks if the clock went back. Otherwise future timestamps would delay splits and merges.
        if self
            .observed_at
            .is_some_and(|at| at > now.plus(RATE_WINDOW))
        {
            *self = Self {
                peaks: std::mem::take(&mut self.peaks),
                ..Self::default()
            };
        }

        if !loads.is_resharding {
            self.observe_shards(loads, now);
        }
        self.observe_readings(policy, loads, now);
        self.observe_boundaries(policy, loads, now);
        self.observe_peak(policy, now);

        let is_raised = |before| policy.floor() > before;
        if self.floor.map_or(policy.scheduled.is_some(), is_raised) {
            self.floor_raised_at = Some(now);
        }
        self.floor = Some(policy.floor());
        self.observed_at = Some(now);
    }

    /// Records the lag of each consumer whose lag is known.
    pub fn observe_lags(
        &mut self,
        lags: impl IntoIterator<Item = (String, Duration)>,
        now: Timestamp,
    ) {
        self.consumers.observe_lags(lags, now);
    }

    /// Replaces the histories of closed shards by those of their children.
    fn observe_shards(&mut self, loads: &StreamLoads, now: Timestamp) {
        let new: Vec<_> = loads
            .shards
            .iter()
            .filter(|shard| !self.shards.contains_key(&shard.id))
            .collect();
        if new.is_empty() {
            return;
        }

        let open: BTreeSet<_> = loads.shards.iter().map(|shard| shard.id).collect();
        let mut closed: Vec<_> = self
            .shards
            .extract_if(.., |id, _| !open.contains(id))
            .map(|(_, history)| history)
            .collect();
        closed.sort_by_key(|old| old.range.start());

        for shard in &new {
            // The parents are the closed shards that overlap the new shard.
            let first = closed.partition_point(|old| old.range.end() < shard.range.start());
            let after = closed.partition_point(|old| old.range.start() <= shard.range.end());
            let parents: Vec<_> = closed[first..after].iter().collect();
            let children = parents.first().map_or(0, |parent| {
                new.partition_point(|child| child.range.start() <= parent.range.end())
                    - new.partition_point(|child| child.range.end() < parent.range.start())
            });
            let history = ShardHistory::new(shard, &parents, count(children));
            if let Some(capacity) = history.parent_read_capacity {
                self.consumers.observe_split(capacity, now);
            }
            self.shards.insert(shard.id, history);
        }
        // The throttling so far was that of the old shards, and must not cause splits of the new ones.
        self.throttled = 0.0;
    }

    /// Adds the newest reading of each shard to its history, and to the throttled share of the stream.
    fn observe_readings(&mut self, policy: &Policy, loads: &StreamLoads, now: Timestamp) {
        let passed = now.saturating_since(self.observed_at.unwrap_or(now));
        let decay = 1.0 - weight(passed, THROTTLING_WINDOW);
        self.throttled *= decay;
        self.offered *= decay;

        for shard in &loads.shards {
            // A reading from before the shard was opened says nothing about it. A reading from the future is accepted,
            // because clocks differ.
            let reading = shard
                .reading
                .filter(|reading| reading.at() > shard.opened_at);
            let Some((reading, history)) = reading.zip(self.shards.get_mut(&shard.id)) else {
                continue;
            };
            let since_last_reading = history.observe(policy, reading, now);
            // A hot key is throttled all the time, which says nothing about the bursts of other shards.
            let is_counted = history.is_settled(reading.at()) && history.averages.slow <= 1.0;
            if let Some(passed) = since_last_reading.filter(|_| is_counted) {
                let report = reading.report();
                let secs = passed.min(THROTTLING_WINDOW).as_secs_f64();
                self.throttled += report.throttled * secs;
                self.offered += (report.accepted + report.throttled) * secs;
            }
        }

        let measured = self
            .shards
            .values()
            .filter(|shard| is_fresh(policy, shard, now));
        self.consumers.observe(measured, now);
    }

    /// Detects merges from missing boundaries and splits from new ones, regardless of what caused them. The first
    /// observation only records the boundaries.
    fn observe_boundaries(&mut self, policy: &Policy, loads: &StreamLoads, now: Timestamp) {
        let current = || loads.shards.iter().skip(1).map(|shard| shard.range.start());
        if !current().eq(self.boundaries.keys().copied()) {
            self.replace_boundaries(policy, loads, current().collect(), now);
        }
        self.merges
            .retain(|merge| now.saturating_since(merge.at) <= policy.flap_within());
        self.changes
            .retain(|change| now.saturating_since(change.at) <= RATE_PERIOD_MAX);
    }

    /// Replaces the known boundaries by the `current` ones, and records the merges and the change of the shard count.
    fn replace_boundaries(
        &mut self,
        policy: &Policy,
        loads: &StreamLoads,
        current: BTreeSet<HashKey>,
        now: Timestamp,
    ) {
        let removed: Vec<_> = self
            .boundaries
            .extract_if(.., |key, _| !current.contains(key))
            .collect();
        for (key, boundary) in &removed {
            let index = loads
                .shards
                .partition_point(|shard| shard.range.end() < *key);
            self.merges
                .extend(loads.shards.get(index).map(|shard| PastMerge {
                    range: shard.range,
                    at: now,
                    stabilization: boundary.stabilization_at(policy, now),
                }));
        }
        // A merge of more than two shards has removed several boundaries.
        let mut merges = Vec::from(std::mem::take(&mut self.merges));
        merges.dedup();
        self.merges = merges.into();
        keep_newest(&mut self.merges);

        let added = count(current.len() - self.boundaries.len());
        for key in current {
            let boundary = Boundary {
                made_at: now,
                stabilization: self.stabilization_of_new(policy, key, now),
            };
            self.boundaries.entry(key).or_insert(boundary);
        }

        if self.observed_at.is_some() {
            self.changes.push_back(CountChange {
                at: now,
                added,
                removed: count(removed.len()),
            });
            keep_newest(&mut self.changes);
        }
    }

    /// The [`Boundary::stabilization`] of a new boundary: twice that of a recent merge that it undoes, and otherwise 1.
    fn stabilization_of_new(&self, policy: &Policy, key: HashKey, now: Timestamp) -> u32 {
        // A boundary that is added in the reshard that removes another has moved, not returned.
        let undone = self.merges.iter().filter(|merge| {
            merge.range.contains(key)
                && merge.at < now
                && now.saturating_since(merge.at) <= policy.flap_within()
        });
        undone
            .map(|merge| merge.stabilization.saturating_mul(2))
            .max()
            .unwrap_or(1)
    }

    /// Raises the peak of the current day to the stream's load, and drops the peaks that are too old.
    fn observe_peak(&mut self, policy: &Policy, now: Timestamp) {
        let measured = self
            .shards
            .values()
            .filter(|shard| is_fresh(policy, shard, now));
        let load: f64 = measured.map(|shard| shard.averages.slow).sum();
        let day = now.as_secs() / 86_400;
        #[allow(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "a sum of loads is not negative, and `as` keeps what is too large at the greatest"
        )]
        let load_hundredths = (load * 100.0).ceil() as u64;
        match self.peaks.back_mut() {
            // Peaks increase in steps, so that the stored history does not change with every reading of a rising load.
            Some(peak) if peak.day == day => {
                let step = peak.load_hundredths / PEAK_STEP;
                if load_hundredths > peak.load_hundredths + step {
                    peak.load_hundredths = load_hundredths;
                }
            }
            _ => self.peaks.push_back(DailyPeak {
                day,
                load_hundredths,
            }),
        }
        self.peaks
            .retain(|peak| day.saturating_sub(peak.day) < PEAK_DAYS);
    }

    /// The history of a shard with a recent reading.
    pub(crate) fn measured(
        &self,
        policy: &Policy,
        shard: ShardId,
        now: Timestamp,
    ) -> Option<&ShardHistory> {
        self.shards
            .get(&shard)
            .filter(|history| is_fresh(policy, history, now))
    }

    /// The load of the whole stream, in shards.
    pub(crate) fn total_load(&self) -> f64 {
        self.sum_over_shards(|shard| shard.averages.fast)
    }

    /// The throttled fraction of the writes in the newest readings.
    pub(crate) fn newest_throttled_share(&self) -> f64 {
        let throttled = self.sum_over_shards(|shard| shard.report().throttled);
        let accepted = self.sum_over_shards(|shard| shard.report().accepted);
        share(throttled, throttled + accepted)
    }

    fn sum_over_shards(&self, value_of: fn(&ShardHistory) -> f64) -> f64 {
        // The sum of an empty iterator is -0.0, which would be visible in statuses.
        self.shards.values().map(value_of).sum::<f64>() + 0.0
    }

    /// The throttled fraction of the last minutes, since the last reshard.
    pub(crate) fn throttled_share(&self) -> f64 {
        share(self.throttled, self.offered)
    }

    /// The peak load of the last 30 days, in shards.
    pub(crate) fn peak(&self) -> f64 {
        let greatest = self.peaks.iter().map(|peak| peak.load_hundredths).max();
        #[allow(clippy::cast_precision_loss, reason = "fewer shards than 2^53")]
        let hundredths = greatest.unwrap_or(0) as f64;
        hundredths / 100.0
    }

    /// The stabilization window for merges of a shard: the longer one of its two boundaries.
    pub(crate) fn merge_window(
        &self,
        policy: &Policy,
        shard: &ShardLoad,
        now: Timestamp,
    ) -> Duration {
        let window = policy.scale_down.stabilization;
        let keys = [Some(shard.range.start()), shard.range.end().successor()];
        let boundaries = keys
            .into_iter()
            .filter_map(|key| self.boundaries.get(&key?));
        let factor = boundaries
            .map(|boundary| boundary.stabilization_at(policy, now))
            .max();
        window
            .saturating_mul(factor.unwrap_or(1))
            .min(policy.merge_window_max())
    }

    /// The number of shards added and removed in the last `period`.
    pub(crate) fn changed_within(&self, period: Duration, now: Timestamp) -> ChangedShards {
        let mut changed = ChangedShards::default();
        for change in &self.changes {
            if now.saturating_since(change.at) < period {
                changed.added += change.added;
                changed.removed += change.removed;
            }
        }
        changed
    }
}

impl Boundary {
    pub(crate) fn stabilization_at(&self, policy: &Policy, now: Timestamp) -> u32 {
        if now.saturating_since(self.made_at) > policy.flap_kept() {
            1
        } else {
            self.stabilization
        }
    }
}

fn is_fresh(policy: &Policy, shard: &ShardHistory, now: Timestamp) -> bool {
    shard
        .reading
        .is_some_and(|reading| now.saturating_since(reading.at()) <= policy.fresh_within)
}

/// The fraction that `part` is of `whole`, or zero if `whole` is zero.
pub(crate) fn share(part: f64, whole: f64) -> f64 {
    if whole > 0.0 { part / whole } else { 0.0 }
}

fn keep_newest<T>(queue: &mut VecDeque<T>) {
    while queue.len() > STORED_EVENTS_MAX {
        queue.pop_front();
    }
}
