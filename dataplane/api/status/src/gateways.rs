//! Reports the faults of all gateways, whichever of them answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_catalog::StatusSource;
use anabranch_domain::health::GatewayReport;
use anabranch_domain::{PodName, ShardUid};
use anabranch_shard_api::{ClusterHealth, ServerProblem};

use crate::health::duration;
use crate::shapes::{Level, Problem, Screen};

/// A watch that was only interrupted has resumed by then.
const STALE_AFTER: Duration = Duration::from_secs(5);

const OLD_VIEW: &str = "has an old view of the streams, the pods and the access keys";
const OLD_VIEW_ADVICE: &str = "It may miss new shards and restarted pods, and accept revoked keys. Check the Kubernetes API and \
    the network to it. The log of the gateway has the error.";
const UNREADY_ADVICE: &str = "Unless it is starting, it may reach too few shard pods. Read its log, and check the network of its node.";
const ZONES_ADVICE: &str = "Gateways do not return to a zone by themselves. When its nodes have room, restart their Deployment: \
    `kubectl rollout restart deployment -l app.kubernetes.io/component=gateway,app.kubernetes.io/part-of=anabranch`.";
const FAILED_PUTS_ADVICE: &str =
    "The log of that gateway has the pod and the error, in the lines `put failed`.";

/// What the answering gateway knows from the Kubernetes API.
#[derive(Debug, Default)]
pub struct GatewayView {
    /// For how long it has missed changes.
    pub(crate) stale_for: Option<Duration>,
    pub(crate) unready: Vec<String>,
    pub(crate) by_zone: BTreeMap<String, usize>,
}

impl GatewayView {
    pub fn of(status: &dyn StatusSource) -> Self {
        Self {
            stale_for: status.stale_for().filter(|age| *age >= STALE_AFTER),
            unready: status.unready_gateways(),
            by_zone: status.gateways_by_zone(),
        }
    }

    pub fn is_stale(&self) -> bool {
        self.stale_for.is_some()
    }

    /// The unreachable pods that are not to blame: they answer their peers, and this gateway may have their old addresses.
    pub(crate) fn excused_pods<'a>(&self, cluster: &'a ClusterHealth) -> BTreeSet<&'a PodName> {
        match self.stale_for {
            Some(_) => cluster.reached_only_by_peers(),
            None => BTreeSet::new(),
        }
    }

    /// The problems of gateways that affect every stream. A gateway with an old view reports only that.
    pub(crate) fn problems(&self, cluster: &ClusterHealth) -> Vec<Problem> {
        let warning = |text, advice: &str| Problem {
            level: Level::Warning,
            text,
            advice: advice.to_owned(),
            screen: Screen::Stream,
            name: None,
        };
        if let Some(age) = self.stale_for.map(duration) {
            let text = format!("This gateway {OLD_VIEW}: a watch has failed for {age}.");
            return vec![warning(text, OLD_VIEW_ADVICE)];
        }
        let mut problems = Vec::new();
        for name in &self.unready {
            let text = format!("Gateway {name} is not ready, so the Service sends it no requests.");
            problems.push(warning(text, UNREADY_ADVICE));
        }
        for report in reports(cluster).filter(|report| report.is_stale) {
            let text = format!("Gateway {} {OLD_VIEW}.", report.name);
            problems.push(warning(text, OLD_VIEW_ADVICE));
        }
        problems.extend(self.uneven_zones().map(|text| warning(text, ZONES_ADVICE)));
        problems
    }

    /// Names a zone that has fewer than half as many gateways as another. A rollout causes smaller differences.
    fn uneven_zones(&self) -> Option<String> {
        let (small, fewest) = self.by_zone.iter().min_by_key(|(_, count)| **count)?;
        let (large, most) = self.by_zone.iter().max_by_key(|(_, count)| **count)?;
        (*most > 2 * fewest).then(|| {
            format!("The gateways are spread unevenly: zone {small} has {fewest}, and zone {large} has {most}.")
        })
    }
}

/// One report of each gateway with a fault.
fn reports(cluster: &ClusterHealth) -> impl Iterator<Item = &GatewayReport> {
    let copies = cluster.pods.values().flat_map(|pod| &pod.gateways);
    let by_name: BTreeMap<_, _> = copies.map(|report| (&report.name, report)).collect();
    by_name.into_values()
}

/// A problem for each shard to which a gateway has recently failed puts.
pub(crate) fn failed_puts(cluster: &ClusterHealth) -> BTreeMap<ShardUid, ServerProblem> {
    let mut gateways = BTreeMap::<ShardUid, Vec<&str>>::new();
    for report in reports(cluster) {
        for shard in &report.failing_shards {
            gateways.entry(*shard).or_default().push(&report.name);
        }
    }
    let problems = gateways.into_iter().map(|(shard, names)| {
        let others = match names.len() - 1 {
            0 => String::new(),
            more => format!(", like {more} more"),
        };
        let text = format!(
            "Gateway {} has failed puts in the last seconds{others}.",
            names[0]
        );
        (
            shard,
            ServerProblem::error(text, FAILED_PUTS_ADVICE).in_shard(shard),
        )
    });
    problems.collect()
}
