//! The background task that reads the counters of all shards into their load histories, and saves these.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::{Resolution, Timestamp};
use anabranch_process::StateCache;
use futures_util::future::BoxFuture;
use tokio::time::{MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;

use crate::ServedShards;

/// After a crash, at most this much of the history is missing.
const SAVE_INTERVAL: Duration = Duration::from_mins(5);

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
    served
        .histories
        .gaps
        .start(&state_cache, served.clock.now());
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
                served.with_intake(slot.shard.uid, |intake| intake.free_idle_meter(now));
            }
            read_counters(&served, now.minus(period / 2));
            if now.saturating_since(saved) >= SAVE_INTERVAL {
                saved = now;
                let served = Arc::clone(&served);
                let state_cache = state_cache.clone();
                // Writing a large history takes a while, so it runs on a blocking thread. A failure is only logged.
                drop(tokio::task::spawn_blocking(move || {
                    served.histories.save(&state_cache);
                    served.histories.gaps.save(&state_cache, Some(now));
                }));
            }
        }
    };
    stop.run_until_cancelled(recording).await;
    read_counters(&served, served.clock.now());
    served.histories.save(&state_cache);
    served.histories.gaps.save(&state_cache, None);
}

/// Adds the traffic since the last reading to the period that contains `time`.
fn read_counters(served: &ServedShards, time: Timestamp) {
    for slot in served.slots.all() {
        if let Some(counters) = slot.used_counters() {
            served
                .histories
                .add(slot.shard.uid, counters.counts(), time);
        }
    }
}
