//! A shard pod's part in backup and restore: it uploads only while its installation owns the prefix, and serves the operator's calls.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anabranch_backup::Claim;
use anabranch_backup::owners::{self, Ownership};
use anabranch_backup::restore::chunk_entries;
use anabranch_catalog_kube::{BucketState, BucketStates};
use anabranch_domain::ReplicaId;
use anabranch_net::MESSAGE_BYTES_MAX;
use anabranch_shard::{ServedShards, ShardManifest, ShardRegistry, Tier, Tiering, upload_tail};
use anabranch_shard_api::proto::backup_service_server::{BackupService, BackupServiceServer};
use anabranch_shard_api::proto::refused::Reason;
use anabranch_shard_api::{
    KeyFile, Malformed, ServerProblem, backup_messages, messages, proto as pb, refused,
};
use anabranch_state::{Replay, ShardLog};
use anyhow::{Context as _, ensure};
use futures_util::TryStreamExt as _;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;
use tonic::{Request, Response, Status};
use tracing::{debug, warn};

use super::ShardOptions;
use crate::shards::Pod;

/// The pause between two listings of the owners. The operator lists them in each round, but it may be down.
const OWNER_INTERVAL: Duration = Duration::from_mins(1);
/// The same pause, until the installation is the owner.
const WAITING_INTERVAL: Duration = Duration::from_secs(5);
/// Why uploads are paused.
const NOT_CLAIMED: &str = "the operator has not claimed the prefix for all shard pods";
/// After so many failed listings in a row, the status says that the owner is unknown.
const FAILURES_MAX: u32 = 3;

/// The URL of the flag, in the spelling of the operator.
fn bucket_url(flag: Option<&str>) -> String {
    flag.unwrap_or_default().trim_end_matches('/').to_owned()
}

/// The claim of this installation, as the operator has published it.
#[derive(Clone, Copy, PartialEq)]
struct PublishedClaim {
    claim: Claim,
    /// Whether the operator has found a later owner.
    is_superseded: bool,
}

/// Pauses and resumes uploads and local trims, and stops the puts of a replaced installation. A bucket that does not respond
/// changes neither.
async fn follow_owner(
    states: BucketStates,
    url: String,
    tier: Arc<Tier>,
    shards: Arc<ShardRegistry>,
) {
    let (sender, mut claims) = watch::channel(None);
    let publish = |state: BucketState| {
        let is_usable = state.url == url && state.is_on_all_pods;
        let claim = state
            .claim
            .filter(|_| is_usable)
            .map(|claim| PublishedClaim {
                claim,
                is_superseded: state.report.status.is_superseded,
            });
        sender.send_if_modified(|known| std::mem::replace(known, claim) != claim);
    };
    let following = states.follow(&publish);

    let checking = async {
        let mut failures = 0_u32;
        loop {
            let claim = *claims.borrow_and_update();
            let ownership = match claim {
                Some(published) if published.is_superseded => {
                    Ok(Ownership::Superseded(published.claim))
                }
                Some(published) => owners::ownership(tier.bucket(), &published.claim).await,
                None => Ok(Ownership::Unclaimed),
            };
            match &ownership {
                Ok(Ownership::Owner) => tier.pause(None),
                Ok(Ownership::Unclaimed) => tier.pause(Some(NOT_CLAIMED.to_owned())),
                Ok(_) => tier.pause(Some("the prefix has another owner".to_owned())),
                Err(failure) => debug!(%failure, "owners of the prefix not listed, retrying"),
            }
            // Only a take-over ends the state of being superseded. The loss of the claim does not.
            if let Ok(ownership @ (Ownership::Owner | Ownership::Superseded(_))) = ownership
                && let Err(failure) = shards
                    .faults()
                    .set_superseded(ownership != Ownership::Owner)
                    .await
            {
                warn!(%failure, "owner of the prefix not stored, retrying");
            }

            failures = if ownership.is_err() {
                failures.saturating_add(1)
            } else {
                0
            };
            let lasting = ownership
                .as_ref()
                .err()
                .filter(|_| failures >= FAILURES_MAX);
            shards.faults().report_owner(lasting.map(|failure| {
                ServerProblem::warning(
                    format!("Puts continue, but the owner of the bucket's prefix is unknown: {failure}."),
                    "If the backup was restored elsewhere, stop this installation: its new records are in no backup.",
                )
            }));

            let is_waiting = matches!(ownership, Ok(Ownership::Unclaimed) | Err(_));
            let pause = if is_waiting {
                WAITING_INTERVAL
            } else {
                OWNER_INTERVAL
            };
            let _ = timeout(pause, claims.changed()).await;
        }
    };
    tokio::join!(following, checking);
}

/// The gRPC service through which the operator backs up and restores the shards of this pod.
pub(super) struct BackupServer {
    served: Arc<ServedShards>,
    manifest: Arc<ShardManifest>,
    keys: Arc<KeyFile>,
    own: ReplicaId,
    /// Empty without a bucket.
    url: String,
    /// A repeated call must not replay beside the first one.
    replaying: Mutex<()>,
}

type RpcResult<T> = Result<Response<T>, Status>;

impl BackupServer {
    /// Pauses the uploads, and starts the task that resumes them. Call it before the first round of tiered storage.
    pub(super) async fn start(
        options: &ShardOptions,
        pod: &Pod,
    ) -> anyhow::Result<BackupServiceServer<Self>> {
        let shards = &pod.shards;
        let url = bucket_url(options.storage.bucket.object_store.as_deref());
        shards.registry.faults().recall_superseded()?;
        if let Some(tier) = shards.registry.tier() {
            tier.pause(Some(NOT_CLAIMED.to_owned()));
            let states = BucketStates::new(super::client().await?, &options.cluster.namespace);
            let following = follow_owner(
                states,
                url.clone(),
                Arc::clone(tier),
                Arc::clone(&shards.registry),
            );
            pod.process
                .background
                .spawn("bucket owner watch", following);
        }

        let server = Self {
            served: Arc::clone(&shards.served),
            manifest: Arc::clone(&pod.identity.manifest),
            keys: Arc::clone(&shards.keys),
            own: pod.identity.own.clone(),
            url,
            replaying: Mutex::default(),
        };
        Ok(BackupServiceServer::new(server).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// Creates a shard whose records are all in the bucket. The manifest is written last, so that no request finds the shard empty.
    async fn adopt(&self, request: pb::AdoptArchivedRequest) -> anyhow::Result<()> {
        let registry = &self.served.registry;
        let end = backup_messages::end_from(request.end)?;
        ensure!(registry.tier().is_some(), "the pod has no bucket");
        let shard_ref = messages::shard_from(request.shard.as_ref())?;
        let uid = shard_ref.uid;
        let shard = request.shard.unwrap_or_default();
        let bootstrap = messages::bootstrap_from(&shard, &self.own)?;
        if self.manifest.has(uid) {
            return Ok(());
        }

        registry.register(uid, shard_ref.initial_state(), bootstrap);
        if let Err(error) = Tiering::of(registry)
            .adopt_archived(uid, shard_ref.initial_state(), &end)
            .await
        {
            // A background task may have started the shard with an empty log.
            registry.destroy(uid).await?;
            return Err(error.into());
        }
        Ok(self.manifest.add(uid, shard).await?)
    }

    /// Rebuilds the log of a replicated state from the entries of an earlier shard in the bucket.
    async fn replay(&self, request: pb::ReplayStateRequest) -> anyhow::Result<()> {
        let tier = self
            .served
            .registry
            .tier()
            .context("the pod has no bucket")?;
        let shard = messages::shard_from(request.shard.as_ref())?;
        ensure!(
            self.manifest.has(shard.uid),
            "the pod has no replica of the shard"
        );
        let source = messages::uid_from(&request.source_uid)?;
        let end = backup_messages::end_from(request.source_end)?;
        let log = ShardLog::new(self.served.handle(shard.borrowed()));
        if !request.key_id.is_empty() {
            let key = self.keys.encryption_key(&request.key_id.parse()?);
            let missing = || format!("the pod has no encryption key {}", request.key_id);
            log.set_encryption_key(Some(key.with_context(missing)?));
        }

        let _one_at_a_time = self.replaying.lock().await;
        let ring = self.keys.ring();
        let mut replay = Replay::begin(&log, &ring, anabranch_tables::pipe_identities()).await?;
        let mut chunks = pin!(chunk_entries(tier.bucket(), source, &end));
        while let Some(entries) = tier.backup_activity().during(chunks.try_next()).await? {
            for entry in &entries {
                replay.add(entry).await?;
            }
        }
        Ok(replay.finish().await?)
    }
}

fn control_response(result: anyhow::Result<()>) -> Response<pb::ControlResponse> {
    let refused = result
        .err()
        .map(|error| refused(Reason::Failed, format!("{error:#}")));
    Response::new(pb::ControlResponse { refused })
}

#[tonic::async_trait]
impl BackupService for BackupServer {
    async fn describe_bucket(
        &self,
        request: Request<pb::DescribeBucketRequest>,
    ) -> RpcResult<pb::DescribeBucketResponse> {
        let tiering = Tiering::of(&self.served.registry);
        // A log that cannot be loaded may have records that are only in the bucket.
        let has_sole_copies =
            !self.url.is_empty() && tiering.has_records_only_in_bucket().await.unwrap_or(true);
        let tier = self.served.registry.tier();
        let is_progressing = tier.is_some_and(|tier| match request.get_ref().tail_round {
            0 => tier.backup_activity().is_progressing(),
            round => tier.backup_activity().are_tails_progressing(round),
        });
        Ok(Response::new(pb::DescribeBucketResponse {
            is_progressing,
            url: self.url.clone(),
            has_sole_copies,
            key_fingerprints: self.keys.fingerprints(),
            earliest_ms: self.served.registry.clock().earliest().as_millis(),
            clock_history: super::pod_clock::history_text(self.served.registry.clock()),
            unreadable: tiering.unreadable_in_bucket().unwrap_or_default(),
        }))
    }

    async fn upload_tail(
        &self,
        request: Request<pb::UploadTailRequest>,
    ) -> RpcResult<pb::UploadTailResponse> {
        let request = backup_messages::request_from(request.get_ref())
            .map_err(|error: Malformed| Status::invalid_argument(error.to_string()))?;
        let report = upload_tail(&self.served.registry, self.own.pod.as_str(), &request).await;
        Ok(Response::new(backup_messages::report_to(report)))
    }

    async fn adopt_archived(
        &self,
        request: Request<pb::AdoptArchivedRequest>,
    ) -> RpcResult<pb::ControlResponse> {
        Ok(control_response(self.adopt(request.into_inner()).await))
    }

    async fn replay_state(
        &self,
        request: Request<pb::ReplayStateRequest>,
    ) -> RpcResult<pb::ControlResponse> {
        Ok(control_response(self.replay(request.into_inner()).await))
    }
}
