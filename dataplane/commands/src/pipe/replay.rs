//! `anabranch pipe replay`: sends dead letters again, either to the target of their pipe or into their source streams.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::sync::Arc;

use anabranch_client::command::{Failure, Outcome, group_digits, print_line, print_message};
use anabranch_client::{Kinesis, Operation, Position, rfc3339};
use anabranch_pipe_api::dead_letters::{HandleDeadLettersInput, is_id_of};
use anabranch_pipes::{FinishedReplay, PipeState, replay, replay_to_pipe, start_of_replay};
use anabranch_status::shapes::Pipe;
use anabranch_wire::Timestamp;

use super::{ReplayArgs, dead_letters, manifest_position};
use crate::admin::status_of_pipes;
use crate::server_time;

pub(super) async fn run(mut args: ReplayArgs) -> Result<Outcome, Failure> {
    if !args.all && args.ids.is_empty() {
        args.ids = piped_ids(&args).await?;
    }
    if args.all || !args.ids.is_empty() {
        let chosen = HandleDeadLettersInput {
            pipe_name: args.pipe.or(args.stream).unwrap_or_default(),
            all: args.all,
            overwrite: args.overwrite,
            ids: args.ids,
        };
        return dead_letters::replay(&args.client, chosen).await;
    }
    match &args.pipe {
        Some(pipe) => replay_in_pipe(pipe, &args).await,
        None if args.overwrite => Err(Failure::usage("--overwrite needs IDs, --all or --pipe")),
        None => replay_into_streams(args).await,
    }
}

/// The IDs on standard input, if the command names a pipe. The name of a dead-letter stream keeps its meaning.
async fn piped_ids(args: &ReplayArgs) -> Result<Vec<String>, Failure> {
    let may_have_ids = args.from == Position::TrimHorizon && !io::stdin().is_terminal();
    let Some(name) = args.stream.as_ref().filter(|_| may_have_ids) else {
        return Ok(Vec::new());
    };
    let pipes = status_of_pipes(&args.client.connect()?)
        .await
        .unwrap_or_default();
    let is_pipe = pipes
        .iter()
        .any(|pipe| pipe.pipe_name == *name && pipe.dead_letters.is_some());
    let is_stream = pipes
        .iter()
        .filter_map(|pipe| pipe.dead_letters.as_ref())
        .any(|letters| letters.stream.as_ref() == Some(name));
    if is_stream || !is_pipe {
        return Ok(Vec::new());
    }
    let ids = dead_letters::read_ids()?;
    let are_its_own = ids.iter().any(|id| is_id_of(name, id));
    Ok(if are_its_own { ids } else { Vec::new() })
}

/// Asks the running pipe to deliver its own dead letters again.
async fn replay_in_pipe(pipe: &str, args: &ReplayArgs) -> Result<Outcome, Failure> {
    let kinesis = Arc::new(args.client.connect()?);
    let from = match server_time::resolve(&kinesis, args.from.clone()).await? {
        Position::TrimHorizon => 0,
        Position::Time(time) => time.as_millis(),
        _ => return Err(Failure::usage("with --pipe, --from takes a time")),
    };
    let state = PipeState::new(kinesis);
    let failed = |error: String| Failure::Other(anyhow::Error::msg(error));
    let FinishedReplay { result, until } = replay_to_pipe(&state, pipe, from, args.overwrite)
        .await
        .map_err(failed)?;

    let delivered = group_digits(result.delivered);
    let rejected = group_digits(result.rejected);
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

/// Puts the records of a dead-letter stream back into their source streams.
async fn replay_into_streams(args: ReplayArgs) -> Result<Outcome, Failure> {
    let kinesis = Arc::new(args.client.connect()?);
    let from = match args.from {
        Position::Latest => Position::Time(server_time::boundary(&kinesis).await?),
        from => server_time::resolve(&kinesis, from).await?,
    };
    let stream = args.stream.unwrap_or_default();
    let replayed = replay(&kinesis, &stream, &from).await.map_err(|error| {
        anyhow::anyhow!("{error} (if {stream} is a pipe, add --all or the IDs of dead letters)")
    })?;

    let records = group_digits(replayed.records as u64);
    let next = match replayed.until.map_or(from, Position::Time) {
        Position::TrimHorizon => start_of_replay(0),
        position => manifest_position(position),
    };
    // A closed output must not turn a partial replay into a success.
    let _ = print_line(&format!(
        "{records} records are in their streams again; next time, use --from {next}"
    ));
    mark_as_handled(&kinesis, &stream, replayed.ids).await;
    if replayed.incomplete > 0 {
        print_incomplete(replayed.incomplete as u64);
        return Ok(Outcome::Partly);
    }
    Ok(Outcome::Done)
}

/// Takes replayed dead letters off the lists of the pipes that write to the stream `failures`. The records are back in their streams,
/// so a failure is only a warning.
async fn mark_as_handled(
    kinesis: &Kinesis,
    failures: &str,
    mut ids: BTreeMap<String, Vec<String>>,
) {
    let pipes = status_of_pipes(kinesis).await.unwrap_or_default();
    let writes_there = |pipe: &Pipe| {
        pipe.parts_in_stream(failures)
            .any(|part| part == "dead letters")
    };
    for pipe in pipes.into_iter().filter(writes_there) {
        let Some(ids) = ids.remove(&pipe.pipe_name) else {
            continue;
        };
        let input = HandleDeadLettersInput {
            pipe_name: pipe.pipe_name,
            ids,
            ..HandleDeadLettersInput::default()
        };
        let marking = kinesis.call_without_output(Operation::DISCARD_DEAD_LETTERS, &input);
        if let Err(error) = marking.await {
            let name = &input.pipe_name;
            print_message(&format!(
                "warning: the dead letters of {name} stay listed: {error} If `anabranch pipe dead {name}` shows no others, discard all."
            ));
        }
    }
}
