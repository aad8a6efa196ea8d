//! Builds and reads the entry `health/PIPE`, which the owner of a pipe stores for the status.

use anabranch_crds::DesiredPipe;
use anabranch_pipe_api::pipe_state::{MirrorProgress, StoredPipeHealth};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::rejected::{RecentRejections, Tally};
use super::totals::Totals;
use super::{PipeReport, mirror, target};
use crate::configured::ConfiguredPipe;
use crate::model::health::PipePhase;
use crate::model::witnesses::Witnesses;
use crate::state::stored::TotalsByShare;

/// The member of the entry that has its [`Losses`]. Only workers read it.
const LOSSES: &str = "losses";
/// The member with the counts of each share that the entry includes. Only workers read it.
const INCLUDED: &str = "includedTotals";
/// The member with the retention of a mirror's source, in hours. Only workers read it.
const SOURCE_RETENTION: &str = "sourceRetentionHours";

/// The records that the status has to show after a restart too, and with another owner.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Losses {
    rejected: Option<Tally>,
    unreadable: Option<Tally>,
}

impl Losses {
    fn of(entry: &Value) -> Self {
        Self::deserialize(&entry[LOSSES]).unwrap_or_default()
    }
}

/// An entry that is missing or cannot be read counts nothing.
fn health_in(entry: Option<&Value>) -> StoredPipeHealth {
    let health = entry.and_then(|entry| StoredPipeHealth::deserialize(entry).ok());
    health.unwrap_or_default()
}

impl PipeReport {
    pub(crate) fn stored(&self, configured: &ConfiguredPipe) -> Value {
        // Read first, so that the next owner does not miss a record that is rejected meanwhile.
        let included = json!(self.totals.lock().shares());
        let mut entry = json!(self.stored_health(configured));
        entry[INCLUDED] = included;
        if let Some(hours) = self.facts.lock().source_retention_hours {
            entry[SOURCE_RETENTION] = json!(hours);
        }
        let losses = self.losses();
        if losses != Losses::default() {
            entry[LOSSES] = json!(losses);
        }
        entry
    }

    /// Whether the next owner would miss records that `entry` does not count.
    pub(crate) fn has_other_losses(&self, entry: Option<&Value>) -> bool {
        let counts = health_in(entry).counts.unwrap_or_default();
        let has_other_counts = self.totals.lock().sum() != counts;
        has_other_counts || self.losses() != entry.map(Losses::of).unwrap_or_default()
    }

    /// Continues from the entry that the last owner has stored. `stored` has the counts that are stored with the positions.
    pub(crate) fn resume(&self, stream: &str, entry: Option<&Value>, stored: &TotalsByShare) {
        self.starts.resume(entry);
        self.forget_totals();
        // An entry without this member does not tell which rejections are recent.
        let included = entry.and_then(|entry| TotalsByShare::deserialize(&entry[INCLUDED]).ok());
        let shares = included.unwrap_or_else(|| stored.clone());
        *self.totals.lock() = Totals::resumed(health_in(entry), shares);
        let Some(entry) = entry else { return };
        let losses = Losses::of(entry);
        if let Some(tally) = losses.unreadable {
            self.skipped.unreadable.recent.lock().resume(tally);
        }
        if losses.rejected.is_none() && entry["mirror"]["lostAt"].is_null() {
            return;
        }
        self.reads(stream);
        let mut facts = self.facts.lock();
        if let Some(tally) = losses.rejected {
            facts.recent_rejections.resume(tally);
        }
        if entry["stream"] == stream
            && let Some(line) = entry["lastError"].as_str()
        {
            facts.last_error.resume(line);
        }
    }

    /// Continues the progress of a mirror from the stored entry, unless the lease has another `generation`.
    pub(crate) fn resume_mirror(&self, pipe: &DesiredPipe, generation: u64, entry: Option<&Value>) {
        let progress = mirror::resumed(pipe, generation, health_in(entry));
        let continues = progress
            .as_ref()
            .is_some_and(|it| it.source_created.is_some());
        let retention = entry.and_then(|entry| entry[SOURCE_RETENTION].as_i64());
        if !continues {
            *self.witnesses.lock() = Witnesses::default();
        }
        let mut facts = self.facts.lock();
        facts.source_retention_hours = retention.filter(|_| continues);
        pipe.local_stream().clone_into(&mut facts.mirror_target);
        facts.mirror = progress;
    }

    /// The progress for an entry that names `stream`. Until the next run begins, the copies may be in another one.
    fn mirror_into(&self, stream: &str) -> Option<MirrorProgress> {
        let facts = self.facts.lock();
        let mut progress = facts.mirror.clone()?;
        if facts.mirror_target != stream {
            progress.copied_until = None;
            progress.only_copies_until = None;
        }
        Some(progress)
    }

    /// Whether this is a mirror that has not reached its source since it was created or moved.
    pub(crate) fn is_new_mirror(&self) -> bool {
        let facts = self.facts.lock();
        facts
            .mirror
            .as_ref()
            .is_some_and(|it| it.started_at.is_none())
    }

    /// Changes the progress, if this is a mirror.
    pub(crate) fn update_mirror(&self, change: impl FnOnce(&mut MirrorProgress)) {
        if let Some(progress) = &mut self.facts.lock().mirror {
            change(progress);
        }
    }

    /// [`MirrorProgress::returns_copies_until`], until the mirror has passed that time by any clock.
    pub(crate) fn returns_copies_until(&self) -> Option<i64> {
        let facts = self.facts.lock();
        let progress = facts.mirror.as_ref()?;
        let margin = MirrorProgress::IMPORT_MARGIN_MILLIS;
        let is_ahead = |until: &i64| progress.copied_until < Some(until.saturating_add(margin));
        progress.returns_copies_until.filter(is_ahead)
    }

    pub(crate) fn forget_totals(&self) {
        *self.totals.lock() = Totals::default();
        self.facts.lock().recent_rejections = RecentRejections::default();
    }

    /// Notes that this worker begins to run a share.
    pub(crate) fn joined(&self) {
        self.set_others(&[]);
        self.stopped(None);
        self.forget_totals();
    }

    fn losses(&self) -> Losses {
        let rejected = self.facts.lock().recent_rejections.tally();
        Losses {
            rejected,
            unreadable: self.skipped.unreadable.recent.lock().tally(),
        }
    }

    fn stored_health(&self, configured: &ConfiguredPipe) -> StoredPipeHealth {
        let pipe = &configured.pipe;
        // Read before the last error, so that a rejection is never shown without its error.
        let rejected_records = self.facts.lock().recent_rejections.count();
        let health = self.health_in(pipe.local_stream());
        let mut totals = self.totals.lock();
        let counts = totals.sum();
        let dead_letters = totals.dead_letters(pipe);
        let discards = totals.stored_discards(pipe);
        drop(totals);
        StoredPipeHealth {
            stream: pipe.local_stream().to_owned(),
            target: configured.target_name().to_owned(),
            is_ready: health.is_ready(),
            is_starting: health.phase == PipePhase::Starting,
            state: health.state,
            phase: Some(health.phase),
            summary: Some(health.summary),
            since: health.since,
            records_per_second: health.records_per_second,
            rate: health.rate,
            last_error: health.last_error,
            blocked: health.blocked,
            waiting_at: health.waiting_at,
            unmapped: health.unmapped_fields,
            starts: self.starts.of(pipe),
            rejected_records,
            batch_window_seconds: pipe.batch.window.as_secs(),
            target_detail: target::detail(&pipe.target),
            counts: Some(counts),
            dead_letters,
            discards,
            has_standby: pipe.has_standby,
            upserts: pipe.target.upserts(),
            mirror: self.mirror_into(pipe.local_stream()),
            target_differences: health.target_differences,
            needs_move: health.needs_move,
        }
    }
}
