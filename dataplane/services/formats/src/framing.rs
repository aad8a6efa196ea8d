//! The headers with which records name their schema.
//!
//! ```text
//! Confluent       0 │ ID: 4 bytes, big-endian │ body
//! Glue            3 │ 0, or 5 for a body in zlib │ UUID: 16 bytes │ body
//! SingleObject    C3 01 │ fingerprint: 8 bytes, little-endian │ body
//! ```

use anabranch_crds::data_stream::Framing;
use anabranch_wire::content::{EXPANDED_BYTES_MAX, expand};
use bytes::Bytes;
use flate2::bufread::ZlibDecoder;
use uuid::Uuid;

use crate::{DecodeError, SchemaId};

const GLUE_BYTES: usize = 18;
const GLUE_ZLIB: u8 = 5;

impl SchemaId {
    /// `None` if the framing has no ID, or `data` lacks its header.
    pub(crate) fn of(framing: Framing, data: &[u8]) -> Option<Self> {
        Some(match (framing, data) {
            (Framing::Confluent, [0, rest @ ..]) => {
                Self::Confluent(u32::from_be_bytes(*rest.first_chunk()?))
            }
            (Framing::Glue, [3, 0 | GLUE_ZLIB, rest @ ..]) => {
                Self::Glue(Uuid::from_bytes(*rest.first_chunk()?))
            }
            (Framing::SingleObject, [0xC3, 1, rest @ ..]) => {
                Self::Fingerprint(u64::from_le_bytes(*rest.first_chunk()?))
            }
            _ => return None,
        })
    }

    /// What follows the header in `data`, which has this ID.
    pub(crate) fn body(self, data: &Bytes) -> Result<Bytes, DecodeError> {
        Ok(match self {
            Self::Confluent(_) => data.slice(5..),
            Self::Fingerprint(_) => data.slice(10..),
            Self::Glue(_) if data[1] == GLUE_ZLIB => {
                // The header proves the format, so bytes after the checksum do not matter.
                let reader = ZlibDecoder::new(&data[GLUE_BYTES..]);
                let mut plain = Vec::new();
                expand(reader, EXPANDED_BYTES_MAX, &mut plain)?;
                plain.shrink_to_fit();
                plain.into()
            }
            Self::Glue(_) => data.slice(GLUE_BYTES..),
        })
    }

    pub(crate) fn header(self) -> Vec<u8> {
        match self {
            Self::Confluent(id) => [&[0][..], &id.to_be_bytes()].concat(),
            Self::Glue(id) => [&[3, 0][..], id.as_bytes()].concat(),
            Self::Fingerprint(id) => [&[0xC3, 1][..], &id.to_le_bytes()].concat(),
        }
    }
}

pub(crate) fn no_header(framing: Framing) -> DecodeError {
    DecodeError::NoHeader(match framing {
        Framing::Glue => "AWS Glue Schema Registry",
        Framing::Confluent => "Confluent Schema Registry",
        Framing::SingleObject => "Avro's single-object encoding",
        Framing::None | Framing::Container => "an Avro container file",
    })
}

/// The body of a record in the framing of Glue, whatever its schema is.
pub fn after_glue_header(data: &Bytes) -> Result<Bytes, DecodeError> {
    let id = SchemaId::of(Framing::Glue, data);
    id.ok_or_else(|| no_header(Framing::Glue))?.body(data)
}
