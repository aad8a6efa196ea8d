//! `anabranch restore`: creates the data directory of a single server from a backup.

use std::path::PathBuf;

use anabranch_client::command::{Failure, Outcome, Output, OutputArgs};
use anabranch_process::SystemEntropy;
use anabranch_shard::ShardManifest;
use anabranch_store_rocksdb::{Finding, Inspection, RocksOptions};
use anyhow::{Context as _, ensure};
use clap::Args;

use super::check::{self, Report};
use crate::restore::{self, Marker};
use crate::standalone::assemble::KEY_FILE;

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
    let (catalog, _) = backup.catalog().with_context(checking)?;
    ensure!(
        !ShardManifest::is_in(&*catalog).with_context(checking)?,
        "{} is the volume of a shard pod, which has no streams of its own: this command restores only a single server",
        source.display()
    );
    backup.check_segments().with_context(checking)?;
    let mut report = check::inspect(&mut backup).with_context(checking)?;
    let has_keys = source
        .join(KEY_FILE)
        .metadata()
        .is_ok_and(|it| it.len() > 0);
    if let Some(shard) = report.encrypted.as_ref().filter(|_| !has_keys) {
        report.findings.push(Finding {
            text: format!(
                "warning: the backup has no key file, and {shard} has encrypted records. Put the file at {}, or start the server \
                 with --encryption-keys",
                target.join(KEY_FILE).display()
            ),
            is_damage: false,
        });
    }
    restore::copy(source, target, Marker::new(&SystemEntropy::new()))?;
    Ok(report)
}
