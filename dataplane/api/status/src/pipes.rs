//! Reads what the workers store about pipes. Pure.

use std::collections::HashMap;
use std::time::Duration;

use anabranch_consumers::{
    ConsumerLag, Kind, MirrorLag, POSITIONS_AGE_MAX_MILLIS, Retention, Roles, WaitingLetters,
};
use anabranch_domain::Timestamp;
use anabranch_pipe_api::dead_letters::Handled;
use anabranch_pipe_api::failover::{
    CarriedPositions, ConsumerPosition, LocalTime, PositionKind, Role,
};
use anabranch_pipe_api::pipe_state::{
    HEALTH, LEASES, PAUSED, PipeCounts, PipeEntries, PipeLease, PipePhase, StateSentence,
    StoredPipeHealth, TOTALS, WORKERS, single_line,
};
use anabranch_wire::versioned_json::{Unreadable, decode};

use crate::overview::shape;
use crate::shapes::{
    Consumer, ConsumerKind, DeadLetterSummary, Lag, Level, Mirror, Pipe, SourceConsumer,
    SourcePositions,
};

/// A worker without a heartbeat for this time has crashed. Workers write one every 3 s, by their own clocks.
const LOST_AFTER: Duration = Duration::from_secs(20);
/// After this time, a worker has missed a report.
const LATE_AFTER: Duration = Duration::from_secs(5);
/// How long a possible loss of a mirror is a problem of its target.
const LOSS_SHOWN_FOR: Duration = Duration::from_mins(15);
/// The shortest batch window that a status names.
const WINDOW_SHOWN_MIN: Duration = Duration::from_secs(5);
/// The state of a pipe whose lease no running worker has.
const NO_WORKER: &str = "no worker runs this pipe, so its records wait";
/// The state of a pipe that the other site runs.
const STANDBY: &str = "standing by";

/// The state of a pipe as users see it, and how bad it is.
struct Verdict {
    level: Level,
    state: String,
}

/// What has happened to the rejected records, if there are any. Their number would include those that are settled, and their fate
/// is taken from the totals, because `onFailure` may have changed since.
fn rejections(health: &StoredPipeHealth) -> Option<String> {
    let counts = health.counts.as_ref();
    let has_dead_lettered = counts.is_some_and(|counts| counts.dead_lettered > 0);
    let has_discarded = counts.is_some_and(|counts| counts.discarded > 0);
    let fate = match (has_dead_lettered, has_discarded) {
        (true, false) => "dead-lettered",
        (false, true) => "discarded",
        _ => "dead-lettered or discarded",
    };
    (health.rejected_records > 0).then(|| format!("records were recently {fate}"))
}

/// Counts the dead letters that are not `handled`, and that have not expired by `now`. `handled` is `None` if it is unreadable.
fn dead_letters(
    health: &StoredPipeHealth,
    handled: Option<&Handled>,
    retention: impl Fn(&str) -> Option<Retention>,
    now: Timestamp,
) -> Option<DeadLetterSummary> {
    let stored = health.dead_letters.as_ref();
    let discards = health.discards.as_ref();
    let needs_overwrite = stored.map(|it| it.needs_overwrite);
    let waiting = handled.and_then(|handled| WaitingLetters::of(health, handled, retention, now));
    Some(DeadLetterSummary {
        count: waiting.map(|it| it.count),
        expires_in_seconds: waiting.and_then(|it| it.expires_in).map(|it| it.as_secs()),
        stream: stored.and_then(|it| it.stream.clone()),
        bucket: stored.and_then(|it| it.bucket.clone()),
        needs_overwrite: needs_overwrite.or(discards.map(|it| it.needs_overwrite))?,
        discarded: waiting.map_or(0, |it| it.discarded),
        ever_discarded: discards.map_or(0, |it| it.remembered),
    })
}

/// The time until the batch with the oldest record of a running pipe is sent, if users would notice that wait.
fn batch_due_in_seconds(health: &StoredPipeHealth, lag: Option<Lag>) -> Option<u64> {
    let window = health.batch_window_seconds;
    let is_noticed =
        health.phase == Some(PipePhase::Running) && window >= WINDOW_SHOWN_MIN.as_secs();
    let lag = lag.filter(|lag| is_noticed && lag.records > 0)?;
    window.checked_sub(lag.seconds)
}

/// The pipes in `entries`, which has those with the prefixes `handled/`, `health/`, `lease/`, `paused/`, `pipe-role/`,
/// `source-consumers/`, `totals/` and `worker/`. `retention` gives that of a stream.
pub fn pipes(
    entries: &PipeEntries,
    lags: &[ConsumerLag],
    retention: impl Fn(&str) -> Option<Retention>,
    now: Timestamp,
) -> Vec<Pipe> {
    let workers = entries.iter().filter_map(|(key, last_seen)| {
        let (_, worker) = key.strip_prefix(WORKERS)?.split_once('/')?;
        let last_seen = Timestamp::from_millis(last_seen.as_u64()?);
        let silence = now.saturating_since(last_seen);
        (silence < LOST_AFTER).then_some((worker, silence))
    });
    let silences: HashMap<&str, Duration> = workers.collect();
    let roles = Roles::of(entries, now);
    let stored = entries.iter().filter_map(|(key, value)| {
        let name = key.strip_prefix(HEALTH)?;
        Some((name, key, value))
    });
    let pipes = stored.map(|(name, key, value)| {
        let mut health: StoredPipeHealth =
            decode(key, value).unwrap_or_else(|error| unreadable(&error));
        let is_standby = note_standby(name, &mut health, entries);
        let key = format!("{LEASES}{name}");
        let lease = entries
            .get(&key)
            .map(|lease| decode::<PipeLease>(&key, lease))
            .transpose();
        let owner = lease
            .as_ref()
            .ok()
            .and_then(|lease| lease.as_ref()?.owner.as_deref());
        let silence = owner.and_then(|owner| silences.get(owner));
        let phase = silence.and_then(|_| health.known_phase());
        // A manifest with `paused` leaves no other trace.
        let is_paused =
            entries.contains_key(&format!("{PAUSED}{name}")) || phase == Some(PipePhase::Paused);
        let lag = lag_of(name, &health.stream, lags)
            .and_then(ConsumerLag::total)
            .map(shape);
        let Verdict {
            mut level,
            mut state,
        } = match (&lease, silence) {
            (Err(error), _) => Verdict {
                level: Level::Error,
                state: error.to_string(),
            },
            (Ok(_), Some(silence)) => reported(&health, *silence),
            (Ok(_), None) => Verdict {
                level: Level::Warning,
                state: NO_WORKER.to_owned(),
            },
        };
        let handled = Handled::of(name, entries);
        if let Err(error) = &handled {
            level = level.max(Level::Warning);
            state = format!("{state}, but {error}");
        }
        let has_marks = handled.as_ref().is_ok_and(Handled::has_marks);
        let dead_letters = dead_letters(&health, handled.as_ref().ok(), &retention, now);
        let rejections = match dead_letters.as_ref().and_then(|letters| letters.count) {
            _ if level > Level::Ok => None,
            Some(0) if has_marks => None,
            None | Some(0) => rejections(&health),
            Some(_) => rejections(&health).or_else(|| Some("dead letters wait".to_owned())),
        };
        if let Some(rejections) = &rejections {
            level = Level::Warning;
            state = format!("{state}, but {rejections}");
        }
        Pipe {
            mirror: MirrorLag::of(name, &health, entries, now)
                .map(|lag| mirror_shape(lag, &health, entries, now)),
            role: (roles.of_pipe(&health.stream, name)).filter(|_| health.mirror.is_none()),
            phase,
            error: silence.and_then(|_| error_of(&health)),
            batch_due_in_seconds: silence.and_then(|_| batch_due_in_seconds(&health, lag)),
            error_since: silence.and(health.since),
            pipe_name: name.to_owned(),
            stream_name: health.stream,
            target: health.target,
            level,
            is_paused,
            is_standby,
            has_lost_worker: lease.is_ok() && silence.is_none(),
            state: single_line(&state),
            lag,
            records_per_second: silence.and(health.records_per_second),
            last_error: health.last_error.as_deref().map(single_line),
            blocked: health.blocked,
            waiting_at: health.waiting_at,
            unmapped: health.unmapped.as_deref().map(single_line),
            target_detail: health.target_detail,
            counts: health.counts,
            uncounted_rejections: uncounted_rejections(name, health.counts, entries),
            dead_letters,
            has_only_rejections: rejections.is_some(),
            batch_window: Duration::from_secs(health.batch_window_seconds),
        }
    });
    pipes.collect()
}

fn lag_of<'a>(pipe: &str, stream: &str, lags: &'a [ConsumerLag]) -> Option<&'a ConsumerLag> {
    lags.iter().find(|lag| {
        let is_of_stream = lag.stream.as_ref().is_some_and(|it| it.as_str() == stream);
        lag.kind == Kind::Pipe && lag.consumer == pipe && is_of_stream
    })
}

/// How many more rejected records are stored with the positions of a pipe than its worker has `reported`.
fn uncounted_rejections(pipe: &str, reported: Option<PipeCounts>, entries: &PipeEntries) -> u64 {
    let rejected = |counts: PipeCounts| counts.dead_lettered.saturating_add(counts.discarded);
    let prefix = format!("{TOTALS}{pipe}/");
    let totals = entries.range(prefix.clone()..);
    let mut by_share = HashMap::<&str, u64>::new();
    for (key, totals) in totals.take_while(|(key, _)| key.starts_with(&prefix)) {
        // A replay stores a second copy of its share's counts, which can be the newer one.
        let share = key[prefix.len()..].split('/').next().unwrap_or_default();
        let count = by_share.entry(share).or_default();
        *count = decode(key, &totals["records"])
            .map_or(0, rejected)
            .max(*count);
    }
    let stored = by_share.into_values().fold(0, u64::saturating_add);
    reported.map_or(0, |counts| stored.saturating_sub(rejected(counts)))
}

/// Returns whether the pipe waits for a failover. Its worker reports that as a pause, so this corrects the state in `health`.
fn note_standby(pipe: &str, health: &mut StoredPipeHealth, entries: &PipeEntries) -> bool {
    let key = Role::key(PositionKind::Pipe, &health.stream, pipe);
    let is_standby = Role::is_standby(Role::stored(entries, &key), health.has_standby);
    if is_standby && health.phase == Some(PipePhase::Paused) {
        STANDBY.clone_into(&mut health.state);
    }
    is_standby
}

fn source_positions(
    mirror: &str,
    entries: &PipeEntries,
    now: Timestamp,
) -> Option<SourcePositions> {
    let carried = CarriedPositions::stored(entries, mirror)?;
    let since = carried.asked_at.minus(POSITIONS_AGE_MAX_MILLIS);
    let unknown: Vec<_> = carried.unknown_since(since).collect();
    let consumers = carried.consumers().filter_map(|consumer| {
        let ConsumerPosition { kind, name, .. } = consumer.position;
        carried.report.find(kind, &name)?;
        Some(SourceConsumer {
            is_unknown: unknown.contains(&(kind, &name)),
            start: consumer.start.0,
            kind,
            name,
        })
    });
    // After the clock was set back, the positions do not count as new.
    let now = LocalTime::from_millis(now.as_millis());
    let age = now.millis_since(carried.asked_at).unsigned_abs();
    Some(SourcePositions {
        age_seconds: age.div_ceil(1_000),
        consumers: consumers.collect(),
    })
}

fn mirror_shape(
    lag: MirrorLag,
    health: &StoredPipeHealth,
    entries: &PipeEntries,
    now: Timestamp,
) -> Mirror {
    let recent = now.minus(LOSS_SHOWN_FOR).as_millis().cast_signed();
    let can_carry_positions = lag.progress.source_origin_id.is_some();
    let positions = source_positions(&lag.pipe, entries, now);
    let age_max = Duration::from_millis(POSITIONS_AGE_MAX_MILLIS.unsigned_abs());
    let has_old_positions = if let Some(positions) = &positions {
        positions.age_seconds > age_max.as_secs()
    } else {
        let limit = now.minus(age_max).as_millis().cast_signed();
        can_carry_positions && lag.progress.started_at.is_some_and(|at| at < limit)
    };
    Mirror {
        can_carry_positions,
        positions,
        has_old_positions,
        has_recent_loss: lag.progress.lost_at.is_some_and(|at| at > recent),
        source: lag.progress.source,
        endpoint: lag.progress.endpoint,
        started_at: lag.progress.started_at,
        copied_since: lag.progress.copied_since,
        copied_until: lag.progress.copied_until,
        lost_at: lag.progress.lost_at,
        purged_at: None,
        importable_since: lag.progress.importable_since,
        lag_seconds: lag.seconds,
        target_differences: health.target_differences.clone(),
        needs_move: health.needs_move,
    }
}

/// The error that holds up a pipe. For one that cannot start, that is its whole state.
fn error_of(health: &StoredPipeHealth) -> Option<String> {
    let sentence = StateSentence::new(&health.state, health.summary.as_deref());
    let has_failed = !health.is_ready && !health.is_starting;
    has_failed.then(|| single_line(sentence.error().unwrap_or(&health.state)))
}

/// The level and the state of a pipe whose worker has been silent for this time.
fn reported(health: &StoredPipeHealth, silence: Duration) -> Verdict {
    let level = if health.is_ready {
        Level::Ok
    } else if health.is_starting {
        Level::Warning
    } else {
        Level::Error
    };
    if silence < LATE_AFTER {
        return Verdict {
            level,
            state: health.state.clone(),
        };
    }
    let seconds = silence.as_secs();
    Verdict {
        level: level.max(Level::Warning),
        state: format!("its worker last reported {seconds} s ago: {}", health.state),
    }
}

/// A position names the worker that stored it, also after that worker has stopped.
pub(crate) fn forget_stopped_workers(consumers: &mut [Consumer], pipes: &[Pipe]) {
    let is_stopped = |name: &str| {
        pipes
            .iter()
            .any(|pipe| pipe.pipe_name == name && pipe.has_lost_worker)
    };
    for consumer in consumers {
        if consumer.kind == ConsumerKind::Pipe && is_stopped(&consumer.consumer_name) {
            for shard in &mut consumer.shards {
                shard.owner = None;
            }
        }
    }
}

/// Stands in for a health entry that cannot be read, so that its pipe stays in the list.
fn unreadable(error: &Unreadable) -> StoredPipeHealth {
    StoredPipeHealth {
        state: error.to_string(),
        ..StoredPipeHealth::default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// At the time 1,000 s.
    fn kept_for(seconds: u64) -> Retention {
        let period = Duration::from_secs(seconds);
        Retention {
            period,
            removed_before: Timestamp::from_secs(1_000).minus(period),
        }
    }

    #[test]
    fn the_fate_of_rejected_records_follows_the_totals() {
        let fate = |dead_lettered: u64, discarded: u64| {
            let counts = PipeCounts {
                dead_lettered,
                discarded,
                ..PipeCounts::default()
            };
            let health = StoredPipeHealth {
                rejected_records: 12,
                counts: Some(counts),
                ..StoredPipeHealth::default()
            };
            rejections(&health).unwrap_or_default()
        };
        assert_eq!(fate(12, 0), "records were recently dead-lettered");
        assert_eq!(fate(0, 12), "records were recently discarded");
        assert_eq!(
            fate(11, 1),
            "records were recently dead-lettered or discarded"
        );
    }

    #[test]
    fn dead_letters_count_until_they_are_handled_or_expire() {
        let health = json!({ "stream": "s", "target": "s3", "isReady": true, "state": "running", "rejectedRecords": 3,
            "deadLetters": { "stream": "failed", "written": { "100000": 1, "900000": 2 } } });
        let lease = json!({ "owner": "w", "epoch": 1, "from": "Latest", "start": "x" });
        for (before, retention, count, level) in [
            (0, 1_000, 3, Level::Warning),
            (0, 500, 2, Level::Warning),
            (900_000, 1_000, 2, Level::Warning),
            (900_001, 1_000, 0, Level::Ok),
        ] {
            let entries = PipeEntries::from([
                ("worker/g/w".to_owned(), json!(999_000)),
                ("health/a".to_owned(), health.clone()),
                ("lease/a".to_owned(), lease.clone()),
                (
                    "handled/a".to_owned(),
                    json!({ "before": before, "ids": [] }),
                ),
            ]);
            let retention = |_: &str| Some(kept_for(retention));
            let pipe = pipes(&entries, &[], retention, Timestamp::from_secs(1_000)).remove(0);
            let counted = pipe.dead_letters.and_then(|it| it.count);
            assert_eq!((counted, pipe.level), (Some(count), level));
        }
    }

    #[test]
    fn a_pipe_without_a_worker_is_a_problem() {
        let health = |is_ready: bool, state: &str| {
            json!({ "stream": "s", "target": "s3", "isReady": is_ready, "state": state, "isStarting": state == "starting",
                    "rate": null, "lastError": null, "blocked": null })
        };
        let lease = |owner: Option<&str>| json!({ "owner": owner, "epoch": 1, "from": "Latest", "start": "x" });
        let now = Timestamp::from_secs(1_000);
        let entries = PipeEntries::from([
            ("worker/g/w".to_owned(), json!(997_000)),
            ("worker/g/late".to_owned(), json!(993_000)),
            ("worker/g/crashed".to_owned(), json!(900_000)),
            ("health/a".to_owned(), health(true, "running")),
            ("lease/a".to_owned(), lease(Some("w"))),
            ("health/b".to_owned(), health(false, "is stuck at record 1")),
            ("lease/b".to_owned(), lease(Some("w"))),
            ("paused/b".to_owned(), json!(true)),
            ("health/c".to_owned(), health(true, "running")),
            ("lease/c".to_owned(), lease(None)),
            ("health/d".to_owned(), health(true, "running")),
            ("lease/d".to_owned(), lease(Some("crashed"))),
            ("health/e".to_owned(), health(false, "starting")),
            ("lease/e".to_owned(), lease(Some("w"))),
            ("health/f".to_owned(), health(true, "running")),
            ("lease/f".to_owned(), lease(Some("late"))),
        ]);
        let pipes = pipes(&entries, &[], |_| None, now);
        let states = pipes.iter().map(|it| (it.level, it.is_paused));
        let expected = [
            (Level::Ok, false),
            (Level::Error, true),
            (Level::Warning, false),
            (Level::Warning, false),
            (Level::Warning, false),
            (Level::Warning, false),
        ];
        assert_eq!(pipes[5].state, "its worker last reported 7 s ago: running");
        assert_eq!(states.collect::<Vec<_>>(), expected);
    }

    /// The status of a pipe whose worker runs, at 1,000 s. Streams keep their records for that long.
    fn listed(mut health: serde_json::Value) -> Pipe {
        health["stream"] = json!("s");
        health["target"] = json!("s3");
        let lease = json!({ "owner": "w", "epoch": 1, "from": "Latest", "start": "x" });
        let entries = PipeEntries::from([
            ("worker/g/w".to_owned(), json!(999_000)),
            ("health/a".to_owned(), health),
            ("lease/a".to_owned(), lease),
        ]);
        let retention = |_: &str| Some(kept_for(1_000));
        pipes(&entries, &[], retention, Timestamp::from_secs(1_000)).remove(0)
    }

    #[test]
    fn phase_and_error_are_fields_also_if_the_entry_has_no_phase() {
        let record = json!({ "ShardId": "s", "SequenceNumber": "1" });
        for health in [
            json!({ "isReady": false, "state": "stuck: bad\nvalue", "summary": "stuck", "phase": "Blocked" }),
            json!({ "isReady": false, "state": "blocked since T: bad\nvalue", "blocked": record }),
        ] {
            let pipe = listed(health);
            assert_eq!(pipe.phase, Some(PipePhase::Blocked));
            assert_eq!(pipe.error.as_deref(), Some("bad value"));
            assert!(pipe.state.ends_with("bad value"));
        }
    }

    #[test]
    fn an_entry_without_a_phase_still_shows_a_pause() {
        let pipe = listed(json!({ "isReady": true, "state": "paused", "rate": "1200/s" }));
        assert_eq!(pipe.phase, Some(PipePhase::Paused));
        assert!(pipe.is_paused);
        assert_eq!(pipe.records_per_second, None);
    }

    #[test]
    fn an_old_dead_letter_warns_and_tells_when_it_expires() {
        let letters = json!({ "stream": "failed", "written": { "5000": 1 } });
        let pipe = listed(json!({ "isReady": true, "state": "running", "deadLetters": letters }));
        assert_eq!(pipe.level, Level::Warning);
        assert_eq!(pipe.state, "running, but dead letters wait");
        let problem = crate::health::expiring_letters(&pipe).expect("a problem");
        assert_eq!(
            problem.text,
            "The oldest dead letter of pipe a expires in 5 s."
        );
    }

    #[test]
    fn discarded_records_count_until_the_last_one_expires() {
        for (last_expiry, count) in [(i64::MAX, 7), (-1, 0)] {
            let discards =
                json!({ "counts": { "5": 7 }, "firstExpiry": -1, "lastExpiry": last_expiry });
            let pipe = listed(json!({ "isReady": true, "state": "running", "discards": discards }));
            assert_eq!(pipe.level == Level::Warning, count > 0);
            assert_eq!(pipe.dead_letters.and_then(|it| it.count), Some(count));
        }
    }

    #[test]
    fn rejections_count_before_the_worker_reports_them() {
        let totals = json!({ "records": { "Discarded": 2, "DeadLettered": 1 } });
        let entries = [
            "totals/a/0",
            "totals/a/0/replay",
            "totals/a/1",
            "totals/ab/0",
        ]
        .map(|key| (key.to_owned(), totals.clone()));
        let reported = PipeCounts {
            discarded: 2,
            ..PipeCounts::default()
        };
        assert_eq!(
            uncounted_rejections("a", Some(reported), &entries.into()),
            4
        );
    }
}
