//! What a pipe does and what is wrong, for its status, the log and the command line.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use anabranch_wire::pipe_state::RecordId;

/// Collects the facts about a running pipe.
#[derive(Debug, Default)]
pub struct PipeReport(Mutex<Facts>);

#[derive(Debug, Default)]
struct Facts {
    /// Why the pipe does not run at all.
    problem: Option<String>,
    is_paused: bool,
    /// The number of places so far.
    places: u64,
    /// What keeps shards from continuing.
    troubles: BTreeMap<Place, Trouble>,
    /// Fields of delivered records that had no column.
    unmapped: u64,
    /// The target's own count of them, which starts again with the pipe, and its sentence.
    unmapped_by_target: (u64, String),
    /// Records that the target has taken.
    sent: u64,
    /// Records that were given up.
    given_up: u64,
    /// Batches that are being processed.
    batches: u32,
    /// The sum of the processing times of all batches until `batches` last changed.
    batch_time: Duration,
    batches_changed: Option<Instant>,
    /// When the rate was last measured, and `sent` at that time.
    rate_measured: Option<(Instant, u64)>,
    /// Records that the target took in the interval of `rate`.
    rate_records: u64,
    rate: Option<String>,
    last_error: Option<(SystemTime, String)>,
    /// The sequence number of a record that is given up if the target refuses it again.
    skipped: Option<String>,
}

/// A part of a pipe that can be held up by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place(u64);

/// What holds it up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// This record is rejected.
    Record(RecordId),
    Target,
    Configuration,
    /// The server of the stream does not answer.
    Stream,
}

/// Why a shard does not continue.
#[derive(Clone, Debug)]
struct Trouble {
    since: SystemTime,
    started: Instant,
    cause: Cause,
    error: String,
}

/// Whether a pipe works, and why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PipePhase {
    Running,
    Paused,
    /// A setting is wrong, or something that the pipe needs does not exist.
    NotRunning,
    TargetUnavailable,
    /// The target refuses a record.
    Blocked,
}

/// The state of a pipe in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PipeHealth {
    pub phase: PipePhase,
    /// One sentence.
    pub state: String,
    /// Records that the target has taken since the start of the process.
    pub sent: u64,
    /// Records that were given up since then.
    pub given_up: u64,
    /// Fields of delivered records that had no column, since then.
    pub unmapped: u64,
    /// Records that the target has taken per second in the last minute. `None` if it is suddenly much faster.
    pub rate: Option<String>,
    /// When the last error began, and its text.
    pub last_error: Option<String>,
    /// The record that the target refuses.
    pub blocked: Option<RecordId>,
}

impl PipeHealth {
    /// Whether nothing is wrong.
    pub fn is_ready(&self) -> bool {
        matches!(self.phase, PipePhase::Running | PipePhase::Paused)
    }
}

/// A refusal is reported if it lasts longer than this. Halving a batch often ends it.
const TROUBLE_MIN: Duration = Duration::from_millis(500);
const RATE_INTERVAL: Duration = Duration::from_mins(1);

impl PipeReport {
    pub(crate) fn stopped(&self, problem: Option<String>) {
        let mut facts = self.lock();
        facts.troubles.clear();
        facts.unmapped_by_target.0 = 0;
        facts.is_paused = false;
        facts.problem = problem;
    }

    /// Notes that the pipe has started.
    pub(crate) fn started(&self) {
        let mut facts = self.lock();
        (facts.problem, facts.is_paused) = (None, false);
    }

    pub(crate) fn paused(&self) {
        self.stopped(None);
        self.lock().is_paused = true;
    }

    pub(crate) fn new_place(&self) -> Place {
        let mut facts = self.lock();
        facts.places += 1;
        Place(facts.places)
    }

    pub(crate) fn sent(&self, records: u64) {
        self.lock().sent += records;
    }

    pub(crate) fn given_up(&self, records: u64) {
        self.lock().given_up += records;
    }

    /// Takes the result of `Target::unmapped`. A new sentence appears as the last error.
    pub(crate) fn unmapped(&self, total: u64, sentence: String) {
        let mut facts = self.lock();
        facts.unmapped += total.saturating_sub(facts.unmapped_by_target.0);
        if facts.unmapped_by_target.1 != sentence && facts.troubles.is_empty() {
            facts.last_error = Some((SystemTime::now(), sentence.clone()));
        }
        facts.unmapped_by_target = (total, sentence);
    }

    /// Notes that nothing holds up `place`.
    pub(crate) fn clear(&self, place: Place) {
        self.lock().troubles.remove(&place);
    }

    pub(crate) fn trouble(&self, place: Place, cause: Cause, error: &str) {
        let mut facts = self.lock();
        let before = facts.troubles.get(&place);
        let before = before.filter(|before| before.cause == cause);
        let (since, started) = before.map_or_else(
            || (SystemTime::now(), Instant::now()),
            |before| (before.since, before.started),
        );
        let trouble = Trouble {
            since,
            started,
            cause,
            error: error.to_owned(),
        };
        let last = facts.last_error.as_ref();
        if last.is_none_or(|(_, last)| last != error) {
            facts.last_error = Some((SystemTime::now(), error.to_owned()));
        }
        facts.troubles.insert(place, trouble);
    }

    pub(crate) fn skip(&self, sequence_number: Option<&String>) {
        self.lock().skipped = sequence_number.cloned();
    }

    /// Whether a user has decided to give up this record.
    pub(crate) fn is_skipped(&self, sequence_number: &str) -> bool {
        self.lock().skipped.as_deref() == Some(sequence_number)
    }

    pub fn health(&self) -> PipeHealth {
        let mut facts = self.lock();
        facts.measure_rate(Instant::now());
        let troubles = facts.troubles.values();
        let lasting = troubles.filter(|trouble| trouble.started.elapsed() >= TROUBLE_MIN);
        // The first of those that need a person most.
        let worst = lasting.min_by_key(|trouble| match trouble.cause {
            Cause::Record(_) => 0,
            Cause::Configuration => 1,
            Cause::Target | Cause::Stream => 2,
        });
        let blocked = worst.and_then(|trouble| match &trouble.cause {
            Cause::Record(record) => Some(record.clone()),
            _ => None,
        });
        let (phase, state) = match (&facts.problem, worst) {
            (Some(problem), _) => (PipePhase::NotRunning, problem.clone()),
            (None, Some(trouble)) => trouble.state(),
            (None, None) if facts.is_paused => (PipePhase::Paused, "paused".to_owned()),
            (None, None) => (PipePhase::Running, "running".to_owned()),
        };
        PipeHealth {
            phase,
            state,
            sent: facts.sent,
            given_up: facts.given_up,
            unmapped: facts.unmapped,
            rate: facts.rate.clone(),
            last_error: {
                let last = facts.last_error.as_ref();
                last.map(|(since, error)| format!("{}: {error}", rfc3339(*since)))
            },
            blocked,
        }
    }

    /// Counts a batch until the result is dropped.
    pub(crate) fn batch(&self) -> RunningBatch<'_> {
        self.lock().change_batches(1);
        RunningBatch(self)
    }

    /// The sum of the processing times of all batches so far. Its growth per second is the average number of batches that
    /// were processed at the same time.
    pub fn batch_time(&self) -> Duration {
        let mut facts = self.lock();
        facts.change_batches(0);
        facts.batch_time
    }

    fn lock(&self) -> MutexGuard<'_, Facts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Trouble {
    fn state(&self) -> (PipePhase, String) {
        let for_target = || "waiting for the target".to_owned();
        let (phase, what) = match &self.cause {
            Cause::Record(record) => {
                let (shard, number) = (&record.shard_id, &record.sequence_number);
                let what = format!("{shard} is blocked at record {number}");
                (PipePhase::Blocked, what)
            }
            Cause::Target => (PipePhase::TargetUnavailable, for_target()),
            Cause::Configuration => (PipePhase::NotRunning, for_target()),
            Cause::Stream => (PipePhase::NotRunning, "waiting for the stream".to_owned()),
        };
        let since = rfc3339(self.since);
        (phase, format!("{what} since {since}: {}", self.error))
    }
}

impl Facts {
    fn measure_rate(&mut self, now: Instant) {
        let (since, before) = *self.rate_measured.get_or_insert((now, self.sent));
        let elapsed = now.saturating_duration_since(since);
        let records = self.sent - before;
        if elapsed >= RATE_INTERVAL {
            self.rate = Some(per_second(records, elapsed));
            self.rate_records = records;
            self.rate_measured = Some((now, self.sent));
        } else if self.rate.is_some() && records > 2 * self.rate_records + RATE_INTERVAL.as_secs() {
            // The pipe catches up: neither the last rate nor the slow part of this interval says how fast it is.
            self.rate = None;
            self.rate_measured = Some((now, self.sent));
        }
    }

    fn change_batches(&mut self, change: i32) {
        let now = Instant::now();
        let since = self.batches_changed.replace(now).unwrap_or(now);
        self.batch_time += (now - since) * self.batches;
        self.batches = self.batches.saturating_add_signed(change);
    }
}

/// A batch that is being processed.
pub(crate) struct RunningBatch<'a>(&'a PipeReport);

impl Drop for RunningBatch<'_> {
    fn drop(&mut self) {
        self.0.lock().change_batches(-1);
    }
}

/// Rounded to two digits, so that the text seldom changes.
fn per_second(records: u64, elapsed: Duration) -> String {
    match records / elapsed.as_secs().max(1) {
        0 if records > 0 => "<1/s".to_owned(),
        rate => {
            let digits = rate.checked_ilog10().unwrap_or_default();
            let unit = 10_u64.pow(digits.saturating_sub(1));
            format!("{}/s", rate / unit * unit)
        }
    }
}

fn rfc3339(time: SystemTime) -> String {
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
            facts.rate.clone()
        };
        assert_eq!(rate_at(0, 0), None);
        assert_eq!(rate_at(60, 0).as_deref(), Some("0/s"));
        assert_eq!(rate_at(90, 10).as_deref(), Some("0/s"));
        assert_eq!(rate_at(93, 1_000), None);
        assert_eq!(rate_at(152, 30_000), None);
        assert_eq!(rate_at(153, 31_000).as_deref(), Some("500/s"));
        assert_eq!(rate_at(183, 61_000).as_deref(), Some("500/s"));
    }

    #[test]
    fn a_rate_has_two_digits() {
        for (records, expected) in [
            (0, "0/s"),
            (59, "<1/s"),
            (61, "1/s"),
            (60 * 1_234, "1200/s"),
        ] {
            assert_eq!(per_second(records, Duration::from_mins(1)), expected);
        }
    }
}
