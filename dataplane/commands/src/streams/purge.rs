//! `anabranch streams purge`: removes all or the older records of a stream, after a question.

use std::io::{self, IsTerminal as _};

use anabranch_client::command::{ClientArgs, Failure, OutputArgs};
use anabranch_client::{Operation, Position, rfc3339};
use clap::Args;
use serde_json::{Value, json};

use crate::confirmation::ask;
use crate::range::parse_end;
use crate::server_time;

#[derive(Debug, Args)]
pub(super) struct PurgeArgs {
    /// Name of the stream
    stream: String,
    /// Remove only the records that arrived before this time, or longer ago than this: 2026-10-01T08:00:00Z or 2h
    #[arg(long, value_name = "TIME", value_parser = parse_end)]
    before: Option<Position>,
    /// Do not ask. Required if standard input is not a terminal
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn run(args: &PurgeArgs) -> Result<(), Failure> {
    let name = &args.stream;
    let kinesis = args.client.connect()?;
    let mut input = json!({ "StreamName": name });
    let mut records = format!("all records of {name}");
    let mut done = format!("{name} is purged");
    if let Some(before) = args.before.clone() {
        let Position::Time(time) = server_time::resolve(&kinesis, before).await? else {
            return Err(Failure::usage("--before needs a time, such as 2h"));
        };
        input["Before"] = json!(time.as_millis().max(0));
        records = format!("the records of {name} from before {}", rfc3339(time));
        done = format!("{done} before {}", rfc3339(time));
    }
    if !args.yes {
        confirm(&records)?;
    }
    // A retry would also remove the records that have arrived since the first attempt.
    let _: Value = kinesis.call_once(Operation::PURGE_STREAM, &input).await?;
    args.output.print_status(&done);
    Ok(())
}

fn confirm(records: &str) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::usage(format!(
            "a purge removes {records} for good: confirm it with --yes"
        )));
    }
    if ask(&format!(
        "remove {records} for good, also those that its consumers have not read?"
    ))? {
        return Ok(());
    }
    Err(Failure::Other(anyhow::anyhow!("nothing was purged")))
}
