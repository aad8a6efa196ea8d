//! Defines the report that a shard pod gives about its disk and its replicas, from which shard health is derived.

use std::collections::{BTreeMap, BTreeSet};

use crate::{PodName, ReplicaId, ShardUid};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodReport {
    /// The ID of the pod's disk.
    pub node: u64,
    pub used_bytes: u64,
    pub free_bytes: u64,
    /// Whether free space is below the reserve. The pod then refuses records.
    pub is_storage_low: bool,
    /// Whether writes to the disk fail.
    pub is_unwritable: bool,
    /// Whether a write to the disk has neither completed nor failed for seconds.
    pub is_disk_stalled: bool,
    /// The other voters of its shards with which this pod completes no work.
    pub silent_peers: BTreeSet<PodName>,
    /// Every log on the disk. `None` for one that the pod cannot read, or has not read yet.
    pub replicas: BTreeMap<ShardUid, Option<ReplicaReport>>,
    /// The logs that the pod has not read since its start.
    pub loading: BTreeSet<ShardUid>,
    /// The key IDs with which the pod can encrypt. `None` if it has a default key.
    pub key_ids: Option<Vec<String>>,
    /// What gateways with a fault have recently told this pod.
    pub gateways: Vec<GatewayReport>,
}

/// The faults that only a gateway itself can observe.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GatewayReport {
    /// The name of the gateway's pod.
    pub name: String,
    /// The shard pods that answer the gateway only through another pod.
    pub relayed_pods: BTreeSet<PodName>,
    /// For each stream with recently failed puts, the shard of the last one.
    pub failing_shards: BTreeSet<ShardUid>,
    /// Whether the gateway misses changes in the Kubernetes API.
    pub is_stale: bool,
}

impl GatewayReport {
    pub fn has_fault(&self) -> bool {
        self.is_stale || !self.relayed_pods.is_empty() || !self.failing_shards.is_empty()
    }
}

/// The state of a shard according to one of its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaReport {
    /// The ordinal after the last applied record.
    pub next_ordinal: u64,
    /// The leader that this replica knows. It reports another pod only while it receives that pod's messages.
    pub leader: Option<PodName>,
    /// Empty while the replica is joining.
    pub voters: Vec<ReplicaId>,
    /// Whether the shard is open, and the bucket has entries that this log has lost.
    pub has_lost_entries: bool,
}
