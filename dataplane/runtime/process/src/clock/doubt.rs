//! Describes suspected problems with the system clock, for the log and the status.

use std::fmt;
use std::time::Duration;

/// Why a [`GuardedClock`](super::GuardedClock) does not fully trust the system clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockDoubt {
    /// The process was down for this long, or started with a clock that is ahead. After a wait, the time counts towards record
    /// age.
    Stopped(Duration),
    /// Like `Stopped`, but the downtime never counts towards record age. Reported only during the wait.
    UncountedStop(Duration),
    /// There is no clock history, and the newest record is this old. That time does not count towards record age. Reported only
    /// during the wait.
    Idle(Duration),
    /// The clock has jumped ahead by this much. The jump does not count towards the age of records.
    Ahead(Duration),
    /// The clock is this far behind the time that it has shown before.
    Behind(Duration),
    /// The clock differs by this much from those of the other shard pods.
    Outvoted(Duration),
}

impl ClockDoubt {
    /// The values of [`Self::reason`].
    pub const REASONS: [&str; 4] = ["stopped", "ahead", "behind", "outvoted"];

    /// The label of the metric.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Stopped(_) | Self::UncountedStop(_) | Self::Idle(_) => "stopped",
            Self::Ahead(_) => "ahead",
            Self::Behind(_) => "behind",
            Self::Outvoted(_) => "outvoted",
        }
    }

    pub const fn size(self) -> Duration {
        let (Self::Stopped(size)
        | Self::UncountedStop(size)
        | Self::Idle(size)
        | Self::Ahead(size)
        | Self::Behind(size)
        | Self::Outvoted(size)) = self;
        size
    }

    pub const fn advice(self) -> &'static str {
        match self {
            Self::Stopped(_) => {
                "If the clock is wrong, correct it or stop the server now. Otherwise do nothing."
            }
            Self::UncountedStop(_) | Self::Idle(_) => {
                "If the clock is wrong, correct it. Otherwise do nothing."
            }
            Self::Ahead(_) => {
                "If the clock is wrong, correct it. If it is right, wait for one retention period, or restart once with \
                 --trust-clock to free the disk now."
            }
            Self::Behind(_) => {
                "If the clock is wrong, correct it. If it is right, wait for a day, or restart once with --trust-clock."
            }
            Self::Outvoted(_) => "Correct the clock of the pod's node.",
        }
    }
}

impl fmt::Display for ClockDoubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = match self.size().as_secs() {
            seconds @ 0..120 => format!("{seconds} s"),
            seconds @ 120..7_200 => format!("{} min", (seconds + 30) / 60),
            seconds @ 7_200..172_800 => format!("{} h", (seconds + 1_800) / 3_600),
            seconds => format!("{} days", (seconds + 43_200) / 86_400),
        };
        match self {
            Self::Stopped(_) => write!(
                f,
                "By the clock, the server was stopped for {size}: records that expired meanwhile are deleted soon."
            ),
            Self::UncountedStop(_) => write!(
                f,
                "By the clock, the server was stopped for {size}: records are kept that much longer."
            ),
            Self::Idle(_) => write!(
                f,
                "By the clock, the newest record was {size} old at the start: that time does not count towards retention."
            ),
            Self::Ahead(_) => write!(
                f,
                "The clock has jumped {size} ahead: records are kept as if it had not."
            ),
            Self::Behind(_) => write!(
                f,
                "The clock has jumped {size} back: arrival times do not follow it, and records are kept longer."
            ),
            Self::Outvoted(_) => write!(
                f,
                "The clock differs by {size} from those of the other shard pods: their time is used."
            ),
        }
    }
}
