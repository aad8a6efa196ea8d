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
    bench, channels, completions, consumers, failover, faults, get, kubectl, manifests, pipe, put,
    queue, records, reshard, shards, status, streams, support_bundle, tail,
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
  Start a server on 127.0.0.1:4567:
    anabranch standalone --allow-anonymous

  Create a stream, write one record per line, and read all records:
    anabranch streams create orders --shards 4
    seq 1000 | anabranch put orders
    anabranch tail orders --from trim-horizon

  Create or change streams, queues and pipes from manifests:
    anabranch apply -f orders.yaml

  See what all streams do, and what is wrong:
    anabranch status

Environment:
  The endpoint of the client commands:
    ANABRANCH_ENDPOINT, AWS_ENDPOINT_URL_KINESIS, AWS_ENDPOINT_URL
  Credentials, which are optional for a local endpoint:
    AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN

Exit codes:
  0 success   1 error   2 invalid usage   3 partial success   130 interrupted";

/// `standalone -h`. The server has about 80 flags, and a first start needs only these.
const STANDALONE_SUMMARY: &str = "\
Run a server on this machine

Usage: anabranch standalone <--allow-anonymous|--credentials FILE> [OPTIONS]

Common options:
  --allow-anonymous           Accept any access key, like an emulator
  --credentials <FILE>        YAML file with access keys and their permissions
  --data-dir <DIR>            Directory for all data [default: anabranch-data]
  --listen <HOST:PORT>        The Kinesis API [default: 127.0.0.1:4567]
  --admin-listen <HOST:PORT>  Console and metrics [default: 127.0.0.1:9567]
  --manifests <DIR>           Streams, queues and pipes to apply at the start
  --object-store <URL>        Bucket for old records and the backup
  --no-limits                 Remove the rate limits and quotas of AWS
  --config <FILE>             YAML file with settings

`anabranch standalone --help` lists all options, also those for TLS and tuning.
";

// The help lists the commands in this order: those of a client, of a single server, and of the pods of a cluster.
#[derive(Debug, Subcommand)]
enum Command {
    Status(status::StatusArgs),
    Streams(streams::StreamsArgs),
    Put(put::PutArgs),
    Tail(tail::TailArgs),
    Get(get::GetArgs),
    Records(records::RecordsArgs),
    Apply(manifests::ApplyArgs),
    Diff(manifests::DiffArgs),
    Delete(manifests::DeleteArgs),
    Pipe(Box<pipe::PipeArgs>),
    Queue(Box<queue::QueueArgs>),
    Channels(channels::ChannelsArgs),
    Consumers(consumers::ConsumersArgs),
    Failover(failover::FailoverArgs),
    Shards(shards::ShardsArgs),
    Reshard(reshard::ReshardArgs),
    Faults(Box<faults::FaultsArgs>),
    Bench(bench::BenchArgs),
    SupportBundle(Box<support_bundle::SupportBundleArgs>),
    Completions(completions::CompletionsArgs),
    Standalone(Box<standalone::StandaloneOptions>),
    Check(check::CheckArgs),
    Backup(Box<backup::BackupArgs>),
    Restore(Box<restore::RestoreArgs>),
    Gateway(Box<cluster::GatewayOptions>),
    Shard(Box<cluster::ShardOptions>),
    Worker(Box<cluster::WorkerOptions>),
    Function(Box<cluster::FunctionOptions>),
}

/// Runs the command of the process arguments and returns its exit code.
pub fn main() -> ExitCode {
    completions::answer_shell(Cli::command);
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    bench::forward_help(&mut arguments);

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
    let mut command = Cli::command();
    // clap would show a replaced help also for `--help`.
    if arguments.iter().any(|word| word == "-h") {
        command = command.mut_subcommand("standalone", |standalone| {
            standalone.override_help(STANDALONE_SUMMARY)
        });
    }
    let matches = command.try_get_matches_from(arguments)?;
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
        Command::SupportBundle(args) => block_on(support_bundle::run(*args)),
        Command::Status(args) => block_on(status::run(args)),
        Command::Put(args) => block_on(put::run(args)),
        Command::Tail(args) => block_on(tail::run(args)),
        Command::Get(args) => block_on(get::run(args)),
        Command::Records(args) => block_on(records::run(args)),
        Command::Apply(args) => block_on(manifests::apply(args)),
        Command::Diff(args) => block_on(manifests::diff(args)),
        Command::Delete(args) => block_on(manifests::delete(args)),
        Command::Streams(args) => block_on(streams::run(args)),
        Command::Shards(args) => block_on(shards::run(args)),
        Command::Channels(args) => block_on(channels::run(args)),
        Command::Consumers(args) => block_on(consumers::run(args)),
        Command::Failover(args) => block_on(failover::run(args)),
        Command::Faults(args) => block_on(faults::run(*args)),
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

    #[test]
    fn a_stream_may_have_the_name_of_a_subcommand() {
        for (line, name) in [
            ("consumers -o json -- import", "import"),
            ("pipe --from latest -- list", "list"),
        ] {
            let words = ["anabranch"].into_iter().chain(line.split(' '));
            let arguments: Vec<_> = words.map(OsString::from).collect();
            let parsed = format!("{:?}", parse(&arguments).ok());
            let expected = format!("command: None, stream: Some({name:?})");
            assert!(parsed.contains(&expected), "{line}");
        }
    }

    #[test]
    fn the_summary_of_standalone_fits_a_screen_and_has_only_flags_that_exist() {
        assert!(STANDALONE_SUMMARY.lines().count() <= 24);
        assert!(STANDALONE_SUMMARY.lines().all(|line| line.len() <= 80));
        let names = setting_names();
        let options = STANDALONE_SUMMARY
            .lines()
            .filter_map(|line| line.strip_prefix("  --"));
        for name in options.filter_map(|option| option.split(' ').next()) {
            assert!(
                name == "config" || names.contains(&name.to_owned()),
                "{name}"
            );
        }
    }

    #[test]
    fn no_example_wraps_in_a_terminal_of_80_columns() {
        let mut commands = vec![Cli::command()];
        while let Some(command) = commands.pop() {
            let afterword = command.get_after_long_help().map(ToString::to_string);
            for line in afterword.unwrap_or_default().lines() {
                let is_example = line.starts_with(' ');
                assert!(!is_example || line.chars().count() <= 80, "{line}");
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }
}
