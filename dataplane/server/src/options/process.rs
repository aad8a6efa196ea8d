//! The settings that every server has: its log, its threads and the time for a stop.

use std::time::Duration;

use anabranch_client::command::parse_duration;
use anabranch_process::{LogFormat, LogOptions, logging};
use clap::Args;

#[derive(Debug, Args)]
#[command(next_help_heading = "Process")]
pub struct ProcessOptions {
    /// Log format
    #[arg(
        long,
        value_name = "text|json",
        env = "ANABRANCH_LOG_FORMAT",
        default_value = "text",
        hide_possible_values = true
    )]
    pub log_format: LogFormat,

    /// Log filter: a level, or levels by module, such as `info,anabranch_gateway=debug`
    #[arg(
        long,
        value_name = "FILTER",
        env = "ANABRANCH_LOG",
        default_value = "info"
    )]
    pub log: String,

    /// How long to wait for requests in flight after SIGTERM or ^C
    #[arg(long, value_name = "TIME", env = "ANABRANCH_SHUTDOWN_GRACE", default_value = "5s", value_parser = parse_duration)]
    pub shutdown_grace: Duration,

    /// Number of worker threads [default: one per CPU; for `anabranch shard` and `anabranch gateway`: one per two CPUs]
    #[arg(long, value_name = "COUNT", env = "ANABRANCH_WORKER_THREADS")]
    pub worker_threads: Option<usize>,
}

impl ProcessOptions {
    pub(crate) fn install_logging(&self) -> anyhow::Result<()> {
        logging::install(&LogOptions {
            format: self.log_format,
            filter: self.log.clone(),
        })
    }
}
