//! `anabranch restore`: creates the data directory of a single server from a backup.

use std::path::PathBuf;

use anabranch_client::command::{Failure, Outcome, Output, OutputArgs};
use anabranch_process::SystemEntropy;
use anabranch_store_rocksdb::{Inspection, RocksOptions};
use anyhow::Context as _;
use clap::Args;

use super::check::{self, Report};
use crate::restore::{self, Marker};

/// Create the data directory of a single server from a backup
///
/// Verifies the backup as `anabranch check` does, and copies it. The backup does not change. At its first start, the server
/// replaces all open shards, so that no consumer skips a new record. Exits with 3 if the copy is complete but has damaged
/// records, and with 1 if there is no usable copy.
#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// A copy or snapshot of a data directory, on which no server runs
    source: PathBuf,

    /// The new data directory, which must be missing or empty
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

    #[command(flatten)]
    output: OutputArgs,
}

pub(super) fn run(args: &RestoreArgs) -> Result<Outcome, Failure> {
    let report = verify_and_copy(args).map_err(Failure::Other)?;
    let outcome = report.print(args.output.output, &[])?;
    if matches!(args.output.output, Output::Text) {
        args.output.print_status(&format!(
            "restored: start `anabranch standalone --data-dir {}`",
            args.data_dir.display()
        ));
    }
    Ok(outcome)
}

fn verify_and_copy(args: &RestoreArgs) -> anyhow::Result<Report> {
    let (source, target) = (&args.source, &args.data_dir);
    restore::check_target(source, target)?;
    let checking = || format!("check {}", source.display());
    // Its lock keeps servers out of the backup until the copy is complete.
    let mut backup =
        Inspection::read_only(source, &RocksOptions::default()).with_context(checking)?;
    backup.check_segments().with_context(checking)?;
    let report = check::inspect(&mut backup).with_context(checking)?;
    restore::copy(source, target, Marker::new(&SystemEntropy::new()))?;
    Ok(report)
}
