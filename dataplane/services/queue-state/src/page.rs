//! Stores unacknowledged records in pages. A page covers 128 consecutive ordinals of a shard, and is written as a whole.

use std::ops::RangeInclusive;

use anabranch_queues::Path;
use bytes::Bytes;
use prost::Message;

/// A compromise: each change writes its whole page, and each page costs about 400 bytes of memory for itself.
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
    /// When the record was first delivered, by the system clock.
    #[prost(uint64, tag = 3)]
    pub(crate) first_receive: u64,
    /// The last receive or release, by the time of the queue. A new leader's time is not earlier.
    #[prost(uint64, tag = 4)]
    pub(crate) received: u64,
    /// When the record is visible, by the time of the queue.
    #[prost(uint64, tag = 5)]
    pub(crate) visible_at: u64,
    /// The token of the last receive. Zero if its handle can no longer change the visibility.
    #[prost(fixed64, tag = 6)]
    pub(crate) token: u64,
    /// Whether the last receive had only this record, or reached the maximum receive count that applied then. So after the
    /// maximum is lowered, a record that has failed in a batch still gets one attempt in a receive of its own.
    #[prost(bool, tag = 7)]
    pub(crate) may_become_dead: bool,
    /// When the record became a dead letter, by the system clock. A stored dead letter may lack it.
    #[prost(uint64, optional, tag = 8)]
    pub(crate) dead_since: Option<u64>,
    /// Whether the record was a dead letter.
    #[prost(bool, tag = 9)]
    pub(crate) is_restored: bool,
}

impl Slot {
    pub(crate) const fn path(&self) -> Path {
        if self.is_dead {
            Path::DeadLetter
        } else {
            Path::Normal
        }
    }

    pub(crate) const fn make_dead(&mut self, clock: u64) {
        self.is_dead = true;
        self.dead_since = Some(clock);
        self.make_visible();
    }

    /// Makes the record visible, and forgets its last receive so that it shares a run with more neighbours.
    pub(crate) const fn make_visible(&mut self) {
        self.received = 0;
        self.visible_at = 0;
        self.token = 0;
        self.may_become_dead = false;
    }
}

/// Consecutive records in the same state, such as the records of one receive.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Run {
    /// The position of the first record in its page.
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
    /// Whether the runs are ordered, not empty, and within the page.
    pub(crate) fn is_valid(&self) -> bool {
        let mut previous_end = 0;
        for run in &self.runs {
            let end = run.offset.saturating_add(run.len);
            if run.offset < previous_end || run.len == 0 || end > PAGE_RECORDS {
                return false;
            }
            previous_end = end;
        }
        true
    }

    /// The state of each run.
    pub(crate) fn slots(&self) -> impl Iterator<Item = Slot> {
        self.runs.iter().map(|run| run.slot)
    }

    /// `None` if the page is empty.
    pub(crate) fn value(&self) -> Option<Bytes> {
        (!self.runs.is_empty()).then(|| self.encode_to_vec().into())
    }
}

/// A page while a command changes it.
pub(crate) struct Page {
    /// The page as it is stored.
    pub(crate) before: Runs,
    /// One for each ordinal. `None` if the record is acknowledged, or has not been delivered.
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
        let ordinals =
            (0..PAGE_RECORDS).map(move |offset| id.first_ordinal().saturating_add(offset));
        ordinals.zip(&mut self.slots)
    }

    /// Joins consecutive equal slots, for storing the page.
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
