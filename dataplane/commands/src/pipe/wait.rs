//! `anabranch pipe wait`: waits until a pipe has caught up.

use std::time::Duration;

use anabranch_client::command::{
    ClientArgs, Failure, Outcome, parse_duration, print_line, print_message,
};
use anabranch_client::{Kinesis, Operation, rfc3339};
use anabranch_pipe_api::pipe_state::PipePhase;
use anabranch_status::shapes::{Lag, Level, Pipe, PipeList};
use anabranch_wire::Timestamp;
use anyhow::anyhow;
use clap::Args;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::control::record_to_skip;
use crate::table::{counted, state_with_lag};

/// The pause between two current lags grows from this with the time waited, because each costs the server a measurement.
const CURRENT_INTERVAL_MIN: Duration = Duration::from_millis(25);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A server caches the lag in its own streams for this long. After such a pause, a lag is newer than the request before it.
const LAG_INTERVAL: Duration = Duration::from_secs(2);

/// The pipes that a caller waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    AnyPipe,
    Mirror,
}

#[derive(Debug, Args)]
pub(super) struct WaitArgs {
    /// Name of the pipe
    pipe: String,
    /// How long to wait before the command fails
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn run(args: WaitArgs) -> Result<Outcome, Failure> {
    let kinesis = args.client.connect()?;
    let mut pipe = wait_for(&kinesis, &args.pipe, args.wait, Expected::AnyPipe).await?;
    // Records that have expired or were purged are no lag, and the pipe may not have counted them yet.
    let input = json!({ "CountMissedBy": args.pipe });
    let listed: PipeList = kinesis.call(Operation::LIST_PIPES, &input).await?;
    let counted = listed.pipes.iter().find(|it| it.pipe_name == args.pipe);
    pipe.counts = counted.map_or(pipe.counts, |it| it.counts);
    print_line(&format!("{} has caught up", args.pipe))?;
    for difference in target_differences(&pipe) {
        print_message(&format!("warning: {difference}"));
    }
    let gaps = [
        missed_records(&pipe),
        possible_loss(&pipe),
        rejected_records(&pipe),
    ];
    let mut outcome = Outcome::Done;
    for gap in gaps.into_iter().flatten() {
        print_message(&format!("warning: {gap}"));
        outcome = Outcome::Partly;
    }
    Ok(outcome)
}

/// A sentence about each setting in which the target of a mirror does not fit its source.
pub(crate) fn target_differences(pipe: &Pipe) -> impl Iterator<Item = &str> {
    let differences = pipe.mirror.iter().flat_map(|it| &it.target_differences);
    differences.map(|difference| difference.message.as_str())
}

fn missed_records(pipe: &Pipe) -> Option<String> {
    let expired = pipe.counts?.expired;
    let records = counted(expired, "record");
    let name = &pipe.pipe_name;
    (expired > 0).then(|| format!("{records} expired or were purged before {name} read them"))
}

/// A sentence about the last loss on either side of a mirror, since it began or was moved.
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
    wait_for(kinesis, name, wait, Expected::Mirror).await
}

async fn wait_for(
    kinesis: &Kinesis,
    name: &str,
    wait: Duration,
    expected: Expected,
) -> Result<Pipe, Failure> {
    let started = Instant::now();
    // How long after the start the next lag in records is measured at the earliest. The first one may be from before the start.
    let mut measured_after = None;
    let mut has_warned = false;
    let mut wants_current = expected == Expected::AnyPipe;
    loop {
        // The lag is compared with a duration, so the clock of this machine does not matter.
        let waited = started.elapsed();
        let input = json!({ "WantsCurrent": wants_current });
        let listed: PipeList = kinesis.call(Operation::LIST_PIPES, &input).await?;
        let mut pipes = listed.pipes.into_iter();
        // A gateway may know a new pipe, and that it is a mirror, only from the report of a worker.
        let pipe = pipes.find(|pipe| pipe.pipe_name == name);
        let explains_wait = pipe.as_ref().is_none_or(|pipe| {
            (expected == Expected::Mirror && pipe.mirror.is_none())
                || pipe.level == Level::Error
                || pipe.has_lost_worker
                || pipe.is_paused
                || pipe.batch_due_in_seconds.is_some()
        });
        // Only a pipe that reads a stream of this server has a lag in records.
        let lag = pipe
            .as_ref()
            .filter(|pipe| pipe.mirror.is_none())
            .and_then(|pipe| pipe.lag);
        // A pipe may still hold records that are no lag, because they have expired or were purged.
        let is_held = pipe.as_ref().and_then(record_to_skip).is_some();
        let measured = lag.filter(|lag| !is_held || lag.records > 0);
        let phase = pipe.as_ref().and_then(|pipe| pipe.phase);
        let is_current = listed.is_current && phase == Some(PipePhase::Running);
        let is_past_start = measured
            .zip(is_current.then_some(waited).or(measured_after))
            .is_some_and(|(lag, after)| is_past_start(lag, after));
        wants_current &= pipe.as_ref().is_none_or(|pipe| pipe.mirror.is_none());
        // A pipe that has not started with its spec may still move, or never run.
        let has_started = !matches!(phase, Some(PipePhase::Starting | PipePhase::NotRunning));
        let state = match pipe {
            Some(_) if expected == Expected::Mirror && lag.is_some() => {
                let advice = "`anabranch consumers` shows how far it is behind";
                return Err(anyhow!("{name} is no mirror: {advice}").into());
            }
            Some(pipe) if (has_started && is_past_start) || has_copied(&pipe, waited) => {
                return Ok(pipe);
            }
            Some(pipe) if expected == Expected::Mirror && pipe.mirror.is_none() => {
                format!("no worker has reported it as a mirror: {}", pipe.state)
            }
            Some(pipe @ Pipe { lag: Some(lag), .. }) => {
                let state = format!("{} ({} behind)", pipe.state, counted(lag.records, "record"));
                state_with_lag(&pipe, &state)
            }
            Some(pipe) => state_with_lag(&pipe, &pipe.state),
            None => format!(
                "no pipe {name} is listed yet, or the key lacks kinesis:ListStreamConsumers for its stream"
            ),
        };
        if waited >= wait {
            return Err(anyhow!("{name} has not caught up: {state}").into());
        }
        if explains_wait && !has_warned {
            print_message(&format!("{name}: {state}"));
            has_warned = true;
        }
        let pause = match lag {
            _ if listed.is_current && wants_current && (is_current || !has_started) => {
                (waited / 4).clamp(CURRENT_INTERVAL_MIN, LAG_INTERVAL)
            }
            Some(_) => LAG_INTERVAL,
            None => POLL_INTERVAL,
        };
        measured_after = measured.filter(|_| pause == LAG_INTERVAL).and(Some(waited));
        sleep(pause).await;
    }
}

/// Whether all records of `lag` have arrived after the start of the command. Their age is rounded down.
fn is_past_start(lag: Lag, measured_after: Duration) -> bool {
    lag.records == 0 || lag.seconds < measured_after.as_secs()
}

fn has_copied(pipe: &Pipe, waited: Duration) -> bool {
    let lag = pipe.mirror.as_ref().and_then(|mirror| mirror.lag_seconds);
    lag.is_some_and(|lag| lag <= waited.as_secs())
}

/// A sentence about the records that the pipe has passed without delivering them, except those that a user has dealt with.
pub(crate) fn rejected_records(pipe: &Pipe) -> Option<String> {
    let counts = pipe.counts?;
    let letters = pipe.dead_letters.as_ref();
    let waiting = letters.and_then(|letters| letters.count);
    let forgotten = counts
        .discarded
        .saturating_sub(letters.map_or(0, |it| it.ever_discarded));
    let count = forgotten + pipe.uncounted_rejections + waiting.unwrap_or(counts.dead_lettered);
    let records = counted(count, "record");
    (count > 0).then(|| {
        format!(
            "{} has dead-lettered or discarded {records}",
            pipe.pipe_name
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_records_from_after_the_start_may_still_wait() {
        for (records, seconds, millis, expected) in [
            (0, 0, 0, true),
            (5, 0, 0, false),
            (5, 2, 2_900, false),
            (5, 1, 2_000, true),
        ] {
            let after = Duration::from_millis(millis);
            assert_eq!(is_past_start(Lag { records, seconds }, after), expected);
        }
    }
}
