//! `anabranch consumers`: shows how far each consumer is behind, and moves a stopped one.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, parse_duration, print_json, print_line,
};
use anabranch_client::{Kinesis, Operation, POSITION_FORMATS, Position};
use anabranch_status::shapes::{Consumer, ConsumerKind, ConsumerList};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::table::{LagCells, table};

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
    anabranch consumers reset billing --to latest";

#[derive(Debug, Subcommand)]
enum ConsumersCommand {
    /// Reset a stopped consumer to another position
    Reset(ResetArgs),
}

#[derive(Debug, Args)]
struct ResetArgs {
    /// Name of the application, which is that of its lease table
    consumer: String,
    /// New position: a time, how long ago, `latest` or `trim-horizon`
    #[arg(long, value_name = "POSITION")]
    to: Position,
    /// The stream, if the consumer reads several
    #[arg(long)]
    stream: Option<String>,
    /// How long to watch whether a worker still renews its leases: longer than a third of its failover time
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
    watch: Duration,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub async fn run(args: ConsumersArgs) -> Result<Outcome, Failure> {
    if let Some(ConsumersCommand::Reset(reset)) = args.command {
        return run_reset(reset).await;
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

async fn list(kinesis: &Kinesis, stream: Option<&str>) -> Result<Vec<Consumer>, Failure> {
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
        vec![
            consumer.consumer_name.clone(),
            consumer
                .stream_name
                .clone()
                .unwrap_or_else(|| "?".to_owned()),
            behind,
            records,
            consumer.shards.len().to_string(),
            workers.len().to_string(),
        ]
    });
    table(&header, rows)
}

fn table_of_shards(consumers: &[Consumer]) -> String {
    let header = ["CONSUMER", "SHARD", "BEHIND", "RECORDS", "WORKER"];
    let shards = consumers
        .iter()
        .flat_map(|consumer| consumer.shards.iter().map(move |shard| (consumer, shard)));
    let rows = shards.map(|(consumer, shard)| {
        let LagCells { behind, records } = LagCells::of(shard.lag);
        vec![
            consumer.consumer_name.clone(),
            shard.shard_id.clone(),
            behind,
            records,
            shard.owner.clone().unwrap_or_else(|| "none".to_owned()),
        ]
    });
    table(&header, rows)
}

async fn run_reset(args: ResetArgs) -> Result<Outcome, Failure> {
    let position = position(args.to)?;
    let kinesis = args.client.connect()?;

    let before = renewals(&kinesis, &args.consumer).await?;
    args.output
        .print_status("watching whether a worker is running");
    tokio::time::sleep(args.watch).await;
    if renewals(&kinesis, &args.consumer).await? != before {
        return Err(Failure::Other(anyhow::anyhow!(
            "{} is running: stop all its workers, then try again",
            args.consumer
        )));
    }

    let mut input = json!({ "ConsumerName": args.consumer, "Position": position });
    if let Some(stream) = args.stream {
        input["StreamName"] = stream.into();
    }
    let reset: Value = kinesis.call(Operation::RESET_CONSUMER, &input).await?;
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

/// The renewal marks of the consumer's leases. They change while one of its workers is running.
async fn renewals(kinesis: &Kinesis, consumer: &str) -> Result<Vec<Option<String>>, Failure> {
    let consumers = list(kinesis, None).await?.into_iter();
    let shards = consumers
        .filter(|listed| listed.consumer_name == consumer && listed.kind != ConsumerKind::Pipe)
        .flat_map(|listed| listed.shards);
    Ok(shards.map(|shard| shard.renewal).collect())
}

fn position(to: Position) -> Result<Value, Failure> {
    match to.resolve(SystemTime::now()) {
        Position::Latest => Ok(json!("Latest")),
        Position::TrimHorizon => Ok(json!("TrimHorizon")),
        Position::Time(time) => Ok(json!({ "Timestamp": time.as_millis() })),
        Position::Ago(_) | Position::At(_) | Position::After(_) => Err(Failure::usage(format!(
            "--to accepts {POSITION_FORMATS} without SEQ: a sequence number belongs to one shard"
        ))),
    }
}
