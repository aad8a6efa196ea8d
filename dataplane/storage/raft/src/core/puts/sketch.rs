//! The load sketch of one shard.
//!
//! It counts the *offered* load, before throttling, and samples it: at most 8 records of one append, each weighted for
//! its neighbours. Hashing the keys is the most expensive step, and a shard gets many appends.

use anabranch_domain::copy_mark;
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::quota::ShardLimits;
use anabranch_domain::{HashKey, HashKeyRange, RecordView, Timestamp};
use anabranch_store::entry::PackedRecords;

/// Sampled records per append.
const SAMPLES_MAX: usize = 8;

#[derive(Debug)]
pub(crate) struct SampledSketch {
    sketch: LoadSketch,
    /// Minimum weight of a record. A shard with small records reaches its records limit before its bytes limit, so
    /// their number is its load.
    bytes_min: u64,
    /// Start of the next sample. It rotates, so that every index of an append is sampled at some time.
    sample_offset: usize,
    /// The number of sampled records without a key.
    keyless: u128,
}

impl SampledSketch {
    pub(crate) fn new(range: HashKeyRange, limits: &ShardLimits, now: Timestamp) -> Self {
        let bytes_min = match (limits.write_bytes_per_sec, limits.write_records_per_sec) {
            (Some(bytes), Some(records)) => bytes / records.max(1),
            // Only a records limit: every record counts the same.
            (None, Some(_)) => u64::MAX,
            _ => 0,
        };
        Self {
            sketch: LoadSketch::new(range, now),
            bytes_min,
            sample_offset: 0,
            keyless: 0,
        }
    }

    pub(crate) fn sketch(&self) -> &LoadSketch {
        &self.sketch
    }

    /// Adds the records of one append.
    pub(crate) fn offer(&mut self, records: &PackedRecords, now: Timestamp) {
        let stride = (records.count() as usize).div_ceil(SAMPLES_MAX).max(1);
        let first = self.sample_offset % stride;
        self.sample_offset = self.sample_offset.wrapping_add(1);
        for record in records.views().skip(first).step_by(stride) {
            let key = hash_key(record).unwrap_or_else(|| self.spread_key());
            let bytes = (record.counted_len() as u64).max(self.bytes_min);
            #[allow(clippy::cast_precision_loss, reason = "a weight")]
            let weight = bytes as f64 * stride as f64;
            self.sketch.add(key, weight, now);
        }
    }

    /// A key for a record without one. Any child can take such records, so their load is even over the range.
    fn spread_key(&mut self) -> HashKey {
        self.keyless += 1;
        let range = self.sketch.range();
        // With its bits reversed, a counter halves the gaps between its values again and again.
        let offset = (range.span() >> 16) * (self.keyless.reverse_bits() >> 112);
        HashKey::new(range.start().value() + offset)
    }
}

/// `None` for a record without a key, which the service assigns to any shard with capacity.
fn hash_key(record: RecordView<'_>) -> Option<HashKey> {
    let of_partition_key = |key: &str| HashKey::of_partition_key(key);
    let partition_key = record.partition_key;
    copy_mark::explicit_hash_key(record.explicit_hash_key, partition_key)
        .or_else(|| partition_key.map(of_partition_key))
}

#[cfg(test)]
mod tests {
    use anabranch_domain::Record;
    use bytes::Bytes;

    use super::*;

    const NOW: Timestamp = Timestamp::from_secs(1_700_000_000);

    fn record(key: &str, bytes: usize) -> Record {
        Record {
            partition_key: Some(key.into()),
            explicit_hash_key: None,
            data: Bytes::from(vec![0; bytes]),
        }
    }

    fn packed(records: &[Record]) -> PackedRecords {
        PackedRecords::of(records.iter().map(Into::into)).expect("they fit")
    }

    #[test]
    fn samples_preserve_the_total_weight_and_the_distribution() {
        let mut sampled = SampledSketch::new(HashKeyRange::ALL, &ShardLimits::aws(), NOW);
        let records: Vec<_> = (0..500).map(|it| record(&it.to_string(), 4_096)).collect();
        for _ in 0..64 {
            sampled.offer(&packed(&records), NOW);
        }
        let sketch = sampled.sketch();
        let weight = sketch.weight(NOW) / (64.0 * 500.0 * 4_098.0);
        assert!((weight - 1.0).abs() < 0.02, "{weight}");
        let middle = sketch.rank(HashKey::new(u128::MAX / 2)).estimate;
        assert!((middle - 0.5).abs() < 0.07, "{middle}");
    }

    #[test]
    fn records_without_a_key_are_spread_evenly_and_make_no_other_key_hot() {
        let mut sampled = SampledSketch::new(HashKeyRange::ALL, &ShardLimits::aws(), NOW);
        let mut records = vec![record("heartbeat", 1); 8];
        for keyless in &mut records[1..] {
            keyless.partition_key = None;
        }
        for _ in 0..64 {
            sampled.offer(&packed(&records), NOW);
        }
        let sketch = sampled.sketch();
        assert!(sketch.heavy_keys()[0].share_high < 0.2);
        assert_eq!(sketch.cuts(4).len(), 3);
    }

    #[test]
    fn small_records_have_a_minimum_weight() {
        let mut sampled = SampledSketch::new(HashKeyRange::ALL, &ShardLimits::aws(), NOW);
        sampled.offer(&packed(&[record("a", 1)]), NOW);
        let weight = sampled.sketch().weight(NOW);
        assert!((weight - 1_048.0).abs() < 1.0, "{weight}");
    }
}
