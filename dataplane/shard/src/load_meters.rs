//! The load meters of the shards that this process serves.
//!
//! Invariant: a shard has a meter only for a short time after its last traffic.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anabranch_domain::load_meter::{LoadMeter, LoadReport, Read};
use anabranch_domain::quota::ShardLimits;
use anabranch_domain::{Record, ShardId, ShardUid, StreamName, Timestamp};
use anabranch_shard_api::ShardRef;

/// A gateway sends postponed records again within this time, or never.
const RESEND_WITHIN: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub struct ShardMeters {
    reporter: String,
    by_shard: Mutex<HashMap<ShardUid, Arc<Mutex<Meter>>>>,
}

#[derive(Debug)]
pub(crate) struct Meter {
    stream: StreamName,
    id: ShardId,
    /// What the fractions in `load` refer to.
    limits: ShardLimits,
    load: LoadMeter,
    /// Records that were counted and will come again.
    postponed: u64,
    postponed_at: Timestamp,
}

/// The report of a shard, with its names.
#[derive(Debug)]
pub(crate) struct ShardReport {
    pub uid: ShardUid,
    pub stream: StreamName,
    pub id: ShardId,
    pub report: LoadReport,
}

impl ShardMeters {
    /// `reporter` names this process in its reports.
    pub fn new(reporter: String) -> Self {
        Self {
            reporter,
            by_shard: Mutex::default(),
        }
    }

    pub(crate) fn reporter(&self) -> &str {
        &self.reporter
    }

    /// Calls `count` with the meter of a shard. A shard whose limits have changed starts with an empty meter.
    pub(crate) fn with<T>(
        &self,
        shard_ref: ShardRef<'_>,
        limits: &ShardLimits,
        count: impl FnOnce(&mut Meter) -> T,
    ) -> T {
        let new = || Meter {
            stream: shard_ref.stream.clone(),
            id: shard_ref.id,
            limits: *limits,
            load: LoadMeter::default(),
            postponed: 0,
            postponed_at: Timestamp::EPOCH,
        };
        let meter = {
            let mut by_shard = lock(&self.by_shard);
            let meter = by_shard.entry(shard_ref.uid);
            Arc::clone(meter.or_insert_with(|| Arc::new(Mutex::new(new()))))
        };
        let mut meter = lock(&meter);
        if meter.limits != *limits {
            *meter = new();
        }
        count(&mut meter)
    }

    /// `None` if the shard is idle.
    pub(crate) fn report(&self, shard: ShardUid, now: Timestamp) -> Option<LoadReport> {
        let meter = lock(&self.by_shard).get(&shard).map(Arc::clone)?;
        lock(&meter).load.report(now)
    }

    /// The reports of all shards that are not idle.
    pub(crate) fn reports(&self, now: Timestamp) -> Vec<ShardReport> {
        // Appends must not wait for all reports.
        let meters = lock(&self.by_shard).clone();
        let reports = meters.into_iter().filter_map(|(uid, meter)| {
            let meter = lock(&meter);
            Some(ShardReport {
                report: meter.load.report(now)?,
                uid,
                stream: meter.stream.clone(),
                id: meter.id,
            })
        });
        reports.collect()
    }

    /// Frees the meters of idle shards.
    pub(crate) fn remove_idle(&self, now: Timestamp) {
        let meters = lock(&self.by_shard).clone();
        for (uid, meter) in meters {
            if lock(&meter).load.report(now).is_none() {
                lock(&self.by_shard).remove(&uid);
            }
        }
    }

    pub(crate) fn remove_deleted(&self, deleted: &HashSet<ShardUid>) {
        lock(&self.by_shard).retain(|shard, _| !deleted.contains(shard));
    }
}

impl Meter {
    /// Counts a record of a put, unless it stands for one that was postponed.
    pub(crate) fn offer(&mut self, record: &Record, is_admitted: bool, now: Timestamp) {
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

/// A poisoned lock is safe to use: a partly updated meter is still a valid estimate.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
