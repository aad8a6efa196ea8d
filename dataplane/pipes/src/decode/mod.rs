//! Turns the data of a user record into documents. Pure.
//!
//! ```text
//! gzip → byte order mark → JSON objects, one after another → log events
//! ```
//!
//! **Invariant:** the same data always gives the same documents. Data that is neither gzip nor JSON stays as it is.

mod cloudwatch;
#[cfg(test)]
mod decode_test;
mod error;
mod glue;
mod parsed;
mod split;

use std::io::Read;

use anabranch_crds::DesiredPipe;
use anabranch_crds::desired_pipe::Target;
use anabranch_crds::pipe::Decoding;
use anabranch_wire::Blob;
use bytes::Bytes;
pub(crate) use error::RecordError;
use flate2::bufread::MultiGzDecoder;
pub(crate) use parsed::Parsed;
use split::{DOCUMENTS_MAX, split};

use crate::json::Document;

/// What gzip, and then log events, may make of one user record.
const DECODED_MIB_MAX: usize = 32;
const DECODED_BYTES_MAX: usize = DECODED_MIB_MAX << 20;
/// With the only compression method that gzip has.
const GZIP: [u8; 3] = [0x1F, 0x8B, 0x08];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Decoder(Decoding);

impl Decoder {
    /// For the data in the stream. A transformation gets it unchanged, as on AWS, unless the manifest says otherwise.
    pub(crate) fn new(pipe: &DesiredPipe) -> Self {
        let default = match pipe.transform {
            Some(_) => Decoding::None,
            None => default_of(&pipe.target),
        };
        Self(pipe.decode.unwrap_or(default))
    }

    /// For the data that a transformation returns.
    pub(crate) fn after_transform(pipe: &DesiredPipe) -> Self {
        let is_off = pipe.decode == Some(Decoding::None);
        Self(if is_off {
            Decoding::None
        } else {
            default_of(&pipe.target)
        })
    }

    /// Appends the documents in `data`, or none with an error. A control message of `CloudWatch` Logs has none.
    pub(crate) fn decode(self, data: Blob, documents: &mut Vec<Blob>) -> Result<(), RecordError> {
        if self.0 == Decoding::None {
            documents.push(data);
            return Ok(());
        }
        if self.0 == Decoding::GlueSchemaRegistry {
            documents.push(Blob(glue::document(&data.0)?));
            return Ok(());
        }
        let data = decompress(data.0)?;
        if self.0 == Decoding::Json {
            return split(&data, |document| documents.push(Blob(document)));
        }
        let mut envelopes = Vec::new();
        split(&data, |envelope| envelopes.push(envelope))?;
        documents.extend(self.log_events(&envelopes)?);
        Ok(())
    }

    fn log_events(self, envelopes: &[Bytes]) -> Result<Vec<Blob>, RecordError> {
        let (mut documents, mut bytes) = (Vec::new(), 0);
        for data in envelopes {
            let parsed = Document::parse(data.clone());
            let parsed = parsed.map_err(|_| RecordError::NotCloudWatchLogs)?;
            let envelope = parsed.root();
            let shared_fields = cloudwatch::shared_fields(envelope);
            for event in cloudwatch::events(envelope)? {
                let document = match self.0 {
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

fn decompress(data: Bytes) -> Result<Bytes, RecordError> {
    if !data.starts_with(&GZIP) {
        return Ok(data);
    }
    read_decompressed(MultiGzDecoder::new(&data[..]), RecordError::Gzip)
}

fn read_decompressed(
    decoder: impl Read,
    damaged: fn(String) -> RecordError,
) -> Result<Bytes, RecordError> {
    let mut plain = Vec::new();
    let mut reader = decoder.take(DECODED_BYTES_MAX as u64 + 1);
    let read = reader.read_to_end(&mut plain);
    read.map_err(|error| damaged(error.to_string()))?;
    if plain.len() > DECODED_BYTES_MAX {
        return Err(RecordError::TooLarge(DECODED_MIB_MAX));
    }
    plain.shrink_to_fit();
    Ok(plain.into())
}
