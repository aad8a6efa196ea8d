//! The times of the two sites, in milliseconds since 1970. Their clocks need not agree, so the two types do not compare.

use serde::{Deserialize, Serialize};

/// A time by the clock of this site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LocalTime(pub i64);

/// A time by the clock of a mirror's source. What the source sends as a [`LocalTime`] is read as this type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SourceTime(pub i64);

/// The local clock minus that of the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ClockOffset(pub(super) i64);

impl LocalTime {
    /// Stands for the oldest record.
    pub const OLDEST: Self = Self(0);
    /// Is later than every record.
    pub const NEVER: Self = Self(i64::MAX);

    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.cast_signed())
    }

    #[must_use]
    pub const fn plus(self, millis: i64) -> Self {
        Self(self.0.saturating_add(millis))
    }

    #[must_use]
    pub const fn minus(self, millis: i64) -> Self {
        Self(self.0.saturating_sub(millis))
    }

    pub const fn millis_since(self, earlier: Self) -> i64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl SourceTime {
    pub(super) const fn millis_since(self, earlier: Self) -> i64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl ClockOffset {
    /// The offset of two clocks that have shown these times at about the same moment.
    pub(super) const fn between(local: LocalTime, source: SourceTime) -> Self {
        Self(local.0.saturating_sub(source.0))
    }

    /// The same moment by the local clock. That is not a position in the copy, whose records arrive later and in another order.
    pub(super) const fn to_local(self, time: SourceTime) -> LocalTime {
        match time.0 {
            0 => LocalTime::OLDEST,
            millis => LocalTime(millis.saturating_add(self.0)),
        }
    }
}
