//! Counts what has become of the records of a pipe, in all its workers. Pure.
//!
//! Each share has counts that only grow, whichever worker runs it. The journal stores them in each write of positions, so a stored
//! position covers no record that is not counted. The owner adds up the shares for the health.

use anabranch_crds::DesiredPipe;
use anabranch_pipe_api::dead_letters::LetterCounts;
use anabranch_pipe_api::pipe_state::{
    PipeCounts, StoredDeadLetters, StoredDiscards, StoredPipeHealth,
};

use crate::state::stored::{ShareTotals, TotalsByShare};

#[derive(Debug, Default)]
pub(crate) struct Totals {
    /// The highest counts that this worker knows. `written` includes their dead letters.
    shares: TotalsByShare,
    /// The share that this worker runs.
    pub(crate) own_share: usize,
    /// When this worker last started the pipe as its owner, in milliseconds since 1970.
    pub(crate) started_at: i64,
    written: LetterCounts,
    /// Where the dead letters in `written` are, as it was last stored.
    destination: Option<StoredDeadLetters>,
    /// The discarded records, as the owner has last listed them.
    pub(crate) discards: StoredDiscards,
    /// The dead letters before this time are handled.
    pub(crate) handled_before: i64,
}

impl Totals {
    /// Continues from the health that the last owner has stored, which includes `shares`.
    pub(super) fn resumed(health: StoredPipeHealth, shares: TotalsByShare) -> Self {
        let written = health.dead_letters.as_ref().map(|it| it.written.clone());
        Self {
            shares,
            own_share: 0,
            started_at: 0,
            written: written.unwrap_or_default(),
            destination: health.dead_letters,
            discards: health.discards.unwrap_or_default(),
            handled_before: 0,
        }
    }

    pub(crate) fn own(&mut self) -> &mut ShareTotals {
        self.shares.entry(self.own_share).or_default()
    }

    pub(crate) fn records(&mut self) -> &mut PipeCounts {
        &mut self.own().records
    }

    /// Counts a dead letter with this time and this number of records.
    pub(crate) fn add_letter(&mut self, time: i64, records: u64) {
        let own = self.own();
        own.records.dead_lettered += records;
        own.letters += 1;
        own.last_letter = own.last_letter.max(time);
        self.written.add(time, 1);
    }

    /// Counts records that were discarded at this time, and the ranges that they have begun.
    pub(crate) fn add_discarded(&mut self, time: i64, records: u64, ranges: u64) {
        let own = self.own();
        own.records.discarded += records;
        own.remembered += records;
        own.added_ranges += ranges;
        own.last_letter = own.last_letter.max(time);
    }

    /// The sum of one count of all shares.
    pub(crate) fn of_all(&self, count: impl Fn(&ShareTotals) -> u64) -> u64 {
        self.shares.values().map(count).sum()
    }

    /// How many ranges of discarded records the pipe has. Those of other workers are known some seconds later.
    pub(crate) fn discarded_ranges(&self) -> u64 {
        let added = self.of_all(|share| share.added_ranges);
        added.saturating_sub(self.of_all(|share| share.removed_ranges))
    }

    /// The discarded records for the health, with those since the last listing. `None` if the pipe has `onFailure` and none.
    pub(super) fn stored_discards(&mut self, pipe: &DesiredPipe) -> Option<StoredDiscards> {
        let remembered = self.of_all(|share| share.remembered);
        let discards = &mut self.discards;
        if remembered > discards.remembered {
            let last = self.shares.values().map(|share| share.last_letter).max();
            let unlisted = remembered - discards.remembered;
            discards.counts.add(last.unwrap_or(0), unlisted);
            discards.remembered = remembered;
            discards.last_expiry = None;
        }
        discards.needs_overwrite = pipe.target.upserts();
        let has_on_failure = pipe.failure_stream.is_some() || pipe.failure_bucket.is_some();
        let has_any = discards.remembered > 0 || discards.first_expiry.is_some();
        (has_any || !has_on_failure).then(|| discards.clone())
    }

    pub(crate) fn written(&self) -> &LetterCounts {
        &self.written
    }

    /// Takes the result of a recount, unless the count is no longer the `expected` one from before it.
    pub(crate) fn correct(&mut self, expected: &LetterCounts, found: &LetterCounts) {
        if self.written == *expected
            && let Some(destination) = &mut self.destination
        {
            destination.counted_since = 0;
            self.written.clone_from(found);
        }
    }

    /// Stops counting the dead letters before this time, which are handled.
    pub(crate) fn forget_letters_before(&mut self, time: i64) {
        self.written.forget_before(time);
        self.handled_before = time;
    }

    /// Takes the stored counts. Returns how many of their dead-lettered and discarded records were not known yet.
    pub(super) fn add_stored(&mut self, stored: &TotalsByShare) -> u64 {
        let mut rejected = 0;
        for (share, totals) in stored {
            let known = self.shares.entry(*share).or_default();
            let before = *known;
            known.raise_to(totals);
            rejected += known.rejected() - before.rejected();
            if known.letters > before.letters {
                self.written
                    .add(known.last_letter, known.letters - before.letters);
            }
        }
        rejected
    }

    pub(super) fn shares(&self) -> &TotalsByShare {
        &self.shares
    }

    pub(crate) fn sum(&self) -> PipeCounts {
        let mut sum = PipeCounts::default();
        for ShareTotals {
            records, replayed, ..
        } in self.shares.values()
        {
            sum.delivered += records.delivered + replayed;
            sum.expired += records.expired;
            sum.filtered += records.filtered;
            sum.dead_lettered += records.dead_lettered;
            sum.discarded += records.discarded;
        }
        sum
    }

    /// The dead letters for the health. The count starts again if the manifest names another destination.
    pub(crate) fn dead_letters(&mut self, pipe: &DesiredPipe) -> Option<StoredDeadLetters> {
        let location = pipe.failure_bucket.as_ref();
        let bucket = location
            .filter(|_| pipe.has_failure_payload)
            .map(|location| format!("s3://{}/{}{}/", location.bucket, location.prefix, pipe.name));
        let stream = pipe.failure_stream.clone();
        let last = self.destination.as_ref();
        let counted_since = match last {
            None => self.started_at,
            Some(last) if last.stream == stream && last.bucket == bucket => last.counted_since,
            Some(_) => {
                self.written = LetterCounts::default();
                let ends = self
                    .shares
                    .values()
                    .map(|it| it.last_letter.saturating_add(1));
                ends.fold(self.started_at, i64::max)
            }
        };
        self.destination = (stream.is_some() || bucket.is_some()).then(|| StoredDeadLetters {
            stream,
            bucket,
            needs_overwrite: pipe.target.upserts(),
            written: self.written.clone(),
            counted_since,
        });
        self.destination.clone()
    }
}

#[cfg(test)]
mod tests {
    use anabranch_pipe_api::dead_letters::Handled;

    use super::*;

    #[test]
    fn the_counts_of_another_worker_are_added_once() {
        let mut other = Totals {
            own_share: 1,
            ..Totals::default()
        };
        other.add_letter(5, 3);
        let first = other.shares().clone();
        other.add_letter(9, 1);
        let mut owner = Totals::default();
        owner.add_letter(7, 2);
        let news = [&first, &first, other.shares(), &first].map(|it| owner.add_stored(it));
        assert_eq!(news, [3, 0, 1, 0]);
        assert_eq!(owner.sum().dead_lettered, 6);
        assert_eq!(owner.written.without(&Handled::default(), 0), 3);
    }
}
