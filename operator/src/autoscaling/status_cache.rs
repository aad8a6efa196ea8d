//! Passes the autoscaler's part of each stream's status to the stream controller, which writes the status.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_crds::condition::{ConditionType, ConditionUpdate, Reason};
use anabranch_crds::data_stream::AutoscalingStatus;
use parking_lot::Mutex;

#[derive(Debug, Clone, PartialEq, Default)]
pub struct StreamReport {
    pub conditions: Vec<ConditionUpdate>,
    /// `status.autoscaling`. None where autoscaling is off.
    pub status: Option<AutoscalingStatus>,
}

impl StreamReport {
    /// Sets the condition `ScalingLimited` to what the stream needs, and the reason of its pool.
    pub(super) fn limit_by_pool(&mut self, need: &str, limit: &str) {
        let kind = ConditionType::ScalingLimited;
        let update = ConditionUpdate::holds(kind, Reason::LimitReached, format!("{need}: {limit}"));
        self.conditions.retain(|condition| condition.kind != kind);
        self.conditions.push(update);
    }
}

/// Reports by name of the `DataStream` object.
#[derive(Debug, Default)]
pub struct StatusCache(Mutex<BTreeMap<String, StreamReport>>);

impl StatusCache {
    /// None until the autoscaler has checked the stream.
    pub fn read(&self, object: &str) -> Option<StreamReport> {
        let reports = self.0.lock();
        reports.get(object).cloned()
    }

    pub fn write(&self, object: &str, report: StreamReport) {
        let mut reports = self.0.lock();
        reports.insert(object.to_owned(), report);
    }

    /// Drops the reports of all other objects.
    pub fn retain(&self, objects: &BTreeSet<String>) {
        let mut reports = self.0.lock();
        reports.retain(|object, _| objects.contains(object));
    }
}
