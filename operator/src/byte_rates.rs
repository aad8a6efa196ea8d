//! The average write or read rate of each shard over the last minutes, from counters that the pods report. It does no I/O.
//!
//! Placement balances replicas by these rates. Moving a replica costs more than a short burst, so the average changes
//! slowly. It is kept in memory only: a new leader starts without rates, and does not rebalance until the pods have
//! been stable for at least as long as the average needs.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anabranch_domain::{PodName, ShardUid};

/// Time constant of the exponential average.
const AVERAGING_PERIOD: Duration = Duration::from_mins(5);
/// Minimum period that a rate is averaged over. A shard that is known for a shorter time counts as idle before.
const PERIOD_MIN: Duration = Duration::from_mins(1);

/// The counters of one pod.
#[derive(Debug)]
pub(crate) struct PodCounters {
    pub(crate) pod: PodName,
    /// The bytes that the pod has counted since it started, by shard.
    pub(crate) bytes: Vec<(ShardUid, u64)>,
}

#[derive(Debug, Default)]
pub(crate) struct ByteRates {
    /// Last counter in bytes by pod and shard.
    last_counters: HashMap<(PodName, ShardUid), u64>,
    shards: HashMap<ShardUid, Average>,
    updated_at: Option<Instant>,
}

/// Bytes, and the seconds in which they were counted. Both decay at the same rate.
#[derive(Debug, Default)]
struct Average {
    bytes: f64,
    seconds: f64,
}

impl ByteRates {
    /// Time since the last update. `None` before the first one.
    pub(crate) fn age(&self, now: Instant) -> Option<Duration> {
        Some(now.saturating_duration_since(self.updated_at?))
    }

    /// Adds the counters of all pods that answered. If a pod did not answer, its next answer includes the bytes in
    /// between. The counters of a restarted pod start at 0.
    pub(crate) fn update(&mut self, counters: &[PodCounters], now: Instant) {
        let elapsed = self.age(now).unwrap_or_default().as_secs_f64();
        self.updated_at = Some(now);
        let decay = (-elapsed / AVERAGING_PERIOD.as_secs_f64()).exp();
        for average in self.shards.values_mut() {
            average.bytes *= decay;
            average.seconds = average.seconds * decay + elapsed;
        }
        for PodCounters { pod, bytes } in counters {
            for (shard, count) in bytes {
                let before = self.last_counters.insert((pod.clone(), *shard), *count);
                let average = self.shards.entry(*shard).or_default();
                // The first counter of a shard gives no rate: its period is unknown.
                let Some(before) = before else { continue };
                let added = count.checked_sub(before).unwrap_or(*count);
                #[allow(clippy::cast_precision_loss)]
                // Exact up to 2^53 bytes.
                let added = added as f64;
                average.bytes += added;
            }
        }

        // Removes shards without recent traffic. A missing shard has the rate 0.
        self.shards.retain(|_, average| {
            average.bytes >= 1.0 || average.seconds < PERIOD_MIN.as_secs_f64()
        });
        self.last_counters
            .retain(|(_, shard), _| self.shards.contains_key(shard));
    }

    /// Bytes per second of the shard. 0 if unknown.
    pub(crate) fn bytes_per_second(&self, shard: ShardUid) -> u64 {
        let Some(average) = self.shards.get(&shard) else {
            return 0;
        };
        let rate = average.bytes / average.seconds.max(PERIOD_MIN.as_secs_f64());
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        // Never negative. The cast saturates.
        let rate = rate as u64;
        rate
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn pod(ordinal: u32) -> PodName {
        format!("p-{ordinal}").parse().expect("a pod's name")
    }

    fn shard(uid: u128) -> ShardUid {
        ShardUid::from_bits(uid)
    }

    /// Updates from two pods every ten seconds, with the counter of shard 1. `None`: the pod does not answer.
    fn after(updates: impl IntoIterator<Item = [Option<u64>; 2]>) -> ByteRates {
        let mut rates = ByteRates::default();
        let start = Instant::now();
        for (step, answers) in (0_u32..).zip(updates) {
            let counters = answers.iter().zip(0..);
            let counters = counters.filter_map(|(count, ordinal)| {
                Some(PodCounters {
                    pod: pod(ordinal),
                    bytes: vec![(shard(1), (*count)?)],
                })
            });
            let counters: Vec<_> = counters.collect();
            rates.update(&counters, start + Duration::from_secs(10) * step);
        }
        rates
    }

    fn mib(rates: &ByteRates) -> u64 {
        (rates.bytes_per_second(shard(1)) + MIB / 2) / MIB
    }

    #[test]
    fn the_rate_follows_the_load_within_minutes() {
        let steady = |step: u64| [Some(step * 80 * MIB), None];
        assert_eq!(mib(&after((0..1).map(steady))), 0, "the period is unknown");
        assert_eq!(mib(&after((0..4).map(steady))), 4, "averaged over a minute");
        assert_eq!(mib(&after((0..9).map(steady))), 8);
        assert_eq!(mib(&after((0..700).map(steady))), 8);
        let ended = |step: u64| [Some(step.min(60) * 80 * MIB), None];
        assert_eq!(mib(&after((0..80).map(ended))), 4, "three minutes later");
        assert_eq!(mib(&after((0..250).map(ended))), 0, "half an hour later");
        let idle = |step: u64| [Some(step * 80 * MIB).filter(|_| step < 60), None];
        let idle = after((0..2_000).map(idle));
        assert_eq!((idle.shards.len(), idle.last_counters.len()), (0, 0));
    }

    #[test]
    fn transfers_restarts_and_missing_answers_do_not_change_the_rate() {
        let handed_over = |step: u64| {
            let second = step.saturating_sub(30) * 80 * MIB;
            [Some(step.min(30) * 80 * MIB), Some(second)]
        };
        assert_eq!(mib(&after((0..60).map(handed_over))), 8);
        let away = |step: u64| {
            [
                Some(step * 80 * MIB).filter(|_| !(40..50).contains(&step)),
                None,
            ]
        };
        assert_eq!(mib(&after((0..60).map(away))), 8);
        let again = |step: u64| [Some(step % 30 * 80 * MIB), None];
        assert_eq!(mib(&after((0..60).map(again))), 8);
    }

    #[test]
    fn the_first_counter_gives_no_rate() {
        assert_eq!(mib(&after((0..9).map(|_| [Some(1 << 50), None]))), 0);
    }
}
