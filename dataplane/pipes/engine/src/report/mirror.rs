//! Keeps the time span that a mirror has copied, and finds losses at its source and in its target. Pure.
//!
//! The sequence numbers of another server do not count records, so a loss is known only as a span of time.

use anabranch_client::rfc3339;
use anabranch_crds::DesiredPipe;
use anabranch_domain::quota::RESHARD_HISTORY_MAX;
use anabranch_wire::Timestamp;
use anabranch_wire::pipe_state::{MirrorProgress, StoredPipeHealth};
use serde::{Deserialize, Serialize};

const HOUR_MILLIS: i64 = 3_600_000;
/// The oldest records of a source expire while the mirror starts. So it promises only those that have this much time left.
const EXPIRY_MARGIN_MILLIS: i64 = 60_000;
/// The trigger of the reshards with which the operator replaces shards that have lost their majority.
const FORCED_RECOVERY: &str = "ForcedRecovery";
/// The trigger of the reshard that records a restore.
const RESTORED: &str = "Restored";

/// What a mirror has just learnt about its source. Times are milliseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SourceFacts {
    pub(crate) now: i64,
    pub(crate) created: i64,
    pub(crate) retention_hours: i64,
    /// The time from which the pipe reads all shards. 0 for the oldest record.
    pub(crate) start: i64,
    pub(crate) copied_until: Option<i64>,
}

/// An entry in the history of a stream.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct PastReshard {
    pub(crate) started_at: i64,
    pub(crate) trigger: String,
}

/// The stream that has the copies of a mirror. Times are milliseconds since 1970, and 0 stands for never.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct MirrorTarget {
    pub(crate) name: String,
    created: i64,
    last_reshard: i64,
    /// No forced recovery has started after this time.
    last_recovery: i64,
    /// Not stored, because a restore takes the stored positions back with the records. Only a worker that outlives it is ahead.
    #[serde(skip)]
    last_restore: Option<i64>,
}

impl MirrorTarget {
    /// `history` has the last reshards of the stream, the oldest first.
    pub(crate) fn new(name: &str, created: i64, history: &[PastReshard]) -> Self {
        let last = |trigger: &str| {
            let reshards = history.iter().filter(|it| it.trigger == trigger);
            reshards.map(|it| it.started_at).max().unwrap_or(0)
        };
        // A full history may have dropped a recovery.
        let dropped_until = match history.first() {
            Some(oldest) if history.len() >= RESHARD_HISTORY_MAX => oldest.started_at,
            _ => 0,
        };
        Self {
            name: name.to_owned(),
            created,
            last_reshard: history.iter().map(|it| it.started_at).max().unwrap_or(0),
            last_recovery: last(FORCED_RECOVERY).max(dropped_until),
            last_restore: Some(last(RESTORED)),
        }
    }

    /// Why the `present` target may lack copies that this one had.
    pub(super) fn cause_of_loss(&self, present: Option<&Self>) -> Option<&'static str> {
        let is_same = |other: &&Self| other.name == self.name && other.created == self.created;
        let Some(present) = present.filter(is_same) else {
            return Some("the target was changed or deleted");
        };
        if present.last_recovery > self.last_reshard {
            Some("the target was recovered by force, or resharded too often to rule that out")
        } else if self.last_restore.is_some() && present.last_restore > self.last_restore {
            Some("the target was restored while the worker ran")
        } else {
            None
        }
    }
}

/// What a mirror has just learnt about its target. Times are milliseconds since 1970.
#[derive(Clone, Debug)]
pub(crate) struct TargetFacts {
    /// `None` if the stream does not exist.
    pub(crate) stream: Option<MirrorTarget>,
    pub(crate) now: i64,
    /// No record that is copied by now has a later arrival time at the source.
    pub(crate) latest_arrival: i64,
}

/// Notes that the present target may lack the copies so far. Returns a sentence about that.
pub(super) fn lose_copies(
    progress: &mut MirrorProgress,
    facts: &TargetFacts,
    cause: &str,
) -> String {
    progress.started_at = Some(facts.now);
    progress.copied_since = progress.copied_since.max(Some(facts.latest_arrival));
    progress.lost_at = Some(facts.now);
    format!(
        "{cause}: it may lack the records that arrived at the source before {}",
        rfc3339(Timestamp(facts.latest_arrival))
    )
}

/// The progress with which a lease of this `generation` begins, after the last owner has stored `health`. `None` for other pipes.
pub(super) fn resumed(
    pipe: &DesiredPipe,
    generation: u64,
    health: StoredPipeHealth,
) -> Option<MirrorProgress> {
    let source = &pipe.source.as_ref()?.arn;
    let stored = health
        .mirror
        .filter(|stored| stored.source == *source && stored.generation == generation);
    let progress = stored.unwrap_or_else(|| MirrorProgress {
        source: source.clone(),
        generation,
        ..MirrorProgress::default()
    });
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
            retention_hours: 24,
            start: 0,
            copied_until: copied_until_hour.map(|hour| hour * HOUR_MILLIS),
        }
    }

    /// A stream whose reshards have these triggers, and start at the times 1, 2 and so on.
    fn target_after(triggers: &[&str]) -> MirrorTarget {
        let all: Vec<_> = triggers
            .iter()
            .zip(1..)
            .map(|(trigger, started_at)| PastReshard {
                started_at,
                trigger: (*trigger).to_owned(),
            })
            .collect();
        let kept = &all[all.len().saturating_sub(RESHARD_HISTORY_MAX)..];
        MirrorTarget::new("copy", 1, kept)
    }

    fn is_loss(known: &MirrorTarget, triggers: &[&str]) -> bool {
        known.cause_of_loss(Some(&target_after(triggers))).is_some()
    }

    #[test]
    fn a_forced_recovery_of_the_target_is_a_loss_even_if_the_history_has_dropped_it() {
        let mut triggers = vec![FORCED_RECOVERY];
        assert!(is_loss(&target_after(&[]), &triggers));
        let recovered = target_after(&triggers);
        triggers.resize(RESHARD_HISTORY_MAX, "SplitShard");
        assert!(!is_loss(&recovered, &triggers));

        let recent = target_after(&triggers);
        triggers.push("SplitShard");
        assert!(is_loss(&target_after(&[]), &triggers));
        assert!(!is_loss(&recent, &triggers));
    }

    #[test]
    fn a_restore_is_a_loss_only_for_a_worker_that_outlives_it() {
        let seen = target_after(&[]);
        assert!(is_loss(&seen, &[RESTORED]));
        assert!(!is_loss(&target_after(&[RESTORED]), &[RESTORED]));
        let stored = MirrorTarget::deserialize(serde_json::json!(seen)).expect("a target");
        assert!(!is_loss(&stored, &[RESTORED]));
        assert!(is_loss(&stored, &[FORCED_RECOVERY]));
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
