//! Reads a range of log entries with few disk reads.
//!
//! Entries that lie close together form a span, which the disk reads at once. The scan announces the next spans to the kernel, so
//! that their reads overlap. That also turns off the kernel's own read-ahead, which would go on into the entries of other shards.

mod read_around;

use std::collections::VecDeque;
use std::iter::Peekable;
use std::ops::ControlFlow;

use anabranch_store::{Family, StoreError};
use bytes::Bytes;

pub(crate) use self::read_around::ScatteredScans;
use self::read_around::blocks_around;
use crate::pointers::Found;
use crate::segments::contents::{Place, key};
use crate::segments::files::{OpenSegments, PREFETCH_BYTES, SegmentFiles};
use crate::segments::frame::{LogPosition, ValuePointer};
use crate::segments::reader::read_value;

/// Many scans want only one entry, so the first span is shorter than the others.
const FIRST_SPAN_BYTES: u32 = 64 << 10;
/// To read across a gap of this size costs a disk less than another read.
const GAP_BYTES_MAX: u32 = 16 << 10;
/// A shorter read takes a disk as long as one of this size.
const READ_COST_MIN: u64 = 32 << 10;
/// Two spans below this size in a row show that a segment has the entries of the shard in small pieces.
const SCATTERED_BYTES_MAX: u32 = 16 << 10;
/// The scan is ahead by an eighth of what it has visited, up to this, because it does not know when its visitor stops.
const AHEAD_BYTES_MAX: u64 = 512 << 10;

type Visit<'a> = dyn FnMut(&[u8], Bytes) -> ControlFlow<()> + 'a;

/// Visits `entries` until `visit` breaks.
pub(crate) fn visit_entries(
    segments: &OpenSegments,
    scattered: &ScatteredScans,
    entries: impl Iterator<Item = Found>,
    visit: &mut Visit<'_>,
) -> Result<(), StoreError> {
    let mut entries = entries.peekable();
    let mut spans = VecDeque::new();
    let mut prefetcher = Prefetcher::new(segments, scattered);
    let mut announced = 0;
    let mut visited = 0;
    loop {
        let bytes_max = if visited == 0 {
            FIRST_SPAN_BYTES
        } else {
            PREFETCH_BYTES
        };
        let current = spans.front().map_or(0, Span::cost);
        let wanted = visited + current + AHEAD_BYTES_MAX.min(visited / 8);
        if (spans.is_empty() || announced < wanted)
            && let Some(span) = Span::take(&mut entries, bytes_max)
        {
            prefetcher.announce(&span);
            announced += span.cost();
            spans.push_back(span);
            continue;
        }
        let Some(span) = spans.pop_front() else {
            return entries.next().transpose().map(drop);
        };
        if span.visit(segments, visit)?.is_break() {
            return Ok(());
        }
        visited += span.cost();
    }
}

/// Tells the kernel what one scan reads next.
struct Prefetcher<'a> {
    segments: &'a OpenSegments,
    scans: &'a ScatteredScans,
    /// The segment of the last span, if that was short.
    short_in: Option<u64>,
    /// `None` until the scan has found scattered entries.
    loads_blocks: Option<bool>,
}

impl<'a> Prefetcher<'a> {
    fn new(segments: &'a OpenSegments, scans: &'a ScatteredScans) -> Self {
        Self {
            segments,
            scans,
            short_in: None,
            loads_blocks: None,
        }
    }

    fn announce(&mut self, span: &Span) {
        let short_in = (span.len < SCATTERED_BYTES_MAX).then_some(span.start.segment);
        let is_scattered = short_in.is_some() && short_in == self.short_in;
        self.short_in = short_in;
        if is_scattered && self.loads_blocks.is_none() {
            let (shard, _) = span.entries[0].place;
            self.loads_blocks = Some(self.scans.join(shard));
        }
        if is_scattered && self.loads_blocks == Some(true) {
            let blocks = blocks_around(span.start.offset, span.len);
            let start = LogPosition {
                offset: blocks.start,
                ..span.start
            };
            SegmentFiles::prefetch(self.segments, start, blocks.end - blocks.start);
        } else {
            SegmentFiles::prefetch(self.segments, span.start, span.len);
        }
    }
}

/// A part of a segment with successive entries of a scan.
#[derive(Default)]
struct Span {
    start: LogPosition,
    len: u32,
    entries: Vec<SpanEntry>,
}

struct SpanEntry {
    place: Place,
    pointer: ValuePointer,
}

impl Span {
    /// `None` at the end of `entries`, or at an error.
    fn take(entries: &mut Peekable<impl Iterator<Item = Found>>, bytes_max: u32) -> Option<Self> {
        let mut span = Self::default();
        while let Some(Ok((place, found))) = entries.peek() {
            let (place, pointer) = (*place, found.value);
            if span.entries.is_empty() {
                span.start = pointer.position;
                span.len = pointer.len;
            } else if let Some(len) = span.len_with(pointer).filter(|len| *len <= bytes_max) {
                span.len = len;
            } else {
                break;
            }
            span.entries.push(SpanEntry { place, pointer });
            entries.next();
        }
        (!span.entries.is_empty()).then_some(span)
    }

    /// The length up to the end of `next`. `None` unless it follows closely.
    fn len_with(&self, next: ValuePointer) -> Option<u32> {
        let at = next.position.offset.checked_sub(self.start.offset)?;
        let is_close = next.position.segment == self.start.segment
            && at.checked_sub(self.len)? <= GAP_BYTES_MAX;
        at.checked_add(next.len).filter(|_| is_close)
    }

    fn cost(&self) -> u64 {
        READ_COST_MIN.max(self.len.into())
    }

    fn visit(
        &self,
        segments: &OpenSegments,
        visit: &mut Visit<'_>,
    ) -> Result<ControlFlow<()>, StoreError> {
        // Each value keeps the whole buffer in memory, so values share one only if they fill most of it.
        let value_bytes: u32 = self.entries.iter().map(|entry| entry.pointer.len).sum();
        let shared = if value_bytes >= self.len / 4 * 3 {
            SegmentFiles::read(segments, self.start, self.len as usize).ok()
        } else {
            None
        };
        for SpanEntry { place, pointer } in &self.entries {
            let key = &key(place.0, place.1);
            let at = (pointer.position.offset - self.start.offset) as usize;
            let value = match shared
                .as_ref()
                .map(|bytes| bytes.slice(at..at + pointer.len as usize))
            {
                Some(value) if pointer.matches(&value) => value,
                // A read of its own tells whether a failure concerns this entry.
                _ => read_value(segments, Family::Log, key, *pointer)?,
            };
            if visit(key, value).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}
