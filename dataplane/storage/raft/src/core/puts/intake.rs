//! Applies the write limits of one shard, and measures its load.
//!
//! The arithmetic is in `anabranch_domain::throttle`. A restart fills all buckets, as AWS's own failover does.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::load_meter::{LoadReport, Read};
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::quota::ShardLimits;
use anabranch_domain::throttle::WriteThrottle;
use anabranch_domain::{HashKeyRange, Timestamp};
use anabranch_shard_api::{Attempt, Retry};
use anabranch_store::entry::PackedRecords;

use super::calls::Outcome;
use super::event::Traffic;
use super::meter::Meter;
use super::sketch::SampledSketch;

/// The metrics of the puts to one shard. No method waits.
pub trait PutCounters: Send + Sync {
    fn count_stored(&self, records: u64, bytes: u64);

    /// Counts what the write limit has refused.
    fn count_refused(&self, records: u64, bytes: u64);
}

/// The write limits, the load meter and the load sketch of one shard.
pub struct Intake {
    limits: ShardLimits,
    throttle: WriteThrottle,
    /// Exists only for a short time after the last traffic.
    meter: Option<Box<Meter>>,
    sketch: Option<Box<SampledSketch>>,
    range: HashKeyRange,
    /// They weigh the records in the sketch.
    default_limits: ShardLimits,
    counters: Arc<dyn PutCounters>,
}

/// The records of an append that exceed the write limit, and the later ones with their partition keys.
#[derive(Debug, Default)]
pub(crate) struct Throttled {
    pub indexes: Vec<usize>,
    bytes: u64,
}

impl Intake {
    /// Starts with full buckets.
    pub fn new(
        range: HashKeyRange,
        limits: ShardLimits,
        default_limits: ShardLimits,
        counters: Arc<dyn PutCounters>,
        now: Timestamp,
    ) -> Self {
        Self {
            limits,
            throttle: WriteThrottle::new(&limits, now),
            meter: None,
            sketch: None,
            range,
            default_limits,
            counters,
        }
    }

    /// Fills the buckets. A shard whose limits have changed starts with an empty meter.
    pub fn set_limits(&mut self, limits: ShardLimits, now: Timestamp) {
        self.meter.take_if(|_| self.limits != limits);
        self.limits = limits;
        self.throttle = WriteThrottle::new(&limits, now);
    }

    /// `None` if the shard is idle.
    pub fn report(&self, now: Timestamp) -> Option<LoadReport> {
        self.meter.as_ref()?.report(now)
    }

    /// `None` if the shard had no writes.
    pub fn sketch(&self) -> Option<LoadSketch> {
        Some(self.sketch.as_ref()?.sketch().clone())
    }

    pub fn free_idle_meter(&mut self, now: Timestamp) {
        self.meter.take_if(|meter| meter.is_idle(now));
    }

    pub fn measure_read(&mut self, read: Read, now: Timestamp) {
        self.meter().read(read, now);
    }

    pub fn measure_throttled_read(&mut self, ordinal: u64, now: Timestamp) {
        self.meter().read_throttled(ordinal, now);
    }

    fn meter(&mut self) -> &mut Meter {
        (self.meter).get_or_insert_with(|| Box::new(Meter::new(self.limits)))
    }

    /// Takes from the write limit what it has room for.
    pub(crate) fn throttle(&mut self, records: &PackedRecords, now: Timestamp) -> Throttled {
        let new_sketch = || Box::new(SampledSketch::new(self.range, &self.default_limits, now));
        let sketch = self.sketch.get_or_insert_with(new_sketch);
        sketch.offer(records, now);

        let mut throttled = Throttled::default();
        let mut keys: Option<HashSet<&str>> = None;
        for (index, record) in records.views().enumerate() {
            let bytes = record.counted_len() as u64;
            let known = keys.as_ref().zip(record.partition_key);
            let follows_throttled = known.is_some_and(|(keys, key)| keys.contains(key));
            if follows_throttled || self.throttle.take(now, bytes).is_err() {
                keys.get_or_insert_default().extend(record.partition_key);
                throttled.bytes += bytes;
                throttled.indexes.push(index);
            }
        }
        throttled
    }

    pub(crate) fn measure(
        &mut self,
        records: &PackedRecords,
        throttled: &Throttled,
        now: Timestamp,
    ) {
        let meter = self.meter();
        for (index, record) in records.views().enumerate() {
            meter.offer(
                record,
                throttled.indexes.binary_search(&index).is_err(),
                now,
            );
        }
    }

    pub(crate) fn count_refused(&self, throttled: &Throttled) {
        let records = throttled.indexes.len() as u64;
        self.counters.count_refused(records, throttled.bytes);
    }

    /// Counts the `outcome` of an append that has taken `delay`.
    pub(crate) fn count(
        &mut self,
        traffic: Traffic,
        outcome: &Outcome,
        delay: impl FnOnce() -> Duration,
    ) {
        let records = traffic.records.into();
        match outcome {
            Ok(_) => self.counters.count_stored(records, traffic.counted_bytes),
            // The gateway sends these records again, and they must count only once.
            Err(error) if traffic.attempt == Attempt::First && error.retry() == Retry::Later => {
                self.throttle.give_back(records, traffic.counted_bytes);
                if traffic.is_measured {
                    self.meter().postpone(records, traffic.put_at.plus(delay()));
                }
            }
            Err(_) => {}
        }
    }
}
