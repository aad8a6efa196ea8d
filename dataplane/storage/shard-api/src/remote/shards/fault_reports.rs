//! Leaves the report of this gateway with a few shard pods. [`crate::GatewayReports`] is the other side.

use std::time::Duration;

use anabranch_domain::PodName;
use anabranch_domain::health::GatewayReport;
use futures_util::future::join_all;
use parking_lot::Mutex;

use crate::ShardPods;
use crate::gateway_reports::report_to;
use crate::pods::responses::within;

/// An observer has to reach only one of the pods with a copy.
const COPIES: usize = 3;
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(2);

/// A gateway without a fault sends nothing.
#[derive(Default)]
pub(super) struct FaultReporter(Mutex<Deliveries>);

#[derive(Default)]
struct Deliveries {
    /// The pods that have the last report. They get the next one too, so that no outdated copy remains.
    holders: Vec<PodName>,
    /// Selects the next pod to try, so that all get their turn.
    turn: usize,
}

impl FaultReporter {
    pub(super) async fn send(&self, pods: &ShardPods, mut report: GatewayReport) {
        report.relayed_pods.extend(pods.relayed_pods());
        let mut targets = std::mem::take(&mut self.0.lock().holders);
        if report.has_fault() {
            self.add_targets(&mut targets, pods.pods_with_address());
        }
        let mut calls = Vec::new();
        for pod in targets {
            calls.push(deliver(pods, pod, &report));
        }
        let holders = join_all(calls).await;
        if report.has_fault() {
            self.0.lock().holders = holders.into_iter().flatten().collect();
        }
    }

    fn add_targets(&self, targets: &mut Vec<PodName>, mut others: Vec<PodName>) {
        others.retain(|pod| !targets.contains(pod));
        others.sort_unstable();
        let turn = &mut self.0.lock().turn;
        for _ in 0..others.len().min(COPIES - targets.len()) {
            targets.push(others[*turn % others.len()].clone());
            *turn += 1;
        }
    }
}

/// Returns `pod` if it has answered.
async fn deliver(pods: &ShardPods, pod: PodName, report: &GatewayReport) -> Option<PodName> {
    let report = report_to(report);
    let call = async { pods.client(&pod)?.report_faults(report).await };
    within(DELIVERY_TIMEOUT, call).await.ok()?;
    Some(pod)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_holder_stays_and_all_other_pods_are_tried_in_turn() {
        let name = |ordinal| format!("p-{ordinal}").parse().expect("a name");
        let all: Vec<PodName> = (0..7).map(name).collect();
        let reporter = FaultReporter::default();
        let mut tried = BTreeSet::new();
        for _ in 0..3 {
            let mut targets = vec![all[4].clone()];
            reporter.add_targets(&mut targets, all.clone());
            assert_eq!((targets.len(), &targets[0]), (COPIES, &all[4]));
            tried.extend(targets);
        }
        assert_eq!(tried.len(), all.len());
    }
}
