//! Builds the condition `BackupCurrent` of a stream. It does no I/O.

use anabranch_catalog::{BackupReport, BackupState};
use anabranch_crds::Time;
use anabranch_crds::condition::{Condition, ConditionType, ConditionUpdate, Reason, record};
use anabranch_domain::Timestamp;

const KIND: ConditionType = ConditionType::BackupCurrent;

/// Sets or removes the condition. `created` is the creation time of the stream. No message contains the age of a
/// current restore point, because each round would then rewrite the status of all streams.
pub(crate) fn amend(
    conditions: &mut Vec<Condition>,
    report: Option<&BackupReport>,
    created: Option<Timestamp>,
    generation: Option<i64>,
    now: Time,
) {
    let (Some(report), Some(created)) = (report, created) else {
        conditions.retain(|condition| condition.kind != KIND);
        return;
    };

    let newest = report.status.newest_complete_point;
    let time = Timestamp::from_millis(now.as_millis());
    let mut update = match report.state(time) {
        BackupState::Current if report.has_stream(created, time) => {
            let text = "the bucket has a recent and complete restore point, and no check has missed an object";
            ConditionUpdate::holds(KIND, Reason::AsExpected, text)
        }
        BackupState::Current | BackupState::Starting => ConditionUpdate::unknown(
            KIND,
            Reason::Creating,
            "waiting for the first restore point, and for its check",
        ),
        BackupState::Unknown(cause) => {
            let text = format!("the backup is not known to be usable: {cause}");
            ConditionUpdate::unknown(KIND, Reason::BackupUnchecked, text)
        }
        BackupState::Damaged(loss) => {
            let text = format!("the newest restore point is damaged: {loss}");
            ConditionUpdate::does_not_hold(KIND, Reason::BackupBehind, text)
        }
        BackupState::Behind(cause) => {
            let text = match newest.and_then(|point| Time::from_millis(point.as_millis()).ok()) {
                Some(time) => format!("the newest complete restore point is from {time}: {cause}"),
                None => format!("there is no complete restore point: {cause}"),
            };
            ConditionUpdate::does_not_hold(KIND, Reason::BackupBehind, text)
        }
    };
    if let Some(missing) = report.not_restored(time) {
        update.message = format!("{}. The restore lacks {missing}", update.message);
    }

    for problem in report.status.key_problems() {
        update.message = format!("{}. Warning: {problem}", update.message);
    }
    record(conditions, update, generation, now);
}

#[cfg(test)]
mod tests {
    use anabranch_crds::condition::ConditionStatus;
    use anabranch_domain::backup::FullCheck;

    use super::*;

    #[test]
    fn a_stream_is_backed_up_only_by_a_recent_and_checked_point_from_after_its_creation() {
        let mut report = BackupReport::default();
        report.status.newest_complete_point = Some(Timestamp::from_secs(100));
        report.status.newest_stream = Some(Timestamp::from_secs(50));
        let unchecked = report.clone();
        let check = FullCheck::new(Timestamp::from_secs(90), 6, std::time::Duration::ZERO);
        report.status.full_check = Some(check);
        let mut failing = report.clone();
        failing.status.check_error = Some("denied".to_owned());
        let mut conditions = Vec::new();
        let mut status = |report, created, now: u64| {
            let now = Time::from_millis(now * 1_000).expect("a time");
            amend(
                &mut conditions,
                report,
                Some(Timestamp::from_secs(created)),
                None,
                now,
            );
            conditions.first().map(|it| it.status)
        };
        assert_eq!(status(Some(&report), 50, 110), Some(ConditionStatus::True));
        assert_eq!(
            status(Some(&report), 105, 110),
            Some(ConditionStatus::Unknown)
        );
        assert_eq!(status(Some(&report), 50, 200), Some(ConditionStatus::False));
        for (report, now) in [(&unchecked, 110), (&failing, 110), (&report, 10)] {
            assert_eq!(
                status(Some(report), 50, now),
                Some(ConditionStatus::Unknown)
            );
        }
        assert_eq!(status(None, 50, 200), None);
    }

    #[test]
    fn a_loss_shows_at_once_and_a_partial_restore_for_a_day() {
        let mut report = BackupReport::default();
        report.status.newest_complete_point = Some(Timestamp::from_secs(100));
        report.status.loss = Some("tails/1".to_owned());
        report.status.unsaved_secrets = Some("no recovery key".to_owned());
        let time = Timestamp::from_secs(90);
        let missing = vec!["shard 7".to_owned()];
        report.partial_restore = Some(anabranch_catalog::PartialRestore { time, missing });
        for (now, has_restore) in [(100, true), (90_000, false)] {
            let mut conditions = Vec::new();
            let now = Time::from_millis(now * 1_000).expect("a time");
            amend(&mut conditions, Some(&report), Some(time), None, now);
            assert_eq!(conditions[0].status, ConditionStatus::False);
            assert!(conditions[0].message.contains("tails/1"));
            assert!(conditions[0].message.contains("no recovery key"));
            assert_eq!(conditions[0].message.contains("shard 7"), has_restore);
        }
    }
}
