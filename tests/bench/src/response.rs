//! Finds single members in a response, usually without parsing all of it.
//!
//! Searches for the names of the members. JSON responses contain data as base64, without quotation marks. In CBOR,
//! random data could contain a name by chance, about once in 2^96 bytes.

use std::time::Duration;

use anabranch_wire::shapes::GetRecordsOutput;
use anabranch_wire::{Codec, Timestamp, decode_response};
use memchr::memmem;
use serde::Deserialize;

/// `FailedRecordCount` of a `PutRecords` response.
pub(crate) fn failed_record_count(codec: Codec, body: &[u8]) -> Option<u64> {
    let after = after_name(codec, body, "FailedRecordCount")?;
    match codec {
        Codec::Json => {
            let digits = after
                .iter()
                .take_while(|byte| byte.is_ascii_digit())
                .count();
            std::str::from_utf8(&after[..digits]).ok()?.parse().ok()
        }
        // A CBOR unsigned integer of one, two or three bytes.
        Codec::Cbor => match *after {
            [small @ 0..24, ..] => Some(u64::from(small)),
            [24, byte, ..] => Some(u64::from(byte)),
            [25, high, low, ..] => Some(u64::from(u16::from_be_bytes([high, low]))),
            _ => None,
        },
    }
}

/// The error codes of all refused records.
pub(crate) fn error_codes(codec: Codec, body: &[u8]) -> Vec<String> {
    let found = texts(codec, body, "ErrorCode");
    found.into_iter().map(str::to_owned).collect()
}

/// The number of records in a `GetRecords` response, with `record_bytes` of data each.
///
/// Counts the names of the partition keys. Skips the data between two names, and first expects the next name at the
/// same distance as the last one. A full search through responses of several megabytes, which exceed the CPU caches,
/// would take a tenth of the measured time.
pub(crate) fn record_count(codec: Codec, body: &[u8], record_bytes: u64) -> u64 {
    let record_bytes = usize::try_from(record_bytes).unwrap_or(usize::MAX);
    let data_bytes = match codec {
        Codec::Json => record_bytes.div_ceil(3).saturating_mul(4),
        Codec::Cbor => record_bytes,
    };
    let name = name_bytes(codec, "PartitionKey");
    let finder = memmem::Finder::new(&name);
    // The minimum distance of two names. Two names at less than twice this distance have no third one between them.
    let distance_min = name.len().saturating_add(data_bytes);
    let is_name = |at: usize| body.get(at..).is_some_and(|rest| rest.starts_with(&name));
    let Some(mut at) = finder.find(body) else {
        return 0;
    };
    let mut count = 1;
    let mut distance = 0;
    loop {
        let may_expect = (distance_min..distance_min.saturating_mul(2)).contains(&distance);
        if !(may_expect && is_name(at.saturating_add(distance))) {
            let from = at.saturating_add(distance_min);
            let Some(found) = body.get(from..).and_then(|rest| finder.find(rest)) else {
                return count;
            };
            distance = from + found - at;
        }
        at += distance;
        count += 1;
    }
}

#[derive(Deserialize)]
struct BorrowedOutput<'a> {
    #[serde(borrow, rename = "Records")]
    records: Vec<BorrowedRecord<'a>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
#[allow(dead_code, reason = "only the work of decoding the members counts")]
struct BorrowedRecord<'a> {
    sequence_number: &'a str,
    approximate_arrival_timestamp: Option<Timestamp>,
    data: &'a [u8],
    partition_key: Option<&'a str>,
}

/// Decodes each record of a `GetRecords` response, and returns their number. `None` if the response is invalid.
///
/// Like the benchmark's consumers of Kafka, it copies data only if it must: from base64, or from the chunks of a CBOR string.
pub(crate) fn decoded_record_count(codec: Codec, body: &[u8]) -> Option<u64> {
    if codec == Codec::Cbor
        && let Ok(output) = decode_response::<BorrowedOutput<'_>>(codec, body)
    {
        return Some(output.records.len() as u64);
    }
    let output: GetRecordsOutput = decode_response(codec, body).ok()?;
    Some(output.records.len() as u64)
}

/// `ApproximateArrivalTimestamp` of the first record in a `GetRecords` response, since the Unix epoch.
pub(crate) fn first_arrival(codec: Codec, body: &[u8]) -> Option<Duration> {
    let name = name_bytes(codec, "ApproximateArrivalTimestamp");
    let after = &body[memmem::find(body, &name)? + name.len()..];
    match codec {
        Codec::Json => {
            let number = without_colon(after);
            let number = &number[..memchr::memchr2(b',', b'}', number)?];
            let seconds = std::str::from_utf8(number).ok()?.trim().parse().ok()?;
            Duration::try_from_secs_f64(seconds).ok()
        }
        // The tag of a time, and milliseconds in eight bytes.
        Codec::Cbor => {
            let millis = after.strip_prefix(&[0xC1, 0x1B])?.first_chunk()?;
            Some(Duration::from_millis(u64::from_be_bytes(*millis)))
        }
    }
}

/// `NextShardIterator` of a `GetRecords` response.
pub(crate) fn next_iterator(codec: Codec, body: &[u8]) -> Option<&str> {
    text_at(codec, after_name(codec, body, "NextShardIterator")?)
}

/// The error type of a response, without its namespace.
pub(crate) fn error_type(codec: Codec, body: &[u8]) -> Option<&str> {
    let kind = text_at(codec, after_name(codec, body, "__type")?)?;
    Some(kind.rsplit('#').next().unwrap_or(kind))
}

/// The text of each member with this name.
pub(crate) fn texts<'a>(codec: Codec, body: &'a [u8], name: &str) -> Vec<&'a str> {
    let name = name_bytes(codec, name);
    memmem::find_iter(body, &name)
        .filter_map(|at| text_at(codec, &body[at + name.len()..]))
        .collect()
}

/// The bytes after the name of a member, and in JSON after the colon.
fn after_name<'a>(codec: Codec, body: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let name = name_bytes(codec, name);
    let after = &body[memmem::rfind(body, &name)? + name.len()..];
    match codec {
        Codec::Cbor => Some(after),
        Codec::Json => Some(without_colon(after)),
    }
}

/// The encoded name of a member.
fn name_bytes(codec: Codec, name: &str) -> Vec<u8> {
    match codec {
        Codec::Json => format!("\"{name}\"").into_bytes(),
        // Without the length prefix, which has several valid encodings.
        Codec::Cbor => name.as_bytes().to_vec(),
    }
}

fn without_colon(bytes: &[u8]) -> &[u8] {
    let blanks = bytes
        .iter()
        .take_while(|byte| matches!(byte, b':' | b' ' | b'\n'))
        .count();
    &bytes[blanks..]
}

fn text_at(codec: Codec, bytes: &[u8]) -> Option<&str> {
    let text = match codec {
        Codec::Json => {
            let text = without_colon(bytes).strip_prefix(b"\"")?;
            &text[..memchr::memchr(b'"', text)?]
        }
        Codec::Cbor => match *bytes {
            [short @ 0x60..0x78, ref text @ ..] => text.get(..usize::from(short - 0x60))?,
            [0x78, length, ref text @ ..] => text.get(..usize::from(length))?,
            [0x79, high, low, ref text @ ..] => {
                text.get(..usize::from(u16::from_be_bytes([high, low])))?
            }
            _ => return None,
        },
    };
    std::str::from_utf8(text).ok()
}

#[cfg(test)]
mod tests {
    use anabranch_wire::shapes::{PutRecordsOutput, PutRecordsResultEntry, Record};

    use super::*;

    const CODECS: [Codec; 2] = [Codec::Json, Codec::Cbor];

    #[test]
    fn refused_records_are_found_in_both_codecs() {
        let refused = PutRecordsResultEntry {
            error_code: Some("InternalFailure".into()),
            ..Default::default()
        };
        for count in [0, 7, 77, 500] {
            let response = PutRecordsOutput {
                failed_record_count: Some(i32::try_from(count).expect("small")),
                records: vec![refused.clone(); count],
                encryption_type: None,
            };
            for codec in CODECS {
                let body = anabranch_wire::encode(codec, &response);
                assert_eq!(failed_record_count(codec, &body), Some(count as u64));
                assert_eq!(error_codes(codec, &body), vec!["InternalFailure"; count]);
            }
        }
    }

    #[test]
    fn records_with_keys_of_any_length_are_counted() {
        for key_lengths in [[9; 12], [1, 1, 1, 9, 9, 200, 1, 256, 256, 256, 3, 1]] {
            for (codec, bytes) in CODECS
                .into_iter()
                .zip([0, 30])
                .chain([(Codec::Json, 1_024)])
            {
                let record = |length| Record {
                    partition_key: Some("k".repeat(length).as_str().into()),
                    data: anabranch_wire::Blob(vec![0xA5; bytes].into()),
                    ..Record::default()
                };
                let response = GetRecordsOutput {
                    records: key_lengths.map(record).to_vec(),
                    ..GetRecordsOutput::default()
                };
                let body = anabranch_wire::encode(codec, &response);
                assert_eq!(record_count(codec, &body, bytes as u64), 12);
            }
        }
    }

    #[test]
    fn records_and_the_next_iterator_are_found_in_both_codecs() {
        let record = |bytes| Record {
            partition_key: Some("k".into()),
            data: anabranch_wire::Blob(vec![0xA5; bytes].into()),
            ..Record::default()
        };
        for length in [5, 200, 500] {
            let response = |bytes| GetRecordsOutput {
                records: vec![record(bytes); 3],
                next_shard_iterator: Some("A".repeat(length)),
                millis_behind_latest: Some(0),
                ..GetRecordsOutput::default()
            };
            for codec in CODECS {
                for bytes in [0, 1, 1024] {
                    let body = anabranch_wire::encode(codec, &response(bytes));
                    assert_eq!(record_count(codec, &body, bytes as u64), 3);
                    assert_eq!(decoded_record_count(codec, &body), Some(3));
                    assert_eq!(decoded_record_count(codec, &body[..body.len() - 1]), None);
                    assert_eq!(next_iterator(codec, &body).map(str::len), Some(length));
                }
                let none = anabranch_wire::encode(codec, &GetRecordsOutput::default());
                assert_eq!(record_count(codec, &none, 1024), 0);
            }
        }
    }

    #[test]
    fn the_arrival_of_the_first_record_is_found_in_both_codecs() {
        let record = |millis| Record {
            approximate_arrival_timestamp: Some(anabranch_wire::Timestamp::from_millis(millis)),
            ..Record::default()
        };
        let response = GetRecordsOutput {
            records: vec![record(1_800_000_000_250), record(1_800_000_007_000)],
            ..GetRecordsOutput::default()
        };
        for codec in CODECS {
            let found = first_arrival(codec, &anabranch_wire::encode(codec, &response));
            assert_eq!(found, Some(Duration::from_millis(1_800_000_000_250)));
        }
    }

    #[test]
    fn an_error_type_is_found_without_its_namespace() {
        let body =
            br#"{"__type": "com.amazonaws.kinesis#ResourceNotFoundException","message":"x"}"#;
        assert_eq!(
            error_type(Codec::Json, body),
            Some("ResourceNotFoundException")
        );
        assert_eq!(error_type(Codec::Json, b"<html>"), None);
    }

    #[test]
    fn json_may_contain_whitespace() {
        assert_eq!(
            failed_record_count(Codec::Json, br#"{"FailedRecordCount": 12, "Records": []}"#),
            Some(12)
        );
        assert_eq!(
            next_iterator(Codec::Json, br#"{"NextShardIterator": "AAA="}"#),
            Some("AAA=")
        );
    }
}
