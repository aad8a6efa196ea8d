//! Writes a restore point in each round. [`anabranch_domain::backup::RoundSpans`] has the order and its reasons.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use anabranch_bucket::Bucket;
use anabranch_domain::backup::{
    BackupStatus, Point, PointName, RoundSpans, StoredCatalog, TailRequest, deleted_shards,
};
use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::retention::{CLOCK_SKEW_MAX, trim_horizon};
use anabranch_domain::{Timestamp, with_causes};
use anabranch_process::Clock;
use tokio::sync::{Mutex, watch};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::findings::Findings;
use crate::key_check::encrypted_streams;
use crate::objects::{self, CATALOGS, CatalogObject, DELETIONS, Deletions, round_name};
use crate::owners::{self, Owner};
use crate::secrets::unsaved_secrets;
use crate::{
    BackupError, Claim, Installation, RecoveryKey, Resources, Secrets, inline_credentials,
};

mod maintenance;

/// A put has ended long before so many later ones have failed.
const ATTEMPTED_MAX: usize = 256;
/// How far a start looks back for an intact point.
const EARLIER_ROUNDS_MAX: u64 = 360;
/// A closed shard that seems unchanged is asked once in so many rounds: a wrong clock may have let its records expire.
const CLOSED_SHARD_PAUSE: u64 = 360;
/// Once in so many rounds, a listing looks for the points of a successor whose claim is lost.
const SUCCESSOR_PAUSE: u64 = 6;

#[derive(Clone, Debug)]
pub struct BackupOptions {
    /// Between two rounds. Not zero.
    pub interval: Duration,
    /// How long points are kept.
    pub window: Duration,
    pub recovery_key: Option<RecoveryKey>,
    /// Says where the installation runs.
    pub name: String,
}

/// The backup of one installation. Only one process runs it at a time.
pub struct Backup {
    bucket: Bucket,
    claim: Claim,
    installation: Arc<dyn Installation>,
    options: BackupOptions,
    /// Guarded: it decides which points are old.
    clock: Arc<dyn Clock>,
    status: watch::Sender<BackupStatus>,
    /// `None` until the claim is verified. Held during a round.
    progress: Mutex<Option<Progress>>,
    /// The last point of this process, with its catalog.
    newest: std::sync::Mutex<Option<(Arc<Point>, Arc<Snapshot>)>>,
    /// Of the keys that the installation had in the last round, if they were known.
    key_fingerprints: std::sync::Mutex<Option<Vec<String>>>,
    findings: std::sync::Mutex<Findings>,
    /// The round before which the collector may have deleted tails.
    collected: AtomicU64,
}

/// What a round knows of the earlier ones.
#[derive(Default)]
struct Progress {
    /// Failed rounds count too, because their point may have arrived.
    round: u64,
    /// The last round before this process.
    inherited_round: u64,
    /// Whether the prefix had a point of this installation, or of the one that it was restored from.
    has_history: bool,
    /// The last points since `point` that may have arrived.
    attempted: VecDeque<PointName>,
    /// The newest of them that a listing has shown.
    arrived: Option<PointName>,
    point: Option<Arc<Point>>,
    /// The catalog of `point`.
    catalog: Option<Arc<Snapshot>>,
    /// The name and the content of the newest catalog object of this process.
    uploaded: Option<(String, Arc<Snapshot>, Resources)>,
    /// The finding that `uploaded` has.
    missing_key: Option<String>,
    /// The removed keys that `uploaded` has.
    removed_keys: BTreeSet<String>,
    /// Of the keys of the last round that knew them, or else of `point`.
    key_fingerprints: Vec<String>,
    /// Whether `point` has secrets.
    has_secrets: bool,
    /// The time of the last point with secrets before this process. `None` once it has left the restore window.
    secrets_until: Option<Timestamp>,
}

impl Progress {
    fn unsaved_secrets(&self) -> Option<String> {
        let point = self.point.as_ref()?;
        let catalog = self.catalog.as_ref()?;
        let encrypted = encrypted_streams(point, catalog).next().map(|it| &it.name);
        unsaved_secrets(self.secrets_until.is_some(), encrypted).filter(|_| !self.has_secrets)
    }
}

/// The time of the last point with secrets, up to `point`, whose catalog is `object`.
fn secrets_until(point: &Point, object: &CatalogObject) -> Option<Timestamp> {
    let own = object.secrets.is_some().then_some(point.name.time);
    own.or(object.secrets_until)
}

fn lock<T>(mutex: &std::sync::Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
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
            options,
            clock,
            status: watch::Sender::default(),
            progress: Mutex::default(),
            newest: std::sync::Mutex::default(),
            key_fingerprints: std::sync::Mutex::default(),
            findings: std::sync::Mutex::default(),
            collected: AtomicU64::new(0),
        }
    }

    /// Keeps what the checks and collections of the last process have found, until those of this one have a result.
    #[must_use]
    pub fn after(self, status: &BackupStatus) -> Self {
        *self.findings() = Findings::inherited(status, self.claim.generation);
        self
    }

    fn findings(&self) -> MutexGuard<'_, Findings> {
        lock(&self.findings)
    }

    /// Changes after each round.
    pub fn status(&self) -> watch::Receiver<BackupStatus> {
        self.status.subscribe()
    }

    /// Writes points, checks them and deletes garbage, until `stop` is cancelled. Fails if the installation must stop accepting records.
    pub async fn run(&self, stop: CancellationToken) -> Result<(), BackupError> {
        let rounds = async {
            let mut ticks = interval(self.options.interval);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                if let Some(error) = self.now().await.err().filter(BackupError::is_final) {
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
    }

    /// Verifies the claim, or makes it if the prefix has none. Each round does that too.
    pub async fn check_claim(&self) -> Result<(), BackupError> {
        let mut progress = self.progress.lock().await;
        self.resume(&mut progress).await.map(drop)
    }

    /// Runs a round. If the point is partial, the error says why.
    pub async fn now(&self) -> Result<(), BackupError> {
        let mut progress = self.progress.lock().await;
        let result = match self.resume(&mut progress).await {
            Ok(progress) => self.round(progress).await,
            Err(error) => Err(error),
        };
        let error = result.as_ref().err();
        let unreadable = self.installation.unreadable();
        self.status.send_modify(|status| {
            let findings = self.findings();
            let vanished = error.filter(|it| matches!(it, BackupError::ClaimVanished { .. }));
            let loss = vanished
                .map(ToString::to_string)
                .or_else(|| findings.loss.clone())
                .or(unreadable);
            match (&status.loss, &loss) {
                (None, Some(loss)) => error!(loss, "the backup is damaged"),
                (Some(_), None) => info!("the backup is intact again"),
                _ => {}
            }
            status.loss = loss;
            status.full_check = findings.full_check;
            status.rolled_back.clone_from(&findings.rolled_back);
            status.check_error = findings.check_problem();
            status
                .collection_error
                .clone_from(&findings.collection_error);
            let unsaved = progress.as_ref().and_then(Progress::unsaved_secrets);
            for (shown, problem) in [
                (&mut status.unsaved_secrets, unsaved),
                (&mut status.missing_key, findings.missing_key.clone()),
            ] {
                if let (None, Some(problem)) = (&*shown, &problem) {
                    warn!(problem, "a restore would lack keys");
                }
                *shown = problem;
            }
            let text = error.map(|error| with_causes(error));
            match (&status.last_error, &text) {
                (None, Some(error)) => warn!(error, "backup failed, retrying"),
                (Some(_), None) => info!("backup is current again"),
                _ => {}
            }
            status.last_error = text;
            status.is_superseded |= error.is_some_and(BackupError::is_final);
            if let Some(Progress {
                point: Some(point),
                catalog,
                ..
            }) = &*progress
            {
                status.newest_point = Some(point.name.time);
                status.newest_complete_point = point.complete_at;
                if let Some(catalog) = catalog.as_ref().filter(|_| point.behind.is_empty()) {
                    status.newest_stream = catalog.streams.values().map(|it| it.created).max();
                }
            }
        });
        result
    }

    async fn resume<'a>(
        &self,
        progress: &'a mut Option<Progress>,
    ) -> Result<&'a mut Progress, BackupError> {
        let bucket = &self.bucket;
        let claim = self.claim;
        let standing = match progress.as_ref().map(|it| it.round % SUCCESSOR_PAUSE) {
            None => {
                let name = self.options.name.clone();
                let claimed_at = self.clock.now();
                owners::begin(bucket, claim, Owner { name, claimed_at }).await?
            }
            Some(0) => owners::standing_with_points(bucket, claim).await?,
            Some(_) => owners::standing(bucket, &claim).await?,
        };
        if let Err(error) = owners::require(bucket, claim, standing) {
            self.set_owner(false);
            return Err(error);
        }
        let progress = match progress {
            Some(progress) => progress,
            None => progress.insert(self.read_progress().await?),
        };
        if self.has_twin(progress).await? {
            self.set_owner(false);
            let url = bucket.url().to_string();
            return Err(BackupError::Outdated { url });
        }
        self.set_owner(true);
        Ok(progress)
    }

    /// Whether a copy of this server's disk writes points with the same claim.
    async fn has_twin(&self, progress: &mut Progress) -> Result<bool, BackupError> {
        // In a cluster, the point of a former operator may arrive late.
        if self.installation.last_round().is_none() {
            return Ok(false);
        }
        let inherited = PointName {
            claim: self.claim,
            round: progress.inherited_round,
            time: Timestamp::EPOCH,
        };
        let newest = progress.point.as_ref().map(|point| point.name);
        let after = newest.max(progress.arrived).max(Some(inherited));
        let mut later = objects::list_points_after(&self.bucket, after).await?;
        later.retain(|it| it.claim == self.claim && it.round > progress.inherited_round);
        let has_twin = later.iter().any(|it| !progress.attempted.contains(it));
        if !has_twin {
            progress.arrived = later.pop().or(progress.arrived);
        }
        Ok(has_twin)
    }

    fn set_owner(&self, is_owner: bool) {
        self.installation.set_owner(is_owner);
        // The end of the round notifies.
        self.status.send_if_modified(|status| {
            status.generation = is_owner.then_some(self.claim.generation);
            false
        });
    }

    async fn read_progress(&self) -> Result<Progress, BackupError> {
        let last_round = self.installation.last_round();
        let mut progress = Progress {
            round: last_round.unwrap_or(0),
            inherited_round: last_round.unwrap_or(0),
            has_history: self.claim.generation > 1,
            ..Progress::default()
        };
        let newest = objects::newest_point_of(&self.bucket, self.claim).await?;
        // Failed rounds have left tails. Those of later rounds must sort after them.
        let of_tails = objects::last_tail_round(&self.bucket, self.claim.generation).await?;
        progress.round = progress.round.max(of_tails.unwrap_or(0));
        let Some(newest) = newest else {
            if progress.has_history {
                match self.inherit_from_predecessor(&mut progress).await {
                    Err(error)
                        if error.is_loss()
                            || matches!(error, BackupError::UnknownVersion { .. }) =>
                    {
                        self.findings().key_removal.note_unknown_keys();
                    }
                    inherited => inherited?,
                }
            }
            return Ok(progress);
        };
        if last_round.is_some_and(|round| round < newest.round)
            || self.installation.has_skipped(newest.round)
        {
            let url = self.bucket.url().to_string();
            return Err(BackupError::Outdated { url });
        }
        progress.round = progress.round.max(newest.round);
        // Without its spans, the next round uploads everything that no chunk has.
        progress.has_history = true;
        // The keys of a readable point replace this.
        self.findings().key_removal.note_unknown_keys();
        let Some(point) = self.read_last_intact(newest).await? else {
            return Ok(progress);
        };
        let read = objects::read::<CatalogObject>(&self.bucket, &point.catalog).await;
        if let Ok(object) = &read {
            progress.has_secrets = object.secrets.is_some();
            progress.secrets_until = secrets_until(&point, object);
            self.inherit_keys(&mut progress, object);
            if object.missing_key.is_some() {
                let mut findings = self.findings();
                findings.missing_key.clone_from(&object.missing_key);
                findings.missing_key_use.clone_from(&object.missing_key_use);
            }
        }
        match read.and_then(|object| object.snapshot(&point.catalog)) {
            Ok(catalog) => progress.catalog = Some(Arc::new(catalog)),
            Err(error) if error.is_loss() => warn!(%error, "the newest restore point is unusable"),
            Err(error) => return Err(error),
        }
        progress.has_history = self.claim.generation > 1 || point.name != newest;
        progress.point = Some(Arc::new(point));
        Ok(progress)
    }

    /// Takes over what the newest point of an earlier owner says about secrets and keys.
    async fn inherit_from_predecessor(&self, progress: &mut Progress) -> Result<(), BackupError> {
        let Some(name) = objects::newest_point(&self.bucket).await? else {
            return Ok(());
        };
        let point = objects::read_point(&self.bucket, name).await?;
        let object: CatalogObject = objects::read(&self.bucket, &point.catalog).await?;
        if self.options.recovery_key.is_none() {
            progress.secrets_until = secrets_until(&point, &object);
        }
        self.inherit_keys(progress, &object);
        Ok(())
    }

    fn inherit_keys(&self, progress: &mut Progress, object: &CatalogObject) {
        progress
            .key_fingerprints
            .clone_from(&object.key_fingerprints);
        let mut findings = self.findings();
        findings.key_removal.keys.clone_from(&object.removed_keys);
    }

    /// `newest`, or a point shortly before it. Only their spans show that a log has lost entries.
    async fn read_last_intact(&self, newest: PointName) -> Result<Option<Point>, BackupError> {
        let mut names = vec![newest];
        while let Some(name) = names.pop() {
            match objects::read_point(&self.bucket, name).await {
                Err(error) if error.is_loss() => warn!(%error, "a restore point is unusable"),
                read => return read.map(Some),
            }
            if name == newest {
                let round = newest.round.saturating_sub(EARLIER_ROUNDS_MAX);
                let after = PointName {
                    round,
                    time: Timestamp::EPOCH,
                    ..newest
                };
                names = objects::list_points_after(&self.bucket, Some(after)).await?;
                names.retain(|it| *it < newest);
            }
        }
        Ok(None)
    }

    async fn round(&self, progress: &mut Progress) -> Result<(), BackupError> {
        progress.round += 1;
        let claim = self.claim;
        let round = progress.round;
        let time = self.clock.now();
        let previous = progress.point.as_ref();
        let last_complete = previous.and_then(|point| point.complete_at);
        let own = self.clock.earliest();
        let earliest = (self.installation.earliest(own))
            .or_else(|| previous.map(|point| point.stopped_at()))
            .unwrap_or(own);
        let mut spans = RoundSpans::after(previous.map(|it| &**it));
        let is_loss_accepted = self.installation.is_loss_accepted().await;
        if is_loss_accepted {
            spans.accept_loss();
        }

        let earlier = self.installation.snapshot();
        self.upload(&earlier, true, round, &mut spans).await;
        let are_keys_known = self.installation.are_keys_known();
        let resources = self.installation.resources().await;
        let mut resources = resources.map_err(BackupError::Installation)?;
        let catalog = self.installation.snapshot();
        self.upload(&catalog, false, round, &mut spans).await;
        self.installation.add_keys(&mut resources);
        *lock(&self.key_fingerprints) = are_keys_known.then(|| resources.key_fingerprints.clone());
        if are_keys_known {
            Box::pin(self.check_changed_keys(progress, &resources.key_fingerprints)).await;
        }

        let catalog_name = self.upload_catalog(progress, &catalog, resources).await?;
        if let Some(before) = (progress.catalog.as_ref()).filter(|it| !Arc::ptr_eq(it, &catalog)) {
            self.record_deletions(before, &catalog, round, time).await?;
        }
        let rolled_back = spans.rolled_back(&catalog, &self.findings().rolled_back);
        self.findings().rolled_back = rolled_back;
        let (shards, behind, reason) = spans.finish(&catalog);
        // Without an earlier span, a shard that is behind would be restored as empty. An older point is better than that.
        if let Some(reason) = &reason
            && progress.has_history
            && last_complete.is_none()
        {
            return Err(BackupError::Incomplete(reason.clone()));
        }
        let point = Arc::new(Point {
            name: PointName { claim, round, time },
            catalog: catalog_name,
            shards,
            complete_at: behind.is_empty().then_some(time).or(last_complete),
            earliest: Some(earliest),
            behind,
        });
        let stored = self.installation.before_point(round).await;
        stored.map_err(BackupError::Installation)?;
        let name = objects::point_name(point.name);
        if progress.attempted.len() == ATTEMPTED_MAX {
            progress.attempted.pop_front();
        }
        progress.attempted.push_back(point.name);
        objects::write(&self.bucket, &name, Arc::clone(&point)).await?;
        progress.attempted.clear();
        progress.has_secrets = self.options.recovery_key.is_some();
        *lock(&self.newest) = Some((Arc::clone(&point), Arc::clone(&catalog)));
        progress.point = Some(point);
        progress.catalog = Some(catalog);
        if is_loss_accepted && reason.is_none() {
            self.installation.end_acceptance().await;
        }
        reason.map_or(Ok(()), |reason| Err(BackupError::Incomplete(reason)))
    }

    /// Uploads the internal shards, or all others.
    async fn upload(
        &self,
        catalog: &Snapshot,
        is_internal: bool,
        round: u64,
        spans: &mut RoundSpans,
    ) {
        let streams = catalog.streams.values().map(|stream| &**stream);
        let streams = streams.filter(|it| it.name.is_internal() == is_internal);
        let last = lock(&self.newest).clone();
        let last = last.filter(|_| self.installation.are_closed_logs_final());
        let now = self.clock.now();
        let shards = {
            // If this round fails, the next check asks again.
            let resend_from = &mut self.findings().resend_from;
            let mut shards = spans.wanted(streams, |stream, shard| {
                let is_unchanged =
                    |(point, _): &(Arc<Point>, _)| is_unchanged(point, (stream, shard), round, now);
                last.as_ref().is_some_and(is_unchanged) && !resend_from.contains_key(&shard.uid)
            });
            for shard in &mut shards {
                shard.resend_from = resend_from.remove(&shard.uid);
            }
            shards
        };
        if !shards.is_empty() {
            let request = TailRequest {
                generation: self.claim.generation,
                round,
                shards: shards.clone(),
            };
            let report = self.installation.upload_tails(catalog, request).await;
            spans.note(&shards, report);
        }
    }

    async fn upload_catalog(
        &self,
        progress: &mut Progress,
        catalog: &Arc<Snapshot>,
        resources: Resources,
    ) -> Result<String, BackupError> {
        let is_old = |time: &mut Timestamp| *time < self.clock.horizon(self.options.window);
        let forgets_secrets = progress.secrets_until.take_if(is_old).is_some();
        let missing_key = self.findings().missing_key.clone();
        let removed_keys = self.findings().key_removal.keys.clone();
        let is_outdated = forgets_secrets
            || missing_key != progress.missing_key
            || removed_keys != progress.removed_keys;
        if std::mem::take(&mut self.findings().lacks_catalog) || is_outdated {
            progress.uploaded = None;
        }
        progress.missing_key = missing_key;
        progress.removed_keys = removed_keys;
        if let Some((name, uploaded, same)) = &progress.uploaded
            // In a cluster, each status of a stream gives a new version.
            && (uploaded.version == catalog.version
                || (uploaded.streams == catalog.streams && uploaded.account == catalog.account))
            && *same == resources
        {
            return Ok(name.clone());
        }
        let key = self.options.recovery_key.as_ref();
        let manifests = inline_credentials::split(&resources.manifests);
        let names = manifests
            .secret
            .iter()
            .filter_map(|it| it["metadata"]["name"].as_str());
        let withheld_pipes = names.map(str::to_owned).collect();
        let secrets = Secrets {
            manifests: manifests.secret,
            ..resources.secrets.clone()
        };
        let missing_key_use = self.findings().missing_key_use.clone();
        let object = CatalogObject {
            catalog: StoredCatalog::of(catalog),
            manifests: manifests.plain,
            withheld_pipes,
            key_fingerprints: resources.key_fingerprints.clone(),
            secrets: key.map(|key| key.encrypt(&secrets)),
            secrets_until: progress.secrets_until.filter(|_| key.is_none()),
            missing_key: progress.missing_key.clone(),
            missing_key_use,
            removed_keys: progress.removed_keys.clone(),
            window_millis: self.options.window.as_millis().try_into().ok(),
        };
        let name = round_name(CATALOGS, self.claim.generation, progress.round, "");
        objects::write(&self.bucket, &name, object).await?;
        progress.uploaded = Some((name.clone(), Arc::clone(catalog), resources));
        Ok(name)
    }

    async fn record_deletions(
        &self,
        before: &Snapshot,
        after: &Snapshot,
        round: u64,
        now: Timestamp,
    ) -> Result<(), BackupError> {
        let shards = deleted_shards(before, after, now, |it| self.installation.is_deleted(it));
        if shards.is_empty() {
            return Ok(());
        }
        let name = round_name(DELETIONS, self.claim.generation, round, "");
        objects::write(&self.bucket, &name, Deletions { shards }).await
    }
}

/// Whether `last` has the end of a closed shard, and expiry has not reached the shard.
fn is_unchanged(
    last: &Point,
    (stream, shard): (&Stream, &Shard),
    round: u64,
    now: Timestamp,
) -> bool {
    let pause = u128::from(CLOSED_SHARD_PAUSE);
    last.shards.get(&shard.uid).is_some_and(|it| it.is_closed)
        && !last.behind.contains(&shard.uid)
        && shard.created > trim_horizon(now, stream.retention_hours).plus(CLOCK_SKEW_MAX)
        && shard.uid.to_bits() % pause != u128::from(round) % pause
}
