//! What a round needs of a single server or a cluster.

use std::sync::Arc;

use anabranch_domain::backup::{TailReport, TailRequest};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::{StreamUid, Timestamp};
use serde_json::Value;

use crate::Secrets;

/// What a backup contains besides the catalog and the records.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Resources {
    /// Kubernetes objects as JSON. Those with credentials are treated like `secrets`, and the others uploaded unencrypted.
    pub manifests: Vec<Value>,
    /// Uploaded only with a recovery key.
    pub secrets: Secrets,
    /// Of the keys for encryption at rest, as far as they are known.
    pub key_fingerprints: Vec<String>,
}

#[async_trait::async_trait]
pub trait Installation: Send + Sync {
    /// Must have every shard that a client has seen.
    fn snapshot(&self) -> Arc<Snapshot>;

    async fn resources(&self) -> Result<Resources, String>;

    /// Follows the uploads of a round, whose records may have keys that [`Self::resources`] did not know yet.
    fn add_keys(&self, _resources: &mut Resources) {}

    /// Lets the leaders confirm the ends of the shards, and upload through them. A shard without an answer makes the point partial.
    async fn upload_tails(&self, catalog: &Snapshot, request: TailRequest) -> TailReport;

    /// Whether the records of a stream that has left the catalog were deleted. If not, its chunks stay forever.
    fn is_deleted(&self, stream: StreamUid) -> bool;

    /// Why a read or the audit of a shard has not found its records in the bucket.
    fn unreadable(&self) -> Option<String> {
        None
    }

    /// The time that has certainly come for the processes with the records, if it is known. `own` is that of this process.
    fn earliest(&self, own: Timestamp) -> Option<Timestamp> {
        Some(own)
    }

    /// Whether only expiry changes a closed log while this process runs. In a cluster, a forced recovery can shorten one.
    fn are_closed_logs_final(&self) -> bool {
        false
    }

    /// Whether [`Resources::key_fingerprints`] is complete. Otherwise no process with keys has told them yet.
    fn are_keys_known(&self) -> bool {
        true
    }

    /// Whether a person has given up the records that the backup has and the logs have lost.
    async fn is_loss_accepted(&self) -> bool {
        false
    }

    /// A complete point has followed the acceptance. It must not cover a later loss.
    async fn end_acceptance(&self) {}

    /// Tells whether the installation may upload chunks.
    fn set_owner(&self, _is_owner: bool) {}

    /// The greatest round of [`Self::before_point`] on this disk. A later point in the bucket shows that the disk is an old copy.
    fn last_round(&self) -> Option<u64> {
        None
    }

    /// Whether this disk has left `round` out. A point with it shows an old copy too.
    fn has_skipped(&self, _round: u64) -> bool {
        false
    }

    /// Stores `round` durably.
    async fn before_point(&self, _round: u64) -> Result<(), String> {
        Ok(())
    }
}
