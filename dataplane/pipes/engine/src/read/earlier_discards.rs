//! Keeps a run from processing the records that an earlier run has discarded ahead of its position.
//!
//! A position stays behind a record that waits for its batch, while later records are discarded. After a repair, the next run would
//! deliver those, and a replay would deliver them again.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use anabranch_client::CallError;
use anabranch_pipes_records::UserRecord;
use anabranch_wire::Text;

use crate::run::Run;
use crate::state::discarded_range::{DiscardedRange, StoredRange};
use crate::state::pipe_state::PipeState;

/// The ranges of one shard that its reader has not passed, in the order of their first records.
#[derive(Debug, Default)]
pub(crate) struct EarlierDiscards(VecDeque<DiscardedRange>);

impl EarlierDiscards {
    /// Those of each shard of the stream with this key. The records of an unreadable range are processed again.
    pub(crate) async fn load(
        run: &Run,
        state: &PipeState,
        stream: &str,
    ) -> Result<BTreeMap<Text, Self>, CallError> {
        let mut shards = BTreeMap::<Text, Self>::new();
        if run.report.totals.lock().sum().discarded == 0 {
            return Ok(shards);
        }
        let stored = StoredRange::all(state, &run.source.pipe).await?;
        let mut ranges: Vec<_> = stored.into_iter().filter_map(|it| it.range.ok()).collect();
        ranges
            .retain(|range| range.stream == stream && range.generation == run.journal.generation());
        ranges.sort_by(|a, b| a.first.cmp(&b.first));
        for range in ranges {
            shards
                .entry(range.shard.clone())
                .or_default()
                .0
                .push_back(range);
        }
        Ok(shards)
    }

    /// Limits `record` to its pieces that are in no range. Returns false if none is left. Call this in the order of the shard.
    pub(crate) fn leaves_any(&mut self, record: &mut UserRecord) -> bool {
        let is_passed = |range: &mut DiscardedRange| !range.last.covers(record);
        while self.0.pop_front_if(is_passed).is_some() {}
        let begun = self.0.iter().take_while(|range| range.begins_by(record));
        let discarded: Vec<_> = begun.filter_map(|range| range.pieces_of(record)).collect();
        if discarded.is_empty() {
            return true;
        }
        record.wanted_pieces = gaps(&discarded);
        !record.wanted_pieces.is_empty()
    }
}

/// The pieces that are in none of `spans`, which are in the order of their starts.
fn gaps(spans: &[RangeInclusive<u32>]) -> Vec<RangeInclusive<u32>> {
    let mut gaps = Vec::new();
    let mut next = 0;
    for span in spans {
        if next < *span.start() {
            gaps.push(next..=span.start() - 1);
        }
        let Some(behind) = span.end().checked_add(1) else {
            return gaps;
        };
        next = next.max(behind);
    }
    gaps.push(next..=u32::MAX);
    gaps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gaps_are_the_pieces_that_were_not_discarded() {
        assert_eq!(gaps(&[0..=u32::MAX]), []);
        assert_eq!(gaps(&[1..=1, 1..=2, 4..=u32::MAX]), [0..=0, 3..=3]);
        assert_eq!(gaps(&[0..=0]), [1..=u32::MAX]);
    }
}
