//! The event of a batch, and the response to it.
//!
//! Source: <https://docs.aws.amazon.com/lambda/latest/dg/with-kinesis.html>

use base64_simd::STANDARD;
use serde::Serialize;
use serde_json::Value;

use crate::batch::{Batch, Source, UserRecord};

/// The bytes of the records in an event. The rest of its 6 MiB is for the fields around them.
pub(crate) const EVENT_BYTES_MAX: usize = (6 << 20) - 1024;
/// The most bytes of a record in an event, without its data and its partition key.
const RECORD_BYTES: usize = 800;

#[derive(Serialize)]
struct Event<'a> {
    #[serde(rename = "Records")]
    records: Vec<EventRecord<'a>>,
    #[serde(flatten)]
    window: Option<WindowCall<'a>>,
}

/// A call within a tumbling window.
///
/// Source: <https://docs.aws.amazon.com/lambda/latest/dg/services-kinesis-windows.html>
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WindowCall<'a> {
    pub(crate) window: WindowBounds,
    /// What the previous call of the window returned.
    pub(crate) state: &'a Value,
    pub(crate) shard_id: &'a str,
    #[serde(rename = "eventSourceARN")]
    pub(crate) event_source_arn: &'a str,
    #[serde(rename = "isFinalInvokeForWindow")]
    pub(crate) is_final: bool,
    #[serde(rename = "isWindowTerminatedEarly")]
    pub(crate) is_early: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct WindowBounds {
    pub(crate) start: jiff::Timestamp,
    pub(crate) end: jiff::Timestamp,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct EventRecord<'a> {
    kinesis: KinesisRecord<'a>,
    event_source: &'static str,
    event_version: &'static str,
    #[serde(rename = "eventID")]
    event_id: String,
    event_name: &'static str,
    invoke_identity_arn: &'a str,
    aws_region: &'a str,
    #[serde(rename = "eventSourceARN")]
    event_source_arn: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct KinesisRecord<'a> {
    kinesis_schema_version: &'static str,
    partition_key: &'a str,
    sequence_number: &'a str,
    data: String,
    /// Seconds since 1970.
    approximate_arrival_timestamp: f64,
}

/// The bytes of a record's data and partition key as JSON texts.
pub(crate) fn encoded_bytes(record: &UserRecord) -> usize {
    let key = record.partition_key.as_deref().unwrap_or_default().bytes();
    let escaped = key.map(|byte| match byte {
        ..0x20 => 6,
        b'"' | b'\\' => 2,
        _ => 1,
    });
    STANDARD.encoded_length(record.data.len()) + escaped.sum::<usize>()
}

/// The most bytes that a record adds to an event.
pub(crate) fn kinesis_record_bytes(record: &UserRecord) -> usize {
    RECORD_BYTES + encoded_bytes(record)
}

/// The ARN of a pipe's function, with the partition, region and account of its stream.
pub(crate) fn function_arn(source: &Source) -> String {
    let part = |index| source.stream_arn.split(':').nth(index).unwrap_or_default();
    let (partition, region, account) = (part(1), part(3), part(4));
    let name = &source.pipe;
    format!("arn:{partition}:lambda:{region}:{account}:function:{name}")
}

/// The event of a batch as JSON.
pub(crate) fn kinesis_event(batch: &Batch<'_>, window: Option<WindowCall<'_>>) -> Vec<u8> {
    let role = format!("arn:aws:iam::{}:role/{}", account(batch), batch.source.pipe);
    let records = batch.records.iter().map(|record| EventRecord {
        kinesis: KinesisRecord {
            kinesis_schema_version: "1.0",
            partition_key: record.partition_key.as_deref().unwrap_or_default(),
            sequence_number: &record.sequence_number,
            data: STANDARD.encode_to_string(&record.data),
            approximate_arrival_timestamp: record
                .approximate_arrival_timestamp
                .map_or(0.0, |time| seconds(time.as_millis())),
        },
        event_source: "aws:kinesis",
        event_version: "1.0",
        event_id: format!("{}:{}", record.shard, record.sequence_number),
        event_name: "aws:kinesis:record",
        invoke_identity_arn: &role,
        aws_region: &batch.source.region,
        event_source_arn: &batch.source.stream_arn,
    });
    let event = Event {
        records: records.collect(),
        window,
    };
    serde_json::to_vec(&event).expect("text and numbers")
}

/// The account in the ARN of the stream.
fn account<'a>(batch: &Batch<'a>) -> &'a str {
    let arn = &batch.source.stream_arn;
    arn.split(':').nth(4).unwrap_or_default()
}

#[allow(
    clippy::cast_precision_loss,
    reason = "milliseconds of this millennium are exact"
)]
fn seconds(millis: i64) -> f64 {
    millis as f64 / 1000.0
}

/// Which records a function has not processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ItemFailures {
    /// The one at this offset, and those after it.
    From(usize),
    All,
}

/// The records that a function has not processed, by its response: `{"batchItemFailures": [{"itemIdentifier": NUMBER}]}`.
/// `None` if it has processed all. The pipe continues at the lowest number, as AWS Lambda does.
///
/// Source: <https://docs.aws.amazon.com/lambda/latest/dg/services-kinesis-batchfailurereporting.html>
pub(crate) fn item_failures(batch: &Batch<'_>, body: &[u8]) -> Option<ItemFailures> {
    let response: Value = serde_json::from_slice(body).unwrap_or_default();
    let failures = response.get("batchItemFailures")?.as_array()?;
    let offset = |failure: &Value| {
        let number = failure.get("itemIdentifier")?.as_str()?;
        let mut records = batch.records.iter();
        records.position(|record| record.sequence_number == number)
    };
    let offsets: Option<Vec<usize>> = failures.iter().map(offset).collect();
    match offsets {
        Some(offsets) => offsets.into_iter().min().map(ItemFailures::From),
        // An unknown number means that the whole batch failed.
        None => Some(ItemFailures::All),
    }
}

#[cfg(test)]
mod tests {
    use anabranch_wire::{Blob, Text, Timestamp};
    use serde_json::json;

    use super::*;

    fn source() -> Source {
        Source {
            pipe: "score".to_owned(),
            stream_arn: "arn:aws:kinesis:us-east-2:123456789012:stream/lambda-stream".to_owned(),
            region: "us-east-2".to_owned(),
        }
    }

    fn records() -> Vec<UserRecord> {
        let record = |number: &str| UserRecord {
            shard: Text::from("shardId-000000000006"),
            sequence_number: Text::from(number),
            approximate_arrival_timestamp: Some(Timestamp(1_545_084_650_987)),
            data: Blob::from(&b"Hello, this is a test."[..]),
            partition_key: Some(Text::from("1")),
            ..UserRecord::default()
        };
        vec![record("11"), record("12"), record("13")]
    }

    /// The example of the AWS page.
    #[test]
    fn the_event_is_that_of_aws() {
        let (source, records) = (source(), records());
        let batch = Batch::of(&source, &records[..1]);
        let event: Value = serde_json::from_slice(&kinesis_event(&batch, None)).expect("JSON");
        assert_eq!(
            event,
            json!({"Records": [{
                "kinesis": {
                    "kinesisSchemaVersion": "1.0", "partitionKey": "1", "sequenceNumber": "11",
                    "data": "SGVsbG8sIHRoaXMgaXMgYSB0ZXN0Lg==", "approximateArrivalTimestamp": 1_545_084_650.987,
                },
                "eventSource": "aws:kinesis", "eventVersion": "1.0", "eventID": "shardId-000000000006:11",
                "eventName": "aws:kinesis:record", "invokeIdentityArn": "arn:aws:iam::123456789012:role/score",
                "awsRegion": "us-east-2",
                "eventSourceARN": "arn:aws:kinesis:us-east-2:123456789012:stream/lambda-stream",
            }]})
        );
    }

    /// The table "Success and failure conditions" of the AWS page.
    #[test]
    fn a_response_names_the_records_that_failed() {
        let (source, records) = (source(), records());
        let batch = Batch::of(&source, &records);
        let failures = |failures: Value| {
            json!({ "batchItemFailures": failures })
                .to_string()
                .into_bytes()
        };
        for (response, expected) in [
            (b"".to_vec(), None),
            (b"null".to_vec(), None),
            (b"{}".to_vec(), None),
            (b"\"done\"".to_vec(), None),
            (failures(json!([])), None),
            (failures(json!(null)), None),
            (
                failures(json!([{ "itemIdentifier": "12" }])),
                Some(ItemFailures::From(1)),
            ),
            (
                failures(json!([{ "itemIdentifier": "13" }, { "itemIdentifier": "12" }])),
                Some(ItemFailures::From(1)),
            ),
            (
                failures(json!([{ "itemIdentifier": "" }])),
                Some(ItemFailures::All),
            ),
            (
                failures(json!([{ "itemIdentifier": null }])),
                Some(ItemFailures::All),
            ),
            (
                failures(json!([{ "wrong": "12" }])),
                Some(ItemFailures::All),
            ),
        ] {
            let failed = item_failures(&batch, &response);
            assert_eq!(failed, expected, "{}", String::from_utf8_lossy(&response));
        }
    }

    #[test]
    fn no_record_adds_more_to_an_event_than_is_counted() {
        let region = "r".repeat(32);
        let stream = "s".repeat(128);
        let source = Source {
            pipe: "p".repeat(52),
            stream_arn: format!("arn:aws-us-gov:kinesis:{region}:123456789012:stream/{stream}"),
            region,
        };
        for (key, bytes) in [("k", 0), ("\u{1}", 1), ("\"", 700), ("é", 1 << 20)] {
            let record = UserRecord {
                sequence_number: Text::from("9".repeat(60)),
                partition_key: Some(Text::from(key.repeat(256))),
                data: Blob::from(vec![0; bytes]),
                ..records().remove(0)
            };
            let counted = kinesis_record_bytes(&record);
            let event = kinesis_event(&Batch::of(&source, &[record]), None).len();
            assert!(
                (event..event + 100).contains(&counted),
                "{event}, {counted}"
            );
        }
    }
}
