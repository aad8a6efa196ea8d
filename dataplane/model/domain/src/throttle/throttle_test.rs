//! Tests properties of token buckets, and the cases that AWS documents.

use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::Timestamp;
use crate::quota::ShardLimits;

const MIB: u64 = 1024 * 1024;

fn at(ms: u64) -> Timestamp {
    Timestamp::from_millis(1_000_000 + ms)
}

fn retry(ms: u64) -> RetryAfter {
    RetryAfter(Duration::from_millis(ms))
}

#[test]
fn a_shard_accepts_a_burst_of_1000_records_and_then_one_per_millisecond() {
    let mut throttle = WriteThrottle::new(&ShardLimits::aws(), at(0));
    for _ in 0..1_000 {
        throttle.take(at(0), 100).unwrap();
    }
    assert_eq!(throttle.take(at(0), 100), Err(retry(1)));
    assert_eq!(throttle.take(at(1), 100), Ok(()));
    assert_eq!(throttle.take(at(1), 100), Err(retry(1)));
}

#[test]
fn a_record_larger_than_the_bucket_is_accepted_and_causes_debt() {
    let mut throttle = WriteThrottle::new(&ShardLimits::aws(), at(0));
    assert_eq!(throttle.take(at(0), 10 * MIB), Ok(()));
    assert_eq!(throttle.take(at(0), MIB), Err(retry(9_000)));
    assert_eq!(throttle.take(at(8_999), MIB), Err(retry(1)));
    assert_eq!(throttle.take(at(9_000), MIB), Ok(()));
}

#[test]
fn an_idle_shard_accepts_a_large_record_among_small_ones_and_again_after_a_refund() {
    for large in [MIB, MIB + 5, 2 * MIB, 10 * MIB] {
        let mut throttle = WriteThrottle::new(&ShardLimits::aws(), at(0));
        let batch = [64, 64, large, 64, 64];
        for _ in 0..2 {
            assert_eq!(batch.map(|bytes| throttle.take(at(0), bytes)), [Ok(()); 5]);
            throttle.give_back(5, batch.iter().sum());
        }
    }
}

#[test]
fn large_records_get_the_capacity_that_small_ones_leave() {
    let mut throttle = WriteThrottle::new(&ShardLimits::aws(), at(0));
    let mut large = 0;
    for now in (0..100_000).step_by(100) {
        assert_eq!(throttle.take(at(now), MIB * 8 / 100), Ok(()));
        large += u64::from(throttle.take(at(now), 2 * MIB).is_ok());
    }
    // A fifth of 100 MiB, and one record on credit.
    assert_eq!(large, 11);
}

#[test]
fn a_refused_record_takes_nothing() {
    let mut throttle = WriteThrottle::new(&ShardLimits::aws(), at(0));
    throttle.take(at(0), MIB - 1).unwrap();
    for _ in 0..2_000 {
        assert!(throttle.take(at(0), 2).is_err());
    }
    // If refused records counted, one second would not be enough.
    for _ in 0..999 {
        throttle.take(at(1_000), 1).unwrap();
    }
}

#[test]
fn reading_10_mib_blocks_calls_for_five_seconds() {
    let mut throttle = ReadThrottle::new(&ShardLimits::aws(), at(0));
    throttle.admit_call(at(0)).unwrap();
    throttle.charge(at(0), 10 * MIB);
    assert_eq!(throttle.admit_call(at(0)), Err(retry(5_000)));
    assert_eq!(throttle.admit_call(at(4_999)), Err(retry(1)));
    assert_eq!(throttle.admit_call(at(5_000)), Ok(()));
}

#[test]
fn small_reads_below_the_rate_are_never_refused() {
    let mut throttle = ReadThrottle::new(&ShardLimits::aws(), at(0));
    for call in 0..100 {
        throttle.admit_call(at(call * 200)).unwrap();
        throttle.charge(at(call * 200), 400 * 1024);
    }
}

#[test]
fn five_calls_per_second_are_admitted() {
    let mut throttle = ReadThrottle::new(&ShardLimits::aws(), at(0));
    for _ in 0..5 {
        throttle.admit_call(at(0)).unwrap();
        throttle.admit_iterator_call(at(0)).unwrap();
    }
    assert_eq!(throttle.admit_call(at(0)), Err(retry(200)));
    assert_eq!(throttle.admit_iterator_call(at(0)), Err(retry(200)));
}

#[test]
fn a_returned_call_can_be_used_again_and_a_full_bucket_stays_full() {
    let mut throttle = ReadThrottle::new(&ShardLimits::aws(), at(0));
    throttle.give_back_call();
    for _ in 0..5 {
        throttle.admit_call(at(0)).unwrap();
    }
    assert_eq!(throttle.admit_call(at(0)), Err(retry(200)));
    throttle.give_back_call();
    assert_eq!(throttle.admit_call(at(0)), Ok(()));
    assert_eq!(throttle.admit_call(at(0)), Err(retry(200)));
}

#[test]
fn a_clock_that_goes_back_neither_fills_the_bucket_nor_stops_it() {
    let mut bucket = Bucket::new(10, at(3_600_000));
    bucket.take(at(3_600_000), 10).unwrap();
    assert_eq!(bucket.take(at(0), 1), Err(retry(100)));
    assert_eq!(bucket.take(at(100), 1), Ok(()));
}

#[test]
fn without_limits_everything_is_admitted() {
    let mut write = WriteThrottle::new(&ShardLimits::unlimited(), at(0));
    let mut read = ReadThrottle::new(&ShardLimits::unlimited(), at(0));
    for _ in 0..10_000 {
        write.take(at(0), u64::MAX).unwrap();
        read.admit_call(at(0)).unwrap();
        read.charge(at(0), u64::MAX);
    }
}

proptest! {
    #[test]
    fn admitted_amounts_never_exceed_the_burst_and_the_rate(
        rate in 1_u64..1_000, takes in prop::collection::vec((0_u64..500, 1_u64..2_000), 1..200),
    ) {
        let mut bucket = Bucket::new(rate, at(0));
        let (mut now, mut taken, mut largest) = (0, 0, 0);
        for (pause_ms, amount) in takes {
            now += pause_ms;
            if bucket.take(at(now), amount).is_ok() {
                taken += amount;
                largest = largest.max(amount);
            }
        }
        // One full bucket at the start, the rate since then, and the debt of the last call.
        prop_assert!(taken <= rate + rate * now / 1_000 + 1 + largest);
    }

    #[test]
    fn a_retry_after_the_returned_time_succeeds(
        rate in 1_u64..5_000, first in 1_u64..20_000, second in 1_u64..20_000, now in 0_u64..10_000,
    ) {
        let mut bucket = Bucket::new(rate, at(0));
        let _ = bucket.take(at(now), first);
        if let Err(RetryAfter(wait)) = bucket.take(at(now), second) {
            let then = at(now).plus(wait);
            prop_assert!(bucket.check(then.minus(Duration::from_millis(1)), second).is_err());
            prop_assert_eq!(bucket.take(then, second), Ok(()));
        }
    }

    #[test]
    fn reading_more_never_shortens_the_wait(rate in 1_u64..5_000, less in 0_u64..50_000, more in 0_u64..50_000) {
        let wait = |amount: u64| {
            let mut bucket = Bucket::new(rate, at(0));
            bucket.charge(at(0), amount);
            bucket.check_debt(at(0)).err().map_or(Duration::ZERO, |retry| retry.0)
        };
        prop_assert!(wait(less.min(more)) <= wait(less.max(more)));
    }
}
