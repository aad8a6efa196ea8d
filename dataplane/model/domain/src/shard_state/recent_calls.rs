//! Tracks which records of recent API calls a shard has stored, so that an SDK's retry stores only the missing ones.
//!
//! This is an index of the log. No command depends on it, so replicas may know different parts of it.

use std::time::Duration;

use super::ages::CALL_AGE_MAX;
use super::append_index::{AppendIndex, AppendNumbers, Key};
use crate::Timestamp;

/// Identifies a `PutRecord` or `PutRecords` call in all its attempts: a hash of its invocation ID, caller and records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallId(pub [u8; 16]);

impl CallId {
    fn key(self) -> Key {
        Key::of(u128::from_le_bytes(self.0))
    }
}

/// Consecutive records of a call. An index counts only the call's records in the hash key range of the shard. The range never
/// changes, so an index means the same record in each attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallRun {
    pub first_index: u16,
    pub count: u16,
}

impl CallRun {
    /// The stored form has 15 bits for an index.
    pub const INDEX_MAX: u16 = 0x7fff;

    /// The runs of ascending `indexes`.
    pub fn of_indexes(indexes: &[u16]) -> impl Iterator<Item = Self> {
        let runs = indexes.chunk_by(|one, next| one.checked_add(1) == Some(*next));
        runs.map(|run| Self {
            first_index: run[0],
            count: u16::try_from(run.len()).expect("at most INDEX_MAX indexes"),
        })
    }
}

/// A run in a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunOfEntry {
    pub call: CallId,
    pub run: CallRun,
    /// The index of the run's first record in the entry.
    pub first_record: u32,
}

/// A run that is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredRun {
    pub run: CallRun,
    pub numbers: AppendNumbers,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecentCalls {
    pub(super) runs: AppendIndex<CallRun>,
}

impl RecentCalls {
    /// How long a call is kept if there is room. It covers the retries of an SDK.
    pub const AGE_MAX: Duration = CALL_AGE_MAX;
    /// Bounds a search if many calls have one ID. A call of 500 records has at most 250 runs.
    const SEARCHED_MAX: usize = 1_024;

    /// Adds a run of the entry whose first record has `first_ordinal`.
    pub fn insert(&mut self, arrival: Timestamp, first_ordinal: u64, of_entry: RunOfEntry) {
        let numbers = AppendNumbers {
            first_ordinal: first_ordinal + u64::from(of_entry.first_record),
            arrival,
        };
        let key = of_entry.call.key();
        self.runs.insert(key, numbers, of_entry.run, Self::AGE_MAX);
    }

    /// The runs of `call` that are at most [`Self::AGE_MAX`] old, in the order of the log.
    pub fn find(&self, call: CallId, now: Timestamp) -> Vec<StoredRun> {
        let oldest = now.minus(Self::AGE_MAX);
        let mut runs: Vec<_> = self
            .runs
            .find(call.key(), Self::SEARCHED_MAX)
            .filter(|(numbers, _)| numbers.arrival >= oldest)
            .map(|(numbers, run)| StoredRun { run, numbers })
            .collect();
        runs.reverse();
        runs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_secs(1_000);

    fn call(number: usize) -> CallId {
        CallId((number as u128).to_le_bytes())
    }

    fn insert(calls: &mut RecentCalls, arrival: Timestamp, call: CallId) {
        let run = CallRun {
            first_index: 0,
            count: 1,
        };
        let of_entry = RunOfEntry {
            call,
            run,
            first_record: 3,
        };
        calls.insert(arrival, 10, of_entry);
    }

    #[test]
    fn indexes_form_runs() {
        let runs = CallRun::of_indexes(&[0, 1, 2, 4, 7, 8]);
        let runs: Vec<_> = runs.map(|run| (run.first_index, run.count)).collect();
        assert_eq!(runs, [(0, 3), (4, 1), (7, 2)]);
    }

    #[test]
    fn a_call_is_found_by_its_whole_id_until_it_is_too_old() {
        let mut calls = RecentCalls::default();
        insert(&mut calls, NOW, call(1));
        let last = NOW.plus(RecentCalls::AGE_MAX);
        assert_eq!(calls.find(call(1), last)[0].numbers.first_ordinal, 13);
        assert_eq!(calls.find(call(1 + (1 << 40)), NOW), []);
        assert_eq!(calls.find(call(1), last.plus(Duration::from_millis(1))), []);
    }

    #[test]
    fn memory_is_freed_after_a_burst() {
        let mut calls = RecentCalls::default();
        for number in 0..50_000 {
            insert(&mut calls, NOW, call(number));
        }
        assert!(calls.runs.bytes() < 50_000 * 36);
        assert_eq!(calls.find(call(0), NOW).len(), 1);
        for second in 0..125 {
            insert(&mut calls, NOW, call(50_000 + second));
            let mut ages = crate::shard_state::BytesByAge::default();
            calls.runs.tick(RecentCalls::AGE_MAX, &mut ages);
        }
        assert_eq!(calls.find(call(0), NOW), []);
        assert!(calls.runs.bytes() < 10_000);
    }
}
