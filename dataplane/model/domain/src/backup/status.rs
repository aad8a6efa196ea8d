//! What the process that writes restore points has observed.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{StreamUid, Timestamp};

/// The time of a point may be so far ahead of the reader's clock.
pub const AHEAD_MAX: Duration = Duration::from_mins(1);
/// A backup is behind after this time, or after [`ROUNDS_MAX`] intervals if they are longer.
const AGE_MAX: Duration = Duration::from_mins(1);
const ROUNDS_MAX: u32 = 3;
/// How long a full check may take.
const CHECK_TIME_MAX: Duration = Duration::from_hours(1);

/// The age after which a point is too old, with `interval` between rounds.
pub fn point_age_max(interval: Duration) -> Duration {
    AGE_MAX.max(interval.saturating_mul(ROUNDS_MAX))
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupStatus {
    /// Set while the installation is known to own the prefix.
    pub generation: Option<u32>,
    pub newest_point: Option<Timestamp>,
    pub newest_complete_point: Option<Timestamp>,
    /// The latest creation time of a stream in that point. It is from the clock that creates streams.
    pub newest_stream: Option<Timestamp>,
    /// Why the last round failed, or gave a partial point.
    pub last_error: Option<String>,
    /// The installation must stop accepting puts. `last_error` says why.
    pub is_superseded: bool,
    /// What the bucket has lost of the newest point.
    pub loss: Option<String>,
    pub full_check: Option<FullCheck>,
    /// Why the last checks for losses failed. A single failure does not count.
    pub check_error: Option<String>,
    /// Why the last deletion of old objects failed.
    pub collection_error: Option<String>,
    /// What the newest point lacks because there is no recovery key.
    pub unsaved_secrets: Option<String>,
    /// Which key of records in the bucket the installation lacks.
    pub missing_key: Option<String>,
    /// The streams whose logs have lost records that the backup has, until that loss is accepted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub rolled_back: BTreeSet<StreamUid>,
}

/// The last search for lost objects that covered all shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FullCheck {
    /// Of the point that it checked.
    pub time: Timestamp,
    /// By then, the next one must have ended.
    pub valid_until: Timestamp,
}

impl FullCheck {
    /// The next one begins after `rounds`.
    pub fn new(time: Timestamp, rounds: u64, interval: Duration) -> Self {
        let rounds = u32::try_from(rounds).unwrap_or(u32::MAX);
        let pause = point_age_max(interval).saturating_mul(rounds);
        let valid_until = time.plus(pause).plus(CHECK_TIME_MAX);
        Self { time, valid_until }
    }

    /// `time` must be from the same clock.
    pub fn is_valid_at(&self, time: Timestamp) -> bool {
        (self.time..=self.valid_until).contains(&time)
    }
}

impl BackupStatus {
    /// Why a lost object would go unnoticed, apart from a first check that has not ended.
    pub fn check_problem(&self) -> Option<&str> {
        let times = self.full_check.zip(self.newest_point);
        let is_overdue = times.is_some_and(|(check, point)| !check.is_valid_at(point));
        let overdue = is_overdue.then_some("the check of all shards is overdue");
        self.check_error.as_deref().or(overdue)
    }

    /// Why a restore of a current point may still give records that cannot be read, or lack secrets.
    pub fn key_problems(&self) -> impl Iterator<Item = &str> {
        let problems = self.missing_key.iter().chain(&self.unsaved_secrets);
        problems.map(String::as_str)
    }
}
