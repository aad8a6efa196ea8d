//! Measures the load of a shard for the autoscaler, on the replica that serves the requests.
//!
//! ```text
//! offer ─► retries   is this record a retry of a throttled one?
//!       └► writes    the last seconds, and the peaks of the last 75 s
//! read  ─► readers   the pace of each reader
//!                          └► LoadReport ─► Prometheus, or a call to the pod
//! ```
//!
//! A report has rates and peaks, and no counters. So a single sample tells the load, at any scrape interval and after any restart.

mod readers;
mod retries;
mod writes;

use std::time::Duration;

pub use readers::Read;
use readers::Readers;
use retries::Retries;
use writes::Writes;

use crate::quota::ShardLimits;
use crate::{RecordView, Timestamp};

#[cfg(test)]
mod load_meter_test;

/// The rates of a report are means over this time.
pub const RATE_WINDOW: Duration = Duration::from_secs(5);
/// A report shows a peak for this long: more than the default scrape interval of Prometheus.
pub const PEAK_WINDOW: Duration = Duration::from_secs(75);

/// The load of a shard on one replica. Loads are fractions of the shard's limit of bytes or of records, whichever is
/// higher.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LoadReport {
    /// New records, accepted or throttled. Retries of throttled records are left out.
    pub load: f64,
    /// Accepted records, including retries.
    pub accepted: f64,
    /// Throttled records, including retries.
    pub throttled: f64,
    /// The smallest limit that would have throttled no new record within [`PEAK_WINDOW`]. A shard takes one second's
    /// worth at once, so a batch of twice that is a peak of 2. While producers hold records back, it is the rate at
    /// which they sent until they were throttled. A burst that no split divides, of one key or a few large records, counts
    /// as at most 1.
    pub peak: f64,
    /// Seconds since the load was last near `peak`.
    pub peak_age_secs: f64,
    /// Bytes that `GetRecords` returned in about the last 30 s, as a fraction of the read limit.
    pub read: f64,
    /// The speed of the slowest reader, in seconds of the shard's records per second. It is 1 unless a reader is falling behind.
    /// A reader that has stopped does not count. If the read limit is too low for all readers, this is the speed that it allows
    /// each.
    pub reader_pace: f64,
}

impl LoadReport {
    /// The load of a replica that has no report.
    pub const IDLE: Self = Self {
        load: 0.0,
        accepted: 0.0,
        throttled: 0.0,
        peak: 0.0,
        peak_age_secs: 0.0,
        read: 0.0,
        reader_pace: 1.0,
    };

    pub fn has_retries(&self) -> bool {
        self.accepted + self.throttled > 1.05 * self.load && self.throttled > 0.0
    }

    /// Whether producers seem to send new records only as their retries succeed. `load` is then a lower bound.
    pub fn is_held_back(&self) -> bool {
        self.has_retries() && self.load < 1.5 * self.accepted
    }

    /// Whether all values are numbers that a meter can report.
    pub fn is_plausible(&self) -> bool {
        let values = [
            self.load,
            self.accepted,
            self.throttled,
            self.peak,
            self.peak_age_secs,
            self.read,
        ];
        values.iter().all(|value| (0.0..1e12).contains(value))
            && self.reader_pace > 0.0
            && self.reader_pace <= 1.0
    }
}

/// The recent traffic of one shard on one replica. It needs about 4 KB, and at most 600 KB while the shard throttles.
#[derive(Clone, Debug, Default)]
pub struct LoadMeter {
    writes: Writes,
    retries: Retries,
    readers: Readers,
    used_at: Option<Timestamp>,
}

impl LoadMeter {
    /// Counts a record that a producer sent, and whether the write limit admitted it.
    pub fn offer<'a>(
        &mut self,
        record: impl Into<RecordView<'a>>,
        is_admitted: bool,
        limits: &ShardLimits,
        now: Timestamp,
    ) {
        let record = record.into();
        self.advance(now);
        let new = self.retries.share_of_new(record, is_admitted, now);
        let bytes = record.counted_len() as u64;
        let cost = writes::Cost {
            bytes: fraction(bytes, limits.write_bytes_per_sec),
            records: fraction(1, limits.write_records_per_sec),
        };
        self.writes
            .add(key_hash(record), cost, new, is_admitted, now);
    }

    /// Counts a consumer's read that returned records.
    pub fn read(&mut self, read: Read, limits: &ShardLimits, now: Timestamp) {
        self.advance(now);
        let cost = fraction(read.polled_bytes, limits.read_bytes_per_sec);
        self.readers.add(read, cost, now);
    }

    /// Counts a `GetRecords` from `ordinal` on that the read limit throttled.
    pub fn read_throttled(&mut self, ordinal: u64, now: Timestamp) {
        self.advance(now);
        self.readers.add_throttled(ordinal, now);
    }

    /// Whether the shard had no traffic within [`PEAK_WINDOW`]. The meter can then be dropped.
    pub fn is_idle(&self, now: Timestamp) -> bool {
        // Ignores traffic with a future time, which comes from a clock that was ahead.
        let used_at = self.used_at.filter(|at| *at <= now.plus(RATE_WINDOW));
        used_at.is_none_or(|at| now.saturating_since(at) > PEAK_WINDOW)
    }

    /// `None` if the shard is idle.
    pub fn report(&self, now: Timestamp) -> Option<LoadReport> {
        (!self.is_idle(now)).then(|| LoadReport {
            read: self.readers.load(now),
            reader_pace: self.readers.slowest_pace(now),
            ..self.writes.report(now)
        })
    }

    /// Starts again if the clock has gone back. Concurrent requests may be a little out of order.
    fn advance(&mut self, now: Timestamp) {
        if self.used_at.is_some_and(|at| at > now.plus(RATE_WINDOW)) {
            *self = Self::default();
        }
        self.used_at = self.used_at.max(Some(now));
    }
}

/// Tells the keys of consecutive records apart. FNV-1a, which is quick for short keys.
#[allow(clippy::cast_possible_truncation, reason = "both halves count")]
fn key_hash(record: RecordView<'_>) -> Option<u64> {
    let of_explicit =
        |key: crate::HashKey| (key.value() >> 64) as u64 ^ (key.value() as u64).rotate_left(1);
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let of_text = || {
        Some(
            record
                .partition_key?
                .bytes()
                .fold(0xcbf2_9ce4_8422_2325, step),
        )
    };
    record.explicit_hash_key.map(of_explicit).or_else(of_text)
}

/// `amount` in seconds of the limit. Zero without a limit.
#[allow(clippy::cast_precision_loss, reason = "a fraction")]
fn fraction(amount: u64, limit: Option<u64>) -> f64 {
    limit.map_or(0.0, |limit| amount as f64 / limit.max(1) as f64)
}
