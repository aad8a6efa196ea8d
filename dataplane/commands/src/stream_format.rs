//! Decodes records with the format of their stream for `tail` and `get`, and counts those that it cannot read.

use std::cell::Cell;
use std::sync::Arc;

use anabranch_client::command::{Failure, Output, group_digits, print_message};
use anabranch_client::{FormatError, FormatQuery, Kinesis};
use anabranch_formats::Format;
use anabranch_wire::shapes::Record;
use bytes::Bytes;
use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct DecodeArgs {
    /// Unpack aggregated records of the KPL, decompress gzip, zlib and zstd, and decode Avro and Protobuf; an aggregated record
    /// counts as one for -n [default: only for text output of a stream with a format]
    #[arg(long)]
    pub decode: bool,

    /// Print the data as it is stored, also if the stream has a format
    #[arg(long, conflicts_with = "decode")]
    raw: bool,
}

#[derive(Debug)]
pub(crate) struct StreamFormat {
    format: Arc<Format>,
    unreadable: Cell<u64>,
}

impl StreamFormat {
    /// `None` if the records are printed without a format. JSON output has the stored data by default, so that it can be copied.
    pub(crate) async fn of(
        kinesis: &Arc<Kinesis>,
        stream: &str,
        args: &DecodeArgs,
        output: Output,
    ) -> Result<Option<Self>, Failure> {
        if args.raw || output == Output::Json && !args.decode {
            return Ok(None);
        }
        let query = FormatQuery {
            kinesis: Arc::clone(kinesis),
            stream: stream.to_owned(),
            is_producer: false,
        };
        match query.format().await {
            Ok(format) => Ok(format.map(|format| Self {
                format,
                unreadable: Cell::new(0),
            })),
            // Other servers reject an unknown operation in their own ways, and the read reports a real fault.
            Err(FormatError::Call(_)) => Ok(None),
            Err(FormatError::Schema(error)) => {
                Err(anyhow::anyhow!("{error}; --raw prints the stored data").into())
            }
        }
    }

    pub(crate) fn name(&self) -> &'static str {
        self.format.name()
    }

    pub(crate) async fn fetch_schemas(&self, record: &Record) {
        // `decode` reports a failure.
        let _ = self.format.fetch_for(&record.data.0).await;
    }

    /// The documents in `data`. `None` if it cannot be read, which is reported the first time.
    pub(crate) fn decode(&self, record: &Record, data: &Bytes) -> Option<Vec<Bytes>> {
        let decoded = self.format.decode(data).inspect_err(|error| {
            if self.unreadable.replace(self.unreadable.get() + 1) == 0 {
                let number = &record.sequence_number;
                print_message(&format!(
                    "warning: record {number} is printed as it is stored: {error}"
                ));
            }
        });
        Some(decoded.ok()?.documents)
    }
}

/// A command ends in many ways, and each has to report the count.
impl Drop for StreamFormat {
    fn drop(&mut self) {
        if self.unreadable.get() > 0 {
            let count = group_digits(self.unreadable.get());
            print_message(&format!(
                "warning: {count} records could not be read with spec.format of the stream"
            ));
        }
    }
}
