//! Puts the records of dead letters into the order of their shards, with bounded memory. Pure.
//!
//! Dead letters are in the order of their failures, and a crash can write one twice. A checkpoint means something only in
//! the order of sequence numbers. So a replay reads all dead letters for each window, and keeps the lowest records.
//! A shard has a higher ID than its ancestors, so those come first.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use anabranch_pipes_records::{Checkpoint, UserRecord};
use anabranch_wire::Text;

use crate::memory::budget::memory;
use crate::model::intake::Decoded;
use crate::replay::discards::RecordPlace;

/// A record: its shard, and the checkpoint after it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    shard: Text,
    after: Checkpoint,
}

impl Key {
    fn of(record: &UserRecord) -> Self {
        Self {
            shard: record.shard.clone(),
            after: Checkpoint::after(record.sequence_number.clone()),
        }
    }
}

/// The user records of each record, by shard and by the checkpoint after the record.
pub(super) type Shards = BTreeMap<Text, BTreeMap<Checkpoint, Vec<Decoded>>>;

/// Where the replay of a shard is.
#[derive(Clone, Debug, Default)]
pub(super) struct Bounds {
    /// The records up to here are in earlier windows.
    pub(super) after: Option<Checkpoint>,
    /// The last record in the batch of the last worker. That batch has to be in one window.
    pub(super) planned: Option<Checkpoint>,
    /// Whether all records of the shard are finished. A dead letter that appears now had no confirmation, and was written again.
    pub(super) is_ended: bool,
}

/// The lowest records that are not replayed yet, as far as they fit into memory.
#[derive(Debug)]
pub(super) struct Window<'a> {
    bounds: &'a BTreeMap<Text, Bounds>,
    planned: BTreeMap<Key, Vec<Decoded>>,
    others: BTreeMap<Key, Vec<Decoded>>,
    /// The memory of `others`.
    bytes: usize,
    bytes_max: usize,
    /// The records from here on are left for a later window.
    end: Option<Key>,
}

impl<'a> Window<'a> {
    pub(super) fn new(bounds: &'a BTreeMap<Text, Bounds>, bytes_max: usize) -> Self {
        Self {
            bounds,
            planned: BTreeMap::new(),
            others: BTreeMap::new(),
            bytes: 0,
            bytes_max,
            end: None,
        }
    }

    /// Adds the user records of one dead letter, except those that another one had.
    pub(super) fn add(&mut self, letter: Vec<Decoded>) {
        let mut by_record = BTreeMap::<Key, Vec<Decoded>>::new();
        for decoded in letter {
            let key = Key::of(&decoded.record);
            by_record.entry(key).or_default().push(decoded);
        }

        for (key, mut records) in by_record {
            let bounds = self.bounds.get(&key.shard).cloned().unwrap_or_default();
            let is_planned = bounds.planned.is_some_and(|end| key.after <= end);
            let is_later = !is_planned && self.end.as_ref().is_some_and(|end| key >= *end);
            if is_later || bounds.is_ended || bounds.after.is_some_and(|after| key.after <= after) {
                continue;
            }

            let kept = if is_planned {
                self.planned.entry(key).or_default()
            } else {
                self.others.entry(key).or_default()
            };
            // `kept` is in the order of its parts, because a record can have 100,000 of them.
            records.retain(|new| {
                let start = kept.partition_point(|old| number(old) < number(new));
                let mut twins = kept[start..]
                    .iter_mut()
                    .take_while(|old| number(old) == number(new));
                let old = twins.find(|old| is_same(old, new));
                old.map(|old| add_wanted(&mut old.record, &new.record))
                    .is_none()
            });
            self.bytes += if is_planned { 0 } else { bytes(&records) };
            for new in records {
                kept.insert(kept.partition_point(|old| number(old) <= number(&new)), new);
            }

            while self.bytes > self.bytes_max
                && self.others.len() > 1
                && let Some((key, records)) = self.others.pop_last()
            {
                self.bytes -= bytes(&records);
                self.end = Some(key);
            }
        }
    }

    /// The first record that is left for a later window.
    pub(super) fn next_start(&self) -> Option<RecordPlace> {
        self.end.as_ref().map(|end| RecordPlace {
            shard: end.shard.clone(),
            sequence_number: end.after.sequence_number.clone(),
        })
    }

    /// Whether the window takes neither `record` nor any behind it.
    pub(super) fn ends_before(&self, record: &UserRecord) -> bool {
        let lacks_planned = |bounds: &Bounds| !bounds.is_ended && bounds.planned > bounds.after;
        self.end.as_ref().is_some_and(|end| Key::of(record) >= *end)
            && !self.bounds.values().any(lacks_planned)
    }

    /// Orders the records. If the pipe `transforms`, a function will split the untransformed records into new pieces.
    pub(super) fn into_shards(mut self, transforms: bool) -> Shards {
        self.others.append(&mut self.planned);
        let mut shards = Shards::new();
        for (Key { shard, after }, mut records) in self.others {
            separate(&mut records, transforms);
            shards.entry(shard).or_default().insert(after, records);
        }
        shards
    }
}

/// Removes the user records that `letter` has too, unless it has only some of their pieces.
pub(super) fn remove(shards: &mut Shards, letter: &[Decoded]) {
    for other in letter
        .iter()
        .filter(|it| it.record.wanted_pieces.is_empty())
    {
        let after = Checkpoint::after(other.record.sequence_number.clone());
        let shard = shards.get_mut(&other.record.shard);
        if let Some(records) = shard.and_then(|shard| shard.get_mut(&after)) {
            records.retain(|decoded| !is_same(decoded, other));
        }
    }
}

/// Divides the shards into groups that are sent one after the other. The shards of a group share no partition key. That needs no
/// list of shards, which lacks the expired ones.
///
/// The keys of `carried` shards are not all known. The shards up to `planned` were in one group for the last worker, and stay so.
pub(super) fn waves(
    shards: &Shards,
    carried: &BTreeSet<Text>,
    planned: Option<&Text>,
) -> Vec<BTreeSet<Text>> {
    let mut waves = Vec::new();
    let mut wave = BTreeSet::new();
    let mut keys = HashSet::new();
    let mut has_unknown_keys = false;
    for (shard, records) in shards {
        let own = records
            .values()
            .flatten()
            .map(|decoded| decoded.record.partition_key.as_deref());
        let waits = has_unknown_keys || own.clone().any(|key| keys.contains(&key));
        if waits && planned.is_none_or(|last| shard > last) {
            waves.push(std::mem::take(&mut wave));
            keys = HashSet::new();
            has_unknown_keys = false;
        }
        wave.insert(shard.clone());
        keys.extend(own);
        has_unknown_keys |= carried.contains(shard);
    }
    waves.push(wave);
    waves
}

/// Gives each user record a checkpoint of its own. A dead letter without the member `anabranch` does not number them.
fn separate(records: &mut [Decoded], transforms: bool) {
    let mut before = None;
    for Decoded { record, .. } in records {
        let (first, last) = if transforms && !record.is_transformed {
            (0, u32::MAX)
        } else {
            (record.piece, record.piece)
        };
        if let Some((part, _)) = before.filter(|before| (record.part, first) <= *before) {
            record.part = u32::saturating_add(part, 1);
        }
        before = Some((record.part, last));
    }
}

/// Lets `record` stand for the pieces of `same` too.
fn add_wanted(record: &mut UserRecord, same: &UserRecord) {
    if same.wanted_pieces.is_empty() {
        record.wanted_pieces.clear();
    } else if !record.wanted_pieces.is_empty() {
        record.wanted_pieces.extend_from_slice(&same.wanted_pieces);
    }
}

fn number(decoded: &Decoded) -> (u32, u32) {
    (decoded.record.part, decoded.record.piece)
}

fn is_same(a: &Decoded, b: &Decoded) -> bool {
    let a = &a.record;
    let b = &b.record;
    (a.part, a.piece, a.is_transformed) == (b.part, b.piece, b.is_transformed)
        && a.data == b.data
        && a.partition_key == b.partition_key
}

fn bytes(records: &[Decoded]) -> usize {
    records.iter().map(|decoded| memory(&decoded.record)).sum()
}

#[cfg(test)]
mod tests {
    use anabranch_wire::Blob;

    use super::*;

    fn record(shard: &str, number: u32, data: &str) -> Decoded {
        let record = UserRecord {
            shard: Text::from(shard),
            sequence_number: Text::from(number.to_string()),
            data: Blob::from(data.as_bytes().to_vec()),
            ..UserRecord::default()
        };
        record.into()
    }

    /// The IDs in each window, which has room for two records.
    fn windows(letters: &[&[(&str, u32, &str)]], mut bounds: BTreeMap<Text, Bounds>) -> String {
        let mut found = Vec::new();
        loop {
            let mut window = Window::new(&bounds, 2 * bytes(&[record("a", 1, "x")]));
            for letter in letters {
                window.add(letter.iter().map(|it| record(it.0, it.1, it.2)).collect());
            }
            let is_last = window.next_start().is_none();
            for (shard, records) in window.into_shards(false) {
                for Decoded { record, .. } in records.into_values().flatten() {
                    found.push(format!("{shard}{}", record.id()));
                    let after = Checkpoint::after(record.sequence_number);
                    bounds.entry(shard.clone()).or_default().after = Some(after);
                }
            }
            if is_last {
                return found.join(" ");
            }
            found.push("|".to_owned());
        }
    }

    #[test]
    fn each_record_comes_once_and_in_order() {
        let letters: [&[_]; 4] = [
            &[("b", 2, "x"), ("b", 10, "x")],
            &[("a", 7, "x")],
            &[("b", 2, "x"), ("b", 3, "x")],
            &[("a", 5, "x")],
        ];
        assert_eq!(windows(&letters, BTreeMap::new()), "a5 a7 | b2 b3 | b10");
        let bounds = Bounds {
            after: Some(Checkpoint::after("2".into())),
            planned: Some(Checkpoint::after("10".into())),
            is_ended: false,
        };
        let resumed = windows(&letters, [("b".into(), bounds)].into());
        assert_eq!(resumed, "a5 a7 b3 b10");
    }

    #[test]
    fn a_shard_waits_for_earlier_ones_with_one_of_its_keys() {
        let bounds = BTreeMap::new();
        let mut window = Window::new(&bounds, usize::MAX);
        for (shard, key) in [("a", "1"), ("b", "2"), ("c", "1"), ("d", "2"), ("e", "3")] {
            let mut decoded = record(shard, 1, "x");
            decoded.record.partition_key = Some(key.into());
            window.add(vec![decoded]);
        }
        let shards = window.into_shards(false);
        let names = |carried: &[&str], planned: Option<&str>| {
            let carried = carried.iter().map(|it| Text::from(*it)).collect();
            let waves = waves(&shards, &carried, planned.map(Text::from).as_ref());
            let names = waves.iter().map(|it| it.iter().map(Text::as_str).collect());
            names.collect::<Vec<String>>().join(" ")
        };
        assert_eq!(names(&[], None), "ab cde");
        assert_eq!(names(&["a"], None), "a bc de");
        assert_eq!(names(&[], Some("c")), "abc de");
    }

    #[test]
    fn members_without_numbers_are_all_kept() {
        let letter: &[_] = &[("a", 1, "x"), ("a", 1, "x"), ("a", 1, "y")];
        assert_eq!(windows(&[letter, letter], BTreeMap::new()), "a1 a1.1 a1.2");
    }
}
