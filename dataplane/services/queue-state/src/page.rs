//! The records of 128 consecutive ordinals that are not acknowledged. A page is the unit that is stored.

use std::ops::RangeInclusive;

use anabranch_shard_api::StateError;
use bytes::Bytes;
use prost::Message;

use crate::stored::{decode, invalid};

/// Each change writes its whole page, and each page costs about 400 bytes of memory for itself.
pub(crate) const PAGE_RECORDS: u64 = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PageId {
    pub(crate) shard: u32,
    pub(crate) number: u64,
}

impl PageId {
    pub(crate) const fn of(shard: u32, ordinal: u64) -> Self {
        let number = ordinal / PAGE_RECORDS;
        Self { shard, number }
    }

    pub(crate) const fn all_of(shard: u32) -> RangeInclusive<Self> {
        Self::of(shard, 0)..=Self::of(shard, u64::MAX)
    }

    pub(crate) const fn first_ordinal(self) -> u64 {
        self.number.saturating_mul(PAGE_RECORDS)
    }
}

/// A record that has been delivered and is not acknowledged. Times are milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Slot {
    #[prost(bool, tag = 1)]
    pub(crate) is_dead: bool,
    #[prost(uint32, tag = 2)]
    pub(crate) receive_count: u32,
    /// By the system clock.
    #[prost(uint64, tag = 3)]
    pub(crate) first_receive: u64,
    /// The last receive or release, by the time of the queue. A new leader's time is not earlier.
    #[prost(uint64, tag = 4)]
    pub(crate) received: u64,
    /// When the record is visible, by the time of the queue.
    #[prost(uint64, tag = 5)]
    pub(crate) due: u64,
    /// That of the last receive. Zero if its handle can no longer change the visibility.
    #[prost(fixed64, tag = 6)]
    pub(crate) token: u64,
    /// Whether the last receive was the last attempt under the maximum of its time. Only then can the record become a dead letter,
    /// so a lowered maximum still leaves it an attempt alone.
    #[prost(bool, tag = 7)]
    pub(crate) had_last_attempt: bool,
}

impl Slot {
    /// Makes the record visible, and forgets its last receive so that it shares a run with more neighbours.
    pub(crate) const fn land(&mut self) {
        self.received = 0;
        self.due = 0;
        self.token = 0;
        self.had_last_attempt = false;
    }
}

/// Neighbours in the same state, such as the records of one receive.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Run {
    #[prost(uint64, tag = 1)]
    pub(crate) offset: u64,
    #[prost(uint64, tag = 2)]
    pub(crate) len: u64,
    #[prost(message, required, tag = 3)]
    pub(crate) slot: Slot,
}

/// A page as it is stored. The runs are ordered and do not overlap.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Runs {
    #[prost(message, repeated, tag = 1)]
    pub(crate) runs: Vec<Run>,
}

impl Runs {
    pub(crate) fn read(value: Option<&Bytes>) -> Result<Self, StateError> {
        let page: Self = value.map_or_else(|| Ok(Self::default()), |it| decode(it))?;
        let mut end = 0;
        for run in &page.runs {
            if run.offset < end || run.len == 0 || run.offset.saturating_add(run.len) > PAGE_RECORDS
            {
                return Err(invalid("the runs of a page overlap"));
            }
            end = run.offset + run.len;
        }
        Ok(page)
    }

    /// `None` if the page is empty.
    pub(crate) fn value(&self) -> Option<Bytes> {
        (!self.runs.is_empty()).then(|| self.encode_to_vec().into())
    }
}

/// A page while a command changes it.
pub(crate) struct Page {
    pub(crate) before: Runs,
    slots: Vec<Option<Slot>>,
}

fn position(ordinal: u64) -> usize {
    (ordinal % PAGE_RECORDS) as usize
}

impl Page {
    pub(crate) fn of(before: Runs) -> Self {
        let mut slots = vec![None; position(PAGE_RECORDS - 1) + 1];
        for run in &before.runs {
            slots[position(run.offset)..=position(run.offset + run.len - 1)].fill(Some(run.slot));
        }
        Self { before, slots }
    }

    pub(crate) fn slot(&mut self, ordinal: u64) -> &mut Option<Slot> {
        &mut self.slots[position(ordinal)]
    }

    /// All slots of the page `id`, with their ordinals.
    pub(crate) fn slots(&mut self, id: PageId) -> impl Iterator<Item = (u64, &mut Option<Slot>)> {
        let ordinals = (0..PAGE_RECORDS).map(move |it| id.first_ordinal().saturating_add(it));
        ordinals.zip(&mut self.slots)
    }

    pub(crate) fn runs(&self) -> Runs {
        let mut runs = Vec::<Run>::with_capacity(self.before.runs.len() + 1);
        for (offset, slot) in (0..).zip(&self.slots) {
            let Some(slot) = *slot else { continue };
            match runs.last_mut() {
                Some(run) if run.offset + run.len == offset && run.slot == slot => run.len += 1,
                _ => runs.push(Run {
                    offset,
                    len: 1,
                    slot,
                }),
            }
        }
        Runs { runs }
    }
}
