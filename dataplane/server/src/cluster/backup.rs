//! A shard pod's part in backup and restore: it uploads only while its installation owns the prefix, and serves the operator's calls.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anabranch_backup::owners::{self, Standing};
use anabranch_backup::restore::chunk_entries;
use anabranch_catalog::Catalog;
use anabranch_catalog_kube::{BucketState, BucketStates};
use anabranch_domain::ReplicaId;
use anabranch_net::MESSAGE_BYTES_MAX;
use anabranch_process::Tasks;
use anabranch_shard::{ServedShards, ShardManifest, ShardRegistry, ShardServer, Tier, upload_tail};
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

/// Between two listings of the owners. The operator lists them in each round, but it may be down.
const OWNER_INTERVAL: Duration = Duration::from_mins(1);
/// The same, until the installation is the owner.
const WAITING_INTERVAL: Duration = Duration::from_secs(5);
const NOT_CLAIMED: &str = "the operator has not claimed the prefix for all shard pods";
/// After so many failed listings in a row, the status says that the owner is unknown.
const FAILURES_MAX: u32 = 3;

/// The URL of the flag, in the spelling of the operator.
fn bucket_url(flag: Option<&str>) -> String {
    flag.unwrap_or_default().trim_end_matches('/').to_owned()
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
    let following = states.follow(|state: BucketState| {
        let is_usable = state.url == url && state.is_on_all_pods;
        let claim = state.claim.filter(|_| is_usable);
        let claim = claim.map(|it| (it, state.report.status.is_superseded));
        sender.send_if_modified(|known| std::mem::replace(known, claim) != claim);
    });
    let checking = async {
        let mut failures = 0_u32;
        loop {
            let claim = *claims.borrow_and_update();
            let standing = match claim {
                // The operator has listed the owners.
                Some((claim, true)) => Ok(Standing::Superseded(claim)),
                Some((claim, false)) => owners::standing(tier.bucket(), &claim).await,
                None => Ok(Standing::Unclaimed),
            };
            match &standing {
                Ok(Standing::Owner) => tier.pause(None),
                Ok(Standing::Unclaimed) => tier.pause(Some(NOT_CLAIMED.to_owned())),
                Ok(_) => tier.pause(Some("the prefix has another owner".to_owned())),
                Err(failure) => debug!(%failure, "owners of the prefix not listed, retrying"),
            }
            // Only a take-over ends it, not the loss of the claim.
            if let Ok(standing @ (Standing::Owner | Standing::Superseded(_))) = standing
                && let Err(failure) = shards.set_superseded(standing != Standing::Owner).await
            {
                warn!(%failure, "owner of the prefix not stored, retrying");
            }
            failures = if standing.is_err() {
                failures.saturating_add(1)
            } else {
                0
            };
            let lasting = standing.as_ref().err().filter(|_| failures >= FAILURES_MAX);
            shards.report_owner(lasting.map(|failure| {
                ServerProblem::warning(
                    format!("Puts continue, but the owner of the bucket's prefix is unknown: {failure}."),
                    "If the backup was restored elsewhere, stop this installation: its new records are in no backup.",
                )
            }));
            let is_waiting = matches!(standing, Ok(Standing::Unclaimed) | Err(_));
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

/// Gives a gateway the operator's reports, until it is dropped.
pub(super) async fn follow_reports(states: BucketStates, catalog: Arc<dyn Catalog>) {
    states
        .follow(|state| catalog.report_backup(state.report))
        .await;
}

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
        shards: &ShardServer,
        tasks: &Tasks,
    ) -> anyhow::Result<BackupServiceServer<Self>> {
        let url = bucket_url(options.storage.bucket.object_store.as_deref());
        shards.served.registry.recall_superseded()?;
        if let Some(tier) = shards.served.registry.tier() {
            tier.pause(Some(NOT_CLAIMED.to_owned()));
            let states = BucketStates::new(super::client().await?, &options.cluster.namespace);
            let following = follow_owner(
                states,
                url.clone(),
                Arc::clone(tier),
                Arc::clone(&shards.served.registry),
            );
            tasks.spawn("bucket owner watch", following);
        }
        let server = Self {
            served: Arc::clone(&shards.served),
            manifest: Arc::clone(&shards.manifest),
            keys: Arc::clone(&shards.keys),
            own: shards.own.clone(),
            url,
            replaying: Mutex::default(),
        };
        Ok(BackupServiceServer::new(server).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// The manifest comes last, so that no request finds the shard empty.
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
        if let Err(error) = registry
            .adopt_archived(uid, shard_ref.initial_state(), &end)
            .await
        {
            // A background task may have started the shard with an empty log.
            registry.destroy(uid).await?;
            return Err(error.into());
        }
        Ok(self.manifest.add(uid, shard).await?)
    }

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
        // A log that cannot be loaded may have such records.
        let has_sole_copies = !self.url.is_empty()
            && (self.served.registry.has_records_only_in_bucket().await).unwrap_or(true);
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
            unreadable: self
                .served
                .registry
                .unreadable_in_bucket()
                .unwrap_or_default(),
        }))
    }

    async fn upload_tail(
        &self,
        request: Request<pb::UploadTailRequest>,
    ) -> RpcResult<pb::UploadTailResponse> {
        let request = backup_messages::request_from(request.get_ref());
        let request = request.map_err(|it: Malformed| Status::invalid_argument(it.to_string()))?;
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
