//! Simulates a stream for tests: the autoscaler observes it every five seconds, and its plans take effect at once.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

use anabranch_domain::load_meter::LoadReport;
use anabranch_domain::{HashKey, HashKeyRange};

use super::*;

pub(super) const START: Timestamp = Timestamp::from_secs(1_700_000_000);
pub(super) const EVERY: Duration = Duration::from_secs(5);
pub(super) const MINUTE: Duration = Duration::from_mins(1);

/// The load distribution: the load of a hash key range, in shards.
pub(super) type Offered<'a> = &'a dyn Fn(HashKeyRange) -> f64;

pub(super) struct Simulation {
    pub(super) policy: Policy,
    pub(super) history: History,
    pub(super) shards: Vec<(ShardId, HashKeyRange, Timestamp)>,
    pub(super) now: Timestamp,
    pub(super) sketches: Sketches,
    pub(super) resharded: usize,
    pub(super) headroom: Headroom,
    next: u32,
}

impl Simulation {
    pub(super) fn new(policy: Policy, shards: u32) -> Self {
        let ranges = HashKeyRange::ALL.even_split(NonZeroU32::new(shards).expect("some"));
        let ranges = ranges.expect("they fit").into_iter().zip(0..);
        Self {
            policy,
            history: History::default(),
            shards: ranges
                .map(|(range, index)| (id(index), range, START))
                .collect(),
            now: START,
            sketches: BTreeMap::new(),
            resharded: 0,
            headroom: Headroom::default(),
            next: shards,
        }
    }

    /// The measured loads, if each shard gets the load of its range.
    pub(super) fn loads(&self, offered: Offered<'_>) -> StreamLoads {
        let shards = self
            .shards
            .iter()
            .map(|(shard, range, opened_at)| ShardLoad {
                id: *shard,
                range: *range,
                opened_at: *opened_at,
                reading: Some(reading(self.now, offered(*range))),
            });
        StreamLoads {
            shards: shards.collect(),
            limits: limits(),
            is_resharding: false,
            headroom: self.headroom,
        }
    }

    /// Advances the time by one interval, measures `offered` and returns the plan.
    pub(super) fn tick(&mut self, offered: Offered<'_>) -> Plan {
        self.now = self.now.plus(EVERY);
        let loads = self.loads(offered);
        self.tick_with(&loads)
    }

    pub(super) fn tick_with(&mut self, loads: &StreamLoads) -> Plan {
        self.history.observe(&self.policy, loads, self.now);
        decide(&self.policy, loads, &self.sketches, &self.history, self.now)
    }

    /// Simulates `length` and carries out all plans.
    pub(super) fn run(&mut self, length: Duration, offered: Offered<'_>) {
        let end = self.now.plus(length);
        while self.now < end {
            let plan = self.tick(offered);
            self.execute(&plan);
        }
    }

    pub(super) fn execute(&mut self, plan: &Plan) {
        if plan.is_empty() {
            return;
        }
        self.resharded += 1;
        let added = plan.added_boundaries();
        let removed = plan.removed_boundaries();
        let Headroom {
            stream,
            account,
            pool,
        } = &mut self.headroom;
        for more in [stream, account, pool].into_iter().flatten() {
            let left = (*more + plan.open_shards).checked_sub(plan.shards_after());
            *more = left.expect("the plan is within the limits");
        }
        let mut starts: Vec<_> = self
            .shards
            .iter()
            .map(|(_, range, _)| range.start())
            .collect();
        starts.retain(|start| removed.binary_search(start).is_err());
        starts.extend(added);
        starts.sort_unstable();
        let ends = starts
            .iter()
            .skip(1)
            .map(|next| next.predecessor().expect("not the first"));
        let ends: Vec<_> = ends.chain([HashKey::MAX]).collect();
        let before = std::mem::take(&mut self.shards);
        for (start, end) in starts.into_iter().zip(ends) {
            let range = HashKeyRange::new(start, end).expect("starts are ascending");
            let index = before.binary_search_by_key(&start, |(_, it, _)| it.start());
            let kept = index
                .ok()
                .map(|index| before[index])
                .filter(|it| it.1 == range);
            self.shards.push(kept.unwrap_or_else(|| {
                self.next += 1;
                (id(self.next), range, self.now)
            }));
        }
    }

    pub(super) fn covers_all_keys(&self) -> bool {
        HashKeyRange::cover_all_keys(self.shards.iter().map(|(_, range, _)| *range))
    }

    pub(super) fn count(&self) -> u32 {
        u32::try_from(self.shards.len()).expect("few")
    }
}

/// The default policy with a short window for merges.
pub(super) fn policy(min_shards: u32, max_shards: u32) -> Policy {
    let mut policy = Policy::new(min_shards, max_shards);
    policy.scale_down.stabilization = 15 * MINUTE;
    policy
}

pub(super) fn id(index: u32) -> ShardId {
    ShardId::new(index).expect("small")
}

pub(super) fn limits() -> WriteLimits {
    WriteLimits {
        bytes_per_sec: Some(1_048_576),
        records_per_sec: Some(1_000),
    }
}

/// The reading of a shard with a load of `load` times its limit, smooth and without retries.
pub(super) fn reading(at: Timestamp, load: f64) -> Reading {
    let report = LoadReport {
        load,
        accepted: load.min(1.0),
        throttled: (load - 1.0).max(0.0),
        peak: load * 8.0 / 9.0,
        ..LoadReport::IDLE
    };
    Reading::new(at, report).expect("the loads are plausible")
}

/// A load of `load` shards, evenly distributed over all hash keys.
pub(super) fn even(load: f64) -> impl Fn(HashKeyRange) -> f64 {
    move |range| load * share(range)
}

/// The fraction of all hash keys in the range.
pub(super) fn share(range: HashKeyRange) -> f64 {
    super::loads::width(range)
}
