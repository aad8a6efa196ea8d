//! Decides which records a stream drops to stay within its maximum size.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::{ShardUid, Timestamp};

/// Consecutive entries of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// No entry arrived earlier.
    pub since: Timestamp,
    pub bytes: u64,
}

/// All entries of the shards that have reported, each shard counted once. The oldest spans of a shard are the smallest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Spans(BTreeMap<ShardUid, Vec<Span>>);

impl Spans {
    /// Of two reports, the smaller one counts, because a replica may not have trimmed yet.
    pub fn add(&mut self, shard: ShardUid, spans: Vec<Span>) {
        if (self.0.get(&shard)).is_none_or(|known| total(&spans) < total(known)) {
            self.0.insert(shard, spans);
        }
    }

    pub fn bytes(&self) -> u64 {
        self.0.values().map(|spans| total(spans)).sum()
    }

    /// The time before which records must go, if there are more than `bytes_max`. It leaves at least 95 % of `bytes_max`, unless
    /// the oldest span is larger than the rest. The spans that follow it are not dropped, so another round may be needed.
    pub fn horizon(&self, bytes_max: u64) -> Option<Timestamp> {
        let mut droppable = self.bytes().checked_sub(bytes_max).filter(|it| *it > 0)?;
        droppable += bytes_max / 20;
        let mut spans: Vec<Span> = self.0.values().flatten().copied().collect();
        spans.sort_by_key(|span| span.since);
        let oldest = spans.first()?.since;
        let mut dropped = 0;
        for span in spans {
            dropped += span.bytes;
            if dropped > droppable && span.since > oldest {
                return Some(span.since);
            }
        }
        Some(oldest.plus(Duration::from_millis(1)))
    }
}

fn total(spans: &[Span]) -> u64 {
    spans.iter().map(|span| span.bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each span is the second of its first entry, and its bytes.
    fn spans(shards: &[&[(u64, u64)]]) -> Spans {
        let mut all = Spans::default();
        for (uid, spans) in (0..).zip(shards) {
            let spans = spans.iter().map(|&(second, bytes)| Span {
                since: Timestamp::from_secs(second),
                bytes,
            });
            all.add(ShardUid::from_bits(uid), spans.collect());
        }
        all
    }

    #[test]
    fn the_oldest_records_of_all_shards_go_and_no_more_than_needed() {
        let parent_and_children = spans(&[
            &[(1, 100), (2, 100)],
            &[(3, 100), (5, 100), (7, 300)],
            &[(4, 100), (6, 200)],
        ]);
        let horizon = |bytes_max| {
            parent_and_children
                .horizon(bytes_max)
                .map(Timestamp::as_secs)
        };
        assert_eq!(horizon(1_000), None);
        assert_eq!(horizon(999), Some(2));
        assert_eq!(horizon(700), Some(4));
        assert_eq!(
            horizon(400),
            Some(6),
            "the next round knows more about the span at 6"
        );
    }

    #[test]
    fn a_single_span_above_the_size_loses_only_its_first_entries() {
        let horizon = spans(&[&[(1, 500)]]).horizon(100);
        assert_eq!(horizon, Some(Timestamp::from_millis(1_001)));
    }
}
