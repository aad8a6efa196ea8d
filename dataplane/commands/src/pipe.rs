//! `anabranch pipe`: runs a pipe on this machine, and controls pipes that run elsewhere.

mod catalog;

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, SystemTime};

use anabranch_client::command::{
    ClientArgs, Destination, Failure, Outcome, OutputArgs, group_digits, parse_duration,
    print_line, print_message,
};
use anabranch_client::{Operation, POSITION_FORMATS, Position, rfc3339, timestamp};
use anabranch_crds::{DesiredPipe, Manifests, Pipe};
use anabranch_pipes::{
    ConfiguredPipe, Environment, PipeState, Preview, PreviewedRecord, preview, replay,
    replay_to_pipe, start_of_replay,
};
use anabranch_process::{LogFormat, LogOptions, logging};
use anabranch_status::shapes::{Pipe as ListedPipe, PipeList};
use anabranch_wire::Timestamp;
use anabranch_wire::pipe_state::{PAUSED_STATE, UpdatePipeInput, UpdatePipeOutput};
use clap::{Args, Subcommand};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::pipes::{LocalFunctions, LocalWorker, follow_health, new_worker_id};

/// How long `pipe move --to latest` waits for the workers to stop the pipe.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Send the records of a stream to a function, a database or another target
///
/// Runs the pipes of a manifest, or a function on a stream, until ^C. The position is kept on the server, so the next start
/// resumes there.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub(super) struct PipeArgs {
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

  See what they would do with ten records, without an effect:
    anabranch pipe try -f pipes.yaml --records 10

  Control a pipe, wherever it runs:
    anabranch pipe pause payments
    anabranch pipe resume payments
    anabranch pipe skip payments
    anabranch pipe move payments --to 2h

  Replay dead letters after you have corrected the cause, to their pipe or into their stream:
    anabranch pipe replay --pipe payments
    anabranch pipe replay payments-failed";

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
    /// Checks the filter and each record, and that the pipe's buckets and its streams on this server exist. A function that
    /// transforms records is called. Nothing is written, so success does not prove that the target accepts the records.
    Try(TryArgs),
    /// Pause a pipe. It keeps its position
    Pause(ControlArgs),
    /// Resume a paused pipe
    Resume(ControlArgs),
    /// Skip the record that blocks a pipe
    ///
    /// The record goes to the destination in `onFailure`. Without one, it is discarded.
    Skip(ControlArgs),
    /// Reset a pipe to another position
    Move(MoveArgs),
    /// Send dead-lettered records again
    ///
    /// With --pipe, the running pipe delivers its own dead letters to its target. With a dead-letter stream, the records
    /// go back into their source streams, where all consumers see them again.
    Replay(ReplayArgs),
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

#[derive(Debug, Args)]
struct ReplayArgs {
    /// Dead-letter stream with the failure records
    #[arg(required_unless_present = "pipe")]
    stream: Option<String>,
    /// Pipe that delivers its dead letters again, from its stream or bucket
    #[arg(long, value_name = "NAME", conflicts_with = "stream")]
    pipe: Option<String>,
    /// Where to start: after an earlier replay, its time
    #[arg(long, value_name = POSITION_FORMATS, default_value = "trim-horizon")]
    from: Position,
    /// With `upsert`, let dead letters replace newer rows or documents with their keys
    #[arg(long, requires = "pipe", conflicts_with = "stream")]
    overwrite: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Commands whose names release 743f1a3 took for streams.
const LATER_COMMANDS: [&str; 4] = ["apply", "delete", "get", "list"];
/// The flags of `pipe STREAM` in that release that none of these commands has.
const FUNCTION_FLAGS: [&str; 4] = ["--runtime-api", "--from", "--function-timeout", "--log"];

/// Rewrites `pipe list --runtime-api ADDRESS` to `pipe --runtime-api ADDRESS list`. After a flag, clap expects no command.
pub(super) fn move_stream_behind_flags(arguments: &mut [OsString]) {
    let is_function_flag = |word: &OsString| {
        let name = word.to_str().and_then(|word| word.split('=').next());
        name.is_some_and(|name| FUNCTION_FLAGS.contains(&name))
    };
    if let [_, command, words @ ..] = arguments
        && *command == "pipe"
        && let [stream, flags @ ..] = &*words
        && LATER_COMMANDS.iter().any(|name| stream == name)
        && flags.iter().any(is_function_flag)
    {
        words.rotate_left(1);
    }
}

pub(super) async fn run(args: PipeArgs) -> Result<Outcome, Failure> {
    match args.command {
        Some(PipeCommand::Apply(args)) => catalog::apply(args).await,
        Some(PipeCommand::List(args)) => catalog::list(args).await,
        Some(PipeCommand::Get(args)) => catalog::get(args).await,
        Some(PipeCommand::Try(args)) => try_pipes(args).await,
        Some(PipeCommand::Pause(control)) => set_paused(&control, true).await,
        Some(PipeCommand::Resume(control)) => set_paused(&control, false).await,
        Some(PipeCommand::Skip(control)) => skip_record(&control).await,
        Some(PipeCommand::Move(target)) => move_pipe(target).await,
        Some(PipeCommand::Replay(replay)) => match &replay.pipe {
            Some(pipe) => replay_in_pipe(pipe, &replay).await,
            None => replay_failures(replay).await,
        },
        Some(PipeCommand::Delete(args)) => catalog::delete(args).await,
        None => run_pipes(args).await,
    }
}

fn read(file: &Path) -> Result<Manifests, Failure> {
    let manifests = Manifests::read_files(&[file.to_owned()]);
    let manifests = manifests.map_err(|error| Failure::Other(anyhow::Error::new(error)))?;
    if manifests.pipes.is_empty() {
        return Err(Failure::usage("the file has no document of the kind Pipe"));
    }
    Ok(manifests)
}

/// Opens the Runtime API of each function, until the environment is dropped.
async fn environment(
    pipes: &[DesiredPipe],
    client: &ClientArgs,
    runtime_api: SocketAddr,
) -> Result<Environment, Failure> {
    let kinesis = Arc::new(client.connect()?);
    let mut functions = LocalFunctions::new(runtime_api);
    for pipe in pipes {
        functions.open(pipe, None).await?;
    }
    Ok(functions.environment(&kinesis)?)
}

async fn try_pipes(args: TryArgs) -> Result<Outcome, Failure> {
    let Manifests {
        pipes,
        secrets,
        streams,
        ..
    } = read(&args.file)?;
    let streams: Vec<_> = streams.into_iter().map(|it| it.stream_name).collect();
    let environment = Arc::new(environment(&pipes, &args.client, args.runtime_api).await?);
    let mut is_refused = false;
    for pipe in ConfiguredPipe::all(&pipes, &secrets) {
        let name = &pipe.pipe.name;
        let stream = &pipe.pipe.stream;
        print_line(&format!("{name}: the first records of {stream}"))?;
        let show = |record: PreviewedRecord| {
            is_refused |= matches!(record.preview, Preview::Refused(_));
            let data = String::from_utf8_lossy(&record.data);
            let result = match record.preview {
                Preview::Skipped => "skipped: no pattern of the filter matches".to_owned(),
                Preview::Unreadable => "skipped: the filter cannot read it as JSON".to_owned(),
                Preview::Blank => "skipped: it is empty".to_owned(),
                Preview::Dropped => "dropped by the function".to_owned(),
                Preview::Sent(effect) => format!("would {effect}"),
                Preview::Refused(reason) => format!("rejected: {reason}"),
            };
            let shard = record.shard;
            let number = record.sequence_number;
            let data = Destination::stdout().field(&data);
            let result = Destination::stdout().field(&result);
            // The output may be closed.
            let _ = print_line(&format!("{shard} {number} {data}\n    {result}"));
        };
        let previewed = preview(&pipe, &environment, &streams, args.records, show).await;
        for warning in previewed.map_err(|error| anyhow::anyhow!("{name}: {error}"))? {
            print_message(&format!("warning: {name}: {warning}"));
        }
    }
    Ok(if is_refused {
        Outcome::Partly
    } else {
        Outcome::Done
    })
}

async fn run_pipes(args: PipeArgs) -> Result<Outcome, Failure> {
    let manifests = match (&args.file, &args.stream) {
        (Some(file), _) => read(file)?,
        (None, Some(stream)) => Manifests {
            pipes: vec![function_on(stream, &args)?],
            ..Manifests::default()
        },
        (None, None) => return Err(Failure::usage("name a stream, or a file with pipes")),
    };
    logging::install(&LogOptions {
        format: LogFormat::Text,
        filter: args.log.clone(),
    })?;
    let Manifests { pipes, secrets, .. } = manifests;
    let names: Vec<_> = pipes.iter().map(|pipe| pipe.name.as_str()).collect();
    let tasks = anabranch_process::Tasks::default();
    let worker = LocalWorker::start(
        (&names.join(","), new_worker_id()),
        environment(&pipes, &args.client, args.runtime_api).await?,
        &tasks,
    );
    worker.replace(ConfiguredPipe::all(&pipes, &secrets));
    let reports = Arc::clone(&worker.reports);
    let output = args.output;
    let showing = follow_health(Arc::clone(&reports), |name, health| {
        output.print_status(&format!("{name}: {}", health.state));
    });
    tokio::select! {
        () = showing => {}
        result = anabranch_process::stop_signal() => drop(result?),
        failure = tasks.failure() => return Err(Failure::Other(failure.into())),
    }
    tasks.stop().await;
    for (name, report) in &*reports.lock().unwrap_or_else(PoisonError::into_inner) {
        let health = report.health();
        let [sent, given_up] = [health.sent, health.given_up].map(group_digits);
        output.print_status(&format!(
            "{name}: {sent} records sent, {given_up} dead-lettered or discarded"
        ));
    }
    Ok(Outcome::Interrupted)
}

/// The pipe of a function that the user starts.
fn function_on(stream: &str, args: &PipeArgs) -> Result<DesiredPipe, Failure> {
    let manifest = json!({
        "apiVersion": "anabranch.dev/v1alpha1",
        "kind": "Pipe",
        "metadata": { "name": args.name.as_deref().unwrap_or(stream) },
        "spec": {
            "stream": stream,
            "from": start(args.from.clone()),
            "to": { "function": {
                "timeout": format!("{}ms", args.function_timeout.as_millis()),
            } },
        },
    });
    let pipe: Pipe = serde_json::from_value(manifest).map_err(anyhow::Error::new)?;
    DesiredPipe::of(&pipe).map_err(|error| Failure::usage(error.to_string()))
}

/// The position as in a manifest.
fn start(position: Position) -> String {
    match position.resolve(SystemTime::now()) {
        Position::TrimHorizon => "TrimHorizon".to_owned(),
        Position::Latest => "Latest".to_owned(),
        Position::Time(time) => rfc3339(time),
        Position::At(number) | Position::After(number) => number,
        Position::Ago(_) => unreachable!("resolved above"),
    }
}

async fn set_paused(args: &ControlArgs, is_paused: bool) -> Result<Outcome, Failure> {
    let update = UpdatePipeInput {
        is_paused: Some(is_paused),
        ..update_of(args)
    };
    let done = if is_paused { "pauses" } else { "resumes" };
    send(args, &update, done).await
}

async fn listed(args: &ControlArgs) -> Result<Option<ListedPipe>, Failure> {
    let kinesis = args.client.connect()?;
    let listed: PipeList = kinesis.call(Operation::LIST_PIPES, &json!({})).await?;
    Ok((listed.pipes.into_iter()).find(|it| it.pipe_name == args.pipe))
}

async fn skip_record(args: &ControlArgs) -> Result<Outcome, Failure> {
    let Some(pipe) = listed(args).await? else {
        let name = &args.pipe;
        let text =
            format!("no pipe {name}, or the key lacks kinesis:ListStreamConsumers for its stream");
        return Err(Failure::Other(anyhow::anyhow!(text)));
    };
    let Some(record) = pipe.blocked else {
        let text = format!("{} is not blocked by a record", args.pipe);
        return Err(Failure::Other(anyhow::anyhow!(text)));
    };
    let done = format!("skips record {}", record.sequence_number);
    let update = UpdatePipeInput {
        skip_record: Some(record),
        ..update_of(args)
    };
    send(args, &update, &done).await
}

async fn move_pipe(args: MoveArgs) -> Result<Outcome, Failure> {
    let has_paused = args.to == Position::Latest && pause_for_move(&args.control).await?;
    let start = match start(args.to) {
        latest if latest == "Latest" => rfc3339(timestamp(SystemTime::now())),
        start => start,
    };
    let done = format!("resumes at {start}");
    let update = UpdatePipeInput {
        start: Some(start),
        is_paused: has_paused.then_some(false),
        ..update_of(&args.control)
    };
    send(&args.control, &update, &done).await
}

/// A running pipe would deliver records behind the new position until it notices the move, and then again. Returns whether this
/// has paused it.
async fn pause_for_move(args: &ControlArgs) -> Result<bool, Failure> {
    // The user may lack the permission to list pipes.
    let pipe = listed(args).await.ok().flatten();
    if pipe.is_none_or(|it| it.is_paused || it.has_lost_worker) {
        return Ok(false);
    }
    let update = UpdatePipeInput {
        is_paused: Some(true),
        ..update_of(args)
    };
    let kinesis = args.client.connect()?;
    let UpdatePipeOutput {} = kinesis.call(Operation::UPDATE_PIPE, &update).await?;
    print_message(&format!("{} is paused until it has moved", args.pipe));
    let deadline = Instant::now() + PAUSE_TIMEOUT;
    // `is_paused` says only that it was asked to.
    let runs = |it: ListedPipe| it.state != PAUSED_STATE && !it.has_lost_worker;
    while Instant::now() < deadline && listed(args).await.ok().flatten().is_none_or(runs) {
        sleep(POLL_INTERVAL).await;
    }
    Ok(true)
}

fn update_of(args: &ControlArgs) -> UpdatePipeInput {
    UpdatePipeInput {
        pipe_name: args.pipe.clone(),
        ..UpdatePipeInput::default()
    }
}

async fn send(
    args: &ControlArgs,
    update: &UpdatePipeInput,
    done: &str,
) -> Result<Outcome, Failure> {
    let kinesis = args.client.connect()?;
    let UpdatePipeOutput {} = kinesis.call(Operation::UPDATE_PIPE, update).await?;
    print_line(&format!("{} {done} within seconds", args.pipe))?;
    Ok(Outcome::Done)
}

async fn replay_in_pipe(pipe: &str, args: &ReplayArgs) -> Result<Outcome, Failure> {
    let from = match args.from.clone().resolve(SystemTime::now()) {
        Position::TrimHorizon => 0,
        Position::Time(time) => time.as_millis(),
        _ => return Err(Failure::usage("with --pipe, --from takes a time")),
    };
    let state = PipeState::new(Arc::new(args.client.connect()?));
    let failed = |error: String| Failure::Other(anyhow::Error::msg(error));
    let replayed = replay_to_pipe(&state, pipe, from, args.overwrite).await;
    let (result, until) = replayed.map_err(failed)?;
    let [delivered, rejected] = [result.delivered, result.rejected].map(group_digits);
    let mut counts = format!("{delivered} records delivered, {rejected} dead-lettered again");
    if result.was_interrupted {
        counts.push_str(", or more just before an interruption");
    }
    match result.error {
        Some(error) if result.can_continue => {
            let from = start_of_replay(from);
            let advice = format!("to continue without duplicates, use --from {from}");
            return Err(failed(format!("{error} ({counts}; {advice})")));
        }
        Some(error) => return Err(failed(error)),
        None => {}
    }
    let until = rfc3339(Timestamp(until));
    // A closed output must not turn a partial replay into a success.
    let _ = print_line(&format!("{counts}; next time, use --from {until}"));
    if result.incomplete > 0 {
        print_incomplete(result.incomplete);
    }
    Ok(match result.rejected + result.incomplete {
        0 => Outcome::Done,
        _ => Outcome::Partly,
    })
}

fn print_incomplete(count: u64) {
    let _ = print_line(&format!(
        "{count} failure records name only the sequence numbers of their records, which are too large: read them with `anabranch get`"
    ));
}

async fn replay_failures(args: ReplayArgs) -> Result<Outcome, Failure> {
    let kinesis = Arc::new(args.client.connect()?);
    let from = match args.from {
        Position::Latest => Position::Time(timestamp(SystemTime::now())),
        from => from.resolve(SystemTime::now()),
    };
    let replayed = replay(&kinesis, &args.stream.unwrap_or_default(), &from).await;
    let replayed = replayed.map_err(|error| Failure::Other(anyhow::Error::msg(error)))?;
    let records = group_digits(replayed.records as u64);
    let next = match replayed.until.map_or(from, Position::Time) {
        Position::TrimHorizon => start_of_replay(0),
        position => start(position),
    };
    // A closed output must not turn a partial replay into a success.
    let _ = print_line(&format!(
        "{records} records are in their streams again; next time, use --from {next}"
    ));
    if replayed.incomplete > 0 {
        print_incomplete(replayed.incomplete as u64);
        return Ok(Outcome::Partly);
    }
    Ok(Outcome::Done)
}
