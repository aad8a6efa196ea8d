//! Runs the continuous backup of a single server, and decides at the start whether the server may use its bucket.
//!
//! Invariant: the claim is in the store before it is in the bucket, and the number of a round is in the store before its point is written.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anabranch_backup::{
    Backup, BackupError, BackupMetrics, BackupOptions, Claim, Installation, OwnerWatch, Resources,
    Secrets,
};
use anabranch_bucket::Bucket;
use anabranch_catalog::pipes::LocalPipeCatalog;
use anabranch_catalog::{BackupReport, LocalStatus};
use anabranch_domain::backup::{BackupStatus, TailReport, TailRequest};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::{InitialState, ShardUid, StreamUid, Timestamp};
use anabranch_gateway::{CredentialsFile, Services};
use anabranch_process::Clock;
use anabranch_shard::{ShardRegistry, Tiering, upload_tail};
use anabranch_shard_api::ServerProblem;
use anyhow::{anyhow, bail, ensure};
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::StandaloneOptions;
use super::assemble::Components;
use crate::options::read_recovery_key;
use crate::restore::{StoredClaim, drill, may_have_running_original, owner_name};
use crate::shards::warn_of_local_bucket;
use crate::time_text::time_text;

/// How long a start waits for the bucket to name its owner.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(5);
/// A file in the data directory. It discards the records that the backup has and the store has lost.
const ACCEPT_LOSS: &str = "accept-loss";
/// A file in the data directory. It confirms that the server runs without its former bucket on purpose.
const NO_BACKUP: &str = "no-backup";
/// The advice for a server that must not use its bucket any more.
const LAST_RECORDS: &str = "To read the records of this data directory, create the folder drill in it, and start the server again";
/// Why uploads are paused.
const UNVERIFIED: &str = "this server is not known to own the prefix";

pub(super) struct ServerBackup {
    backup: Backup,
    server: Arc<Server>,
    status: Arc<LocalStatus>,
    metrics: BackupMetrics,
    interval: Duration,
    /// The guarded clock, which gives the times of points.
    clock: Arc<dyn Clock>,
}

/// Converts the times of `status` to the system clock, which its readers have. After the system clock has jumped back, the guarded
/// clock stays `ahead` for up to a day.
fn move_back(status: &mut BackupStatus, ahead: Duration) {
    if let Some(check) = &mut status.full_check {
        check.time = check.time.minus(ahead);
        check.valid_until = check.valid_until.minus(ahead);
    }
    status.newest_point = status.newest_point.map(|time| time.minus(ahead));
    status.newest_complete_point = status.newest_complete_point.map(|time| time.minus(ahead));
}

/// Pauses the uploads of a restore drill, and warns that it is not backed up.
fn report_drill(shards: &ShardRegistry) {
    if let Some(tier) = shards.tier() {
        tier.pause(Some("this server is a restore drill".to_owned()));
    }
    let text = "This server is a restore drill: it runs no pipes, and is not backed up.";
    let advice = "For a real restore, run `anabranch restore` without --read-only and --stream.";
    warn!("this server is a restore drill, which runs no pipes and is not backed up");
    shards
        .faults()
        .report_start(ServerProblem::warning(text.to_owned(), advice));
}

/// Fails if a stream has encrypted records that no restore could read.
fn check_keys_are_saved(services: &Services) -> anyhow::Result<()> {
    let Some(reason) = services.keys.refusal() else {
        return Ok(());
    };
    let now = services.now();
    for stream in services.snapshot().streams.values() {
        ensure!(
            !stream.may_have_encrypted_records(now),
            "the stream {} has encrypted records, and {reason}",
            stream.name
        );
    }
    Ok(())
}

/// Fails while the original of a copied data directory may write to `bucket`, because the first point of the copy would stop it.
async fn check_original_has_stopped(bucket: &Bucket, now: Timestamp) -> anyhow::Result<()> {
    info!("checking that the original of this copy has stopped");
    let stopped = match timeout(CLAIM_TIMEOUT, OwnerWatch::begin(bucket, now)).await {
        Ok(Ok(owner)) => owner.require_stopped().await,
        // Once the bucket can be read, the later points of a running original stop the copy.
        Ok(Err(_)) | Err(_) => Ok(()),
    };
    match stopped {
        Err(error) if error.may_be_in_use() => {
            bail!("this data directory is a copy, and {error}. {LAST_RECORDS}")
        }
        _ => Ok(()),
    }
}

impl ServerBackup {
    /// `None` without a bucket, and in a drill. Fails if this server must not run. Call it before anything uploads.
    pub(super) async fn open(
        options: &StandaloneOptions,
        components: &Components,
    ) -> anyhow::Result<Option<Self>> {
        let shards = &components.shards.registry;
        let directory = &options.storage.data_dir;
        if drill::is_drill(directory) {
            report_drill(shards);
            return Ok(None);
        }

        let earlier = StoredClaim::read(&*components.shards.store)?;
        if let Some(reason) = earlier.as_ref().and_then(|claim| claim.superseded.as_ref()) {
            bail!("{reason}. {LAST_RECORDS}");
        }
        let confirmation = directory.join(NO_BACKUP);
        let Some(tier) = shards.tier() else {
            ensure!(
                earlier.is_none() || confirmation.exists(),
                "this server has a backup, which a start without --object-store would end. Add the flag. To go on without a backup, \
                 create the file {}",
                confirmation.display()
            );
            return Ok(None);
        };
        check_keys_are_saved(&components.services)?;
        // The confirmation must not hide the next end of the backup. Usually there is none.
        let _ = std::fs::remove_file(confirmation);

        tier.pause(Some(UNVERIFIED.to_owned()));
        let recovery_key = options
            .backup
            .recovery_key
            .as_deref()
            .map(read_recovery_key)
            .transpose()?;
        let random =
            u64::try_from(components.services.entropy.random_u128() >> 64).expect("64 bits");
        let stored = earlier
            .unwrap_or_else(|| StoredClaim::new(Claim::first(random)))
            .at(tier.bucket().url(), random);
        stored.write(&**shards.store()).await?;
        if stored.has_used_bucket() {
            tier.bucket()
                .backend()
                .expect_claim(&stored.claim.to_string());
            if may_have_running_original(directory)? {
                check_original_has_stopped(tier.bucket(), components.services.now()).await?;
            }
        } else {
            warn_of_local_bucket(tier.bucket(), directory).await;
        }

        let credentials = match &options.access.credentials {
            Some(path) if recovery_key.is_some() => {
                let account = components.services.snapshot().account.id;
                Some(ValidCredentials::read(CredentialsFile::new(path, account))?)
            }
            _ => None,
        };
        let server = Arc::new(Server {
            at_start: stored.clone(),
            last_round: AtomicU64::new(stored.round),
            services: Arc::clone(&components.services),
            shards: Arc::clone(shards),
            pipes: Arc::clone(&components.pipes),
            has_recovery_key: recovery_key.is_some(),
            acceptance: directory.join(ACCEPT_LOSS),
            credentials,
        });
        let settings = BackupOptions {
            interval: options.backup.backup_interval,
            window: options.backup.restore_window,
            recovery_key,
            name: owner_name(directory),
        };
        let bucket = tier.bucket().clone();
        let clock = Arc::clone(&components.keeper.clock);
        let backup = Backup::new(
            bucket,
            stored.claim,
            Arc::clone(&server) as _,
            settings,
            clock,
        );

        match timeout(CLAIM_TIMEOUT, backup.check_claim()).await {
            Ok(Err(error)) if error.is_final() || matches!(error, BackupError::Foreign { .. }) => {
                return Err(server.stop_with(error).await);
            }
            Ok(Err(_)) | Err(_) if stored.is_outdated => {
                let url = tier.bucket().url().to_string();
                let known = anyhow::Error::from(BackupError::Outdated { url });
                return Err(
                    known.context("the bucket cannot be read, and an earlier start has found")
                );
            }
            _ => {}
        }
        Ok(Some(Self {
            backup,
            server,
            status: Arc::clone(&components.status),
            metrics: BackupMetrics::register(&components.metrics)?,
            interval: options.backup.backup_interval,
            clock: Arc::clone(&components.keeper.clock) as _,
        }))
    }

    /// Writes points and publishes their status. Returns only if the server must stop.
    pub(super) async fn run(&self) -> anyhow::Error {
        let mut changes = self.backup.status();
        let publishing = async {
            loop {
                let mut status = changes.borrow_and_update().clone();
                let ahead = self
                    .clock
                    .now()
                    .saturating_since(self.server.services.now());
                move_back(&mut status, ahead);
                self.metrics.observe(&status);
                let report = BackupReport::new(status, self.interval);
                self.status.report_backup(report);
                if changes.changed().await.is_err() {
                    return std::future::pending().await;
                }
            }
        };
        tokio::select! {
            Err(error) = self.backup.run(CancellationToken::new()) => self.server.stop_with(error).await,
            never = publishing => never,
        }
    }

    /// Writes the last point, after the last request. Fails unless it is complete: the user may delete the disk next.
    pub(super) async fn finish(&self, grace: Duration) -> anyhow::Result<()> {
        let cause = match timeout(grace, self.backup.run_round()).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => self.server.stop_with(error).await,
            Err(_) => anyhow!("the last point took longer than --shutdown-grace ({grace:?})"),
        };
        let complete = self.backup.status().borrow().newest_complete_point;
        let time = complete.map_or_else(|| "see `anabranch backup status`".to_owned(), time_text);
        Err(cause.context(format!(
            "records that were put after the last complete restore point ({time}) are only in the data directory"
        )))
    }
}

/// The server as its backup sees it.
struct Server {
    at_start: StoredClaim,
    last_round: AtomicU64,
    services: Arc<Services>,
    shards: Arc<ShardRegistry>,
    pipes: Arc<LocalPipeCatalog>,
    has_recovery_key: bool,
    /// The path of the file [`ACCEPT_LOSS`].
    acceptance: PathBuf,
    /// The access keys are backed up only with a recovery key.
    credentials: Option<ValidCredentials>,
}

/// The last valid text of the credentials file. Its keys stay in use after a bad edit.
struct ValidCredentials {
    file: CredentialsFile,
    text: Mutex<String>,
}

impl ValidCredentials {
    fn read(file: CredentialsFile) -> anyhow::Result<Self> {
        let text = Mutex::new(file.valid_text()?);
        Ok(Self { file, text })
    }

    fn current(&self) -> String {
        let mut text = self.text.lock();
        if let Ok(valid) = self.file.valid_text() {
            *text = valid;
        }
        text.clone()
    }
}

impl Server {
    fn stored(&self) -> StoredClaim {
        StoredClaim {
            round: self.last_round.load(Ordering::Relaxed),
            is_outdated: false,
            ..self.at_start.clone()
        }
    }

    /// A superseded or outdated server remembers that, because the next start may not reach the bucket.
    async fn stop_with(&self, error: BackupError) -> anyhow::Error {
        if error.is_final() {
            let is_outdated = matches!(error, BackupError::Outdated { .. });
            let stored = StoredClaim {
                superseded: (!is_outdated).then(|| error.to_string()),
                is_outdated,
                ..self.stored()
            };
            if let Err(error) = stored.write(&**self.shards.store()).await {
                warn!(%error, "failed to store why the server must not start");
            }
            return anyhow!("{error}. {LAST_RECORDS}");
        }
        error.into()
    }
}

#[async_trait::async_trait]
impl Installation for Server {
    fn snapshot(&self) -> Arc<Snapshot> {
        self.services.snapshot()
    }

    async fn resources(&self) -> Result<Resources, String> {
        let pipes = self.pipes.export();
        let mut secrets = Secrets::default();
        if self.has_recovery_key {
            secrets.of_pipes = pipes.secrets;
            secrets.credentials = self.credentials.as_ref().map(ValidCredentials::current);
        }
        Ok(Resources {
            manifests: pipes.manifests,
            secrets,
            ..Resources::default()
        })
    }

    fn add_keys(&self, resources: &mut Resources) {
        let keys = self.services.keys.snapshot();
        resources.key_fingerprints = keys.fingerprints();
        resources.secrets.key_file = self.has_recovery_key.then(|| keys.text());
    }

    async fn upload_tails(&self, catalog: &Snapshot, request: TailRequest) -> TailReport {
        // A shard has no handle before its first use.
        let lacks_handle = request
            .shards
            .iter()
            .any(|shard| self.shards.get(shard.uid).is_none());
        if lacks_handle {
            for shard in catalog
                .streams
                .values()
                .flat_map(|stream| stream.shards.values())
            {
                self.shards.shard(shard.uid, InitialState::of(shard));
            }
        }
        upload_tail(&self.shards, "standalone", &request).await
    }

    /// The catalog is in the same store as the records, and a stream leaves it only by its deletion.
    fn is_deleted(&self, _: StreamUid) -> bool {
        true
    }

    async fn unused_shards(
        &self,
        shards: BTreeSet<ShardUid>,
    ) -> Result<BTreeSet<ShardUid>, String> {
        Ok(shards)
    }

    fn unreadable(&self) -> Option<String> {
        Tiering::of(&self.shards).unreadable_in_bucket()
    }

    fn are_closed_logs_final(&self) -> bool {
        true
    }

    async fn is_loss_accepted(&self) -> bool {
        self.acceptance.is_file()
    }

    async fn end_acceptance(&self) {
        if let Err(error) = std::fs::remove_file(&self.acceptance) {
            warn!(%error, "failed to remove the file {ACCEPT_LOSS}, retrying");
        }
    }

    fn set_owner(&self, is_owner: bool) {
        if let Some(tier) = self.shards.tier() {
            if is_owner {
                tier.bucket()
                    .backend()
                    .expect_claim(&self.at_start.claim.to_string());
            }
            tier.pause((!is_owner).then(|| UNVERIFIED.to_owned()));
        }
    }

    fn last_round(&self) -> Option<u64> {
        Some(self.last_round.load(Ordering::Relaxed))
    }

    fn has_skipped(&self, round: u64) -> bool {
        self.at_start
            .skipped
            .iter()
            .any(|rounds| rounds.contains(&round))
    }

    async fn before_point(&self, round: u64) -> Result<(), String> {
        self.last_round.fetch_max(round, Ordering::Relaxed);
        let written = self.stored().write(&**self.shards.store()).await;
        written.map_err(|error| format!("{error:#}"))
    }
}
