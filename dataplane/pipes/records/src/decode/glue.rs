//! Removes the header that the serializers of AWS Glue Schema Registry put before a document.
//!
//! ```text
//! 3 │ 0, or 5 for zlib │ the UUID of the schema's version: 16 bytes │ document
//! ```
//!
//! Source: `AWSSchemaRegistryConstants` in <https://github.com/awslabs/aws-glue-schema-registry>

use bytes::Bytes;
use flate2::bufread::ZlibDecoder;

use super::read_decompressed;
use crate::record_error::RecordError;

const HEADER_BYTES: usize = 18;

pub(super) fn document(data: &Bytes) -> Result<Bytes, RecordError> {
    match data.split_at_checked(HEADER_BYTES) {
        Some(([3, 0, ..], _)) => Ok(data.slice(HEADER_BYTES..)),
        Some(([3, 5, ..], compressed)) => {
            read_decompressed(ZlibDecoder::new(compressed), RecordError::Zlib)
        }
        _ => Err(RecordError::NotGlue),
    }
}
