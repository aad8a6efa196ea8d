//! Decodes the content of a shard iterator. The server has encrypted and authenticated it, so an error means that
//! another release wrote it.

use thiserror::Error;

use super::{Issuer, Position, ShardIterator, VERSION, VERSION_WITH_ISSUER};
use crate::{SequenceNumber, ShardId, ShardUid, StreamUid, Timestamp};

/// The bytes are not a shard iterator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("not a shard iterator")]
pub struct InvalidIterator;

impl ShardIterator {
    pub fn decode(bytes: &[u8]) -> Result<Self, InvalidIterator> {
        let mut fields = Fields(bytes);
        let issuer = match fields.take()? {
            [VERSION] => None,
            [VERSION_WITH_ISSUER] => Some(Issuer {
                started_at: fields.timestamp()?,
                shard: ShardUid::from_bytes(fields.take()?),
            }),
            _ => return Err(InvalidIterator),
        };
        let issued_at = fields.timestamp()?;
        let stream_uid = StreamUid::from_bytes(fields.take()?);
        let shard =
            ShardId::new(u32::from_be_bytes(fields.take()?)).map_err(|_| InvalidIterator)?;
        let position = fields.position()?;
        let stream = std::str::from_utf8(fields.0)
            .ok()
            .and_then(|name| name.parse().ok())
            .ok_or(InvalidIterator)?;
        Ok(Self {
            stream,
            stream_uid,
            shard,
            position,
            issued_at,
            issuer,
        })
    }
}

/// The bytes that are still to be read.
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], InvalidIterator> {
        let (field, rest) = self.0.split_first_chunk().ok_or(InvalidIterator)?;
        self.0 = rest;
        Ok(*field)
    }

    fn number(&mut self) -> Result<u64, InvalidIterator> {
        self.take().map(u64::from_be_bytes)
    }

    fn timestamp(&mut self) -> Result<Timestamp, InvalidIterator> {
        self.number().map(Timestamp::from_millis)
    }

    fn sequence_number(&mut self) -> Result<SequenceNumber, InvalidIterator> {
        SequenceNumber::from_bytes(self.take()?).map_err(|_| InvalidIterator)
    }

    fn position(&mut self) -> Result<Position, InvalidIterator> {
        let [kind] = self.take()?;
        match kind {
            1 => self.sequence_number().map(Position::AtSequence),
            2 => self.sequence_number().map(Position::AfterSequence),
            3 => self.timestamp().map(Position::AtTimestamp),
            4 => Ok(Position::TrimHorizon),
            5 => self.number().map(Position::Ordinal),
            6 => Ok(Position::Resume {
                log_index: self.number()?,
                ordinal: self.number()?,
            }),
            _ => Err(InvalidIterator),
        }
    }
}
