//! `anabranch status`: what the streams do and what is wrong, on one screen.

mod pods;
mod queues;

use std::io::{IsTerminal as _, Write as _};
use std::time::Duration;

use anabranch_client::command::{
    ClientArgs, Destination, Failure, Outcome, Output, OutputArgs, group_digits, print_line,
};
use anabranch_client::{Kinesis, Operation, rfc3339};
use anabranch_status::shapes::{
    Autoscaling, Backup, Consumer, ConsumerKind, Lag, Level, Pipe, PodList, Problem, Rates,
    ScheduledWindow, ShardStatus, StreamDetails, StreamList, StreamStatus,
};
use anabranch_wire::Timestamp;
use clap::Args;
use serde_json::json;

use crate::pipe::wait::target_differences;
use crate::table::{
    LagCells, counted, level_prefix, pipe_rate, pipe_table, state_with_lag, table, table_with_roles,
};

/// Show what the streams do, and what is wrong
///
/// The worst comes first, with the advice that helps. The console shows the same.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct StatusArgs {
    /// Show this stream, with its shards, consumers, queues and pipes
    stream: Option<String>,

    /// Show the shard pods of a cluster, with their disks and replicas
    #[arg(long, conflicts_with = "stream")]
    pods: bool,

    /// Show the status again every two seconds, until ^C
    #[arg(long, short)]
    watch: bool,

    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const EXAMPLES: &str = "\
Examples:
  anabranch status                 all streams, the worst first
  anabranch status orders          one stream, with its consumers and pipes
  anabranch status orders --watch
  anabranch status --pods          shard pods, disks and replicas";

const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// The most streams on one screen.
const STREAMS_MAX: usize = 40;
/// Clears the screen of a terminal.
const CLEAR: &str = "\x1b[2J\x1b[H";

pub async fn run(args: StatusArgs) -> Result<Outcome, Failure> {
    let kinesis = args.client.connect()?;
    if !args.watch {
        print_line(&status(&kinesis, &args).await?)?;
        return Ok(Outcome::Done);
    }
    loop {
        let text = status(&kinesis, &args).await?;
        if std::io::stdout().is_terminal() {
            write!(std::io::stdout(), "{CLEAR}")?;
        }
        print_line(&text)?;
        tokio::select! {
            result = tokio::signal::ctrl_c() => {
                result?;
                return Ok(Outcome::Interrupted);
            }
            () = tokio::time::sleep(WATCH_INTERVAL) => {}
        }
    }
}

/// Fetches the status that `args` ask for, and formats it.
async fn status(kinesis: &Kinesis, args: &StatusArgs) -> Result<String, Failure> {
    let as_json = args.output.output == Output::Json;
    if args.pods {
        let list: PodList = kinesis.call(Operation::LIST_POD_STATUS, &json!({})).await?;
        return Ok(if as_json {
            format!("{:#}", json!(list))
        } else {
            pods::describe(&list)
        });
    }
    let Some(stream) = &args.stream else {
        let list: StreamList = kinesis
            .call(Operation::LIST_STREAM_STATUS, &json!({}))
            .await?;
        return Ok(if as_json {
            format!("{:#}", json!(list))
        } else {
            let queues = queues::overview(&list.streams);
            let unhealthy = Some(list.unhealthy_pipes).filter(|it| !it.is_empty());
            let parts = [
                Some(overview(list.streams)),
                queues,
                unhealthy.map(pipe_table),
                without_stream(&list.applications_without_stream),
                list.backup.map(backup),
            ];
            parts.into_iter().flatten().collect::<Vec<_>>().join("\n\n")
        });
    };
    let input = json!({ "StreamName": stream });
    let details: StreamDetails = kinesis
        .call(Operation::DESCRIBE_STREAM_STATUS, &input)
        .await?;
    Ok(if as_json {
        format!("{:#}", json!(details))
    } else {
        describe(&details)
    })
}

fn without_stream(applications: &[String]) -> Option<String> {
    (!applications.is_empty()).then(|| {
        format!(
            "warning: these applications have leases that fit no stream: {}. If a stream was created again, stop its application, and run `anabranch consumers reset APPLICATION --stream STREAM --to trim-horizon`.",
            applications.join(", ")
        )
    })
}

/// All streams, the worst first, then those with the most traffic.
fn overview(mut streams: Vec<StreamStatus>) -> String {
    if streams.is_empty() {
        return "no streams that this key may see; `anabranch streams create NAME` creates one"
            .to_owned();
    }
    streams.sort_by(|one, other| {
        let traffic =
            |stream: &StreamStatus| stream.rates.incoming_bytes + stream.rates.outgoing_bytes;
        // At the same level, a stream's own problem comes before a problem that all streams share.
        let rank = |stream: &StreamStatus| (stream.health.level, !stream.health.is_shared);
        let by_level = rank(other).cmp(&rank(one));
        by_level.then_with(|| traffic(other).total_cmp(&traffic(one)))
    });
    let left_out = streams.len().saturating_sub(STREAMS_MAX);
    let header = ["STREAM", "SHARDS", "REPLICAS", "IN", "OUT", "LAG", "HEALTH"];
    let rows = streams.iter().take(STREAMS_MAX).map(|stream| {
        let worst = stream.worst_consumer.as_ref();
        vec![
            stream.stream_name.clone(),
            stream.open_shards.to_string(),
            stream.replicas.map_or("-".to_owned(), |it| it.to_string()),
            bytes_per_second(stream.rates.incoming_bytes),
            bytes_per_second(stream.rates.outgoing_bytes),
            match worst {
                Some(worst) => seconds(worst.lag),
                None if stream.has_unknown_lag => "unknown".to_owned(),
                None => "-".to_owned(),
            },
            format!(
                "{}{}",
                level_prefix(stream.health.level),
                stream.health.text
            ),
        ]
    });
    let text = table(&header, rows);
    if left_out == 0 {
        return text;
    }
    let left_out = group_digits(left_out as u64);
    format!("{text}\n… and {left_out} more; `--output json` shows all")
}

fn backup(backup: Backup) -> String {
    let ago = |seconds: Option<u64>| {
        seconds.map_or("unknown".to_owned(), |seconds| {
            format!("{} s ago", group_digits(seconds))
        })
    };
    let point_age = ago(backup.age_seconds);
    let check_age = ago(backup.check_age_seconds);
    let age = format!("{point_age}. Last check of object names and sizes: {check_age}");
    match backup.error {
        Some(error) => format!(
            "warning: Newest restore point: {age}. {}",
            Destination::Terminal.field(&error)
        ),
        None => format!("Newest restore point: {age}"),
    }
}

/// The status of one stream.
fn describe(details: &StreamDetails) -> String {
    let stream = &details.stream;
    // Partition keys and errors must not pass for lines of the status, in a file either.
    let stdout = Destination::Terminal;
    let Rates {
        incoming_bytes,
        incoming_records,
        outgoing_bytes,
        ..
    } = stream.rates;
    let replicas = stream.replicas.map_or(String::new(), |count| {
        format!(" with {}", counted(count.into(), "replica"))
    });
    let mut parts = vec![format!(
        "{}: {}{}\n{}{replicas}, {} in ({incoming_records:.0} records/s), {} out",
        stream.stream_name,
        level_prefix(stream.health.level),
        stdout.field(&stream.health.text),
        counted(stream.open_shards.into(), "shard"),
        bytes_per_second(incoming_bytes),
        bytes_per_second(outgoing_bytes),
    )];

    let problems: Vec<String> = details
        .problems
        .iter()
        .map(|problem| {
            let advice = stdout.field(&problem.advice);
            // The heading has the text of the worst problem.
            if problem.text == stream.health.text {
                return advice.to_string();
            }
            let level = level_prefix(problem.level);
            format!("{level}{}\n  {advice}", stdout.field(&problem.text))
        })
        .collect();
    if !problems.is_empty() {
        parts.push(problems.join("\n"));
    }
    if let Some(autoscaling) = &details.autoscaling {
        parts.push(autoscaler(autoscaling, stdout));
    }
    if let Some(hottest) = &details.hottest_keys
        && let Some(key) = hottest.keys.first()
    {
        let name = stdout.field(key.partition_key.as_ref().unwrap_or(&key.hash_key));
        let percent = key.share * 100.0;
        parts.push(format!(
            "Hottest key: {name}, {percent:.0} % of the load of {}",
            hottest.shard_id
        ));
    }
    parts.push(shards(&details.shards));
    if !details.consumers.is_empty() {
        parts.push(consumers(&details.consumers));
    }
    parts.extend(queues::describe(stream));
    if !details.pipes.is_empty() {
        parts.push(pipes(&details.pipes, &details.problems));
    }
    parts.join("\n\n")
}

fn autoscaler(autoscaling: &Autoscaling, stdout: Destination) -> String {
    let time = |millis: u64| rfc3339(Timestamp(i64::try_from(millis).unwrap_or(i64::MAX)));
    let window = |window: &ScheduledWindow| {
        let start = time(window.start);
        let end = time(window.end);
        format!(
            "{}, at least {} shards from {start} to {end}",
            window.name, window.min_shards
        )
    };
    let facts = [
        ("Waits", autoscaling.waiting.clone()),
        (
            "Active window",
            autoscaling.active_window.as_ref().map(window),
        ),
        ("Next window", autoscaling.next_window.as_ref().map(window)),
        ("Schedule", autoscaling.invalid_windows.clone()),
        ("Last decision", autoscaling.last_decision.clone()),
        ("Next merge", autoscaling.next_merge_at.map(time)),
    ];
    let mut lines = vec![format!(
        "Autoscaler: {} to {} shards, {} recommended.",
        autoscaling.min_shards, autoscaling.max_shards, autoscaling.recommended_shards
    )];
    for (title, text) in facts {
        lines.extend(text.map(|text| format!("  {title}: {}", stdout.field(&text))));
    }
    lines.join("\n")
}

fn shards(shards: &[ShardStatus]) -> String {
    let mut shards: Vec<_> = shards.iter().collect();
    shards.sort_by(|one, other| other.load.total_cmp(&one.load));
    let rows = shards.into_iter().map(|shard| {
        vec![
            shard.shard_id.clone(),
            format!("{:.0} %", shard.load * 100.0),
            bytes_per_second(shard.rates.incoming_bytes),
            bytes_per_second(shard.rates.outgoing_bytes),
            format!("{:.0}/s", shard.rates.throttled_records),
        ]
    });
    table(&["SHARD", "LOAD", "IN", "OUT", "THROTTLED"], rows)
}

fn consumers(consumers: &[Consumer]) -> String {
    let rows = consumers.iter().map(|consumer| {
        let LagCells { behind, records } = LagCells::of_consumer(consumer);
        let unfinished = consumer.shards.len();
        let owned = consumer.shards.iter().filter(|shard| shard.owner.is_some());
        let workers = match consumer.kind {
            // Subscriptions have no leases that would name their workers.
            ConsumerKind::FanOut => "-".to_owned(),
            _ => format!("{} of {unfinished}", owned.count()),
        };
        let cells = vec![consumer.consumer_name.clone(), behind, records, workers];
        (cells, consumer.role)
    });
    table_with_roles(
        &["CONSUMER", "BEHIND", "RECORDS", "SHARDS WITH A WORKER"],
        rows,
    )
}

fn pipes(pipes: &[Pipe], problems: &[Problem]) -> String {
    let rows = pipes.iter().map(|pipe| {
        let is_shown = problems.iter().any(|problem| {
            problem.name.as_ref() == Some(&pipe.pipe_name)
                && problem
                    .text
                    .contains(pipe.state.trim_end_matches(['.', ':', ' ']))
        });
        let state = if is_shown && pipe.level == Level::Error {
            "see above"
        } else {
            &pipe.state
        };
        vec![
            pipe.pipe_name.clone(),
            match &pipe.target_detail {
                Some(detail) => format!("{} ({detail})", pipe.target),
                None => pipe.target.clone(),
            },
            pipe_rate(pipe),
            format!(
                "{}{}",
                level_prefix(pipe.level),
                state_with_lag(pipe, state)
            ),
        ]
    });
    let notes = pipes.iter().flat_map(|pipe| {
        // The state of a blocked pipe already shows the error, so no note repeats it.
        let is_new = |error: &&String| {
            let text = error.split_once(": ").map_or("", |(_time, text)| text);
            pipe.level == Level::Ok || !pipe.state.contains(text)
        };
        let error = pipe
            .last_error
            .as_ref()
            .filter(is_new)
            .map(|error| format!("last error at {error}"));
        let waiting_at = pipe.waiting_at.as_ref().map(|record| {
            format!(
                "waits at record {} of {}",
                record.sequence_number, record.shard_id
            )
        });
        let notes = mirror_source(pipe)
            .into_iter()
            .chain(target_differences(pipe).map(str::to_owned))
            .chain(source_positions(pipe))
            .chain(pipe_totals(pipe))
            .chain(waiting_at)
            .chain(error)
            .chain(pipe.unmapped.clone());
        notes.map(|note| format!("{}: {}", pipe.pipe_name, Destination::Terminal.field(&note)))
    });
    let mut lines = vec![table(&["PIPE", "TO", "RATE", "STATE"], rows)];
    lines.extend(notes);
    lines.join("\n")
}

/// What a mirror copies, and what its copy lacks.
fn mirror_source(pipe: &Pipe) -> Option<String> {
    let mirror = pipe.mirror.as_ref()?;
    let time = |millis| rfc3339(Timestamp(millis));
    let since = mirror.copied_since.filter(|since| *since > 0);
    let parts = [
        Some(format!("mirror of {}", mirror.source)),
        since.map(|since| format!("complete from {}", time(since))),
        mirror
            .lost_at
            .map(|at| format!("found at {} that records may be lost", time(at))),
    ];
    Some(parts.into_iter().flatten().collect::<Vec<_>>().join(", "))
}

/// What a failover would know about the consumers of a mirror's source.
fn source_positions(pipe: &Pipe) -> Option<String> {
    let mirror = pipe.mirror.as_ref()?;
    let Some(positions) = &mirror.positions else {
        let note = "no positions of consumers yet: the key for the source needs kinesis:ListStreamConsumers";
        return mirror.can_carry_positions.then(|| note.to_owned());
    };
    let consumers = positions.consumers.iter();
    let names: Vec<_> = consumers
        .map(|it| format!("{} {}", it.kind, it.name))
        .collect();
    let age = group_digits(positions.age_seconds);
    Some(if names.is_empty() {
        format!("the source had no consumers {age} s ago")
    } else {
        format!("positions from {age} s ago of {}", names.join(", "))
    })
}

/// What has become of the records of a pipe.
fn pipe_totals(pipe: &Pipe) -> Option<String> {
    let counts = pipe.counts?;
    let delivered = group_digits(counts.delivered);
    let filtered = group_digits(counts.filtered);
    let dead_lettered = group_digits(counts.dead_lettered);
    let discarded = group_digits(counts.discarded);
    let expired = match counts.expired {
        0 => String::new(),
        count => format!(", {} expired", group_digits(count)),
    };
    let waiting = match pipe.dead_letters.as_ref().and_then(|it| it.count) {
        None | Some(0) => String::new(),
        Some(1) => "; 1 dead letter waits".to_owned(),
        Some(count) => format!("; {} dead letters wait", group_digits(count)),
    };
    Some(format!(
        "{delivered} delivered, {filtered} filtered, {dead_lettered} dead-lettered, {discarded} discarded{expired}{waiting}"
    ))
}

fn seconds(lag: Lag) -> String {
    format!("{} s", group_digits(lag.seconds))
}

fn bytes_per_second(bytes: f64) -> String {
    match bytes {
        ..1.0 => "-".to_owned(),
        1.0..1024.0 => format!("{bytes:.0} B/s"),
        1024.0..1_048_576.0 => format!("{:.0} KiB/s", bytes / 1024.0),
        _ => format!("{:.1} MiB/s", bytes / 1_048_576.0),
    }
}

#[cfg(test)]
mod tests {
    use anabranch_status::shapes::Health;

    use super::*;

    #[test]
    fn only_consumers_with_leases_have_a_count_of_workers() {
        for (kind, cell) in [
            (ConsumerKind::Application, " 0 of 1"),
            (ConsumerKind::FanOut, " -"),
        ] {
            let consumer = json!({"ConsumerName": "billing", "Kind": kind, "Shards": [{"ShardId": "shardId-000000000000"}]});
            let table = consumers(&[serde_json::from_value(consumer).expect("a consumer")]);
            assert!(table.trim_end().ends_with(cell), "{table}");
        }
    }

    #[test]
    fn the_worst_stream_comes_first() {
        let stream = |name: &str, level, incoming_bytes| StreamStatus {
            stream_name: name.to_owned(),
            status: "ACTIVE".to_owned(),
            mode: "PROVISIONED".to_owned(),
            open_shards: 2,
            replicas: Some(3),
            rates: Rates {
                incoming_bytes,
                ..Rates::default()
            },
            curve: None,
            worst_consumer: None,
            has_unknown_lag: false,
            queues: Vec::new(),
            size: None,
            health: Health {
                is_shared: false,
                level,
                text: "Text.".to_owned(),
            },
        };
        let text = overview(vec![
            stream("a", Level::Ok, 10.0),
            stream("b", Level::Ok, 3_000_000.0),
            stream("c", Level::Error, 0.0),
        ]);
        assert_eq!(
            text,
            "STREAM  SHARDS  REPLICAS  IN         OUT  LAG  HEALTH\n\
             c       2       3         -          -    -    ERROR: Text.\n\
             b       2       3         2.9 MiB/s  -    -    Text.\n\
             a       2       3         10 B/s     -    -    Text."
        );
        let mut without_tables = stream("a", Level::Error, 10.0);
        without_tables.health.is_shared = true;
        let text = overview(vec![without_tables, stream("down", Level::Error, 0.0)]);
        assert!(text.contains("HEALTH\ndown"), "{text}");
        let many = vec![stream("a", Level::Ok, 0.0); 1_041];
        assert!(overview(many).ends_with("\n… and 1,001 more; `--output json` shows all"));
    }
}
