//! Writes the batches of `put`, and retries.
//!
//! Invariants: a record is sent only with or after all earlier records of its key. A record leaves the batch only when a
//! response has its sequence number.

use std::time::Duration;

use anabranch_client::{CallError, KeyOrder, Kinesis};
use anabranch_domain::Backoff;
use anabranch_wire::ErrorKind;
use anabranch_wire::shapes::PutRecordsInput;
use indicatif::ProgressBar;

use super::batch::{Batch, RECORDS_MAX};
use super::{PutArgs, Stop};

/// The pause before failed records are sent again. It doubles with each retry, up to `RETRY_BACKOFF_MAX`.
const RETRY_BACKOFF_MIN: Duration = Duration::from_millis(100);
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(2);

/// Results so far, in records unless the name says otherwise.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) written: u64,
    pub(super) bytes: u64,
    pub(super) retried: u64,
    /// The records that a retry has written, after a call whose outcome is unknown.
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
    /// The most records in one call. It is halved when the server rejects a call because of its content.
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
        self.batch
            .note_unknown_outcome(&std::mem::take(&mut self.in_flight));
    }

    /// Writes the whole batch. After an error, the batch has the records that are left.
    pub(super) async fn flush(&mut self) -> Result<(), Stop> {
        // The backoff starts again whenever a record is written.
        let mut backoff = Backoff::new(RETRY_BACKOFF_MIN, RETRY_BACKOFF_MAX);
        let mut written = self.tally.written;
        while let Some(first) = self.batch.records().first() {
            let line = first.line;
            let Retry {
                failed,
                reason,
                hint,
            } = match self.call().await {
                Ok(None) => continue,
                Ok(Some(retry)) => retry,
                Err(Failed::Order { line }) => return Err(Stop::out_of_order(line)),
                Err(Failed::Call { error, records }) if error.is_transient() => Retry {
                    failed: records as u64,
                    reason: error.to_string(),
                    hint: error.hint(),
                },
                // One invalid record makes the server reject the whole call. Bisecting writes the records before it, and finds its line.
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
                backoff.reset();
                written = self.tally.written;
            }
            let attempts = backoff.failures();
            if attempts == self.args.retries {
                let reason = format!("{reason} (after {attempts} retries)");
                return Err(Stop::Failed { reason, hint });
            }

            self.tally.retried += failed;
            self.tally.reason = Some(reason);
            self.progress
                .set_message(format!("({failed} failed, retrying)"));
            tokio::time::sleep(backoff.next_delay()).await;
        }
        self.progress.set_message("");
        Ok(())
    }

    /// Makes one call. Returns `None` if all its records were written.
    async fn call(&mut self) -> Result<Option<Retry>, Failed> {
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
                self.batch.note_unknown_outcome(&call);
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
            // The promise of order came with an earlier response, and the server behind the endpoint may have changed since.
            Some(line) if !self.args.unordered => Err(Failed::Order { line }),
            _ => Ok(settled.reason.map(|reason| Retry {
                failed: settled.failed,
                reason,
                hint: None,
            })),
        }
    }
}

/// Why records must be sent again.
struct Retry {
    /// The number of records.
    failed: u64,
    reason: String,
    hint: Option<String>,
}

enum Failed {
    /// The whole call has failed. It had this many records.
    Call { error: CallError, records: usize },
    /// The record of this line has overtaken an earlier record of its key.
    Order { line: u64 },
}

/// Whether a call with fewer records may succeed.
fn is_about_content(error: &CallError) -> bool {
    matches!(error, CallError::Refused { status: 413, .. })
        || matches!(
            error.kind(),
            Some(ErrorKind::ValidationException | ErrorKind::InvalidArgumentException)
        )
}
