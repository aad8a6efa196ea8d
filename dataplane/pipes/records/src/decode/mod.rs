//! Turns the data of a user record into documents. Pure.
//!
//! ```text
//! gzip or zlib → byte order mark → JSON objects, one after another → log events
//! ```
//!
//! **Invariant:** the same data always gives the same documents. Data that is neither compressed nor JSON stays as it is.

mod cloudwatch;
#[cfg(test)]
mod decode_test;
mod glue;
mod split;

use std::io::Read;

use anabranch_crds::DesiredPipe;
use anabranch_crds::desired_pipe::Target;
use anabranch_crds::pipe::Decoding;
use anabranch_wire::Blob;
use bytes::Bytes;
use flate2::bufread::{MultiGzDecoder, ZlibDecoder};

use self::split::{DOCUMENTS_MAX, split};
use crate::json::Document;
use crate::record_error::RecordError;

/// The most data that one user record may become: after decompression, and again as log events.
const DECODED_MIB_MAX: usize = 32;
const DECODED_BYTES_MAX: usize = DECODED_MIB_MAX << 20;
/// The first bytes of gzip, with its only compression method.
const GZIP: [u8; 3] = [0x1F, 0x8B, 0x08];

/// Decodes the data of one pipe's records, as `decode` in the manifest or the default of the target says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decoder {
    decoding: Decoding,
    /// Whether zlib stays compressed, as it did in release 0.3. The receiver of a webhook may rely on that.
    keeps_zlib: bool,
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
            keeps_zlib: is_plain_webhook(pipe) && pipe.filter.is_empty(),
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
            decoding,
            keeps_zlib: is_plain_webhook(pipe),
        }
    }

    fn of(decoding: Decoding) -> Self {
        Self {
            decoding,
            keeps_zlib: false,
        }
    }

    /// Appends the documents in `data` to `documents`. After an error, it has appended none. A control message of CloudWatch Logs
    /// has no document.
    pub fn decode(self, data: Blob, documents: &mut Vec<Blob>) -> Result<(), RecordError> {
        if self.decoding == Decoding::None {
            documents.push(data);
            return Ok(());
        }
        if self.decoding == Decoding::GlueSchemaRegistry {
            documents.push(Blob(glue::document(&data.0)?));
            return Ok(());
        }

        let data = self.decompress(data.0)?;
        if self.decoding == Decoding::Json {
            return split(&data, |document| documents.push(Blob(document)));
        }

        let mut envelopes = Vec::new();
        split(&data, |envelope| envelopes.push(envelope))?;
        documents.extend(self.log_events(&envelopes)?);
        Ok(())
    }

    fn decompress(self, data: Bytes) -> Result<Bytes, RecordError> {
        if data.starts_with(&GZIP) {
            return read_decompressed(MultiGzDecoder::new(&data[..]), RecordError::Gzip);
        }
        if self.keeps_zlib || !has_zlib_header(&data) {
            return Ok(data);
        }

        // Text can start like zlib, so only the checksum at its end proves it.
        let mut rest = &data[..];
        match read_decompressed(ZlibDecoder::new(&mut rest), RecordError::Zlib) {
            Ok(plain) if rest.is_empty() => Ok(plain),
            Ok(_) | Err(RecordError::Zlib(_)) => Ok(data),
            Err(error) => Err(error),
        }
    }

    fn log_events(self, envelopes: &[Bytes]) -> Result<Vec<Blob>, RecordError> {
        let mut documents = Vec::new();
        let mut bytes = 0;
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
                bytes += document.len();
                documents.push(Blob::from(document));
                if bytes > DECODED_BYTES_MAX {
                    return Err(RecordError::TooLarge(DECODED_MIB_MAX));
                }
                if documents.len() > DOCUMENTS_MAX {
                    return Err(RecordError::TooManyDocuments(DOCUMENTS_MAX));
                }
            }
        }
        Ok(documents)
    }
}

fn default_of(target: &Target) -> Decoding {
    match target {
        Target::Function(_) | Target::Stream(_) | Target::Http(_) => Decoding::None,
        Target::S3(s3) if s3.format.keeps_bytes() => Decoding::None,
        _ => Decoding::Json,
    }
}

fn is_plain_webhook(pipe: &DesiredPipe) -> bool {
    matches!(pipe.target, Target::Webhook(_)) && pipe.decode.is_none()
}

/// The method is deflate, and the first two bytes are a multiple of 31. Source: RFC 1950, section 2.2.
fn has_zlib_header(data: &[u8]) -> bool {
    let header = data.first_chunk().map(|bytes| u16::from_be_bytes(*bytes));
    header.is_some_and(|header| header & 0x8F00 == 0x0800 && header.is_multiple_of(31))
}

fn read_decompressed(
    decoder: impl Read,
    damaged: fn(String) -> RecordError,
) -> Result<Bytes, RecordError> {
    let mut plain = Vec::new();
    let mut reader = decoder.take(DECODED_BYTES_MAX as u64 + 1);
    reader
        .read_to_end(&mut plain)
        .map_err(|error| damaged(error.to_string()))?;
    if plain.len() > DECODED_BYTES_MAX {
        return Err(RecordError::TooLarge(DECODED_MIB_MAX));
    }
    plain.shrink_to_fit();
    Ok(plain.into())
}
