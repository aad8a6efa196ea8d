//! Formatting of the records of a queue.

use std::io::{self, Write as _};

use anabranch_client::command::{Destination, Output};
use anabranch_client::rfc3339;
use anabranch_wire::shapes::QueueRecord;
use serde_json::{Value, json};

use super::handle_syntax::{HANDLE_MEMBER, has_handle};
use crate::record::data_member;

#[derive(Clone, Copy, Debug)]
pub(super) struct Style {
    pub(super) output: Output,
    /// Whether text output has a heading before the data of each record.
    pub(super) verbose: bool,
    pub(super) with_handle: bool,
}

impl Style {
    /// Writes the records to standard output, and flushes it.
    pub(super) fn print(self, records: &[QueueRecord]) -> io::Result<()> {
        let stdout = Destination::stdout();
        let mut output = io::BufWriter::new(io::stdout().lock());
        for record in records {
            if self.output == Output::Json {
                writeln!(output, "{}", stdout.text(&as_json(record).to_string()))?;
                continue;
            }
            let mut text = Vec::new();
            if self.verbose {
                write!(text, "{}\t", stdout.field(&heading(record)))?;
            }
            text.extend_from_slice(&stdout.data(&record.data.0));
            text.push(b'\n');
            if self.with_handle {
                write!(output, "{}\t", stdout.field(&record.receipt_handle))?;
                write_after_handle(&mut output, &text)?;
            } else {
                output.write_all(&text)?;
            }
        }
        output.flush()
    }
}

/// Puts a backslash before each further line that has a handle, so that the data of a record cannot settle another record.
pub(super) fn write_after_handle(output: &mut impl io::Write, text: &[u8]) -> io::Result<()> {
    for (index, line) in text.split_inclusive(|byte| *byte == b'\n').enumerate() {
        if index > 0 && has_handle(line) {
            output.write_all(b"\\")?;
        }
        output.write_all(line)?;
    }
    Ok(())
}

fn heading(record: &QueueRecord) -> String {
    format!(
        "{}  {}  {}  {}",
        rfc3339(record.approximate_arrival_timestamp),
        record.record_id,
        record.receive_count,
        record.partition_key.as_deref().unwrap_or("-")
    )
}

fn as_json(record: &QueueRecord) -> Value {
    let mut object = json!({
        HANDLE_MEMBER: record.receipt_handle,
        "recordId": record.record_id,
        "receiveCount": record.receive_count,
        "arrival": rfc3339(record.approximate_arrival_timestamp),
        "firstReceive": rfc3339(record.first_receive_timestamp),
    });
    if let Some(key) = &record.partition_key {
        object["partitionKey"] = json!(key);
    }
    let (name, data) = data_member(&record.data.0);
    object[name] = data;
    object
}
