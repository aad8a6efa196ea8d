//! Puts the records of dead letters into the order of their shards, with bounded memory. Pure.
//!
//! Dead letters are in the order of their failures, and a crash can write one twice. A checkpoint means something only in
//! the order of sequence numbers. So a replay reads all dead letters for each window, and keeps the lowest records.

use std::collections::BTreeMap;

use anabranch_wire::Text;

use super::budget::memory;
use super::intake::Decoded;
use crate::batch::Checkpoint;

/// A shard, and the checkpoint after one of its records.
type Key = (Text, Checkpoint);

/// Where the replay of a shard is.
#[derive(Clone, Debug, Default)]
pub(super) struct Bounds {
    /// The records up to here are in earlier windows.
    pub(super) after: Option<Checkpoint>,
    /// The last record in the batch of the last worker. That batch has to be in one window.
    pub(super) planned: Option<Checkpoint>,
}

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
            let after = Checkpoint::after(decoded.record.sequence_number.clone());
            let key = (decoded.record.shard.clone(), after);
            by_record.entry(key).or_default().push(decoded);
        }
        for (key, mut records) in by_record {
            let bounds = self.bounds.get(&key.0).cloned().unwrap_or_default();
            let is_planned = bounds.planned.is_some_and(|end| key.1 <= end);
            let is_later = !is_planned && self.end.as_ref().is_some_and(|end| key >= *end);
            if is_later || bounds.after.is_some_and(|after| key.1 <= after) {
                continue;
            }
            let kept = if is_planned {
                self.planned.entry(key).or_default()
            } else {
                self.others.entry(key).or_default()
            };
            records.retain(|new| !kept.iter().any(|old| is_same(old, new)));
            self.bytes += if is_planned { 0 } else { bytes(&records) };
            kept.append(&mut records);
            while self.bytes > self.bytes_max
                && self.others.len() > 1
                && let Some((key, records)) = self.others.pop_last()
            {
                self.bytes -= bytes(&records);
                self.end = Some(key);
            }
        }
    }

    pub(super) fn is_last(&self) -> bool {
        self.end.is_none()
    }

    /// The user records of each record, by shard. `transforms`: a function will split them into new pieces.
    pub(super) fn into_shards(mut self, transforms: bool) -> BTreeMap<Text, Vec<Vec<Decoded>>> {
        self.others.append(&mut self.planned);
        let mut shards = BTreeMap::<Text, Vec<Vec<Decoded>>>::new();
        for ((shard, _), mut records) in self.others {
            records.sort_by_key(|it| (it.record.part, it.record.piece));
            separate(&mut records, transforms);
            shards.entry(shard).or_default().push(records);
        }
        shards
    }
}

/// Gives each user record a checkpoint of its own. Dead letters of release 743f1a3 do not number them.
fn separate(records: &mut [Decoded], transforms: bool) {
    let mut before = None;
    for Decoded { record, .. } in records {
        let piece = if transforms { 0 } else { record.piece };
        if let Some((part, _)) = before.filter(|before| (record.part, piece) <= *before) {
            record.part = u32::saturating_add(part, 1);
        }
        before = Some((record.part, piece));
    }
}

fn is_same(a: &Decoded, b: &Decoded) -> bool {
    let (a, b) = (&a.record, &b.record);
    (a.part, a.piece) == (b.part, b.piece) && a.data == b.data && a.partition_key == b.partition_key
}

fn bytes(records: &[Decoded]) -> usize {
    records.iter().map(|it| memory(&it.record)).sum()
}

#[cfg(test)]
mod tests {
    use anabranch_wire::Blob;

    use super::*;
    use crate::batch::UserRecord;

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
            let is_last = window.is_last();
            for (shard, records) in window.into_shards(false) {
                for Decoded { record, .. } in records.into_iter().flatten() {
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
        };
        let resumed = windows(&letters, [("b".into(), bounds)].into());
        assert_eq!(resumed, "a5 a7 b3 b10");
    }

    #[test]
    fn members_without_numbers_are_all_kept() {
        let letter: &[_] = &[("a", 1, "x"), ("a", 1, "x"), ("a", 1, "y")];
        assert_eq!(windows(&[letter, letter], BTreeMap::new()), "a1 a1.1 a1.2");
    }
}
