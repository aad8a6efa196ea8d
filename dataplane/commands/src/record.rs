//! Formatting of records for `tail` and `get`.

use std::io::{self, Write};

use anabranch_client::command::{Destination, Output};
use anabranch_client::rfc3339;
use anabranch_wire::shapes::Record;
use serde_json::{Map, Value, json};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordStyle {
    pub(crate) output: Output,
    /// Whether text output has time, shard, sequence number and partition key before the data.
    pub(crate) verbose: bool,
    pub(crate) destination: Destination,
}

impl RecordStyle {
    /// Writes one record and a line feed.
    pub(crate) fn write(self, to: &mut impl Write, shard: &str, record: &Record) -> io::Result<()> {
        match self.output {
            Output::Json => {
                let line = as_json(shard, record).to_string();
                writeln!(to, "{}", self.destination.text(&line))
            }
            Output::Text => {
                if self.verbose {
                    write!(to, "{}\t", self.destination.field(&heading(shard, record)))?;
                }
                to.write_all(&self.destination.data(&record.data.0))?;
                to.write_all(b"\n")
            }
        }
    }
}

fn heading(shard: &str, record: &Record) -> String {
    let time = record
        .approximate_arrival_timestamp
        .map_or_else(|| "-".to_owned(), rfc3339);
    let key = record.partition_key.as_deref().unwrap_or("-");
    format!("{time}  {shard}  {}  {key}", record.sequence_number)
}

fn as_json(shard: &str, record: &Record) -> Value {
    let mut map = Map::new();
    map.insert("shardId".into(), json!(shard));
    map.insert(
        "sequenceNumber".into(),
        json!(record.sequence_number.as_str()),
    );
    if let Some(time) = record.approximate_arrival_timestamp {
        map.insert("arrival".into(), json!(rfc3339(time)));
    }
    if let Some(key) = record.partition_key.as_deref() {
        map.insert("partitionKey".into(), json!(key));
    }
    let (name, data) = data_member(&record.data.0);
    map.insert(name.into(), data);
    Value::Object(map)
}

/// UTF-8 data is written as `data`, other data in base64 as `dataBase64`, so that a reader can tell them apart.
pub(crate) fn data_member(data: &[u8]) -> (&'static str, Value) {
    match std::str::from_utf8(data) {
        Ok(text) => ("data", json!(text)),
        Err(_) => ("dataBase64", json!(base64(data))),
    }
}

/// RFC 4648 base64 with padding.
fn base64(bytes: &[u8]) -> String {
    base64_simd::STANDARD.encode_to_string(bytes)
}

#[cfg(test)]
mod tests {
    use anabranch_wire::{Blob, Timestamp};

    use super::*;

    fn record(data: &'static [u8]) -> Record {
        Record {
            sequence_number: "42".into(),
            approximate_arrival_timestamp: Some(Timestamp(1500)),
            data: Blob::from(data),
            partition_key: Some("river".into()),
            encryption_type: None,
            is_misrouted: None,
        }
    }

    fn written(style: RecordStyle, data: &'static [u8]) -> String {
        let mut text = Vec::new();
        style
            .write(&mut text, "shardId-000000000001", &record(data))
            .expect("writing to memory cannot fail");
        String::from_utf8_lossy(&text).into_owned()
    }

    #[test]
    fn text_output_is_only_the_data_unless_verbose() {
        let plain = RecordStyle {
            output: Output::Text,
            verbose: false,
            destination: Destination::Exact,
        };
        assert_eq!(written(plain, b"hello"), "hello\n");
        let verbose = RecordStyle {
            output: Output::Text,
            verbose: true,
            destination: Destination::Exact,
        };
        assert_eq!(
            written(verbose, b"hello"),
            "1970-01-01T00:00:01.500Z  shardId-000000000001  42  river\thello\n"
        );
    }

    #[test]
    fn json_output_marks_binary_data() {
        let style = RecordStyle {
            output: Output::Json,
            verbose: false,
            destination: Destination::Exact,
        };
        assert!(written(style, b"hello").contains(r#""data":"hello""#));
        assert!(written(style, b"\xff\x00").contains(r#""dataBase64":"/wA=""#));
    }
}
