//! Recognises and reads the formats with which producers compress the data of a record.

use std::io::{self, Read};

use flate2::bufread::{MultiGzDecoder, ZlibDecoder};

const ZSTD_MAGIC: [u8; 4] = [0x28, 0xB5, 0x2F, 0xFD];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    Gzip,
    Zlib,
    Zstd,
}

impl Compression {
    /// The format that `data` begins like. Only reading to the end proves it: even text can begin like zlib.
    pub fn of(data: &[u8]) -> Option<Self> {
        match *data {
            [0x1F, 0x8B, 0x08, ..] => Some(Self::Gzip),
            _ if after_skippable_frames(data).starts_with(&ZSTD_MAGIC) => Some(Self::Zstd),
            // The method is deflate, and the first two bytes are a multiple of 31. Source: RFC 1950, section 2.2.
            [method, flags, ..]
                if method & 0x8F == 0x08
                    && u16::from_be_bytes([method, flags]).is_multiple_of(31) =>
            {
                Some(Self::Zlib)
            }
            _ => None,
        }
    }

    /// Whether other data hardly begins like this format, so that a failed read means damage.
    pub fn is_distinctive(self) -> bool {
        self != Self::Zlib
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Gzip => "gzip",
            Self::Zlib => "zlib",
            Self::Zstd => "zstd",
        }
    }

    /// Reads what `data` expands to. A read fails if the data is damaged, ends early, or goes on in another format.
    pub fn reader(self, data: &[u8]) -> Box<dyn Read + '_> {
        match self {
            Self::Gzip => Box::new(MultiGzDecoder::new(data)),
            Self::Zlib => Box::new(WholeZlib(ZlibDecoder::new(data))),
            // The library rejects a window above 128 MiB, and touches only as much of a window as it has expanded.
            Self::Zstd => Box::new(
                zstd::Decoder::with_buffer(data).expect("only a dictionary can be invalid"),
            ),
        }
    }
}

/// The data behind the frames that a decoder of zstd skips. `pzstd` begins with one. Source: RFC 8878, section 3.1.2.
fn after_skippable_frames(mut data: &[u8]) -> &[u8] {
    while let [0x50..=0x5F, 0x2A, 0x4D, 0x18, frame @ ..] = data
        && let Some((size, content)) = frame.split_first_chunk()
        && let Some(rest) = content.get(u32::from_le_bytes(*size) as usize..)
    {
        data = rest;
    }
    data
}

/// Fails if bytes follow the checksum, because the library would drop them.
struct WholeZlib<'a>(ZlibDecoder<&'a [u8]>);

impl Read for WholeZlib<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        if count == 0 && !buffer.is_empty() && !self.0.get_ref().is_empty() {
            return Err(io::Error::other("other data follows the checksum"));
        }
        Ok(count)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ExpandError {
    #[error(transparent)]
    Damaged(io::Error),
    #[error("the data expands beyond the limit")]
    TooLarge,
}

/// Appends at most `bytes_max` bytes of `reader` to `plain`. After an error, `plain` has what was read until then.
pub fn expand(reader: impl Read, bytes_max: usize, plain: &mut Vec<u8>) -> Result<(), ExpandError> {
    let mut limited = reader.take(bytes_max as u64);
    let count = limited.read_to_end(plain).map_err(ExpandError::Damaged)?;
    if count < bytes_max {
        return Ok(());
    }
    match limited.into_inner().read(&mut [0]) {
        Ok(0) => Ok(()),
        Ok(_) => Err(ExpandError::TooLarge),
        Err(error) => Err(ExpandError::Damaged(error)),
    }
}
