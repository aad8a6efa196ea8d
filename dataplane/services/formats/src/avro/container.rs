//! Avro's container files, which have their schema and any number of values in compressed blocks.

use std::borrow::Cow;

use anabranch_crds::data_stream::Framing;
use anabranch_wire::content::{Compression, EXPANDED_BYTES_MAX, expand};
use bytes::Bytes;
use flate2::bufread::DeflateDecoder;

use super::Schema;
use super::decode::{bytes, each_item};
use crate::error::{DecodeError, Decoding};
use crate::framing::no_header;
use crate::writer::{Input, Writer};

const MAGIC: &[u8] = b"Obj\x01";
/// A pipe has the same limit for the documents of other records.
const VALUES_MAX: usize = 100_000;

pub(crate) struct Container<'a> {
    pub schema: &'a [u8],
    codec: &'a [u8],
    marker: [u8; 16],
    blocks: Input<'a>,
}

impl<'a> Container<'a> {
    pub(crate) fn open(data: &'a [u8]) -> Decoding<Self> {
        let rest = data.strip_prefix(MAGIC);
        let mut input = Input(rest.ok_or_else(|| no_header(Framing::Container))?);
        let mut schema = &b""[..];
        let mut codec = &b"null"[..];
        each_item(&mut input, |input| {
            match (bytes(input)?, bytes(input)?) {
                (b"avro.schema", value) => schema = value,
                (b"avro.codec", value) => codec = value,
                _ => {}
            }
            Ok(())
        })?;
        Ok(Self {
            schema,
            codec,
            marker: input.array()?,
            blocks: input,
        })
    }

    /// One document for each value. The limits of size apply to all of them together.
    pub(crate) fn decode(
        mut self,
        schema: &Schema,
        wanted: Option<&[String]>,
    ) -> Decoding<Vec<Bytes>> {
        let mut writer = Writer::for_data(self.blocks.0);
        let mut ranges = Vec::new();
        let mut room = EXPANDED_BYTES_MAX;
        while !self.blocks.0.is_empty() {
            let count = self.blocks.zigzag()?;
            let block = bytes(&mut self.blocks)?;
            let block = self.decompress(block, room)?;
            room = room.saturating_sub(block.len());
            let mut input = Input(&block);
            for _ in 0..count {
                if ranges.len() == VALUES_MAX {
                    return Err(invalid(format!("it has more than {VALUES_MAX} values")).into());
                }
                let start = writer.text.len();
                schema.decode(&mut input, wanted, &mut writer)?;
                ranges.push(start..writer.text.len());
                writer.comma()?;
            }
            if !input.0.is_empty() || self.blocks.array()? != self.marker {
                return Err(invalid("a block does not end after its last value").into());
            }
        }
        let text = Bytes::from(writer.text);
        Ok(ranges.into_iter().map(|range| text.slice(range)).collect())
    }

    fn decompress(&self, block: &'a [u8], room: usize) -> Result<Cow<'a, [u8]>, DecodeError> {
        let mut plain = Vec::new();
        match self.codec {
            b"null" => return Ok(block.into()),
            b"deflate" => expand(DeflateDecoder::new(block), room, &mut plain)?,
            b"zstandard" => expand(Compression::Zstd.reader(block), room, &mut plain)?,
            b"snappy" => plain = unsnap(block, room)?,
            other => {
                let codec = String::from_utf8_lossy(other);
                return Err(invalid(format!(
                    "its codec {codec:.20} is not null, deflate, snappy or zstandard"
                )));
            }
        }
        Ok(plain.into())
    }
}

fn unsnap(block: &[u8], room: usize) -> Result<Vec<u8>, DecodeError> {
    // An element of three bytes expands to at most 64.
    const RATIO_MAX: usize = 22;
    let damaged = || DecodeError::Compression("a block of Snappy is damaged".to_owned());
    let (data, checksum) = block.split_last_chunk().ok_or_else(damaged)?;
    let claimed = snap::raw::decompress_len(data).ok();
    if claimed
        .filter(|it| *it <= RATIO_MAX * data.len())
        .ok_or_else(damaged)?
        > room
    {
        return Err(DecodeError::TooLarge);
    }
    let plain = snap::raw::Decoder::new().decompress_vec(data).ok();
    let is_intact = |plain: &Vec<u8>| crc32fast::hash(plain).to_be_bytes() == *checksum;
    plain.filter(is_intact).ok_or_else(damaged)
}

fn invalid(reason: impl Into<String>) -> DecodeError {
    DecodeError::Container(reason.into())
}
