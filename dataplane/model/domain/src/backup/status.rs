//! Describes the status of the backup, as observed by the process that writes restore points.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{StreamUid, Timestamp};

/// How far the time of a restore point may be ahead of the clock of the process that reads the status.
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
    /// The latest creation time of a stream in the newest complete point. It is from the clock that creates streams.
    pub newest_stream: Option<Timestamp>,
    /// Why the last round failed, or gave a partial point.
    pub last_error: Option<String>,
    /// Whether the installation must stop accepting puts, because it is superseded or outdated. `last_error` says why.
    pub is_superseded: bool,
    /// Describes the data of the newest restore point that is missing from the bucket.
    pub loss: Option<String>,
    pub full_check: Option<FullCheck>,
    /// Why the last checks for losses failed. A single failure does not count.
    pub check_error: Option<String>,
    /// Why the last deletion of old objects failed.
    pub collection_error: Option<String>,
    /// Describes the secrets that the newest restore point omits because there is no recovery key.
    pub unsaved_secrets: Option<String>,
    /// Describes an encryption key that records in the bucket may need, and that this installation lacks.
    pub missing_key: Option<String>,
    /// The streams whose logs have lost records that the backup has, until that loss is accepted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub rolled_back: BTreeSet<StreamUid>,
}

/// The last search for lost objects that covered all shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FullCheck {
    /// The time of the restore point that was checked.
    pub time: Timestamp,
    /// The next full check must have ended by this time.
    pub valid_until: Timestamp,
}

impl FullCheck {
    /// A check of the point at `time`. The next check begins after `rounds` rounds, which are `interval` apart.
    pub fn new(time: Timestamp, rounds: u64, interval: Duration) -> Self {
        let rounds = u32::try_from(rounds).unwrap_or(u32::MAX);
        let pause = point_age_max(interval).saturating_mul(rounds);
        let valid_until = time.plus(pause).plus(CHECK_TIME_MAX);
        Self { time, valid_until }
    }

    /// Whether the next check is not yet overdue at `time`, which must be from the clock that dates restore points.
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
