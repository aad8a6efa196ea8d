//! The work between rounds: checks for lost objects and keys, and the deletion of old objects.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anabranch_domain::backup::{BackupStatus, Point};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::with_causes;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::{Backup, Progress, lock};
use crate::checker::Checker;
use crate::collector::Collector;
use crate::key_check::{KeyCheck, Verdict};
use crate::key_removal::KeyRemoval;

/// Collections in one restore window.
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
            claim: self.claim,
            horizon: self.clock.horizon(self.options.window),
            now: self.clock.now(),
            collected: &self.collected,
        }
    }

    /// Checks the newest point if that is due.
    pub(crate) async fn check(&self, checker: &mut Checker) {
        let Some((point, catalog)) = lock(&self.newest).clone() else {
            return;
        };
        let collected = || self.collected.load(Ordering::Relaxed);
        let interval = self.options.interval;
        let checking = checker.check(&self.bucket, (&point, &catalog), interval, &collected);
        if let Some(checked) = checking.await {
            checker.report(checked, &mut self.findings());
        }
    }

    pub(super) async fn check_after_rounds(&self) {
        let mut status = self.status();
        let mut checker = Checker::default();
        // The sender is a field of `self`, so this never ends.
        while status.changed().await.is_ok() {
            self.check(&mut checker).await;
        }
    }

    pub(super) async fn check_keys_after_rounds(&self) {
        let mut status = self.status();
        let mut sample = KeyCheck::default();
        let mut full = KeyCheck::full();
        let mut removal = KeyRemoval::default();
        // The sender is a field of `self`, so this never ends.
        while status.changed().await.is_ok() {
            let known = lock(&self.key_fingerprints).clone();
            let newest = lock(&self.newest).clone();
            let Some((known, (point, catalog))) = known.zip(newest) else {
                continue;
            };
            let checked = (&*point, &*catalog);
            let current = self.findings().key_removal.clone();
            if current != removal {
                removal = current;
                full = KeyCheck::full();
            }
            if removal.can_be_checked_with(&point) {
                if full.is_due(&known) {
                    // If the key comes back, a sample must end the finding of the full check.
                    sample = KeyCheck::default();
                    Box::pin(self.check_removal(&mut full, checked, known, &removal)).await;
                }
            } else if sample.is_due(&known) {
                self.check_keys(&mut sample, checked, known).await;
            }
        }
    }

    /// Forgets the removed keys if no record needs them. Stops when the keys change again, because it may take hours.
    async fn check_removal(
        &self,
        full: &mut KeyCheck,
        checked: (&Point, &Snapshot),
        known: Vec<String>,
        removal: &KeyRemoval,
    ) {
        let outdated = async {
            let mut status = self.status();
            while status.changed().await.is_ok() {
                if self.findings().key_removal != *removal {
                    break;
                }
            }
        };
        let has_passed = tokio::select! {
            () = outdated => false,
            has_passed = self.check_keys(full, checked, known) => has_passed,
        };
        let mut findings = self.findings();
        if has_passed && findings.key_removal == *removal {
            findings.key_removal.keys.clear();
        }
    }

    /// Samples the previous point, so that already the first point without a key says that records need it.
    pub(super) async fn check_changed_keys(&self, progress: &mut Progress, known: &[String]) {
        if progress.key_fingerprints == known {
            return;
        }
        let before = std::mem::replace(&mut progress.key_fingerprints, known.to_vec());
        self.findings()
            .key_removal
            .note_change(&before, known, progress.round);
        if let (Some(point), Some(catalog)) = (&progress.point, &progress.catalog) {
            let mut check = KeyCheck::default();
            let checking = self.check_keys(&mut check, (point, catalog), known.to_vec());
            timeout(KEY_CHECK_WAIT, checking).await.unwrap_or_default();
        }
    }

    /// Returns whether the check has passed.
    async fn check_keys(
        &self,
        check: &mut KeyCheck,
        checked: (&Point, &Snapshot),
        known: Vec<String>,
    ) -> bool {
        let earlier = self.findings().missing_key_use.clone();
        let found = check
            .run(&self.bucket, checked, known.clone(), earlier)
            .await;
        let has_passed = matches!(found, Ok(Verdict::Passed));
        let is_current = lock(&self.key_fingerprints).as_ref() == Some(&known);
        if is_current && let Ok(verdict) = found {
            self.findings().note_key_check(verdict);
        }
        has_passed
    }

    pub(super) async fn collect_periodically(&self) {
        let window = self.options.window;
        let pause =
            (window / COLLECTIONS_PER_WINDOW).clamp(COLLECTION_PAUSE_MIN, COLLECTION_PAUSE_MAX);
        let mut status = self.status();
        let mut expiry_due = Instant::now();
        loop {
            let is_healthy =
                |it: &BackupStatus| it.generation.is_some() && it.newest_point.is_some();
            // The sender is a field of `self`, so this never fails.
            drop(status.wait_for(is_healthy).await);
            let with_expiry = Instant::now() >= expiry_due;
            let collected = self.collector().collect(with_expiry).await;
            self.findings().collection_error = collected.as_ref().err().map(|it| with_causes(it));
            match collected {
                Ok(()) if with_expiry => expiry_due = Instant::now() + window.min(EXPIRY_PAUSE_MAX),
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
