//! The health of the shard pods and their shards, as a gateway has observed it.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::catalog::Snapshot;
use anabranch_domain::health::{PodReport, ShardHealth, Writes};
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
}

impl ClusterHealth {
    /// Whether the shard has no majority, so that a request would only wait for its timeout.
    pub fn is_down(&self, shard: ShardUid) -> bool {
        let health = self.shards.get(&shard);
        health.is_some_and(|health| health.writes >= Writes::NoMajority)
    }

    /// The shard of the lease tables, if it is down.
    pub fn tables_if_down(&self, catalog: &Snapshot) -> Option<&ShardHealth> {
        let shard = catalog.streams.get(TABLES_STREAM)?.shards.values().next()?;
        self.shards
            .get(&shard.uid)
            .filter(|_| self.is_down(shard.uid))
    }
}
