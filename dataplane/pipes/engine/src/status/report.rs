//! Collects what a pipe does and what is wrong, for its status, the log and the command line.

mod entry;
mod fill;
mod last_error;
mod mirror;
mod rejected;
mod shares;
mod skipped;
mod starts;
mod target;
mod totals;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, SystemTime};

use anabranch_crds::DesiredPipe;
use anabranch_pipe_api::pipe_state::{
    MirrorProgress, PAUSED_STATE, RecordId, STARTING, TargetDifference, single_line,
};
use anabranch_pipes_records::mapping::UnmappedSummary;
use anabranch_pipes_records::shorten;
use anabranch_pipes_targets::SecretMask;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{error, warn};

use self::fill::Fill;
use self::last_error::LastError;
pub(crate) use self::mirror::SourceFacts;
use self::rejected::RecentRejections;
use self::shares::add_share;
pub(crate) use self::skipped::SkippedRecords;
use self::starts::Starts;
use self::totals::Totals;
use crate::configured::ConfiguredPipe;
use crate::model::health::{PipeHealth, PipePhase};
use crate::model::letter_clock::LetterClock;
use crate::model::spread::Load;
use crate::model::witnesses::Witnesses;
use crate::state::stored::{ShareReport, TotalsByShare};

/// Collects the facts about a pipe in one worker. The owner of the pipe also has those of its other workers.
#[derive(Debug, Default)]
pub struct PipeReport {
    facts: Mutex<Facts>,
    secrets: Mutex<SecretMask>,
    pub(crate) letters: LetterClock,
    pub(crate) starts: Starts,
    pub(crate) totals: Mutex<Totals>,
    /// Only for a mirror. They outlast a run, as the copied time does.
    pub(crate) witnesses: Mutex<Witnesses>,
    pub skipped: SkippedRecords,
}

#[derive(Debug, Default)]
struct Facts {
    /// The stream that the errors are about. Empty before the first run.
    stream: String,
    /// The spec that the state is about. `None` if the state holds for any.
    spec: Option<DesiredPipe>,
    /// Why the pipe does not run at all.
    problem: Option<String>,
    is_paused: bool,
    /// Whether the target is open and the shards are read.
    has_started: bool,
    role: PipeRole,
    /// The other workers of the pipe, each with its last report.
    others: Vec<(String, Option<ShareReport>)>,
    /// The load of the pipe, except for `fill_percent`, which `fill` measures.
    load: Load,
    fill: Fill,
    /// How many places were given out so far.
    places: u64,
    /// What keeps shards from continuing.
    troubles: BTreeMap<Place, Trouble>,
    /// Fields of delivered records that had no column.
    unmapped: u64,
    /// The target's own count of those fields, which starts again with the pipe, and its sentence.
    unmapped_by_target: UnmappedSummary,
    /// Records that the target has taken.
    sent: u64,
    /// The pipe has sent a request at this time or later that has succeeded, in any worker.
    delivered_at: Option<Instant>,
    /// When the counts of the other workers were last read.
    totals_read: Option<Instant>,
    /// Records that were dead-lettered or discarded.
    given_up: u64,
    recent_rejections: RecentRejections,
    batch_window: Duration,
    /// Records that expired unread.
    expired: u64,
    /// For each shard, the ordinal up to which expired records are counted. A restart finds the same gap again.
    expired_until: BTreeMap<String, u64>,
    /// Batches that are being processed.
    batches: u32,
    /// The sum of the processing times of all batches until `batches` last changed.
    batch_time: Duration,
    batches_changed: Option<Instant>,
    batches_sampled: Option<BatchSample>,
    rate_measured: Option<RateSample>,
    /// Records that the target took in the interval of `per_minute`.
    rate_records: u64,
    per_minute: Option<u64>,
    last_error: LastError,
    /// The sequence number of a record that is skipped if the target rejects it again.
    skipped: Option<String>,
    mirror: Option<MirrorProgress>,
    /// The stream that `mirror` is about.
    mirror_target: String,
    /// The retention of a mirror's source when it last responded.
    source_retention_hours: Option<i64>,
    target_differences: Vec<TargetDifference>,
}

/// The last sample of `Facts::batch_time`.
#[derive(Debug)]
struct BatchSample {
    at: Instant,
    batch_time: Duration,
    /// The average number of batches between the sample before and this one, in percent.
    percent: u32,
}

/// The start of the interval over which the rate is measured.
#[derive(Clone, Copy, Debug)]
struct RateSample {
    at: Instant,
    sent: u64,
}

/// What a worker does for a pipe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PipeRole {
    /// The worker no longer does anything. Only the counters of its report are meaningful.
    #[default]
    None,
    /// The worker would run the pipe, but a worker with other manifests has the lease. Its report says so.
    Waiting,
    /// The worker runs some of the shards, and its report is about these.
    Member,
    /// The worker has the lease. Its report is about the whole pipe, except for the counters.
    Owner,
}

/// Identifies a part of a pipe that can be held up by itself, such as a lane or the reader of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place(u64);

/// What holds up a [`Place`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// This record is rejected.
    Record(RecordId),
    Target,
    Configuration,
    /// The server of the stream does not answer.
    Stream,
    /// The source of a mirror cannot be read.
    Source,
    /// The source of a mirror rejects its position.
    Position,
    /// The schema of a record is not available.
    Schema,
}

/// Why a shard does not continue.
#[derive(Clone, Debug)]
struct Trouble {
    /// When the trouble began, for the status.
    since: SystemTime,
    /// The same moment on the monotonic clock.
    started: Instant,
    cause: Cause,
    error: String,
    waiting_at: Option<RecordId>,
}

/// How the state of a mirror begins while it cannot read.
pub(crate) const WAITING_FOR_SOURCE: &str = "waiting for the source";
/// A trouble is reported only if it lasts longer than this. Bisecting a batch often ends it.
const TROUBLE_MIN: Duration = Duration::from_millis(500);
/// The most entries of `expired_until`: twice the open shards of the largest stream.
const EXPIRED_SHARDS_MAX: usize = 20_000;
/// A worker stores a delivery within this time.
const TOTALS_DELAY: Duration = Duration::from_secs(2);
const RATE_INTERVAL: Duration = Duration::from_mins(1);
const BATCHES_INTERVAL: Duration = Duration::from_secs(1);

impl PipeReport {
    /// Takes the Secrets of the run that begins.
    pub(crate) fn set_secrets(&self, secrets: SecretMask) {
        *self.secrets.lock() = secrets;
    }

    /// An error as the log and dead letters may have it. The other methods of the report call this themselves.
    pub(crate) fn without_secrets(&self, error: &str) -> String {
        self.secrets.lock().hide(error)
    }

    /// An error as the status may have it.
    fn shown(&self, error: &str) -> String {
        single_line(&self.without_secrets(error))
    }

    /// Notes that the pipe does not run, and the `problem` that is the reason, if any.
    pub(crate) fn stopped(&self, problem: Option<String>) {
        let mut facts = self.facts.lock();
        facts.troubles.clear();
        facts.target_differences.clear();
        facts.unmapped_by_target = UnmappedSummary::default();
        facts.has_started = false;
        facts.is_paused = false;
        facts.load = Load::default();
        facts.fill = Fill::default();
        facts.problem = problem.map(|problem| self.shown(&problem));
    }

    /// Notes a problem that keeps this worker from taking the pipe, whatever its spec.
    pub(crate) fn cannot_take(&self, problem: String) {
        self.stopped(Some(problem));
        self.facts.lock().spec = None;
    }

    /// Notes that this worker takes the pipe. What it has observed with another spec no longer counts.
    pub(crate) fn takes(&self, spec: &DesiredPipe) {
        if self.facts.lock().spec.as_ref() != Some(spec) {
            self.stopped(None);
            self.facts.lock().spec = Some(spec.clone());
        }
    }

    /// The health for a status that names the generation of `spec`. A pipe that still runs with another spec is starting.
    pub fn health_with(&self, spec: &DesiredPipe) -> PipeHealth {
        if self.facts.lock().spec.as_ref().is_some_and(|it| it != spec) {
            return PipeHealth::new(PipePhase::Starting, STARTING);
        }
        self.health()
    }

    /// Notes that a run begins. The last error of another stream can quote a record that readers of this one may not see.
    pub(crate) fn reads(&self, stream: &str) {
        let mut facts = self.facts.lock();
        if !facts.stream.is_empty() && facts.stream != stream {
            facts.last_error = LastError::default();
        }
        stream.clone_into(&mut facts.stream);
    }

    /// The health for an entry that names `stream`. Until the next run begins, the errors may be about another one.
    fn health_in(&self, stream: &str) -> PipeHealth {
        let health = self.health();
        let facts = self.facts.lock();
        if facts.stream.is_empty() || facts.stream == stream {
            return health;
        }
        PipeHealth {
            state: health.state_without_content(),
            last_error: None,
            unmapped_fields: None,
            target_differences: Vec::new(),
            ..health
        }
    }

    /// Notes that the pipe was told to stop.
    pub(crate) fn stopping(&self) {
        let mut facts = self.facts.lock();
        facts.has_started = false;
        facts.is_paused = false;
        facts.load = Load::default();
    }

    /// Notes that the pipe has started.
    pub(crate) fn started(&self, window: Duration) {
        let mut facts = self.facts.lock();
        facts.problem = None;
        facts.is_paused = false;
        facts.has_started = true;
        facts.fill = Fill::since(Instant::now(), window);
        facts.batch_window = window;
    }

    /// How long a record may wait for its batch. Zero before the first start.
    pub fn batch_window(&self) -> Duration {
        self.facts.lock().batch_window
    }

    pub fn role(&self) -> PipeRole {
        self.facts.lock().role
    }

    /// Whether this worker writes the status of the pipe.
    pub fn speaks_for_pipe(&self) -> bool {
        matches!(self.role(), PipeRole::Owner | PipeRole::Waiting)
    }

    pub(crate) fn set_role(&self, role: PipeRole) {
        self.facts.lock().role = role;
    }

    /// Takes the other workers of the pipe, each with its last report.
    pub(crate) fn set_others(&self, others: &[(&str, Option<&ShareReport>)]) {
        let others = others
            .iter()
            .map(|(worker, share)| ((*worker).to_owned(), share.cloned()));
        let mut facts = self.facts.lock();
        // The time so far counts with the batches of the earlier reports.
        facts.change_batches(0);
        facts.others = others.collect();
    }

    /// Takes the counts that other workers, or earlier ones, have stored with their positions.
    pub(crate) fn add_stored(&self, stored: &TotalsByShare) {
        let mut totals = self.totals.lock();
        let delivered = totals.sum().delivered;
        let rejected = totals.add_stored(stored);
        let others_have_delivered = totals.shares().len() > 1 && totals.sum().delivered > delivered;
        drop(totals);

        let mut facts = self.facts.lock();
        if rejected > 0 {
            facts.recent_rejections.add(rejected);
        }
        let read_before = facts.totals_read.replace(Instant::now());
        if others_have_delivered {
            let earliest = read_before.and_then(|time| time.checked_sub(TOTALS_DELAY));
            facts.delivered_at = facts.delivered_at.max(earliest);
        }
    }

    /// Takes the number of open shards of each worker.
    pub(crate) fn listed(&self, open_shards: Vec<usize>, writes_files: bool) {
        let load = &mut self.facts.lock().load;
        load.open_shards = open_shards;
        load.writes_files = writes_files;
    }

    /// Counts files that have this part of the largest batch.
    pub(crate) fn filled(&self, percent: usize) {
        self.facts.lock().fill.sum += percent;
    }

    pub(crate) fn load(&self) -> Load {
        let mut facts = self.facts.lock();
        let own = facts.fill.measure(Instant::now());
        let others = facts
            .others
            .iter()
            .map(|(_, share)| share.as_ref()?.fill_percent);
        Load {
            fill_percent: others.chain([own]).sum(),
            ..facts.load.clone()
        }
    }

    /// What a member tells the owner.
    pub(crate) fn share(&self, configured: &ConfiguredPipe, epoch: u64) -> ShareReport {
        let health = self.health_in(&configured.pipe.stream);
        let mut facts = self.facts.lock();
        let now = Instant::now();
        let fill_percent = facts.fill.measure(now).filter(|_| facts.load.writes_files);
        ShareReport {
            epoch,
            stream: configured.pipe.stream.clone(),
            phase: health.phase,
            state: health.state,
            summary: Some(health.summary),
            since: health.since,
            last_error: health.last_error,
            blocked: health.blocked,
            waiting_at: health.waiting_at,
            unmapped: health.unmapped_fields,
            per_minute: facts.per_minute,
            batches_percent: facts.sample_batches(now),
            fill_percent,
            letters_until: Some(self.letters.written_until()).filter(|until| *until > 0),
        }
    }

    /// The time before which all workers of the pipe have written their dead letters.
    pub(crate) fn letters_until(&self) -> i64 {
        let facts = self.facts.lock();
        facts
            .others
            .iter()
            .map(|(_, share)| {
                share
                    .as_ref()
                    .and_then(|share| share.letters_until)
                    .unwrap_or(0)
            })
            .fold(self.letters.written_until(), i64::min)
    }

    pub(crate) fn paused(&self) {
        self.stopped(None);
        self.facts.lock().is_paused = true;
    }

    pub(crate) fn new_place(&self) -> Place {
        let mut facts = self.facts.lock();
        facts.places += 1;
        Place(facts.places)
    }

    /// Counts records that the target has taken in an attempt that began at `started`.
    pub(crate) fn sent(&self, records: u64, started: Instant) {
        let mut facts = self.facts.lock();
        facts.sent += records;
        facts.delivered_at = facts.delivered_at.max(Some(started));
    }

    /// Whether the target has taken records that were sent after `time`.
    pub(crate) fn has_delivered_since(&self, time: Instant) -> bool {
        self.facts.lock().delivered_at > Some(time)
    }

    /// Counts records that the filter or the transformation has left out.
    pub(crate) fn filtered(&self, records: u64) {
        if records > 0 {
            self.totals.lock().records().filtered += records;
        }
    }

    /// Counts records that were dead-lettered or discarded.
    pub(crate) fn given_up(&self, records: u64, reason: &str) {
        let mut facts = self.facts.lock();
        facts.given_up += records;
        facts.recent_rejections.add(records);
        facts.last_error.note_dead_letters(|| {
            let reason = shorten(self.shown(reason).as_bytes());
            format!("records were dead-lettered or discarded: {reason}")
        });
    }

    /// Notes that records of a shard have expired unread: those with these ordinals, or an unknown number.
    pub(crate) fn expired(&self, pipe: &str, shard: &str, ordinals: Option<&Range<u64>>) {
        let mut facts = self.facts.lock();
        if facts.expired_until.len() > EXPIRED_SHARDS_MAX {
            facts.expired_until.pop_first();
        }
        let what = match ordinals {
            None => {
                // The unknown number counts as one record, so that the alert fires.
                let counted = facts.expired_until.insert(shard.to_owned(), u64::MAX);
                facts.expired += u64::from(counted != Some(u64::MAX));
                format!(
                    "{shard} expired before the pipe had read it to its end, with an unknown number of records"
                )
            }
            Some(&Range { start, end }) => {
                let counted = facts.expired_until.insert(shard.to_owned(), end);
                let count = end.saturating_sub(start.max(counted.unwrap_or(0)));
                if count == 0 {
                    return;
                }
                facts.expired += count;
                format!(
                    "{count} records of {shard} expired or were purged before the pipe read them"
                )
            }
        };
        drop(facts);
        self.lost(pipe, &what);
    }

    pub(crate) fn compared_target(&self, differences: Vec<TargetDifference>) {
        self.facts.lock().target_differences = differences;
    }

    /// Reports what the witnesses of a mirror have shown.
    pub(crate) fn saw_target(&self, pipe: &str) {
        let witnesses = self.witnesses.lock();
        let loss = witnesses.loss();
        let importable_since = witnesses.importable_since();
        drop(witnesses);
        let mut facts = self.facts.lock();
        let sentence = facts.mirror.as_mut().and_then(|progress| {
            progress.importable_since = progress.importable_since.max(importable_since);
            mirror::lose_copies(progress, loss?)
        });
        drop(facts);
        if let Some(sentence) = sentence {
            self.lost(pipe, &sentence);
        }
    }

    /// Notes what a mirror has learnt about its source, and reports a loss.
    pub(crate) fn saw_source(&self, pipe: &str, mut source: SourceFacts) {
        let mut facts = self.facts.lock();
        // Records can have expired before the retention was raised.
        if let Some(before) = facts.source_retention_hours.replace(source.retention_hours) {
            source.retention_hours = source.retention_hours.min(before);
        }
        let progress = facts.mirror.as_mut();
        let Some(loss) = progress.and_then(|progress| mirror::observe(progress, source)) else {
            return;
        };
        // The unknown number counts as one record, so that the alert fires.
        facts.expired += 1;
        drop(facts);
        self.lost(pipe, &loss);
    }

    /// Shows a loss as the last error, and logs it unless it is that already.
    pub(crate) fn lost(&self, pipe: &str, what: &str) {
        let what = self.shown(what);
        if self.facts.lock().last_error.note_loss(&what) {
            error!(pipe, problem = what, "records lost");
        }
    }

    /// Shows a problem that does not hold up the pipe as the last error, and logs it unless it is that already.
    pub(crate) fn warning(&self, pipe: &str, what: &str) {
        let what = self.shown(what);
        if self.facts.lock().last_error.note(&what) {
            warn!(pipe, problem = what, "pipe continues with a problem");
        }
    }

    /// Records that expired before this worker read them.
    pub fn expired_records(&self) -> u64 {
        self.facts.lock().expired
    }

    /// Takes the result of `Target::unmapped`.
    pub(crate) fn unmapped(&self, summary: UnmappedSummary) {
        let mut facts = self.facts.lock();
        facts.unmapped += summary.total.saturating_sub(facts.unmapped_by_target.total);
        facts.unmapped_by_target = summary;
    }

    /// Notes that nothing holds up `place`.
    pub(crate) fn clear(&self, place: Place) {
        self.facts.lock().troubles.remove(&place);
    }

    /// Notes that `place` is held up, and shows `error` as the last error.
    pub(crate) fn trouble(&self, place: Place, cause: Cause, error: &str) {
        let error = self.shown(error);
        self.facts.lock().last_error.note(&error);
        self.hold_up(place, cause, &error, None);
    }

    /// Like [`Self::trouble`], for a place that waits at `record`.
    pub(crate) fn trouble_at(&self, place: Place, cause: Cause, error: &str, record: RecordId) {
        let error = self.shown(error);
        self.facts.lock().last_error.note(&error);
        self.hold_up(place, cause, &error, Some(record));
    }

    /// Notes a slow start, but only in the state. As the last error, it would outlast the start and hide the next dead letters.
    pub(crate) fn slow_start(&self, place: Place, cause: Cause) {
        self.hold_up(place, cause, "the pipe has not started yet", None);
    }

    fn hold_up(&self, place: Place, cause: Cause, error: &str, waiting_at: Option<RecordId>) {
        let mut facts = self.facts.lock();
        let before = facts
            .troubles
            .get(&place)
            .filter(|before| before.cause == cause);
        let (since, started) = before.map_or_else(
            || (SystemTime::now(), Instant::now()),
            |before| (before.since, before.started),
        );
        let trouble = Trouble {
            since,
            started,
            cause,
            error: error.to_owned(),
            waiting_at,
        };
        facts.troubles.insert(place, trouble);
    }

    pub(crate) fn skip(&self, sequence_number: Option<&String>) {
        self.facts.lock().skipped = sequence_number.cloned();
    }

    /// Whether a user has decided to skip this record.
    pub(crate) fn is_skipped(&self, sequence_number: &str) -> bool {
        self.facts.lock().skipped.as_deref() == Some(sequence_number)
    }

    pub fn health(&self) -> PipeHealth {
        let mut facts = self.facts.lock();
        facts.measure_rate(Instant::now());
        let lasting = facts
            .troubles
            .values()
            .filter(|trouble| trouble.started.elapsed() >= TROUBLE_MIN);
        // The first of the lasting troubles that need a person most urgently.
        let worst = lasting.clone().min_by_key(|trouble| {
            let rank = match trouble.cause {
                Cause::Record(_) => 0,
                Cause::Configuration | Cause::Position | Cause::Schema => 1,
                Cause::Target | Cause::Stream | Cause::Source => 2,
            };
            (rank, trouble.waiting_at.is_none())
        });
        let blocked = worst.and_then(Trouble::rejected_record).cloned();
        let blocked_shards: BTreeSet<_> = lasting
            .filter_map(Trouble::rejected_record)
            .map(|record| &record.shard_id)
            .collect();
        // The error of the blocking record stays the last error, although a later record of the shard may have been rejected since.
        let blocking = worst
            .filter(|_| blocked.is_some())
            .map(|trouble| format!("{}: {}", rfc3339_seconds(trouble.since), trouble.error));

        let state = match (&facts.problem, worst) {
            (Some(problem), _) => PipeHealth::new(PipePhase::NotRunning, problem),
            (None, Some(trouble)) => trouble.health(blocked_shards.len()),
            (None, None) if facts.is_paused => PipeHealth::new(PipePhase::Paused, PAUSED_STATE),
            (None, None) if facts.has_started => PipeHealth::new(PipePhase::Running, "running"),
            (None, None) => PipeHealth::new(PipePhase::Starting, STARTING),
        };
        let others = facts
            .others
            .iter()
            .map(|(_, share)| share.as_ref()?.per_minute);
        let per_minute: Option<u64> = others.chain([facts.per_minute]).sum();
        let sentence = &facts.unmapped_by_target.sentence;
        let mut health = PipeHealth {
            sent: facts.sent,
            given_up: facts.given_up,
            unmapped: facts.unmapped,
            unmapped_fields: self.skipped.note_before(sentence),
            rate: per_minute.map(rate_text),
            records_per_second: per_minute.map(per_second),
            last_error: blocking.or_else(|| facts.last_error.line()),
            blocked,
            target_differences: facts.target_differences.clone(),
            ..state
        };
        for (worker, share) in &facts.others {
            add_share(&mut health, worker, share.as_ref());
        }
        health
    }

    /// Counts a batch until the result is dropped.
    pub(crate) fn batch(&self) -> RunningBatch<'_> {
        self.facts.lock().change_batches(1);
        RunningBatch(self)
    }

    /// The sum of the processing times of all batches so far. Its growth per second is the average number of batches that
    /// were processed at the same time, in all workers of the pipe.
    pub fn batch_time(&self) -> Duration {
        let mut facts = self.facts.lock();
        facts.change_batches(0);
        facts.batch_time
    }
}

impl Trouble {
    fn rejected_record(&self) -> Option<&RecordId> {
        match &self.cause {
            Cause::Record(record) => Some(record),
            _ => None,
        }
    }

    /// `blocked_shards` are those of this worker. Other workers of the pipe may have more.
    fn health(&self, blocked_shards: usize) -> PipeHealth {
        let for_target = || "waiting for the target".to_owned();
        let (phase, what) = match &self.cause {
            Cause::Record(record) => {
                let shard = &record.shard_id;
                let number = &record.sequence_number;
                let mut what = format!("{shard} is blocked at record {number}");
                if blocked_shards > 1 {
                    what = format!("at least {blocked_shards} shards are blocked; {what}");
                }
                (PipePhase::Blocked, what)
            }
            Cause::Target => (PipePhase::TargetUnavailable, for_target()),
            Cause::Configuration => (PipePhase::NotRunning, for_target()),
            Cause::Schema => (PipePhase::NotRunning, "waiting for a schema".to_owned()),
            Cause::Stream => (PipePhase::NotRunning, "waiting for the stream".to_owned()),
            Cause::Source | Cause::Position => {
                (PipePhase::NotRunning, WAITING_FOR_SOURCE.to_owned())
            }
        };
        let summary = format!("{what} since {}", rfc3339_seconds(self.since));
        PipeHealth {
            state: format!("{summary}: {}", self.error),
            since: Some(anabranch_client::timestamp(self.since).as_millis()),
            waiting_at: self.waiting_at.clone(),
            needs_move: self.cause == Cause::Position,
            ..PipeHealth::new(phase, &summary)
        }
    }
}

impl Facts {
    fn measure_rate(&mut self, now: Instant) {
        let sample = RateSample {
            at: now,
            sent: self.sent,
        };
        let start = *self.rate_measured.get_or_insert(sample);
        let elapsed = now.saturating_duration_since(start.at);
        let records = self.sent - start.sent;

        if elapsed >= RATE_INTERVAL {
            self.per_minute = Some((records * RATE_INTERVAL.as_secs()).div_ceil(elapsed.as_secs()));
            self.rate_records = records;
            self.rate_measured = Some(sample);
        } else if self.per_minute.is_some()
            && records > 2 * self.rate_records + RATE_INTERVAL.as_secs()
        {
            // The pipe catches up: neither the last rate nor the slow part of this interval says how fast it is.
            self.per_minute = None;
            self.rate_measured = Some(sample);
        }
    }

    /// Adds the time since the last call to `batch_time`, and then changes the number of running batches.
    fn change_batches(&mut self, change: i32) {
        let now = Instant::now();
        let since = self.batches_changed.replace(now).unwrap_or(now);
        let percent = self
            .others
            .iter()
            .filter_map(|(_, share)| share.as_ref())
            .map(|share| share.batches_percent)
            .fold(self.batches * 100, u32::saturating_add);
        self.batch_time += (now - since) * percent / 100;
        self.batches = self.batches.saturating_add_signed(change);
    }

    /// The average number of batches lately, in percent. Any work counts as at least 1.
    fn sample_batches(&mut self, now: Instant) -> u32 {
        self.change_batches(0);
        let batch_time = self.batch_time;
        let sample = self.batches_sampled.get_or_insert(BatchSample {
            at: now,
            batch_time,
            percent: 0,
        });

        let elapsed = now.saturating_duration_since(sample.at);
        if elapsed >= BATCHES_INTERVAL {
            let busy = batch_time.saturating_sub(sample.batch_time).as_micros() * 100;
            let percent = u32::try_from(busy.div_ceil(elapsed.as_micros())).unwrap_or(u32::MAX);
            *sample = BatchSample {
                at: now,
                batch_time,
                percent,
            };
        }
        sample.percent
    }
}

/// A batch that is being processed.
pub(crate) struct RunningBatch<'a>(&'a PipeReport);

impl Drop for RunningBatch<'_> {
    fn drop(&mut self) {
        self.0.facts.lock().change_batches(-1);
    }
}

/// The rate, rounded down to two digits so that the status seldom changes.
fn per_second(per_minute: u64) -> u64 {
    let rate = per_minute / RATE_INTERVAL.as_secs();
    let digits = rate.checked_ilog10().unwrap_or_default();
    let unit = 10_u64.pow(digits.saturating_sub(1));
    rate / unit * unit
}

fn rate_text(per_minute: u64) -> String {
    match per_second(per_minute) {
        0 if per_minute > 0 => "<1/s".to_owned(),
        rate => format!("{rate}/s"),
    }
}

/// The time in whole seconds.
fn rfc3339_seconds(time: SystemTime) -> String {
    let time = jiff::Timestamp::try_from(time).unwrap_or_default();
    format!("{time:.0}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pipe_that_catches_up_has_no_rate_of_the_time_before() {
        let start = Instant::now();
        let mut facts = Facts::default();
        let mut rate_at = |secs: u64, sent: u64| {
            facts.sent = sent;
            facts.measure_rate(start + Duration::from_secs(secs));
            facts.per_minute.map(rate_text)
        };
        assert_eq!(rate_at(0, 0), None);
        assert_eq!(rate_at(60, 0).as_deref(), Some("0/s"));
        assert_eq!(rate_at(90, 10).as_deref(), Some("0/s"));
        assert_eq!(rate_at(93, 1_000), None);
        assert_eq!(rate_at(152, 30_000), None);
        assert_eq!(rate_at(153, 31_000).as_deref(), Some("500/s"));
        assert_eq!(rate_at(183, 61_000).as_deref(), Some("500/s"));
    }

    #[tokio::test(start_paused = true)]
    async fn the_state_counts_the_blocked_shards_and_not_their_lanes() {
        let report = PipeReport::default();
        let mut summaries = Vec::new();
        for shard in ["a", "a", "b"] {
            let record = RecordId {
                shard_id: shard.to_owned(),
                sequence_number: "1".to_owned(),
            };
            report.trouble(report.new_place(), Cause::Record(record), "no");
            tokio::time::advance(TROUBLE_MIN).await;
            summaries.push(report.health().summary);
        }
        let one = "a is blocked at record 1 since ";
        let two = format!("at least 2 shards are blocked; {one}");
        assert!(summaries[1].starts_with(one), "{summaries:?}");
        assert!(summaries[2].starts_with(&two), "{summaries:?}");
    }

    fn share(phase: PipePhase, state: &str) -> ShareReport {
        ShareReport {
            epoch: 0,
            stream: "s".to_owned(),
            phase,
            state: state.to_owned(),
            summary: None,
            since: None,
            last_error: None,
            blocked: None,
            waiting_at: None,
            unmapped: None,
            per_minute: Some(600),
            batches_percent: 150,
            fill_percent: None,
            letters_until: None,
        }
    }

    #[test]
    fn a_pipe_runs_only_when_all_its_workers_say_so() {
        let report = PipeReport::default();
        assert_eq!(report.health().state, "starting");
        report.started(Duration::ZERO);
        let running = share(PipePhase::Running, "running");
        let blocked = share(PipePhase::Blocked, "blocked");
        for (third, expected) in [
            (None, "starting: waiting for the worker c"),
            (Some(&running), "running"),
            (Some(&blocked), "blocked"),
        ] {
            report.set_others(&[("c", third), ("b", Some(&running))]);
            assert_eq!(report.health().state, expected);
            assert_eq!(report.health().is_ready(), expected == "running");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_owner_counts_the_batches_and_records_of_all_workers() {
        let report = PipeReport::default();
        let other = share(PipePhase::Running, "running");
        report.set_others(&[("b", Some(&other)), ("c", Some(&other))]);
        assert_eq!(report.health().rate, None);
        let _own = report.batch();
        report.sent(300, Instant::now());
        tokio::time::advance(RATE_INTERVAL).await;
        assert_eq!(report.batch_time(), RATE_INTERVAL * 4);
        assert_eq!(report.health().rate.as_deref(), Some("25/s"));
    }

    #[test]
    fn an_error_does_not_follow_a_pipe_to_another_stream() {
        let report = PipeReport::default();
        report.reads("orders");
        report.given_up(1, "not a number: private");
        report.reads("orders");
        assert!(report.health_in("orders").last_error.is_some());
        assert_eq!(report.health_in("public").last_error, None);
        report.reads("public");
        assert_eq!(report.health_in("public").last_error, None);
    }

    #[test]
    fn fields_without_a_column_are_no_error() {
        let report = PipeReport::default();
        report.unmapped(UnmappedSummary {
            total: 1,
            sentence: "1 value had no column: a".to_owned(),
        });
        let health = report.health();
        assert_eq!((health.unmapped, health.last_error), (1, None));
        assert_eq!(
            health.unmapped_fields.as_deref(),
            Some("1 value had no column: a")
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_start_is_a_state_and_no_error() {
        let report = PipeReport::default();
        report.slow_start(report.new_place(), Cause::Target);
        tokio::time::advance(TROUBLE_MIN).await;
        let health = report.health();
        assert!(health.state.ends_with("the pipe has not started yet"));
        assert_eq!(health.last_error, None);
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_error_of_a_blocked_pipe_is_that_of_the_blocking_record() {
        let report = PipeReport::default();
        for (number, error) in [("1", "first"), ("2", "later")] {
            let record = RecordId {
                shard_id: "shard".to_owned(),
                sequence_number: number.to_owned(),
            };
            report.trouble(report.new_place(), Cause::Record(record), error);
        }
        let mut other = share(PipePhase::Running, "running");
        other.last_error = Some("9999: elsewhere".to_owned());
        report.set_others(&[("b", Some(&other))]);
        tokio::time::advance(TROUBLE_MIN).await;
        let health = report.health();
        assert_eq!(health.blocked.expect("blocked").sequence_number, "1");
        assert!(health.last_error.expect("an error").ends_with("first"));
    }

    #[test]
    fn a_rate_has_two_digits() {
        for (records, expected) in [
            (0, "0/s"),
            (59, "<1/s"),
            (61, "1/s"),
            (60 * 1_234, "1200/s"),
        ] {
            assert_eq!(rate_text(records), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn gateways_of_all_releases_withhold_the_same_part_of_a_state() {
        let report = PipeReport::default();
        report.trouble(
            report.new_place(),
            Cause::Target,
            "private since 9: private",
        );
        tokio::time::advance(TROUBLE_MIN).await;
        let own = report.health();
        let member = share(PipePhase::NotRunning, &own.state);
        report.set_others(&[("b", Some(&member))]);
        for health in [own, report.health()] {
            let shown = health.state_without_content();
            assert!(!shown.contains("private"), "{shown}");
            let earlier = anabranch_pipe_api::pipe_state::StateSentence::new(&health.state, None);
            assert_eq!(earlier.without_content(), shown);
        }
    }

    #[test]
    fn no_error_has_a_secret_or_a_second_line() {
        const ERROR: &str = "bad\ntoken-0123";
        let entries = [("key".to_owned(), "token-0123".to_owned())].into();
        let secrets = SecretMask::of(&[("s".to_owned(), entries)].into());
        let notes: [fn(&PipeReport); 5] = [
            |report| report.stopped(Some(ERROR.to_owned())),
            |report| report.trouble(report.new_place(), Cause::Target, ERROR),
            |report| report.given_up(1, ERROR),
            |report| report.warning("p", ERROR),
            |report| report.lost("p", ERROR),
        ];
        for note in notes {
            let report = PipeReport::default();
            report.set_secrets(secrets.clone());
            note(&report);
            let health = report.health();
            let shown = health.last_error.unwrap_or(health.state);
            assert!(shown.ends_with("bad (hidden)"), "{shown}");
        }
    }

    #[test]
    fn a_changed_spec_inherits_neither_success_nor_failure() {
        let [first, second] = ["a", "b"].map(|stream| {
            let manifest = serde_json::json!({
                "apiVersion": "anabranch.dev/v1alpha1", "kind": "Pipe", "metadata": { "name": "p" },
                "spec": { "stream": stream, "to": { "function": {} } },
            });
            DesiredPipe::of(&serde_json::from_value(manifest).expect("a pipe")).expect("valid")
        });
        let report = PipeReport::default();
        report.takes(&first);
        report.started(Duration::ZERO);
        assert_eq!(report.health_with(&first).phase, PipePhase::Running);
        assert_eq!(report.health_with(&second).phase, PipePhase::Starting);
        report.stopped(Some("no stream a".to_owned()));
        report.takes(&second);
        assert_eq!(report.health_with(&second).phase, PipePhase::Starting);
        report.cannot_take("unreadable".to_owned());
        assert_eq!(report.health_with(&first).phase, PipePhase::NotRunning);
    }
}
