//! The IDs of schemas.

use std::fmt;

use anabranch_crds::data_stream::Framing;
use uuid::Uuid;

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
