//! `anabranch streams`: lists, creates, describes, changes, purges and deletes streams.

mod purge;
mod settings;
mod size;
pub(crate) mod size_limit;

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::{Duration, Instant};

use anabranch_catalog::manifests::api::Kind;
use anabranch_client::command::{
    ClientArgs, Destination, Failure, Outcome, Output, OutputArgs, align_columns, parse_duration,
    print_json, print_line, print_message,
};
use anabranch_client::{Kinesis, STATUS_POLL_INTERVAL, rfc3339, stream_summary, wait_until_active};
use anabranch_status::shapes::{ConsumerKind, Size, StreamStatus};
use anabranch_wire::shapes::{
    CreateStreamInput, DeleteStreamInput, ListStreamsInput, ListStreamsOutput,
    StreamDescriptionSummary, StreamModeDetails, StreamSummary,
};
use anabranch_wire::{Action, ErrorKind};
use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use serde_json::{Value, json};
use tokio::time::timeout;

use self::settings::{AutoscalingArgs, ON_DEMAND, PROVISIONED, parse_retention};
use self::size_limit::SizeLimitArgs;
use crate::admin::{status_of_pipes, status_of_streams};
use crate::confirmation::{Confirmation, shorter_retention};
use crate::table::table;
use crate::{consumers, objects, reshard};

/// The columns of the list that every endpoint can fill.
const COLUMNS: [&str; 4] = ["NAME", "STATUS", "MODE", "CREATED"];
/// How long a deletion waits for the lists of pipes and consumers, which it needs only for warnings.
const READERS_TIMEOUT: Duration = Duration::from_secs(5);

/// List, create, change and delete streams
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub struct StreamsArgs {
    #[command(subcommand)]
    command: Option<StreamsCommand>,
    #[command(flatten)]
    list: ListArgs,
}

const EXAMPLES: &str = "\
Examples:
  anabranch streams
  anabranch streams --sort size
  anabranch streams create orders --shards 4 --retention 7d
  anabranch streams create clicks --on-demand
  anabranch streams update orders --min-shards 2 --max-shards 16
  anabranch streams update debug --max-size 50GiB --when-full drop-oldest
  anabranch streams get orders > orders.yaml
  anabranch streams describe orders --output json
  anabranch streams purge orders --before 2h
  anabranch streams delete orders";

#[derive(Debug, Args)]
struct CommonArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
struct ListArgs {
    /// Order of the list; by size, the largest stream comes first
    #[arg(
        long,
        value_name = "name|size",
        default_value = "name",
        hide_possible_values = true
    )]
    sort: Order,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Order {
    Name,
    Size,
}

#[derive(Debug, Subcommand)]
enum StreamsCommand {
    /// List all streams (the default)
    ///
    /// On a terminal, in JSON and with --sort size, the list of an Anabranch server also has the records of each stream, and its
    /// size on all volumes and in the bucket.
    List(ListArgs),
    /// Create a stream and wait until it is ACTIVE
    Create(CreateArgs),
    /// Change the settings of a stream and wait until it is ACTIVE
    ///
    /// The changes take place one after the other. After an error, the earlier ones stay.
    Update(UpdateArgs),
    /// Print the manifest of a stream, for `anabranch apply`
    Get {
        /// Name of the stream [default: all]
        stream: Option<String>,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Show the settings of a stream, and how many records and bytes it holds
    Describe {
        /// Name of the stream
        name: String,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Remove all or the older records of a stream, and keep its shards, its settings and its consumers
    ///
    /// Consumers continue with the records that are left or put afterwards.
    Purge(purge::PurgeArgs),
    /// Delete a stream with all its records and wait for completion
    Delete {
        /// Name of the stream
        name: String,
        /// Delete the stream even if it has registered consumers
        #[arg(long)]
        with_consumers: bool,
        #[command(flatten)]
        confirmation: Confirmation,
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

#[derive(Debug, Args)]
struct CreateArgs {
    /// Name of the stream: at most 128 letters, digits, `_`, `.` and `-`
    name: String,
    /// Initial number of open shards. A higher --min-shards raises it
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
    /// How long records are kept, 24h to 365d [default: 24h]
    #[arg(long, value_name = "TIME", value_parser = parse_retention)]
    retention: Option<i32>,
    #[command(flatten)]
    autoscaling: AutoscalingArgs,
    #[command(flatten)]
    size_limit: SizeLimitArgs,
    /// Maximum record size in KiB, 1024 to 10240
    #[arg(long, value_name = "KIB")]
    max_record_kib: Option<i32>,
    /// Do not wait until the stream is ACTIVE
    #[arg(long, conflicts_with_all = ["retention", "min_shards", "max_shards", "max_size", "when_full"])]
    no_wait: bool,
    /// Maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true).args([
    "shards", "on_demand", "provisioned", "retention", "min_shards", "max_shards", "no_autoscaling", "max_record_kib",
    "max_size", "when_full", "no_max_size",
]))]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
struct UpdateArgs {
    /// Name of the stream
    stream: String,
    /// Number of open shards, as with `anabranch reshard --to`
    #[arg(long, value_name = "COUNT", conflicts_with = "on_demand")]
    shards: Option<i32>,
    /// Switch to on-demand mode: the service adapts the number of shards to the load
    #[arg(long, conflicts_with = "provisioned")]
    on_demand: bool,
    /// Switch to provisioned mode
    #[arg(long)]
    provisioned: bool,
    /// How long records are kept, 24h to 365d. A shorter time deletes the older records
    #[arg(long, value_name = "TIME", value_parser = parse_retention)]
    retention: Option<i32>,
    #[command(flatten)]
    autoscaling: AutoscalingArgs,
    /// Remove the settings of the autoscaler. A provisioned stream then keeps its shards
    #[arg(long, conflicts_with_all = ["min_shards", "max_shards"])]
    no_autoscaling: bool,
    #[command(flatten)]
    size_limit: SizeLimitArgs,
    /// Remove the maximum size
    #[arg(long, conflicts_with_all = ["max_size", "when_full"])]
    no_max_size: bool,
    /// Maximum record size in KiB, 1024 to 10240
    #[arg(long, value_name = "KIB")]
    max_record_kib: Option<i32>,
    /// Maximum time to wait for each change
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    common: CommonArgs,
}

pub async fn run(args: StreamsArgs) -> Result<Outcome, Failure> {
    match args.command {
        None => list(&args.list).await?,
        Some(StreamsCommand::List(args)) => list(&args).await?,
        Some(StreamsCommand::Describe { name, common }) => describe(&name, &common).await?,
        Some(StreamsCommand::Create(args)) => create(&args).await?,
        Some(StreamsCommand::Update(args)) => update(&args).await?,
        Some(StreamsCommand::Purge(args)) => purge::run(&args).await?,
        Some(StreamsCommand::Get { stream, client }) => {
            return objects::print(&client.connect()?, Kind::DataStream, stream.as_deref()).await;
        }
        Some(StreamsCommand::Delete {
            name,
            with_consumers,
            confirmation,
            no_wait,
            wait,
            common,
        }) => {
            let input = DeleteStreamInput {
                stream_name: Some(name.clone()),
                enforce_consumer_deletion: with_consumers.then_some(true),
                ..DeleteStreamInput::default()
            };
            let wait = (!no_wait).then_some(wait);
            delete(&name, &input, wait, &confirmation, &common).await?;
        }
    }
    Ok(Outcome::Done)
}

async fn list(args: &ListArgs) -> Result<(), Failure> {
    let common = &args.common;
    let kinesis = common.client.connect()?;
    let mut streams: Vec<StreamSummary> = Vec::new();
    let mut input = ListStreamsInput {
        limit: Some(100),
        ..ListStreamsInput::default()
    };
    loop {
        let page: ListStreamsOutput = kinesis.call(Action::ListStreams, &input).await?;
        let last = page.stream_names.last().cloned();
        // Some other Kinesis servers return only names.
        streams.extend(
            page.stream_summaries
                .unwrap_or_else(|| page.stream_names.iter().map(|name| named(name)).collect()),
        );
        match last {
            Some(last) if page.has_more_streams => input.exclusive_start_stream_name = Some(last),
            _ => break,
        }
    }
    // A script may read the text by its columns, so redirected text has no sizes.
    let shows_sizes = args.sort == Order::Size
        || common.output.output == Output::Json
        || Destination::stdout() == Destination::Terminal;
    let statuses = if shows_sizes {
        status_of_streams(&kinesis).await
    } else {
        Vec::new()
    };
    let sizes: HashMap<String, Size> = statuses
        .into_iter()
        .filter_map(|status| Some((status.stream_name, status.size?)))
        .collect();
    let known_size = |stream: &StreamSummary| sizes.get(&stream.stream_name).copied();
    if args.sort == Order::Size {
        if sizes.is_empty() && !streams.is_empty() {
            print_message("warning: the server has told no sizes, so the list is sorted by name");
        }
        streams.sort_by_key(|stream| {
            Reverse(known_size(stream).as_ref().and_then(size::stored_bytes))
        });
    }
    match common.output.output {
        Output::Json => {
            let objects = streams
                .iter()
                .map(|stream| with_size(as_json(stream), known_size(stream).as_ref()));
            print_json(&Value::Array(objects.collect()))?;
        }
        Output::Text if streams.is_empty() => {
            common
                .output
                .print_status("no streams; `anabranch streams create NAME` creates one");
        }
        Output::Text if sizes.is_empty() => print_line(&table(&COLUMNS, streams.iter().map(row)))?,
        Output::Text => {
            let rows = streams.iter().map(|stream| {
                let mut cells = row(stream);
                cells.extend(size::cells(known_size(stream).as_ref()));
                cells
            });
            let header = [COLUMNS.as_slice(), ["RECORDS", "SIZE"].as_slice()].concat();
            print_line(&table(&header, rows))?;
        }
    }
    Ok(())
}

fn with_size(mut stream: Value, size: Option<&Size>) -> Value {
    if let Some(size) = size {
        stream["size"] = size::as_json(size);
    }
    stream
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

async fn create(args: &CreateArgs) -> Result<(), Failure> {
    let name = &args.name;
    let bounds = &args.autoscaling;
    if bounds.is_set() {
        // Wrong bounds must not leave a stream behind.
        bounds.merged_into(&Value::Null)?;
        if bounds.max_shards.is_some_and(|max| args.shards > max) {
            return Err(Failure::usage("--shards must not be above --max-shards"));
        }
    }
    args.size_limit.over(None)?;
    let shards = bounds
        .min_shards
        .map_or(args.shards, |min| args.shards.max(min));
    let input = CreateStreamInput {
        stream_name: name.clone(),
        shard_count: (!args.on_demand).then_some(shards),
        // Omitted for provisioned streams, the default, because some other Kinesis servers reject this member.
        stream_mode_details: args.on_demand.then(|| StreamModeDetails {
            stream_mode: ON_DEMAND.to_owned(),
        }),
        max_record_size_in_kib: args.max_record_kib,
        ..CreateStreamInput::default()
    };
    let kinesis = args.common.client.connect()?;
    kinesis
        .call_without_output(Action::CreateStream, &input)
        .await?;
    if args.no_wait {
        args.common
            .output
            .print_status(&format!("{name} is being created"));
        return Ok(());
    }

    let active = || wait_until_active(&kinesis, name, args.wait);
    let mut stream = active().await?;
    let warn = || {
        print_message(&format!(
            "warning: {name} was created, but lacks some settings"
        ));
    };
    if let Some(hours) = args.retention {
        let changed = settings::set_retention(&kinesis, &stream, hours).await;
        changed.inspect_err(|_| warn())?;
        stream = active().await?;
    }
    if bounds.is_set() {
        let changed = settings::set_autoscaling(&kinesis, name, bounds, &args.common.output).await;
        changed.inspect_err(|_| warn())?;
        stream = active().await?;
    }
    if args.size_limit.is_set() {
        let changed = size_limit::set(&kinesis, name, &args.size_limit, None, &args.common.output);
        changed.await.inspect_err(|_| warn())?;
    }
    show(&stream, None, None, &args.common)
}

async fn update(args: &UpdateArgs) -> Result<(), Failure> {
    let name = &args.stream;
    let kinesis = args.common.client.connect()?;
    objects::check_unowned(&kinesis, Kind::DataStream, name).await?;
    if let Some(hours) = args.retention
        && hours < stream_summary(&kinesis, name).await?.retention_period_hours
    {
        let question = shorter_retention(name, hours.unsigned_abs().into());
        args.confirmation.require(&question)?;
    }

    // Kinesis takes a change only while the stream is ACTIVE.
    let active = || wait_until_active(&kinesis, name, args.wait);
    if args.size_limit.is_set() || args.no_max_size {
        active().await?;
        let confirmation = Some(&args.confirmation);
        size_limit::set(
            &kinesis,
            name,
            &args.size_limit,
            confirmation,
            &args.common.output,
        )
        .await?;
    }
    if args.on_demand || args.provisioned {
        let mode = if args.on_demand {
            ON_DEMAND
        } else {
            PROVISIONED
        };
        settings::set_mode(&kinesis, &active().await?, mode).await?;
    }
    if args.autoscaling.is_set() || args.no_autoscaling {
        active().await?;
        settings::set_autoscaling(&kinesis, name, &args.autoscaling, &args.common.output).await?;
    }
    if let Some(kib) = args.max_record_kib {
        settings::set_max_record_size(&kinesis, &active().await?, kib).await?;
    }
    if let Some(count) = args.shards
        && active().await?.open_shard_count != count
    {
        reshard::scale(&kinesis, name, count, args.wait, &args.common.output).await?;
        warn_of_autoscaler(&kinesis, name, count).await;
    }
    // This comes last, because a shorter retention cannot be undone.
    if let Some(hours) = args.retention {
        settings::set_retention(&kinesis, &active().await?, hours).await?;
    }
    show(&active().await?, None, None, &args.common)
}

/// Warns if `count` is outside of the autoscaler's bounds, as far as the caller may read them.
async fn warn_of_autoscaler(kinesis: &Kinesis, name: &str, count: i32) {
    let manifest = objects::manifest_of(kinesis, Kind::DataStream, name)
        .await
        .unwrap_or_default();
    let bound = |field: &str| manifest["spec"]["autoscaling"][field].as_i64();
    let bounds = bound("minShards").unwrap_or(1)..=bound("maxShards").unwrap_or(i64::MAX);
    if !bounds.contains(&i64::from(count)) {
        print_message(
            "warning: the autoscaler will undo this: change --min-shards or --max-shards too",
        );
    }
}

async fn describe(name: &str, common: &CommonArgs) -> Result<(), Failure> {
    let kinesis = common.client.connect()?;
    let stream = stream_summary(&kinesis, name).await?;
    let status = size::fetch(&kinesis, name).await;
    // An endpoint that tells no status, such as AWS, has no manifests either.
    let manifest = if status.is_some() {
        objects::manifest_of(&kinesis, Kind::DataStream, name)
            .await
            .ok()
    } else {
        None
    };
    show(&stream, status.as_ref(), manifest.as_ref(), common)
}

async fn delete(
    name: &str,
    input: &DeleteStreamInput,
    wait: Option<Duration>,
    confirmation: &Confirmation,
    common: &CommonArgs,
) -> Result<(), Failure> {
    let kinesis = common.client.connect()?;
    match objects::owner_of(&kinesis, Kind::DataStream, name).await {
        Ok(None) => {}
        Ok(Some(owner)) => print_message(&format!(
            "warning: {name} is managed by {owner}, which may create it again"
        )),
        Err(error) => print_message(&format!("warning: the owner of {name} is unknown: {error}")),
    }
    // An endpoint such as AWS lists neither.
    let pipes = timeout(READERS_TIMEOUT, status_of_pipes(&kinesis)).await;
    let readers = timeout(READERS_TIMEOUT, consumers::list(&kinesis, Some(name))).await;
    let readers = readers.ok().and_then(Result::ok).unwrap_or_default();
    for pipe in pipes.ok().and_then(Result::ok).unwrap_or_default() {
        for part in pipe.parts_in_stream(name) {
            print_message(&format!(
                "warning: the pipe {} loses its {part}",
                pipe.pipe_name
            ));
        }
    }
    for reader in readers {
        if reader.kind == ConsumerKind::Application {
            let application = reader.consumer_name;
            print_message(&format!(
                "warning: the application {application} loses its checkpoints. To read a new {name}, it needs \
                 `anabranch consumers reset {application} --stream {name} --to trim-horizon`"
            ));
        }
    }
    confirmation.require(&format!("delete {name} with all its records, for good?"))?;
    kinesis
        .call_without_output(Action::DeleteStream, input)
        .await?;
    if let Some(wait) = wait {
        let started = Instant::now();
        loop {
            match stream_summary(&kinesis, name).await {
                Err(error) if error.is(ErrorKind::ResourceNotFoundException) => break,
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

fn show(
    stream: &StreamDescriptionSummary,
    status: Option<&StreamStatus>,
    manifest: Option<&Value>,
    common: &CommonArgs,
) -> Result<(), Failure> {
    let autoscaling = manifest.map(|it| &it["spec"]["autoscaling"]);
    let limit = manifest.and_then(size_limit::limit_of);
    let size = status.and_then(|status| status.size.as_ref());
    let replicas = status.and_then(|status| status.replicas);
    match common.output.output {
        Output::Json => {
            let mut all = with_size(details_as_json(stream), size);
            if let Some(replicas) = replicas {
                all["replicas"] = replicas.into();
            }
            if let Some(autoscaling) = autoscaling {
                all["autoscaling"] = autoscaling.clone();
            }
            if let Some(limit) = limit {
                all["maxSizeBytes"] = limit.bytes.into();
                all["whenFull"] = json!(limit.when_full);
            }
            print_json(&all)?;
        }
        Output::Text => {
            let mut rows = details(stream);
            rows.extend(replicas.map(|count| vec!["replicas".to_owned(), count.to_string()]));
            rows.extend(size.into_iter().flat_map(size::rows));
            rows.extend(
                limit.map(|_| vec!["maximum size".to_owned(), size_limit::describe(limit)]),
            );
            rows.extend(autoscaling.map(|settings| autoscaling_row(stream, settings)));
            print_line(align_columns(&rows).trim_end())?;
        }
    }
    Ok(())
}

fn autoscaling_row(stream: &StreamDescriptionSummary, settings: &Value) -> Vec<String> {
    let min = &settings["minShards"];
    let text = match settings["maxShards"].as_u64() {
        Some(max) if settings["dryRun"] == true => format!("{min} to {max} shards, as a dry run"),
        Some(max) => format!("{min} to {max} shards"),
        None if mode(stream.stream_mode_details.as_ref()) == ON_DEMAND => "on demand".to_owned(),
        None => "off".to_owned(),
    };
    vec!["autoscaling".to_owned(), text]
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
