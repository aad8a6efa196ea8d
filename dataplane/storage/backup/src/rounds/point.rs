//! The main step of a round: has the leaders upload their tails, uploads the catalog, and then writes the restore point.
//!
//! [`RoundSpans`] explains the order of the uploads.

use std::sync::Arc;

use anabranch_domain::Timestamp;
use anabranch_domain::backup::{
    FinishedSpans, Point, PointName, RoundSpans, StoredCatalog, TailRequest, deleted_shards,
};
use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::retention::{CLOCK_SKEW_MAX, trim_horizon};

use super::{Backup, RoundState, UploadedCatalog, WrittenPoint};
use crate::key_use::take_new_keys;
use crate::objects::{self, CATALOGS, CatalogObject, DELETIONS, Deletions, round_name};
use crate::{BackupError, Resources, Secrets, inline_credentials};

/// How many failed uploads of points are remembered. A request has ended long before this many later ones have failed.
const ATTEMPTED_MAX: usize = 256;
/// A closed shard that seems unchanged is still asked once in this many rounds, because a wrong clock may have let its records expire.
const CLOSED_SHARD_PAUSE: u64 = 360;

/// A round uploads the tails of these two kinds of streams one after the other.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StreamKind {
    /// The streams that hold the state of the installation, such as the positions of consumers.
    Internal,
    User,
}

impl StreamKind {
    fn of(stream: &Stream) -> Self {
        if stream.name.is_internal() {
            Self::Internal
        } else {
            Self::User
        }
    }
}

impl Backup {
    /// Writes the next restore point. If some shards are behind, the point is partial, and the error says why.
    pub(super) async fn write_point(&self, state: &mut RoundState) -> Result<(), BackupError> {
        state.round += 1;
        let round = state.round;
        tracing::Span::current().record("round", round);

        let time = self.clock.now();
        let previous = state.point.as_deref();
        let last_complete = previous.and_then(|point| point.complete_at);
        let earliest = self.earliest_time(previous);
        let mut spans = RoundSpans::after(previous);
        let is_loss_accepted = self.installation.is_loss_accepted().await;
        if is_loss_accepted {
            spans.accept_loss();
        }

        let earlier_catalog = self.installation.snapshot();
        self.upload_tails(&earlier_catalog, StreamKind::Internal, round, &mut spans)
            .await;
        let were_keys_reported = self.installation.are_keys_known();
        let mut resources = self
            .installation
            .resources()
            .await
            .map_err(BackupError::Installation)?;
        let catalog = self.installation.snapshot();
        self.upload_tails(&catalog, StreamKind::User, round, &mut spans)
            .await;

        self.installation.add_keys(&mut resources);
        // A restore gets the keys of the point's key file, so a removal from it counts before any pod has reported its keys.
        let are_keys_known = were_keys_reported || resources.secrets.key_file.is_some();
        *self.key_fingerprints.lock() = are_keys_known.then(|| resources.key_fingerprints.clone());
        if are_keys_known {
            Box::pin(self.check_changed_keys(state, &resources.key_fingerprints)).await;
        }

        let rolled_back = spans.rolled_back(&catalog, &self.findings.lock().rolled_back);
        self.findings.lock().rolled_back = rolled_back;
        let FinishedSpans {
            spans: shards,
            behind,
            reason: partial_reason,
        } = spans.finish(&catalog);
        // Without an earlier span, a shard that is behind would be restored as empty. An older point is better than that.
        if let Some(reason) = &partial_reason
            && state.has_history
            && last_complete.is_none()
        {
            return Err(BackupError::Incomplete(reason.clone()));
        }

        let mut point = Point {
            name: PointName {
                claim: self.claim,
                round,
                time,
            },
            catalog: String::new(),
            shards,
            complete_at: if behind.is_empty() {
                Some(time)
            } else {
                last_complete
            },
            earliest: Some(earliest),
            behind,
        };
        // The catalog object says which keys are lacking, so it is uploaded only now.
        let last_point = state.point.as_deref().or(state.predecessor.as_ref());
        let new_keys = take_new_keys(&mut point, last_point, &catalog);
        let known = &state.key_fingerprints;
        self.findings
            .lock()
            .key_removal
            .note_new_keys(new_keys, known, round);
        point.catalog = self.upload_catalog(state, &catalog, resources).await?;
        if let Some(before) = &state.catalog
            && !Arc::ptr_eq(before, &catalog)
        {
            self.record_deletions(before, &catalog, round, time).await?;
        }
        self.upload_point(state, Arc::new(point), catalog).await?;

        if let Some(reason) = partial_reason {
            return Err(BackupError::Incomplete(reason));
        }
        if is_loss_accepted {
            self.installation.end_acceptance().await;
        }
        Ok(())
    }

    /// The time that has certainly come on all clocks that expire records. If that is unknown, the time of the `previous` point stays.
    fn earliest_time(&self, previous: Option<&Point>) -> Timestamp {
        let own = self.clock.earliest();
        self.installation
            .earliest(own)
            .or_else(|| previous.map(Point::stopped_at))
            .unwrap_or(own)
    }

    /// Asks the leaders of the streams of one `kind` to upload their new entries, and notes the answers in `spans`.
    async fn upload_tails(
        &self,
        catalog: &Snapshot,
        kind: StreamKind,
        round: u64,
        spans: &mut RoundSpans,
    ) {
        let streams = catalog
            .streams
            .values()
            .map(|stream| &**stream)
            .filter(|stream| StreamKind::of(stream) == kind);
        let newest = self.newest.lock().clone();
        let trusted = newest.filter(|_| self.installation.are_closed_logs_final());
        let now = self.clock.now();

        let shards = {
            // The requests to resend are taken out of the findings. If this round fails, the next check makes them again.
            let resend_from = &mut self.findings.lock().resend_from;
            let mut shards = spans.wanted(streams, |stream, shard| {
                let is_current =
                    |last: &WrittenPoint| is_unchanged(&last.point, stream, shard, round, now);
                trusted.as_ref().is_some_and(is_current) && !resend_from.contains_key(&shard.uid)
            });
            for shard in &mut shards {
                shard.resend_from = resend_from.remove(&shard.uid);
            }
            shards
        };
        if shards.is_empty() {
            return;
        }

        let request = TailRequest {
            generation: self.claim.generation,
            round,
            shards: shards.clone(),
        };
        let report = self.installation.upload_tails(catalog, request).await;
        spans.note(&shards, report);
    }

    /// Returns the name of a catalog object with this content. Uploads one unless the last one is still current.
    async fn upload_catalog(
        &self,
        state: &mut RoundState,
        catalog: &Arc<Snapshot>,
        resources: Resources,
    ) -> Result<String, BackupError> {
        self.discard_outdated_upload(state);
        if let Some(uploaded) = &state.uploaded
            && uploaded.has(catalog, &resources)
        {
            return Ok(uploaded.name.clone());
        }

        let object = self.catalog_object(state, catalog, &resources);
        let name = round_name(CATALOGS, self.claim.generation, state.round, "");
        objects::write(&self.bucket, &name, object).await?;
        state.uploaded = Some(UploadedCatalog {
            name: name.clone(),
            catalog: Arc::clone(catalog),
            resources,
        });
        Ok(name)
    }

    /// Forgets the last catalog object if the bucket has lost it, or if what it says about secrets and keys has changed.
    fn discard_outdated_upload(&self, state: &mut RoundState) {
        let has_left_window = |time: &mut Timestamp| *time < self.clock.horizon(self.window());
        let forgets_secrets = state.secrets_until.take_if(has_left_window).is_some();
        let missing_key = self.findings.lock().missing_key.clone();
        let removed_keys = self.findings.lock().key_removal.lacking_keys();
        let is_lost = std::mem::take(&mut self.findings.lock().lacks_catalog);

        let have_keys_changed =
            missing_key != state.missing_key || removed_keys != state.removed_keys;
        if is_lost || forgets_secrets || have_keys_changed {
            state.uploaded = None;
        }
        state.missing_key = missing_key;
        state.removed_keys = removed_keys;
    }

    fn catalog_object(
        &self,
        state: &RoundState,
        catalog: &Snapshot,
        resources: &Resources,
    ) -> CatalogObject {
        // Manifests with credentials are stored only among the encrypted secrets.
        let manifests = inline_credentials::split(&resources.manifests);
        let withheld_pipes = manifests
            .secret
            .iter()
            .filter_map(|manifest| manifest["metadata"]["name"].as_str())
            .map(str::to_owned)
            .collect();
        let secrets = Secrets {
            manifests: manifests.secret,
            ..resources.secrets.clone()
        };

        let recovery_key = self.options.recovery_key.as_ref();
        let missing_key_use = self.findings.lock().missing_key_use.clone();
        CatalogObject {
            catalog: StoredCatalog::of(catalog),
            manifests: manifests.plain,
            withheld_pipes,
            key_fingerprints: resources.key_fingerprints.clone(),
            secrets: recovery_key.map(|key| key.encrypt(&secrets)),
            secrets_until: state.secrets_until.filter(|_| recovery_key.is_none()),
            missing_key: state.missing_key.clone(),
            missing_key_use,
            removed_keys: state.removed_keys.clone(),
            window_millis: self.window().as_millis().try_into().ok(),
            interval_millis: self.options.interval.as_millis().try_into().ok(),
        }
    }

    /// Records the shards that were deleted between two catalogs, so that the collector can delete their chunks later.
    async fn record_deletions(
        &self,
        before: &Snapshot,
        after: &Snapshot,
        round: u64,
        now: Timestamp,
    ) -> Result<(), BackupError> {
        let shards = deleted_shards(before, after, now, |stream| {
            self.installation.is_deleted(stream)
        });
        if shards.is_empty() {
            return Ok(());
        }
        let name = round_name(DELETIONS, self.claim.generation, round, "");
        objects::write(&self.bucket, &name, Deletions::of(shards)).await
    }

    /// Uploads `point`, and makes it the newest. Everything that it names must be in the bucket.
    async fn upload_point(
        &self,
        state: &mut RoundState,
        point: Arc<Point>,
        catalog: Arc<Snapshot>,
    ) -> Result<(), BackupError> {
        self.installation
            .before_point(point.name.round)
            .await
            .map_err(BackupError::Installation)?;

        // An upload that fails may still arrive, and must not look like the point of another server then.
        if state.attempted.len() == ATTEMPTED_MAX {
            state.attempted.pop_front();
        }
        state.attempted.push_back(point.name);
        let name = objects::point_name(point.name);
        objects::write(&self.bucket, &name, Arc::clone(&point)).await?;
        state.attempted.clear();

        state.has_secrets = self.options.recovery_key.is_some();
        *self.newest.lock() = Some(WrittenPoint {
            point: Arc::clone(&point),
            catalog: Arc::clone(&catalog),
        });
        state.point = Some(point);
        state.predecessor = None;
        state.catalog = Some(catalog);
        Ok(())
    }
}

impl UploadedCatalog {
    fn has(&self, catalog: &Snapshot, resources: &Resources) -> bool {
        // A new version need not have new content: in a cluster, each status update of a stream gives one.
        let is_same_catalog = self.catalog.version == catalog.version
            || (self.catalog.streams == catalog.streams && self.catalog.account == catalog.account);
        is_same_catalog && self.resources == *resources
    }
}

/// Whether `round` need not ask about `shard`: the `last` point has the end of its closed log, and none of its records can have
/// expired.
fn is_unchanged(last: &Point, stream: &Stream, shard: &Shard, round: u64, now: Timestamp) -> bool {
    // The UID spreads the periodic requests for closed shards over the rounds.
    let pause = u128::from(CLOSED_SHARD_PAUSE);
    let is_due = shard.uid.to_bits() % pause == u128::from(round) % pause;

    last.shards
        .get(&shard.uid)
        .is_some_and(|span| span.is_closed)
        && !last.behind.contains(&shard.uid)
        && shard.created > trim_horizon(now, stream.retention_hours).plus(CLOCK_SKEW_MAX)
        && !is_due
}
