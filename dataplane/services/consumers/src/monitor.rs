//! Measures all consumers at regular intervals.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_domain::catalog::Snapshot;
use anabranch_pipe_api::pipe_state::PipeEntries;
use anabranch_process::Clock;
use anabranch_shard_api::{ClusterHealth, ShardClient, StateClient};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::dead_letters::WaitingLetters;
use crate::ended_positions;
use crate::lag::{ConsumerLag, measure_given};
use crate::metrics::ConsumerMetrics;
use crate::mirror::{MirrorLag, pipe_entries};

/// The usual scrape interval of Prometheus.
const INTERVAL: Duration = Duration::from_secs(15);
/// Ended positions are removed once in so many rounds.
const CLEANUP_ROUNDS: u32 = 4;

/// Measures the lag of all consumers, and shows it as metrics. One process of an installation runs it.
pub struct ConsumerMonitor {
    pub shards: Arc<dyn ShardClient>,
    pub states: Arc<dyn StateClient>,
    pub clock: Arc<dyn Clock>,
    pub metrics: ConsumerMetrics,
}

impl ConsumerMonitor {
    /// Measures at regular intervals until `stop` is cancelled, and calls `report` with the results.
    /// `known_health` saves a question to all pods, if the caller knows which shards are down.
    pub async fn run(
        self,
        snapshot: impl Fn() -> Arc<Snapshot> + Send,
        known_health: impl Fn() -> Option<ClusterHealth> + Send,
        mut report: impl FnMut(&[ConsumerLag], &[MirrorLag]) + Send,
        stop: CancellationToken,
    ) {
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let rounds = async {
            let mut lags = Vec::<ConsumerLag>::new();
            let mut entries = PipeEntries::new();
            for round in (0..CLEANUP_ROUNDS).cycle() {
                ticks.tick().await;
                let snapshot = snapshot();
                let shards = &*self.shards;
                let health = match known_health() {
                    Some(known) => Arc::new(known),
                    None => shards.health(&snapshot, self.clock.now()).await,
                };
                match measure_given(&health, &snapshot, shards, &*self.states, &*self.clock).await {
                    Ok(measured) => {
                        lags = measured;
                        match pipe_entries(&snapshot, &*self.states).await {
                            Ok(listed) => entries = listed,
                            Err(error) => warn!(%error, "lag of the mirrors not measured"),
                        }
                    }
                    Err(error) => {
                        warn!(%error, "lag of the consumers not measured");
                        for shard in lags.iter_mut().flat_map(|lag| &mut lag.shards) {
                            shard.lag = None;
                        }
                    }
                }
                self.metrics.show(&lags, &snapshot);
                // Without new entries, the lag of a mirror grows from its last known progress.
                let mirrors = MirrorLag::all(&entries, self.clock.now());
                self.metrics.show_mirrors(&mirrors, Instant::now());
                let letters = WaitingLetters::all(&entries, &snapshot, self.clock.now());
                self.metrics.show_dead_letters(&letters);
                (self.metrics.sites).show(&entries, &lags, &snapshot, self.clock.now());
                report(&lags, &mirrors);
                if round + 1 == CLEANUP_ROUNDS {
                    self.remove_ended_positions(&snapshot).await;
                }
            }
        };
        stop.run_until_cancelled(rounds).await;
    }

    async fn remove_ended_positions(&self, snapshot: &Snapshot) {
        let removed = ended_positions::remove(snapshot, &*self.states, self.clock.now());
        if let Err(error) = removed.await {
            warn!(%error, "ended positions of fan-out consumers not removed");
        }
    }
}
