//! Presents the log to the Raft library (raft-rs): a term and an index for each entry, and no data.
//!
//! The library counts entries from 1, and the [`LogState`] from 0. So the library's index of an entry is its *end*: the number
//! of entries through it.

use anabranch_store::entry::{Entry, Position};
use raft::eraftpb::{self, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use super::terms::Terms;
use crate::core::log_state::LogState;
use crate::values::message_size::MessageSize;
use crate::values::types::LeaderId;

/// Consecutive entries of one leader.
#[derive(Debug)]
struct Run {
    /// The end of the first one.
    first: u64,
    leader: LeaderId,
    term: u64,
}

pub(super) struct LibraryLog {
    pub state: LogState,
    terms: Terms,
    /// From the last trimmed entry on.
    runs: Vec<Run>,
    /// The end of the last trimmed entry.
    pub start: u64,
    /// The end of the last entry.
    pub end: u64,
    /// Consecutive entries that were read from disk for the message that is being made.
    pub fetched: Vec<Entry>,
}

impl LibraryLog {
    /// `firsts` has the last trimmed entry or the first one, and then the first entry of each later leader.
    pub(super) fn new(state: LogState, firsts: &[Position]) -> Option<Self> {
        let mut log = Self {
            start: state.first_index(),
            end: 0,
            state,
            terms: Terms::default(),
            runs: Vec::new(),
            fetched: Vec::new(),
        };
        for first in firsts {
            let term = log.terms.number(LeaderId::of(*first))?;
            log.push(*first, term);
        }
        log.end = log.state.next_index();
        Some(log)
    }

    /// See [`Terms::number`].
    pub(super) fn term_of(&mut self, leader: LeaderId) -> Option<u64> {
        match self.runs.last() {
            Some(newest) if newest.leader == leader => Some(newest.term),
            _ => self.terms.number(leader),
        }
    }

    fn run(&self, end: u64) -> Option<&Run> {
        let run = self.runs.iter().rfind(|run| run.first <= end);
        run.filter(|_| (self.start..=self.end).contains(&end))
    }

    /// The position of the entry with the end `end`. `None` for 0, and outside of the log.
    pub(super) fn position(&self, end: u64) -> Option<Position> {
        self.run(end).map(|run| run.leader.at(end - 1))
    }

    pub(super) fn push(&mut self, position: Position, term: u64) {
        self.end = position.index + 1;
        if self.runs.last().is_none_or(|run| run.term != term) {
            self.runs.push(Run {
                first: self.end,
                leader: LeaderId::of(position),
                term,
            });
        }
    }

    /// Keeps the entries through `end`.
    pub(super) fn truncate(&mut self, end: u64) {
        self.runs.retain(|run| run.first <= end);
        self.end = end;
    }

    /// Drops the entries through `purged`.
    pub(super) fn trim(&mut self, purged: Position) {
        let oldest = LeaderId::of(purged);
        self.start = purged.index + 1;
        self.runs.retain(|run| run.leader >= oldest);
        self.terms.forget_before(oldest);
    }

    /// Drops all entries. The log continues after `purged`.
    pub(super) fn restart(&mut self, purged: Position, term: u64) {
        self.runs.clear();
        self.push(purged, term);
        self.start = self.end;
    }

    /// Passes the entries from `index` on to `take`, until it returns `false` or the next one is not in memory.
    pub(super) fn visit(&self, index: u64, mut take: impl FnMut(&Entry) -> bool) {
        let first = self.fetched.first().map(|first| first.key().index);
        let offset = first.and_then(|first| usize::try_from(index.checked_sub(first)?).ok());
        if let Some(offset) = offset.filter(|offset| *offset < self.fetched.len()) {
            self.fetched[offset..].iter().all(take);
        } else {
            let mut entries = (index..).map_while(|index| self.state.in_tail(index));
            entries.all(&mut take);
        }
    }
}

/// An entry as the library sees it.
pub(super) fn library_entry(end: u64, term: u64) -> eraftpb::Entry {
    eraftpb::Entry {
        index: end,
        term,
        ..eraftpb::Entry::default()
    }
}

/// A snapshot as the library sees it.
pub(super) fn library_snapshot(end: u64, term: u64) -> Snapshot {
    let mut snapshot = Snapshot::default();
    let metadata = snapshot.mut_metadata();
    metadata.index = end;
    metadata.term = term;
    snapshot
}

impl Storage for LibraryLog {
    /// The replica sets the term, the commit index and the voters after the start.
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::default())
    }

    /// The entries of one message. Those that are only on disk are unavailable until they are [fetched](Self::fetched).
    fn entries(
        &self,
        low: u64,
        high: u64,
        _: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<eraftpb::Entry>> {
        let mut entries = Vec::new();
        let mut size = MessageSize::default();
        self.visit(low - 1, |entry| {
            let end = entry.key().index + 1;
            entries.extend(self.run(end).map(|run| library_entry(end, run.term)));
            size.add(entry);
            end + 1 < high && !size.is_full()
        });
        if entries.is_empty() {
            return Err(StorageError::LogTemporarilyUnavailable.into());
        }
        Ok(entries)
    }

    fn term(&self, end: u64) -> raft::Result<u64> {
        match self.run(end) {
            Some(run) => Ok(run.term),
            None if end < self.start => Err(StorageError::Compacted.into()),
            None if end == 0 => Ok(0),
            None => Err(StorageError::Unavailable.into()),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.start + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.end)
    }

    fn snapshot(&self, _: u64, _: u64) -> raft::Result<Snapshot> {
        let run = self
            .run(self.start)
            .ok_or(StorageError::SnapshotTemporarilyUnavailable)?;
        Ok(library_snapshot(self.start, run.term))
    }
}
