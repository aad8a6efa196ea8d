//! Write rates from counters, where no Prometheus computes them.

use std::collections::{HashMap, HashSet};

use anabranch_domain::autoscale::Reading;
use anabranch_domain::{LoadCounts, PodName, ShardUid, Timestamp};

/// Computes the write rates of shards from successive readings of their counters.
#[derive(Debug, Default)]
pub struct Meter {
    previous: HashMap<ShardUid, Sample>,
}

impl Meter {
    /// The rates since the previous call for the shard. None on the first call, after a counter reset, and if the clock
    /// went backwards.
    pub fn read(&mut self, shard: ShardUid, counts: LoadCounts, now: Timestamp) -> Option<Reading> {
        let sample = Sample { at: now, counts };
        let before = self.previous.insert(shard, sample)?;
        sample.rates_since(before)?.reading(now)
    }

    /// Drops the counters of all other shards.
    pub fn retain(&mut self, shards: &HashSet<ShardUid>) {
        self.previous.retain(|shard, _| shards.contains(shard));
    }
}

/// Computes the write rates of shards from the counters of their replicas.
///
/// A replica counts appends only while it leads, and from zero after a restart. So the counters of two replicas are not
/// comparable, but their rates add up to that of the shard.
#[derive(Debug, Default)]
pub struct ReplicaMeter {
    previous: HashMap<ShardUid, HashMap<PodName, Sample>>,
}

impl ReplicaMeter {
    /// The sum of the rates of `replicas` since the previous call for the shard. A pod that did not respond has no
    /// counts.
    ///
    /// None if the rate of a replica is unknown and the others count nothing: it may be the leader.
    pub fn read<'a>(
        &mut self,
        shard: ShardUid,
        replicas: impl IntoIterator<Item = (&'a PodName, Option<LoadCounts>)>,
        now: Timestamp,
    ) -> Option<Reading> {
        let previous = self.previous.remove(&shard).unwrap_or_default();
        let samples = self.previous.entry(shard).or_default();
        let mut rates = Vec::new();
        for (pod, counts) in replicas {
            let sample = counts.map(|counts| Sample { at: now, counts });
            samples.extend(sample.map(|sample| (pod.clone(), sample)));
            rates.push(sample.and_then(|sample| sample.rates_since(*previous.get(pod)?)));
        }
        let sum = rates.iter().flatten().copied().reduce(Rates::plus)?;
        let is_complete = rates.iter().all(Option::is_some);
        (is_complete || sum.has_traffic()).then(|| sum.reading(now))?
    }

    /// Drops the counters of all other shards.
    pub fn retain(&mut self, shards: &HashSet<ShardUid>) {
        self.previous.retain(|shard, _| shards.contains(shard));
    }
}

#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Timestamp,
    counts: LoadCounts,
}

impl Sample {
    fn rates_since(self, before: Self) -> Option<Rates> {
        let secs = self.at.saturating_since(before.at).as_secs_f64();
        #[allow(clippy::cast_precision_loss, reason = "a rate")]
        let rate = |counter: fn(LoadCounts) -> u64| {
            let growth = counter(self.counts).checked_sub(counter(before.counts))?;
            (secs > 0.0).then(|| growth as f64 / secs)
        };
        Some(Rates {
            accepted_bytes: rate(|counts| counts.accepted_bytes)?,
            accepted_records: rate(|counts| counts.accepted_records)?,
            refused_bytes: rate(|counts| counts.refused_bytes)?,
            refused_records: rate(|counts| counts.refused_records)?,
        })
    }
}

/// Per second.
#[derive(Debug, Clone, Copy)]
struct Rates {
    accepted_bytes: f64,
    accepted_records: f64,
    refused_bytes: f64,
    refused_records: f64,
}

impl Rates {
    fn plus(self, other: Self) -> Self {
        Self {
            accepted_bytes: self.accepted_bytes + other.accepted_bytes,
            accepted_records: self.accepted_records + other.accepted_records,
            refused_bytes: self.refused_bytes + other.refused_bytes,
            refused_records: self.refused_records + other.refused_records,
        }
    }

    fn has_traffic(self) -> bool {
        self.accepted_records + self.refused_records > 0.0
    }

    fn reading(self, at: Timestamp) -> Option<Reading> {
        let accepted = (self.accepted_bytes, self.accepted_records);
        Reading::new(at, accepted, (self.refused_bytes, self.refused_records)).ok()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use anabranch_domain::autoscale::WriteLimits;

    use super::*;

    #[test]
    fn a_rate_needs_two_readings_without_a_counter_reset_or_a_clock_going_backwards() {
        let (mut meter, shard) = (Meter::default(), ShardUid::from_bits(1));
        let start = Timestamp::from_secs(1_700_000_000);
        let limits = WriteLimits {
            bytes_per_sec: Some(1_000),
            records_per_sec: None,
        };
        let counts = |accepted_bytes| LoadCounts {
            accepted_bytes,
            ..LoadCounts::default()
        };
        let after = |secs| start.plus(Duration::from_secs(secs));
        for (at, bytes, load) in [
            (start, 5_000, None),
            (after(10), 10_000, Some(0.5)),
            (after(10), 11_000, None),
            (after(20), 11_000, Some(0.0)),
            (after(30), 400, None),
            (after(40), 20_400, Some(2.0)),
            (after(35), 30_000, None),
        ] {
            let reading = meter.read(shard, counts(bytes), at);
            assert_eq!(reading.map(|it| it.load(&limits)), load, "{at} {bytes}");
        }
        meter.retain(&HashSet::new());
        assert!(meter.read(shard, counts(40_000), after(50)).is_none());
    }

    #[test]
    fn the_load_of_a_shard_follows_its_leader_and_is_unknown_without_it() {
        let (mut meter, shard) = (ReplicaMeter::default(), ShardUid::from_bits(1));
        let pods = ["a-0", "a-1", "a-2"].map(|name| name.parse::<PodName>().expect("a pod name"));
        let limits = WriteLimits {
            bytes_per_sec: None,
            records_per_sec: Some(10),
        };
        let mut now = Timestamp::from_secs(1_700_000_000);
        for (what, records, load) in [
            ("first round", [Some(0), Some(0), Some(0)], None),
            ("idle", [Some(0), Some(0), Some(0)], Some(0.0)),
            ("first leader", [Some(100), Some(0), Some(0)], Some(1.0)),
            ("silent leader", [None, Some(0), Some(0)], None),
            ("second leader", [None, Some(900), Some(0)], Some(9.0)),
            ("restart", [Some(0), Some(950), Some(0)], Some(0.5)),
            ("leader change", [Some(50), Some(1_000), Some(0)], Some(1.0)),
            (
                "lower counter",
                [Some(450), Some(1_000), Some(0)],
                Some(4.0),
            ),
            ("counter reset", [Some(10), Some(1_000), Some(0)], None),
            ("idle again", [Some(10), Some(1_000), Some(0)], Some(0.0)),
            ("all silent", [None, None, None], None),
        ] {
            now = now.plus(Duration::from_secs(10));
            let counts = records.map(|records| {
                records.map(|accepted_records| LoadCounts {
                    accepted_records,
                    ..LoadCounts::default()
                })
            });
            let reading = meter.read(shard, pods.iter().zip(counts), now);
            assert_eq!(reading.map(|it| it.load(&limits)), load, "{what}");
        }
    }
}
