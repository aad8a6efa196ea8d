//! Decides what is wrong with a stream, and says what to do. Pure.

use std::time::Duration;

use anabranch_catalog::autoscaler::ScalingReport;
use anabranch_domain::catalog::StreamStatus;

use crate::shapes::{
    Consumer, ConsumerKind, Health, Level, Pipe, Problem, Rates, Screen, ShardStatus,
};

/// A smaller share of refused records is normal: producers send them again.
const THROTTLED_SHARE_MIN: f64 = 0.01;
/// The load at which a shard without autoscaling needs attention.
const HIGH_LOAD: f64 = 0.9;
/// As in the alert `AnabranchConsumerLag`.
const LAG_MAX: Duration = Duration::from_mins(5);
/// As in the alert `AnabranchRecordsExpire`.
const EXPIRY_MIN: Duration = Duration::from_hours(4);

/// What is known about a stream.
pub(crate) struct Facts<'a> {
    pub(crate) status: StreamStatus,
    pub(crate) retention_hours: u32,
    pub(crate) rates: Rates,
    pub(crate) shards: &'a [ShardStatus],
    pub(crate) scaling: Option<&'a ScalingReport>,
    pub(crate) consumers: &'a [Consumer],
    pub(crate) pipes: &'a [Pipe],
}

/// All problems, the worst first.
pub(crate) fn problems(facts: &Facts<'_>) -> Vec<Problem> {
    let mut problems: Vec<Problem> = lifecycle(facts.status).into_iter().collect();
    problems.extend(facts.pipes.iter().filter_map(pipe));
    problems.extend(write_load(facts));
    let retention = Duration::from_secs(u64::from(facts.retention_hours) * 3_600);
    let consumers = facts.consumers.iter();
    // The problem of a pipe says more than its lag.
    let consumers = consumers.filter(|consumer| {
        let is_explained = |pipe: &Pipe| {
            pipe.pipe_name == consumer.consumer_name && (pipe.level > Level::Ok || pipe.is_paused)
        };
        consumer.kind != ConsumerKind::Pipe || !facts.pipes.iter().any(is_explained)
    });
    problems.extend(consumers.filter_map(|it| behind(it, retention)));
    problems.sort_by_key(|problem| std::cmp::Reverse(problem.level));
    problems
}

/// The worst problem, or that there is none.
pub(crate) fn health(facts: &Facts<'_>, problems: &[Problem]) -> Health {
    if let Some(worst) = problems.first() {
        return Health {
            level: worst.level,
            text: worst.text.clone(),
        };
    }
    let slowest = facts.consumers.iter().filter_map(|it| it.lag);
    let slowest = slowest.map(|lag| lag.seconds).max();
    let text = match slowest {
        Some(seconds) if seconds >= 10 => {
            let behind = duration(Duration::from_secs(seconds));
            format!("Healthy. The slowest consumer is {behind} behind.")
        }
        Some(_) => "Healthy. No consumer is behind.".to_owned(),
        None if facts.rates.incoming_records > 0.0 => "Healthy.".to_owned(),
        None => "Idle.".to_owned(),
    };
    Health {
        level: Level::Ok,
        text,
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
    let (text, advice) = if pipe.blocked.is_some() {
        (
            format!("Pipe {name} is blocked by a record that its target rejects."),
            "Correct the target or the function, or skip the record.",
        )
    } else {
        (
            format!("Pipe {name}: {}.", pipe.state),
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

fn write_load(facts: &Facts<'_>) -> Option<Problem> {
    let hottest = facts.shards.iter();
    let hottest = hottest.max_by(|one, other| one.load.total_cmp(&other.load))?;
    let offered = facts.rates.incoming_records + facts.rates.throttled_records;
    let is_throttled = facts.rates.throttled_records > offered * THROTTLED_SHARE_MIN;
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
    let Some(scaling) = facts.scaling else {
        let advice = "Split the shard, or turn on autoscaling.";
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
    if !scaling.hot_keys.is_empty() {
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
    if let Some(limit) = &scaling.limited {
        let needed = scaling.recommended_shards;
        let text = format!("The load requires {needed} shards, but a limit is reached.");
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
    let (level, advice) = if scaling.is_paused {
        let advice =
            "The autoscaler is paused. Remove the annotation anabranch.dev/autoscaling-paused.";
        (Level::Error, advice)
    } else if scaling.is_dry_run {
        let advice = "The autoscaler makes no changes, because autoscaling.dryRun is set.";
        (Level::Error, advice)
    } else {
        (Level::Warning, "The autoscaler adds shards within seconds.")
    };
    let text = format!("The stream has reached its write limit: {throttled}");
    problem(level, text, advice, Screen::Autoscaler)
}

fn behind(consumer: &Consumer, retention: Duration) -> Option<Problem> {
    let lag = Duration::from_secs(consumer.lag?.seconds);
    if lag < LAG_MAX {
        return None;
    }
    let name = &consumer.consumer_name;
    let left = retention.saturating_sub(lag);
    let (level, text) = if left < EXPIRY_MIN {
        let left = duration(left);
        let text =
            format!("{name} loses records in {left}, because they expire before it reads them.");
        (Level::Error, text)
    } else {
        let behind = duration(lag);
        (Level::Warning, format!("{name} is {behind} behind."))
    };
    let has_worker = consumer.shards.iter().any(|shard| shard.owner.is_some());
    let advice = match consumer.kind {
        ConsumerKind::Application if !has_worker => "No worker has a lease: start one.",
        ConsumerKind::Application | ConsumerKind::FanOut => {
            "Check its log, and add workers. More shards allow more workers."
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
fn duration(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

fn whole(rate: f64) -> String {
    if rate < 10.0 {
        format!("{rate:.1}")
    } else {
        format!("{rate:.0}")
    }
}

/// Begins with a capital letter and ends with a full stop. Names of settings stay as they are.
fn sentence(text: &str) -> String {
    let text = text.trim_end_matches('.');
    let (first, rest) = text.split_at(text.chars().next().map_or(0, char::len_utf8));
    let is_setting = (text.split([' ', '.', ':']).next())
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
    use crate::shapes::Lag;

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
            retention_hours: 24,
            rates: Rates {
                incoming_records: 900.0,
                throttled_records,
                ..Rates::default()
            },
            shards,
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
        }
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
}
