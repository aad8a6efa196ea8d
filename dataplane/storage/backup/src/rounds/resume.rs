//! The first step of a round: verifies that the installation owns the prefix. After a start, it also reads where the earlier process
//! has stopped.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_domain::backup::{Point, PointName};
use tracing::warn;

use super::{Backup, RoundState, WINDOW_DEFAULT};
use crate::BackupError;
use crate::objects::{self, CatalogObject};
use crate::owners::{self, Owner, Ownership};

/// How many rounds a start looks back for an intact point.
const EARLIER_ROUNDS_MAX: u64 = 360;
/// Once in this many rounds, a listing looks for the points of a successor whose owner object is lost.
const SUCCESSOR_PAUSE: u64 = 6;

impl Backup {
    /// Fails unless this installation may write the next point. Fills `state` from the bucket if it is `None`.
    pub(super) async fn resume<'a>(
        &self,
        state: &'a mut Option<RoundState>,
    ) -> Result<&'a mut RoundState, BackupError> {
        let ownership = self.ownership(state.as_ref()).await?;
        if let Err(error) = owners::require(&self.bucket, self.claim, ownership) {
            self.lose_ownership();
            return Err(error);
        }

        let state = match state {
            Some(state) => state,
            None => state.insert(self.read_state().await?),
        };
        if self.has_duplicate_writer(state).await? {
            self.lose_ownership();
            return Err(self.outdated());
        }

        self.installation.set_owner(true);
        self.set_generation(Some(self.claim.generation));
        Ok(state)
    }

    async fn ownership(&self, state: Option<&RoundState>) -> Result<Ownership, BackupError> {
        match state {
            None => {
                let owner = Owner {
                    name: self.options.name.clone(),
                    claimed_at: self.clock.now(),
                };
                owners::begin(&self.bucket, self.claim, owner).await
            }
            Some(state) if state.round.is_multiple_of(SUCCESSOR_PAUSE) => {
                owners::ownership_with_points(&self.bucket, self.claim).await
            }
            Some(_) => owners::ownership(&self.bucket, &self.claim).await,
        }
    }

    fn lose_ownership(&self) {
        self.installation.set_owner(false);
        self.set_generation(None);
    }

    /// Notifies no receiver of the status. The end of the round does that.
    fn set_generation(&self, generation: Option<u32>) {
        self.status.send_if_modified(|status| {
            status.generation = generation;
            false
        });
    }

    fn outdated(&self) -> BackupError {
        BackupError::Outdated {
            url: self.bucket.url().to_string(),
        }
    }

    /// Whether another server runs on a copy of this server's disk, and so writes points with the same claim.
    async fn has_duplicate_writer(&self, state: &mut RoundState) -> Result<bool, BackupError> {
        // A cluster cannot tell, because the point of a former operator may arrive late.
        if self.installation.last_round().is_none() {
            return Ok(false);
        }

        let inherited = PointName {
            claim: self.claim,
            round: state.inherited_round,
            time: Timestamp::EPOCH,
        };
        let newest = state.point.as_ref().map(|point| point.name);
        let after = newest.max(state.arrived).max(Some(inherited));
        let mut later = objects::list_points_after(&self.bucket, after).await?;
        later.retain(|name| name.claim == self.claim && name.round > state.inherited_round);

        let has_foreign_point = later.iter().any(|name| !state.attempted.contains(name));
        if !has_foreign_point {
            state.arrived = later.pop().or(state.arrived);
        }
        Ok(has_foreign_point)
    }

    /// Rebuilds the state from the bucket, at the start of the process.
    async fn read_state(&self) -> Result<RoundState, BackupError> {
        if self.options.window.is_none() {
            let stored = self.stored_window().await?;
            *self.window.lock() = stored.max(WINDOW_DEFAULT);
        }

        let last_round = self.installation.last_round();
        let was_restored = self.claim.generation > 1;
        let mut state = RoundState {
            round: last_round.unwrap_or(0),
            inherited_round: last_round.unwrap_or(0),
            has_history: was_restored,
            ..RoundState::default()
        };

        let newest = objects::newest_point_of(&self.bucket, self.claim).await?;
        // Failed rounds may have left tails. The tails of later rounds must sort after them.
        let last_tail_round = objects::last_tail_round(&self.bucket, self.claim.generation).await?;
        state.round = state.round.max(last_tail_round.unwrap_or(0));

        let Some(newest) = newest else {
            if was_restored {
                match self.inherit_from_predecessor(&mut state).await {
                    Err(error)
                        if error.is_loss()
                            || matches!(error, BackupError::UnknownVersion { .. }) =>
                    {
                        self.findings.lock().key_removal.note_unknown_keys();
                    }
                    inherited => inherited?,
                }
            }
            return Ok(state);
        };

        let is_disk_outdated = last_round.is_some_and(|round| round < newest.round)
            || self.installation.has_skipped(newest.round);
        if is_disk_outdated {
            return Err(self.outdated());
        }
        state.round = state.round.max(newest.round);
        state.has_history = true;

        // The keys of the earlier process count as unknown until a readable catalog shows them.
        self.findings.lock().key_removal.note_unknown_keys();
        // Without the spans of a point, the next round uploads every entry that no chunk has.
        let Some(point) = self.read_last_intact(newest).await? else {
            return Ok(state);
        };
        self.inherit_catalog(&mut state, &point).await?;
        state.has_history = was_restored || point.name != newest;
        state.point = Some(Arc::new(point));
        Ok(state)
    }

    /// The restore window of the newest point, whoever has written it. If that is unknown, a window that keeps the present points.
    async fn stored_window(&self) -> Result<Duration, BackupError> {
        let Some(newest) = objects::newest_point(&self.bucket).await? else {
            return Ok(Duration::ZERO);
        };
        let catalog = objects::read_catalog_of(&self.bucket, newest).await?;
        if let Some(millis) = catalog.and_then(|catalog| catalog.window_millis) {
            return Ok(Duration::from_millis(millis));
        }

        // The first point is skipped, because the collector keeps one point from before the window.
        let points = objects::list_points(&self.bucket).await?;
        let oldest = points.iter().skip(1).map(|name| name.time).min();
        Ok(newest.time.saturating_since(oldest.unwrap_or(newest.time)))
    }

    /// Takes over the catalog of this installation's own `point`, and what it says about secrets and keys.
    async fn inherit_catalog(
        &self,
        state: &mut RoundState,
        point: &Point,
    ) -> Result<(), BackupError> {
        let read = objects::read::<CatalogObject>(&self.bucket, &point.catalog).await;
        if let Ok(object) = &read {
            state.has_secrets = object.secrets.is_some();
            state.secrets_until = secrets_until(point, object);
            self.inherit_keys(state, object);
            if object.missing_key.is_some() {
                let mut findings = self.findings.lock();
                findings.missing_key.clone_from(&object.missing_key);
                findings.missing_key_use.clone_from(&object.missing_key_use);
            }
        }

        match read.and_then(|object| object.snapshot(&point.catalog)) {
            Ok(catalog) => state.catalog = Some(Arc::new(catalog)),
            Err(error) if error.is_loss() => warn!(%error, "the newest restore point is unusable"),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Takes over what the newest point of an earlier owner says about secrets and keys.
    async fn inherit_from_predecessor(&self, state: &mut RoundState) -> Result<(), BackupError> {
        let Some(name) = objects::newest_point(&self.bucket).await? else {
            return Ok(());
        };
        let point = objects::read_point(&self.bucket, name).await?;
        let object: CatalogObject = objects::read(&self.bucket, &point.catalog).await?;
        if self.options.recovery_key.is_none() {
            state.secrets_until = secrets_until(&point, &object);
        }
        self.inherit_keys(state, &object);
        state.predecessor = Some(point);
        Ok(())
    }

    fn inherit_keys(&self, state: &mut RoundState, object: &CatalogObject) {
        state.key_fingerprints.clone_from(&object.key_fingerprints);
        let removal = &mut self.findings.lock().key_removal;
        removal.keys.clone_from(&object.removed_keys);
        if !object.are_keys_tracked() {
            removal.note_unknown_keys();
        }
    }

    /// Reads `newest`, or the last intact point shortly before it. Only the spans of a point can show that a log has lost entries.
    async fn read_last_intact(&self, newest: PointName) -> Result<Option<Point>, BackupError> {
        let mut candidates = vec![newest];
        while let Some(name) = candidates.pop() {
            match objects::read_point(&self.bucket, name).await {
                Err(error) if error.is_loss() => warn!(%error, "a restore point is unusable"),
                read => return read.map(Some),
            }
            // The earlier points are listed only after the newest has turned out to be unusable.
            if name == newest {
                let after = PointName {
                    round: newest.round.saturating_sub(EARLIER_ROUNDS_MAX),
                    time: Timestamp::EPOCH,
                    ..newest
                };
                candidates = objects::list_points_after(&self.bucket, Some(after)).await?;
                candidates.retain(|candidate| *candidate < newest);
            }
        }
        Ok(None)
    }
}

/// The time of the last point with secrets, up to and including `point`, whose catalog is `object`.
fn secrets_until(point: &Point, object: &CatalogObject) -> Option<Timestamp> {
    if object.secrets.is_some() {
        Some(point.name.time)
    } else {
        object.secrets_until
    }
}
