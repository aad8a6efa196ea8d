//! Dead letters without the records, as a channel writes them: an object of JSON Lines with the position of each and the error.
//!
//! **Invariant:** the key follows from the first record, so a dead letter that is written again after a crash replaces itself.

use std::future::ready;
use std::ops::Range;

use anabranch_client::rfc3339;
use anabranch_pipes_records::{Batch, DeliveryError, UserRecord};
use anabranch_wire::Timestamp;
use async_trait::async_trait;
use futures_util::StreamExt as _;
use futures_util::stream::once;
use serde_json::json;

use super::bucket::FailureBucket;
use super::format::{Failure, REASON_CHARS_MAX};
use super::{DeadLetters, Letters};

#[derive(Debug)]
pub(super) struct References(pub(super) FailureBucket);

#[async_trait]
impl DeadLetters for References {
    async fn put(&self, batch: &Batch<'_>, failure: Failure<'_>) -> Result<(), DeliveryError> {
        let lines = batch
            .records
            .iter()
            .map(|record| line(batch, record, failure));
        let arrival = batch.records.first().map_or(0, UserRecord::arrival_millis);
        self.0.write(batch, arrival, lines.collect()).await
    }

    fn read(&self, _: &str, _: Range<i64>) -> Letters {
        let error = "the dead letters have no payload: read their records from the stream";
        once(ready(Err(error.to_owned()))).boxed()
    }
}

fn line(batch: &Batch<'_>, record: &UserRecord, failure: Failure<'_>) -> String {
    let is_readable = failure.stage.is_decoded && record.json().is_ok();
    let reason = failure.verdict.reason.chars().take(REASON_CHARS_MAX);
    let letter = json!({
        "streamArn": batch.source.stream_arn,
        "shardId": batch.shard,
        "sequenceNumber": record.sequence_number.as_str(),
        "subSequenceNumber": record.part,
        "approximateArrivalTimestamp": record.approximate_arrival_timestamp.map(rfc3339),
        "errorCode": if is_readable { "INVALID_SCHEMA" } else { "DESERIALIZATION_ERROR" },
        "errorMessage": reason.collect::<String>(),
        "timestamp": rfc3339(Timestamp(failure.time)),
    });
    format!("{letter}\n")
}
