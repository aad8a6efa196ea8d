//! Remembers the sizes of a shard's chunks in constant memory, so that expired ones can be subtracted without a listing.

use std::ops::Range;

use crate::{Timestamp, size_limit};

/// With more spans, the smallest two neighbours become one, which then has at most 1/32 of the bytes.
const SPANS_MAX: usize = 64;

/// Consecutive chunks.
#[derive(Clone, Debug)]
struct Span {
    ordinals: Range<u64>,
    since: Timestamp,
    bytes: u64,
}

impl Span {
    /// Assumes that the records of the span are equally large.
    fn bytes_from(&self, ordinal: u64) -> u64 {
        let Range { start, end } = self.ordinals;
        let left = u128::from(end.saturating_sub(ordinal.max(start)));
        let all = u128::from(end.saturating_sub(start).max(1));
        u64::try_from(u128::from(self.bytes) * left / all).expect("a part of a u64")
    }
}

#[derive(Clone, Debug, Default)]
pub struct ChunkSizes(Vec<Span>);

impl ChunkSizes {
    /// Adds the next chunk, whose entries arrived at `since` or later.
    pub fn push(&mut self, ordinals: Range<u64>, since: Timestamp, bytes: u64) {
        let spans = &mut self.0;
        spans.push(Span {
            ordinals,
            since,
            bytes,
        });
        if spans.len() > SPANS_MAX
            && let Some(at) =
                (1..spans.len()).min_by_key(|&at| spans[at - 1].bytes + spans[at].bytes)
        {
            let later = spans.remove(at);
            spans[at - 1].ordinals.end = later.ordinals.end;
            spans[at - 1].bytes += later.bytes;
        }
    }

    /// Forgets the spans before the record `ordinal`, and returns the size of the records from that one on.
    pub fn trim_to(&mut self, ordinal: u64) -> u64 {
        self.0.retain(|span| span.ordinals.end > ordinal);
        self.0.iter().map(|span| span.bytes_from(ordinal)).sum()
    }

    /// The sizes of the records with `ordinals`.
    pub fn spans(&self, ordinals: Range<u64>) -> Vec<size_limit::Span> {
        let spans = self.0.iter().map(|span| size_limit::Span {
            since: span.since,
            bytes: (span.bytes_from(ordinals.start)).saturating_sub(span.bytes_from(ordinals.end)),
        });
        spans.filter(|span| span.bytes > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sum_is_exact_until_records_expire_and_then_close() {
        const RETAINED: u64 = 700;
        let bytes_of = |chunk: u64| if chunk % 300 < 40 { 9_000 } else { 100 };
        let mut sizes = ChunkSizes::default();
        for chunk in 0..3_000_u64 {
            sizes.push(
                10 * chunk..10 * chunk + 10,
                Timestamp::EPOCH,
                bytes_of(chunk),
            );
            assert!(sizes.0.len() <= SPANS_MAX);
            let first = chunk.saturating_sub(RETAINED);
            let exact: u64 = (first..=chunk).map(bytes_of).sum();
            let tolerance = if first == 0 { 0 } else { exact / 20 };
            assert!(
                sizes.trim_to(10 * first).abs_diff(exact) <= tolerance,
                "{chunk}"
            );
        }
        assert_eq!(sizes.trim_to(30_000), 0);
    }
}
