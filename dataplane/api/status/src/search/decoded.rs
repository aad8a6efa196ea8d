//! Takes the data of a record apart: records of the Kinesis Producer Library, gzip and zlib. Pure.
//!
//! **Invariant:** the memory that it needs does not depend on how far the data expands.

use std::io::Read;

use anabranch_wire::{Aggregate, Blob};
use bytes::Bytes;
use flate2::bufread::{MultiGzDecoder, ZlibDecoder};
use memchr::memmem::Finder;

use crate::misrouted::AGGREGATE_ENTRIES_MAX;

/// Compressed data is searched up to this size.
pub(super) const UNPACKED_BYTES_MAX: u64 = 32 << 20;
/// Larger data is returned in part.
const SHOWN_BYTES_MAX: usize = 64 << 10;
const CHUNK_BYTES: usize = 64 << 10;

/// The user records in a record: usually one.
pub(super) enum Parts {
    Single(Bytes),
    Aggregated(Aggregate),
    /// An aggregate that is too large to take apart.
    Oversize(Bytes),
}

/// A user record.
pub(super) struct Part<'a> {
    /// The place in a record of the Kinesis Producer Library.
    pub(super) sub_sequence_number: Option<u64>,
    /// The key in a record of the Kinesis Producer Library.
    pub(super) partition_key: Option<&'a str>,
    pub(super) data: Bytes,
}

/// What the data of a user record contains.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Decoded {
    /// The first bytes.
    pub(super) shown: Bytes,
    /// The bytes that were searched.
    pub(super) size: u64,
    /// `gzip` or `zlib`.
    pub(super) compression: Option<&'static str>,
    pub(super) has_text: bool,
    /// Whether the data has more than `size` bytes.
    pub(super) is_incomplete: bool,
}

impl Parts {
    pub(super) fn of(data: &Bytes) -> Self {
        if Aggregate::has_more_entries(data, AGGREGATE_ENTRIES_MAX) {
            return Self::Oversize(data.clone());
        }
        let aggregate = Aggregate::parse(&Blob(data.clone()));
        aggregate.map_or_else(|| Self::Single(data.clone()), Self::Aggregated)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = Part<'_>> {
        let (single, aggregate) = match self {
            Self::Single(data) | Self::Oversize(data) => (Some(data), None),
            Self::Aggregated(aggregate) => (None, Some(aggregate)),
        };
        let single = single.map(|data| Part {
            sub_sequence_number: None,
            partition_key: None,
            data: data.clone(),
        });
        let aggregated = aggregate.into_iter().flat_map(|aggregate| {
            let records = aggregate.partition_keys().zip(aggregate.records()).zip(0..);
            records.map(|((partition_key, data), number)| Part {
                sub_sequence_number: Some(number),
                partition_key,
                data: data.0,
            })
        });
        single.into_iter().chain(aggregated)
    }
}

/// Searches `data` for `text`. If it is compressed, searches what it expands to, up to `bytes_max`.
pub(super) fn decode(data: &Bytes, text: &Finder<'_>, bytes_max: u64) -> Decoded {
    let unzipped = match data[..] {
        [0x1f, 0x8b, ..] => unzip(MultiGzDecoder::new(&data[..]), "gzip", text, bytes_max),
        // The method deflate. The decoder checks the rest of the header.
        [method, ..] if method & 0x8f == 0x08 => {
            unzip(ZlibDecoder::new(&data[..]), "zlib", text, bytes_max)
        }
        _ => None,
    };
    unzipped.unwrap_or_else(|| Decoded {
        shown: data.slice(..data.len().min(SHOWN_BYTES_MAX)),
        size: data.len() as u64,
        compression: None,
        has_text: text.find(data).is_some(),
        is_incomplete: false,
    })
}

/// `None` if the data is not valid for `decoder`.
fn unzip(
    decoder: impl Read,
    compression: &'static str,
    text: &Finder<'_>,
    bytes_max: u64,
) -> Option<Decoded> {
    let mut reader = decoder.take(bytes_max);
    let mut shown = Vec::new();
    let mut window = Vec::new();
    let mut size = 0;
    let mut has_text = text.needle().is_empty();
    // A match can begin in the previous chunk. Chunks are longer than this overlap, so no byte is searched more than twice.
    let overlap = text.needle().len().saturating_sub(1);
    let chunk_bytes = CHUNK_BYTES.max(overlap) as u64;
    loop {
        let kept = window.len();
        let read = (&mut reader)
            .take(chunk_bytes)
            .read_to_end(&mut window)
            .ok()?;
        if read == 0 {
            break;
        }
        size += read as u64;
        shown.extend_from_slice(&window[kept..][..read.min(SHOWN_BYTES_MAX - shown.len())]);
        has_text = has_text || text.find(&window).is_some();
        window.drain(..window.len().saturating_sub(overlap));
    }
    let is_incomplete = size == bytes_max && reader.into_inner().read(&mut [0]).ok()? > 0;
    Some(Decoded {
        shown: shown.into(),
        size,
        compression: Some(compression),
        has_text,
        is_incomplete,
    })
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::write::{GzEncoder, ZlibEncoder};

    use super::*;

    fn zip(data: &[u8]) -> Bytes {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(data).expect("in memory");
        encoder.finish().expect("in memory").into()
    }

    #[test]
    fn compressed_data_is_unpacked_and_other_data_stays() {
        let text = Bytes::from_static(b"text");
        let zipped = zip(b"text");
        let broken = zipped.slice(..12);
        let mut encoder = ZlibEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(&text).expect("in memory");
        let zlib = Bytes::from(encoder.finish().expect("in memory"));
        let like_zlib = Bytes::from_static(b"x^2 + y^2");
        for (data, expected, compression) in [
            (&zipped, &text, Some("gzip")),
            (&zlib, &text, Some("zlib")),
            (&like_zlib, &like_zlib, None),
            (&broken, &broken, None),
            (&text, &text, None),
        ] {
            let decoded = decode(data, &Finder::new(""), UNPACKED_BYTES_MAX);
            assert_eq!(&decoded.shown, expected);
            assert_eq!(decoded.compression, compression);
            assert!(decoded.has_text && !decoded.is_incomplete);
        }
    }

    #[test]
    fn a_text_is_found_across_chunks_and_up_to_the_limit() {
        let data = [&vec![b' '; 2 * CHUNK_BYTES - 3][..], b"needle"].concat();
        let size = data.len() as u64;
        let zipped = zip(&data);
        for (bytes_max, is_complete) in [(size + 1, true), (size, true), (size - 1, false)] {
            let expected = Decoded {
                shown: data[..SHOWN_BYTES_MAX].to_vec().into(),
                size: size.min(bytes_max),
                compression: Some("gzip"),
                has_text: is_complete,
                is_incomplete: !is_complete,
            };
            assert_eq!(decode(&zipped, &Finder::new("needle"), bytes_max), expected);
        }
    }
}
