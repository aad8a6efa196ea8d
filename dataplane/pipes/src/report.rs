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
    /// What keeps shards from continuing.
    troubles: BTreeMap<String, Trouble>,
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

/// Why a shard does not continue.
#[derive(Clone, Debug)]
struct Trouble {
    since: SystemTime,
    started: Instant,
    /// The first record that is refused. `None` if the target is unavailable.
    record: Option<String>,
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
        facts.is_paused = false;
        facts.problem = problem;
    }

    pub(crate) fn paused(&self) {
        self.stopped(None);
        self.lock().is_paused = true;
    }

    pub(crate) fn sent(&self, shard: &str, records: usize) {
        let mut facts = self.lock();
        facts.sent += records as u64;
        facts.troubles.remove(shard);
    }

    pub(crate) fn given_up(&self, shard: &str, records: usize) {
        let mut facts = self.lock();
        facts.given_up += records as u64;
        facts.troubles.remove(shard);
    }

    /// Notes that the target is unavailable, or that it refuses `record`.
    pub(crate) fn trouble(&self, shard: &str, record: Option<&str>, error: &str) {
        let mut facts = self.lock();
        let record = record.map(str::to_owned);
        let before = facts.troubles.get(shard);
        let before = before.filter(|before| before.record == record);
        let (since, started) = before.map_or_else(
            || (SystemTime::now(), Instant::now()),
            |before| (before.since, before.started),
        );
        let trouble = Trouble {
            since,
            started,
            record,
            error: error.to_owned(),
        };
        let last = facts.last_error.as_ref();
        if last.is_none_or(|(_, last)| last != error) {
            facts.last_error = Some((SystemTime::now(), error.to_owned()));
        }
        facts.troubles.insert(shard.to_owned(), trouble);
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
        let troubles = facts.troubles.iter();
        let lasting = troubles.filter(|(_, trouble)| trouble.started.elapsed() >= TROUBLE_MIN);
        let troubles: Vec<_> = lasting.collect();
        let refusal = troubles
            .iter()
            .find(|(_, trouble)| trouble.record.is_some());
        let refused_record = refusal.and_then(|(shard, trouble)| {
            Some(RecordId {
                shard_id: (*shard).clone(),
                sequence_number: trouble.record.clone()?,
            })
        });
        let blocked = refusal.map(|(shard, trouble)| {
            let record = trouble.record.as_deref().unwrap_or_default();
            let since = rfc3339(trouble.since);
            format!(
                "{shard} is blocked at record {record} since {since}: {}",
                trouble.error
            )
        });
        let unavailable = troubles
            .iter()
            .find(|(_, trouble)| trouble.record.is_none());
        let (phase, state) = match (&facts.problem, blocked, unavailable) {
            (Some(problem), _, _) => (PipePhase::NotRunning, problem.clone()),
            (None, Some(blocked), _) => (PipePhase::Blocked, blocked),
            (None, None, Some((_, trouble))) => {
                let since = rfc3339(trouble.since);
                let state = format!("waiting for the target since {since}: {}", trouble.error);
                (PipePhase::TargetUnavailable, state)
            }
            (None, None, None) if facts.is_paused => (PipePhase::Paused, "paused".to_owned()),
            (None, None, None) => (PipePhase::Running, "running".to_owned()),
        };
        PipeHealth {
            phase,
            state,
            sent: facts.sent,
            given_up: facts.given_up,
            rate: facts.rate.clone(),
            last_error: {
                let last = facts.last_error.as_ref();
                last.map(|(since, error)| format!("{}: {error}", rfc3339(*since)))
            },
            blocked: refused_record,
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
