//! `anabranch check`: verifies a data directory without a server.

use std::path::{Path, PathBuf};

use anabranch_client::command::{
    Failure, Outcome, Output, OutputArgs, group_digits, print_json, print_line,
};
use anabranch_store_rocksdb::{
    CheckReport, ReserveSize, RocksOptions, RocksStore, check_before_migration, needs_migration,
};
use anyhow::Context as _;
use clap::Args;
use serde_json::json;

/// Verify the data directory of a stopped server
///
/// Repairs the index, reads every record and says which are damaged. A server with replicas repairs these itself.
/// A directory of data format 1 is read up to its first damage, and is not migrated.
#[derive(Debug, Args)]
pub(super) struct CheckArgs {
    /// The data directory, as in `--data-dir` of the server
    directory: PathBuf,

    #[command(flatten)]
    output: OutputArgs,
}

pub(super) fn run(args: &CheckArgs) -> Result<Outcome, Failure> {
    let report = check(&args.directory).map_err(Failure::Other)?;
    let damaged = report.damaged.iter().map(ToString::to_string);
    match args.output.output {
        Output::Json => print_json(&json!({
            "logEntries": report.log_entries,
            "logBytes": report.log_bytes,
            "otherValues": report.other_values,
            "damaged": damaged.collect::<Vec<_>>(),
        }))?,
        Output::Text => {
            for line in damaged {
                print_line(&line)?;
            }
            print_line(&format!(
                "{} log entries with {} bytes are whole, {} are damaged",
                group_digits(report.log_entries),
                group_digits(report.log_bytes),
                group_digits(report.damaged.len() as u64),
            ))?;
        }
    }
    Ok(if report.damaged.is_empty() {
        Outcome::Done
    } else {
        Outcome::Partly
    })
}

fn check(directory: &Path) -> anyhow::Result<CheckReport> {
    // Opening would create it.
    if !directory.join("FORMAT").exists() {
        anyhow::bail!("{} is not a data directory", directory.display());
    }
    let context = || format!("check {}", directory.display());
    if needs_migration(directory) {
        return check_before_migration(directory).with_context(context);
    }
    let options = RocksOptions {
        reserve: ReserveSize::Bytes(0),
        ..RocksOptions::default()
    };
    let check = || RocksStore::open(directory, &options)?.check();
    // Opening repairs an index whose damage was found by reading it.
    let report = check().or_else(|_| check());
    report.with_context(context)
}
