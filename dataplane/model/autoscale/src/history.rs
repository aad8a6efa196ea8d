//! The observed history of a stream. It depends on the observed loads and lags only.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::averages::weight;
use super::consumers::Consumers;
use super::loads::{ShardLoad, StreamLoads, count};
use super::persisted::{CountChange, DailyPeak, PastMerge};
use super::policy::Policy;
use super::shard_history::ShardHistory;
use anabranch_domain::load_meter::RATE_WINDOW;
use anabranch_domain::{HashKey, ShardId, Timestamp};

/// Maximum number of stored merges and count changes.
pub(super) const STORED_EVENTS_MAX: usize = 64;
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
    /// During a reshard, these are the shards from before it.
    shards: BTreeMap<ShardId, ShardHistory>,
    pub(super) consumers: Consumers,
    pub(super) boundaries: BTreeMap<HashKey, Boundary>,
    pub(super) merges: VecDeque<PastMerge>,
    pub(super) changes: VecDeque<CountChange>,
    pub(super) peaks: VecDeque<DailyPeak>,
    /// Recent throttled and offered writes of the stream, in seconds of a shard's limit.
    throttled: f64,
    offered: f64,
    floor: Option<u32>,
    /// When the minimum last grew. A scheduled window at the first observation counts too.
    pub(super) floor_raised_at: Option<Timestamp>,
    /// The first observation does not count as a change.
    observed_at: Option<Timestamp>,
}

/// A boundary between two shards: the first hash key of the right one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Boundary {
    /// When the boundary was first observed.
    pub(super) made_at: Timestamp,
    /// Multiplies the stabilization window: 1, 2, 4, …, doubled each time the boundary has returned.
    pub(super) stabilization: u32,
}

impl History {
    /// Records the loads at `now`. Repeating a call changes nothing.
    pub fn observe(&mut self, policy: &Policy, loads: &StreamLoads, now: Timestamp) {
        // After the clock went back, the recorded times would hold up splits and merges until they come again.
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
        let is_known = |shard: &&ShardLoad| self.shards.contains_key(&shard.id);
        let new: Vec<_> = loads.shards.iter().filter(|it| !is_known(it)).collect();
        if new.is_empty() {
            return;
        }
        let open: BTreeSet<_> = loads.shards.iter().map(|shard| shard.id).collect();
        let closed = self.shards.extract_if(.., |id, _| !open.contains(id));
        let mut closed: Vec<_> = closed.map(|(_, history)| history).collect();
        closed.sort_by_key(|it| it.range.start());
        for shard in &new {
            let first = closed.partition_point(|it| it.range.end() < shard.range.start());
            let after = closed.partition_point(|it| it.range.start() <= shard.range.end());
            let parents: Vec<_> = closed[first..after].iter().collect();
            let children = parents.first().map_or(0, |parent| {
                new.partition_point(|it| it.range.start() <= parent.range.end())
                    - new.partition_point(|it| it.range.end() < parent.range.start())
            });
            let history = ShardHistory::new(shard, &parents, count(children));
            if let Some(capacity) = history.parent_read_capacity {
                self.consumers.observe_split(capacity, now);
            }
            self.shards.insert(shard.id, history);
        }
        // The new shards are there to end the throttling so far.
        self.throttled = 0.0;
    }

    fn observe_readings(&mut self, policy: &Policy, loads: &StreamLoads, now: Timestamp) {
        let passed = now.saturating_since(self.observed_at.unwrap_or(now));
        let left = 1.0 - weight(passed, THROTTLING_WINDOW);
        self.throttled *= left;
        self.offered *= left;
        for shard in &loads.shards {
            // A reading from before the shard was opened says nothing about it. A reading from the future is accepted,
            // because clocks differ.
            let reading = shard.reading.filter(|it| it.at() > shard.opened_at);
            let Some((reading, history)) = reading.zip(self.shards.get_mut(&shard.id)) else {
                continue;
            };
            let passed = history.observe(policy, reading, now);
            // A hot key is throttled all the time, which says nothing about the bursts of other shards.
            let is_counted = history.is_settled(reading.at()) && history.averages.slow <= 1.0;
            if let Some(passed) = passed.filter(|_| is_counted) {
                let report = reading.report();
                let secs = passed.min(THROTTLING_WINDOW);
                self.throttled += report.throttled * secs.as_secs_f64();
                self.offered += (report.accepted + report.throttled) * secs.as_secs_f64();
            }
        }
        let measured = self.shards.values().filter(|it| is_fresh(policy, it, now));
        self.consumers.observe(measured, now);
    }

    /// Detects merges from missing boundaries and splits from new ones, regardless of what caused them. The first
    /// observation only records the boundaries.
    fn observe_boundaries(&mut self, policy: &Policy, loads: &StreamLoads, now: Timestamp) {
        let there = || loads.shards.iter().skip(1).map(|it| it.range.start());
        if !there().eq(self.boundaries.keys().copied()) {
            let there: BTreeSet<_> = there().collect();
            let removed = self
                .boundaries
                .extract_if(.., |key, _| !there.contains(key));
            let removed: Vec<_> = removed.collect();
            for (key, boundary) in &removed {
                let index = loads.shards.partition_point(|it| it.range.end() < *key);
                self.merges
                    .extend(loads.shards.get(index).map(|shard| PastMerge {
                        range: shard.range,
                        at: now,
                        stabilization: boundary.stabilization_at(policy, now),
                    }));
            }
            let mut merges = Vec::from(std::mem::take(&mut self.merges));
            merges.dedup();
            self.merges = merges.into();
            keep_newest(&mut self.merges);
            let added = count(there.len() - self.boundaries.len());
            for key in there {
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
        self.merges
            .retain(|merge| now.saturating_since(merge.at) <= policy.flap_within());
        self.changes
            .retain(|change| now.saturating_since(change.at) <= RATE_PERIOD_MAX);
    }

    fn stabilization_of_new(&self, policy: &Policy, key: HashKey, now: Timestamp) -> u32 {
        // A boundary that is added in the reshard that removes another has moved, not returned.
        let missed = self.merges.iter().filter(|merge| {
            merge.range.contains(key)
                && merge.at < now
                && now.saturating_since(merge.at) <= policy.flap_within()
        });
        let stabilization = missed
            .map(|merge| merge.stabilization.saturating_mul(2))
            .max();
        stabilization.unwrap_or(1)
    }

    fn observe_peak(&mut self, policy: &Policy, now: Timestamp) {
        let measured = self.shards.values().filter(|it| is_fresh(policy, it, now));
        let load: f64 = measured.map(|it| it.averages.slow).sum();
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
    pub(super) fn measured(
        &self,
        policy: &Policy,
        shard: ShardId,
        now: Timestamp,
    ) -> Option<&ShardHistory> {
        let history = self.shards.get(&shard);
        history.filter(|it| is_fresh(policy, it, now))
    }

    /// The load of the whole stream in shards, and the throttled fraction of the newest readings.
    pub(super) fn totals(&self) -> (f64, f64) {
        // The sum of an empty iterator is -0.0, which would be visible in statuses.
        let sum = |of: fn(&ShardHistory) -> f64| self.shards.values().map(of).sum::<f64>() + 0.0;
        let throttled = sum(|it| it.report().throttled);
        let offered = throttled + sum(|it| it.report().accepted);
        (sum(|it| it.averages.fast), share(throttled, offered))
    }

    /// The throttled fraction of the last minutes, since the last reshard.
    pub(super) fn throttled_share(&self) -> f64 {
        share(self.throttled, self.offered)
    }

    /// The peak load of the last 30 days, in shards.
    pub(super) fn peak(&self) -> f64 {
        let greatest = self.peaks.iter().map(|peak| peak.load_hundredths).max();
        #[allow(clippy::cast_precision_loss, reason = "fewer shards than 2^53")]
        let greatest = greatest.unwrap_or(0) as f64;
        greatest / 100.0
    }

    /// The stabilization window for merges of a shard: the longer one of its two boundaries.
    pub(super) fn merge_window(
        &self,
        policy: &Policy,
        shard: &ShardLoad,
        now: Timestamp,
    ) -> Duration {
        let window = policy.scale_down.stabilization;
        let keys = [Some(shard.range.start()), shard.range.end().successor()];
        let boundaries = keys.into_iter().filter_map(|it| self.boundaries.get(&it?));
        let factor = boundaries.map(|it| it.stabilization_at(policy, now)).max();
        window
            .saturating_mul(factor.unwrap_or(1))
            .min(policy.merge_window_max())
    }

    /// The number of shards added and removed in the last `period`.
    pub(super) fn changed_within(&self, period: Duration, now: Timestamp) -> (u32, u32) {
        let recent = self
            .changes
            .iter()
            .filter(|change| now.saturating_since(change.at) < period);
        recent.fold((0, 0), |(added, removed), change| {
            (added + change.added, removed + change.removed)
        })
    }
}

impl Boundary {
    pub(super) fn stabilization_at(&self, policy: &Policy, now: Timestamp) -> u32 {
        if now.saturating_since(self.made_at) > policy.flap_kept() {
            1
        } else {
            self.stabilization
        }
    }
}

fn is_fresh(policy: &Policy, shard: &ShardHistory, now: Timestamp) -> bool {
    let age = shard.reading.map(|it| now.saturating_since(it.at()));
    age.is_some_and(|age| age <= policy.fresh_within)
}

pub(super) fn share(part: f64, whole: f64) -> f64 {
    if whole > 0.0 { part / whole } else { 0.0 }
}

fn keep_newest<T>(queue: &mut VecDeque<T>) {
    while queue.len() > STORED_EVENTS_MAX {
        queue.pop_front();
    }
}
