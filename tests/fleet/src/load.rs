//! Invents the traffic of a shard. It is spread evenly over the hash keys.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anabranch_domain::load_meter::{LoadMeter, LoadReport, RATE_WINDOW};
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::quota::ShardLimits;
use anabranch_domain::{HashKey, HashKeyRange, LoadCounts, Record, Timestamp};

/// A shard accepts one record in each millisecond, so the steady load is half of its limit.
const MILLIS_PER_RECORD: u64 = 2;
const STEADY_LOAD: f64 = 0.5;
const NOISE: f64 = 0.02;
const OVERLOAD_RECORDS_PER_MILLI: u64 = 2;
const RECORD_BYTES: u64 = 1000;
const SKETCH_KEYS: u128 = 256;

pub(crate) fn now() -> Timestamp {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH);
    Timestamp::EPOCH.plus(elapsed.unwrap_or_default())
}

/// The steady traffic within `duration`. One consumer reads all of it.
pub(crate) fn counts(duration: Duration) -> LoadCounts {
    let records = Timestamp::EPOCH.plus(duration).as_millis() / MILLIS_PER_RECORD;
    LoadCounts {
        accepted_records: records,
        accepted_bytes: records * RECORD_BYTES,
        read_bytes: records * RECORD_BYTES,
        ..LoadCounts::default()
    }
}

pub(crate) fn steady() -> LoadReport {
    let load = STEADY_LOAD + NOISE * (fastrand::f64() - 0.5);
    LoadReport {
        load,
        accepted: load,
        peak: load,
        // The read limit is twice the write limit.
        read: load / 2.0,
        ..LoadReport::IDLE
    }
}

/// Replays the last seconds through the meter of a real pod, so that the report rises as gradually as a real one.
pub(crate) fn overloaded(since: Timestamp) -> LoadReport {
    let end = now();
    let mut meter = LoadMeter::default();
    for millis in end.minus(2 * RATE_WINDOW).as_millis()..end.as_millis() {
        let at = Timestamp::from_millis(millis);
        let records = if at >= since {
            OVERLOAD_RECORDS_PER_MILLI
        } else {
            u64::from(millis.is_multiple_of(MILLIS_PER_RECORD))
        };
        for index in 0..records {
            let key = fastrand::u128(..);
            let record = Record {
                partition_key: None,
                explicit_hash_key: Some(HashKey::new(key)),
                data: key.to_be_bytes().to_vec().into(),
            };
            meter.offer(&record, index == 0, &ShardLimits::aws(), at);
        }
    }
    meter.report(end).expect("the meter has recent records")
}

pub(crate) fn sketch(range: HashKeyRange) -> LoadSketch {
    let at = now();
    let start = range.start().value();
    let step = (range.end().value() - start) / SKETCH_KEYS;
    let mut sketch = LoadSketch::new(range, at);
    for index in 0..SKETCH_KEYS {
        sketch.add(HashKey::new(start + index * step + step / 2), 1.0, at);
    }
    sketch
}
