//! The running backup of an installation: a loop that writes one restore point in each round.
//!
//! A round has three steps, each in its own module: [`resume`] verifies that the installation still owns the prefix, [`point`] writes
//! the point, and [`status`] publishes the result. The tasks of [`maintenance`] run beside the rounds.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use anabranch_bucket::Bucket;
use anabranch_domain::Timestamp;
use anabranch_domain::backup::{BackupStatus, Point, PointName};
use anabranch_domain::catalog::Snapshot;
use anabranch_process::Clock;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use crate::findings::Findings;
use crate::{BackupError, Claim, Installation, RecoveryKey, Resources};

mod maintenance;
mod point;
mod resume;
mod status;

const WINDOW_DEFAULT: Duration = Duration::from_hours(24);

#[derive(Clone, Debug)]
pub struct BackupOptions {
    /// The time between two rounds. It must not be zero.
    pub interval: Duration,
    /// The restore window: how long points are kept. `None` keeps the window of the newest point, and at least a day.
    pub window: Option<Duration>,
    /// Encrypts the secrets of the installation. Without it, the backup has no secrets.
    pub recovery_key: Option<RecoveryKey>,
    /// Tells people where the installation runs.
    pub name: String,
}

/// The backup of one installation. Only one process runs it at a time.
pub struct Backup {
    bucket: Bucket,
    claim: Claim,
    installation: Arc<dyn Installation>,
    options: BackupOptions,
    /// The restore window in effect. It is final before the first round, and the collector waits for that round.
    window: Mutex<Duration>,
    /// This clock must be guarded against jumps, because it decides which points are old enough to delete.
    clock: Arc<dyn Clock>,
    status: watch::Sender<BackupStatus>,
    /// It is `None` until the claim is verified. A round holds this lock from its start to its end.
    state: tokio::sync::Mutex<Option<RoundState>>,
    newest: Mutex<Option<WrittenPoint>>,
    /// The fingerprints of the encryption keys that the installation had in the last round, if they were known.
    key_fingerprints: Mutex<Option<Vec<String>>>,
    findings: Mutex<Findings>,
    /// The round before which the collector may have deleted tails.
    collected: AtomicU64,
}

/// A point that this process has written, with its catalog.
#[derive(Clone)]
struct WrittenPoint {
    point: Arc<Point>,
    catalog: Arc<Snapshot>,
}

/// What a round knows of the earlier ones.
#[derive(Default)]
struct RoundState {
    /// The number of the last round. Failed rounds count too, because their point may have reached the bucket.
    round: u64,
    /// The last round before this process started.
    inherited_round: u64,
    /// Whether the prefix had a point of this installation, or of the installation that it was restored from.
    has_history: bool,
    /// The last points since `point` whose upload has failed. They may still have reached the bucket.
    attempted: VecDeque<PointName>,
    /// The newest of `attempted` that a listing has shown.
    arrived: Option<PointName>,
    /// The newest point that is known to be in the bucket. An earlier process may have written it.
    point: Option<Arc<Point>>,
    /// The newest point of the earlier owner, until there is a `point`. Its warnings about keys are inherited.
    predecessor: Option<Point>,
    /// The catalog of `point`.
    catalog: Option<Arc<Snapshot>>,
    /// The newest catalog object of this process. Later points share it while its content is current.
    uploaded: Option<UploadedCatalog>,
    /// The finding about a missing key that `uploaded` has.
    missing_key: Option<String>,
    /// The removed keys that `uploaded` has.
    removed_keys: BTreeSet<String>,
    /// The fingerprints of the keys in the last round that knew them, or else in `point`.
    key_fingerprints: Vec<String>,
    /// Whether `point` has secrets.
    has_secrets: bool,
    /// The time of the last point with secrets before this process. It becomes `None` when that point leaves the restore window.
    secrets_until: Option<Timestamp>,
}

/// The name and the content of a catalog object.
struct UploadedCatalog {
    name: String,
    catalog: Arc<Snapshot>,
    resources: Resources,
}

impl Backup {
    pub fn new(
        bucket: Bucket,
        claim: Claim,
        installation: Arc<dyn Installation>,
        options: BackupOptions,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            bucket,
            claim,
            installation,
            window: Mutex::new(options.window.unwrap_or(WINDOW_DEFAULT)),
            options,
            clock,
            status: watch::Sender::default(),
            state: tokio::sync::Mutex::default(),
            newest: Mutex::default(),
            key_fingerprints: Mutex::default(),
            findings: Mutex::default(),
            collected: AtomicU64::new(0),
        }
    }

    /// Continues after the process that had `status`. Its findings are reported until the checks of this process have a result.
    #[must_use]
    pub fn after(self, status: &BackupStatus) -> Self {
        *self.findings.lock() = Findings::inherited(status, self.claim.generation);
        self
    }

    fn window(&self) -> Duration {
        *self.window.lock()
    }

    /// The receiver is notified after each round.
    pub fn status(&self) -> watch::Receiver<BackupStatus> {
        self.status.subscribe()
    }

    /// Writes points, checks them and deletes garbage, until `stop` is cancelled. Fails if the installation must stop accepting records.
    pub fn run(&self, stop: CancellationToken) -> BoxFuture<'_, Result<(), BackupError>> {
        Box::pin(async move {
            let rounds = async {
                let mut ticks = interval(self.options.interval);
                ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
                loop {
                    ticks.tick().await;
                    if let Err(error) = self.run_round().await
                        && error.is_final()
                    {
                        return error;
                    }
                }
            };
            tokio::select! {
                () = stop.cancelled() => Ok(()),
                error = rounds => Err(error),
                () = self.collect_periodically() => Ok(()),
                () = self.check_after_rounds() => Ok(()),
                () = Box::pin(self.check_keys_after_rounds()) => Ok(()),
            }
        })
    }

    /// Verifies the claim, or writes it if the prefix has none. Each round does that too.
    pub async fn check_claim(&self) -> Result<(), BackupError> {
        let mut state = self.state.lock().await;
        self.resume(&mut state).await.map(drop)
    }

    /// Runs one round now. If it writes a partial point, the error says why.
    #[tracing::instrument(name = "backup_round", skip_all, fields(claim = %self.claim, round))]
    pub async fn run_round(&self) -> Result<(), BackupError> {
        let mut state = self.state.lock().await;
        let result = match self.resume(&mut state).await {
            Ok(state) => Box::pin(self.write_point(state)).await,
            Err(error) => Err(error),
        };
        self.publish_status(state.as_ref(), result.as_ref().err());
        result
    }
}
