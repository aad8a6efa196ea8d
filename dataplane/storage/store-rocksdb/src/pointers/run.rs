//! The pointers to consecutive entries of one shard in one segment, which are one value in the column family `log`.
//!
//! ```text
//! key     that of the last entry, so that a seek finds the run with an entry
//! value   segment u64 ‖ (offset u32 ‖ length u32 ‖ checksum u32 ‖ header of the entry, if it is large), for each entry
//! ```

use std::ops::Range;

use anabranch_store::entry::HEADER_LEN;
use anabranch_store::keys::LogKey;

use crate::segments::contents::{Place, key, place};
use crate::segments::frame::{LogPosition, ValuePointer, u32_at};

/// A read of one entry decodes its whole run. This is part of the format: a scan looks this far beyond its end for a key.
pub(super) const RUN_ENTRIES_MAX: u64 = 128;

/// The headers of entries of at least this size are also in the index. Smaller entries are read whole just as fast.
const HEADER_COPY_BYTES_MIN: u32 = 8 * 1024;

/// Spares a growing run its first allocations.
const FIRST_CAPACITY: usize = 32;

/// Offset, length and checksum.
const POINTER_BYTES: usize = 12;

/// What the index knows about one log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pointer {
    pub(crate) value: ValuePointer,
    /// `None` unless the entry is large.
    pub(crate) header: Option<Box<[u8; HEADER_LEN]>>,
}

impl Pointer {
    /// Whether the index has the header of this entry.
    pub(crate) fn needs_header(value: ValuePointer) -> bool {
        value.len >= HEADER_COPY_BYTES_MIN
    }

    /// `start` has at least the header of the entry, if the index [needs it](Pointer::needs_header).
    pub(crate) fn new(value: ValuePointer, start: &[u8]) -> Self {
        let header = || Box::new(*start.first_chunk().expect("a whole header"));
        Self {
            value,
            header: Self::needs_header(value).then(header),
        }
    }

    /// Removes the first pointer from `rest`.
    fn take(rest: &mut &[u8], segment: u64) -> Option<Self> {
        let numbers = rest.split_off(..POINTER_BYTES)?;
        let value = ValuePointer {
            position: LogPosition {
                segment,
                offset: u32_at(numbers, 0),
            },
            len: u32_at(numbers, 4),
            checksum: u32_at(numbers, 8),
        };
        let header_bytes = if Self::needs_header(value) {
            HEADER_LEN
        } else {
            0
        };
        Some(Self::new(value, rest.split_off(..header_bytes)?))
    }
}

/// Has from one to [`RUN_ENTRIES_MAX`] entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PointerRun {
    shard: u128,
    first: u64,
    pointers: Vec<Pointer>,
}

impl PointerRun {
    pub(crate) fn new((shard, first): Place, pointer: Pointer) -> Self {
        let mut pointers = Vec::with_capacity(FIRST_CAPACITY);
        pointers.push(pointer);
        Self {
            shard,
            first,
            pointers,
        }
    }

    /// `None` if these are not the key and the value of a run.
    pub(crate) fn decode(key: &[u8], value: &[u8]) -> Option<Self> {
        let (shard, last) = Some(place(key)).filter(|_| key.len() == LogKey::LEN)?;
        let (segment, mut rest) = value.split_first_chunk()?;
        let mut pointers = Vec::with_capacity(rest.len() / POINTER_BYTES);
        while !rest.is_empty() {
            pointers.push(Pointer::take(&mut rest, u64::from_be_bytes(*segment))?);
        }
        let count = Some(pointers.len() as u64).filter(|it| (1..=RUN_ENTRIES_MAX).contains(it))?;
        Some(Self {
            shard,
            first: last.checked_add(1)?.checked_sub(count)?,
            pointers,
        })
    }

    pub(crate) fn key(&self) -> [u8; LogKey::LEN] {
        key(self.shard, self.indexes().end - 1)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(size_of::<u64>() + self.pointers.len() * POINTER_BYTES);
        bytes.extend_from_slice(&self.segment().to_be_bytes());
        for Pointer { value, header } in &self.pointers {
            for number in [value.position.offset, value.len, value.checksum] {
                bytes.extend_from_slice(&number.to_be_bytes());
            }
            if let Some(header) = header {
                bytes.extend_from_slice(&header[..]);
            }
        }
        bytes
    }

    fn segment(&self) -> u64 {
        self.pointers[0].value.position.segment
    }

    fn indexes(&self) -> Range<u64> {
        self.first..self.first + self.pointers.len() as u64
    }

    pub(crate) fn places(&self) -> Range<Place> {
        (self.shard, self.first)..(self.shard, self.indexes().end)
    }

    /// Whether the entry at `place` can be [pushed](PointerRun::push).
    pub(crate) fn continues_with(&self, place: Place, pointer: &Pointer) -> bool {
        place == self.places().end
            && pointer.value.position.segment == self.segment()
            && (self.pointers.len() as u64) < RUN_ENTRIES_MAX
    }

    pub(crate) fn push(&mut self, pointer: Pointer) {
        self.pointers.push(pointer);
    }

    /// The indexes of the entries that are in `range`.
    pub(super) fn within(&self, range: &Range<Place>) -> Range<u64> {
        let Range { start, end } = self.places();
        range.start.clamp(start, end).1..range.end.clamp(start, end).1
    }

    /// The entry with one of the indexes of this run.
    pub(crate) fn entry(&self, index: u64) -> (Place, Pointer) {
        let at = usize::try_from(index - self.first).expect("a run is short");
        ((self.shard, index), self.pointers[at].clone())
    }

    /// `None` if no entry is in `range`.
    pub(crate) fn part(&self, range: &Range<Place>) -> Option<Self> {
        let indexes = self.within(range);
        (!indexes.is_empty()).then(|| Self {
            shard: self.shard,
            first: indexes.start,
            pointers: indexes.map(|index| self.entry(index).1).collect(),
        })
    }

    /// What is left before and after `range`.
    pub(super) fn without(&self, range: &Range<Place>) -> impl Iterator<Item = Self> + use<> {
        let Range { start, end } = self.places();
        let parts = [start..range.start, range.end..end].map(|side| self.part(&side));
        parts.into_iter().flatten()
    }
}
