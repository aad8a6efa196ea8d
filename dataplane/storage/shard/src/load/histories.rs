//! Keeps the traffic history of the last days for each shard that this process serves. The history survives a restart.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use anabranch_domain::{LoadCounts, LoadHistory, LoadPeriod, Resolution, ShardUid, Timestamp};
use anabranch_process::StateCache;
use parking_lot::Mutex;

use super::gaps::Gaps;

const FILE: &str = "load-history.json";

/// The history of each shard with traffic.
#[derive(Debug, Default)]
pub(crate) struct LoadHistories {
    by_shard: Mutex<HashMap<ShardUid, Counted>>,
    pub(crate) gaps: Gaps,
}

#[derive(Debug, Default)]
struct Counted {
    /// The counters at the last reading.
    counts: LoadCounts,
    /// A save shares the history, so that it need not hold the lock.
    history: Arc<LoadHistory>,
}

impl LoadHistories {
    /// Adds what was counted since the last call, as traffic of the period that contains `time`.
    pub(crate) fn add(&self, shard: ShardUid, counts: LoadCounts, time: Timestamp) {
        let mut by_shard = self.by_shard.lock();
        let known = by_shard.get(&shard).map(|counted| counted.counts);
        let growth = counts.since(known.unwrap_or_default());
        if growth != LoadCounts::default() {
            let counted = by_shard.entry(shard).or_default();
            Arc::make_mut(&mut counted.history).add(time, growth);
            counted.counts = counts;
        }
    }

    /// The periods with traffic that start at `since` or later.
    pub(crate) fn periods(
        &self,
        shard: ShardUid,
        resolution: Resolution,
        since: Timestamp,
    ) -> Vec<LoadPeriod> {
        let by_shard = self.by_shard.lock();
        let counted = by_shard.get(&shard);
        counted.map_or_else(Vec::new, |counted| {
            counted.history.periods(resolution, since).collect()
        })
    }

    pub(crate) fn uids(&self) -> Vec<ShardUid> {
        self.by_shard.lock().keys().copied().collect()
    }

    pub(crate) fn remove_deleted(&self, deleted: &HashSet<ShardUid>) {
        self.by_shard
            .lock()
            .retain(|shard, _| !deleted.contains(shard));
    }

    pub(crate) fn load(&self, state_cache: &StateCache) {
        let saved: HashMap<ShardUid, LoadHistory> = state_cache.load(FILE).unwrap_or_default();
        let mut by_shard = self.by_shard.lock();
        for (shard, history) in saved {
            by_shard.entry(shard).or_default().history = Arc::new(history);
        }
    }

    pub(crate) fn save(&self, state_cache: &StateCache) {
        let shared: Vec<_> = self
            .by_shard
            .lock()
            .iter()
            .map(|(shard, counted)| (*shard, Arc::clone(&counted.history)))
            .collect();
        let histories: HashMap<_, &LoadHistory> = shared
            .iter()
            .map(|(shard, history)| (shard, &**history))
            .collect();
        state_cache.save(FILE, &histories);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_history_continues_after_a_restart() {
        let directory = tempfile::tempdir().expect("a directory");
        let state_cache = StateCache::new(Some(directory.path().to_owned()));
        let shard = ShardUid::from_bits(1);
        let start = Timestamp::from_secs(1_700_000_000);
        let counts = |accepted_bytes| LoadCounts {
            accepted_bytes,
            ..LoadCounts::default()
        };
        let before = LoadHistories::default();
        before.add(shard, counts(10), start);
        before.add(shard, counts(10), start.plus(Duration::from_secs(5)));
        before.save(&state_cache);
        let after = LoadHistories::default();
        after.load(&state_cache);
        // The counters of a new process start at zero.
        after.add(shard, counts(3), start.plus(Duration::from_secs(10)));
        let periods = after.periods(shard, Resolution::FiveSeconds, Timestamp::EPOCH);
        let bytes: Vec<_> = periods.iter().map(|it| it.counts.accepted_bytes).collect();
        assert_eq!(bytes, [10, 3]);
        after.remove_deleted(&HashSet::from([shard]));
        assert!(after.uids().is_empty());
    }
}
