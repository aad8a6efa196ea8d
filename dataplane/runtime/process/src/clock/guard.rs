//! Decides which jumps of the wall clock to follow, and which of them count as time that has passed. It does no I/O.

use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_domain::retention::CLOCK_SKEW_MAX;

use super::history::Bounds;
use super::{ClockDoubt, ClockHistory, TOLERANCE, agree, distance};

/// How long a jump must last before it is followed. A shorter one leaves no trace in stored times. If the jump is right,
/// arrival times are too early for this long.
const SETTLING_TIME: Duration = Duration::from_secs(10);
/// The settling time of a large jump back. Following a wrong jump would make `AT_TIMESTAMP` miss earlier records.
const SETTLING_TIME_BACK: Duration = Duration::from_hours(24);

/// The rules for counting the downtime of a process towards the age of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockRules {
    /// Longer downtime does not count.
    pub downtime_max: Duration,
    /// How long the process runs before a stop counts, so that time synchronisation can correct the clock.
    pub wait: Duration,
}

impl ClockRules {
    /// A stop of this length, a long weekend, is more likely than a clock that is wrong by as much.
    pub const PLAUSIBLE_STOP: Duration = Duration::from_hours(96);
}

/// Where a reading of the wall clock comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// A jump in such a reading is followed only after it has lasted for a while.
    Unconfirmed,
    /// A majority of the pods overrules this machine. A jump is followed at once.
    OfMajority,
}

/// Compares each reading of the wall clock with the time that the history expects.
#[derive(Debug)]
pub(super) struct Guard {
    pub history: ClockHistory,
    rules: ClockRules,
    /// Milliseconds that the process has run.
    uptime: u64,
    /// The last reading of the wall clock.
    wall: Timestamp,
    /// The uptime since which the wall clock has not agreed with the history.
    differs_since: Option<u64>,
    /// The uptime until which stored times may be right although they are ahead.
    unconfirmed_until: u64,
}

impl Guard {
    /// Starts a new history at `wall`, which is assumed to be right.
    pub(super) const fn new(wall: Timestamp, rules: ClockRules) -> Self {
        Self {
            history: ClockHistory::starting_at(wall),
            rules,
            uptime: 0,
            wall,
            differs_since: None,
            unconfirmed_until: 0,
        }
    }

    /// Continues the history of the last run.
    pub(super) fn resume(&mut self, history: ClockHistory) {
        self.history = history;
        let gap = self.wall.saturating_since(self.history.expected());
        if gap > TOLERANCE {
            self.history.jump_after_stop(self.wall);
        } else {
            self.history.advance(millis(gap));
        }
    }

    /// Continues after a run that left no history, only the newest time of each shard.
    pub(super) fn resume_after(&mut self, stored: &[Timestamp]) {
        let limit = self.wall.plus(CLOCK_SKEW_MAX);
        // A stored time far in the future means that it or the clock is wrong. It must not enter the history, or all other
        // records would expire.
        if stored.iter().any(|time| *time > limit) {
            self.unconfirmed_until = self.uptime + millis(SETTLING_TIME_BACK);
        }
        if let Some(newest) = stored.iter().filter(|time| **time <= limit).max() {
            self.resume(ClockHistory::starting_at(self.wall.min(*newest)));
            self.history.mark_inferred();
        }
    }

    pub(super) const fn advance_to(&mut self, uptime: u64) {
        self.history.advance(uptime.saturating_sub(self.uptime));
        self.uptime = uptime;
    }

    /// Whether `wall` is the first reading after a jump.
    pub(super) fn is_new_jump(&self, wall: Timestamp) -> bool {
        self.differs_since.is_none() && !agree(wall, self.history.expected())
    }

    /// Takes a reading of the wall clock.
    pub(super) fn read(&mut self, wall: Timestamp, reading: Reading) {
        self.wall = wall;
        let expected = self.history.expected();
        if !agree(wall, expected) {
            let since = *self.differs_since.get_or_insert(self.uptime);
            let Bounds { low, high } = self.history.bounds();
            let undoes_jump = (low.minus(TOLERANCE)..=high.plus(TOLERANCE)).contains(&wall);
            let settling_time = if wall.plus(CLOCK_SKEW_MAX) < expected {
                SETTLING_TIME_BACK
            } else if (expected..=expected.plus(CLOCK_SKEW_MAX)).contains(&wall) {
                Duration::ZERO
            } else {
                SETTLING_TIME
            };
            let has_settled = self.uptime - since >= millis(settling_time);
            if !(reading == Reading::OfMajority || undoes_jump || has_settled) {
                return;
            }
            self.history.jump(wall);
        }
        self.differs_since = None;
        let ClockRules { downtime_max, wait } = self.rules;
        self.history.accept_stops(downtime_max, wait);
    }

    /// The history for the next start. It includes a jump ahead that is not followed yet, which would look like a stop.
    pub(super) fn saved(&self) -> ClockHistory {
        let mut history = self.history.clone();
        if self.differs_since.is_some() && self.wall > history.expected() {
            history.jump(self.wall);
        }
        history
    }

    pub(super) fn now(&self) -> Timestamp {
        match self.differs_since {
            None => self.wall,
            Some(_) => self.history.expected(),
        }
    }

    pub(super) fn horizon(&self, age: Duration) -> Timestamp {
        self.history.horizon(age).min(self.wall.minus(age))
    }

    pub(super) fn earliest(&self) -> Timestamp {
        self.history.bounds().low.min(self.wall)
    }

    pub(super) const fn is_confirmed(&self) -> bool {
        self.uptime >= self.unconfirmed_until
    }

    pub(super) fn doubt(&self) -> Option<ClockDoubt> {
        let expected = self.history.expected();
        if self.differs_since.is_some() && self.wall < expected {
            return Some(ClockDoubt::Behind(distance(self.wall, expected)));
        }
        let ahead = self.wall.saturating_since(self.earliest());
        let ClockRules { downtime_max, wait } = self.rules;
        let plausible = downtime_max.max(ClockRules::PLAUSIBLE_STOP);
        let stops = |length_max, age| self.history.recent_stops(length_max, age);
        let pending = stops(downtime_max, Duration::MAX);
        let recent = stops(plausible, wait);
        let inferred = self.history.inferred_stop(plausible);
        let idle = inferred.map_or(Duration::ZERO, |stop| stop.length);

        // Smaller jumps do not count towards age either, but they are not worth a report.
        if ahead.saturating_sub(stops(plausible, Duration::MAX) + idle) > CLOCK_SKEW_MAX {
            Some(ClockDoubt::Ahead(ahead))
        } else if !idle.is_zero() && inferred.is_some_and(|stop| stop.age < wait) {
            Some(ClockDoubt::Idle(idle))
        } else if pending > CLOCK_SKEW_MAX {
            Some(ClockDoubt::Stopped(pending))
        } else {
            (recent > CLOCK_SKEW_MAX).then_some(ClockDoubt::UncountedStop(recent))
        }
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
#[path = "guard_test.rs"]
mod tests;
