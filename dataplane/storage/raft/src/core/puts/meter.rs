//! The load meter of one shard. It counts a record once, even if the gateway has to send it again.

use std::time::Duration;

use anabranch_domain::load_meter::{LoadMeter, LoadReport, Read};
use anabranch_domain::quota::ShardLimits;
use anabranch_domain::{RecordView, Timestamp};

/// A gateway sends postponed records again within this time, or never.
const RESEND_WITHIN: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct Meter {
    /// What the fractions in `load` refer to.
    limits: ShardLimits,
    load: LoadMeter,
    /// Records that were counted and will come again.
    postponed: u64,
    postponed_at: Timestamp,
}

impl Meter {
    pub(crate) fn new(limits: ShardLimits) -> Self {
        Self {
            limits,
            load: LoadMeter::default(),
            postponed: 0,
            postponed_at: Timestamp::EPOCH,
        }
    }

    pub(crate) fn is_idle(&self, now: Timestamp) -> bool {
        self.load.is_idle(now)
    }

    /// `None` if the shard is idle.
    pub(crate) fn report(&self, now: Timestamp) -> Option<LoadReport> {
        self.load.report(now)
    }

    /// Counts a record of a put, unless it is taken to be the resend of a postponed record.
    pub(crate) fn offer(&mut self, record: RecordView<'_>, is_admitted: bool, now: Timestamp) {
        if is_admitted && self.awaited(now) > 0 {
            self.postponed -= 1;
        } else {
            self.load.offer(record, is_admitted, &self.limits, now);
        }
    }

    /// Notes that the gateway will send `records` admitted records again. They keep the time of their first arrival, so a
    /// stall does not look like a burst.
    pub(crate) fn postpone(&mut self, records: u64, now: Timestamp) {
        self.postponed = self.awaited(now) + records;
        self.postponed_at = now;
    }

    pub(crate) fn read(&mut self, read: Read, now: Timestamp) {
        self.load.read(read, &self.limits, now);
    }

    pub(crate) fn read_throttled(&mut self, ordinal: u64, now: Timestamp) {
        self.load.read_throttled(ordinal, now);
    }

    fn awaited(&self, now: Timestamp) -> u64 {
        if self.postponed > 0 && now.saturating_since(self.postponed_at) <= RESEND_WITHIN {
            self.postponed
        } else {
            0
        }
    }
}
