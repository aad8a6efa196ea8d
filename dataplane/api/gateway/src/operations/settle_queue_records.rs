//! The five operations on receipt handles: acknowledge a record or a dead letter, change the visibility of either, and restore a
//! dead letter. AWS's model gives each its own structures, with the same members.
//!
//! An invalid handle fails only its entry, and changes nothing.

use std::collections::HashSet;
use std::time::Duration;

use anabranch_domain::catalog::{Queue, Stream};
use anabranch_pipe_api::failover::PositionKind;
use anabranch_queues::{Path, Receipt, SettleEntry, Settlement};
use anabranch_wire::opaque_token::TokenKind;
use anabranch_wire::{ApiError, Codec, ErrorKind, encode, shapes};
use bytes::Bytes;
use tokio::time::timeout;

use crate::own_operations::refuse_on_standby;
use crate::request::addressing::FoundQueue;
use crate::request::{addressing, parse, queues};
use crate::services::Services;

const INVALID_HANDLE: &str = "The receipt handle is not valid.";
const ROLE_TIMEOUT: Duration = Duration::from_secs(1);

/// What a request asks for one receipt handle.
struct Requested {
    receipt_handle: String,
    settlement: Settlement,
}

/// What has become of one receipt handle.
struct Settled {
    receipt_handle: String,
    /// The error is the message of a rejection.
    result: Result<(), String>,
}

/// Defines the function of one operation. It returns the encoded output.
macro_rules! operation {
    (
        $name:ident: $input:ident => $output:ident { $successful:ident, $failed:ident, }
        $path:expr, |$entry:pat_param| $settlement:expr
    ) => {
        pub(crate) async fn $name(
            services: &Services,
            codec: Codec,
            input: shapes::$input,
        ) -> Result<Bytes, ApiError> {
            let mut entries = Vec::with_capacity(input.entries.len());
            for entry in input.entries {
                let $entry = &entry;
                let settlement: Result<Settlement, ApiError> = $settlement;
                entries.push(Requested {
                    receipt_handle: entry.receipt_handle,
                    settlement: settlement?,
                });
            }
            let mut output = shapes::$output::default();
            for Settled {
                receipt_handle,
                result,
            } in settle(services, &input.queue_arn, $path, entries).await?
            {
                match result {
                    Ok(()) => output
                        .successful
                        .push(shapes::$successful { receipt_handle }),
                    Err(message) => output.failed.push(shapes::$failed {
                        receipt_handle,
                        error_code: ErrorKind::InvalidArgumentException.name().to_owned(),
                        error_message: Some(message),
                    }),
                }
            }
            Ok(encode(codec, &output))
        }
    };
}

operation! {
    acknowledge: AcknowledgeQueueRecordsInput => AcknowledgeQueueRecordsOutput {
        AcknowledgeQueueRecordsResultEntry,
        AcknowledgeQueueRecordsErrorEntry,
    }
    Path::Normal, |_| Ok(Settlement::Acknowledge)
}

operation! {
    acknowledge_dead_letters: AcknowledgeDeadLetterQueueRecordsInput => AcknowledgeDeadLetterQueueRecordsOutput {
        AcknowledgeDeadLetterQueueRecordsResultEntry,
        AcknowledgeDeadLetterQueueRecordsErrorEntry,
    }
    Path::DeadLetter, |_| Ok(Settlement::Acknowledge)
}

operation! {
    restore_dead_letters: RestoreDeadLetterQueueRecordsInput => RestoreDeadLetterQueueRecordsOutput {
        RestoreDeadLetterQueueRecordsResultEntry,
        RestoreDeadLetterQueueRecordsErrorEntry,
    }
    Path::DeadLetter, |_| Ok(Settlement::Restore)
}

operation! {
    update_visibility: UpdateQueueRecordsVisibilityInput => UpdateQueueRecordsVisibilityOutput {
        UpdateQueueRecordsVisibilityResultEntry,
        UpdateQueueRecordsVisibilityErrorEntry,
    }
    Path::Normal, |entry| visibility(entry.visibility_timeout_seconds)
}

operation! {
    update_dead_letter_visibility: UpdateDeadLetterQueueRecordsVisibilityInput => UpdateDeadLetterQueueRecordsVisibilityOutput {
        UpdateDeadLetterQueueRecordsVisibilityResultEntry,
        UpdateDeadLetterQueueRecordsVisibilityErrorEntry,
    }
    Path::DeadLetter, |entry| visibility(entry.visibility_timeout_seconds)
}

fn visibility(seconds: i32) -> Result<Settlement, ApiError> {
    parse::count(seconds).map(|count| Settlement::Visibility(Duration::from_secs(count.into())))
}

/// Settles the records of the valid handles. Returns a result for each entry, first those of the invalid handles.
async fn settle(
    services: &Services,
    queue_arn: &str,
    path: Path,
    entries: Vec<Requested>,
) -> Result<Vec<Settled>, ApiError> {
    let snapshot = services.snapshot();
    let FoundQueue { stream, queue } = addressing::queue(&snapshot, queue_arn)?;
    let counters = services.metrics.queues.of(&stream.name, &queue.name);
    let mut valid = Vec::new();
    let mut handles = Vec::new();
    let mut results = Vec::new();
    for Requested {
        receipt_handle,
        settlement,
    } in entries
    {
        match open(services, &receipt_handle) {
            Some(receipt) => {
                valid.push(SettleEntry {
                    receipt,
                    settlement,
                });
                handles.push(receipt_handle);
            }
            None => results.push(Settled {
                receipt_handle,
                result: Err(INVALID_HANDLE.to_owned()),
            }),
        }
    }
    if valid.is_empty() {
        return Ok(results);
    }
    if matches!(valid[0].settlement, Settlement::Restore) {
        check_replay(services, stream, queue).await?;
    }
    let settled = services
        .queues
        .settle(stream, queue, path, &valid)
        .await
        .map_err(|failure| queues::failed(&snapshot.account, queue, &failure))?;
    // A handle that a request repeats counts once.
    let mut counted = HashSet::new();
    for ((handle, entry), result) in handles.iter().zip(&valid).zip(&settled) {
        if result.is_ok() && counted.insert(handle) {
            counters.count_settlement(path, entry.settlement);
        }
    }
    for (receipt_handle, result) in handles.into_iter().zip(settled) {
        results.push(Settled {
            receipt_handle,
            result: result.map_err(|rejection| rejection.to_string()),
        });
    }
    Ok(results)
}

/// Queues do not depend on the tables, which have the roles. If those do not respond, a queue that stands by accepts the replay, and
/// its next move makes the records dead letters again.
async fn check_replay(services: &Services, stream: &Stream, queue: &Queue) -> Result<(), ApiError> {
    let stream = stream.name.as_str();
    let queue = queue.name.as_str();
    let checking = refuse_on_standby(services, PositionKind::Queue, stream, queue);
    match timeout(ROLE_TIMEOUT, Box::pin(checking)).await {
        Ok(Err(refusal)) if refusal.kind == ErrorKind::InvalidArgumentException => Err(refusal),
        _ => Ok(()),
    }
}

fn open(services: &Services, handle: &str) -> Option<Receipt> {
    let bytes = services.token_key.open(TokenKind::ReceiptHandle, handle);
    Receipt::from_bytes(&bytes.ok()?)
}
