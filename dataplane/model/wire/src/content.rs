//! Decodes the data of a record, for everything that shows, searches or delivers it.
//!
//! ```text
//! stored data → the members of a KPL aggregate → gzip, zlib or zstd → content
//! ```
//!
//! Each step is taken once, so what a compressed member contains stays as it is, even if it is compressed again.
//!
//! **Invariant:** data that only begins like one of these formats stays as it is, and no data expands beyond a limit.

mod compression;
#[cfg(test)]
mod content_test;

use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};

pub use self::compression::{Compression, ExpandError, expand};
use crate::{Aggregate, Blob};

/// The most that the data of one user record expands to.
pub const EXPANDED_BYTES_MAX: usize = 32 << 20;
/// The most that the members of one aggregate expand to together.
pub const AGGREGATE_BYTES_MAX: usize = 64 << 20;
/// An aggregate with more records and keys is not taken apart to be shown or searched.
pub const AGGREGATE_ENTRIES_MAX: usize = 200_000;
/// How much of the content of a record an API returns.
pub const EXCERPT_BYTES_MAX: usize = 64 << 10;

/// The user records in the data of a record: usually one.
#[derive(Debug)]
pub enum Members {
    Single(Bytes),
    Aggregated(Aggregate),
    /// An aggregate that is too large to take apart.
    Oversize(Bytes),
}

/// A user record.
#[derive(Debug)]
pub struct Member<'a> {
    /// The place in an aggregate.
    pub sub_sequence_number: Option<u64>,
    /// The key in an aggregate.
    pub partition_key: Option<&'a str>,
    pub data: Bytes,
}

impl Members {
    pub fn of(data: &Bytes) -> Self {
        if Aggregate::has_more_entries(data, AGGREGATE_ENTRIES_MAX) {
            return Self::Oversize(data.clone());
        }
        let aggregate = Aggregate::parse(&Blob(data.clone()));
        aggregate.map_or_else(|| Self::Single(data.clone()), Self::Aggregated)
    }

    pub fn all(&self) -> impl Iterator<Item = Member<'_>> {
        let (data, aggregate) = match self {
            Self::Single(data) | Self::Oversize(data) => (Some(data), None),
            Self::Aggregated(aggregate) => (None, Some(aggregate)),
        };
        let single = data.map(|data| Member {
            sub_sequence_number: None,
            partition_key: None,
            data: data.clone(),
        });
        let aggregated = aggregate.into_iter().flat_map(|aggregate| {
            let numbered = aggregate.members().zip(0..);
            numbered.map(|(member, number)| Member {
                sub_sequence_number: Some(number),
                partition_key: member.partition_key,
                data: member.data.0,
            })
        });
        single.into_iter().chain(aggregated)
    }
}

impl Member<'_> {
    /// The names of what was removed to get the content: `KPL`, and then `compression`.
    pub fn encodings(&self, compression: Option<Compression>) -> Vec<String> {
        let aggregation = self.sub_sequence_number.map(|_| "KPL");
        let names = [aggregation, compression.map(Compression::name)];
        names.into_iter().flatten().map(str::to_owned).collect()
    }
}

/// What the data of a user record contains.
#[derive(Debug, PartialEq, Eq)]
pub struct Content {
    pub data: Bytes,
    /// `None` if `data` is the stored data.
    pub compression: Option<Compression>,
    /// Whether the data expands beyond a limit. `data` is then only its beginning.
    pub is_truncated: bool,
    /// Whether the data is gzip or zstd that cannot be expanded. `data` is then the stored data.
    pub is_damaged: bool,
}

/// Decompresses the members of one record, within a limit for all of them.
#[derive(Debug)]
pub struct Expander {
    bytes_left: usize,
}

impl Expander {
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes_left: bytes_max,
        }
    }

    pub fn content(&mut self, data: &Bytes) -> Content {
        let stored = Content {
            data: data.clone(),
            compression: None,
            is_truncated: false,
            is_damaged: false,
        };
        let Some(compression) = Compression::of(data) else {
            return stored;
        };
        let mut plain = Vec::new();
        let bytes_max = self.bytes_left.min(EXPANDED_BYTES_MAX);
        let result = expand(compression.reader(data), bytes_max, &mut plain);
        // Data that is damaged at its end has cost as much time as intact data.
        self.bytes_left -= plain.len();
        match result {
            Err(ExpandError::Damaged(_)) => Content {
                is_damaged: compression.is_distinctive(),
                ..stored
            },
            Ok(()) | Err(ExpandError::TooLarge) => Content {
                data: plain.into(),
                compression: Some(compression),
                is_truncated: result.is_err(),
                is_damaged: false,
            },
        }
    }
}

/// The beginning of the content of a whole record. The members of an aggregate are joined by line feeds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Excerpt {
    #[serde(serialize_with = "as_base64")]
    pub data: Blob,
    pub is_truncated: bool,
    /// `KPL`, `gzip`, `zlib` or `zstd`. Empty if `data` is the stored data.
    pub encodings: Vec<String>,
    /// Whether `data` has gzip or zstd that cannot be expanded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_damaged: bool,
}

impl Excerpt {
    /// Expands and returns at most `bytes_max` bytes.
    pub fn of(data: &Bytes, bytes_max: usize) -> Self {
        let members = Members::of(data);
        let mut expander = Expander::new(bytes_max);
        let mut joined = Vec::new();
        let mut excerpt = Self::default();
        for (index, member) in members.all().enumerate() {
            if index > 0 {
                joined.push(b'\n');
            }
            let content = expander.content(&member.data);
            excerpt.is_damaged |= content.is_damaged;
            for name in member.encodings(content.compression) {
                if !excerpt.encodings.contains(&name) {
                    excerpt.encodings.push(name);
                }
            }
            // One byte beyond the limit shows that there is more.
            let room = bytes_max.saturating_add(1).saturating_sub(joined.len());
            joined.extend_from_slice(&content.data[..content.data.len().min(room)]);
            if content.is_truncated || joined.len() > bytes_max {
                excerpt.is_truncated = true;
                joined.truncate(bytes_max);
                break;
            }
        }
        excerpt.data = joined.into();
        excerpt
    }

    /// Whether the excerpt tells nothing that the stored data does not.
    pub fn is_plain(&self) -> bool {
        self.encodings.is_empty() && !self.is_damaged
    }
}

/// `serde_json` alone would write a list of numbers.
fn as_base64<S: Serializer>(data: &Blob, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&base64_simd::STANDARD.encode_to_string(data))
}
