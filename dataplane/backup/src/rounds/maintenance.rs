//! The work between rounds: checks for lost objects and keys, and the deletion of old objects.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anabranch_domain::backup::BackupStatus;
use anabranch_domain::with_causes;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::{Backup, lock};
use crate::checker::Checker;
use crate::collector::Collector;
use crate::key_check::KeyCheck;

/// Collections in one restore window.
const COLLECTIONS_PER_WINDOW: u32 = 24;
const COLLECTION_PAUSE_MIN: Duration = Duration::from_millis(500);
const COLLECTION_PAUSE_MAX: Duration = Duration::from_hours(1);
/// Expired chunks are looked for less often, because that takes a listing for each shard.
const EXPIRY_PAUSE_MAX: Duration = Duration::from_hours(24);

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
        let (mut status, mut checker) = (self.status(), Checker::default());
        // The sender is a field of `self`, so this never ends.
        while status.changed().await.is_ok() {
            self.check(&mut checker).await;
        }
    }

    pub(super) async fn check_keys_after_rounds(&self) {
        let (mut status, mut check) = (self.status(), KeyCheck::default());
        // The sender is a field of `self`, so this never ends.
        while status.changed().await.is_ok() {
            let known = lock(&self.key_fingerprints).clone();
            let newest = lock(&self.newest).clone();
            if let Some(known) = known.filter(|it| check.is_due(it))
                && let Some((point, catalog)) = newest
                && let Ok(missing) = check.run(&self.bucket, (&point, &catalog), known).await
            {
                self.findings().missing_key = missing;
            }
        }
    }

    pub(super) async fn collect_periodically(&self) {
        let window = self.options.window;
        let pause =
            (window / COLLECTIONS_PER_WINDOW).clamp(COLLECTION_PAUSE_MIN, COLLECTION_PAUSE_MAX);
        let (mut status, mut expiry_due) = (self.status(), Instant::now());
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
