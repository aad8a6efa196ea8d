//! Shows what a stream holds, for `anabranch streams list` and `describe`.

use std::time::Duration;

use anabranch_client::command::group_digits;
use anabranch_client::{Kinesis, Operation, rfc3339};
use anabranch_domain::size::bytes_text;
use anabranch_status::shapes::{Size, StreamDetails, StreamStatus};
use anabranch_wire::Timestamp;
use serde_json::{Value, json};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(10);

/// The status with the size of `stream`. `None` if the endpoint does not tell, such as AWS.
pub(super) async fn fetch(kinesis: &Kinesis, stream: &str) -> Option<StreamStatus> {
    let input = json!({ "StreamName": stream });
    let call = kinesis.call(Operation::DESCRIBE_STREAM_STATUS, &input);
    let details: StreamDetails = timeout(TIMEOUT, call).await.ok()?.ok()?;
    Some(details.stream)
}

/// The bytes on all volumes and in the bucket. `None` unless one of them is known.
pub(super) fn stored_bytes(size: &Size) -> Option<u64> {
    [size.volume_bytes, size.bucket_bytes]
        .into_iter()
        .flatten()
        .reduce(u64::saturating_add)
}

/// The cells of the columns RECORDS and SIZE.
pub(super) fn cells(size: Option<&Size>) -> [String; 2] {
    let is_complete = size.is_some_and(|size| size.unknown_shards == 0);
    let records = size.and_then(|size| size.records).map(group_digits);
    let bytes = size.and_then(stored_bytes).map(bytes_text);
    [records, bytes].map(|text| qualified(text, is_complete))
}

fn qualified(figure: Option<String>, is_complete: bool) -> String {
    match figure {
        Some(text) if is_complete => text,
        Some(text) => format!("at least {text}"),
        None => "unknown".to_owned(),
    }
}

pub(super) fn rows(size: &Size) -> Vec<Vec<String>> {
    let is_complete = size.unknown_shards == 0;
    let figure = |text: Option<String>| qualified(text, is_complete);
    let oldest = match oldest_record(size) {
        Some(time) if is_complete => time,
        Some(time) => format!("{time} or earlier"),
        None if is_complete => "none".to_owned(),
        None => "unknown".to_owned(),
    };
    let rows = [
        ("records", figure(size.records.map(group_digits))),
        ("on volumes", figure(size.volume_bytes.map(bytes_text))),
        ("in the bucket", figure(size.bucket_bytes.map(bytes_text))),
        ("oldest record", oldest),
    ];
    rows.map(|(name, value)| vec![name.to_owned(), value])
        .into()
}

pub(super) fn as_json(size: &Size) -> Value {
    json!({
        "records": size.records,
        "volumeBytes": size.volume_bytes,
        "bucketBytes": size.bucket_bytes,
        "oldestRecordAt": oldest_record(size),
        "unknownShards": size.unknown_shards,
    })
}

fn oldest_record(size: &Size) -> Option<String> {
    Some(rfc3339(Timestamp(size.oldest_record_at?.try_into().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_size_is_shown_as_a_bound() {
        let size = Size {
            records: Some(12),
            volume_bytes: Some(3 << 29),
            bucket_bytes: None,
            oldest_record_at: Some(0),
            unknown_shards: 1,
        };
        let values: Vec<_> = rows(&size).iter().map(|row| row[1].clone()).collect();
        let oldest = "1970-01-01T00:00:00.000Z or earlier";
        assert_eq!(
            values,
            ["at least 12", "at least 1.5 GiB", "unknown", oldest]
        );
        assert_eq!(cells(Some(&size)), ["at least 12", "at least 1.5 GiB"]);
        assert_eq!(cells(None), ["unknown", "unknown"]);
    }
}
