//! Writes the batches of `put`, and retries.
//!
//! Invariants: a record is sent only with or after all earlier records of its key. A record leaves the batch only when a
//! response has its sequence number.

use std::time::Duration;

use anabranch_client::{CallError, KeyOrder, Kinesis};
use anabranch_wire::shapes::PutRecordsInput;
use indicatif::ProgressBar;

use super::{PutArgs, Stop};
use crate::cli::batch::{Batch, RECORDS_MAX};

/// The pause before failed records are sent again. It doubles with each retry, up to `RETRY_BACKOFF_MAX`.
const RETRY_BACKOFF_MIN: Duration = Duration::from_millis(100);
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(2);

/// Results so far, in records unless the name says otherwise.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) written: u64,
    pub(super) bytes: u64,
    pub(super) retried: u64,
    /// Written by a retry, after a call whose outcome is unknown.
    pub(super) maybe_twice: u64,
    /// Why the last retry was necessary.
    pub(super) reason: Option<String>,
}

pub(super) struct Writer<'a> {
    kinesis: &'a Kinesis,
    args: &'a PutArgs,
    progress: &'a ProgressBar,
    pub(super) batch: Batch,
    pub(super) tally: Tally,
    /// What the last response promised.
    order: KeyOrder,
    /// Falls when the server rejects a call.
    call_records_max: usize,
    /// The positions in the batch of the records whose response is outstanding.
    in_flight: Vec<usize>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(kinesis: &'a Kinesis, args: &'a PutArgs, progress: &'a ProgressBar) -> Self {
        Self {
            kinesis,
            args,
            progress,
            batch: Batch::default(),
            tally: Tally::default(),
            order: KeyOrder::Unknown,
            call_records_max: RECORDS_MAX,
            in_flight: Vec::new(),
        }
    }

    /// Call this after a [`Self::flush`] was cancelled.
    pub(super) fn abandon_call(&mut self) {
        self.batch.doubt(&std::mem::take(&mut self.in_flight));
    }

    /// Writes the whole batch. After an error, the batch has the records that are left.
    pub(super) async fn flush(&mut self) -> Result<(), Stop> {
        // Attempts since a record was last written.
        let mut attempts = 0;
        let mut written = self.tally.written;
        while let Some(first) = self.batch.records().first() {
            let line = first.line;
            let (failed, reason, hint) = match self.call().await {
                Ok(None) => continue,
                Ok(Some((failed, reason))) => (failed, reason, None),
                Err(Failed::Order { line }) => return Err(Stop::out_of_order(line)),
                Err(Failed::Call { error, records }) if error.is_transient() => {
                    (records as u64, error.to_string(), error.hint())
                }
                // One record makes the server reject all. Bisecting writes those before it, and finds its line.
                Err(Failed::Call { error, records }) if records > 1 && is_about_content(&error) => {
                    self.call_records_max = records / 2;
                    continue;
                }
                Err(Failed::Call { error, .. }) => {
                    let line = is_about_content(&error).then_some(line);
                    return Err(Stop::of_call(&error, line));
                }
            };
            if self.tally.written > written {
                attempts = 0;
                written = self.tally.written;
            }
            if attempts == self.args.retries {
                let reason = format!("{reason} (after {attempts} retries)");
                return Err(Stop::Failed { reason, hint });
            }
            self.tally.retried += failed;
            self.tally.reason = Some(reason);
            self.progress
                .set_message(format!("({failed} failed, retrying)"));
            let backoff = RETRY_BACKOFF_MIN.saturating_mul(1 << attempts.min(10));
            tokio::time::sleep(backoff.min(RETRY_BACKOFF_MAX)).await;
            attempts += 1;
        }
        self.progress.set_message("");
        Ok(())
    }

    /// Makes one call. Returns the number of failed records with a reason, if there are any.
    async fn call(&mut self) -> Result<Option<(u64, String)>, Failed> {
        let order = if self.args.unordered {
            KeyOrder::Kept
        } else {
            self.order
        };
        self.in_flight = self.batch.next_call(order, self.call_records_max);
        let entries = self
            .in_flight
            .iter()
            .map(|at| self.batch.records()[*at].entry.clone());
        let input = PutRecordsInput {
            stream_name: Some(self.args.stream.clone()),
            records: entries.collect(),
            ..PutRecordsInput::default()
        };
        let response = self.kinesis.put_records(&input).await;
        let call = std::mem::take(&mut self.in_flight);
        let (output, order) = response.map_err(|error| {
            if error.is_outcome_unknown() {
                self.batch.doubt(&call);
            }
            let records = call.len();
            Failed::Call { error, records }
        })?;
        self.order = order;
        let settled = self.batch.settle(&call, &output.records);
        self.tally.written += settled.written;
        self.tally.bytes += settled.bytes;
        self.tally.maybe_twice += settled.maybe_twice;
        match settled.overtaking_line {
            // During an upgrade, a call can reach an older gateway after a newer one has made the promise.
            Some(line) if !self.args.unordered => Err(Failed::Order { line }),
            _ => Ok(settled.reason.map(|reason| (settled.failed, reason))),
        }
    }
}

enum Failed {
    Call { error: CallError, records: usize },
    Order { line: u64 },
}

/// Whether a call with fewer records may succeed.
fn is_about_content(error: &CallError) -> bool {
    matches!(error, CallError::Refused { status: 413, .. })
        || matches!(
            error.kind(),
            Some("ValidationException" | "InvalidArgumentException")
        )
}
