//! Sequence numbers as clients send them. They can have an older layout, or belong to another shard or stream. This
//! module extracts the facts for the errors of `GetShardIterator` and `PutRecord`; it does not refuse any.

use std::fmt;
use std::str::FromStr;

use super::u192::U192;
use super::{InvalidSequenceNumber, SequenceNumber};
use crate::{ShardId, Timestamp};

/// The layout of a sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceNumberVersion {
    /// 32 or 33 hexadecimal digits. Small numbers are also read as this version.
    V0,
    /// 47 hexadecimal digits that end in 1.
    V1,
    /// 47 hexadecimal digits that end in 2: the layout of new numbers.
    V2,
}

/// The shard in a client's sequence number. AWS reads the index as a signed number, so the shard may be impossible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientShard(i64);

impl ClientShard {
    pub fn is(self, shard: ShardId) -> bool {
        self.0 == i64::from(shard.index())
    }
}

impl fmt::Display for ClientShard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Twelve characters including the sign, as AWS prints it: `shardId--02147483648`.
        write!(f, "shardId-{:012}", self.0)
    }
}

/// A number with one of the known layouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientSequenceNumber {
    version: SequenceNumberVersion,
    shard: ClientShard,
    shard_created_secs: u64,
    time_secs: Option<u64>,
    ordinal: u64,
    step: u8,
}

impl ClientSequenceNumber {
    pub const fn version(&self) -> SequenceNumberVersion {
        self.version
    }

    pub const fn shard(&self) -> ClientShard {
        self.shard
    }

    /// When that shard was created, in seconds since the Unix epoch.
    pub const fn shard_created_secs(&self) -> u64 {
        self.shard_created_secs
    }

    /// Whether the number contains a future time and cannot be that of a record.
    ///
    /// The time alone proves nothing: the numbers of a new shard are some seconds ahead, and the clock of the pod that
    /// made a number can be ahead of `now`. So a number of the current layout passes if its shard has a creation time.
    pub fn is_implausible(&self, now: Timestamp) -> bool {
        let can_be_of_a_record =
            self.version == SequenceNumberVersion::V2 && self.shard_created_secs > 0;
        let is_ahead = |secs| Timestamp::from_secs(secs) > now;
        !can_be_of_a_record && self.time_secs.is_some_and(is_ahead)
    }

    /// Whether the number can belong to a shard that was created at `shard_created`.
    pub fn is_of_shard_created_at(&self, shard_created: Timestamp) -> bool {
        self.version == SequenceNumberVersion::V2
            && self.shard_created_secs == shard_created.as_secs()
    }

    /// The sequence number, if it has the current layout and its shard ID is valid.
    pub fn number(&self) -> Option<SequenceNumber> {
        if self.version != SequenceNumberVersion::V2 {
            return None;
        }
        let shard = ShardId::new(u32::try_from(self.shard.0).ok()?).ok()?;
        Some(SequenceNumber {
            shard_created_secs: self.shard_created_secs,
            ordinal: self.ordinal,
            step: self.step,
            time_secs: self.time_secs?,
            shard,
        })
    }

    /// Digits from the left: 1 or more, 9 created, 2 unknown, 16 random, 4 shard.
    fn from_v0(number: U192) -> Self {
        let len = number.hex_len();
        let field = |from_left: u32, count: u32| number.hex_digits(len - from_left - count, count);
        Self {
            version: SequenceNumberVersion::V0,
            shard: ClientShard(field(28, 4).cast_signed()),
            shard_created_secs: field(1, 9),
            time_secs: None,
            ordinal: 0,
            step: 0,
        }
    }

    /// Digits from the right: 1 version, 8 shard, 2 counter, 14 random, 9 time, 2 unknown, 1 shard, 9 created.
    fn from_v1(number: U192) -> Self {
        Self {
            version: SequenceNumberVersion::V1,
            shard: ClientShard(number.hex_digits(1, 8).cast_signed()),
            shard_created_secs: number.hex_digits(37, 9),
            time_secs: Some(number.hex_digits(25, 9)),
            ordinal: number.hex_digits(9, 2),
            step: 0,
        }
    }

    /// Digits from the right: 1 version, 8 shard, 9 time, 2 step, 16 ordinal, 1 shard, 9 created.
    fn from_v2(number: U192) -> Self {
        let index = number.hex_digits(1, 8).cast_signed();
        Self {
            version: SequenceNumberVersion::V2,
            // AWS reads a set top bit as a minus sign before the same digits.
            shard: ClientShard(if index > i64::from(ShardId::INDEX_MAX) {
                -index
            } else {
                index
            }),
            shard_created_secs: number.hex_digits(37, 9),
            time_secs: Some(number.hex_digits(9, 9)),
            ordinal: number.hex_digits(20, 16),
            step: u8::try_from(number.hex_digits(18, 2)).expect("two digits"),
        }
    }

    /// Detects the layout and reads the fields.
    pub(super) fn from_u192(number: U192) -> Result<Self, InvalidSequenceNumber> {
        let given = match number {
            // Between 2^124 and 2^129.
            U192 { high: 0 | 1, .. } if number.hex_len() >= 32 => Self::from_v0(number),
            // Between 2^185 and 1.5 × 2^185: a 2 followed by 46 digits.
            U192 { high, low, .. } if high >> 56 == 2 => match low & 0xf {
                1 => Self::from_v1(number),
                2 => Self::from_v2(number),
                _ => return Err(InvalidSequenceNumber),
            },
            _ => return Err(InvalidSequenceNumber),
        };
        let created_is_invalid = given.version != SequenceNumberVersion::V1
            && given.shard_created_secs >= SequenceNumber::CREATED_SECS_END;
        if created_is_invalid || given.ordinal > SequenceNumber::ORDINAL_MAX {
            return Err(InvalidSequenceNumber);
        }
        Ok(given)
    }
}

impl FromStr for ClientSequenceNumber {
    type Err = InvalidSequenceNumber;

    fn from_str(text: &str) -> Result<Self, InvalidSequenceNumber> {
        /// 2^124, in the middle word. AWS adds it to smaller numbers.
        const SMALL: u64 = 1 << 60;
        let mut number = U192::from_decimal(text).ok_or(InvalidSequenceNumber)?;
        if number.high == 0 && number.middle < SMALL {
            number.middle += SMALL;
        }
        Self::from_u192(number)
    }
}
