//! Keeps the time span that a mirror has copied, and narrows it after a loss at its source or in its target. Pure.
//!
//! The sequence numbers of another server do not count records, so a loss is known only as a span of time.

use anabranch_client::{Endpoint, rfc3339};
use anabranch_crds::DesiredPipe;
use anabranch_pipe_api::pipe_state::{MirrorProgress, StoredPipeHealth};
use anabranch_wire::Timestamp;

use crate::model::witnesses::{LossCause, TargetLoss};

const HOUR_MILLIS: i64 = 3_600_000;
/// The oldest records of a source expire while the mirror starts. So it promises only those that have this much time left.
const EXPIRY_MARGIN_MILLIS: i64 = 60_000;
/// A mirror that keeps up has a smaller lag, even with the rare events of an idle subscription.
const BACKLOG_MIN_MILLIS: i64 = 15_000;

/// What a mirror has just learnt about its source. Times are milliseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SourceFacts {
    pub(crate) now: i64,
    pub(crate) created: i64,
    pub(crate) origin_id: Option<i64>,
    pub(crate) retention_hours: i64,
    /// The time from which the pipe reads all shards. 0 for the oldest record.
    pub(crate) start: i64,
    pub(crate) copied_until: Option<i64>,
}

/// Notes that the target may lack the copies before `loss`. Returns a sentence about that, unless `progress` shows it already.
pub(super) fn lose_copies(progress: &mut MirrorProgress, loss: TargetLoss) -> Option<String> {
    let is_new = progress.lost_at < Some(loss.found_at);
    progress.started_at = progress.started_at.max(Some(loss.found_at));
    progress.copied_since = progress.copied_since.max(Some(loss.latest_arrival));
    progress.lost_at = progress.lost_at.max(Some(loss.found_at));
    let cause = match loss.cause {
        LossCause::Replaced => "the target was changed or deleted",
        LossCause::MissingCopy => "the target has lost a copy that it had acknowledged",
        LossCause::Unchecked => "the target could not be checked for too long",
    };
    is_new.then(|| {
        format!(
            "{cause}: it may lack the records that arrived at the source before {}",
            rfc3339(Timestamp(loss.latest_arrival))
        )
    })
}

/// The progress with which a lease of this `generation` begins, after the last owner has stored `health`. `None` for other pipes.
pub(super) fn resumed(
    pipe: &DesiredPipe,
    generation: u64,
    health: StoredPipeHealth,
) -> Option<MirrorProgress> {
    let source = pipe.source.as_ref()?;
    let stored = health
        .mirror
        .filter(|stored| stored.source == source.arn && stored.generation == generation);
    let mut progress = stored.unwrap_or_else(|| MirrorProgress {
        source: source.arn.clone(),
        generation,
        ..MirrorProgress::default()
    });
    // The other parts of a URL are not used, and can have a password.
    let endpoint = source
        .endpoint
        .as_ref()
        .and_then(|url| url.parse::<Endpoint>().ok());
    progress.endpoint = endpoint.as_ref().map(ToString::to_string);
    if health.stream != pipe.local_stream() {
        progress.copied_until = None;
        progress.only_copies_until = None;
    }
    Some(progress)
}

/// Adds `facts` to `progress`. Returns a sentence about the records that may be lost, if any.
pub(super) fn observe(progress: &mut MirrorProgress, facts: SourceFacts) -> Option<String> {
    let text = |millis| rfc3339(Timestamp(millis));
    let mut loss = None;
    let known = progress.source_created.replace(facts.created);
    if known.is_some_and(|known| known != facts.created) {
        let until = progress.copied_until.take();
        let after = until.map(|until| format!(" after {}", text(until)));
        progress.copied_since = None;
        loss = Some(format!(
            "the source was deleted and created again: the records of the former stream{} may be lost",
            after.unwrap_or_default()
        ));
    }
    progress.source_origin_id = facts.origin_id;
    progress.started_at.get_or_insert(facts.now);

    let horizon = facts.now - facts.retention_hours * HOUR_MILLIS;
    let kept_since = horizon + EXPIRY_MARGIN_MILLIS;
    let first = if facts.created >= kept_since {
        0
    } else {
        kept_since
    };
    let since = *progress.copied_since.get_or_insert(facts.start.max(first));
    let reached = since
        .max(facts.created)
        .max(progress.copied_until.unwrap_or(0));
    if reached < horizon {
        progress.copied_since = Some(kept_since);
        loss = Some(format!(
            "records that arrived at the source between {} and {} may have expired before the mirror read them",
            text(reached),
            text(horizon)
        ));
    }

    if facts.origin_id.is_some() && reached < facts.now - BACKLOG_MIN_MILLIS {
        progress.behind_at = Some(facts.now);
    }
    progress.copied_until = progress.copied_until.max(facts.copied_until);
    if loss.is_some() {
        progress.lost_at = Some(facts.now);
    }
    loss
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(hour: i64, copied_until_hour: Option<i64>) -> SourceFacts {
        SourceFacts {
            now: hour * HOUR_MILLIS,
            created: 100 * HOUR_MILLIS,
            origin_id: None,
            retention_hours: 24,
            start: 0,
            copied_until: copied_until_hour.map(|hour| hour * HOUR_MILLIS),
        }
    }

    #[test]
    fn a_pause_beyond_the_retention_is_one_loss() {
        let mut progress = MirrorProgress::default();
        assert_eq!(observe(&mut progress, facts(101, Some(101))), None);
        assert_eq!(observe(&mut progress, facts(125, None)), None);
        assert_eq!(progress.copied_since, Some(0));
        assert_eq!(progress.copied_until, Some(101 * HOUR_MILLIS));

        // The shards have caught up before the check.
        let loss = observe(&mut progress, facts(130, Some(130))).expect("a loss");
        assert!(
            loss.contains("1970-01-05T05:00:00.000Z and 1970-01-05T10:00:00.000Z"),
            "{loss}"
        );
        assert!(progress.copied_since > Some(106 * HOUR_MILLIS));
        assert_eq!(observe(&mut progress, facts(131, Some(120))), None);
        assert_eq!(progress.copied_until, Some(130 * HOUR_MILLIS));
        assert_eq!(progress.lost_at, Some(130 * HOUR_MILLIS));
    }

    #[test]
    fn a_backlog_lasts_until_the_check_that_finds_it_copied() {
        let mut progress = MirrorProgress::default();
        let mut caught_up = facts(101, Some(101));
        caught_up.origin_id = Some(7);
        observe(&mut progress, caught_up);
        caught_up.now += 2_000;
        observe(&mut progress, caught_up);
        assert_eq!(progress.behind_at, Some(101 * HOUR_MILLIS));
    }

    #[test]
    fn what_has_expired_before_the_start_is_no_loss() {
        let mut progress = MirrorProgress::default();
        assert_eq!(observe(&mut progress, facts(200, Some(175))), None);
        assert_eq!(observe(&mut progress, facts(200, None)), None);
        assert!(progress.copied_since > Some(176 * HOUR_MILLIS));
    }

    #[test]
    fn a_new_stream_with_the_same_name_is_not_copied_yet() {
        let mut progress = MirrorProgress::default();
        observe(&mut progress, facts(101, Some(101)));
        let recreated = SourceFacts {
            created: 102 * HOUR_MILLIS,
            ..facts(103, None)
        };
        assert!(observe(&mut progress, recreated).is_some());
        assert_eq!(progress.copied_until, None);
        assert_eq!(observe(&mut progress, recreated), None);
    }
}
