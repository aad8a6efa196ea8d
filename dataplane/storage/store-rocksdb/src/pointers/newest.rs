//! The runs of the open segment, which are only in memory while they grow. A start replays that segment anyway.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::run::{Pointer, PointerRun};
use crate::segments::contents::Place;

/// No two runs have the same entry. An entry here hides one with the same key in RocksDB.
#[derive(Default)]
pub(crate) struct NewestRuns(BTreeMap<Place, NewRun>);

pub(super) struct NewRun {
    /// Readers share it as their snapshot.
    pub(super) pointers: Arc<PointerRun>,
    /// Whether RocksDB may have some of these keys too.
    pub(super) may_replace: bool,
}

impl NewestRuns {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &NewRun> {
        self.0.values()
    }

    /// `may_replace` says whether RocksDB may have this entry or a later one of its shard.
    pub(super) fn put(
        &mut self,
        place: Place,
        pointer: Pointer,
        may_replace: impl Fn(Place) -> bool,
    ) {
        if let Some((_, run)) = self.0.range_mut(..=place).next_back()
            && run.pointers.continues_with(place, &pointer)
        {
            Arc::make_mut(&mut run.pointers).push(pointer);
            return;
        }
        let run = PointerRun::new(place, pointer);
        self.delete(&run.places());
        self.insert(run, may_replace(place));
    }

    pub(super) fn delete(&mut self, range: &Range<Place>) {
        let changed: Vec<Place> = self
            .overlapping(range)
            .map(|run| run.places().start)
            .collect();
        for first in changed {
            let run = self.0.remove(&first).expect("it was found just now");
            for part in run.pointers.without(range) {
                self.insert(part, run.may_replace);
            }
        }
    }

    /// The runs with entries in `range`, from the last to the first.
    pub(super) fn overlapping(
        &self,
        range: &Range<Place>,
    ) -> impl Iterator<Item = &Arc<PointerRun>> {
        let before_end = self.0.range(..range.end).rev();
        let runs = before_end.map(|(_, run)| &run.pointers);
        runs.take_while(|run| run.places().end > range.start)
    }

    /// Replaces the run that begins with the same entry. No other run may have one of its entries.
    pub(super) fn insert(&mut self, run: PointerRun, may_replace: bool) {
        let first = run.places().start;
        let pointers = Arc::new(run);
        self.0.insert(
            first,
            NewRun {
                pointers,
                may_replace,
            },
        );
    }
}
