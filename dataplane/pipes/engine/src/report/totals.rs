//! Counts what has become of the records of a pipe, in all its workers. Pure.
//!
//! The owner stores the counts with the health, and the next owner continues from there. So a worker that crashes or releases its
//! share takes the counts of its last seconds with it.

use std::collections::BTreeMap;

use anabranch_crds::DesiredPipe;
use anabranch_wire::dead_letters::LetterCounts;
use anabranch_wire::pipe_state::{PipeCounts, StoredDeadLetters, StoredPipeHealth};

use crate::stored::{ShareReport, ShareTotals};

#[derive(Debug, Default)]
pub(crate) struct Totals {
    /// The counts of the whole pipe for its owner, and those of its share for another worker.
    sum: ShareTotals,
    written: LetterCounts,
    /// Where the dead letters in `written` are, as it was last stored.
    destination: Option<StoredDeadLetters>,
    /// The counts of the pipe's other workers that `sum` includes.
    of_others: BTreeMap<String, ShareTotals>,
}

impl Totals {
    /// Continues from what the last owner has stored.
    pub(super) fn resumed(health: StoredPipeHealth) -> Self {
        let written = health.dead_letters.as_ref().map(|it| it.written.clone());
        Self {
            sum: ShareTotals {
                records: health.counts.unwrap_or_default(),
                ..ShareTotals::default()
            },
            written: written.unwrap_or_default(),
            destination: health.dead_letters,
            of_others: BTreeMap::new(),
        }
    }

    pub(crate) fn records(&mut self) -> &mut PipeCounts {
        &mut self.sum.records
    }

    /// Counts a dead letter with this time and this number of records.
    pub(crate) fn add_letter(&mut self, time: i64, records: u64) {
        self.sum.records.dead_lettered += records;
        self.sum.letters += 1;
        self.sum.last_letter = self.sum.last_letter.max(time);
        self.written.add(time, 1);
    }

    /// Stops counting the dead letters before this time, which are handled.
    pub(crate) fn forget_letters_before(&mut self, time: i64) {
        self.written.forget_before(time);
    }

    /// Adds what the other workers have counted since their last reports.
    pub(super) fn add_shares(&mut self, others: &[(&str, Option<&ShareReport>)]) {
        let mut before = std::mem::take(&mut self.of_others);
        for (worker, share) in others {
            let included = before.remove(*worker).unwrap_or_default();
            let reported = share.map_or(included, |share| share.totals);
            self.add_growth(&included, &reported);
            self.of_others.insert((*worker).to_owned(), reported);
        }
    }

    fn add_growth(&mut self, old: &ShareTotals, new: &ShareTotals) {
        // A lower count has started again.
        let growth = |old: u64, new: u64| new.checked_sub(old).unwrap_or(new);
        let sum = &mut self.sum.records;
        sum.delivered += growth(old.records.delivered, new.records.delivered);
        sum.filtered += growth(old.records.filtered, new.records.filtered);
        sum.dead_lettered += growth(old.records.dead_lettered, new.records.dead_lettered);
        sum.discarded += growth(old.records.discarded, new.records.discarded);
        let letters = growth(old.letters, new.letters);
        if letters > 0 {
            self.written.add(new.last_letter, letters);
        }
    }

    pub(super) fn sum(&self) -> ShareTotals {
        self.sum
    }

    /// The dead letters for the health. The count starts again if the manifest names another destination.
    pub(super) fn dead_letters(&mut self, pipe: &DesiredPipe) -> Option<StoredDeadLetters> {
        let location = pipe.failure_bucket.as_ref();
        let bucket = location
            .filter(|_| pipe.has_failure_payload)
            .map(|location| format!("s3://{}/{}{}/", location.bucket, location.prefix, pipe.name));
        let stream = pipe.failure_stream.clone();
        let last = self.destination.as_ref();
        if last.is_some_and(|last| last.stream != stream || last.bucket != bucket) {
            self.written = LetterCounts::default();
        }
        self.destination = (stream.is_some() || bucket.is_some()).then(|| StoredDeadLetters {
            stream,
            bucket,
            needs_overwrite: pipe.target.upserts(),
            written: self.written.clone(),
        });
        self.destination.clone()
    }
}

#[cfg(test)]
mod tests {
    use anabranch_wire::dead_letters::Handled;

    use super::*;

    #[test]
    fn the_counts_of_another_worker_are_added_once() {
        let mut other = Totals::default();
        other.add_letter(5, 3);
        let first = other.sum();
        other.add_letter(9, 1);
        let mut owner = Totals::default();
        owner.add_growth(&ShareTotals::default(), &first);
        owner.add_growth(&first, &first);
        owner.add_growth(&first, &other.sum());
        assert_eq!(owner.records().dead_lettered, 4);
        assert_eq!(owner.written.without(&Handled::default()), 2);
    }
}
