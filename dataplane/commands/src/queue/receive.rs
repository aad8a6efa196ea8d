//! `anabranch queue receive`: prints records with their receipt handles, and can acknowledge them.

use std::collections::HashSet;
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use anabranch_client::command::{Failure, Outcome, parse_duration};
use anabranch_wire::Action;
use clap::Args;

use super::Target;
use super::api::{Settlement, WAIT_MIN};
use super::record::Style;
use super::tally::Tally;

const VISIBILITY_MAX: Duration = Duration::from_hours(12);

/// Receive records, and print each after its receipt handle and a tab
///
/// Ends at --limit, or when no further record comes within a second. The queue delivers a record again unless it is
/// acknowledged within its visibility timeout. Each receive counts towards the number that makes it a dead letter.
#[derive(Debug, Args)]
pub(super) struct ReceiveArgs {
    /// Stop after this number of records
    #[arg(long, short = 'n', value_name = "COUNT", default_value = "10")]
    limit: NonZeroUsize,

    /// How long to wait for the first record; at least a second
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = parse_duration)]
    wait: Duration,

    /// How long other callers do not get these records, up to 12h [default: that of the queue]
    #[arg(long, value_name = "TIME", value_parser = parse_visibility)]
    visibility: Option<Duration>,

    /// Acknowledge records after they are written to standard output. Text then has no handles
    #[arg(long)]
    ack: bool,

    /// Print arrival time, record ID, receive count and partition key before the data
    #[arg(long, short)]
    verbose: bool,

    #[command(flatten)]
    target: Target,
}

fn parse_visibility(text: &str) -> Result<Duration, String> {
    let time = parse_duration(text).map_err(|error| error.to_string())?;
    if time > VISIBILITY_MAX {
        return Err("at most 12h".to_owned());
    }
    Ok(time)
}

pub(super) async fn run(args: &ReceiveArgs) -> Result<Outcome, Failure> {
    let queue = args.target.find().await?;
    let style = Style {
        output: args.target.output.output,
        verbose: args.verbose,
        with_handle: !args.ack,
    };
    let mut tally = Tally::new(Settlement::Acknowledge);
    let mut seen = HashSet::new();
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    let started = Instant::now();
    let mut printed = 0;
    while printed < args.limit.get() {
        let wait = match printed {
            0 => args.wait.saturating_sub(started.elapsed()),
            _ => WAIT_MIN,
        };
        let left = args.limit.get() - printed;
        // ^C interrupts only a receive and never an acknowledgement, so that a printed record does not come again.
        let records = tokio::select! {
            biased;
            _ = &mut interrupted => return Ok(Outcome::Interrupted),
            records = queue.receive(Action::ReceiveQueueRecords, left, wait, args.visibility) => records?,
        };
        if records.is_empty() {
            // One call may wait for less than `--wait`, so the first receive is repeated.
            if printed == 0 && started.elapsed() < args.wait && wait > WAIT_MIN {
                continue;
            }
            break;
        }

        style.print(&records)?;
        printed += records.len();
        if args.ack {
            let handles: Vec<_> = records
                .into_iter()
                .map(|record| record.receipt_handle)
                .collect();
            tally.settle(&queue, &handles).await;
            if tally.has_failures() {
                return Ok(Outcome::Partly);
            }
            continue;
        }
        // Further receives would turn records with a short visibility timeout into dead letters.
        let is_repeating = !records
            .into_iter()
            .all(|record| seen.insert(record.record_id));
        if is_repeating || args.visibility == Some(Duration::ZERO) {
            break;
        }
    }
    if printed == 0 {
        args.target.output.print_status("no records");
    }
    Ok(Outcome::Done)
}
