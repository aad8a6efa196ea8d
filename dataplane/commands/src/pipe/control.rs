//! `anabranch pipe pause`, `resume`, `skip` and `move`: the commands that control a pipe, wherever it runs.

use std::time::Duration;

use anabranch_client::command::{Failure, Outcome, print_line, print_message};
use anabranch_client::{Kinesis, Operation, Position, rfc3339};
use anabranch_pipe_api::pipe_state::{PipePhase, RecordId, UpdatePipeInput, UpdatePipeOutput};
use anabranch_status::shapes::{Pipe, PipeList};
use anabranch_wire::ErrorKind;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{ControlArgs, MoveArgs, manifest_position};
use crate::server_time;

/// How long a command waits for the workers to pause the pipe, or to skip a record.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn pause(args: &ControlArgs) -> Result<Outcome, Failure> {
    let update = UpdatePipeInput {
        is_paused: Some(true),
        ..update_of(args)
    };
    let kinesis = args.client.connect()?;
    let outcome = send(&kinesis, &update, "pauses").await?;

    // The user may be about to repair the target, so no batch may follow.
    let name = &args.pipe;
    if status_if_permitted(&kinesis, args).await?.is_none() {
        print_message(&format!(
            "warning: {name} may still deliver a batch. To wait for it, the key needs kinesis:ListStreamConsumers for its stream"
        ));
    } else if wait_for_status(&kinesis, args, has_stopped).await.is_none() {
        print_message(&format!(
            "warning: {name} has not stopped yet, and may still deliver a batch: `anabranch status` shows its state"
        ));
        return Ok(Outcome::Partly);
    }
    Ok(outcome)
}

/// `is_paused` says only that a pause was requested.
fn has_stopped(pipe: &Pipe) -> bool {
    pipe.phase == Some(PipePhase::Paused) || pipe.has_lost_worker
}

pub(super) async fn resume(args: &ControlArgs) -> Result<Outcome, Failure> {
    let update = UpdatePipeInput {
        is_paused: Some(false),
        ..update_of(args)
    };
    send(&args.client.connect()?, &update, "resumes").await
}

/// The status of the pipe, if the server lists it.
async fn status_of(kinesis: &Kinesis, args: &ControlArgs) -> Result<Option<Pipe>, Failure> {
    let list: PipeList = kinesis.call(Operation::LIST_PIPES, &json!({})).await?;
    Ok(list
        .pipes
        .into_iter()
        .find(|pipe| pipe.pipe_name == args.pipe))
}

/// Like [`status_of`], for a command that also works without the permission to list pipes.
async fn status_if_permitted(
    kinesis: &Kinesis,
    args: &ControlArgs,
) -> Result<Option<Pipe>, Failure> {
    match status_of(kinesis, args).await {
        Err(Failure::Call(error)) if error.is(ErrorKind::AccessDeniedException) => Ok(None),
        listed => listed,
    }
}

pub(super) async fn skip_record(args: &ControlArgs) -> Result<Outcome, Failure> {
    let kinesis = args.client.connect()?;
    let Some(pipe) = status_of(&kinesis, args).await? else {
        let name = &args.pipe;
        let text =
            format!("no pipe {name}, or the key lacks kinesis:ListStreamConsumers for its stream");
        return Err(Failure::Other(anyhow::anyhow!(text)));
    };
    if pipe.blocked.is_none() && pipe.waiting_at.is_some() {
        print_message(&format!(
            "the record may be valid, because the pipe's state is: {}",
            pipe.state
        ));
    }
    let Some(record) = record_to_skip(&pipe) else {
        let text = format!(
            "{} is not blocked by a record: `anabranch pipe list` shows its state",
            args.pipe
        );
        return Err(Failure::Other(anyhow::anyhow!(text)));
    };
    let effect = format!("skips record {}", record.sequence_number);
    let update = UpdatePipeInput {
        skip_record: Some(record.clone()),
        ..update_of(args)
    };
    let outcome = send(&kinesis, &update, &effect).await?;

    // Until the status names another record, the next `pipe skip` would only repeat this one.
    let has_passed = |pipe: &Pipe| record_to_skip(pipe) != Some(record);
    let name = &args.pipe;
    match wait_for_status(&kinesis, args, has_passed).await {
        Some(pipe) if record_to_skip(&pipe).is_some() => {
            print_message(&format!("{name} waits at another record: {}", pipe.state));
        }
        Some(_) => {}
        None => print_message(&format!(
            "{name} has not reported the skip yet: `anabranch pipe list` shows its state"
        )),
    }
    Ok(outcome)
}

pub(super) fn record_to_skip(pipe: &Pipe) -> Option<&RecordId> {
    pipe.blocked.as_ref().or(pipe.waiting_at.as_ref())
}

pub(super) async fn move_pipe(args: MoveArgs) -> Result<Outcome, Failure> {
    let kinesis = args.control.client.connect()?;
    let has_paused = args.to == Position::Latest && pause_for_move(&kinesis, &args.control).await?;
    let start = match args.to {
        Position::Latest => rfc3339(server_time::boundary(&kinesis).await?),
        position => manifest_position(server_time::resolve(&kinesis, position).await?),
    };
    let effect = format!("resumes at {start}");
    let update = UpdatePipeInput {
        start: Some(start),
        is_paused: has_paused.then_some(false),
        ..update_of(&args.control)
    };
    send(&kinesis, &update, &effect).await
}

/// Pauses a running pipe, and waits until it has stopped. Returns whether it has paused the pipe.
///
/// Until a running pipe notices a move, it would deliver records from after the new position, and then deliver them again.
async fn pause_for_move(kinesis: &Kinesis, args: &ControlArgs) -> Result<bool, Failure> {
    let pipe = status_if_permitted(kinesis, args).await?;
    if pipe.is_none_or(|pipe| pipe.is_paused || pipe.has_lost_worker) {
        return Ok(false);
    }
    let update = UpdatePipeInput {
        is_paused: Some(true),
        ..update_of(args)
    };
    let UpdatePipeOutput { .. } = kinesis.call(Operation::UPDATE_PIPE, &update).await?;
    print_message(&format!("{} is paused until it has moved", args.pipe));
    wait_for_status(kinesis, args, has_stopped).await;
    Ok(true)
}

/// The first status of the pipe that `is_reached`. `None` if there is none within [`EFFECT_TIMEOUT`].
async fn wait_for_status(
    kinesis: &Kinesis,
    args: &ControlArgs,
    is_reached: impl Fn(&Pipe) -> bool,
) -> Option<Pipe> {
    let deadline = Instant::now() + EFFECT_TIMEOUT;
    while Instant::now() < deadline {
        if let Ok(Some(pipe)) = status_of(kinesis, args).await
            && is_reached(&pipe)
        {
            return Some(pipe);
        }
        sleep(POLL_INTERVAL).await;
    }
    None
}

/// An update of the pipe that changes nothing yet.
fn update_of(args: &ControlArgs) -> UpdatePipeInput {
    UpdatePipeInput {
        pipe_name: args.pipe.clone(),
        ..UpdatePipeInput::default()
    }
}

/// Sends `update`, and tells the user its `effect`.
async fn send(
    kinesis: &Kinesis,
    update: &UpdatePipeInput,
    effect: &str,
) -> Result<Outcome, Failure> {
    let UpdatePipeOutput { is_unchanged } = kinesis.call(Operation::UPDATE_PIPE, update).await?;
    let pipe = &update.pipe_name;
    print_line(&match update.is_paused.filter(|_| is_unchanged) {
        Some(true) => format!("{pipe} is paused already"),
        Some(false) => format!(
            "nothing changed: no command has paused {pipe}. If its manifest has `paused`, change that. If it stands by, `anabranch failover` starts it"
        ),
        None => format!("{pipe} {effect} within seconds"),
    })?;
    Ok(Outcome::Done)
}
