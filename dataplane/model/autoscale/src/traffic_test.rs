//! Tests the autoscaler with single records, which pass the real write limit, load meter and load sketch.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use anabranch_domain::load_meter::{LoadMeter, LoadReport, Read};
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::quota::ShardLimits;
use anabranch_domain::throttle::WriteThrottle;
use anabranch_domain::{HashKey, Record};
use bytes::Bytes;

use super::fixture::*;
use super::*;

/// Records per second of a shard.
const RATE: u64 = 40;
const LIMITS: ShardLimits = ShardLimits {
    write_records_per_sec: Some(RATE),
    ..ShardLimits::aws()
};
const TICK: Duration = Duration::from_millis(100);
static DATA: [u8; 900_000] = [0; 900_000];

struct Served {
    throttle: WriteThrottle,
    meter: LoadMeter,
    sketch: LoadSketch,
    /// The arrival times of the records that the consumer has not read.
    unread: VecDeque<Timestamp>,
    read: u64,
}

struct Stream {
    simulation: Simulation,
    served: BTreeMap<ShardId, Served>,
    ticks: u64,
    keys: u64,
    plan: Plan,
}

impl Stream {
    fn new(policy: Policy, shards: u32) -> Self {
        Self {
            simulation: Simulation::new(policy, shards),
            served: BTreeMap::new(),
            ticks: 0,
            keys: 0,
            plan: Plan::default(),
        }
    }

    /// Keys that were not used before, evenly spread.
    fn new_keys(&mut self, count: u64) -> Vec<HashKey> {
        const GOLDEN_RATIO: u128 = 0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835;
        self.keys += count;
        let numbers = self.keys - count..self.keys;
        numbers
            .map(|it| HashKey::new(GOLDEN_RATIO.wrapping_mul(it.into())))
            .collect()
    }

    /// Puts a record for each key, and lets 100 ms pass. Returns the throttled keys.
    fn put(&mut self, mut keys: Vec<HashKey>, bytes: usize) -> Vec<HashKey> {
        let now = self.simulation.now;
        keys.retain(|key| {
            let mut shards = self.simulation.shards.iter();
            let (id, range, _) = shards.find(|it| it.1.contains(*key)).expect("a shard");
            let served = self.served.entry(*id).or_insert_with(|| Served {
                throttle: WriteThrottle::new(&LIMITS, now),
                meter: LoadMeter::default(),
                sketch: LoadSketch::new(*range, now),
                unread: VecDeque::new(),
                read: 0,
            });
            let record = Record {
                partition_key: None,
                explicit_hash_key: Some(*key),
                data: Bytes::from_static(&DATA[..bytes]),
            };
            let is_admitted = served.throttle.take(now, bytes as u64).is_ok();
            served.meter.offer(&record, is_admitted, &LIMITS, now);
            served.sketch.add(*key, 1.0, now);
            served.unread.extend(is_admitted.then_some(now));
            !is_admitted
        });
        self.simulation.now = now.plus(TICK);
        self.ticks += 1;
        if self.ticks.is_multiple_of(50) {
            self.decide();
        }
        keys
    }

    fn decide(&mut self) {
        let now = self.simulation.now;
        let mut loads = self.simulation.loads(&even(0.0));
        for shard in &mut loads.shards {
            let report = self
                .served
                .get(&shard.id)
                .and_then(|it| it.meter.report(now));
            shard.reading = Reading::new(now, report.unwrap_or(LoadReport::IDLE)).ok();
        }
        let sketches = self.served.iter().map(|(id, it)| (*id, it.sketch.clone()));
        self.simulation.sketches = sketches.collect();
        self.plan = self.simulation.tick_with(&loads);
        self.simulation.execute(&self.plan);
    }

    /// A consumer reads up to `per_shard` records of each shard and `total` of all, the oldest shards first if some are
    /// closed. Returns its lag.
    fn read(&mut self, per_shard: usize, total: usize) -> Duration {
        let now = self.simulation.now;
        let is_closed = |id: &ShardId| self.simulation.shards.iter().all(|it| it.0 != *id);
        self.served
            .retain(|id, it| !is_closed(id) || !it.unread.is_empty());
        let has_closed = self.served.keys().any(is_closed);
        let shards = self.served.iter_mut();
        let shards: Vec<_> = shards
            .filter(|(id, _)| is_closed(id) == has_closed)
            .collect();
        let count = per_shard.min(total / shards.len().max(1));
        for (_, served) in shards {
            let Some(&first_arrival) = served.unread.front() else {
                continue;
            };
            let first_ordinal = served.read;
            served.read += served
                .unread
                .drain(..count.min(served.unread.len()))
                .count() as u64;
            let read = Read {
                first_ordinal,
                next_ordinal: served.read,
                first_arrival,
                polled_bytes: 0,
            };
            served.meter.read(read, &LIMITS, now);
        }
        let oldest = self
            .served
            .values()
            .filter_map(|it| it.unread.front())
            .min();
        oldest.map_or(Duration::ZERO, |it| now.saturating_since(*it))
    }

    fn count(&self) -> u32 {
        self.simulation.count()
    }
}

/// A policy that merges as soon as it may.
fn eager(min_shards: u32, max_shards: u32) -> Policy {
    let mut policy = Policy::new(min_shards, max_shards);
    policy.scale_down.stabilization = 2 * EVERY;
    policy
}

#[test]
fn periodic_bursts_get_their_shards_and_keep_them() {
    for (shards, period) in [(1, 100), (4, 100), (1, 20), (1, 300), (1, 600)] {
        let mut stream = Stream::new(eager(1, 100), shards);
        for tick in 0..6_000 {
            let keys = stream.new_keys(if tick % period == 49 % period {
                3 * RATE
            } else {
                0
            });
            let throttled = stream.put(keys, 1);
            assert!(
                throttled.is_empty() || tick < 700 && shards == 1,
                "{period} {tick}"
            );
        }
        assert!((4..=8).contains(&stream.count()), "{}", stream.count());
    }
}

#[test]
fn retries_at_most_double_the_shards() {
    // Records per tick, and ticks between two attempts.
    for (records, backoff) in [(5, 1), (5, 10), (12, 1), (40, 1), (40, 30)] {
        let run = |retries: bool| {
            let mut stream = Stream::new(Policy::new(1, 1_000), 1);
            let mut waiting = VecDeque::from(vec![Vec::new(); backoff]);
            for tick in 0..1_500 {
                let mut keys = waiting.pop_front().filter(|_| retries).unwrap_or_default();
                keys.extend(stream.new_keys(if tick < 320 { 1 } else { records }));
                waiting.push_back(stream.put(keys, 1));
            }
            assert!(waiting.iter().all(Vec::is_empty));
            (stream.count(), stream.simulation.resharded)
        };
        let without = run(false);
        let with = run(true);
        assert!(
            with.0 <= 2 * without.0 && with.1 <= 2,
            "{records}: {without:?} {with:?}"
        );
    }
}

#[test]
fn a_producer_that_holds_records_back_gets_its_shards_in_few_reshards() {
    // Records per tick, and the most that the producer sends at once.
    for (records, window, reshards_max) in [
        (5, 20, 1),
        (8, 20, 1),
        (12, 20, 1),
        (16, 20, 1),
        (12, 200, 1),
        (40, 60, 3),
    ] {
        for start in (320..370).step_by(7) {
            let mut stream = Stream::new(Policy::new(1, 1_000), 1);
            let mut waiting = Vec::new();
            for tick in 0..2_000 {
                waiting.extend(stream.new_keys(if tick < start { 1 } else { records }));
                let later = waiting.split_off(window.min(waiting.len()));
                waiting = stream.put(waiting, 1);
                waiting.extend(later);
            }
            // Without retries, it gets at least a shard for two records per tick.
            let shards = stream.count();
            let reshards = stream.simulation.resharded;
            assert!(
                waiting.is_empty() && u64::from(shards) <= records + 1 && reshards <= reshards_max,
                "{records} {window} {start}: {shards} {reshards}"
            );
        }
    }
}

#[test]
fn a_step_takes_one_reshard_wherever_it_starts_between_two_readings() {
    for start in 600..650 {
        let mut stream = Stream::new(Policy::new(1, 100), 2);
        for tick in 0..start + 400 {
            let keys = stream.new_keys(if tick < start { 4 } else { 40 });
            let throttled = stream.put(keys, 1);
            assert!(throttled.is_empty() || tick <= start + 70, "{start} {tick}");
        }
        let shards = stream.count();
        let reshards = stream.simulation.resharded;
        assert!(
            (14..=32).contains(&shards) && reshards == 1,
            "{start}: {shards} {reshards}"
        );
    }
}

#[test]
fn a_hot_key_with_few_samples_is_reported_and_its_splits_end() {
    let hot = HashKey::new(u128::MAX / 3);
    for hot_key in [HotKeyPolicy::Isolate, HotKeyPolicy::Report] {
        for (period, batch, others) in [(2, 1, 0), (20, 10, 0), (100, 10, 0), (2, 1, 1)] {
            let mut stream = Stream::new(
                Policy {
                    hot_key,
                    ..Policy::new(4, 200)
                },
                4,
            );
            for tick in 0..3_000 {
                let mut keys = stream.new_keys(if tick % 10 == 1 { others } else { 0 });
                keys.extend(vec![hot; if tick % period == 1 { batch } else { 0 }]);
                stream.put(keys, 300_000);
            }
            assert!(
                stream.count() <= 9,
                "{hot_key:?} {period}: {}",
                stream.count()
            );
            let reported = stream.plan.hot_keys.first().and_then(|it| it.key);
            assert_eq!(reported, Some(hot), "{hot_key:?} {period}");
        }
    }
}

#[test]
fn bursts_that_no_split_divides_do_not_add_shards_without_end() {
    for others in [0, 1] {
        let mut stream = Stream::new(Policy::new(1, 1_000), 1);
        for tick in 0..12_000 {
            let mut keys = stream.new_keys(if tick % 4 == 1 { others } else { 0 });
            keys.extend(stream.new_keys((tick % 20 == 0).into()).repeat(60));
            stream.put(keys, 1);
        }
        assert!(
            stream.count() <= 12,
            "a new key for each batch: {}",
            stream.count()
        );
    }
    let mut stream = Stream::new(Policy::new(1, 1_000), 1);
    for tick in 0..12_000 {
        let keys = stream.new_keys((tick % 3 == 0).into()).into_iter();
        let random = keys.map(|key| HashKey::of_partition_key(&key.to_string()));
        stream.put(random.collect(), 900_000);
    }
    assert!(stream.count() <= 32, "large records: {}", stream.count());
}

#[test]
fn at_the_maximum_the_boundaries_follow_the_load() {
    // Records per tick in each quarter of the hash keys, first and later. A shard takes four.
    for phases in [
        [[8, 0, 0, 0], [0, 0, 0, 8]],
        [[6, 2, 3, 2], [2, 2, 2, 7]],
        [[14, 0, 0, 0], [3, 3, 3, 3]],
    ] {
        let mut stream = Stream::new(Policy::new(4, 4), 4);
        for quarters in phases {
            let mut throttled = 0;
            let mut reshards = 0;
            for tick in 0..6_000 {
                let mut keys = Vec::new();
                for (quarter, count) in (0_u128..).zip(quarters) {
                    let within = |key: HashKey| HashKey::new((key.value() >> 2) | (quarter << 126));
                    keys.extend(stream.new_keys(count).into_iter().map(within));
                }
                throttled += stream.put(keys, 1).len();
                if tick == 4_000 {
                    throttled = 0;
                    reshards = stream.simulation.resharded;
                }
            }
            assert!(throttled < 300, "{quarters:?}: {throttled}");
            assert_eq!(
                (stream.count(), stream.simulation.resharded),
                (4, reshards),
                "{quarters:?}"
            );
        }
    }
}

/// Ten minutes with three quarters of a shard, and a consumer that reads once a second. Returns the highest lag of the
/// second half.
fn consume(stream: &mut Stream, read: impl Fn(&mut Stream, u64) -> Duration) -> Duration {
    let mut highest = Duration::ZERO;
    for tick in 0..6_000 {
        let keys = stream.new_keys(3);
        stream.put(keys, 1);
        if tick % 10 == 0 {
            let lag = read(stream, tick / 10);
            highest = if tick < 3_000 { lag } else { highest.max(lag) };
        }
    }
    highest
}

#[test]
fn a_consumer_that_is_limited_per_shard_gets_shards_and_keeps_them() {
    let mut stream = Stream::new(eager(1, 100), 1);
    let lag = consume(&mut stream, |stream, _| stream.read(13, usize::MAX));
    assert!(lag < Duration::from_secs(30), "{lag:?}");
    assert!((3..=6).contains(&stream.count()), "{}", stream.count());
    assert_eq!(stream.simulation.resharded, 1);
}

#[test]
fn splits_stop_if_they_do_not_help_a_consumer() {
    let mut stream = Stream::new(eager(1, 100), 1);
    consume(&mut stream, |stream, _| stream.read(usize::MAX, 16));
    assert_eq!(stream.simulation.resharded, 1);
    assert_eq!(stream.plan.limited_by, Some(Limit::Consumer));
    assert_eq!(stream.plan.hold, Some(Hold::LagGrows(None)));
}

#[test]
fn a_consumer_that_stops_and_catches_up_causes_no_split() {
    let mut stream = Stream::new(Policy::new(1, 100), 1);
    let read = |stream: &mut Stream, second| match second {
        60..240 => Duration::ZERO,
        _ => stream.read(80, usize::MAX),
    };
    consume(&mut stream, read);
    assert_eq!(stream.simulation.resharded, 0);
}
