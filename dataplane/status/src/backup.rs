//! The age of the newest restore point, and the problem if it is too old. Pure.

use anabranch_catalog::{BackupReport, BackupState};
use anabranch_domain::Timestamp;

use crate::shapes::{Backup, Level, Problem, Screen};

pub fn describe_backup(report: &BackupReport, now: Timestamp) -> Backup {
    Backup {
        age_seconds: report.age(now).map(|age| age.as_secs()),
        error: match report.state(now) {
            BackupState::Behind(cause) => Some(cause),
            BackupState::Current | BackupState::Starting => None,
        },
    }
}

pub(crate) fn problem(report: &BackupReport, now: Timestamp) -> Option<Problem> {
    let cause = describe_backup(report, now).error?;
    let (level, text, advice) = if report.status.is_superseded {
        (
            Level::Error,
            format!("Puts fail: {cause}."),
            "Send the clients to the installation that was restored from the bucket.",
        )
    } else {
        (
            Level::Warning,
            format!("The backup is behind: {cause}."),
            "Records stay on the volumes until they are in the bucket. A restore would lose everything since the newest point.",
        )
    };
    Some(Problem {
        level,
        text,
        advice: advice.to_owned(),
        screen: Screen::Stream,
        name: None,
    })
}
