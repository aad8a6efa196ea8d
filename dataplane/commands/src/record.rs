//! Formatting of records for `tail` and `get`.

use std::io::{self, Write};
use std::sync::Once;

use anabranch_client::command::{Destination, Output, print_message};
use anabranch_client::rfc3339;
use anabranch_wire::content::{AGGREGATE_BYTES_MAX, Excerpt, Expander, Members};
use anabranch_wire::shapes::Record;
use serde_json::{Map, Value, json};

use crate::stream_format::StreamFormat;

/// This much content tells compressed data from data that only begins like it.
const SAMPLE_BYTES: usize = 1024;

#[derive(Debug, Clone, Copy)]
pub(crate) struct RecordStyle<'a> {
    pub(crate) output: Output,
    /// Whether text output has time, shard, sequence number and partition key before the data.
    pub(crate) verbose: bool,
    /// Whether aggregates are unpacked, and compressed data is expanded.
    pub(crate) decode: bool,
    /// Implies `decode`.
    pub(crate) format: Option<&'a StreamFormat>,
    pub(crate) destination: Destination,
}

/// What is printed as one line: a record as it is stored, or one of its user records.
struct Line<'a> {
    shard: &'a str,
    record: &'a Record,
    sub_sequence_number: Option<u64>,
    partition_key: Option<&'a str>,
    data: &'a [u8],
    /// What was removed from the stored data.
    encodings: Vec<String>,
}

impl RecordStyle<'_> {
    /// Comes before [`Self::write`].
    pub(crate) async fn fetch_schemas(self, record: &Record) {
        if let Some(format) = self.format {
            format.fetch_schemas(record).await;
        }
    }

    /// Writes one record, or each of its user records, and a line feed.
    pub(crate) fn write(self, to: &mut impl Write, shard: &str, record: &Record) -> io::Result<()> {
        let partition_key = record.partition_key.as_deref();
        if !self.decode && self.format.is_none() {
            self.suggest_decoding(record);
            let line = Line {
                shard,
                record,
                sub_sequence_number: None,
                partition_key,
                data: record.data.as_ref(),
                encodings: Vec::new(),
            };
            return self.write_line(to, &line);
        }

        let members = Members::of(&record.data.0);
        let mut expander = Expander::new(AGGREGATE_BYTES_MAX);
        let mut is_too_large = matches!(members, Members::Oversize(_));
        let mut is_damaged = false;
        for member in members.all() {
            if let Some(format) = self.format
                && let Some(documents) = format.decode(record, &member.data)
            {
                for data in &documents {
                    let mut line = Line {
                        shard,
                        record,
                        sub_sequence_number: member.sub_sequence_number,
                        partition_key: member.partition_key.or(partition_key),
                        data,
                        encodings: member.encodings(None),
                    };
                    line.encodings.push(format.name().to_owned());
                    self.write_line(to, &line)?;
                }
                continue;
            }
            // A part of the content would pass for all of it in a copy, so the stored data takes its place.
            let content = Some(expander.content(&member.data)).filter(|it| !it.is_truncated);
            is_too_large |= content.is_none();
            is_damaged |= content.as_ref().is_some_and(|it| it.is_damaged);
            let line = Line {
                shard,
                record,
                sub_sequence_number: member.sub_sequence_number,
                partition_key: member.partition_key.or(partition_key),
                data: content.as_ref().map_or(&member.data[..], |it| &it.data[..]),
                encodings: member.encodings(content.as_ref().and_then(|it| it.compression)),
            };
            self.write_line(to, &line)?;
        }
        if is_damaged {
            warn_of_damage(&record.sequence_number);
        }
        if is_too_large {
            print_message(&format!(
                "warning: record {} expands too far, so data of it is printed as it is stored",
                record.sequence_number
            ));
        }
        Ok(())
    }

    /// Tells a user at a terminal, once, how to read a record that is printed as binary data.
    fn suggest_decoding(self, record: &Record) {
        static HINT: Once = Once::new();
        if self.destination == Destination::Exact || HINT.is_completed() {
            return;
        }
        if let Some(encoding) = Excerpt::of(&record.data.0, SAMPLE_BYTES).encodings.first() {
            let hint =
                format!("hint: a record is encoded with {encoding}; --decode prints its content");
            HINT.call_once(|| print_message(&hint));
        } else if self.output == Output::Text
            && (str::from_utf8(record.data.as_ref()).is_err() || record.data.as_ref().contains(&0))
        {
            HINT.call_once(|| {
                print_message(
                    "hint: a record is binary; for Avro or Protobuf, set spec.format of the stream",
                );
            });
        }
    }

    fn write_line(self, to: &mut impl Write, line: &Line<'_>) -> io::Result<()> {
        match self.output {
            Output::Json => {
                let json = line.as_json().to_string();
                writeln!(to, "{}", self.destination.text(&json))
            }
            Output::Text => {
                if self.verbose {
                    write!(to, "{}\t", self.destination.field(&line.heading()))?;
                }
                to.write_all(&self.destination.data(line.data))?;
                to.write_all(b"\n")
            }
        }
    }
}

impl Line<'_> {
    fn heading(&self) -> String {
        let time = self
            .record
            .approximate_arrival_timestamp
            .map_or_else(|| "-".to_owned(), rfc3339);
        let key = self.partition_key.unwrap_or("-");
        format!(
            "{time}  {}  {}  {key}",
            self.shard, self.record.sequence_number
        )
    }

    fn as_json(&self) -> Value {
        let mut map = Map::new();
        map.insert("shardId".into(), json!(self.shard));
        map.insert(
            "sequenceNumber".into(),
            json!(self.record.sequence_number.as_str()),
        );
        if let Some(number) = self.sub_sequence_number {
            map.insert("subSequenceNumber".into(), json!(number));
        }
        if let Some(time) = self.record.approximate_arrival_timestamp {
            map.insert("arrival".into(), json!(rfc3339(time)));
        }
        if let Some(key) = self.partition_key {
            map.insert("partitionKey".into(), json!(key));
        }
        if !self.encodings.is_empty() {
            map.insert("encodings".into(), json!(self.encodings));
        }
        let (name, data) = data_member(self.data);
        map.insert(name.into(), data);
        Value::Object(map)
    }
}

/// Says why a compressed record is not printed as its content.
pub(crate) fn warn_of_damage(sequence_number: &str) {
    print_message(&format!(
        "warning: record {sequence_number} has damaged gzip or zstd, which is printed as it is stored"
    ));
}

/// Escapes line feeds and tabs, so that the data of a record cannot begin a line with the ID of another dead letter.
pub(crate) fn one_field(data: &[u8]) -> String {
    let mut field = String::new();
    for chunk in data.utf8_chunks() {
        field.push_str(&chunk.valid().replace('\n', "\\n").replace('\t', "\\t"));
        field.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    field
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
            omitted_copies: None,
            copy_mark: None,
            explicit_hash_key: None,
        }
    }

    fn written(style: RecordStyle<'_>, data: &'static [u8]) -> String {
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
            decode: false,
            format: None,
            destination: Destination::Exact,
        };
        assert_eq!(written(plain, b"hello"), "hello\n");
        let verbose = RecordStyle {
            output: Output::Text,
            verbose: true,
            decode: false,
            format: None,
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
            decode: false,
            format: None,
            destination: Destination::Exact,
        };
        assert!(written(style, b"hello").contains(r#""data":"hello""#));
        assert!(written(style, b"\xff\x00").contains(r#""dataBase64":"/wA=""#));
    }
}
