//! `anabranch pipe`: runs a pipe on this machine, and controls pipes that run elsewhere.

mod catalog;
mod control;
mod dead_letters;
mod local;
mod missing_stream;
pub(crate) mod wait;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anabranch_client::command::{ClientArgs, Failure, Outcome, OutputArgs, parse_duration};
use anabranch_client::{POSITION_FORMATS, Position, rfc3339};
use clap::{Args, Subcommand};

/// Send the records of a stream to a function, a database or another target
///
/// Runs the pipes of a manifest, or a function on a stream, until ^C. The position is kept on the server, so the next start
/// resumes there.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub struct PipeArgs {
    #[command(subcommand)]
    command: Option<PipeCommand>,

    /// Stream to process with a function
    #[arg(required_unless_present = "file")]
    stream: Option<String>,

    /// YAML file with pipes, and the Secrets that they use
    #[arg(long, short, value_name = "FILE", conflicts_with = "stream")]
    file: Option<PathBuf>,

    /// Name of the pipe, under which the server keeps its position. Each function on a stream needs its own [default: STREAM]
    #[arg(long, value_name = "NAME", conflicts_with = "file")]
    name: Option<String>,

    /// Address for the function's own processes: start them with AWS_LAMBDA_RUNTIME_API set to this
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9001")]
    runtime_api: SocketAddr,

    /// Where a new pipe starts
    #[arg(long, value_name = POSITION_FORMATS, default_value = "trim-horizon", conflicts_with = "file")]
    from: Position,

    /// How long one call of the function may take
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration, conflicts_with = "file")]
    function_timeout: Duration,

    /// Log filter: a level, or levels by module
    #[arg(
        long,
        value_name = "FILTER",
        env = "ANABRANCH_LOG",
        default_value = "warn,anabranch_pipes=error"
    )]
    log: String,

    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const EXAMPLES: &str = "\
Examples:
  A handler for AWS Lambda, in two terminals:
    anabranch pipe payments --runtime-api 127.0.0.1:9001
    AWS_LAMBDA_RUNTIME_API=127.0.0.1:9001 python -m awslambdaric app.handler

  A second handler on the same stream:
    anabranch pipe payments --name audit --runtime-api 127.0.0.1:9002

  The pipes of a manifest, as in a cluster:
    anabranch pipe -f pipes.yaml

  Let a single server run them, also after its restart:
    anabranch pipe apply -f pipes.yaml --data-dir /var/lib/anabranch
    anabranch pipe list

  See what they would do with ten records, without writing any:
    anabranch pipe try -f pipes.yaml --records 10

  Control a pipe, wherever it runs:
    anabranch pipe pause payments
    anabranch pipe resume payments
    anabranch pipe skip payments
    anabranch pipe move payments --to 2h

  Read dead letters, and replay or discard them:
    anabranch pipe dead payments
    anabranch pipe replay payments --all
    anabranch pipe discard payments ID
    anabranch pipe dead payments | grep 4711 | anabranch pipe replay payments -";

#[derive(Debug, Subcommand)]
enum PipeCommand {
    /// Create or change pipes on a single server
    ///
    /// The server stores and runs them. The command needs the file admin-key of the server's data directory.
    Apply(catalog::ApplyArgs),
    /// List the pipes of a server with their states
    List(catalog::ListArgs),
    /// Print the manifests of a single server's pipes, without their Secrets
    Get(catalog::GetArgs),
    /// Dry run: show what a pipe would do with the first records
    ///
    /// Prints each document with its verdict. Checks that the pipe's streams, buckets and tables exist, and that the server of an
    /// HTTP endpoint responds. A function is called only if it transforms records. No record is written, so success does not prove
    /// that the target accepts the records. PostgreSQL gets the rows in a transaction that is rolled back, which can advance a
    /// sequence.
    Try(TryArgs),
    /// Pause a pipe, and wait until it has stopped. It keeps its position
    ///
    /// The exit code is 3 if the pipe has not stopped after 30 seconds.
    Pause(ControlArgs),
    /// Resume a paused pipe
    Resume(ControlArgs),
    /// Skip the record that blocks a pipe
    ///
    /// The record goes to the destination in `onFailure`. Without one, it is discarded, and `pipe replay` can still deliver it.
    /// The command waits up to 30 seconds for the pipe, and names the next record that blocks it.
    Skip(ControlArgs),
    /// Reset a pipe to another position
    Move(MoveArgs),
    /// Wait until a pipe has processed all records that its source has now
    ///
    /// The exit code is 3 if dead letters or discarded records wait for a replay, or if the pipe may have lost records.
    Wait(wait::WaitArgs),
    Dead(dead_letters::DeadArgs),
    Replay(dead_letters::ReplayArgs),
    Discard(dead_letters::DiscardArgs),
    /// Delete a pipe with its position
    ///
    /// An applied pipe needs the file admin-key. Any other pipe must no longer run.
    Delete(catalog::DeleteArgs),
}

#[derive(Debug, Args)]
struct TryArgs {
    /// YAML file with pipes, and the Secrets that they use
    #[arg(long, short, value_name = "FILE")]
    file: PathBuf,
    /// Number of records
    #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 10)]
    records: usize,
    /// Address for the process of a function that transforms records
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9001")]
    runtime_api: SocketAddr,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
struct ControlArgs {
    /// Name of the pipe
    pipe: String,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
struct MoveArgs {
    /// New position: a time, how long ago, a sequence number, `latest` or `trim-horizon`
    #[arg(long, value_name = POSITION_FORMATS)]
    to: Position,
    #[command(flatten)]
    control: ControlArgs,
}

pub async fn run(args: PipeArgs) -> Result<Outcome, Failure> {
    match args.command {
        Some(PipeCommand::Apply(args)) => catalog::apply(args).await,
        Some(PipeCommand::List(args)) => catalog::list(args).await,
        Some(PipeCommand::Get(args)) => catalog::get(args).await,
        Some(PipeCommand::Try(args)) => local::try_pipes(args).await,
        Some(PipeCommand::Pause(args)) => control::pause(&args).await,
        Some(PipeCommand::Resume(args)) => control::resume(&args).await,
        Some(PipeCommand::Skip(args)) => control::skip_record(&args).await,
        Some(PipeCommand::Move(args)) => control::move_pipe(args).await,
        Some(PipeCommand::Wait(args)) => wait::run(args).await,
        Some(PipeCommand::Dead(args)) => dead_letters::show(&args).await,
        Some(PipeCommand::Replay(args)) => dead_letters::replay(args).await,
        Some(PipeCommand::Discard(args)) => dead_letters::discard(args).await,
        Some(PipeCommand::Delete(args)) => catalog::delete(args).await,
        None => local::run_pipes(args).await,
    }
}

/// Formats a position as the field `from` of a manifest has it.
fn manifest_position(position: Position) -> String {
    match position.resolve(SystemTime::now()) {
        Position::TrimHorizon => "TrimHorizon".to_owned(),
        Position::Latest => "Latest".to_owned(),
        Position::Time(time) => rfc3339(time),
        Position::At(number) | Position::After(number) => number,
        Position::Ago(_) => unreachable!("resolved above"),
    }
}
