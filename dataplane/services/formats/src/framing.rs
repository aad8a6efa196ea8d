//! The headers with which records name their schema.
//!
//! ```text
//! Confluent       0 │ ID: 4 bytes, big-endian │ body
//! Glue            3 │ 0, or 5 for a body in zlib │ UUID: 16 bytes │ body
//! SingleObject    C3 01 │ fingerprint: 8 bytes, little-endian │ body
//! ```

use std::fmt;

use anabranch_crds::data_stream::Framing;
use anabranch_wire::content::{EXPANDED_BYTES_MAX, expand};
use bytes::Bytes;
use flate2::bufread::ZlibDecoder;
use uuid::Uuid;

use crate::DecodeError;

const GLUE_BYTES: usize = 18;
const GLUE_ZLIB: u8 = 5;

/// What a header calls the schema of its record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    Confluent(u32),
    Glue(Uuid),
    /// CRC-64-AVRO of the canonical form.
    Fingerprint(u64),
}

impl SchemaId {
    /// Parses an ID of a registry, as in the name of a file.
    pub fn parse(framing: Framing, text: &str) -> Option<Self> {
        match framing {
            Framing::Confluent => text.parse().ok().map(Self::Confluent),
            Framing::Glue => text.parse().ok().map(Self::Glue),
            Framing::None | Framing::SingleObject | Framing::Container => None,
        }
    }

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

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Confluent(id) => id.fmt(f),
            Self::Glue(id) => id.fmt(f),
            Self::Fingerprint(id) => write!(f, "with the fingerprint {id:016x}"),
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
