//! Sequence numbers in AWS's layout (version 2): 47 hexadecimal digits, printed as 56 decimal digits.
//!
//! ```text
//! 2 | shard created, secs (9) | shard, last digit (1) | ordinal (16) | step (2) | time, secs (9) | shard (8) | 2
//! ```
//!
//! The shard's creation time comes before the ordinal, so numbers grow from parent to child shards. The ordinal comes
//! before the time, so numbers grow within a shard even if the clock goes back. The ordinal counts the records of a
//! shard (0, 1, 2, …) without gaps, so a reader can verify that no record is missing between two neighbours.
//!
//! The step of a record is 0. A continuation number has a greater one, so it lies between its record and the next.

mod client_number;
mod deleted_streams;
mod u192;

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

pub use client_number::{ClientSequenceNumber, ClientShard, SequenceNumberVersion};
pub use deleted_streams::DeletedStreams;
use serde_with::{DeserializeFromStr, SerializeDisplay};
use thiserror::Error;
pub use u192::SequenceNumberText;
use u192::U192;

use crate::time::CLOCK_SKEW_MAX;
use crate::{ShardId, Timestamp};

/// The text is not a sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("not a sequence number")]
pub struct InvalidSequenceNumber;

/// The position of a record in its shard. Ordered as the printed numbers are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SerializeDisplay, DeserializeFromStr)]
pub struct SequenceNumber {
    shard_created_secs: u64,
    ordinal: u64,
    step: u8,
    time_secs: u64,
    shard: ShardId,
}

/// How a client's sequence number relates to the stored record with the same ordinal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// It is the number of the record.
    Same,
    /// It is a continuation number of the record.
    Continues,
    /// Its time is later. It is a continuation number with the time of its event, as a stored checkpoint can have it, if it
    /// [can precede](SequenceNumber::can_precede) the next record.
    Later,
    /// It is older than the record, so it was issued for another one: before a restore, or by another stream.
    Foreign,
}

impl SequenceNumber {
    /// The greatest ordinal. Only ending sequence numbers have it, never records.
    pub const ORDINAL_MAX: u64 = 0x7fff_ffff_ffff_ffff;
    /// AWS refuses shard creation times from this one on (the year 2477).
    const CREATED_SECS_END: u64 = 16_025_175_000;
    /// Nine hexadecimal digits.
    const TIME_SECS_MAX: u64 = 0xf_ffff_ffff;

    /// The `StartingSequenceNumber` of a shard, which is less than those of its records.
    pub fn starting(shard_created: Timestamp, shard: ShardId) -> Self {
        let created = created_secs(shard_created);
        Self {
            shard_created_secs: created,
            ordinal: 0,
            step: 0,
            time_secs: created,
            shard,
        }
    }

    /// The sequence number of the record with this `ordinal`, counted from 0.
    ///
    /// Its time is always later than the shard's creation. Even the first record's number is therefore greater than the
    /// `StartingSequenceNumber`, so an iterator after that number finds the record.
    pub fn record(
        shard_created: Timestamp,
        shard: ShardId,
        ordinal: u64,
        arrival: Timestamp,
    ) -> Self {
        let created = created_secs(shard_created);
        let time_secs = arrival.as_secs().clamp(created + 1, Self::TIME_SECS_MAX);
        Self {
            shard_created_secs: created,
            ordinal: ordinal.min(Self::ORDINAL_MAX - 1),
            step: 0,
            time_secs,
            shard,
        }
    }

    /// The `EndingSequenceNumber` of a shard that was closed at `closed_at`. It is greater than those of its records.
    pub fn ending(shard_created: Timestamp, shard: ShardId, closed_at: Timestamp) -> Self {
        let created = created_secs(shard_created);
        let time_secs = closed_at.as_secs().clamp(created, Self::TIME_SECS_MAX);
        Self {
            shard_created_secs: created,
            ordinal: Self::ORDINAL_MAX,
            step: 0,
            time_secs,
            shard,
        }
    }

    /// A continuation number for the position after this number: less than the number of the next record, and greater
    /// than this one up to 255 times. No number fits between the `StartingSequenceNumber` and the first record.
    #[must_use]
    pub const fn continuation(mut self) -> Self {
        if self.time_secs > self.shard_created_secs {
            self.step = self.step.saturating_add(1);
        }
        self
    }

    pub const fn is_continuation(&self) -> bool {
        self.step > 0
    }

    /// Compares this number with that of the record with the same ordinal.
    pub fn relation_to(&self, record: &Self) -> Relation {
        match self.time_secs.cmp(&record.time_secs) {
            Ordering::Less => Relation::Foreign,
            Ordering::Equal if self.step == 0 => Relation::Same,
            Ordering::Equal => Relation::Continues,
            Ordering::Greater => Relation::Later,
        }
    }

    /// Whether this number can have been issued before a reader got the record `next`. Its time can be later than that
    /// arrival, by the lag of a replica and the clock of a gateway.
    pub const fn can_precede(&self, next: &Self) -> bool {
        self.time_secs <= next.time_secs + CLOCK_SKEW_MAX.as_secs()
    }

    /// When the shard was created, in seconds since the Unix epoch.
    pub const fn shard_created_secs(&self) -> u64 {
        self.shard_created_secs
    }

    pub const fn shard(&self) -> ShardId {
        self.shard
    }

    /// The record's index in its shard, counted from 0.
    pub const fn ordinal(&self) -> u64 {
        self.ordinal
    }

    /// The record's arrival time, or the creation or closing time of the shard, in seconds.
    pub const fn time_secs(&self) -> u64 {
        self.time_secs
    }

    /// The ordinal of the first record with a greater sequence number. A number with the shard's creation time does not
    /// belong to a record, so the record with the same ordinal comes after it.
    pub const fn ordinal_after(&self) -> u64 {
        if self.time_secs <= self.shard_created_secs {
            self.ordinal
        } else {
            self.ordinal.saturating_add(1)
        }
    }

    /// The decimal text, without allocation.
    pub fn text(&self) -> SequenceNumberText {
        SequenceNumberText::of(self.to_u192())
    }

    /// The binary layout, for tokens: 24 bytes, big-endian. The bytes have the same order as the numbers.
    pub fn to_bytes(self) -> [u8; 24] {
        self.to_u192().to_bytes()
    }

    pub fn from_bytes(bytes: [u8; 24]) -> Result<Self, InvalidSequenceNumber> {
        ClientSequenceNumber::from_u192(U192::from_bytes(bytes))?
            .number()
            .ok_or(InvalidSequenceNumber)
    }

    fn to_u192(self) -> U192 {
        let shard = u64::from(self.shard.index());
        U192 {
            high: 2 << 56
                | self.shard_created_secs << 20
                | (shard & 0xf) << 16
                | self.ordinal >> 48,
            middle: self.ordinal << 16 | u64::from(self.step) << 8 | self.time_secs >> 28,
            low: self.time_secs << 36 | shard << 4 | 2,
        }
    }

    /// The fields in the order of the layout.
    fn order(&self) -> (u64, u32, u64, u8, u64, ShardId) {
        (
            self.shard_created_secs,
            self.shard.index() & 0xf,
            self.ordinal,
            self.step,
            self.time_secs,
            self.shard,
        )
    }
}

/// Clamps an implausible clock to the range of the layout.
fn created_secs(shard_created: Timestamp) -> u64 {
    shard_created
        .as_secs()
        .min(SequenceNumber::CREATED_SECS_END - 1)
}

impl PartialOrd for SequenceNumber {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for SequenceNumber {
    fn cmp(&self, other: &Self) -> Ordering {
        self.order().cmp(&other.order())
    }
}

impl fmt::Display for SequenceNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.text().as_str())
    }
}

impl FromStr for SequenceNumber {
    type Err = InvalidSequenceNumber;

    /// Accepts the current layout only. [`ClientSequenceNumber`] also reads the older ones, which clients may still
    /// send.
    fn from_str(text: &str) -> Result<Self, InvalidSequenceNumber> {
        text.parse::<ClientSequenceNumber>()?
            .number()
            .ok_or(InvalidSequenceNumber)
    }
}

#[cfg(test)]
mod sequence_number_test;
