//! A compact index of a shard's recent appends, by token or by call. It drops them by age, the oldest first.
//!
//! Age has two measures, and the higher one counts. Neither measure exceeds the true age if a clock jumps or the process is paused:
//!
//! * The sum of the time between appends, with at most [`ages::STEP_MAX`] for each.
//! * The number of ticks, which the process gives once a second. They age the entries of an idle shard, and of a shard whose
//!   arrival times do not advance.

use std::collections::VecDeque;
use std::time::Duration;

use super::ages::{self, BytesByAge};
use crate::Timestamp;

/// A span (a group of entries that expire together) ends after this many ticks, or when it covers `SPAN_MILLIS`.
const SPAN_TICKS: u32 = 2;
const SPAN_MILLIS: u16 = 3_000;
const CAPACITY_MIN: usize = 8;

/// The ordinals and the arrival time of an append: the result for a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendNumbers {
    /// The ordinal of the append's first record.
    pub first_ordinal: u64,
    /// When the records arrived; a part of their sequence numbers.
    pub arrival: Timestamp,
}

/// 96 bits of a token or call ID. The chance of a wrong match is 2^-96 for each entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Key([u32; 3]);

#[allow(clippy::cast_possible_truncation, reason = "takes parts of a hash")]
impl Key {
    pub(super) fn of(bits: u128) -> Self {
        let bits = bits ^ (bits >> 96).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c061);
        Self([bits as u32, (bits >> 32) as u32, (bits >> 64) as u32])
    }

    fn bucket(self, buckets: usize) -> usize {
        let [a, b, c] = self.0;
        let hash = (a ^ b.rotate_left(11) ^ c.rotate_left(22)).wrapping_mul(0x9e37_79b9);
        ((u64::from(hash) * buckets as u64) >> 32) as usize
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry<T> {
    key: Key,
    /// The number of the previous entry in the same bucket.
    previous: u32,
    offset: SpanOffset,
    value: T,
}

/// The ordinal and the arrival time of an entry, relative to the first entry of its span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct SpanOffset {
    ordinal: u16,
    millis: u16,
}

/// Consecutive entries that expire together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    /// The ordinal and the arrival time of the first entry.
    numbers: AppendNumbers,
    /// The number of the first entry.
    first: u32,
    /// The age clock at the last entry.
    last: AgeClock,
}

/// The two measures of age. Both values wrap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct AgeClock {
    stepped_millis: u32,
    ticks: u32,
}

impl AgeClock {
    fn since(self, earlier: Self) -> Duration {
        let stepped = self.stepped_millis.wrapping_sub(earlier.stepped_millis);
        // The first tick may have come right after the entry, so it does not count.
        let ticked = self.ticks.wrapping_sub(earlier.ticks).saturating_sub(1);
        Duration::from_millis(u64::from(stepped).max(u64::from(ticked) * 1_000))
    }
}

/// Entries have consecutive numbers, which wrap. A bucket is a chain from its newest entry to older ones, and ends at a number that
/// has expired. So expiry does not touch the buckets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AppendIndex<T> {
    entries: VecDeque<Entry<T>>,
    /// The number of the oldest entry.
    first: u32,
    /// The number of the newest entry of each bucket. There are as many as `entries` has room for.
    buckets: Vec<u32>,
    spans: VecDeque<Span>,
    clock: AgeClock,
    newest_arrival: Timestamp,
}

impl<T> Default for AppendIndex<T> {
    fn default() -> Self {
        Self {
            entries: VecDeque::new(),
            first: 0,
            buckets: Vec::new(),
            spans: VecDeque::new(),
            clock: AgeClock::default(),
            newest_arrival: Timestamp::EPOCH,
        }
    }
}

#[allow(
    clippy::cast_possible_truncation,
    reason = "numbers wrap, and a step is at most a second"
)]
impl<T: Copy> AppendIndex<T> {
    /// The memory of an entry, with its bucket and its share of the quarter that is kept free.
    pub(super) const ENTRY_BYTES: usize = (size_of::<Entry<T>>() + size_of::<u32>()) * 5 / 4;

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The allocated memory.
    pub(super) fn bytes(&self) -> usize {
        self.entries.capacity() * size_of::<Entry<T>>()
            + self.buckets.capacity() * size_of::<u32>()
            + self.spans.capacity() * size_of::<Span>()
    }

    /// Adds an entry, and drops those that are older than `kept`.
    pub(super) fn insert(&mut self, key: Key, numbers: AppendNumbers, value: T, kept: Duration) {
        let step = ages::step(self.newest_arrival, numbers.arrival).as_millis() as u32;
        self.clock.stepped_millis = self.clock.stepped_millis.wrapping_add(step);
        self.newest_arrival = numbers.arrival;
        self.expire(kept);
        if self.entries.len() == self.buckets.len() {
            self.resize();
        }
        let number = self.first.wrapping_add(self.entries.len() as u32);
        let offset = self.add_to_span(number, numbers);
        let bucket = key.bucket(self.buckets.len());
        self.entries.push_back(Entry {
            key,
            previous: std::mem::replace(&mut self.buckets[bucket], number),
            offset,
            value,
        });
    }

    /// The entries with `key`, the newest first. Looks at no more than `steps_max` entries.
    pub(super) fn find(
        &self,
        key: Key,
        steps_max: usize,
    ) -> impl Iterator<Item = (AppendNumbers, T)> {
        let position = |number: u32, before: usize| {
            Some(number.wrapping_sub(self.first) as usize).filter(|position| *position < before)
        };
        let newest = self
            .buckets
            .get(key.bucket(self.buckets.len()))
            .and_then(|number| position(*number, self.entries.len()));
        std::iter::successors(newest, move |&at| position(self.entries[at].previous, at))
            .take(steps_max)
            .filter(move |&at| self.entries[at].key == key)
            .map(move |at| (self.numbers_at(at), self.entries[at].value))
    }

    /// Counts a second, drops what is older than `kept`, frees its memory, and adds the rest to `ages`.
    pub(super) fn tick(&mut self, kept: Duration, ages: &mut BytesByAge) {
        self.clock.ticks = self.clock.ticks.wrapping_add(1);
        self.expire(kept);
        let len = self.entries.len();
        if len == 0 {
            *self = Self::default();
        } else if self.buckets.len() > CAPACITY_MIN + len + len / 2 {
            self.resize();
            self.spans.shrink_to(2 * self.spans.len());
        }
        let mut end = len;
        for span in self.spans.iter().rev() {
            let start = self.position_of(span);
            let bytes = (end - start) * Self::ENTRY_BYTES + 2 * size_of::<Span>();
            ages.add(self.clock.since(span.last), bytes);
            end = start;
        }
    }

    fn position_of(&self, span: &Span) -> usize {
        span.first.wrapping_sub(self.first) as usize
    }

    fn numbers_at(&self, at: usize) -> AppendNumbers {
        let after = self
            .spans
            .partition_point(|span| self.position_of(span) <= at);
        let base = self.spans[after - 1].numbers;
        let offset = self.entries[at].offset;
        AppendNumbers {
            first_ordinal: base.first_ordinal + u64::from(offset.ordinal),
            arrival: Timestamp::from_millis(base.arrival.as_millis() + u64::from(offset.millis)),
        }
    }

    /// Returns `numbers` relative to the last span. Starts a new span if they do not fit.
    fn add_to_span(&mut self, number: u32, numbers: AppendNumbers) -> SpanOffset {
        let offset = |value: u64, base: u64| u16::try_from(value.checked_sub(base)?).ok();
        if let Some(span) = self.spans.back_mut()
            && span.last.ticks / SPAN_TICKS == self.clock.ticks / SPAN_TICKS
            && let Some(ordinal) = offset(numbers.first_ordinal, span.numbers.first_ordinal)
            && let Some(millis) = offset(
                numbers.arrival.as_millis(),
                span.numbers.arrival.as_millis(),
            )
            && millis < SPAN_MILLIS
        {
            span.last = self.clock;
            return SpanOffset { ordinal, millis };
        }
        self.spans.push_back(Span {
            numbers,
            first: number,
            last: self.clock,
        });
        SpanOffset::default()
    }

    fn expire(&mut self, kept: Duration) {
        while let Some(oldest) = self.spans.front()
            && self.clock.since(oldest.last) > kept
        {
            self.spans.pop_front();
            let next = self.spans.front();
            let count = next.map_or(self.entries.len(), |it| self.position_of(it));
            self.entries.drain(..count);
            self.first = self.first.wrapping_add(count as u32);
        }
    }

    /// Makes room for a quarter more entries than there are.
    fn resize(&mut self) {
        let len = self.entries.len();
        let capacity = len + CAPACITY_MIN.max(len / 4);
        self.entries.reserve_exact(capacity - len);
        self.entries.shrink_to(capacity);
        self.buckets = vec![self.first.wrapping_sub(1); capacity];
        for (entry, offset) in self.entries.iter_mut().zip(0..) {
            let newest = &mut self.buckets[entry.key.bucket(capacity)];
            entry.previous = std::mem::replace(newest, self.first.wrapping_add(offset));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const KEPT: Duration = Duration::from_secs(5);

    proptest! {
        /// Also while numbers wrap, ordinals jump, and arrival times go back.
        #[test]
        fn an_entry_is_found_with_its_numbers_until_it_is_too_old(
            steps in prop::collection::vec((0_u64..40_000, -300_i64..1_500, any::<bool>()), 1..200),
        ) {
            let mut index = AppendIndex { first: u32::MAX - 5, ..AppendIndex::default() };
            let (mut ordinal, mut millis, mut stepped, mut ticks) = (0, 1_000_000_u64, 0, 0);
            let mut added = Vec::new();
            for (bits, (records, passed, is_tick)) in (0..).zip(steps) {
                ordinal += records;
                millis = millis.saturating_add_signed(passed);
                stepped += passed.clamp(0, 1_000);
                let arrival = Timestamp::from_millis(millis);
                let numbers = AppendNumbers { first_ordinal: ordinal, arrival };
                index.insert(Key::of(bits), numbers, (), KEPT);
                added.push((bits, numbers, stepped, ticks));
                if is_tick {
                    index.tick(KEPT, &mut BytesByAge::default());
                    ticks += 1;
                }
                for &(bits, numbers, stepped_then, ticks_then) in &added {
                    let found: Vec<_> = index.find(Key::of(bits), usize::MAX).collect();
                    if stepped - stepped_then <= 5_000 && ticks - ticks_then <= 6 {
                        prop_assert_eq!(found, [(numbers, ())]);
                    } else if ticks - ticks_then > 7 {
                        prop_assert_eq!(found, []);
                    }
                }
            }
        }
    }
}
