//! Turns the data of a user record into documents. Pure.
//!
//! ```text
//! gzip, zlib or zstd → byte order mark → JSON objects, one after another → log events, or the elements of a list
//! ```
//!
//! **Invariant:** the same data always gives the same documents. Data that is neither compressed nor JSON stays as it is.

mod cloudwatch;
#[cfg(test)]
mod decode_test;
mod glue;
mod list;
mod split;

use std::io::Read;

use anabranch_crds::DesiredPipe;
use anabranch_crds::desired_pipe::{Target, TargetInput};
use anabranch_crds::pipe::Decoding;
use anabranch_wire::Blob;
use anabranch_wire::content::{Compression, EXPANDED_BYTES_MAX, ExpandError, expand};
use bytes::Bytes;

use self::split::{DOCUMENTS_MAX, split};
use crate::json::Document;
use crate::mapping::is_notice;
use crate::record::UserRecord;
use crate::record_error::RecordError;

/// The most data that one user record may become: after decompression, and again as log events or elements.
const DECODED_MIB_MAX: usize = EXPANDED_BYTES_MAX >> 20;

/// Decodes the data of one pipe's records, as `decode` in the manifest or the default of the target says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoder {
    decoding: Decoding,
    /// The path of the list for [`Decoding::JsonList`]. It is empty if the document is the list.
    list: String,
    /// Whether zlib and zstd stay compressed. The receiver of a webhook may rely on that.
    only_gzip: bool,
}

impl Decoder {
    /// The decoder for the data in the stream. A transformation gets the data unchanged, as on AWS, unless the manifest sets `decode`.
    pub fn new(pipe: &DesiredPipe) -> Self {
        let default = match pipe.transform {
            Some(_) => Decoding::None,
            None => default_of(&pipe.target),
        };
        Self {
            decoding: pipe.decode.unwrap_or(default),
            list: pipe.list.clone().unwrap_or_default(),
            only_gzip: is_plain_webhook(pipe) && pipe.filter.is_empty(),
        }
    }

    /// The decoder for the filter of a target that takes whole records. As in AWS Lambda, a function with a filter gets only plain JSON.
    pub fn for_filter(pipe: &DesiredPipe) -> Self {
        Self::of(match pipe.target {
            Target::Function(_) => Decoding::None,
            _ => Decoding::Json,
        })
    }

    /// The decoder for the data that a transformation returns.
    pub fn after_transform(pipe: &DesiredPipe) -> Self {
        let decoding = match pipe.decode {
            Some(Decoding::None) => Decoding::None,
            _ => default_of(&pipe.target),
        };
        Self {
            only_gzip: is_plain_webhook(pipe),
            ..Self::of(decoding)
        }
    }

    fn of(decoding: Decoding) -> Self {
        Self {
            decoding,
            list: String::new(),
            only_gzip: false,
        }
    }

    /// Appends the documents in `data` to `documents`. After an error, it has appended none. A control message of CloudWatch Logs
    /// has no document, nor has an empty list.
    pub fn decode(&self, data: Blob, documents: &mut Vec<Blob>) -> Result<(), RecordError> {
        if self.decoding == Decoding::None {
            documents.push(data);
            return Ok(());
        }
        if self.decoding == Decoding::GlueSchemaRegistry {
            documents.push(Blob(glue::document(&data.0)?));
            return Ok(());
        }

        let data = self.decompress(data.0)?;
        if matches!(self.decoding, Decoding::Json | Decoding::Debezium) {
            return split(&data, |document| documents.push(Blob(document)));
        }

        let mut envelopes = Vec::new();
        split(&data, |envelope| envelopes.push(envelope))?;
        match self.decoding {
            Decoding::JsonList => documents.extend(list::elements(&envelopes, &self.list)?),
            _ => documents.extend(self.log_events(&envelopes)?),
        }
        Ok(())
    }

    /// Whether a document is a message of Debezium about no row. The record keeps the parsed document for the filter and the target.
    pub fn skips(&self, record: &UserRecord) -> bool {
        self.decoding == Decoding::Debezium && record.json().is_ok_and(is_notice)
    }

    fn decompress(&self, data: Bytes) -> Result<Bytes, RecordError> {
        let is_read = |format: &Compression| *format == Compression::Gzip || !self.only_gzip;
        let Some(format) = Compression::of(&data).filter(is_read) else {
            return Ok(data);
        };
        let expanded = read_decompressed(format.reader(&data));
        match expanded {
            Ok(plain) => Ok(plain),
            Err(ExpandError::TooLarge) => Err(RecordError::TooLarge(DECODED_MIB_MAX)),
            Err(ExpandError::Damaged(cause)) if format == Compression::Gzip => {
                Err(RecordError::Gzip(cause.to_string()))
            }
            // Data that only begins like zlib or zstd passes as it is.
            Err(ExpandError::Damaged(_)) => Ok(data),
        }
    }

    fn log_events(&self, envelopes: &[Bytes]) -> Result<Vec<Blob>, RecordError> {
        let mut expansion = Expansion::default();
        for data in envelopes {
            let parsed =
                Document::parse(data.clone()).map_err(|_| RecordError::NotCloudWatchLogs)?;
            let envelope = parsed.root();
            let shared_fields = cloudwatch::shared_fields(envelope);
            for event in cloudwatch::events(envelope)? {
                let document = match self.decoding {
                    Decoding::CloudWatchLogsMessages => cloudwatch::message(event)?,
                    _ => cloudwatch::flatten(&shared_fields, event),
                };
                expansion.push(document)?;
            }
        }
        Ok(expansion.documents)
    }
}

/// The documents that are made of one user record, within the limits on their number and size.
#[derive(Default)]
struct Expansion {
    documents: Vec<Blob>,
    bytes: usize,
}

impl Expansion {
    fn push(&mut self, document: Vec<u8>) -> Result<(), RecordError> {
        self.bytes += document.len();
        self.documents.push(Blob::from(document));
        if self.bytes > EXPANDED_BYTES_MAX {
            return Err(RecordError::TooLarge(DECODED_MIB_MAX));
        }
        if self.documents.len() > DOCUMENTS_MAX {
            return Err(RecordError::TooManyDocuments(DOCUMENTS_MAX));
        }
        Ok(())
    }
}

fn default_of(target: &Target) -> Decoding {
    match target.input() {
        TargetInput::Records | TargetInput::Bytes => Decoding::None,
        TargetInput::Documents | TargetInput::Rows | TargetInput::Upserts => Decoding::Json,
    }
}

fn is_plain_webhook(pipe: &DesiredPipe) -> bool {
    matches!(pipe.target, Target::Webhook(_)) && pipe.decode.is_none()
}

fn read_decompressed(decoder: impl Read) -> Result<Bytes, ExpandError> {
    let mut plain = Vec::new();
    expand(decoder, EXPANDED_BYTES_MAX, &mut plain)?;
    plain.shrink_to_fit();
    Ok(plain.into())
}
