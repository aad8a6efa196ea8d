//! The settings of `anabranch standalone`. The doc comments are its help text.

// clap prints these doc comments as `--help`, and a terminal does not render backticks.
#![allow(clippy::doc_markdown)]

use std::path::PathBuf;

use clap::Args;
use clap::builder::BoolishValueParser;

use crate::options::{
    AccessOptions, Authentication, BackupSettings, InvalidOptions, LimitOptions, ListenerOptions,
    MemoryOptions, ProcessOptions, ResourceOptions, StorageOptions, TableOptions, TableSizeOptions,
};

/// Run a server on this machine
///
/// Serves the Amazon Kinesis Data Streams API from one process and one data directory. Every record is on disk before
/// the server acknowledges it. To connect, set the endpoint URL in any AWS SDK or in the aws CLI.
///
/// Every flag is also an environment variable and a key in the config file (the flag name without the leading dashes).
/// Flags take precedence over environment variables, and environment variables over the config file. Sizes are in
/// bytes, or have a unit: KiB, MiB, GiB. Durations are in seconds, or have a unit: ms, s, m, h, d.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct StandaloneOptions {
    /// YAML file with settings; unknown keys are an error
    #[arg(long, value_name = "FILE", env = "ANABRANCH_CONFIG")]
    pub config: Option<PathBuf>,

    #[command(flatten)]
    pub listeners: ListenerOptions,
    #[command(flatten)]
    pub storage: StorageOptions,
    #[command(flatten)]
    pub backup: BackupSettings,
    #[command(flatten)]
    pub access: AccessOptions,
    #[command(flatten)]
    pub tables: TableOptions,
    #[command(flatten)]
    pub table_size: TableSizeOptions,
    #[command(flatten)]
    pub limits: LimitOptions,
    #[command(flatten)]
    pub autoscaling: AutoscalingOptions,
    #[command(flatten)]
    pub testing: TestingOptions,
    #[command(flatten)]
    pub resources: ResourceOptions,
    #[command(flatten)]
    pub memory: MemoryOptions,
    #[command(flatten)]
    pub process: ProcessOptions,
}

const EXAMPLES: &str = "\
Examples:
  As a local emulator:
    anabranch standalone --data-dir ./data --allow-anonymous --no-limits

  A server with access keys and TLS:
    anabranch standalone --data-dir /var/lib/anabranch \\
      --credentials /etc/anabranch/credentials.yaml \\
      --tls-listen 0.0.0.0:4568 --tls-cert server.pem --tls-key server.key

  The same with a config file (anabranch standalone --config anabranch.yaml):
    data-dir: /var/lib/anabranch
    credentials: /etc/anabranch/credentials.yaml
    tls-listen: 0.0.0.0:4568
    tls-cert: server.pem
    tls-key: server.key

  Connect to the server:
    anabranch streams create orders --shards 4
    aws --endpoint-url http://127.0.0.1:4567 kinesis list-streams
    curl http://127.0.0.1:9567/metrics";

#[derive(Debug, Args)]
#[command(next_help_heading = "Autoscaling")]
pub struct AutoscalingOptions {
    /// Never split or merge shards automatically, even for on-demand streams and for manifests with `autoscaling`
    #[arg(
        long, value_name = "true|false", env = "ANABRANCH_NO_AUTOSCALING", default_value = "false",
        default_missing_value = "true", num_args = 0..=1, require_equals = true, hide_possible_values = true,
        value_parser = BoolishValueParser::new()
    )]
    pub no_autoscaling: bool,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Tests")]
pub struct TestingOptions {
    /// Accept the rules of `anabranch faults`, which make calls fail. For the tests of an application
    #[arg(
        long, value_name = "true|false", env = "ANABRANCH_ALLOW_FAULTS", default_value = "false",
        default_missing_value = "true", num_args = 0..=1, require_equals = true, hide_possible_values = true,
        value_parser = BoolishValueParser::new()
    )]
    pub allow_faults: bool,
}

impl StandaloneOptions {
    /// Checks combinations of settings, wherever each setting comes from.
    pub fn validate(&self) -> Result<(), InvalidOptions> {
        self.listeners.validate()?;
        self.authentication()?;
        self.storage.validate()
    }

    /// The authentication method. Unlike a gateway, a single server has no default.
    pub fn authentication(&self) -> Result<Authentication, InvalidOptions> {
        self.access.authentication()?.ok_or_else(|| {
            let message = "no authentication method: set --credentials FILE to a file with access keys, or --allow-anonymous to accept any \
                           access key (for local use only)";
            InvalidOptions(message.to_owned())
        })
    }

    /// The memory for request bodies. Unfinished appends get as much again.
    pub(super) fn body_bytes_max(&self) -> usize {
        let budget = self.memory.budget();
        budget.server_bodies(self.resources.max_inflight_bytes)
    }

    /// The settings of `anabranch standalone` with these flags.
    #[cfg(test)]
    pub(super) fn from_flags(flags: &[&str]) -> Self {
        let command = Self::augment_args(clap::Command::new("standalone").no_binary_name(true));
        let matches = command.try_get_matches_from(flags).expect("valid flags");
        let options: Self = clap::FromArgMatches::from_arg_matches(&matches).expect("valid flags");
        options.validate().expect("valid settings");
        options
    }
}
