//! Chooses the explicit hash key of a copy, so that records that the source spreads by such keys are spread in the target. Pure.
//!
//! Another Anabranch tells the explicit hash key of a record, and the copy gets the same one. That keeps spread and order.
//!
//! AWS tells only the shard. A hash key from the range of that shard would change when the source reshards, and the later copies of
//! a partition key could overtake the earlier ones. So a partition key keeps its own hash, until it shows up in two shards whose
//! ranges do not overlap. That proves that its records have different hash keys, and that the source has no order for it as a whole.
//! Such a key is a *spread key*, and its copies get the middle hash key of their source shard.
//!
//! By then, the first of the two shards has copies at the hash of the partition key. So it stays there, and the shard whose range
//! has that hash takes its place.
//!
//! **Invariants:** all copies of a partition key with one hash key at the source have one hash key in the target. So have the copies
//! of a spread key that come from one shard.

use std::collections::HashMap;
use std::sync::Arc;

use anabranch_domain::HashKey;
use anabranch_wire::shapes::{Record, Shard};
use anabranch_wire::{Aggregate, Text};
use parking_lot::Mutex;

use super::resent::{HashKeys, hash_keys};
use crate::model::witnesses::SpreadKeys;

/// Each write of the positions has the spread keys. A stream with more of them is spread by their own hashes too.
const SPREAD_KEYS_MAX: usize = 100;
/// A partition key that is busy enough to need several shards comes again long before this many others.
const SIGHTINGS_MAX: usize = 4_096;

/// For the hashes of recent partition keys, the range of the source shard that last had a record with the key.
#[derive(Debug, Default)]
pub(crate) struct Sightings(Mutex<HashMap<HashKey, HashKeys>>);

impl Sightings {
    /// Returns the range of the sighting before this one.
    fn replace(&self, key: HashKey, range: HashKeys) -> Option<HashKeys> {
        let mut ranges = self.0.lock();
        if ranges.len() >= SIGHTINGS_MAX && !ranges.contains_key(&key) {
            ranges.clear();
        }
        ranges.insert(key, range)
    }
}

/// Places the copies of one source shard.
pub(crate) struct CopyPlacement {
    range: HashKeys,
    sightings: Arc<Sightings>,
}

impl CopyPlacement {
    pub(crate) fn of(shard: &Shard, sightings: &Arc<Sightings>) -> Option<Self> {
        Some(Self {
            range: hash_keys(shard)?,
            sightings: Arc::clone(sightings),
        })
    }

    /// `None` if the partition key places the copy. The members of an aggregate have their own hash keys.
    pub(crate) fn hash_key(&self, record: &Record, spread: &mut SpreadKeys) -> Option<Text> {
        if Aggregate::has_magic(&record.data.0) {
            return None;
        }
        if record.explicit_hash_key.is_some() {
            return record.explicit_hash_key.clone();
        }
        let chosen = match &record.partition_key {
            Some(key) => self.of_partition_key(HashKey::of_partition_key(key), spread)?,
            // A target that places records by their keys would reject it otherwise.
            None => middle(&self.range),
        };
        Some(Text::from(chosen.to_string()))
    }

    fn of_partition_key(&self, hash: HashKey, spread: &mut SpreadKeys) -> Option<HashKey> {
        if !spread.contains_key(&hash) && spread.len() < SPREAD_KEYS_MAX {
            let before = self.sightings.replace(hash, self.range.clone())?;
            if before.end() < self.range.start() || self.range.end() < before.start() {
                spread.insert(hash, middle(&before));
            }
        }
        let staying = *spread.get(&hash)?;
        let own = middle(&self.range);
        if own == staying {
            None
        } else if self.range.contains(&hash.value()) {
            Some(staying)
        } else {
            Some(own)
        }
    }
}

/// Servers round the boundaries of even shards differently, so the first hash key of a shard can belong to its neighbour in the target.
fn middle(range: &HashKeys) -> HashKey {
    HashKey::new(range.start().midpoint(*range.end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUARTER: u128 = 1 << 126;

    #[derive(Default)]
    struct Mirror {
        sightings: Arc<Sightings>,
        spread: SpreadKeys,
    }

    impl Mirror {
        /// The hash key of the copy of a record from the shard with the quarters `first` to `last`.
        fn place(&mut self, key: &str, first: u128, last: u128) -> u128 {
            let placement = CopyPlacement {
                range: first * QUARTER..=last * QUARTER + (QUARTER - 1),
                sightings: Arc::clone(&self.sightings),
            };
            let record = Record {
                partition_key: Some(key.into()),
                ..Record::default()
            };
            match placement.hash_key(&record, &mut self.spread) {
                Some(chosen) => chosen.parse().expect("a number"),
                None => HashKey::of_partition_key(key).value(),
            }
        }
    }

    #[test]
    fn a_key_with_one_hash_key_keeps_its_place_through_splits_and_merges() {
        let mut mirror = Mirror::default();
        for key in ["a", "b", "c", "d"] {
            for (first, last) in [(0, 1), (1, 1), (1, 2), (0, 3), (1, 1)] {
                let own = HashKey::of_partition_key(key).value();
                assert_eq!(mirror.place(key, first, last), own);
            }
        }
    }

    #[test]
    fn a_spread_key_gets_all_shards_and_no_source_shard_changes_its_place() {
        for first in 0..4 {
            let mut mirror = Mirror::default();
            let shards = [0, 1, 2, 3].map(|offset| (first + offset) % 4);
            let places = shards.map(|shard| mirror.place("key", shard, shard));
            let mut quarters = places.map(|place| place / QUARTER);
            quarters.sort_unstable();
            assert_eq!(quarters, [0, 1, 2, 3]);

            // A restart keeps only the spread keys.
            mirror.sightings = Arc::default();
            assert_eq!(
                shards.map(|shard| mirror.place("key", shard, shard)),
                places
            );
        }
    }

    #[test]
    fn the_keys_in_memory_are_bounded() {
        let mut mirror = Mirror::default();
        for number in 0..=SIGHTINGS_MAX {
            mirror.place(&number.to_string(), 0, 0);
        }
        assert!(mirror.sightings.0.lock().len() <= SIGHTINGS_MAX);
        for number in 0..=SIGHTINGS_MAX {
            mirror.place(&number.to_string(), 0, 0);
            mirror.place(&number.to_string(), 1, 1);
        }
        assert_eq!(mirror.spread.len(), SPREAD_KEYS_MAX);
    }
}
