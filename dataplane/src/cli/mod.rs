//! The `anabranch` command line. Each subcommand declares its own flags, and this file lists the subcommands and calls them.
//!
//! Exit codes: 0 success, 1 error, 2 invalid usage, 3 partial success, 130 interrupted.

mod config_file;
#[cfg(test)]
mod options_test;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use anabranch_client::command::{Failure, Outcome, block_on};
use anabranch_commands::{
    bench, completions, consumers, get, kubectl, pipe, put, queue, records, reshard, shards,
    status, streams, tail,
};
use anabranch_server::maintenance::{backup, check, restore};
use anabranch_server::{cluster, runtime, standalone};
use clap::{ArgMatches, Args as _, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use rustix::fs::Mode;

#[derive(Debug, Parser)]
#[command(
    name = "anabranch",
    version,
    about = "A server for the Amazon Kinesis Data Streams API, and a client",
    long_about = "A server for the Amazon Kinesis Data Streams API, for one machine or a Kubernetes cluster, and a \
                  client that works with every Kinesis endpoint.",
    after_long_help = EXAMPLES,
    max_term_width = 110,
    propagate_version = true,
    arg_required_else_help = true
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
Examples:
  anabranch standalone --data-dir ./data --allow-anonymous     start a server on 127.0.0.1:4567
  anabranch streams create orders --shards 4                   create a stream
  seq 1000 | anabranch put orders                              write one record per line
  anabranch tail orders --from trim-horizon                    print all records, then wait for new ones
  anabranch reshard orders --to 8                              double the number of shards, under load
  anabranch status                                             see what all streams do, and what is wrong

Environment:
  ANABRANCH_ENDPOINT, AWS_ENDPOINT_URL_KINESIS, AWS_ENDPOINT_URL   endpoint of the client commands
  AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN      credentials (optional for a local endpoint)

Exit codes:
  0 success   1 error   2 invalid usage   3 partial success   130 interrupted";

#[derive(Debug, Subcommand)]
enum Command {
    Standalone(Box<standalone::StandaloneOptions>),
    Gateway(Box<cluster::GatewayOptions>),
    Shard(Box<cluster::ShardOptions>),
    Worker(Box<cluster::WorkerOptions>),
    Function(Box<cluster::FunctionOptions>),
    Status(status::StatusArgs),
    Put(put::PutArgs),
    Tail(tail::TailArgs),
    Get(get::GetArgs),
    Records(records::RecordsArgs),
    Streams(streams::StreamsArgs),
    Shards(shards::ShardsArgs),
    Consumers(consumers::ConsumersArgs),
    Queue(Box<queue::QueueArgs>),
    Pipe(Box<pipe::PipeArgs>),
    Reshard(reshard::ReshardArgs),
    Bench(bench::BenchArgs),
    Check(check::CheckArgs),
    Backup(Box<backup::BackupArgs>),
    Restore(Box<restore::RestoreArgs>),
    Completions(completions::CompletionsArgs),
}

/// Runs the command of the process arguments and returns its exit code.
pub fn main() -> ExitCode {
    completions::answer_shell(Cli::command);
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    bench::forward_help(&mut arguments);
    pipe::move_stream_behind_flags(&mut arguments);

    let program = arguments.first();
    let outcome = if program.is_some_and(|program| kubectl::is_plugin(program)) {
        kubectl::run(&arguments[1..])
    } else {
        parse(&arguments).and_then(|cli| run(cli.command))
    };
    match outcome {
        Ok(outcome) => outcome.exit_code(),
        Err(failure) => failure.report(),
    }
}

/// Parses `arguments`. Values from the config file become defaults, below flags and environment variables.
fn parse(arguments: &[OsString]) -> Result<Cli, Failure> {
    let matches = Cli::command().try_get_matches_from(arguments)?;
    let Some(path) = config_path(&matches) else {
        return Ok(Cli::from_arg_matches(&matches)?);
    };

    let settings = config_file::read(&path, &setting_names())?;
    let with_settings = Cli::command()
        .mut_subcommand("standalone", |command| {
            config_file::set_defaults(command, &settings)
        })
        .try_get_matches_from(arguments)
        .map_err(|error| Failure::in_config_file(&path, &error))?;
    Ok(Cli::from_arg_matches(&with_settings)?)
}

/// The config file from `--config` or `ANABRANCH_CONFIG`. Only `standalone` has one.
fn config_path(matches: &ArgMatches) -> Option<PathBuf> {
    let standalone = matches.subcommand_matches("standalone")?;
    standalone.get_one::<PathBuf>("config").cloned()
}

/// All keys that a config file accepts: the long flags, except `--config`.
fn setting_names() -> Vec<String> {
    standalone::StandaloneOptions::augment_args(clap::Command::new("standalone"))
        .get_arguments()
        .filter_map(|argument| argument.get_long())
        .filter(|name| *name != "config")
        .map(str::to_owned)
        .collect()
}

fn run(command: Command) -> Result<Outcome, Failure> {
    // Every file and folder of a command is private, also those that RocksDB creates. The load generator inherits the umask.
    if !matches!(command, Command::Bench(_)) {
        rustix::process::umask(Mode::RWXG | Mode::RWXO);
    }
    match command {
        Command::Standalone(options) => standalone::run(&options),
        Command::Gateway(options) => cluster::run_gateway(&options),
        Command::Shard(options) => cluster::run_shard_pod(&options),
        Command::Worker(options) => cluster::run_worker(&options),
        Command::Function(options) => cluster::run_function(&options),
        Command::Completions(args) => completions::run(&args),
        Command::Bench(args) => Err(bench::run(&args)),
        Command::Check(args) => check::run(&args),
        Command::Backup(args) => block_on(backup::run(*args)),
        Command::Restore(args) => restore::run(&args),
        Command::Status(args) => block_on(status::run(args)),
        Command::Put(args) => block_on(put::run(args)),
        Command::Tail(args) => block_on(tail::run(args)),
        Command::Get(args) => block_on(get::run(args)),
        Command::Records(args) => block_on(records::run(args)),
        Command::Streams(args) => block_on(streams::run(args)),
        Command::Shards(args) => block_on(shards::run(args)),
        Command::Consumers(args) => block_on(consumers::run(args)),
        Command::Queue(args) => block_on(queue::run(*args)),
        Command::Pipe(args) => runtime::build(None)?.block_on(pipe::run(*args)),
        Command::Reshard(args) => block_on(reshard::run(args)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }
}
