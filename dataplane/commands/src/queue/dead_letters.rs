//! `anabranch queue dead`, `replay` and `discard`: goes through the dead letters of a queue.
//!
//! The API cannot list them. A command receives them, keeps them in flight so that the next receive returns others, and makes
//! them visible at its end.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant, SystemTime};

use anabranch_client::command::{Failure, Outcome, Output, group_digits, print_message};
use anabranch_client::{CallError, timestamp};
use anabranch_wire::content::{EXPANDED_BYTES_MAX, Excerpt};
use anabranch_wire::shapes::QueueRecord;
use anabranch_wire::{Action, Blob, ErrorKind};
use clap::Args;

use super::api::{BATCH_MAX, Queue, Settlement, WAIT_MIN};
use super::record::Style;
use super::tally::Tally;
use super::{Target, handles};
use crate::record::one_field;
use crate::table::counted;

/// How long dead letters stay in flight if the command is killed.
const VISIBILITY: Duration = Duration::from_mins(5);
/// The most dead letters that a command keeps in flight. At 120,000, a receive would return nothing, as if none were left.
const IN_FLIGHT_MAX: usize = 100_000;
/// `--all` ends when it has received nothing to replay or discard for this long.
const IDLE_MAX: Duration = Duration::from_secs(5);

/// Print dead letters, each after its receipt handle and a tab
///
/// This counts as a receive: their receive counts rise, and handles of earlier receives are outdated. Other callers do
/// not get them while the command runs. They are visible again afterwards.
#[derive(Debug, Args)]
pub(super) struct DeadArgs {
    /// Stop after this number of dead letters, at most 100000
    #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 100, value_parser = parse_limit)]
    limit: usize,

    /// Print arrival time, record ID, receive count and partition key before the data
    #[arg(long, short)]
    verbose: bool,

    /// Unpack aggregated records, decompress gzip, zlib and zstd, and print each dead letter on one line
    #[arg(long)]
    decode: bool,

    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
pub(super) struct SettleArgs {
    #[command(flatten)]
    target: Target,
    /// Receipt handles [default, or with -: from standard input, one a line, or the output of `dead`]
    #[arg(help_heading = None)]
    handles: Vec<String>,
    /// Take all dead letters that the queue has at the start of the command
    #[arg(long, conflicts_with = "handles", help_heading = None)]
    all: bool,
}

fn parse_limit(text: &str) -> Result<usize, String> {
    text.parse()
        .ok()
        .filter(|limit| (1..=IN_FLIGHT_MAX).contains(limit))
        .ok_or_else(|| format!("expected 1 to {IN_FLIGHT_MAX}"))
}

/// The dead letters that this command keeps in flight.
struct InFlight<'a> {
    queue: &'a Queue,
    /// The newest handle, by record ID.
    handles: HashMap<String, String>,
}

impl<'a> InFlight<'a> {
    fn new(queue: &'a Queue) -> Self {
        let handles = HashMap::new();
        Self { queue, handles }
    }

    async fn receive(&mut self, limit: usize) -> Result<Vec<QueueRecord>, CallError> {
        let action = Action::ReceiveDeadLetterQueueRecords;
        let receive = self
            .queue
            .receive(action, limit, WAIT_MIN, Some(VISIBILITY));
        let records = receive.await?;
        for record in &records {
            let handle = record.receipt_handle.clone();
            self.handles.insert(record.record_id.clone(), handle);
        }
        Ok(records)
    }

    /// Warns of the dead letters that other callers keep in flight, and returns whether any are known.
    async fn warn_of_others(&self) -> bool {
        // The caller need not have the permission to read the status.
        let all = self
            .queue
            .backlog()
            .await
            .map_or(0, |it| it.dead_letters_in_flight);
        let others = all.saturating_sub(self.handles.len() as u64);
        if others > 0 {
            print_message(&format!(
                "warning: left out {} that another caller, such as the console, has in flight: try again after the visibility timeout",
                counted(others, "dead letter")
            ));
        }
        others > 0
    }

    /// Makes the dead letters visible, and returns the `result` of the command. A failure makes a success partial.
    async fn release(self, result: Result<Outcome, Failure>) -> Result<Outcome, Failure> {
        let handles: Vec<String> = self.handles.into_values().collect();
        let release = async {
            let mut failure = None;
            for batch in handles.chunks(BATCH_MAX) {
                let failed = match self.queue.release_dead_letters(batch).await {
                    Ok(failed) => failed,
                    Err(error) => return Some(error.to_string()),
                };
                // An invalid handle is not in flight: the next command of a pipeline may have restored its record.
                let mut codes = failed.into_iter().map(|entry| entry.error_code);
                failure = failure.or_else(|| {
                    codes.find(|code| code != ErrorKind::InvalidArgumentException.name())
                });
            }
            failure
        };
        let failure = tokio::select! {
            failure = release => failure,
            _ = tokio::signal::ctrl_c() => Some("interrupted".to_owned()),
        };
        let Some(failure) = failure else {
            return result;
        };
        let minutes = VISIBILITY.as_secs() / 60;
        print_message(&format!(
            "warning: dead letters stay in flight for up to {minutes} minutes: {failure}"
        ));
        match result {
            Ok(Outcome::Done) => Ok(Outcome::Partly),
            other => other,
        }
    }
}

async fn until_interrupted(
    work: impl Future<Output = Result<Outcome, Failure>>,
) -> Result<Outcome, Failure> {
    tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => Ok(Outcome::Interrupted),
        result = work => result,
    }
}

pub(super) async fn show(args: &DeadArgs) -> Result<Outcome, Failure> {
    let queue = args.target.find().await?;
    let mut in_flight = InFlight::new(&queue);
    let result = until_interrupted(print_each(args, &mut in_flight)).await;
    in_flight.release(result).await
}

async fn print_each(args: &DeadArgs, in_flight: &mut InFlight<'_>) -> Result<Outcome, Failure> {
    let output = &args.target.output;
    let style = Style {
        output: output.output,
        verbose: args.verbose,
        with_handle: true,
    };
    let mut seen = HashSet::new();
    let mut repeated = 0;
    while seen.len() < args.limit {
        let mut records = in_flight.receive(args.limit - seen.len()).await?;
        let received = records.len();
        if received == 0 {
            if seen.is_empty() {
                output.print_status("no visible dead letters");
            }
            in_flight.warn_of_others().await;
            return Ok(Outcome::Done);
        }
        records.retain(|record| seen.insert(record.record_id.clone()));
        if args.decode {
            for record in &mut records {
                record.data = decoded(&record.data, output.output);
            }
        }
        style.print(&records)?;
        // Dead letters come again if the reader of the output takes longer than their visibility timeout.
        repeated += received - records.len();
        if repeated > args.limit {
            print_message("error: stopped, because dead letters come again before all are printed");
            return Ok(Outcome::Partly);
        }
    }
    output.print_status("stopped at --limit; the queue may have more dead letters");
    Ok(Outcome::Done)
}

/// The content of a record. As text, it has the form that `pipe dead` prints.
fn decoded(data: &Blob, output: Output) -> Blob {
    let content = Excerpt::of(&data.0, EXPANDED_BYTES_MAX);
    if content.is_truncated {
        print_message("warning: a record expands too far, and is printed as it is stored");
    }
    if content.is_damaged {
        print_message(
            "warning: a record has damaged gzip or zstd, which is printed as it is stored",
        );
    }
    let shown = if content.is_truncated {
        data
    } else {
        &content.data
    };
    match output {
        Output::Json => shown.clone(),
        Output::Text => Blob::from(one_field(&shown.0).into_bytes()),
    }
}

pub(super) async fn settle(args: &SettleArgs, settlement: Settlement) -> Result<Outcome, Failure> {
    if args.all {
        settle_all(&args.target, settlement).await
    } else if args.handles == ["-"] {
        handles::run(&args.target, settlement, &[]).await
    } else {
        handles::run(&args.target, settlement, &args.handles).await
    }
}

async fn settle_all(target: &Target, settlement: Settlement) -> Result<Outcome, Failure> {
    let queue = target.find().await?;
    let mut in_flight = InFlight::new(&queue);
    let mut tally = Tally::new(settlement);
    let settling = async {
        let outcome = settle_each(&mut in_flight, &mut tally, settlement).await?;
        let is_incomplete = !tally.has_failures() && in_flight.warn_of_others().await;
        Ok(if is_incomplete {
            Outcome::Partly
        } else {
            outcome
        })
    };
    let result = until_interrupted(settling).await;
    let left = in_flight.handles.len() as u64;
    let result = in_flight.release(result).await;
    let reported = tally.report(&target.output);
    let outcome = result?;
    if outcome == Outcome::Done && left > 0 && !tally.has_failures() {
        target.output.print_status(&format!(
            "{} left, which failed again or arrived meanwhile",
            group_digits(left)
        ));
    }
    let outcome_of_entries = reported?;
    Ok(if outcome == Outcome::Done {
        outcome_of_entries
    } else {
        outcome
    })
}

/// Replays or discards the dead letters batch by batch. It always ends, because it takes only those that existed at
/// its start, and each of them only once.
async fn settle_each(
    in_flight: &mut InFlight<'_>,
    tally: &mut Tally,
    settlement: Settlement,
) -> Result<Outcome, Failure> {
    // The start is the server's time of the first receive. AWS does not tell it.
    let local_start = timestamp(SystemTime::now());
    let mut started = None;
    // Only hashes of the IDs are kept, because there may be millions. A collision leaves a dead letter, which is reported.
    let hasher = RandomState::new();
    let mut seen = HashSet::new();
    let mut last_progress = Instant::now();
    while !tally.is_stopped {
        let mut records = in_flight.receive(BATCH_MAX).await?;
        let received = records.len();
        let tells_times = records.iter().all(|record| record.requested_at.is_some());
        if matches!(settlement, Settlement::Discard) && !tells_times {
            return Err(Failure::Other(anyhow::anyhow!(
                "this endpoint does not tell when a record has failed, so --all could discard new dead letters: \
                pass the output of `anabranch queue dead` to this command instead"
            )));
        }
        records.retain(|record| {
            let start = *started.get_or_insert(record.requested_at.unwrap_or(local_start));
            // A dead letter without a time became one after its first receive.
            record.dead_since.unwrap_or(record.first_receive_timestamp) <= start
                && seen.insert(hasher.hash_one(&record.record_id))
        });
        if !records.is_empty() {
            let handles: Vec<_> = records
                .iter()
                .map(|record| record.receipt_handle.clone())
                .collect();
            let failed = tally.settle(in_flight.queue, &handles).await;
            for record in &records {
                if failed
                    .iter()
                    .all(|entry| entry.receipt_handle != record.receipt_handle)
                {
                    in_flight.handles.remove(&record.record_id);
                }
            }
            last_progress = Instant::now();
        }

        let is_idle = last_progress.elapsed() >= IDLE_MAX;
        if received == 0 || (is_idle && received < BATCH_MAX) {
            break;
        }
        if is_idle || in_flight.handles.len() >= IN_FLIGHT_MAX {
            print_message(
                "error: stopped, because the workers make new dead letters too fast; older ones may be left",
            );
            return Ok(Outcome::Partly);
        }
    }
    Ok(Outcome::Done)
}
