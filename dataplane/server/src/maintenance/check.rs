//! `anabranch check`: verifies a data directory without a server, and repairs it on request.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anabranch_client::command::{
    Failure, Outcome, Output, OutputArgs, group_digits, print_json, print_line,
};
use anabranch_process::SystemEntropy;
use anabranch_store::Store;
use anabranch_store::entry::Entry;
use anabranch_store_rocksdb::{Finding, Inspection, RocksOptions, repair};
use anyhow::Context as _;
use clap::Args;
use serde_json::json;

use crate::data_dir::{ShardNames, sync_directory};
use crate::restore::Marker;

/// Verify the data directory of a stopped server
///
/// Reads every record and says which are damaged. A server with replicas repairs these itself. Without --repair, the command
/// changes nothing and works on a read-only mount. Exits with 3 if it finds damage, and with 1 if it cannot read the directory.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// The data directory, as in `--data-dir` of the server
    directory: PathBuf,

    /// First build a damaged index or manifest again, accept the loss of parts of the log, and migrate a directory of data format
    /// 1 that has damaged records
    #[arg(long)]
    repair: bool,

    #[command(flatten)]
    output: OutputArgs,
}

/// What is in a data directory.
#[derive(Default)]
pub(super) struct Report {
    log_entries: u64,
    log_bytes: u64,
    /// Values that are not log entries.
    other_values: u64,
    /// One line for each damaged log entry.
    damaged: Vec<String>,
    pub(super) findings: Vec<Finding>,
    /// The name of a shard with encrypted records.
    pub(super) encrypted: Option<String>,
}

pub fn run(args: &CheckArgs) -> Result<Outcome, Failure> {
    let context = |verb| format!("{verb} {}", args.directory.display());
    let mut repairs = Vec::new();
    if args.repair {
        // With the marker, a single server continues in new shards, so that no stored position skips a new record.
        let repaired = repair(&args.directory, &RocksOptions::default(), || {
            Marker::new(&SystemEntropy::new()).write(&args.directory)?;
            sync_directory(&args.directory)
        });
        repairs = repaired
            .with_context(|| context("repair"))
            .map_err(Failure::Other)?;
    }

    let report = check(&args.directory)
        .with_context(|| context("check"))
        .map_err(Failure::Other)?;
    report.print(args.output.output, &repairs)
}

impl Report {
    pub(super) fn print(&self, output: Output, repairs: &[String]) -> Result<Outcome, Failure> {
        let findings = self.findings.iter().map(|finding| &finding.text);
        match output {
            Output::Json => print_json(&json!({
                "logEntries": self.log_entries,
                "logBytes": self.log_bytes,
                "otherValues": self.other_values,
                "damaged": self.damaged,
                "findings": findings.collect::<Vec<_>>(),
                "repairs": repairs,
            }))?,
            Output::Text => {
                for line in repairs.iter().chain(&self.damaged).chain(findings) {
                    print_line(line)?;
                }
                print_line(&format!(
                    "{} log entries with {} bytes are whole, {} are damaged",
                    group_digits(self.log_entries),
                    group_digits(self.log_bytes),
                    group_digits(self.damaged.len() as u64),
                ))?;
            }
        }

        let has_damage =
            !self.damaged.is_empty() || self.findings.iter().any(|finding| finding.is_damage);
        Ok(if has_damage {
            Outcome::Partly
        } else {
            Outcome::Done
        })
    }
}

fn check(directory: &Path) -> anyhow::Result<Report> {
    inspect(&mut Inspection::read_only(
        directory,
        &RocksOptions::default(),
    )?)
}

/// Reads and verifies every log entry.
pub(super) fn inspect(inspection: &mut Inspection) -> anyhow::Result<Report> {
    let (catalog, other_values) = inspection.catalog()?;
    let names = ShardNames::read(&(catalog as Arc<dyn Store>));
    let mut report = Report {
        other_values,
        ..Report::default()
    };
    inspection.visit_entries(&mut |key, value| {
        // An entry has checksums of its own, which also show damage from before a migration.
        let verified = value.map_err(|error| error.to_string()).and_then(|bytes| {
            let entry = Entry::decode(key, &bytes).map_err(|error| format!("corrupt: {error}"))?;
            if entry.envelope().encrypted {
                report.encrypted.get_or_insert_with(|| names.of(key.shard));
            }
            Ok(bytes.len() as u64)
        });
        match verified {
            Ok(bytes) => {
                report.log_entries += 1;
                report.log_bytes += bytes;
            }
            Err(damage) => report
                .damaged
                .push(format!("{}: {damage}", names.of(key.shard))),
        }
        ControlFlow::Continue(())
    })?;
    report.findings = inspection.findings();
    Ok(report)
}
