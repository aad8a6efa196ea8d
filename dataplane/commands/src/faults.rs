//! `anabranch faults`: the rules with which a test makes a single server fail.

use std::time::Duration;

use anabranch_client::Operation;
use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, parse_duration, print_json, print_line,
};
use anabranch_status::fault_rules::{Fault, FaultList, FaultRule, FaultStatus};
use clap::{Args, Subcommand, ValueEnum};
use serde_json::json;

use crate::table::{counted, table};

/// Make calls fail, to test an application
///
/// Needs a single server that was started with --allow-faults. A rule lasts until it is cleared, its stream is deleted, or the
/// server stops.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, after_long_help = EXAMPLES)]
pub struct FaultsArgs {
    #[command(subcommand)]
    command: Option<FaultsCommand>,
    #[command(flatten)]
    list: CommonArgs,
}

const EXAMPLES: &str = "\
Examples:
  anabranch faults add orders throttle-records --share 0.1
  anabranch faults add orders error-after-store --count 1
  anabranch faults add orders delay --delay 2s --operation GetRecords
  anabranch faults clear";

#[derive(Debug, Subcommand)]
enum FaultsCommand {
    /// List the rules, and how many faults each has injected (the default)
    List(CommonArgs),
    /// Add a rule
    Add(AddArgs),
    /// Remove rules
    Clear(ClearArgs),
}

#[derive(Debug, Args)]
struct CommonArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
struct AddArgs {
    /// Name of the stream
    stream: String,
    /// What happens to a call
    fault: FaultName,
    /// An operation that fails, such as PutRecords. Can be repeated [default: those that put or read records]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    operation: Vec<String>,
    /// Stop after this many calls, records or subscriptions [default: no limit]
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    /// Affect only this share of them, such as 0.1 [default: all]
    #[arg(long, value_name = "SHARE", value_parser = parse_share)]
    share: Option<f64>,
    /// Decides which of them are in the share. The same seed gives the same sequence
    #[arg(long, value_name = "N", default_value_t = 0, requires = "share")]
    seed: u64,
    /// How long the fault `delay` holds a call
    #[arg(long, value_name = "TIME", value_parser = parse_duration, required_if_eq("fault", "delay"))]
    delay: Option<Duration>,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum FaultName {
    /// The call is throttled
    Throttle,
    /// PutRecords succeeds, but some of its records are throttled
    ThrottleRecords,
    /// The call gets an internal error, and has no effect
    Error,
    /// A put stores its records, and then gets an internal error
    ErrorAfterStore,
    /// The iterator of GetRecords has expired
    ExpireIterator,
    /// The call waits before it runs
    Delay,
    /// A subscription ends after its next event
    EndSubscription,
}

#[derive(Debug, Args)]
struct ClearArgs {
    /// Remove only the rules of this stream
    stream: Option<String>,
    #[command(flatten)]
    common: CommonArgs,
}

fn parse_share(text: &str) -> Result<f64, &'static str> {
    let share = text.parse().ok().filter(|it: &f64| it.is_finite());
    share.ok_or("expected a number such as 0.1")
}

pub async fn run(args: FaultsArgs) -> Result<Outcome, Failure> {
    match args.command {
        None => list(&args.list).await?,
        Some(FaultsCommand::List(args)) => list(&args).await?,
        Some(FaultsCommand::Add(args)) => add(args).await?,
        Some(FaultsCommand::Clear(args)) => clear(&args).await?,
    }
    Ok(Outcome::Done)
}

async fn list(args: &CommonArgs) -> Result<(), Failure> {
    let kinesis = args.client.connect()?;
    let listed: FaultList = kinesis.call(Operation::LIST_FAULTS, &json!({})).await?;
    match args.output.output {
        Output::Json => print_json(&json!(listed.faults))?,
        Output::Text if listed.faults.is_empty() => args.output.print_status("no rules"),
        Output::Text => {
            let rows = listed.faults.iter();
            let rows = rows.map(|it| vec![it.rule.stream_name.clone(), it.describe()]);
            print_line(&table(&["STREAM", "RULE"], rows))?;
        }
    }
    Ok(())
}

async fn add(args: AddArgs) -> Result<(), Failure> {
    let rule = FaultRule {
        stream_name: args.stream,
        fault: match args.fault {
            FaultName::Throttle => Fault::Throttle,
            FaultName::ThrottleRecords => Fault::ThrottleRecords,
            FaultName::Error => Fault::Error,
            FaultName::ErrorAfterStore => Fault::ErrorAfterStore,
            FaultName::ExpireIterator => Fault::ExpireIterator,
            FaultName::Delay => Fault::Delay,
            FaultName::EndSubscription => Fault::EndSubscription,
        },
        operations: args.operation,
        count: args.count,
        share: args.share,
        seed: args.seed,
        delay_millis: (args.delay).map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX)),
    };
    let CommonArgs { client, output } = args.common;
    // A retry would add the rule twice.
    let added: FaultStatus = client
        .connect()?
        .call_once(Operation::ADD_FAULT, &rule)
        .await?;
    if output.output == Output::Json {
        print_json(&json!(added))?;
    }
    output.print_status(&format!(
        "a new rule of {} {}",
        rule.stream_name,
        added.describe()
    ));
    Ok(())
}

async fn clear(args: &ClearArgs) -> Result<(), Failure> {
    let CommonArgs { client, output } = &args.common;
    let input = json!({ "StreamName": args.stream });
    let removed: FaultList = client
        .connect()?
        .call(Operation::CLEAR_FAULTS, &input)
        .await?;
    if output.output == Output::Json {
        print_json(&json!(removed.faults))?;
    }
    output.print_status(&format!(
        "removed {}",
        counted(removed.faults.len() as u64, "rule")
    ));
    Ok(())
}
