//! `anabranch streams purge`: removes the records of a stream, after a question.

use std::io::{self, IsTerminal as _};

use anabranch_client::Operation;
use anabranch_client::command::{ClientArgs, Failure, OutputArgs};
use clap::Args;
use serde_json::{Value, json};

use crate::confirmation::ask;

#[derive(Debug, Args)]
pub(super) struct PurgeArgs {
    /// Name of the stream
    stream: String,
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
    if !args.yes {
        confirm(name)?;
    }
    // A retry would also remove the records that have arrived since the first attempt.
    let input = json!({ "StreamName": name });
    let _: Value = kinesis.call_once(Operation::PURGE_STREAM, &input).await?;
    args.output.print_status(&format!("{name} is purged"));
    Ok(())
}

fn confirm(name: &str) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::usage(format!(
            "a purge removes all records of {name} for good: confirm it with --yes"
        )));
    }
    if ask(&format!(
        "remove all records of {name} for good, also those that its consumers have not read?"
    ))? {
        return Ok(());
    }
    Err(Failure::Other(anyhow::anyhow!("nothing was purged")))
}
