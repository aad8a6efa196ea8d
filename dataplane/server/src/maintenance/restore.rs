//! `anabranch restore`: creates the data directory of a single server from a backup.

mod bucket;

use std::path::PathBuf;

use anabranch_client::command::{Failure, Outcome, Output, OutputArgs};
use anabranch_process::SystemEntropy;
use anabranch_shard::ShardManifest;
use anabranch_store_rocksdb::{Finding, Inspection, RocksOptions};
use anyhow::{Context as _, ensure};
use clap::Args;

use super::check::{self, Report};
use crate::data_dir::KEY_FILE;
use crate::restore::{self, Marker};

/// Create the data directory of a single server from a backup
///
/// From a bucket, it restores a point of the continuous backup, and takes the prefix over, unless its owner still writes to it.
/// Old records stay in the bucket. From a directory, it verifies the backup as `anabranch check` does, and copies it.
///
/// New shards replace all open ones, so that no consumer skips a new record. Exits with 3 if the data directory is complete but
/// the output lists damage or something missing, and with 1 if there is no usable one.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// The URL of a bucket as for --object-store, or a copy or snapshot of a data directory, on which no server runs
    source: PathBuf,

    /// The new data directory, which must be missing or empty
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

    #[command(flatten)]
    bucket: bucket::BucketRestoreArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub fn run(args: &RestoreArgs) -> Result<Outcome, Failure> {
    if let Some(url) = args.source.to_str().filter(|source| source.contains("://")) {
        return bucket::run(url, &args.data_dir, &args.bucket, &args.output);
    }
    if args.bucket.is_used() {
        return Err(Failure::usage(
            "these flags need the URL of a bucket: for one in a directory, write file:///DIRECTORY",
        ));
    }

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
    let source = &args.source;
    let target = &args.data_dir;
    restore::check_target(source, target)?;

    let checking = || format!("check {}", source.display());
    // The lock of the inspection keeps servers out of the backup until the copy is complete.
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
        .is_ok_and(|file| file.len() > 0);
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
