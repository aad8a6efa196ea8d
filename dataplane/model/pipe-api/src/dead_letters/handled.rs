//! Names dead letters, marks them as replayed or discarded, and counts the others.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::versioned_json::{Unreadable, decode};
use md5::{Digest as _, Md5};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::failure_record::FailureRecord;

/// `handled/PIPE`: the entry of a pipe with its [`Handled`].
pub const HANDLED: &str = "handled/";
/// `handled-before/PIPE`: a copy of [`Handled::before`]. Workers poll this entry, because the other one can have thousands of IDs.
pub const HANDLED_BEFORE: &str = "handled-before/";
/// The most dead letters of a pipe that are marked one by one.
pub const IDS_MAX: usize = 5_000;
/// The most dead letters in [`Handled::skipped`].
pub const SKIPPED_MAX: usize = 1_000;
/// An ID has hexadecimal digits: first the time, then a hash of the first record, and then a checksum.
const TIME_DIGITS: usize = 11;
const CHECKED_DIGITS: usize = TIME_DIGITS + 8;
const CHECKED_DIGITS_OF_DISCARD: usize = TIME_DIGITS + 16;
/// What follows the digits in the ID of a discarded record.
const DISCARD_SUFFIX: char = 'r';
/// The most entries of [`LetterCounts`].
const TIMES_MAX: usize = 64;
/// The most IDs that a [`Recount`] remembers.
const SEEN_MAX: usize = 10_000;

/// The ID of a dead letter. A record that fails again gets a later time, and so another ID.
pub fn letter_id(failure: &FailureRecord) -> String {
    id_from_parts(&failure.pipe, failure.time, &failure.request_id)
}

/// The ID of a dead letter. `name` tells it from the others with the same time.
pub fn id_from_parts(pipe: &str, time: i64, name: &str) -> String {
    let hash = crc32fast::hash(name.as_bytes());
    with_checksum(pipe, &format!("{time:011x}{hash:08x}"))
}

/// The ID of a discarded record, which waits in the stream of its pipe. Millions of them can have one time, so the hash is longer.
pub fn discard_id(pipe: &str, time: i64, name: &str) -> String {
    let hash = u128::from_be_bytes(Md5::digest(name).into()) >> 64;
    let id = with_checksum(pipe, &format!("{time:011x}{hash:016x}"));
    format!("{id}{DISCARD_SUFFIX}")
}

pub fn is_discard_id(id: &str) -> bool {
    id.ends_with(DISCARD_SUFFIX)
}

fn with_checksum(pipe: &str, digits: &str) -> String {
    let checksum = crc32fast::hash(format!("{pipe}/{digits}").as_bytes()) & 0xffff;
    format!("{digits}{checksum:04x}")
}

/// False for a mistyped ID, and for one of another pipe.
pub fn is_id_of(pipe: &str, id: &str) -> bool {
    let (id, length) = match id.strip_suffix(DISCARD_SUFFIX) {
        Some(id) => (id, CHECKED_DIGITS_OF_DISCARD),
        None => (id, CHECKED_DIGITS),
    };
    let digits = id.get(..length);
    digits.is_some_and(|digits| with_checksum(pipe, digits) == id)
}

/// The time of a dead letter.
pub fn time_of(id: &str) -> i64 {
    let digits = id.get(..TIME_DIGITS).unwrap_or_default();
    i64::from_str_radix(digits, 16).unwrap_or(0)
}

/// The dead letters of a pipe that are replayed or discarded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handled {
    /// All dead letters before this time.
    pub before: i64,
    /// Single ones from that time on.
    pub ids: BTreeSet<String>,
    /// The exceptions before that time: dead letters that a replay could not read, and that nobody has discarded.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub skipped: BTreeSet<String>,
    /// When the pipe first ran. 0 if that was not stored.
    #[serde(default)]
    pub created: i64,
}

impl Handled {
    /// The entry of a new pipe. Earlier dead letters with its name are those of a deleted pipe.
    pub fn of_new_pipe(now: i64) -> Self {
        Self {
            before: now,
            created: now,
            ..Self::default()
        }
    }

    /// Whether a user has replayed or discarded anything.
    pub fn has_marks(&self) -> bool {
        self.before > self.created || !self.ids.is_empty()
    }

    /// Reads the entry of `pipe`. Without one, nothing is handled.
    pub fn of(pipe: &str, entries: &BTreeMap<String, Value>) -> Result<Self, Unreadable> {
        let key = format!("{HANDLED}{pipe}");
        let stored = entries.get(&key).map(|stored| decode(&key, stored));
        stored.transpose().map(Option::unwrap_or_default)
    }

    /// The entries that store the marks of `pipe`.
    pub fn entries(&self, pipe: &str) -> BTreeMap<String, Value> {
        BTreeMap::from([
            (format!("{HANDLED}{pipe}"), json!(self)),
            (format!("{HANDLED_BEFORE}{pipe}"), json!(self.before)),
        ])
    }

    /// The marks that apply to discarded records.
    #[must_use]
    pub fn of_discards(&self) -> Self {
        let mut marks = self.clone();
        marks.ids.retain(|id| is_discard_id(id));
        marks.skipped.clear();
        marks
    }

    /// The marks that apply to the dead letters in `onFailure`.
    #[must_use]
    pub fn without_discards(&self) -> Self {
        let mut marks = self.clone();
        marks.ids.retain(|id| !is_discard_id(id));
        marks
    }

    pub fn contains(&self, id: &str) -> bool {
        (time_of(id) < self.before && !self.skipped.contains(id)) || self.ids.contains(id)
    }

    pub fn add(&mut self, ids: &BTreeSet<String>) {
        let later = ids.iter().filter(|id| time_of(id) >= self.before);
        self.ids.extend(later.cloned());
        self.skipped.retain(|id| !ids.contains(id));
    }

    /// Marks all dead letters before `time`, because their stream no longer has them.
    pub fn expire_before(&mut self, time: i64) {
        self.add_before(time);
        self.skipped.retain(|id| time_of(id) >= time);
    }

    /// Marks all dead letters before `time`, except the skipped ones.
    pub fn add_before(&mut self, time: i64) {
        self.before = self.before.max(time);
        self.ids.retain(|id| time_of(id) >= time);
    }
}

/// How many dead letters a pipe has written, by time. An entry also counts those since the time of the entry before it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LetterCounts(BTreeMap<i64, u64>);

impl LetterCounts {
    /// Counts dead letters of which the last has this time.
    pub fn add(&mut self, time: i64, letters: u64) {
        *self.0.entry(time).or_default() += letters;
        if self.0.len() <= TIMES_MAX {
            return;
        }
        // The closest times are merged, because a user least likely acts between them.
        let pairs = self.0.keys().copied().zip(self.0.keys().copied().skip(1));
        if let Some((earlier, later)) = pairs.min_by_key(|(first, next)| first.abs_diff(*next)) {
            let merged = self.0.remove(&earlier).unwrap_or(0);
            *self.0.entry(later).or_default() += merged;
        }
    }

    pub fn forget_before(&mut self, time: i64) {
        self.0 = self.0.split_off(&time);
    }

    /// The number of dead letters that are not `handled`. Those before `counted_since` were never added, so they are not subtracted.
    pub fn without(&self, handled: &Handled, counted_since: i64) -> u64 {
        let written: u64 = self.0.range(handled.before..).map(|(_, count)| count).sum();
        let counted = handled.ids.iter().filter(|id| time_of(id) >= counted_since);
        written.saturating_sub(counted.count() as u64) + handled.skipped.len() as u64
    }

    /// The time of the oldest dead letter that [`Self::without`] counts. It is later than the true one if its entry was merged.
    pub fn oldest_without(&self, handled: &Handled, counted_since: i64) -> Option<i64> {
        if let Some(skipped) = handled.skipped.first() {
            return Some(time_of(skipped));
        }
        // IDs sort by their time.
        let marks: Vec<_> = handled
            .ids
            .iter()
            .map(|id| time_of(id))
            .filter(|time| *time >= counted_since)
            .collect();
        let mut written = 0;
        self.0.range(handled.before..).find_map(|(time, count)| {
            written += count;
            (written > marks.partition_point(|mark| mark <= time) as u64).then_some(*time)
        })
    }
}

/// Builds [`LetterCounts`] from the dead letters that a destination has.
#[derive(Debug)]
pub struct Recount<'a> {
    handled: &'a Handled,
    /// The newest IDs. A client that repeats a put can store a dead letter twice, and one mark covers both.
    seen: BTreeSet<String>,
    counts: LetterCounts,
}

impl<'a> Recount<'a> {
    pub fn new(handled: &'a Handled) -> Self {
        let mut counts = LetterCounts::default();
        // These are subtracted again, also if the destination no longer has them.
        for id in &handled.ids {
            counts.add(time_of(id), 1);
        }
        Self {
            handled,
            seen: BTreeSet::new(),
            counts,
        }
    }

    pub fn add(&mut self, id: String) {
        let time = time_of(&id);
        if time >= self.handled.before && !self.handled.contains(&id) && self.seen.insert(id) {
            self.counts.add(time, 1);
        }
        if self.seen.len() > SEEN_MAX {
            self.seen.pop_first();
        }
    }

    pub fn finish(self) -> LetterCounts {
        self.counts
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn id_at(time: i64) -> String {
        with_checksum("p", &format!("{time:011x}{:08x}", 7))
    }

    #[test]
    fn an_id_belongs_to_one_pipe_and_a_typo_is_noticed() {
        let id = id_at(1_766_000_000_123);
        assert_eq!(time_of(&id), 1_766_000_000_123);
        assert!(is_id_of("p", &id) && !is_id_of("q", &id));
        for wrong in [&id.replacen('1', "2", 1), &id[1..], "", "ééééééééééééé"] {
            assert!(!is_id_of("p", wrong), "{wrong}");
        }
    }

    #[test]
    fn the_records_of_a_long_range_have_different_ids() {
        let names = (0..200_000_u128).map(|it| (it * 0x0123_4567_89ab_cdef_0123).to_string());
        let ids: BTreeSet<_> = names.map(|name| discard_id("p", 5, &name)).collect();
        assert_eq!(ids.len(), 200_000);
        let id = ids.first().expect("an ID");
        assert!(is_id_of("p", id) && is_discard_id(id) && time_of(id) == 5);
    }

    #[test]
    fn a_time_replaces_the_marks_before_it() {
        let mut handled = Handled::default();
        handled.add(&[id_at(5), id_at(10)].into());
        handled.add_before(10);
        handled.add(&[id_at(6)].into());
        assert_eq!(handled.ids, [id_at(10)].into());
        let marked = [9, 10, 11].map(|time| handled.contains(&id_at(time)));
        assert_eq!(marked, [true, true, false]);
    }

    #[test]
    fn the_count_is_bounded_and_keeps_those_that_fail_again() {
        let mut counts = LetterCounts::default();
        for time in (0..1_000).chain(4_000..4_500) {
            counts.add(time, 1);
        }
        assert_eq!(counts.0.len(), TIMES_MAX);
        let mut handled = Handled::default();
        assert_eq!(counts.without(&handled, 0), 1_500);
        handled.add_before(2_000);
        handled.add(&[id_at(4_000)].into());
        assert_eq!(counts.without(&handled, 0), 499);
    }

    #[test]
    fn a_recount_has_each_waiting_dead_letter_once() {
        let mut handled = Handled::of_new_pipe(10);
        handled.skipped.insert(id_at(2));
        handled.add(&[id_at(11), id_at(12)].into());
        let mut recount = Recount::new(&handled);
        for time in [1, 2, 11, 13, 14, 13] {
            recount.add(id_at(time));
        }
        let counts = recount.finish();
        assert_eq!(counts.without(&handled, 0), 3);
        handled.add(&[id_at(2), id_at(13)].into());
        assert_eq!(counts.without(&handled, 0), 1);
    }

    #[test]
    fn a_handled_dead_letter_that_was_never_counted_is_not_subtracted() {
        let mut counts = LetterCounts::default();
        counts.add(20, 3);
        let mut handled = Handled::default();
        handled.add(&[id_at(1), id_at(9), id_at(10)].into());
        assert_eq!(counts.without(&handled, 10), 2);
    }

    #[test]
    fn the_oldest_dead_letter_is_neither_marked_nor_expired() {
        let counts = LetterCounts([(100, 1), (200, 2)].into());
        let mut handled = Handled {
            before: 60,
            skipped: [id_at(50)].into(),
            ..Handled::default()
        };
        assert_eq!(counts.oldest_without(&handled, 0), Some(50));
        handled.expire_before(70);
        for (oldest, marked) in [(100, 100), (200, 150), (200, 200)] {
            assert_eq!(counts.oldest_without(&handled, 0), Some(oldest));
            handled.add(&[id_at(marked)].into());
        }
        assert_eq!(counts.oldest_without(&handled, 0), None);
    }
}
