//! Whether the backup is current, for conditions, `anabranch status` and the console. Pure.

use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_domain::backup::{AHEAD_MAX, BackupStatus, point_age_max};
use serde::{Deserialize, Serialize};

/// How long the status names what a restore has not brought back.
const PARTIAL_RESTORE_SHOWN: Duration = Duration::from_hours(24);

/// The last report of the process that writes restore points. It ages by itself if that process stops.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BackupReport {
    pub status: BackupStatus,
    pub interval_seconds: u64,
    pub partial_restore: Option<PartialRestore>,
    /// Why the restore that the settings ask for cannot start.
    pub refused_restore: Option<String>,
}

/// What the restore of a cluster has not brought back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartialRestore {
    pub time: Timestamp,
    pub missing: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupState {
    /// The newest complete point is recent, and the checks have missed none of its objects.
    Current,
    /// The first round, or the first check, has not ended.
    Starting,
    /// The checks fail, or the age of the point is unknown. The text gives the cause.
    Unknown(String),
    /// There is no recent restore point. The text gives the cause.
    Behind(String),
    /// The bucket has lost objects of the newest point. The text names them.
    Damaged(String),
}

impl BackupReport {
    pub fn new(status: BackupStatus, interval: Duration) -> Self {
        let interval_seconds = interval.as_secs();
        Self {
            status,
            interval_seconds,
            partial_restore: None,
            refused_restore: None,
        }
    }

    /// What a recent restore has not brought back.
    pub fn not_restored(&self, now: Timestamp) -> Option<String> {
        let restore = self.partial_restore.as_ref()?;
        let is_recent = now < restore.time.plus(PARTIAL_RESTORE_SHOWN);
        is_recent.then(|| restore.missing.join("; "))
    }

    /// The age of the newest complete point, if that is known.
    pub fn age(&self, now: Timestamp) -> Option<Duration> {
        age(self.status.newest_complete_point?, now)
    }

    /// The time since all shards were last checked for lost objects.
    pub fn check_age(&self, now: Timestamp) -> Option<Duration> {
        age(self.status.full_check?.time, now)
    }

    /// Whether the newest complete point has the stream that was created at `created`. Another clock may have given that time.
    pub fn has_stream(&self, created: Timestamp, now: Timestamp) -> bool {
        let is_before = Some(created) <= self.status.newest_complete_point;
        Some(created) <= self.status.newest_stream && (is_before || age(created, now).is_none())
    }

    pub fn state(&self, now: Timestamp) -> BackupState {
        if let Some(cause) = &self.refused_restore {
            let mut causes = vec![cause.as_str()];
            causes.extend(self.status.last_error.as_deref());
            return BackupState::Behind(causes.join("; "));
        }
        let status = &self.status;
        if let Some(loss) = &status.loss
            && !status.is_superseded
        {
            return BackupState::Damaged(loss.clone());
        }
        let age_max = point_age_max(Duration::from_secs(self.interval_seconds));
        let may_be_current = !status.is_superseded && status.rolled_back.is_empty();
        match (
            self.age(now),
            &status.last_error,
            status.newest_complete_point,
        ) {
            (Some(age), ..) if age <= age_max && may_be_current => {
                match (status.check_problem(), status.full_check) {
                    (Some(cause), _) => {
                        BackupState::Unknown(format!("it is not checked for lost objects: {cause}"))
                    }
                    (None, Some(_)) => BackupState::Current,
                    (None, None) => BackupState::Starting,
                }
            }
            (_, Some(error), _) => BackupState::Behind(error.clone()),
            (Some(_), None, _) => {
                BackupState::Behind("no round has ended since then, or a clock is wrong".to_owned())
            }
            (None, None, Some(_)) => BackupState::Unknown(format!(
                "the newest restore point is more than {} s in the future, so a clock is wrong",
                AHEAD_MAX.as_secs()
            )),
            (None, None, None) => BackupState::Starting,
        }
    }
}

/// `None` if `time` is in the future.
fn age(time: Timestamp, now: Timestamp) -> Option<Duration> {
    (time <= now.plus(AHEAD_MAX)).then(|| now.saturating_since(time))
}

#[cfg(test)]
mod tests {
    use anabranch_domain::backup::FullCheck;

    use super::*;

    const HOUR: u64 = 3_600;

    fn check_at(seconds: u64) -> FullCheck {
        FullCheck::new(Timestamp::from_secs(seconds), 6, Duration::from_secs(10))
    }

    /// With a complete point at `point`, and a full check at `check`.
    fn report(point: u64, check: Option<u64>) -> BackupReport {
        let point = Some(Timestamp::from_secs(point));
        let status = BackupStatus {
            newest_point: point,
            newest_complete_point: point,
            full_check: check.map(check_at),
            ..BackupStatus::default()
        };
        BackupReport::new(status, Duration::from_secs(10))
    }

    #[test]
    fn a_rollback_ends_the_current_state_at_once() {
        let mut report = report(HOUR, Some(HOUR));
        let now = Timestamp::from_secs(HOUR);
        report.status.last_error = Some("lost".to_owned());
        assert_eq!(report.state(now), BackupState::Current);
        report.status.rolled_back = [anabranch_domain::StreamUid::from_bits(1)].into();
        assert_eq!(report.state(now), BackupState::Behind("lost".to_owned()));
    }

    fn is_unknown(state: &BackupState, part: &str) -> bool {
        matches!(state, BackupState::Unknown(cause) if cause.contains(part))
    }

    #[test]
    fn a_recent_point_is_current_only_while_checks_succeed() {
        let now = Timestamp::from_secs(5 * HOUR);
        let state = |check| report(5 * HOUR, check).state(now);
        assert_eq!(state(None), BackupState::Starting);
        assert_eq!(state(Some(4 * HOUR)), BackupState::Current);
        assert!(is_unknown(&state(Some(3 * HOUR)), "overdue"));
        for check in [None, Some(5 * HOUR)] {
            let mut failing = report(5 * HOUR, check);
            failing.status.check_error = Some("denied".to_owned());
            assert!(is_unknown(&failing.state(now), "denied"));
        }
    }

    #[test]
    fn a_point_in_the_future_has_no_age() {
        let report = report(5 * HOUR, Some(5 * HOUR));
        let close = Timestamp::from_secs(5 * HOUR - 60);
        let early = Timestamp::from_secs(HOUR);
        assert_eq!(report.state(close), BackupState::Current);
        assert!(is_unknown(&report.state(early), "clock"));
        assert_eq!((report.age(early), report.check_age(early)), (None, None));
    }

    #[test]
    fn a_new_stream_waits_for_its_point_whatever_clock_has_created_it() {
        let mut report = report(5 * HOUR, None);
        let now = Timestamp::from_secs(5 * HOUR + 5);
        for created in [HOUR, 5 * HOUR - 1, 9 * HOUR] {
            report.status.newest_stream = Some(Timestamp::from_secs(created));
            assert!(report.has_stream(Timestamp::from_secs(created), now));
            assert!(!report.has_stream(Timestamp::from_secs(created + 1), now));
        }
        assert!(!report.has_stream(now, now));
    }

    #[test]
    fn a_report_that_is_not_renewed_falls_behind() {
        let state = |point: Option<u64>, error: Option<&str>, interval, now| {
            let status = BackupStatus {
                newest_complete_point: point.map(Timestamp::from_secs),
                last_error: error.map(str::to_owned),
                full_check: point.map(check_at),
                ..BackupStatus::default()
            };
            let report = BackupReport::new(status, Duration::from_secs(interval));
            report.state(Timestamp::from_secs(now))
        };
        let denied = BackupState::Behind("denied".to_owned());
        assert_eq!(state(None, None, 10, 100), BackupState::Starting);
        assert_eq!(state(None, Some("denied"), 10, 100), denied);
        assert_eq!(
            state(Some(40), Some("denied"), 10, 100),
            BackupState::Current
        );
        assert_eq!(state(Some(39), Some("denied"), 10, 100), denied);
        assert!(matches!(
            state(Some(39), None, 10, 100),
            BackupState::Behind(_)
        ));
        assert_eq!(state(Some(10), None, 30, 100), BackupState::Current);
    }
}
