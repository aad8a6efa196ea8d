//! Searches the content of a user record. Pure.
//!
//! **Invariant:** the memory that it needs is bounded, however far the data expands.

use std::io::Read;

use anabranch_formats::{DecodeError, Format};
use anabranch_pipe_api::failure_record::{is_fragment, original_data};
use anabranch_wire::content::{Compression, EXCERPT_BYTES_MAX, EXPANDED_BYTES_MAX, Excerpt};
use bytes::Bytes;

use super::query::{Query, Verdict};

/// What the data of a user record contains.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Decoded {
    /// The first bytes.
    pub(super) shown: Bytes,
    /// The bytes that were searched.
    pub(super) size: u64,
    pub(super) compression: Option<Compression>,
    pub(super) verdict: Verdict,
    /// Whether the data has more than `size` bytes.
    pub(super) is_incomplete: bool,
    /// Whether the data has gzip or zstd that cannot be expanded, and was searched as it is stored.
    pub(super) is_damaged: bool,
}

impl Decoded {
    /// Whether a part that was not searched may match.
    pub(super) fn is_undecided(&self) -> bool {
        self.is_incomplete || self.is_damaged || self.verdict == Verdict::Unknown
    }
}

/// Searches `data` for `query`. If it is compressed, searches what it expands to, up to `bytes_max`.
pub(super) fn decode(data: &Bytes, query: &Query, bytes_max: u64) -> Decoded {
    let Some(compression) = Compression::of(data) else {
        return as_stored(data, query);
    };
    unzip(data, compression, query, bytes_max).unwrap_or_else(|| Decoded {
        is_damaged: compression.is_distinctive(),
        ..as_stored(data, query)
    })
}

/// Searches the JSON that `format` makes of `data`. The values of a container file are lines.
pub(super) fn with_format(
    data: &Bytes,
    format: &Format,
    query: &Query,
) -> Result<Decoded, DecodeError> {
    let search = |fields| -> Result<Decoded, DecodeError> {
        let documents = format.decode_fields(data, fields)?.documents;
        Ok(match &documents[..] {
            [only] => as_stored(only, query),
            all => as_stored(&all.join(&b'\n').into(), query),
        })
    };
    // Most records do not match, and a few of their fields show that.
    match search(query.fields.as_deref())? {
        decoded if query.fields.is_some() && decoded.verdict == Verdict::Match => Ok(Decoded {
            verdict: Verdict::Match,
            ..search(None)?
        }),
        decoded => Ok(decoded),
    }
}

/// Searches `data` for `query` without decompressing it.
pub(super) fn as_stored(data: &Bytes, query: &Query) -> Decoded {
    Decoded {
        shown: data.slice(..data.len().min(EXCERPT_BYTES_MAX)),
        size: data.len() as u64,
        compression: None,
        verdict: query.judge(data),
        is_incomplete: false,
        is_damaged: false,
    }
}

/// What a search finds in the records of a dead letter.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum InDeadLetter {
    /// The first record that matches, and the names of what was removed to get its content.
    Found {
        decoded: Decoded,
        encodings: Vec<String>,
    },
    /// A part that was not searched may match.
    Unknown,
    /// No record matches, or the data is not a dead letter.
    Missing,
}

pub(super) fn in_dead_letter(data: &[u8], query: &Query) -> InDeadLetter {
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
            ..as_stored(&excerpt.data.0, query)
        };
        if decoded.verdict == Verdict::Match {
            let encodings = excerpt.encodings;
            return InDeadLetter::Found { decoded, encodings };
        }
        if decoded.is_undecided() {
            outcome = InDeadLetter::Unknown;
        }
    }
    outcome
}

/// `None` if the data is not valid for `compression`.
fn unzip(data: &[u8], compression: Compression, query: &Query, bytes_max: u64) -> Option<Decoded> {
    let mut reader = compression.reader(data).take(bytes_max);
    let mut scan = query.scan();
    let kept_bytes = EXCERPT_BYTES_MAX.max(query.filtered_bytes);
    let mut beginning = Vec::new();
    let mut chunk = Vec::new();
    let mut size = 0;
    loop {
        chunk.clear();
        let read = (&mut reader)
            .take(scan.chunk_bytes() as u64)
            .read_to_end(&mut chunk)
            .ok()?;
        if read == 0 {
            break;
        }
        size += read as u64;
        beginning.extend_from_slice(&chunk[..read.min(kept_bytes - beginning.len())]);
        scan.add(&chunk);
    }
    let verdict = scan.verdict(&beginning, size);
    beginning.truncate(EXCERPT_BYTES_MAX);
    let is_incomplete = size == bytes_max && reader.into_inner().read(&mut [0]).ok()? > 0;
    Some(Decoded {
        shown: beginning.into(),
        size,
        compression: Some(compression),
        verdict,
        is_incomplete,
        is_damaged: false,
    })
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::write::{GzEncoder, ZlibEncoder};

    use super::*;
    use crate::search::SearchInput;
    use crate::search::query::CHUNK_BYTES;

    fn containing(text: &str) -> Query {
        let input = SearchInput {
            contains: Some(text.to_owned()),
            ..SearchInput::default()
        };
        Query::new(&input).expect("it has no filter")
    }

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
            let decoded = decode(data, &containing(""), 100);
            assert_eq!(&decoded.shown, expected);
            assert_eq!(decoded.compression, compression);
            assert!(decoded.verdict == Verdict::Match && !decoded.is_incomplete);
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
                verdict: if is_complete {
                    Verdict::Match
                } else {
                    Verdict::NoMatch
                },
                is_incomplete: !is_complete,
                is_damaged: false,
            };
            assert_eq!(decode(&zipped, &containing("needle"), bytes_max), expected);
        }
    }
}
