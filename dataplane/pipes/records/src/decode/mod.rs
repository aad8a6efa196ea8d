//! Turns the data of a user record into documents. Pure.
//!
//! ```text
//! gzip, zlib or zstd → byte order mark → JSON objects, one after another ─┬→ log events, items, or the elements of a list
//! the format of the stream ───────────────────────────────────────────────┘
//! ```
//!
//! **Invariant:** the same data always gives the same documents. Data that is neither compressed nor JSON stays as it is.

mod cloudwatch;
#[cfg(test)]
mod decode_test;
mod dynamodb;
mod list;
mod split;

use std::io::Read;
use std::sync::Arc;

use anabranch_crds::DesiredPipe;
use anabranch_crds::desired_pipe::{Target, TargetInput};
use anabranch_crds::pipe::Decoding;
use anabranch_formats::{FieldType, Format, after_glue_header};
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
#[derive(Clone, Debug)]
pub struct Decoder {
    format: Option<Arc<Format>>,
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
            format: None,
            decoding: pipe.decode.unwrap_or(default),
            list: pipe.list.clone().unwrap_or_default(),
            only_gzip: is_plain_webhook(pipe) && pipe.filter.is_empty(),
        }
    }

    /// The decoder for the filter of a target that takes whole records. As in AWS Lambda, a function with a filter gets only plain JSON,
    /// unless the stream has a format.
    pub fn for_filter(pipe: &DesiredPipe, format: Option<Arc<Format>>) -> Self {
        let decoding = match (&pipe.target, &format) {
            (Target::Function(_), None) => Decoding::None,
            _ => Decoding::Json,
        };
        Self::of(decoding).with_format(format)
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
            format: None,
            decoding,
            list: String::new(),
            only_gzip: false,
        }
    }

    /// Reads the data with the format of its stream, if that has one.
    #[must_use]
    pub fn with_format(self, format: Option<Arc<Format>>) -> Self {
        Self { format, ..self }
    }

    /// Whether the target gets the documents with the types that the schemas of `format` give them.
    pub fn has_schemas(pipe: &DesiredPipe, format: Option<&Format>) -> bool {
        let is_whole = Self::new(pipe).decoding == Decoding::Json && pipe.transform.is_none();
        is_whole && format.is_some_and(Format::has_schemas)
    }

    /// Whether the documents are the data as it is stored.
    pub fn keeps_bytes(&self) -> bool {
        self.decoding == Decoding::None
    }

    /// Whether the documents keep the format of their stream.
    pub fn keeps_format(&self) -> bool {
        matches!(self.decoding, Decoding::None | Decoding::GlueSchemaRegistry)
    }

    /// See [`UserRecord::has_base64`].
    pub fn writes_base64(&self) -> bool {
        let has_schemas = self.format.as_ref().is_some_and(|it| it.has_schemas());
        self.decoding == Decoding::DynamoDb || has_schemas && !self.keeps_format()
    }

    /// Appends the documents in `data` to `documents`, and returns their type if a schema tells it. After an error, it has appended
    /// none. A control message of CloudWatch Logs has no document, nor has an empty list.
    pub fn decode(
        &self,
        data: Blob,
        documents: &mut Vec<Blob>,
    ) -> Result<Option<Arc<FieldType>>, RecordError> {
        let is_final = matches!(self.decoding, Decoding::Json | Decoding::Debezium);
        let mut envelopes = Vec::new();
        match (self.decoding, &self.format) {
            (Decoding::None, _) => documents.push(data),
            (Decoding::GlueSchemaRegistry, _) => documents.push(Blob(after_glue_header(&data.0)?)),
            (_, Some(format)) if is_final => {
                let decoded = format.decode(&data.0)?;
                documents.extend(decoded.documents.into_iter().map(Blob));
                return Ok(decoded.kind);
            }
            (_, None) if is_final => {
                split(&self.decompress(data.0)?, |it| documents.push(Blob(it)))?;
            }
            (_, Some(format)) => envelopes = format.decode(&data.0)?.documents,
            (_, None) => split(&self.decompress(data.0)?, |it| envelopes.push(it))?,
        }
        match self.decoding {
            Decoding::JsonList => documents.extend(list::elements(&envelopes, &self.list)?),
            Decoding::DynamoDb => documents.extend(dynamodb::rows(&envelopes)?),
            Decoding::CloudWatchLogs | Decoding::CloudWatchLogsMessages => {
                documents.extend(self.log_events(&envelopes)?);
            }
            Decoding::None | Decoding::GlueSchemaRegistry | Decoding::Json | Decoding::Debezium => {
            }
        }
        Ok(None)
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
