//! The load reports of a pod, as messages and as the values of a metric.

use std::collections::HashMap;

use anabranch_domain::ShardUid;
use anabranch_domain::load_meter::LoadReport;

use crate::messages::uid_from;
use crate::{Malformed, proto as pb};

/// The values of the label `signal` of the metric `anabranch_shard_load`, in the order of [`values_of`].
pub const SIGNALS: [&str; 7] = [
    "write",
    "accepted",
    "throttled",
    "peak",
    "peak_age_seconds",
    "read",
    "reader_pace",
];

/// All reports of one pod at one time. A shard without a report is idle on this pod.
#[derive(Debug, Clone, PartialEq)]
pub struct PodReports {
    /// Names the pod in its metrics: `NAMESPACE/POD/DISK`. The disk keeps clusters with equal names apart.
    pub reporter: String,
    pub by_shard: HashMap<ShardUid, LoadReport>,
}

impl PodReports {
    pub(crate) fn of(response: pb::LoadsResponse) -> Result<Self, Malformed> {
        let reports = response.reports.iter().map(from_message);
        Ok(Self {
            by_shard: reports.collect::<Result<_, _>>()?,
            reporter: response.reporter,
        })
    }
}

pub fn values_of(report: &LoadReport) -> [f64; SIGNALS.len()] {
    [
        report.load,
        report.accepted,
        report.throttled,
        report.peak,
        report.peak_age_secs,
        report.read,
        report.reader_pace,
    ]
}

pub fn from_values(values: [f64; SIGNALS.len()]) -> LoadReport {
    let [
        load,
        accepted,
        throttled,
        peak,
        peak_age_secs,
        read,
        reader_pace,
    ] = values;
    LoadReport {
        load,
        accepted,
        throttled,
        peak,
        peak_age_secs,
        read,
        reader_pace,
    }
}

pub fn to_message(uid: ShardUid, report: &LoadReport) -> pb::LoadReport {
    pb::LoadReport {
        uid: uid.to_bytes().to_vec().into(),
        load: report.load,
        accepted: report.accepted,
        throttled: report.throttled,
        peak: report.peak,
        peak_age_seconds: report.peak_age_secs,
        read: report.read,
        reader_pace: report.reader_pace,
    }
}

fn from_message(message: &pb::LoadReport) -> Result<(ShardUid, LoadReport), Malformed> {
    let report = LoadReport {
        load: message.load,
        accepted: message.accepted,
        throttled: message.throttled,
        peak: message.peak,
        peak_age_secs: message.peak_age_seconds,
        read: message.read,
        reader_pace: message.reader_pace,
    };
    Ok((uid_from(&message.uid)?, report))
}
