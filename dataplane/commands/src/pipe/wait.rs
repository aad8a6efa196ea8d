//! `anabranch pipe wait`: waits until a mirror has caught up.

use std::time::Duration;

use anabranch_client::command::{
    ClientArgs, Failure, Outcome, parse_duration, print_line, print_message,
};
use anabranch_client::{Kinesis, rfc3339};
use anabranch_status::shapes::{Level, Pipe};
use anabranch_wire::Timestamp;
use anyhow::anyhow;
use clap::Args;
use tokio::time::{Instant, sleep};

use crate::admin::status_of_pipes;
use crate::table::{counted, state_with_lag};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub(super) struct WaitArgs {
    /// Name of the mirror
    pipe: String,
    /// How long to wait before the command fails
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn run(args: WaitArgs) -> Result<Outcome, Failure> {
    let pipe = wait_for_mirror(&args.client.connect()?, &args.pipe, args.wait).await?;
    print_line(&format!("{} has caught up", args.pipe))?;
    let gaps = [possible_loss(&pipe), rejected_records(&pipe)];
    let mut outcome = Outcome::Done;
    for gap in gaps.into_iter().flatten() {
        print_message(&format!("warning: {gap}"));
        outcome = Outcome::Partly;
    }
    Ok(outcome)
}

/// A sentence about the last loss at the source or in the target, since the mirror began or was moved.
fn possible_loss(pipe: &Pipe) -> Option<String> {
    let mirror = pipe.mirror.as_ref()?;
    let time = |millis| rfc3339(Timestamp(millis));
    let since = mirror.copied_since.filter(|since| *since > 0);
    let extent = since.map(|since| format!(", and its copy is complete only from {}", time(since)));
    Some(format!(
        "{} found at {} that records may be lost{}: see `anabranch status {}`",
        pipe.pipe_name,
        time(mirror.lost_at?),
        extent.unwrap_or_default(),
        pipe.stream_name
    ))
}

/// Waits until the mirror has passed all records that its source has now, and returns its status.
pub(crate) async fn wait_for_mirror(
    kinesis: &Kinesis,
    name: &str,
    wait: Duration,
) -> Result<Pipe, Failure> {
    let started = Instant::now();
    let mut has_warned = false;
    loop {
        // The lag is compared with a duration, so the clock of this machine does not matter.
        let waited = started.elapsed();
        let mut pipes = status_of_pipes(kinesis).await?.into_iter();
        // A gateway may know a new pipe, and that it is a mirror, only from the report of a worker.
        let pipe = pipes.find(|pipe| pipe.pipe_name == name);
        let is_problem = pipe.as_ref().is_none_or(|pipe| {
            pipe.mirror.is_none()
                || pipe.level == Level::Error
                || pipe.has_lost_worker
                || pipe.is_paused
        });
        let state = match pipe {
            Some(pipe) if has_caught_up(&pipe, waited) => return Ok(pipe),
            // Only a pipe that reads a stream of this server has a lag in records.
            Some(pipe) if pipe.mirror.is_none() && pipe.lag.is_some() => {
                let advice = "`anabranch consumers` shows how far it is behind";
                return Err(anyhow!("{name} is no mirror: {advice}").into());
            }
            Some(pipe) if pipe.mirror.is_none() => {
                format!("no worker has reported it as a mirror: {}", pipe.state)
            }
            Some(pipe) => state_with_lag(&pipe, &pipe.state),
            None => format!(
                "no pipe {name} is listed yet, or the key lacks kinesis:ListStreamConsumers for its stream"
            ),
        };
        if waited >= wait {
            return Err(anyhow!("{name} has not caught up: {state}").into());
        }
        if is_problem && !has_warned {
            print_message(&format!("{name}: {state}"));
            has_warned = true;
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn has_caught_up(pipe: &Pipe, waited: Duration) -> bool {
    let lag = pipe.mirror.as_ref().and_then(|mirror| mirror.lag_seconds);
    lag.is_some_and(|lag| lag <= waited.as_secs())
}

/// A sentence about the records that the mirror has passed without a copy, except those that a user has dealt with.
pub(crate) fn rejected_records(pipe: &Pipe) -> Option<String> {
    let counts = pipe.counts?;
    let letters = pipe.dead_letters.as_ref();
    let waiting = letters.and_then(|letters| letters.count);
    let count = counts.discarded + waiting.unwrap_or(counts.dead_lettered);
    let records = counted(count, "record");
    (count > 0).then(|| {
        format!(
            "{} has dead-lettered or discarded {records}",
            pipe.pipe_name
        )
    })
}
