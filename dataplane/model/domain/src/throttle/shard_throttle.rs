//! The limits of one shard: those of its writers, and those that its readers share.

use super::{Bucket, RetryAfter};
use crate::Timestamp;
use crate::quota::ShardLimits;

/// A shard's limits for written bytes and records.
#[derive(Clone, Debug)]
pub struct WriteThrottle {
    bytes: Option<WrittenBytes>,
    records: Option<Bucket>,
}

impl WriteThrottle {
    pub fn new(limits: &ShardLimits, now: Timestamp) -> Self {
        Self {
            bytes: limits.write_bytes_per_sec.map(|rate| WrittenBytes {
                small: Bucket::new(rate, now),
                all: Bucket::new(rate, now),
            }),
            records: limits
                .write_records_per_sec
                .map(|rate| Bucket::new(rate, now)),
        }
    }

    /// Takes one record of this size (data and partition key) from both limits, or from none.
    pub fn take(&mut self, now: Timestamp, bytes: u64) -> Result<(), RetryAfter> {
        if let Some(records) = &mut self.records {
            records.check(now, 1)?;
        }
        if let Some(of_bytes) = &mut self.bytes {
            of_bytes.take(now, bytes)?;
        }
        if let Some(records) = &mut self.records {
            records.take(now, 1)?;
        }
        Ok(())
    }

    /// Refunds admitted records that were not written and will be sent again.
    pub fn give_back(&mut self, records: u64, bytes: u64) {
        if let Some(of_records) = &mut self.records {
            of_records.give_back(records);
        }
        if let Some(of_bytes) = &mut self.bytes {
            of_bytes.small.give_back(bytes);
            of_bytes.all.give_back(bytes);
        }
    }
}

/// The limit on bytes, with a burst capacity for large records: those that need a whole second of the limit, or more.
///
/// Other traffic keeps a bucket from ever being full, so a large record is admitted on credit. The capacity that small records
/// leave unused repays the debt, and the next large record waits for that. Over time, both together stay within the limit.
/// Source: <https://docs.aws.amazon.com/streams/latest/dev/large-records.html>
#[derive(Clone, Debug)]
struct WrittenBytes {
    small: Bucket,
    all: Bucket,
}

impl WrittenBytes {
    fn take(&mut self, now: Timestamp, bytes: u64) -> Result<(), RetryAfter> {
        if bytes < self.small.size() {
            self.small.take(now, bytes)?;
        } else {
            self.all.check_debt(now)?;
        }
        self.all.overdraw(now, bytes);
        Ok(())
    }
}

/// A shard's limits for `GetRecords` and `GetShardIterator`, shared by all readers.
#[derive(Clone, Debug)]
pub struct ReadThrottle {
    bytes: Option<Bucket>,
    calls: Option<Bucket>,
    iterator_calls: Option<Bucket>,
}

impl ReadThrottle {
    pub fn new(limits: &ShardLimits, now: Timestamp) -> Self {
        let bucket = |rate: Option<u64>| rate.map(|rate| Bucket::new(rate, now));
        Self {
            bytes: bucket(limits.read_bytes_per_sec),
            calls: bucket(limits.read_calls_per_sec),
            iterator_calls: bucket(limits.iterator_calls_per_sec),
        }
    }

    /// Admits one `GetRecords`, unless earlier responses have left a debt. A throttled call does not count.
    pub fn admit_call(&mut self, now: Timestamp) -> Result<(), RetryAfter> {
        if let Some(bytes) = &mut self.bytes {
            bytes.check_debt(now)?;
        }
        match &mut self.calls {
            Some(calls) => calls.take(now, 1),
            None => Ok(()),
        }
    }

    /// Refunds an admitted call that was forwarded to another replica.
    pub fn give_back_call(&mut self) {
        if let Some(calls) = &mut self.calls {
            calls.give_back(1);
        }
    }

    /// Charges the bytes that an admitted call returned.
    pub fn charge(&mut self, now: Timestamp, bytes: u64) {
        if let Some(of_bytes) = &mut self.bytes {
            of_bytes.charge(now, bytes);
        }
    }

    pub fn admit_iterator_call(&mut self, now: Timestamp) -> Result<(), RetryAfter> {
        match &mut self.iterator_calls {
            Some(calls) => calls.take(now, 1),
            None => Ok(()),
        }
    }
}
