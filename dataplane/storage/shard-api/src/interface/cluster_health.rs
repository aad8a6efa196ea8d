//! The health of the shard pods and their shards, as a gateway has observed it.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::catalog::Snapshot;
use anabranch_domain::health::{BrokenLink, PodReport, ShardHealth, Writes};
use anabranch_domain::names::TABLES_STREAM;
use anabranch_domain::{PodName, ShardUid};

/// Empty on a single server.
#[derive(Debug, Default)]
pub struct ClusterHealth {
    /// The pods that answer.
    pub pods: BTreeMap<PodName, PodReport>,
    /// Why the others do not.
    pub unreachable: BTreeMap<PodName, String>,
    pub shards: BTreeMap<ShardUid, ShardHealth>,
    /// The shards whose log is closed on one of the pods.
    pub closed: BTreeSet<ShardUid>,
    pub broken_links: BTreeSet<BrokenLink>,
}

impl ClusterHealth {
    /// Whether the shard has no majority, so that a request would only wait for its timeout.
    pub fn is_down(&self, shard: ShardUid) -> bool {
        let health = self.shards.get(&shard);
        health.is_some_and(|health| health.writes >= Writes::NoMajority)
    }

    /// The pods that do not answer this gateway, but all other voters of their shards that it could ask.
    pub fn reached_only_by_peers(&self) -> BTreeSet<&PodName> {
        let answers = |pod: &PodName| self.pods.contains_key(pod);
        let mut reached = BTreeSet::new();
        for shard in self.shards.values() {
            let voters = shard.voters.iter().map(|voter| &voter.pod);
            if voters.clone().any(answers) {
                reached.extend(voters.filter(|pod| !answers(pod)));
            }
        }
        for silent in self.pods.values().flat_map(|report| &report.silent_peers) {
            reached.remove(silent);
        }
        reached
    }

    /// The shard of the lease tables, if it is down.
    pub fn tables_if_down(&self, catalog: &Snapshot) -> Option<&ShardHealth> {
        let shard = catalog.streams.get(TABLES_STREAM)?.shards.values().next()?;
        self.shards
            .get(&shard.uid)
            .filter(|_| self.is_down(shard.uid))
    }
}
