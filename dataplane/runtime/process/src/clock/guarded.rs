//! Provides the clock for arrival times and for deletion by age. It keeps a clock jump from expiring records (ADR 14).

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anabranch_domain::Timestamp;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::guard::{Guard, Reading, millis};
use super::vote::{Vote, vote};
use super::{Clock, ClockDoubt, ClockHistory, ClockRules, TOLERANCE, distance};

/// How long a comparison with the other pods is valid.
const VOTE_INTERVAL: Duration = Duration::from_millis(100);

/// The system clocks of the other living pods. `None` for one that has not told its time.
type OtherClocks = Box<dyn Fn() -> Vec<Option<Timestamp>> + Send + Sync>;

/// Follows the system clock, but measures age by the monotonic clock, so that no jump makes anything older.
///
/// Nothing expires before one of the `resume` methods or [`Self::inherit`] is called.
pub struct GuardedClock {
    system: Arc<dyn Clock>,
    others: OnceLock<OtherClocks>,
    started: Instant,
    started_after_boot: Option<Duration>,
    state: Mutex<State>,
}

struct State {
    guard: Guard,
    is_resumed: bool,
    /// How long the machine was suspended. The monotonic clock does not count that.
    suspended: Duration,
    last_vote: Option<TimedVote>,
    /// By how much the last vote corrects the system clock.
    correction: Option<Duration>,
}

#[derive(Clone, Copy)]
struct TimedVote {
    vote: Vote,
    /// The uptime at which the vote was taken.
    taken_at: Duration,
}

impl GuardedClock {
    pub fn new(system: Arc<dyn Clock>, rules: ClockRules) -> Self {
        let state = State {
            guard: Guard::new(system.now(), rules),
            is_resumed: false,
            suspended: Duration::ZERO,
            last_vote: None,
            correction: None,
        };
        Self {
            system,
            others: OnceLock::new(),
            started: Instant::now(),
            started_after_boot: time_since_boot(),
            state: Mutex::new(state),
        }
    }

    /// From now on, the majority of this and the `others` system clocks decides. Only the first call has an effect.
    pub fn compare_with(
        &self,
        others: impl Fn() -> Vec<Option<Timestamp>> + Send + Sync + 'static,
    ) {
        let _ = self.others.set(Box::new(others));
    }

    /// Continues the history of the last run.
    pub fn resume(&self, history: ClockHistory) {
        let mut state = self.read();
        state.guard.resume(history);
        state.is_resumed = true;
    }

    /// Continues without a history, from the newest time in each shard. Without any, trusts the present time.
    pub fn resume_after(&self, stored: &[Timestamp]) {
        let mut state = self.read();
        state.guard.resume_after(stored);
        state.is_resumed = true;
    }

    /// Among the `histories` of other running processes, continues the one that keeps records longest. Does nothing if this clock
    /// already has a history.
    pub fn inherit(&self, histories: impl IntoIterator<Item = ClockHistory>) {
        let mut state = self.read();
        let lowest = histories
            .into_iter()
            .min_by_key(|history| history.bounds().low);
        if let Some(history) = lowest.filter(|_| !state.is_resumed) {
            state.guard.history = history;
            state.is_resumed = true;
        }
    }

    /// Notes that the records have not aged between `from` and `to`, for example because they were in a backup. A clock without a
    /// history needs no other one after this call. A second call changes nothing.
    pub fn note_restore(&self, from: Timestamp, to: Timestamp) {
        let mut state = self.read();
        state.guard.history.prepend_stop(from, to);
        state.is_resumed = true;
    }

    /// Forgets jumps that are older than `age`, the longest retention period. The records that they protected have expired.
    pub fn forget(&self, age: Duration) {
        self.read().guard.history.forget(age);
    }

    /// The state after a new reading of all clocks.
    fn read(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        let own = self.system.now();
        let running = self.started.elapsed();
        let mut uptime = running + state.suspended;
        state.guard.advance_to(millis(uptime));

        // The last vote is used again while it is recent and the clock has not jumped.
        let current = state.last_vote.filter(|last| {
            let age = uptime.saturating_sub(last.taken_at);
            age < VOTE_INTERVAL && !state.guard.is_new_jump(corrected(own, last.vote, age))
        });
        let TimedVote { vote, taken_at } = current.unwrap_or_else(|| {
            // What looks like a jump may be time in which the machine was suspended.
            if distance(own, state.guard.history.expected()) > TOLERANCE {
                state.suspended = state.suspended.max(self.suspended(running));
                uptime = running + state.suspended;
                state.guard.advance_to(millis(uptime));
            }
            let others = self.others.get().map_or_else(Vec::new, |others| others());
            TimedVote {
                vote: vote(own, &others, state.guard.history.expected()),
                taken_at: uptime,
            }
        });

        let wall = corrected(own, vote, uptime.saturating_sub(taken_at));
        state.last_vote = Some(TimedVote { vote, taken_at });
        state.correction = vote.correction.map(|_| distance(own, wall));
        let reading = if vote.correction.is_some() && vote.has_majority {
            Reading::OfMajority
        } else {
            Reading::Unconfirmed
        };
        state.guard.read(wall, reading);
        state
    }

    fn suspended(&self, running: Duration) -> Duration {
        let since_boot = time_since_boot().zip(self.started_after_boot);
        let passed = since_boot.map(|(now, start)| now.saturating_sub(start));
        let suspended = passed.unwrap_or_default().saturating_sub(running);
        // Whole seconds, because the two clocks are not read at the same moment.
        Duration::from_secs(suspended.as_secs())
    }
}

/// The wall clock by a vote that was taken `age` ago.
fn corrected(own: Timestamp, vote: Vote, age: Duration) -> Timestamp {
    vote.correction.map_or(own, |time| time.plus(age))
}

/// Includes the time for which the machine was suspended.
fn time_since_boot() -> Option<Duration> {
    let text = std::fs::read_to_string("/proc/uptime").ok()?;
    Duration::try_from_secs_f64(text.split(' ').next()?.parse().ok()?).ok()
}

impl Clock for GuardedClock {
    fn now(&self) -> Timestamp {
        self.read().guard.now()
    }

    fn horizon(&self, age: Duration) -> Timestamp {
        let state = self.read();
        if state.is_resumed {
            state.guard.horizon(age)
        } else {
            Timestamp::EPOCH
        }
    }

    fn earliest(&self) -> Timestamp {
        let state = self.read();
        if state.is_resumed {
            state.guard.earliest()
        } else {
            Timestamp::EPOCH
        }
    }

    fn is_confirmed(&self) -> bool {
        let state = self.read();
        let is_agreed = |last: TimedVote| last.vote.has_majority && last.vote.is_complete;
        state.is_resumed && state.guard.is_confirmed() && state.last_vote.is_some_and(is_agreed)
    }

    fn history(&self) -> Option<ClockHistory> {
        let state = self.read();
        state.is_resumed.then(|| state.guard.saved())
    }

    fn doubt(&self) -> Option<ClockDoubt> {
        let state = self.read();
        let outvoted = state.correction.map(ClockDoubt::Outvoted);
        outvoted.or_else(|| state.guard.doubt())
    }
}

#[cfg(test)]
#[path = "guarded_test.rs"]
mod tests;
