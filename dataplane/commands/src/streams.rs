//! `anabranch streams`: lists, creates, describes and deletes streams.

use std::time::{Duration, Instant};

use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, align_columns, parse_duration, print_json,
    print_line,
};
use anabranch_client::{STATUS_POLL_INTERVAL, rfc3339, stream_summary, wait_until_active};
use anabranch_wire::Action;
use anabranch_wire::shapes::{
    CreateStreamInput, DeleteStreamInput, ListStreamsInput, ListStreamsOutput,
    StreamDescriptionSummary, StreamModeDetails, StreamSummary,
};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::table::table;

/// List, create, describe and delete streams
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub struct StreamsArgs {
    #[command(subcommand)]
    command: Option<StreamsCommand>,
    #[command(flatten)]
    common: CommonArgs,
}

const EXAMPLES: &str = "\
Examples:
  anabranch streams                          list all streams
  anabranch streams create orders --shards 4
  anabranch streams create clicks --on-demand
  anabranch streams describe orders --output json
  anabranch streams delete orders";

#[derive(Debug, Args)]
struct CommonArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Subcommand)]
enum StreamsCommand {
    /// List all streams (the default)
    List {
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Create a stream and wait until it is ACTIVE
    Create {
        /// Name of the stream: at most 128 letters, digits, `_`, `.` and `-`
        name: String,
        /// Initial number of open shards
        #[arg(
            long,
            value_name = "COUNT",
            conflicts_with = "on_demand",
            default_value_t = 1
        )]
        shards: i32,
        /// Create an on-demand stream: the service adapts the number of shards to the load
        #[arg(long)]
        on_demand: bool,
        /// Maximum record size in KiB, 1024 to 10240
        #[arg(long, value_name = "KIB")]
        max_record_kib: Option<i32>,
        /// Do not wait until the stream is ACTIVE
        #[arg(long)]
        no_wait: bool,
        /// Maximum time to wait
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration)]
        wait: Duration,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Show the details of a stream
    Describe {
        /// Name of the stream
        name: String,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Delete a stream with all its records and wait for completion
    Delete {
        /// Name of the stream
        name: String,
        /// Delete the stream even if it has registered consumers
        #[arg(long)]
        with_consumers: bool,
        /// Do not wait for completion
        #[arg(long)]
        no_wait: bool,
        /// Maximum time to wait
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration)]
        wait: Duration,
        #[command(flatten)]
        common: CommonArgs,
    },
}

pub async fn run(args: StreamsArgs) -> Result<Outcome, Failure> {
    match args.command {
        None => list(&args.common).await?,
        Some(StreamsCommand::List { common }) => list(&common).await?,
        Some(StreamsCommand::Describe { name, common }) => describe(&name, &common).await?,
        Some(StreamsCommand::Create {
            name,
            shards,
            on_demand,
            max_record_kib,
            no_wait,
            wait,
            common,
        }) => {
            let input = CreateStreamInput {
                stream_name: name,
                shard_count: (!on_demand).then_some(shards),
                // Omitted for provisioned streams, the default, because older servers refuse this member.
                stream_mode_details: on_demand.then(|| StreamModeDetails {
                    stream_mode: "ON_DEMAND".to_owned(),
                }),
                max_record_size_in_kib: max_record_kib,
                ..CreateStreamInput::default()
            };
            create(&input, (!no_wait).then_some(wait), &common).await?;
        }
        Some(StreamsCommand::Delete {
            name,
            with_consumers,
            no_wait,
            wait,
            common,
        }) => {
            let input = DeleteStreamInput {
                stream_name: Some(name.clone()),
                enforce_consumer_deletion: with_consumers.then_some(true),
                ..DeleteStreamInput::default()
            };
            delete(&name, &input, (!no_wait).then_some(wait), &common).await?;
        }
    }
    Ok(Outcome::Done)
}

async fn list(common: &CommonArgs) -> Result<(), Failure> {
    let kinesis = common.client.connect()?;
    let mut streams = Vec::new();
    let mut input = ListStreamsInput {
        limit: Some(100),
        ..ListStreamsInput::default()
    };
    loop {
        let page: ListStreamsOutput = kinesis.call(Action::ListStreams, &input).await?;
        let last = page.stream_names.last().cloned();
        // Older servers return only names.
        streams.extend(
            page.stream_summaries
                .unwrap_or_else(|| page.stream_names.iter().map(|name| named(name)).collect()),
        );
        match last {
            Some(last) if page.has_more_streams => input.exclusive_start_stream_name = Some(last),
            _ => break,
        }
    }
    match common.output.output {
        Output::Json => print_json(&Value::Array(streams.iter().map(as_json).collect()))?,
        Output::Text if streams.is_empty() => {
            common
                .output
                .print_status("no streams; `anabranch streams create NAME` creates one");
        }
        Output::Text => {
            let header = ["NAME", "STATUS", "MODE", "CREATED"];
            print_line(&table(&header, streams.iter().map(row)))?;
        }
    }
    Ok(())
}

/// The summary of a stream of which only the name is known.
fn named(name: &str) -> StreamSummary {
    StreamSummary {
        stream_name: name.to_owned(),
        ..StreamSummary::default()
    }
}

fn row(stream: &StreamSummary) -> Vec<String> {
    vec![
        stream.stream_name.clone(),
        stream.stream_status.to_lowercase(),
        mode(stream.stream_mode_details.as_ref()).to_lowercase(),
        stream
            .stream_creation_timestamp
            .map(rfc3339)
            .unwrap_or_default(),
    ]
}

fn as_json(stream: &StreamSummary) -> Value {
    json!({
        "name": stream.stream_name,
        "arn": stream.stream_arn,
        "status": stream.stream_status,
        "mode": mode(stream.stream_mode_details.as_ref()),
        "created": stream.stream_creation_timestamp.map(rfc3339),
    })
}

fn mode(details: Option<&StreamModeDetails>) -> &str {
    details.map_or("", |details| details.stream_mode.as_str())
}

async fn create(
    input: &CreateStreamInput,
    wait: Option<Duration>,
    common: &CommonArgs,
) -> Result<(), Failure> {
    let kinesis = common.client.connect()?;
    kinesis
        .call_without_output(Action::CreateStream, input)
        .await?;
    match wait {
        None => common
            .output
            .print_status(&format!("{} is being created", input.stream_name)),
        Some(wait) => {
            let stream = wait_until_active(&kinesis, &input.stream_name, wait).await?;
            show(&stream, common)?;
        }
    }
    Ok(())
}

async fn describe(name: &str, common: &CommonArgs) -> Result<(), Failure> {
    let kinesis = common.client.connect()?;
    show(&stream_summary(&kinesis, name).await?, common)
}

async fn delete(
    name: &str,
    input: &DeleteStreamInput,
    wait: Option<Duration>,
    common: &CommonArgs,
) -> Result<(), Failure> {
    let kinesis = common.client.connect()?;
    kinesis
        .call_without_output(Action::DeleteStream, input)
        .await?;
    if let Some(wait) = wait {
        let started = Instant::now();
        loop {
            match stream_summary(&kinesis, name).await {
                Err(error) if error.kind() == Some("ResourceNotFoundException") => break,
                Err(error) => return Err(error.into()),
                Ok(_) if started.elapsed() > wait => {
                    return Err(Failure::Other(anyhow::anyhow!(
                        "{name} is still being deleted after {} s",
                        wait.as_secs()
                    )));
                }
                Ok(_) => tokio::time::sleep(STATUS_POLL_INTERVAL).await,
            }
        }
    }
    common.output.print_status(&format!(
        "{name} is {}",
        if wait.is_some() {
            "deleted"
        } else {
            "being deleted"
        }
    ));
    Ok(())
}

fn show(stream: &StreamDescriptionSummary, common: &CommonArgs) -> Result<(), Failure> {
    match common.output.output {
        Output::Json => print_json(&details_as_json(stream))?,
        Output::Text => print_line(align_columns(&details(stream)).trim_end())?,
    }
    Ok(())
}

/// The details of a stream for text output, the most important first.
fn details(stream: &StreamDescriptionSummary) -> Vec<Vec<String>> {
    let number = |number: Option<i32>| number.map(|number| number.to_string());
    let details = [
        ("name", Some(stream.stream_name.clone())),
        ("status", Some(stream.stream_status.to_lowercase())),
        (
            "mode",
            Some(mode(stream.stream_mode_details.as_ref()).to_lowercase()),
        ),
        ("open shards", number(Some(stream.open_shard_count))),
        (
            "retention",
            Some(format!("{} h", stream.retention_period_hours)),
        ),
        ("consumers", number(stream.consumer_count)),
        (
            "largest record",
            stream
                .max_record_size_in_kib
                .map(|size| format!("{size} KiB")),
        ),
        (
            "encryption",
            stream
                .encryption_type
                .as_ref()
                .map(|kind| kind.to_lowercase()),
        ),
        ("created", Some(rfc3339(stream.stream_creation_timestamp))),
        ("arn", Some(stream.stream_arn.clone())),
    ];
    let known = details
        .into_iter()
        .filter_map(|(name, value)| Some((name, value.filter(|value| !value.is_empty())?)));
    known
        .map(|(name, value)| vec![name.to_owned(), value])
        .collect()
}

fn details_as_json(stream: &StreamDescriptionSummary) -> Value {
    json!({
        "name": stream.stream_name,
        "arn": stream.stream_arn,
        "status": stream.stream_status,
        "mode": mode(stream.stream_mode_details.as_ref()),
        "openShards": stream.open_shard_count,
        "consumers": stream.consumer_count,
        "retentionHours": stream.retention_period_hours,
        "maxRecordKib": stream.max_record_size_in_kib,
        "encryption": stream.encryption_type,
        "created": rfc3339(stream.stream_creation_timestamp),
    })
}
