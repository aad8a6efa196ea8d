//! Passes the faults of a gateway on to the other gateways and the operator.
//!
//! A status must work without the Kubernetes API, and without a connection to the gateway that has the fault. An observer of health
//! asks all shard pods. So a gateway with a fault leaves a report with a few of them, and they add it to their answers.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_domain::health::GatewayReport;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::{messages, proto as pb};

/// Several times the interval at which a gateway repeats its report.
const KEPT_FOR: Duration = Duration::from_secs(15);
/// The reports of further gateways are dropped.
const GATEWAYS_MAX: usize = 64;
/// The length of each list in a report.
const ENTRIES_MAX: usize = 1_000;

/// The reports that a shard pod keeps, by the name of the gateway.
#[derive(Debug, Default)]
pub struct GatewayReports(Mutex<BTreeMap<String, Received>>);

#[derive(Debug)]
struct Received {
    report: pb::GatewayReport,
    at: Instant,
}

impl GatewayReports {
    /// Replaces the earlier report of the same gateway.
    pub fn keep(&self, report: &pb::GatewayReport) {
        let report = report_from(report);
        let mut reports = self.current();
        reports.remove(&report.name);
        if report.has_fault() && reports.len() < GATEWAYS_MAX {
            let received = Received {
                report: report_to(&report),
                at: Instant::now(),
            };
            reports.insert(report.name, received);
        }
    }

    /// The reports that have not expired.
    pub fn all(&self) -> Vec<pb::GatewayReport> {
        let reports = self.current();
        reports.values().map(|it| it.report.clone()).collect()
    }

    fn current(&self) -> MutexGuard<'_, BTreeMap<String, Received>> {
        let mut reports = self.0.lock();
        reports.retain(|_, received| received.at.elapsed() < KEPT_FOR);
        reports
    }
}

pub(crate) fn report_to(report: &GatewayReport) -> pb::GatewayReport {
    let pods = report.relayed_pods.iter().take(ENTRIES_MAX);
    let shards = report.failing_shards.iter().take(ENTRIES_MAX);
    pb::GatewayReport {
        name: report.name.clone(),
        relayed_pods: pods.map(ToString::to_string).collect(),
        failing_shards: shards.map(|uid| uid.to_bytes().to_vec().into()).collect(),
        is_stale: report.is_stale,
    }
}

pub(crate) fn report_from(message: &pb::GatewayReport) -> GatewayReport {
    let pods = message.relayed_pods.iter();
    let shards = message.failing_shards.iter();
    GatewayReport {
        name: message.name.clone(),
        relayed_pods: pods.filter_map(|pod| pod.parse().ok()).collect(),
        failing_shards: shards
            .filter_map(|uid| messages::uid_from(uid).ok())
            .collect(),
        is_stale: message.is_stale,
    }
}

#[cfg(test)]
mod tests {
    use anabranch_domain::ShardUid;

    use super::*;

    fn faulty(name: &str) -> GatewayReport {
        GatewayReport {
            name: name.to_owned(),
            relayed_pods: ["p-1".parse().expect("a name")].into(),
            failing_shards: [ShardUid::from_bits(7)].into(),
            is_stale: true,
        }
    }

    fn kept(pod: &GatewayReports) -> Vec<GatewayReport> {
        pod.all().iter().map(report_from).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_report_is_passed_on_until_it_is_withdrawn_or_expires() {
        let pod = GatewayReports::default();
        pod.keep(&report_to(&faulty("a")));
        pod.keep(&report_to(&faulty("b")));
        assert_eq!(kept(&pod), [faulty("a"), faulty("b")]);
        let healthy = GatewayReport {
            name: "a".to_owned(),
            ..GatewayReport::default()
        };
        pod.keep(&report_to(&healthy));
        assert_eq!(kept(&pod), [faulty("b")]);
        tokio::time::advance(KEPT_FOR).await;
        assert_eq!(kept(&pod), []);
    }

    #[tokio::test(start_paused = true)]
    async fn the_number_of_reports_is_bounded() {
        let pod = GatewayReports::default();
        for number in 0..=GATEWAYS_MAX {
            pod.keep(&report_to(&faulty(&number.to_string())));
        }
        assert_eq!(kept(&pod).len(), GATEWAYS_MAX);
    }
}
