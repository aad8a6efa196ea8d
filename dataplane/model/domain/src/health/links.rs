//! Finds the network links that are broken although the processes at both ends work.

use std::collections::BTreeSet;
use std::fmt;

use super::ReportIndex;
use crate::PodName;

/// Requests in this direction get no answers. Either the requests or the answers can be what is lost.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BrokenLink {
    pub from: LinkSource,
    pub to: PodName,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkSource {
    ShardPod(PodName),
    Gateway(String),
}

/// A pod that is down, is starting or cannot write is silent for a reason of its own, so its links are left out.
pub fn broken_links(pods: &ReportIndex<'_>) -> BTreeSet<BrokenLink> {
    let works = |pod: &PodName| {
        pods.pod(pod).is_some_and(|report| {
            !report.is_disk_stalled && !report.is_unwritable && report.loading.is_empty()
        })
    };
    let mut links = BTreeSet::new();
    let mut add = |from: LinkSource, targets: &BTreeSet<PodName>| {
        links.extend(targets.iter().filter(|to| works(to)).map(|to| BrokenLink {
            from: from.clone(),
            to: to.clone(),
        }));
    };
    for (pod, report) in pods.pods() {
        if works(pod) {
            add(LinkSource::ShardPod(pod.clone()), &report.silent_peers);
        }
        for gateway in &report.gateways {
            add(
                LinkSource::Gateway(gateway.name.clone()),
                &gateway.relayed_pods,
            );
        }
    }
    links
}

impl BrokenLink {
    /// Whether shards with replicas on `pods` can need this link.
    pub fn is_among(&self, pods: &BTreeSet<&PodName>) -> bool {
        match &self.from {
            LinkSource::ShardPod(from) => pods.contains(from) && pods.contains(&self.to),
            LinkSource::Gateway(_) => pods.contains(&self.to),
        }
    }

    /// One clause for each of the first links, and the number of the others: a cut between two zones can break thousands.
    /// `None` without links.
    pub fn describe_all<'a>(mut links: impl Iterator<Item = &'a Self>) -> Option<String> {
        const NAMED_MAX: usize = 6;
        let named = links.by_ref().take(NAMED_MAX);
        let mut clauses: Vec<_> = named.map(ToString::to_string).collect();
        let more = links.count();
        if more > 0 {
            clauses.push(format!("and {more} more"));
        }
        (!clauses.is_empty()).then(|| clauses.join(", "))
    }
}

impl fmt::Display for BrokenLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the link from {} to {} is broken", self.from, self.to)
    }
}

impl fmt::Display for LinkSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ShardPod(pod) => write!(f, "{pod}"),
            Self::Gateway(name) => write!(f, "gateway {name}"),
        }
    }
}
