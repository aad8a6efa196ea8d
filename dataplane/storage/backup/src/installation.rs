//! What a round needs of a single server or a cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_domain::backup::{TailReport, TailRequest};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::{ShardUid, StreamUid, Timestamp};
use serde_json::Value;

use crate::Secrets;

/// What a backup contains besides the catalog and the records.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Resources {
    /// Kubernetes objects as JSON. Those with credentials are treated like `secrets`, and the others uploaded unencrypted.
    pub manifests: Vec<Value>,
    /// These are uploaded only if there is a recovery key.
    pub secrets: Secrets,
    /// The fingerprints of the keys for encryption at rest, as far as they are known.
    pub key_fingerprints: Vec<String>,
}

/// The system that is backed up: a single server, or a cluster as its operator sees it.
#[async_trait::async_trait]
pub trait Installation: Send + Sync {
    /// The current catalog. It must have every shard that a client has seen.
    fn snapshot(&self) -> Arc<Snapshot>;

    async fn resources(&self) -> Result<Resources, String>;

    /// Called after the uploads of a round, to add the keys of their records that [`Self::resources`] did not know yet.
    fn add_keys(&self, _resources: &mut Resources) {}

    /// Has each leader confirm the end of its log, and upload the entries up to that end. A shard without an answer makes the point partial.
    async fn upload_tails(&self, catalog: &Snapshot, request: TailRequest) -> TailReport;

    /// Whether the records of a stream that has left the catalog were deleted. If not, its chunks stay while they are used.
    fn is_deleted(&self, stream: StreamUid) -> bool;

    /// Which of these shards, none of which is in the catalog, can certainly not return to it. A retained one can, for example.
    async fn unused_shards(
        &self,
        _shards: BTreeSet<ShardUid>,
    ) -> Result<BTreeSet<ShardUid>, String> {
        Ok(BTreeSet::new())
    }

    /// Why a read or the audit of a shard has not found its records in the bucket.
    fn unreadable(&self) -> Option<String> {
        None
    }

    /// A time that has certainly come on the clocks of all processes with records, if one is known. `own` is that time for this process.
    fn earliest(&self, own: Timestamp) -> Option<Timestamp> {
        Some(own)
    }

    /// Whether only expiry changes a closed log while this process runs. In a cluster, a forced recovery can shorten one.
    fn are_closed_logs_final(&self) -> bool {
        false
    }

    /// Whether [`Resources::key_fingerprints`] is complete. It is not until a process with keys has reported them.
    fn are_keys_known(&self) -> bool {
        true
    }

    /// Whether an administrator has accepted the loss of records that the backup has and the logs have lost.
    async fn is_loss_accepted(&self) -> bool {
        false
    }

    /// Called after the first complete point since a loss was accepted. The acceptance must end, so that it covers no later loss.
    async fn end_acceptance(&self) {}

    /// Tells the installation whether it owns the prefix. Only the owner may upload chunks.
    fn set_owner(&self, _is_owner: bool) {}

    /// The greatest round of [`Self::before_point`] on this disk. A later point in the bucket shows that the disk is an old copy.
    fn last_round(&self) -> Option<u64> {
        None
    }

    /// Whether this disk has skipped `round`. A point of that round also shows that the disk is an old copy.
    fn has_skipped(&self, _round: u64) -> bool {
        false
    }

    /// Stores `round` durably, before its point is uploaded.
    async fn before_point(&self, _round: u64) -> Result<(), String> {
        Ok(())
    }
}
