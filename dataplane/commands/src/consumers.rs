//! `anabranch consumers`: shows how far each consumer is behind, and moves or imports a stopped one.

mod import;
mod leases;
mod source_keys;
mod unprocessed;

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, parse_duration, print_json, print_line,
};
use anabranch_client::{Kinesis, Operation, POSITION_FORMATS, Position};
use anabranch_status::shapes::{Consumer, ConsumerKind, ConsumerList};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::server_time;
use crate::table::{LagCells, table_with_roles};

/// Show the lag of the consumers of the streams
///
/// Shows each application of the Kinesis Client Library that keeps its leases on this server, by its last checkpoint.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub struct ConsumersArgs {
    #[command(subcommand)]
    command: Option<ConsumersCommand>,

    /// Show only the consumers of this stream, with their lag in each shard
    stream: Option<String>,

    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const EXAMPLES: &str = "\
Examples:
  All consumers, the slowest first, and those of one stream by shard:
    anabranch consumers
    anabranch consumers orders

  Process the last two hours again:
    anabranch consumers reset billing --to 2h

  Skip everything that is not processed:
    anabranch consumers reset billing --to latest

  Continue in the copy of a mirror, near the checkpoints at its source:
    aws dynamodb scan --table-name billing --consistent-read --output json \\
      > leases.json
    anabranch consumers import billing --leases leases.json \\
      --mirror orders-from-aws";

#[derive(Debug, Subcommand)]
enum ConsumersCommand {
    /// Reset a stopped consumer to another position
    Reset(ResetArgs),
    /// Start a consumer in the copy of a mirror, near its checkpoints at the source
    ///
    /// Waits until the mirror has caught up, and asks the source for the oldest record that the consumer has not processed. The
    /// consumer starts a minute before that record, so it repeats some records. If it could skip one, the command fails.
    Import(import::ImportArgs),
}

#[derive(Debug, Args)]
struct ResetArgs {
    /// Name of the application, which is that of its lease table
    consumer: String,
    /// New position: a time, how long ago, `latest` or `trim-horizon`
    #[arg(long, value_name = "POSITION")]
    to: Position,
    /// The stream, if the consumer reads several, or if its stream was deleted and created again
    #[arg(long)]
    stream: Option<String>,
    /// Create the lease table and the leases of a consumer that has never run here. Only for the KCL with one stream
    #[arg(long, requires = "stream")]
    create: bool,
    #[command(flatten)]
    watch: WatchArgs,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
pub(crate) struct WatchArgs {
    /// How long to watch whether a worker still renews its leases: longer than a third of its failover time
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
    pub(crate) watch: Duration,
}

pub async fn run(args: ConsumersArgs) -> Result<Outcome, Failure> {
    match args.command {
        Some(ConsumersCommand::Reset(reset)) => return run_reset(reset).await,
        Some(ConsumersCommand::Import(args)) => return Box::pin(import::run(args)).await,
        None => {}
    }
    let kinesis = args.client.connect()?;
    let consumers = list(&kinesis, args.stream.as_deref()).await?;
    match args.output.output {
        Output::Json => print_json(&json!(consumers))?,
        Output::Text if consumers.is_empty() => args.output.print_status("no consumers"),
        Output::Text if args.stream.is_some() => print_line(&table_of_shards(&consumers))?,
        Output::Text => print_line(&table_of_consumers(&consumers))?,
    }
    Ok(Outcome::Done)
}

pub(crate) async fn list(
    kinesis: &Kinesis,
    stream: Option<&str>,
) -> Result<Vec<Consumer>, Failure> {
    let input = match stream {
        Some(stream) => json!({ "StreamName": stream }),
        None => json!({}),
    };
    let listed: ConsumerList = kinesis.call(Operation::LIST_CONSUMERS, &input).await?;
    Ok(listed.consumers)
}

fn table_of_consumers(consumers: &[Consumer]) -> String {
    let header = [
        "CONSUMER", "STREAM", "BEHIND", "RECORDS", "SHARDS", "WORKERS",
    ];
    let rows = consumers.iter().map(|consumer| {
        let workers: BTreeSet<_> = consumer
            .shards
            .iter()
            .filter_map(|shard| shard.owner.as_ref())
            .collect();
        let LagCells { behind, records } = LagCells::of_consumer(consumer);
        let cells = vec![
            consumer.consumer_name.clone(),
            consumer
                .stream_name
                .clone()
                .unwrap_or_else(|| "?".to_owned()),
            behind,
            records,
            consumer.shards.len().to_string(),
            workers.len().to_string(),
        ];
        (cells, consumer.role)
    });
    table_with_roles(&header, rows)
}

fn table_of_shards(consumers: &[Consumer]) -> String {
    let header = ["CONSUMER", "SHARD", "BEHIND", "RECORDS", "WORKER"];
    let shards = consumers
        .iter()
        .flat_map(|consumer| consumer.shards.iter().map(move |shard| (consumer, shard)));
    let rows = shards.map(|(consumer, shard)| {
        let LagCells { behind, records } = LagCells::of(shard.lag);
        let cells = vec![
            consumer.consumer_name.clone(),
            shard.shard_id.clone(),
            behind,
            records,
            shard.owner.clone().unwrap_or_else(|| "none".to_owned()),
        ];
        (cells, consumer.role)
    });
    table_with_roles(&header, rows)
}

async fn run_reset(args: ResetArgs) -> Result<Outcome, Failure> {
    let kinesis = args.client.connect()?;
    let position = position(&server_time::resolve(&kinesis, args.to).await?)?;

    let mut input =
        json!({ "ConsumerName": args.consumer, "Position": position, "Create": args.create });
    if let Some(stream) = args.stream {
        input["StreamName"] = stream.into();
    }
    let reset = reset_stopped(&kinesis, &args.consumer, &input, &args.watch, &args.output).await?;
    match args.output.output {
        Output::Json => print_json(&reset)?,
        Output::Text => print_line(&format!(
            "{} resumes at the new position in {} shards of {}",
            args.consumer,
            reset["ShardCount"],
            reset["StreamName"].as_str().unwrap_or("its stream")
        ))?,
    }
    Ok(Outcome::Done)
}

/// Calls `ResetConsumer` with `input`, unless a worker of the consumer is running.
async fn reset_stopped(
    kinesis: &Kinesis,
    consumer: &str,
    input: &Value,
    watch: &WatchArgs,
    output: &OutputArgs,
) -> Result<Value, Failure> {
    let before = renewals(kinesis, consumer).await?;
    // A consumer without leases has no running worker to watch.
    if !before.is_empty() {
        output.print_status("watching whether a worker is running");
        tokio::time::sleep(watch.watch).await;
        if renewals(kinesis, consumer).await? != before {
            return Err(Failure::Other(anyhow::anyhow!(
                "{consumer} is running: stop all its workers, then try again"
            )));
        }
    }
    Ok(kinesis.call(Operation::RESET_CONSUMER, input).await?)
}

/// The renewal marks of the consumer's leases. They change while one of its workers is running.
async fn renewals(kinesis: &Kinesis, consumer: &str) -> Result<Vec<Option<String>>, Failure> {
    let consumers = list(kinesis, None).await?.into_iter();
    let shards = consumers
        .filter(|listed| listed.consumer_name == consumer && listed.kind != ConsumerKind::Pipe)
        .flat_map(|listed| listed.shards);
    Ok(shards.map(|shard| shard.renewal).collect())
}

fn position(to: &Position) -> Result<Value, Failure> {
    match to {
        Position::Latest => Ok(json!("Latest")),
        Position::TrimHorizon => Ok(json!("TrimHorizon")),
        Position::Time(time) => Ok(json!({ "Timestamp": time.as_millis() })),
        Position::Ago(_) | Position::At(_) | Position::After(_) => Err(Failure::usage(format!(
            "--to accepts {POSITION_FORMATS} without SEQ: a sequence number belongs to one shard"
        ))),
    }
}
