//! The tasks that run beside the rounds: checks for lost objects and keys, and the deletion of old objects.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anabranch_domain::backup::{BackupStatus, Point};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::with_causes;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::{Backup, RoundState, WrittenPoint};
use crate::checker::Checker;
use crate::collector::{Collector, Scope};
use crate::key_check::{KeyCheck, KeyCheckResult};
use crate::key_removal::KeyRemoval;
use crate::objects::{self, DELETIONS, Deletions, round_name};
use crate::{BackupError, lost_shards, owners};

/// The collector runs this often in one restore window, within the following limits.
const COLLECTIONS_PER_WINDOW: u32 = 24;
const COLLECTION_PAUSE_MIN: Duration = Duration::from_millis(500);
const COLLECTION_PAUSE_MAX: Duration = Duration::from_hours(1);
/// Expired chunks are looked for less often, because that takes a listing for each shard.
const EXPIRY_PAUSE_MAX: Duration = Duration::from_hours(24);
/// How long a round waits for the check of changed keys. The check between rounds has no such limit.
const KEY_CHECK_WAIT: Duration = Duration::from_secs(5);

impl Backup {
    pub(crate) fn collector(&self) -> Collector<'_> {
        Collector {
            bucket: &self.bucket,
            installation: &*self.installation,
            claim: self.claim,
            horizon: self.clock.horizon(self.window()),
            now: self.clock.now(),
            collected: &self.collected,
        }
    }

    /// Runs one pass of the collector. A full pass also records the unused shards for a later one.
    pub(crate) async fn collect(&self, scope: Scope) -> Result<(), BackupError> {
        self.collector().collect(scope).await?;
        if scope == Scope::All {
            self.record_unused_shards().await?;
        }
        Ok(())
    }

    async fn record_unused_shards(&self) -> Result<(), BackupError> {
        let listed = lost_shards::all_shards(&self.bucket).await?;
        let unused = lost_shards::unused(&*self.installation, listed).await?;
        if unused.is_empty() {
            return Ok(());
        }
        // Later rounds read the catalog after this moment, so none of their points has these shards.
        let Some(round) = self.state.lock().await.as_ref().map(|state| state.round) else {
            return Ok(());
        };
        let ownership = owners::ownership(&self.bucket, &self.claim).await?;
        owners::require(&self.bucket, self.claim, ownership)?;
        let name = round_name(DELETIONS, self.claim.generation, round, "");
        let shards = Vec::new();
        objects::write(&self.bucket, &name, Deletions { shards, unused }).await
    }

    /// Checks the newest point if that is due.
    pub(crate) async fn check(&self, checker: &mut Checker) {
        let Some(WrittenPoint { point, catalog }) = self.newest.lock().clone() else {
            return;
        };
        let collected = || self.collected.load(Ordering::Relaxed);
        let interval = self.options.interval;
        let checking = checker.check(&self.bucket, &point, &catalog, interval, &collected);
        if let Some(result) = checking.await {
            checker.report(result, &mut self.findings.lock());
        }
    }

    pub(super) async fn check_after_rounds(&self) {
        let mut status = self.status();
        let mut checker = Checker::default();
        // The sender is a field of `self`, so this loop never ends.
        while status.changed().await.is_ok() {
            self.check(&mut checker).await;
        }
    }

    /// Samples the records for missing keys. While a key may be lacking, it reads all records that may need the key instead.
    pub(super) async fn check_keys_after_rounds(&self) {
        let mut status = self.status();
        let mut sample = KeyCheck::default();
        let mut full = KeyCheck::full();
        let mut removal = KeyRemoval::default();
        // The sender is a field of `self`, so this loop never ends.
        while status.changed().await.is_ok() {
            let known = self.key_fingerprints.lock().clone();
            let newest = self.newest.lock().clone();
            let (Some(known), Some(WrittenPoint { point, catalog })) = (known, newest) else {
                continue;
            };

            // Each change of the keys, and each new gap, starts the full check again.
            let current = self.findings.lock().key_removal.clone();
            if current != removal {
                removal = current;
                full = KeyCheck::of_removal(&removal, &point);
            }

            if removal.can_be_checked_with(&point) {
                if full.is_due(&known) {
                    // If the key comes back, a sample must end the finding of the full check.
                    sample = KeyCheck::default();
                    Box::pin(self.check_removal(&mut full, &point, &catalog, known, &removal))
                        .await;
                }
            } else if sample.is_due(&known) {
                self.check_keys(&mut sample, &point, &catalog, known).await;
            }
        }
    }

    /// Forgets the removed keys if no record needs them. This may take hours, so it stops when the keys change again.
    async fn check_removal(
        &self,
        full: &mut KeyCheck,
        point: &Point,
        catalog: &Snapshot,
        known: Vec<String>,
        removal: &KeyRemoval,
    ) {
        let outdated = async {
            let mut status = self.status();
            while status.changed().await.is_ok() {
                if self.findings.lock().key_removal != *removal {
                    break;
                }
            }
        };
        let has_passed = tokio::select! {
            () = outdated => false,
            has_passed = self.check_keys(full, point, catalog, known) => has_passed,
        };
        let mut findings = self.findings.lock();
        if has_passed && findings.key_removal == *removal {
            findings.key_removal.clear();
        }
    }

    /// Samples the previous point if the keys have changed. So the very first point without a key can say that records need the key.
    pub(super) async fn check_changed_keys(&self, state: &mut RoundState, known: &[String]) {
        if state.key_fingerprints == known {
            return;
        }
        let before = std::mem::replace(&mut state.key_fingerprints, known.to_vec());
        self.findings
            .lock()
            .key_removal
            .note_change(&before, known, state.round);
        if let (Some(point), Some(catalog)) = (&state.point, &state.catalog) {
            let mut check = KeyCheck::default();
            let checking = self.check_keys(&mut check, point, catalog, known.to_vec());
            timeout(KEY_CHECK_WAIT, checking).await.unwrap_or_default();
        }
    }

    /// Runs `check`, and records its result unless the keys have changed meanwhile. Returns whether the check has passed.
    async fn check_keys(
        &self,
        check: &mut KeyCheck,
        point: &Point,
        catalog: &Snapshot,
        known: Vec<String>,
    ) -> bool {
        let earlier = self.findings.lock().missing_key_use.clone();
        let found = check
            .run(&self.bucket, point, catalog, known.clone(), earlier)
            .await;
        let has_passed = matches!(found, Ok(KeyCheckResult::Passed));

        let is_current = self.key_fingerprints.lock().as_ref() == Some(&known);
        if is_current && let Ok(result) = found {
            self.findings.lock().note_key_check(result);
        }
        has_passed
    }

    pub(super) async fn collect_periodically(&self) {
        let mut status = self.status();
        let mut expiry_due = Instant::now();
        loop {
            let is_healthy = |status: &BackupStatus| {
                status.generation.is_some() && status.newest_point.is_some()
            };
            // The sender is a field of `self`, so this never fails.
            drop(status.wait_for(is_healthy).await);
            let window = self.window();
            let pause =
                (window / COLLECTIONS_PER_WINDOW).clamp(COLLECTION_PAUSE_MIN, COLLECTION_PAUSE_MAX);

            let scope = if Instant::now() >= expiry_due {
                Scope::All
            } else {
                Scope::Cheap
            };
            let collected = Box::pin(self.collect(scope)).await;
            self.findings.lock().collection_error =
                collected.as_ref().err().map(|error| with_causes(error));
            match collected {
                Ok(()) if scope == Scope::All => {
                    expiry_due = Instant::now() + window.min(EXPIRY_PAUSE_MAX);
                }
                Ok(()) => {}
                Err(error) => {
                    let error = with_causes(&error);
                    warn!(
                        error,
                        "failed to delete old objects from the bucket, retrying later"
                    );
                }
            }
            sleep(pause).await;
        }
    }
}
