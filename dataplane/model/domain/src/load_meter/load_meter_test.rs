//! Tests the meter behind a real write limit of 100 records per second.

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::HashKey;
use crate::Record;
use crate::throttle::{ReadThrottle, WriteThrottle};

const START: Timestamp = Timestamp::from_secs(1_700_000_000);
const LIMITS: ShardLimits = ShardLimits {
    write_records_per_sec: Some(100),
    ..ShardLimits::aws()
};

fn at(millis: u64) -> Timestamp {
    START.plus(Duration::from_millis(millis))
}

struct Shard {
    meter: LoadMeter,
    throttle: WriteThrottle,
}

impl Shard {
    fn new(limits: &ShardLimits) -> Self {
        Self {
            meter: LoadMeter::default(),
            throttle: WriteThrottle::new(limits, START),
        }
    }

    /// Puts one record for each key. Returns the throttled keys.
    fn put(&mut self, keys: impl IntoIterator<Item = u64>, millis: u64) -> Vec<u64> {
        let throttled = keys.into_iter().filter(|key| {
            let record = Record {
                partition_key: None,
                explicit_hash_key: Some(HashKey::new(u128::from(*key))),
                data: Bytes::from_static(b"x"),
            };
            let is_admitted = self.throttle.take(at(millis), 1).is_ok();
            self.meter.offer(&record, is_admitted, &LIMITS, at(millis));
            !is_admitted
        });
        throttled.collect()
    }

    fn report(&self, millis: u64) -> LoadReport {
        let report = self.meter.report(at(millis)).expect("it had traffic");
        assert!(report.is_plausible(), "{report:?}");
        report
    }
}

fn assert_near(value: f64, expected: f64) {
    assert!(
        (value - expected).abs() <= 0.06 * expected,
        "{value} is not {expected}"
    );
}

#[test]
fn retries_are_not_new_load() {
    let mut shard = Shard::new(&LIMITS);
    let mut waiting = Vec::new();
    for tick in 0..700 {
        waiting.extend(tick * 13..(tick + 1) * 13);
        waiting = shard.put(waiting, tick * 100);
    }
    let report = shard.report(69_950);
    assert_near(report.load, 1.3);
    assert_near(report.accepted, 1.0);
    assert!(report.throttled > 100.0 && report.peak < 1.4, "{report:?}");
}

#[test]
fn equal_records_that_are_never_retried_are_all_load() {
    for distinct in [1, 50, 500, 2_000] {
        let mut shard = Shard::new(&LIMITS);
        for second in 0..100 {
            let keys = (second * 500..(second + 1) * 500).map(|key| key % distinct);
            shard.put(keys, second * 1_000);
        }
        assert_near(shard.report(99_500).load, 5.0);
    }
}

#[test]
fn a_batch_shows_as_a_peak_until_the_next_scrape() {
    let mut shard = Shard::new(&LIMITS);
    shard.put(0..300, 0);
    shard.put(300..301, 30_000);
    let report = shard.report(60_000);
    assert_near(report.peak, 3.0);
    assert_near(report.peak_age_secs, 60.0);
    assert_near(report.load, 0.0);
    assert_near(shard.report(80_000).peak, 0.01);
    assert_eq!(shard.meter.report(at(110_000)), None);
}

#[test]
fn a_clock_that_goes_back_leaves_no_load_behind() {
    let mut shard = Shard::new(&LIMITS);
    shard.put(0..300, 3_600_000);
    assert_eq!(shard.meter.report(START), None);
    shard.put(300..310, 0);
    assert_near(shard.report(1_000).peak, 0.1);
}

/// The slowest pace that is reported while a reader reads at these times. `position` gives the arrival time of the first
/// record of a read. Each record's ordinal is its arrival time.
fn slowest_pace(times: &[u64], position: impl Fn(u64) -> u64) -> f64 {
    let mut meter = LoadMeter::default();
    let paces = times.iter().zip(&times[1..]).map(|(now, next)| {
        let read = Read {
            first_ordinal: position(*now),
            next_ordinal: position(*next).max(position(*now) + 1),
            first_arrival: at(position(*now) * 1_000),
            polled_bytes: 0,
        };
        meter.read(read, &LIMITS, at(now * 1_000));
        let report = meter.report(at(now * 1_000)).expect("it was read");
        report.reader_pace
    });
    paces.fold(1.0, f64::min)
}

#[test]
fn only_a_reader_that_moves_and_falls_behind_is_slow() {
    let every = |secs: usize| (1_000..1_600).step_by(secs).collect::<Vec<u64>>();
    assert_near(
        slowest_pace(&every(3), |now| 1_000 + (now - 1_000) / 3),
        0.333,
    );
    let growing_batches = [1_001, 1_002, 1_004, 1_008, 1_016, 1_032, 1_064, 1_128];
    assert_near(slowest_pace(&growing_batches, |now| 500 + now / 2), 0.5);
    assert_near(slowest_pace(&every(1), |now| now - 1), 1.0);
    // Once a minute.
    assert_near(slowest_pace(&every(60), |now| now - 60), 1.0);
    // Catching up.
    assert_near(slowest_pace(&every(1), |now| (now - 1_000) * 2), 1.0);
    // Stuck at one record.
    assert_near(slowest_pace(&every(1), |_| 1_000), 1.0);
    let paused: Vec<_> = (1_000..1_050).chain(1_200..1_400).collect();
    let after_pause = |now: u64| match now.checked_sub(1_200) {
        Some(since) => (1_050 + 3 * since).min(now),
        None => now,
    };
    assert_near(slowest_pace(&paused, after_pause), 1.0);
}

#[test]
fn readers_that_take_turns_at_the_read_limit_are_slow() {
    // Each reads to the end of a shard with 0.75 MiB/s, or 10 MiB, whenever the limit lets it.
    for (readers, expected) in [(1, 1.0), (2, 1.0), (4, 0.85 / 1.5)] {
        let mut meter = LoadMeter::default();
        let mut slowest = 1.0_f64;
        let mut throttle = ReadThrottle::new(&LIMITS, START);
        let mut positions = vec![0; readers];
        for second in 1..80 {
            positions.rotate_left(1);
            for position in &mut positions {
                let now = at(second * 1_000);
                if throttle.admit_call(now).is_ok() {
                    let next = second.min(*position + 13);
                    let read = Read {
                        first_ordinal: *position,
                        next_ordinal: next,
                        first_arrival: at(*position * 1_000),
                        polled_bytes: (next - *position) * (3 << 18),
                    };
                    throttle.charge(now, read.polled_bytes);
                    meter.read(read, &LIMITS, now);
                    *position = next;
                } else {
                    meter.read_throttled(*position, now);
                }
                slowest = slowest.min(meter.report(now).expect("it was read").reader_pace);
            }
        }
        assert!(
            slowest <= expected * 1.01 && slowest >= expected * 0.7,
            "{readers}: {slowest}"
        );
    }
}

#[test]
fn the_read_load_is_a_fraction_of_the_read_limit() {
    let mut meter = LoadMeter::default();
    for second in 0..200 {
        let read = Read {
            first_ordinal: second,
            next_ordinal: second + 1,
            first_arrival: at(second * 1_000),
            polled_bytes: 1 << 20,
        };
        meter.read(read, &LIMITS, at(second * 1_000));
    }
    assert_near(meter.report(at(200_000)).expect("it was read").read, 0.5);
}

proptest! {
    #[test]
    fn a_limit_a_little_above_the_peak_throttles_nothing(
        batches in prop::collection::vec((0_u64..1_500, 1_u64..200), 1..6),
    ) {
        let run = |limit: u64| {
            let mut shard = Shard::new(&ShardLimits { write_records_per_sec: Some(limit), ..LIMITS });
            let (mut now, mut key, mut throttled) = (0, 0, 0);
            for (pause, count) in &batches {
                now += pause;
                throttled += shard.put(key..key + count, now).len();
                key += count;
            }
            (shard.report(now).peak, throttled)
        };
        let (peak, throttled) = run(100);
        prop_assert!(peak <= 1.001 || throttled > 0, "{peak}");
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let enough = (peak * 140.0).ceil() as u64;
        prop_assert_eq!(run(enough).1, 0);
    }
}
