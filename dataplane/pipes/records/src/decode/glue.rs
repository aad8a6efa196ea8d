//! Removes the header that the serializers of AWS Glue Schema Registry put before a document.
//!
//! ```text
//! 3 │ 0, or 5 for zlib │ the UUID of the schema's version: 16 bytes │ document
//! ```
//!
//! Source: `AWSSchemaRegistryConstants` in <https://github.com/awslabs/aws-glue-schema-registry>

use anabranch_wire::content::ExpandError;
use bytes::Bytes;
use flate2::bufread::ZlibDecoder;

use super::{DECODED_MIB_MAX, read_decompressed};
use crate::record_error::RecordError;

const HEADER_BYTES: usize = 18;

pub(super) fn document(data: &Bytes) -> Result<Bytes, RecordError> {
    match data.split_at_checked(HEADER_BYTES) {
        Some(([3, 0, ..], _)) => Ok(data.slice(HEADER_BYTES..)),
        Some(([3, 5, ..], compressed)) => {
            // The header proves the format, so bytes after the checksum do not matter.
            read_decompressed(ZlibDecoder::new(compressed)).map_err(|error| match error {
                ExpandError::Damaged(cause) => RecordError::Zlib(cause.to_string()),
                ExpandError::TooLarge => RecordError::TooLarge(DECODED_MIB_MAX),
            })
        }
        _ => Err(RecordError::NotGlue),
    }
}
