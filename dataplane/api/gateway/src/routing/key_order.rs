//! Finds the records of a put that must wait for an earlier record of their partition key.
//!
//! A shard preserves the order of a partition key's records within one append. Only explicit hash keys can send one partition key
//! to several shards, so puts without them do not need this module.

use std::collections::HashMap;

use anabranch_domain::catalog::{RecordDistribution, Stream};
use anabranch_wire::Aggregate;

use super::KeyedRecord;

/// Each change of shard costs one more commit in a row. A key with more of them in one put only fills the required
/// member while explicit hash keys spread the load. Its order is kept within each shard.
const SHARD_CHANGES_MAX: usize = 16;

/// For each record, the index of the previous one with its key. Empty if no record has to wait.
pub(super) fn predecessors(stream: &Stream, records: &[KeyedRecord]) -> Vec<Option<usize>> {
    let has_hash_key = |it: &KeyedRecord| it.record.explicit_hash_key.is_some();
    if stream.record_distribution == RecordDistribution::Auto || !records.iter().any(has_hash_key) {
        return Vec::new();
    }
    let mut by_key: HashMap<&str, Vec<usize>> = HashMap::new();
    for (place, KeyedRecord { record, .. }) in records.iter().enumerate() {
        // The KPL gives all aggregated records the same partition key.
        if let Some(key) = record.partition_key.as_deref()
            && !Aggregate::has_magic(&record.data)
        {
            by_key.entry(key).or_default().push(place);
        }
    }
    let shard_of = |place: usize| stream.open_shards.shard_of(records[place].hash_key);
    let mut predecessors = vec![None; records.len()];
    for places in by_key.values() {
        let pairs = places.windows(2);
        let changes = pairs.filter(|pair| shard_of(pair[0]) != shard_of(pair[1]));
        if changes.count() <= SHARD_CHANGES_MAX {
            for pair in places.windows(2) {
                predecessors[pair[1]] = Some(pair[0]);
            }
        }
    }
    predecessors
}
