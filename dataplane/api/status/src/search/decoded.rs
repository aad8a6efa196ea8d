//! Searches the content of a user record for a text. Pure.
//!
//! **Invariant:** the memory that it needs is bounded, however far the data expands.

use std::io::Read;

use anabranch_wire::content::{Compression, EXCERPT_BYTES_MAX, EXPANDED_BYTES_MAX, Excerpt};
use anabranch_wire::failure_record::{is_fragment, original_data};
use bytes::Bytes;
use memchr::memmem::Finder;

const CHUNK_BYTES: usize = 64 << 10;

/// What the data of a user record contains.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Decoded {
    /// The first bytes.
    pub(super) shown: Bytes,
    /// The bytes that were searched.
    pub(super) size: u64,
    pub(super) compression: Option<Compression>,
    pub(super) has_text: bool,
    /// Whether the data has more than `size` bytes.
    pub(super) is_incomplete: bool,
    /// Whether the data has gzip or zstd that cannot be expanded, and was searched as it is stored.
    pub(super) is_damaged: bool,
}

/// Searches `data` for `text`. If it is compressed, searches what it expands to, up to `bytes_max`.
pub(super) fn decode(data: &Bytes, text: &Finder<'_>, bytes_max: u64) -> Decoded {
    let Some(compression) = Compression::of(data) else {
        return as_stored(data, text);
    };
    unzip(data, compression, text, bytes_max).unwrap_or_else(|| Decoded {
        is_damaged: compression.is_distinctive(),
        ..as_stored(data, text)
    })
}

/// Searches `data` for `text` without decompressing it.
pub(super) fn as_stored(data: &Bytes, text: &Finder<'_>) -> Decoded {
    Decoded {
        shown: data.slice(..data.len().min(EXCERPT_BYTES_MAX)),
        size: data.len() as u64,
        compression: None,
        has_text: text.find(data).is_some(),
        is_incomplete: false,
        is_damaged: false,
    }
}

/// What a search finds in the records of a dead letter.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum InDeadLetter {
    /// The first record that has the text, and the names of what was removed to get its content.
    Found {
        decoded: Decoded,
        encodings: Vec<String>,
    },
    /// The text may be in a part that was not searched.
    Unknown,
    /// No record has the text, or the data is not a dead letter.
    Missing,
}

pub(super) fn in_dead_letter(data: &[u8], text: &Finder<'_>) -> InDeadLetter {
    let Some(originals) = original_data(data) else {
        return if is_fragment(data) {
            InDeadLetter::Unknown
        } else {
            InDeadLetter::Missing
        };
    };
    let share = EXPANDED_BYTES_MAX / originals.len();
    let mut outcome = InDeadLetter::Missing;
    for original in &originals {
        let excerpt = Excerpt::of(&original.0, share.max(original.len()));
        let decoded = Decoded {
            is_incomplete: excerpt.is_truncated,
            is_damaged: excerpt.is_damaged,
            ..as_stored(&excerpt.data.0, text)
        };
        if decoded.has_text {
            let encodings = excerpt.encodings;
            return InDeadLetter::Found { decoded, encodings };
        }
        if decoded.is_incomplete || decoded.is_damaged {
            outcome = InDeadLetter::Unknown;
        }
    }
    outcome
}

/// `None` if the data is not valid for `compression`.
fn unzip(
    data: &[u8],
    compression: Compression,
    text: &Finder<'_>,
    bytes_max: u64,
) -> Option<Decoded> {
    let mut reader = compression.reader(data).take(bytes_max);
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
        shown.extend_from_slice(&window[kept..][..read.min(EXCERPT_BYTES_MAX - shown.len())]);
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
        is_damaged: false,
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
            (&zipped, &text, Some(Compression::Gzip)),
            (&zlib, &text, Some(Compression::Zlib)),
            (&like_zlib, &like_zlib, None),
            (&broken, &broken, None),
            (&text, &text, None),
        ] {
            let decoded = decode(data, &Finder::new(""), 100);
            assert_eq!(&decoded.shown, expected);
            assert_eq!(decoded.compression, compression);
            assert!(decoded.has_text && !decoded.is_incomplete);
            assert_eq!(decoded.is_damaged, *data == broken);
        }
    }

    #[test]
    fn a_text_is_found_across_chunks_and_up_to_the_limit() {
        let data = [&vec![b' '; 2 * CHUNK_BYTES - 3][..], b"needle"].concat();
        let size = data.len() as u64;
        let zipped = zip(&data);
        for (bytes_max, is_complete) in [(size + 1, true), (size, true), (size - 1, false)] {
            let expected = Decoded {
                shown: data[..EXCERPT_BYTES_MAX].to_vec().into(),
                size: size.min(bytes_max),
                compression: Some(Compression::Gzip),
                has_text: is_complete,
                is_incomplete: !is_complete,
                is_damaged: false,
            };
            assert_eq!(decode(&zipped, &Finder::new("needle"), bytes_max), expected);
        }
    }
}
