//! The continuous backup of a single server.
//!
//! Invariant: the store has the claim before the bucket has, and each round before its point.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anabranch_backup::{
    Backup, BackupError, BackupMetrics, BackupOptions, Claim, Installation, RecoveryKey, Resources,
    Secrets,
};
use anabranch_catalog::BackupReport;
use anabranch_catalog::pipes::LocalPipeCatalog;
use anabranch_domain::backup::{BackupStatus, TailReport, TailRequest};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::{InitialState, StreamUid};
use anabranch_gateway::{CredentialsFile, Services};
use anabranch_process::Clock;
use anabranch_shard::{ShardRegistry, upload_tail};
use anabranch_shard_api::ServerProblem;
use anabranch_user_files::read_text;
use anyhow::{Context as _, anyhow, bail};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::StandaloneOptions;
use super::assemble::Components;
use super::options::Authentication;
use crate::restore::{StoredClaim, drill};
use crate::time_text::time_text;

/// How long a start waits for the bucket to name its owner.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(5);
const SECRET_FILE_BYTES_MAX: u64 = 16 << 20;
/// A file in the data directory. It gives up the records that the backup has and the store has lost.
const ACCEPT_LOSS: &str = "accept-loss";
/// A file in the data directory. It confirms that the server runs without its former bucket on purpose.
const NO_BACKUP: &str = "no-backup";
const UNVERIFIED: &str = "this server is not known to own the prefix";

/// The default of `--restore-window`.
pub(crate) const WINDOW_DEFAULT: Duration = Duration::from_hours(24);

/// Apply only with a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupSettings {
    pub interval: Duration,
    /// How long restore points are kept.
    pub window: Duration,
    /// The file with the recovery key.
    pub recovery_key: Option<PathBuf>,
}

pub(crate) fn read_recovery_key(path: &Path) -> anyhow::Result<RecoveryKey> {
    let reading = || format!("read the recovery key in {}", path.display());
    let text = read_text(path, SECRET_FILE_BYTES_MAX).with_context(reading)?;
    text.parse().with_context(reading)
}

/// Says in the bucket where an installation runs.
pub(crate) fn owner_name(directory: &Path) -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    format!("{}:{}", host.trim(), directory.display())
}

pub(super) struct ServerBackup {
    backup: Backup,
    server: Arc<Server>,
    metrics: BackupMetrics,
    interval: Duration,
    /// The guarded clock, which gives the times of points.
    clock: Arc<dyn Clock>,
}

/// After a jump back, the guarded clock stays `ahead` for up to a day. Readers of the status have the system clock.
fn move_back(status: &mut BackupStatus, ahead: Duration) {
    let check = status.full_check.iter_mut();
    let of_check = check.flat_map(|it| [&mut it.time, &mut it.valid_until]);
    let of_points = [&mut status.newest_point, &mut status.newest_complete_point];
    for time in of_check.chain(of_points.into_iter().flatten()) {
        *time = time.minus(ahead);
    }
}

/// Warns that a server with a backup has started without its bucket.
fn report_end(shards: &ShardRegistry) {
    warn!("the backup has ended, because --object-store is not set");
    shards.report_start(ServerProblem::of_ended_backup());
}

impl ServerBackup {
    /// `None` without a bucket, and in a drill. Fails if this server must not run. Call it before anything uploads.
    pub(super) async fn open(
        options: &StandaloneOptions,
        components: &Components,
    ) -> anyhow::Result<Option<Self>> {
        let shards = &components.served.registry;
        let directory = &options.data_dir;
        let tier = shards.tier();
        if drill::is_drill(directory) {
            if let Some(tier) = tier {
                tier.pause(Some("this server is a restore drill".to_owned()));
            }
            let text = "This server is a restore drill: it runs no pipes, and is not backed up.";
            let advice =
                "For a real restore, run `anabranch restore` without --read-only and --stream.";
            warn!("this server is a restore drill, which runs no pipes and is not backed up");
            shards.report_start(ServerProblem::warning(text.to_owned(), advice));
            return Ok(None);
        }
        let stored = StoredClaim::read(&*components.store)?;
        if let Some(reason) = stored.as_ref().and_then(|it| it.superseded.as_ref()) {
            bail!("{reason}");
        }
        let confirmation = directory.join(NO_BACKUP);
        let Some(tier) = tier else {
            if stored.is_some() && !confirmation.exists() {
                report_end(shards);
            }
            return Ok(None);
        };
        // The confirmation must not hide the next end of the backup. Usually there is none.
        let _ = std::fs::remove_file(confirmation);
        tier.pause(Some(UNVERIFIED.to_owned()));
        let recovery_key = options.backup.recovery_key.as_deref();
        let recovery_key = recovery_key.map(read_recovery_key).transpose()?;
        let random = components.services.entropy.random_u128() >> 64;
        let random = u64::try_from(random).expect("64 bits");
        let stored = stored.unwrap_or_else(|| StoredClaim::new(Claim::first(random)));
        let stored = stored.at(tier.bucket().url(), random);
        stored.write(&**shards.store()).await?;
        if stored.has_used_bucket() {
            (tier.bucket().backend()).expect_claim(&stored.claim.to_string());
        } else {
            crate::tiering::warn_of_local_bucket(tier.bucket(), directory).await;
        }
        let credentials = match &options.authentication {
            Authentication::Credentials(path) if recovery_key.is_some() => {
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
            interval: options.backup.interval,
            window: options.backup.window,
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
            metrics: BackupMetrics::register(&components.registry)?,
            interval: options.backup.interval,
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
                self.server.services.catalog.report_backup(report);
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

    /// Writes the last point, after the last request. Fails unless it is complete: the user may give up the disk next.
    pub(super) async fn finish(&self, grace: Duration) -> anyhow::Result<()> {
        let cause = match timeout(grace, self.backup.now()).await {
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

struct Server {
    at_start: StoredClaim,
    last_round: AtomicU64,
    services: Arc<Services>,
    shards: Arc<ShardRegistry>,
    pipes: Arc<LocalPipeCatalog>,
    has_recovery_key: bool,
    acceptance: PathBuf,
    /// Only with a recovery key.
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
        let mut text = self.text.lock().unwrap_or_else(PoisonError::into_inner);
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
        let (manifests, of_pipes) = self.pipes.export();
        let mut secrets = Secrets::default();
        if self.has_recovery_key {
            secrets.of_pipes = of_pipes;
            secrets.credentials = self.credentials.as_ref().map(ValidCredentials::current);
        }
        Ok(Resources {
            manifests,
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
        if request
            .shards
            .iter()
            .any(|it| self.shards.get(it.uid).is_none())
        {
            for shard in catalog.streams.values().flat_map(|it| it.shards.values()) {
                self.shards.shard(shard.uid, InitialState::of(shard));
            }
        }
        upload_tail(&self.shards, "standalone", &request).await
    }

    /// The catalog is in the same store as the records, and a stream leaves it only by its deletion.
    fn is_deleted(&self, _: StreamUid) -> bool {
        true
    }

    fn unreadable(&self) -> Option<String> {
        self.shards.unreadable_in_bucket()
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
                (tier.bucket().backend()).expect_claim(&self.at_start.claim.to_string());
            }
            tier.pause((!is_owner).then(|| UNVERIFIED.to_owned()));
        }
    }

    fn last_round(&self) -> Option<u64> {
        Some(self.last_round.load(Ordering::Relaxed))
    }

    fn has_skipped(&self, round: u64) -> bool {
        self.at_start.skipped.iter().any(|it| it.contains(&round))
    }

    async fn before_point(&self, round: u64) -> Result<(), String> {
        self.last_round.fetch_max(round, Ordering::Relaxed);
        let written = self.stored().write(&**self.shards.store()).await;
        written.map_err(|error| format!("{error:#}"))
    }
}
