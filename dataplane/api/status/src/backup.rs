//! The age of the newest restore point, and the problem if it is too old. Pure.

use anabranch_catalog::{BackupReport, BackupState};
use anabranch_domain::Timestamp;

use crate::Audience;
use crate::shapes::{Backup, Level, Problem, Screen};

const HIDDEN_CAUSE: &str = "the cause is shown to those who may describe all streams";

/// A problem of the backup, before its cause is hidden from those who may not see it.
struct Finding {
    level: Level,
    effect: &'static str,
    cause: String,
    advice: &'static str,
}

/// The cause as `audience` may see it.
fn shown(cause: &str, audience: Audience) -> &str {
    match audience {
        Audience::AllStreams => cause,
        Audience::SomeStreams => HIDDEN_CAUSE,
    }
}

/// The backup as the list of streams shows it.
pub fn describe_backup(report: &BackupReport, audience: Audience, now: Timestamp) -> Backup {
    let state = report.state(now);
    let of_state = match &state {
        BackupState::Behind(cause) | BackupState::Damaged(cause) | BackupState::Unknown(cause) => {
            Some(cause.as_str())
        }
        BackupState::Current | BackupState::Starting => None,
    };
    let causes: Vec<_> = of_state
        .into_iter()
        .chain(report.status.key_problems())
        .collect();
    Backup {
        age_seconds: report.age(now).map(|age| age.as_secs()),
        check_age_seconds: report.check_age(now).map(|age| age.as_secs()),
        error: (!causes.is_empty()).then(|| shown(&causes.join("; "), audience).to_owned()),
    }
}

/// All problems of the backup. Every stream has them.
pub(crate) fn problems(report: &BackupReport, audience: Audience, now: Timestamp) -> Vec<Problem> {
    of_state(report, now)
        .into_iter()
        .chain(warnings(report, now))
        .map(|finding| Problem {
            level: finding.level,
            text: format!("{}: {}.", finding.effect, shown(&finding.cause, audience)),
            advice: finding.advice.to_owned(),
            screen: Screen::Stream,
            name: None,
        })
        .collect()
}

/// The problem of the newest restore point, if it has one.
fn of_state(report: &BackupReport, now: Timestamp) -> Option<Finding> {
    Some(match report.state(now) {
        BackupState::Current | BackupState::Starting => return None,
        BackupState::Unknown(cause) => Finding {
            level: Level::Warning,
            effect: "The backup is not known to be usable",
            cause,
            advice: "Puts and uploads continue. `anabranch backup verify` checks the newest restore point.",
        },
        BackupState::Behind(cause) if report.status.is_superseded => Finding {
            level: Level::Error,
            effect: "Puts fail",
            cause,
            advice: "Send the clients to the installation that was restored from the bucket.",
        },
        BackupState::Behind(cause) => Finding {
            level: Level::Warning,
            effect: "The backup is behind",
            cause,
            advice: "Puts continue, and records stay on the volumes until they are in the bucket. A restore would lose everything since the newest point.",
        },
        BackupState::Damaged(cause) => Finding {
            level: Level::Error,
            effect: "The backup is damaged",
            cause,
            advice: "What the volumes still have is uploaded again. Put other objects back, from a copy of the bucket or from its object versioning.",
        },
    })
}

/// The problems that a current backup can have too.
fn warnings(report: &BackupReport, now: Timestamp) -> impl Iterator<Item = Finding> {
    let warning = |effect, cause: Option<String>, advice| {
        Some(Finding {
            level: Level::Warning,
            effect,
            cause: cause?,
            advice,
        })
    };
    let warnings = [
        warning(
            "Records cannot be read",
            report.status.missing_key.clone(),
            "Add the earlier key to `retired` in the key file. Restore points from before its removal have it, if there was a recovery key.",
        ),
        warning(
            "The backup lacks secrets",
            report.status.unsaved_secrets.clone(),
            "Set --recovery-key, or `recoveryKeySecretName` in the chart. Until then, keep a copy of the key file and the other secrets.",
        ),
        warning(
            "The restore lacks",
            report.not_restored(now),
            "Send the missing records again, and apply the missing manifests.",
        ),
        warning(
            "Old objects stay in the bucket",
            report.status.collection_error.clone(),
            "The bucket grows, and keeps expired and deleted records. The deletion is tried again within an hour.",
        ),
    ];
    warnings.into_iter().flatten()
}
