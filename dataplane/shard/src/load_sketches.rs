//! Load sketches of the shards that this process serves.
//!
//! They count the *offered* load, before throttling, and sample it: at most 8 records of one append, each weighted for
//! its neighbours. Hashing the keys is the most expensive step, and a shard gets many appends.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::quota::ShardLimits;
use anabranch_domain::{HashKey, HashKeyRange, Record, ShardUid, Timestamp};

/// Sampled records per append.
const SAMPLES_MAX: usize = 8;

/// One sketch for each shard with writes since the process started.
#[derive(Debug)]
pub struct ShardSketches {
    /// Minimum weight of a record. A shard with small records reaches its records limit before its bytes limit, so
    /// their number is its load.
    bytes_min: u64,
    by_shard: Mutex<HashMap<ShardUid, Arc<Mutex<SampledSketch>>>>,
}

#[derive(Debug)]
struct SampledSketch {
    sketch: LoadSketch,
    /// Start of the next sample. It rotates, so that every index of an append is sampled at some time.
    sample_offset: usize,
    /// The number of sampled records without a key.
    keyless: u128,
}

impl SampledSketch {
    /// A key for a record without one. Any child can take such records, so their load is even over the range.
    fn spread_key(&mut self, range: HashKeyRange) -> HashKey {
        self.keyless += 1;
        // With its bits reversed, a counter halves the gaps between its values again and again.
        let offset = (range.span() >> 16) * (self.keyless.reverse_bits() >> 112);
        HashKey::new(range.start().value() + offset)
    }
}

impl ShardSketches {
    /// `limits` apply to all shards.
    pub fn new(limits: &ShardLimits) -> Self {
        let bytes_min = match (limits.write_bytes_per_sec, limits.write_records_per_sec) {
            (Some(bytes), Some(records)) => bytes / records.max(1),
            // Only a records limit: every record counts the same.
            (None, Some(_)) => u64::MAX,
            _ => 0,
        };
        Self {
            bytes_min,
            by_shard: Mutex::default(),
        }
    }

    /// Adds the records of one append.
    pub fn offer(&self, shard: ShardUid, range: HashKeyRange, records: &[Record], now: Timestamp) {
        let sampled = {
            let mut by_shard = lock(&self.by_shard);
            let sampled = by_shard.entry(shard).or_insert_with(|| {
                let sketch = LoadSketch::new(range, now);
                Arc::new(Mutex::new(SampledSketch {
                    sketch,
                    sample_offset: 0,
                    keyless: 0,
                }))
            });
            Arc::clone(sampled)
        };
        let mut sampled = lock(&sampled);
        let stride = records.len().div_ceil(SAMPLES_MAX).max(1);
        let first = sampled.sample_offset % stride;
        sampled.sample_offset = sampled.sample_offset.wrapping_add(1);
        for record in records.iter().skip(first).step_by(stride) {
            let key = hash_key(record).unwrap_or_else(|| sampled.spread_key(range));
            let bytes = (record.counted_len() as u64).max(self.bytes_min);
            #[allow(clippy::cast_precision_loss, reason = "a weight")]
            let weight = bytes as f64 * stride as f64;
            sampled.sketch.add(key, weight, now);
        }
    }

    /// Returns `None` if the shard had no writes.
    pub fn of(&self, shard: ShardUid) -> Option<LoadSketch> {
        let sampled = lock(&self.by_shard).get(&shard).map(Arc::clone);
        sampled.map(|sampled| lock(&sampled).sketch.clone())
    }

    pub fn uids(&self) -> Vec<ShardUid> {
        lock(&self.by_shard).keys().copied().collect()
    }

    /// Removes the sketches of deleted shards.
    pub fn remove_deleted(&self, deleted: &HashSet<ShardUid>) {
        lock(&self.by_shard).retain(|shard, _| !deleted.contains(shard));
    }
}

/// `None` for a record without a key, which the service assigns to any shard with capacity.
fn hash_key(record: &Record) -> Option<HashKey> {
    let of_partition_key = |key: &str| HashKey::of_partition_key(key);
    record
        .explicit_hash_key
        .or_else(|| record.partition_key.as_deref().map(of_partition_key))
}

/// A poisoned lock is safe to use: a partly updated sketch is still a valid estimate.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use bytestring::ByteString;

    use super::*;

    const NOW: Timestamp = Timestamp::from_secs(1_700_000_000);

    fn record(key: &str, bytes: usize) -> Record {
        Record {
            partition_key: Some(ByteString::from(key.to_owned())),
            explicit_hash_key: None,
            data: Bytes::from(vec![0; bytes]),
        }
    }

    #[test]
    fn samples_preserve_the_total_weight_and_the_distribution() {
        let sketches = ShardSketches::new(&ShardLimits::aws());
        let shard = ShardUid::from_bits(1);
        let records: Vec<_> = (0..500).map(|it| record(&it.to_string(), 4_096)).collect();
        for _ in 0..64 {
            sketches.offer(shard, HashKeyRange::ALL, &records, NOW);
        }
        let sketch = sketches.of(shard).expect("the shard had writes");
        let weight = sketch.weight(NOW) / (64.0 * 500.0 * 4_098.0);
        assert!((weight - 1.0).abs() < 0.02, "{weight}");
        let middle = sketch.rank(HashKey::new(u128::MAX / 2)).estimate;
        assert!((middle - 0.5).abs() < 0.07, "{middle}");
        sketches.remove_deleted(&HashSet::from([shard]));
        assert!(sketches.of(shard).is_none() && sketches.uids().is_empty());
    }

    #[test]
    fn records_without_a_key_are_spread_evenly_and_make_no_other_key_hot() {
        let sketches = ShardSketches::new(&ShardLimits::aws());
        let shard = ShardUid::from_bits(1);
        let mut records = vec![record("heartbeat", 1); 8];
        for keyless in &mut records[1..] {
            keyless.partition_key = None;
        }
        for _ in 0..64 {
            sketches.offer(shard, HashKeyRange::ALL, &records, NOW);
        }
        let sketch = sketches.of(shard).expect("the shard had writes");
        assert!(sketch.heavy_keys()[0].share_high < 0.2);
        assert_eq!(sketch.cuts(4).len(), 3);
    }

    #[test]
    fn small_records_have_a_minimum_weight() {
        let sketches = ShardSketches::new(&ShardLimits::aws());
        let shard = ShardUid::from_bits(1);
        sketches.offer(shard, HashKeyRange::ALL, &[record("a", 1)], NOW);
        let weight = sketches.of(shard).expect("there").weight(NOW);
        assert!((weight - 1_048.0).abs() < 1.0, "{weight}");
    }
}
