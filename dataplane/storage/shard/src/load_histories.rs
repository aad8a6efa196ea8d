//! The traffic of the shards that this process serves, over the last days. It survives a restart.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anabranch_domain::{LoadCounts, LoadHistory, LoadPeriod, Resolution, ShardUid, Timestamp};
use anabranch_process::StateCache;
use futures_util::future::BoxFuture;
use tokio::time::{MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;

use crate::local_shards::ServedShards;

/// After a crash, at most this much of the history is missing.
const SAVE_INTERVAL: Duration = Duration::from_mins(5);
const FILE: &str = "load-history.json";

/// The history of each shard with traffic.
#[derive(Debug, Default)]
pub(crate) struct LoadHistories(Mutex<HashMap<ShardUid, Counted>>);

#[derive(Debug, Default)]
struct Counted {
    /// The counters at the last reading.
    counts: LoadCounts,
    /// Shared while it is saved.
    history: Arc<LoadHistory>,
}

impl LoadHistories {
    /// Adds what was counted since the last call, as traffic of the period that contains `time`.
    fn add(&self, shard: ShardUid, counts: LoadCounts, time: Timestamp) {
        let mut by_shard = self.lock();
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
        let by_shard = self.lock();
        let counted = by_shard.get(&shard);
        counted.map_or_else(Vec::new, |it| {
            it.history.periods(resolution, since).collect()
        })
    }

    pub(crate) fn uids(&self) -> Vec<ShardUid> {
        self.lock().keys().copied().collect()
    }

    pub(crate) fn remove_deleted(&self, deleted: &HashSet<ShardUid>) {
        self.lock().retain(|shard, _| !deleted.contains(shard));
    }

    fn load(&self, state_cache: &StateCache) {
        let saved: HashMap<ShardUid, LoadHistory> = state_cache.load(FILE).unwrap_or_default();
        let mut by_shard = self.lock();
        for (shard, history) in saved {
            by_shard.entry(shard).or_default().history = Arc::new(history);
        }
    }

    fn save(&self, state_cache: &StateCache) {
        let by_shard = self.lock();
        let histories = by_shard.iter();
        let shared: Vec<_> = histories
            .map(|(shard, it)| (*shard, Arc::clone(&it.history)))
            .collect();
        drop(by_shard);
        let histories: HashMap<_, &LoadHistory> =
            shared.iter().map(|(shard, it)| (shard, &**it)).collect();
        state_cache.save(FILE, &histories);
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<ShardUid, Counted>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Records the traffic of all shards until `stop` is cancelled, then saves it.
pub fn record_load_history(
    served: Arc<ServedShards>,
    state_cache: StateCache,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(record(served, state_cache, stop))
}

async fn record(served: Arc<ServedShards>, state_cache: StateCache, stop: CancellationToken) {
    served.histories.load(&state_cache);
    let period = Resolution::FiveSeconds.period();
    let recording = async {
        // Each reading covers one whole period.
        let now = served.clock.now();
        let next = Resolution::FiveSeconds.start_of(now).plus(period);
        sleep(next.saturating_since(now)).await;
        let mut ticks = interval(period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut saved = served.clock.now();
        loop {
            ticks.tick().await;
            let now = served.clock.now();
            for slot in served.slots.all() {
                slot.free_idle_meter(now);
                if let Some(counters) = slot.used_counters() {
                    let before = now.minus(period / 2);
                    served
                        .histories
                        .add(slot.shard.uid, counters.counts(), before);
                }
            }
            if now.saturating_since(saved) >= SAVE_INTERVAL {
                saved = now;
                let served = Arc::clone(&served);
                let state_cache = state_cache.clone();
                // Writing a large history takes a while. An error is in the log.
                drop(tokio::task::spawn_blocking(move || {
                    served.histories.save(&state_cache);
                }));
            }
        }
    };
    stop.run_until_cancelled(recording).await;
    served.histories.save(&state_cache);
}

#[cfg(test)]
mod tests {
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
