//! Writes the event of AWS Lambda for a batch, and reads the response of the function.
//!
//! Source: <https://docs.aws.amazon.com/lambda/latest/dg/with-kinesis.html>

use anabranch_pipes_records::json::write_string;
use anabranch_pipes_records::{Batch, Source, UserRecord};
use base64_simd::STANDARD;
use serde::Serialize;
use serde_json::Value;

/// The bytes of the records in an event. The rest of its 6 MiB is for the fields around them.
pub(crate) const EVENT_BYTES_MAX: usize = (6 << 20) - 1024;
/// The most bytes of a record in an event, without its data and its partition key.
const RECORD_BYTES: usize = 800;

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
pub fn function_arn(source: &Source) -> String {
    let part = |index| source.stream_arn.split(':').nth(index).unwrap_or_default();
    let partition = part(1);
    let region = part(3);
    let account = part(4);
    let name = &source.pipe;
    format!("arn:{partition}:lambda:{region}:{account}:function:{name}")
}

/// The event of a batch as JSON.
pub fn kinesis_event(batch: &Batch<'_>) -> Vec<u8> {
    write_event(batch, None)
}

/// The event of a batch within a tumbling window.
pub(crate) fn window_event(batch: &Batch<'_>, window: WindowCall<'_>) -> Vec<u8> {
    write_event(batch, Some(window))
}

/// Writes the JSON by hand, because `serde_json` would search the Base64 text for characters to escape.
fn write_event(batch: &Batch<'_>, window: Option<WindowCall<'_>>) -> Vec<u8> {
    let role = format!("arn:aws:iam::{}:role/{}", account(batch), batch.source.pipe);
    let mut shared = br#","eventName":"aws:kinesis:record","invokeIdentityArn":"#.to_vec();
    write_string(&role, &mut shared);
    shared.extend_from_slice(br#","awsRegion":"#);
    write_string(&batch.source.region, &mut shared);
    shared.extend_from_slice(br#","eventSourceARN":"#);
    write_string(&batch.source.stream_arn, &mut shared);

    let mut event = Vec::with_capacity(batch.records.iter().map(kinesis_record_bytes).sum());
    event.extend_from_slice(br#"{"Records":["#);
    for (index, record) in batch.records.iter().enumerate() {
        if index > 0 {
            event.push(b',');
        }
        write_record(record, &shared, &mut event);
    }
    event.push(b']');

    match window {
        None => event.push(b'}'),
        Some(window) => {
            let start = event.len();
            serde_json::to_writer(&mut event, &window).expect("text and numbers");
            // A comma replaces the opening brace, so the fields of the window become fields of the event.
            event[start] = b',';
        }
    }
    event
}

/// `shared` has the last fields, which are the same for all records.
fn write_record(record: &UserRecord, shared: &[u8], event: &mut Vec<u8>) {
    event.extend_from_slice(br#"{"kinesis":{"kinesisSchemaVersion":"1.0","partitionKey":"#);
    write_string(record.partition_key.as_deref().unwrap_or_default(), event);
    event.extend_from_slice(br#","sequenceNumber":"#);
    write_string(&record.sequence_number, event);
    event.extend_from_slice(br#","data":""#);
    STANDARD.encode_append(&record.data, event);
    event.extend_from_slice(br#"","approximateArrivalTimestamp":"#);
    serde_json::to_writer(&mut *event, &seconds(record.arrival_millis())).expect("a number");
    event.extend_from_slice(br#"},"eventSource":"aws:kinesis","eventVersion":"1.0","eventID":"#);
    let id = [record.shard.as_str(), ":", record.sequence_number.as_str()];
    write_string(&id.concat(), event);
    event.extend_from_slice(shared);
    event.push(b'}');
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
    /// The record at this offset, and those after it.
    From(usize),
    All,
}

/// The records that a function has not processed, by its response: `{"batchItemFailures": [{"itemIdentifier": NUMBER}]}`.
/// `None` if it has processed all. The pipe continues at the lowest number, as AWS Lambda does.
///
/// Source: <https://docs.aws.amazon.com/lambda/latest/dg/services-kinesis-batchfailurereporting.html>
pub(crate) fn item_failures(batch: &Batch<'_>, body: &[u8]) -> Option<ItemFailures> {
    let response: Value = serde_json::from_slice(body).unwrap_or_default();
    let failures = match response.get("batchItemFailures")? {
        Value::Null => return None,
        Value::Array(failures) => failures,
        _ => return Some(ItemFailures::All),
    };
    let offset = |failure: &Value| {
        let number = failure.get("itemIdentifier")?.as_str()?;
        batch
            .records
            .iter()
            .position(|record| record.sequence_number == number)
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
            origin_id: None,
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
        let source = source();
        let records = records();
        let batch = Batch::of(&source, &records[..1]);
        let event: Value = serde_json::from_slice(&kinesis_event(&batch)).expect("JSON");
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
        let source = source();
        let records = records();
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
                failures(json!({ "itemIdentifier": "12" })),
                Some(ItemFailures::All),
            ),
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
            origin_id: None,
        };
        for (key, bytes) in [("k", 0), ("\u{1}", 1), ("\"", 700), ("é", 1 << 20)] {
            let record = UserRecord {
                sequence_number: Text::from("9".repeat(60)),
                partition_key: Some(Text::from(key.repeat(256))),
                data: Blob::from(vec![0; bytes]),
                ..records().remove(0)
            };
            let counted = kinesis_record_bytes(&record);
            let event = kinesis_event(&Batch::of(&source, &[record])).len();
            assert!(
                (event..event + 100).contains(&counted),
                "{event}, {counted}"
            );
        }
    }
}
