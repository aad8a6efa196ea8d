//! Decides what is wrong with a stream, and says what to do. Pure.

use std::time::Duration;

use anabranch_catalog::RecoveryNeeded;
use anabranch_catalog::autoscaler::ScalingReport;
use anabranch_domain::catalog::StreamStatus;

use crate::shapes::{
    Consumer, ConsumerKind, Health, Level, Pipe, Problem, Rates, Screen, ShardStatus, SiteRole,
};
use crate::sites;

/// A smaller share of throttled records is normal: producers send them again.
const THROTTLED_SHARE_MIN: f64 = 0.01;
/// The load at which a shard without autoscaling needs attention.
const HIGH_LOAD: f64 = 0.9;
/// From this share of a shard's load, the advice mentions the key. The console has the same threshold.
const DOMINANT_KEY_SHARE: f64 = 0.5;
/// As in the alert `AnabranchConsumerLag`.
const LAG_MAX: Duration = Duration::from_mins(5);
/// As in the alert `AnabranchRecordsExpire`.
const EXPIRY_MIN: Duration = Duration::from_hours(4);

/// With less time left, a record is about to expire. With a short retention, a new record has less than [`EXPIRY_MIN`].
pub(crate) fn expiry_min(retention: Duration) -> Duration {
    EXPIRY_MIN.min(retention / 2)
}

/// What is known about a stream.
pub(crate) struct Facts<'a> {
    pub(crate) status: StreamStatus,
    /// Why the manifest of the stream is not applied.
    pub(crate) rejection: Option<&'a str>,
    pub(crate) recovery: Option<&'a RecoveryNeeded>,
    /// The operator's message about deleted claims whose volumes have records.
    pub(crate) deleted_claims: Option<&'a str>,
    pub(crate) retention_hours: u32,
    pub(crate) rates: Rates,
    pub(crate) shards: &'a [ShardStatus],
    /// The share of the heaviest key in the load of the [`overloaded_shard`]. `None` if it is unknown.
    pub(crate) hot_key_share: Option<f64>,
    pub(crate) scaling: Option<&'a ScalingReport>,
    pub(crate) consumers: &'a [Consumer],
    pub(crate) pipes: &'a [Pipe],
}

/// All problems, the worst first.
pub(crate) fn problems(facts: &Facts<'_>) -> Vec<Problem> {
    let rejected = facts.rejection.map(|text| rejected(facts.status, text));
    let mut problems = Vec::from_iter(facts.recovery.map(recovery_needed));
    problems.extend(facts.deleted_claims.map(deleted_claims));
    problems.extend(rejected.or_else(|| lifecycle(facts.status)));
    problems.extend(facts.pipes.iter().filter_map(pipe));
    problems.extend(sites::problems(facts.consumers, facts.pipes));
    problems.extend(facts.pipes.iter().filter_map(expiring_letters));
    problems.extend(facts.pipes.iter().filter_map(mirror_loss));
    problems.extend(facts.pipes.iter().filter_map(mirror_behind));
    problems.extend(facts.pipes.iter().flat_map(severe_differences));
    problems.extend(write_load(facts));
    let retention = Duration::from_secs(u64::from(facts.retention_hours) * 3_600);
    problems.extend(
        facts
            .consumers
            .iter()
            .filter_map(|consumer| lag_problem(consumer, facts.pipes, retention)),
    );
    problems.sort_by_key(|problem| std::cmp::Reverse(problem.level));
    problems
}

/// The problem of a consumer that is too far behind. The consumer may be one of `pipes`.
fn lag_problem(consumer: &Consumer, pipes: &[Pipe], retention: Duration) -> Option<Problem> {
    let is_own = |pipe: &&Pipe| {
        consumer.kind == ConsumerKind::Pipe && pipe.pipe_name == consumer.consumer_name
    };
    let Some(pipe) = pipes.iter().find(is_own) else {
        return behind(consumer, LAG_MAX, retention);
    };

    // The reason why a pipe is stopped says more than its lag.
    let is_stopped = pipe.is_paused || (pipe.level > Level::Ok && !pipe.has_only_rejections);
    if is_stopped {
        return None;
    }
    behind(
        consumer,
        LAG_MAX.saturating_add(pipe.batch_window),
        retention,
    )
}

pub(crate) fn expiring_letters(pipe: &Pipe) -> Option<Problem> {
    let left = Duration::from_secs(pipe.dead_letters.as_ref()?.expires_in_seconds?);
    let name = &pipe.pipe_name;
    (left < EXPIRY_MIN).then(|| Problem {
        level: Level::Error,
        text: format!(
            "The oldest dead letter of pipe {name} expires in {}.",
            duration(left)
        ),
        advice: "Replay or discard the dead letters, or increase the retention of their stream."
            .to_owned(),
        screen: Screen::Pipes,
        name: Some(name.clone()),
    })
}

fn mirror_loss(pipe: &Pipe) -> Option<Problem> {
    pipe.mirror.as_ref()?.has_recent_loss.then(|| Problem {
        level: Level::Warning,
        text: format!("Mirror {} may have lost records.", pipe.pipe_name),
        advice: "The last error of the pipe has the reason. The warning ends after 15 minutes."
            .to_owned(),
        screen: Screen::Pipes,
        name: Some(pipe.pipe_name.clone()),
    })
}

/// The other differences can be intended, so they do not make the target unhealthy.
fn severe_differences(pipe: &Pipe) -> impl Iterator<Item = Problem> {
    let name = &pipe.pipe_name;
    let differences = pipe.mirror.iter().flat_map(|it| &it.target_differences);
    let severe = differences.filter(|difference| difference.is_severe);
    severe.map(move |difference| Problem {
        level: Level::Warning,
        text: format!("Mirror {name}: {}.", difference.message),
        advice: format!(
            "Set {} of this stream to {}.",
            difference.field, difference.source
        ),
        screen: Screen::Pipes,
        name: Some(name.clone()),
    })
}

/// The problem of a mirror that is too far behind, as in the alert `AnabranchMirrorLag`.
fn mirror_behind(pipe: &Pipe) -> Option<Problem> {
    let lag = Duration::from_secs(pipe.mirror.as_ref()?.lag_seconds?);
    (lag > LAG_MAX).then(|| Problem {
        level: Level::Warning,
        text: format!("Mirror {} is {} behind its source.", pipe.pipe_name, duration(lag)),
        advice: "If it runs and does not catch up, set source.consumerArn, or add shards if this stream has no autoscaling.".to_owned(),
        screen: Screen::Pipes,
        name: Some(pipe.pipe_name.clone()),
    })
}

/// The worst problem, or that there is none.
pub(crate) fn health(facts: &Facts<'_>, problems: &[Problem]) -> Health {
    if let Some(worst) = problems.first() {
        return Health {
            level: worst.level,
            text: worst.text.clone(),
            is_shared: false,
        };
    }
    let slowest = facts
        .consumers
        .iter()
        .filter_map(|it| it.lag)
        .max_by_key(|lag| (lag.seconds, lag.records));
    let text = match (unknown_lag(facts), slowest) {
        (Some(name), _) => format!("The lag of {name} is unknown."),
        (None, Some(lag)) if lag.records == 0 => "Healthy. No consumer is behind.".to_owned(),
        (None, Some(lag)) => {
            let behind = match (lag.seconds, lag.records) {
                (10.., _) => duration(Duration::from_secs(lag.seconds)),
                (_, 1) => "1 record".to_owned(),
                (_, records) => format!("{records} records"),
            };
            format!("Healthy. The slowest consumer is {behind} behind.")
        }
        (None, None) if facts.rates.incoming_records > 0.0 => "Healthy.".to_owned(),
        (None, None) => "Idle.".to_owned(),
    };
    Health {
        level: Level::Ok,
        text,
        is_shared: false,
    }
}

/// The name of a consumer or pipe whose lag is unknown.
pub(crate) fn unknown_lag<'a>(facts: &Facts<'a>) -> Option<&'a str> {
    let consumer = facts.consumers.iter().find(|it| it.lag.is_none());
    let pipe = facts.pipes.iter().find(|it| it.has_unknown_lag());
    let consumer = consumer.map(|it| it.consumer_name.as_str());
    consumer.or(pipe.map(|it| it.pipe_name.as_str()))
}

pub(crate) fn is_throttled(rates: Rates) -> bool {
    rates.throttled_records
        > (rates.incoming_records + rates.throttled_records) * THROTTLED_SHARE_MIN
}

/// The shard that throttles most. If none does, the one with the highest load.
fn hottest_shard(rates: Rates, shards: &[ShardStatus]) -> Option<&ShardStatus> {
    let throttled = |shard: &ShardStatus| {
        if is_throttled(rates) {
            shard.rates.throttled_records
        } else {
            0.0
        }
    };
    shards.iter().max_by(|one, other| {
        let by_throttling = throttled(one).total_cmp(&throttled(other));
        by_throttling.then(one.load.total_cmp(&other.load))
    })
}

/// The shard that the advice about the write load is for, if it is at or near its limit.
pub(crate) fn overloaded_shard(rates: Rates, shards: &[ShardStatus]) -> Option<&ShardStatus> {
    hottest_shard(rates, shards).filter(|shard| is_throttled(rates) || shard.load >= HIGH_LOAD)
}

fn rejected(status: StreamStatus, reason: &str) -> Problem {
    let (level, effect) = match status {
        StreamStatus::Creating => (Level::Error, "The stream cannot be created"),
        _ => (Level::Warning, "The spec is not applied"),
    };
    Problem {
        level,
        text: format!("{effect}: {}.", reason.trim_end_matches('.')),
        advice: "`kubectl describe datastream` shows this as the condition Valid.".to_owned(),
        screen: Screen::Stream,
        name: None,
    }
}

fn recovery_needed(needed: &RecoveryNeeded) -> Problem {
    Problem {
        level: if needed.is_stopped {
            Level::Error
        } else {
            Level::Warning
        },
        text: sentence(&needed.message),
        advice: "`kubectl describe datastream` shows this as the condition RecoveryNeeded."
            .to_owned(),
        screen: Screen::Stream,
        name: None,
    }
}

fn deleted_claims(message: &str) -> Problem {
    Problem {
        level: Level::Warning,
        text: sentence(message),
        advice: "Do not delete these pods, unless you want to give up their volumes. `kubectl describe shardpool` shows what \
            the moves wait for."
            .to_owned(),
        screen: Screen::Stream,
        name: None,
    }
}

fn lifecycle(status: StreamStatus) -> Option<Problem> {
    let (text, advice) = match status {
        StreamStatus::Active | StreamStatus::Updating => return None,
        StreamStatus::Creating => (
            "The shards are being created.",
            "This takes a few seconds. In a cluster, `kubectl describe datastream` shows what they wait for.",
        ),
        StreamStatus::Deleting => (
            "The stream is being deleted.",
            "Its records are no longer available.",
        ),
    };
    Some(Problem {
        level: Level::Warning,
        text: text.to_owned(),
        advice: advice.to_owned(),
        screen: Screen::Stream,
        name: None,
    })
}

fn pipe(pipe: &Pipe) -> Option<Problem> {
    let name = &pipe.pipe_name;
    let state = pipe.state.trim_end_matches(['.', ':', ' ']);
    let (text, advice) = if pipe.blocked.is_some() {
        (
            format!("Pipe {name} is blocked by a record that its target rejects."),
            "Correct the target or the function, or skip the record.",
        )
    } else if pipe.has_only_rejections && pipe.is_standby {
        (
            format!("Pipe {name}: {state}."),
            "`anabranch pipe dead` shows the records. Discard them, or replay them when the pipe is active here again.",
        )
    } else if pipe.has_only_rejections && pipe.dead_letters.is_some() {
        (
            format!("Pipe {name}: {state}."),
            "`anabranch pipe dead` shows the records. The warning ends when they are replayed or discarded.",
        )
    } else if pipe.has_only_rejections {
        (
            format!("Pipe {name}: {state}."),
            "The last error of the pipe has the reason. The warning ends 15 minutes after the last such record.",
        )
    } else if pipe.has_lost_worker {
        (
            format!("Pipe {name}: {state}."),
            "Start a worker, or check that the workers reach the server. `anabranch pipe delete` removes a pipe that is not needed.",
        )
    } else if pipe.mirror.as_ref().is_some_and(|it| it.needs_move) {
        (
            format!("Pipe {name}: {state}."),
            "The source has lost records, for example in a restore. Move the mirror to a time before that loss.",
        )
    } else if pipe.waiting_at.is_some() {
        (
            format!("Pipe {name}: {state}."),
            "The pipe resumes when the target takes the record. If only this record fails, skip it.",
        )
    } else {
        (
            format!("Pipe {name}: {state}."),
            "The pipe resumes by itself when the cause is gone.",
        )
    };
    (pipe.level > Level::Ok).then(|| Problem {
        level: pipe.level,
        text,
        advice: advice.to_owned(),
        screen: Screen::Pipes,
        name: Some(pipe.pipe_name.clone()),
    })
}

/// The problem of a stream at or near its write limit. The advice depends on hot keys and on the autoscaler.
fn write_load(facts: &Facts<'_>) -> Option<Problem> {
    let hottest = hottest_shard(facts.rates, facts.shards)?;
    let offered = facts.rates.incoming_records + facts.rates.throttled_records;
    let is_throttled = is_throttled(facts.rates);
    let throttled = format!(
        "{} of {} records per second are throttled.",
        whole(facts.rates.throttled_records),
        whole(offered)
    );
    let shard = &hottest.shard_id;
    let problem = |level, text: String, advice: &str, screen| {
        Some(Problem {
            level,
            text,
            advice: advice.to_owned(),
            screen,
            name: (screen == Screen::Shard).then(|| shard.clone()),
        })
    };
    // Bursts are throttled at an average load below the limit, so a key can fill a shard whose load is lower.
    let is_filled_by_key = facts
        .hot_key_share
        .is_some_and(|share| share * hottest.load.max(1.0) >= HIGH_LOAD);
    if is_filled_by_key || facts.scaling.is_some_and(|it| !it.hot_keys.is_empty()) {
        let text = if is_throttled {
            format!("One partition key fills {shard}: {throttled}")
        } else {
            format!("One partition key fills {shard}.")
        };
        let advice =
            "Splitting does not help. Spread the records of this key over several partition keys.";
        let level = if is_throttled {
            Level::Error
        } else {
            Level::Warning
        };
        return problem(level, text, advice, Screen::Shard);
    }
    let Some(scaling) = facts.scaling else {
        let advice = split_advice(facts.hot_key_share);
        return if is_throttled {
            let text = format!("{shard} has reached its write limit: {throttled}");
            problem(Level::Error, text, advice, Screen::Shard)
        } else if hottest.load >= HIGH_LOAD {
            let text = format!(
                "{shard} uses {:.0} % of its write limit.",
                hottest.load * 100.0
            );
            problem(Level::Warning, text, advice, Screen::Shard)
        } else {
            None
        };
    };
    if let Some(limit) = &scaling.limited {
        let needed = scaling.recommended_shards;
        let text = if needed as usize > facts.shards.len() {
            format!("The load requires {needed} shards, but a limit is reached.")
        } else {
            "The autoscaler has reached a limit.".to_owned()
        };
        let level = if is_throttled {
            Level::Error
        } else {
            Level::Warning
        };
        return problem(level, text, &sentence(limit), Screen::Autoscaler);
    }
    if !is_throttled {
        return None;
    }
    let waiting = scaling
        .waiting
        .as_ref()
        .map(|reason| format!("The autoscaler waits: {reason}."));
    let (level, advice) = if scaling.is_paused {
        let advice =
            "The autoscaler is paused. Remove the annotation anabranch.dev/autoscaling-paused.";
        (Level::Error, advice)
    } else if scaling.is_dry_run {
        let advice = "The autoscaler makes no changes, because autoscaling.dryRun is set.";
        (Level::Error, advice)
    } else if let Some(waiting) = &waiting {
        (Level::Warning, waiting.as_str())
    } else if scaling.max_shards > 0 && facts.shards.len() >= scaling.max_shards as usize {
        let advice = "The stream has maxShards shards. If the load lasts, increase it.";
        (Level::Warning, advice)
    } else {
        (
            Level::Warning,
            "The autoscaler adds shards if the load lasts.",
        )
    };
    let text = format!("The stream has reached its write limit: {throttled}");
    problem(level, text, advice, Screen::Autoscaler)
}

fn split_advice(hot_key_share: Option<f64>) -> &'static str {
    match hot_key_share {
        None => {
            "Split the shard, or turn on autoscaling. Neither helps if one partition key has the load, which is not known yet."
        }
        Some(DOMINANT_KEY_SHARE..) => {
            "One partition key has most of the load, and a split moves only the other keys. Spread its records over several \
             partition keys, or split the shard."
        }
        Some(_) => "Split the shard, or turn on autoscaling.",
    }
}

/// The problem of a consumer whose lag is at least `lag_max`.
fn behind(consumer: &Consumer, lag_max: Duration, retention: Duration) -> Option<Problem> {
    let lag = Duration::from_secs(consumer.lower_bound().seconds);
    if lag < lag_max {
        return None;
    }
    let name = &consumer.consumer_name;
    let left = retention.saturating_sub(lag);
    let (level, text) = if left < expiry_min(retention) {
        let left = duration(left);
        let text =
            format!("{name} loses records in {left}, because they expire before it reads them.");
        (Level::Error, text)
    } else {
        let behind = duration(lag);
        let at_least = if consumer.lag.is_some() {
            ""
        } else {
            "at least "
        };
        (
            Level::Warning,
            format!("{name} is {at_least}{behind} behind."),
        )
    };
    let has_worker = consumer.shards.iter().any(|shard| shard.owner.is_some());
    let advice = match consumer.kind {
        _ if consumer.role.is_some_and(SiteRole::is_standby) => sites::STANDBY_ADVICE,
        ConsumerKind::Application if !has_worker => "No worker has a lease: start one.",
        ConsumerKind::Application | ConsumerKind::FanOut => {
            "Check that its workers run, and read their logs. If they are too slow, add workers: more shards allow more."
        }
        ConsumerKind::Pipe => {
            "Its target is slower than the stream: allow larger batches or more parallelism."
        }
    };
    Some(Problem {
        level,
        text,
        advice: advice.to_owned(),
        screen: Screen::Consumers,
        name: Some(name.clone()),
    })
}

/// A duration in its largest unit, rounded down.
pub(crate) fn duration(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// A rate as text, with a decimal only if it is small.
fn whole(rate: f64) -> String {
    if rate < 10.0 {
        format!("{rate:.1}")
    } else {
        format!("{rate:.0}")
    }
}

/// Begins with a capital letter and ends with a full stop. Names of settings stay as they are.
pub(crate) fn sentence(text: &str) -> String {
    let text = text.trim_end_matches('.');
    let (first, rest) = text.split_at(text.chars().next().map_or(0, char::len_utf8));
    let is_setting = text
        .split([' ', '.', ':'])
        .next()
        .is_some_and(|word| word.chars().skip(1).any(char::is_uppercase));
    if is_setting {
        format!("{text}.")
    } else {
        format!("{}{rest}.", first.to_uppercase())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shapes::{ConsumerShard, Lag};

    fn shard(load: f64) -> ShardStatus {
        ShardStatus {
            shard_id: "shardId-000000000003".to_owned(),
            starting_hash_key: "0".to_owned(),
            ending_hash_key: "9".to_owned(),
            rates: Rates::default(),
            load,
            opened_at: None,
        }
    }

    fn facts(shards: &[ShardStatus], throttled_records: f64) -> Facts<'_> {
        Facts {
            status: StreamStatus::Active,
            rejection: None,
            recovery: None,
            deleted_claims: None,
            retention_hours: 24,
            rates: Rates {
                incoming_records: 900.0,
                throttled_records,
                ..Rates::default()
            },
            shards,
            hot_key_share: None,
            scaling: None,
            consumers: &[],
            pipes: &[],
        }
    }

    fn consumer(seconds: u64) -> Consumer {
        Consumer {
            consumer_name: "billing".to_owned(),
            kind: ConsumerKind::Application,
            stream_name: None,
            lag: Some(Lag {
                records: 7,
                seconds,
            }),
            shards: Vec::new(),
            batch_window_seconds: 0,
            role: None,
        }
    }

    #[test]
    fn a_stream_is_not_healthy_while_a_claim_of_its_pool_is_being_deleted() {
        let facts = Facts {
            deleted_claims: Some("claims are being deleted: data-p-0"),
            ..facts(&[], 0.0)
        };
        let health = health(&facts, &problems(&facts));
        assert_eq!(health.level, Level::Warning);
        assert!(health.text.contains("data-p-0"));
    }

    #[test]
    fn throttled_producers_get_the_advice_that_helps() {
        let scaling = ScalingReport::default();
        let limited = ScalingReport {
            recommended_shards: 9,
            limited: Some("maxShards is 8: increase it to allow more shards".to_owned()),
            ..scaling.clone()
        };
        let paused = ScalingReport {
            is_paused: true,
            ..scaling.clone()
        };
        let hot = ScalingReport {
            hot_keys: vec!["the partition key …".to_owned()],
            ..scaling.clone()
        };
        let shards = [shard(1.1)];
        for (scaling, level, advice) in [
            (None, Level::Error, "Split the shard"),
            (Some(&scaling), Level::Warning, "The autoscaler adds shards"),
            (Some(&limited), Level::Error, "maxShards is 8: increase it"),
            (Some(&paused), Level::Error, "The autoscaler is paused."),
            (Some(&hot), Level::Error, "Splitting does not help."),
        ] {
            let facts = Facts {
                scaling,
                ..facts(&shards, 100.0)
            };
            let problems = problems(&facts);
            assert_eq!(problems[0].level, level, "{problems:?}");
            assert!(problems[0].advice.starts_with(advice), "{problems:?}");
        }
    }

    #[test]
    fn a_full_shard_is_a_problem_before_it_refuses_records() {
        assert!(problems(&facts(&[shard(0.8)], 0.0)).is_empty());
        let full = [shard(0.95)];
        let problems = problems(&facts(&full, 1.0));
        assert_eq!(
            problems[0].text,
            "shardId-000000000003 uses 95 % of its write limit."
        );
    }

    #[test]
    fn a_consumer_is_worse_if_its_records_expire_soon() {
        for (seconds, expected) in [
            (60, None),
            (3_000, Some((Level::Warning, "billing is 50 min behind."))),
            (
                21 * 3_600,
                Some((
                    Level::Error,
                    "billing loses records in 3 h, because they expire before it reads them.",
                )),
            ),
        ] {
            let consumers = [consumer(seconds)];
            let facts = Facts {
                consumers: &consumers,
                ..facts(&[], 0.0)
            };
            let problems = problems(&facts);
            let worst = problems.first().map(|it| (it.level, it.text.as_str()));
            assert_eq!(worst, expected);
        }
    }

    #[test]
    fn a_pipe_is_behind_after_its_batch_window_also_if_it_discards_records() {
        let running = serde_json::json!({
            "PipeName": "billing", "StreamName": "s", "Target": "s3", "Level": "Ok", "State": "running", "IsPaused": false
        });
        let waiting = Pipe {
            batch_window: Duration::from_mins(15),
            ..serde_json::from_value(running).expect("a pipe")
        };
        let discarding = Pipe {
            level: Level::Warning,
            has_only_rejections: true,
            ..waiting.clone()
        };
        for (pipe, seconds, is_behind) in [
            (&waiting, 910, false),
            (&waiting, 1_200, true),
            (&discarding, 1_200, true),
        ] {
            let consumers = [Consumer {
                kind: ConsumerKind::Pipe,
                ..consumer(seconds)
            }];
            let facts = Facts {
                consumers: &consumers,
                pipes: std::slice::from_ref(pipe),
                ..facts(&[], 0.0)
            };
            let problems = problems(&facts);
            let has_lag = problems.iter().any(|it| it.screen == Screen::Consumers);
            assert_eq!(has_lag, is_behind, "{problems:?}");
        }
    }

    #[test]
    fn a_stream_without_problems_says_so() {
        let consumers = [consumer(40)];
        let with_consumers = Facts {
            consumers: &consumers,
            ..facts(&[], 0.0)
        };
        assert_eq!(
            health(&with_consumers, &[]).text,
            "Healthy. The slowest consumer is 40 s behind."
        );
        assert_eq!(health(&facts(&[], 0.0), &[]).text, "Healthy.");
    }

    #[test]
    fn a_split_is_advised_only_if_it_helps() {
        let scaling = ScalingReport::default();
        for (load, share, scaling, advice) in [
            (3.0, 1.0, None, "Splitting does not help."),
            (0.4, 1.0, None, "Splitting does not help."),
            (3.0, 0.4, None, "Splitting does not help."),
            (3.0, 1.0, Some(&scaling), "Splitting does not help."),
            (1.2, 0.6, None, "One partition key has most of the load"),
            (3.0, 0.1, None, "Split the shard, or turn on autoscaling."),
        ] {
            let shards = [shard(load)];
            let facts = Facts {
                hot_key_share: Some(share),
                scaling,
                ..facts(&shards, 100.0)
            };
            let problems = problems(&facts);
            assert!(
                problems[0].advice.starts_with(advice),
                "{load} {share} {problems:?}"
            );
        }
    }

    #[test]
    fn the_shard_that_throttles_is_named() {
        let mut bursting = shard(0.3);
        bursting.shard_id = "shardId-000000000004".to_owned();
        bursting.rates.throttled_records = 100.0;
        let shards = [bursting, shard(0.8)];
        let problems = problems(&facts(&shards, 100.0));
        assert_eq!(problems[0].name.as_deref(), Some("shardId-000000000004"));
    }

    #[test]
    fn no_consumer_is_behind_only_if_no_record_waits() {
        let shard = |lag| ConsumerShard {
            shard_id: String::new(),
            owner: None,
            renewal: None,
            lag,
        };
        let partly_known = |records, seconds| Consumer {
            lag: None,
            shards: vec![shard(Some(Lag { records, seconds })), shard(None)],
            ..consumer(0)
        };
        let current = Consumer {
            lag: Some(Lag::default()),
            ..consumer(0)
        };
        for (other, expected) in [
            (current.clone(), "Healthy. No consumer is behind."),
            (
                consumer(0),
                "Healthy. The slowest consumer is 7 records behind.",
            ),
            (partly_known(0, 0), "The lag of billing is unknown."),
            (partly_known(7, 3_000), "billing is at least 50 min behind."),
        ] {
            let consumers = [current.clone(), other];
            let facts = Facts {
                consumers: &consumers,
                ..facts(&[], 0.0)
            };
            assert_eq!(health(&facts, &problems(&facts)).text, expected);
        }
    }
}
