//! The age of the newest restore point, and the problem if it is too old. Pure.

use anabranch_catalog::{BackupReport, BackupState};
use anabranch_domain::Timestamp;

use crate::Audience;
use crate::shapes::{Backup, Level, Problem, Screen};

const HIDDEN_CAUSE: &str = "the cause is shown to those who may describe all streams";

fn shown(cause: &str, audience: Audience) -> &str {
    match audience {
        Audience::AllStreams => cause,
        Audience::SomeStreams => HIDDEN_CAUSE,
    }
}

pub fn describe_backup(report: &BackupReport, audience: Audience, now: Timestamp) -> Backup {
    let state = report.state(now);
    let of_state = match &state {
        BackupState::Behind(cause) | BackupState::Damaged(cause) | BackupState::Unknown(cause) => {
            Some(cause.as_str())
        }
        BackupState::Current | BackupState::Starting => None,
    };
    let causes = of_state.into_iter().chain(report.status.key_problems());
    let causes: Vec<_> = causes.collect();
    Backup {
        age_seconds: report.age(now).map(|age| age.as_secs()),
        check_age_seconds: report.check_age(now).map(|age| age.as_secs()),
        error: (!causes.is_empty()).then(|| shown(&causes.join("; "), audience).to_owned()),
    }
}

pub(crate) fn problems(report: &BackupReport, audience: Audience, now: Timestamp) -> Vec<Problem> {
    let sentence = |what: &str, cause: &str| format!("{what}: {}.", shown(cause, audience));
    let of_state = match report.state(now) {
        BackupState::Current | BackupState::Starting => None,
        BackupState::Unknown(cause) => Some((
            Level::Warning,
            sentence("The backup is not known to be usable", &cause),
            "Puts and uploads continue. `anabranch backup verify` checks the newest restore point.",
        )),
        BackupState::Behind(cause) if report.status.is_superseded => Some((
            Level::Error,
            sentence("Puts fail", &cause),
            "Send the clients to the installation that was restored from the bucket.",
        )),
        BackupState::Behind(cause) => Some((
            Level::Warning,
            sentence("The backup is behind", &cause),
            "Puts continue, and records stay on the volumes until they are in the bucket. A restore would lose everything since the newest point.",
        )),
        BackupState::Damaged(loss) => Some((
            Level::Error,
            sentence("The backup is damaged", &loss),
            "What the volumes still have is uploaded again. Put other objects back, from a copy of the bucket or from its object versioning.",
        )),
    };
    let warnings = [
        (
            "Records cannot be read",
            report.status.missing_key.clone(),
            "Add the earlier key to `retired` in the key file. Restore points from before its removal have it, if there was a recovery key.",
        ),
        (
            "The backup lacks secrets",
            report.status.unsaved_secrets.clone(),
            "Set --recovery-key, or `recoveryKeySecretName` in the chart. Until then, keep a copy of the key file and the other secrets.",
        ),
        (
            "The restore lacks",
            report.not_restored(now),
            "Send the missing records again, and apply the missing manifests.",
        ),
        (
            "Old objects stay in the bucket",
            report.status.collection_error.clone(),
            "The bucket grows, and keeps expired and deleted records. The deletion is tried again within an hour.",
        ),
    ];
    let warnings = warnings.into_iter().filter_map(|(what, cause, advice)| {
        Some((Level::Warning, sentence(what, &cause?), advice))
    });
    let all = of_state.into_iter().chain(warnings);
    let problems = all.map(|(level, text, advice)| Problem {
        level,
        text,
        advice: advice.to_owned(),
        screen: Screen::Stream,
        name: None,
    });
    problems.collect()
}
