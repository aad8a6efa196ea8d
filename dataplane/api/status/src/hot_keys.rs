//! Names the hottest partition keys of a shard. The load sketch has only their hashes, so the names come from recent
//! records: a key with 3 % of the load is among the last 2,000 with near certainty.

use std::collections::HashMap;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::copy_mark;
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::{HashKey, ShardId};
use anabranch_shard_api::{Freshness, ReadFrom, ReadLimits, ReadMode, Reader, ReplicaSelector};
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::shapes::{HotKey, HottestKeys, ShardStatus};
use crate::{Sources, open_shards};

const KEYS_MAX: usize = 10;
/// A smaller share says nothing about a key.
const SHARE_MIN: f64 = 0.01;
/// The hottest key of a stream is searched in this many of its busiest shards.
const BUSIEST_SHARDS: usize = 8;
/// The least load of a key, as the share of the limit of a shard.
const NOTABLE_LOAD: f64 = 0.05;
const RECENT_RECORDS: u64 = 2_000;
const RECENT_BYTES: usize = 4 << 20;

/// Whether the caller sees partition keys. They are record content, so they need the permission to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyNames {
    Shown,
    Hidden,
}

/// A busy shard, which may have the hottest key of its stream.
struct Candidate<'a> {
    shard: &'a Shard,
    sketch: LoadSketch,
    /// The loads of the shard and of its hottest key, as shares of the write limit.
    shard_load: f64,
    key_load: f64,
}

/// The hottest keys of a shard, the hottest first.
pub(crate) async fn hot_keys(
    sources: Sources<'_>,
    stream: &Stream,
    shard: &Shard,
    sketch: &LoadSketch,
    key_names: KeyNames,
) -> Vec<HotKey> {
    if !sketch.is_informed(sources.now) {
        return Vec::new();
    }
    let heavy: Vec<_> = sketch
        .heavy_keys()
        .into_iter()
        .filter(|key| key.share_low >= SHARE_MIN)
        .take(KEYS_MAX)
        .collect();
    let names = if key_names == KeyNames::Shown && !heavy.is_empty() {
        recent_keys(sources, stream, shard).await
    } else {
        HashMap::new()
    };
    let keys = heavy.into_iter().map(|key| HotKey {
        partition_key: names.get(&key.key).cloned(),
        hash_key: key.key.to_string(),
        share: key.share_low,
    });
    keys.collect()
}

/// The keys of the shard that has the key with the most load. `loads` has the load of each open shard.
pub(crate) async fn hottest_keys(
    sources: Sources<'_>,
    stream: &Stream,
    loads: &[ShardStatus],
    key_names: KeyNames,
) -> Option<HottestKeys> {
    let mut busiest: Vec<_> = open_shards(stream).zip(loads).collect();
    busiest.sort_by(|(_, one), (_, other)| other.load.total_cmp(&one.load));
    busiest.truncate(BUSIEST_SHARDS);
    let candidates = busiest.into_iter().map(|(shard, status)| async move {
        let sketch = sources.shards.load_sketch(shard, sources.now).await?;
        let hottest = sketch
            .heavy_keys()
            .into_iter()
            .next()
            .filter(|_| sketch.is_informed(sources.now))?;
        Some(Candidate {
            key_load: hottest.share_low * status.load,
            shard_load: status.load,
            shard,
            sketch,
        })
    });
    let hottest = join_all(candidates)
        .await
        .into_iter()
        .flatten()
        .max_by(|one, other| one.key_load.total_cmp(&other.key_load))
        .filter(|candidate| candidate.key_load >= NOTABLE_LOAD)?;

    Some(HottestKeys {
        shard_id: hottest.shard.id.to_string(),
        shard_load: hottest.shard_load,
        keys: hot_keys(sources, stream, hottest.shard, &hottest.sketch, key_names).await,
    })
}

/// The share of the heaviest key in the load of an open shard. `None` if too few records are sampled.
pub(crate) async fn heaviest_share(
    sources: Sources<'_>,
    stream: &Stream,
    status: &ShardStatus,
) -> Option<f64> {
    let shard = stream
        .shards
        .get(&status.shard_id.parse::<ShardId>().ok()?)?;
    let sketch = sources
        .shards
        .load_sketch(shard, sources.now)
        .await
        .filter(|sketch| sketch.is_informed(sources.now))?;
    Some(sketch.heavy_keys().first().map_or(0.0, |key| key.share_low))
}

/// The partition keys of the newest records, by hash key. Empty if the shard does not respond.
async fn recent_keys(
    sources: Sources<'_>,
    stream: &Stream,
    shard: &Shard,
) -> HashMap<HashKey, String> {
    let mut keys = HashMap::new();
    let Ok(end) = sources.shards.high_watermark(stream, shard).await else {
        return keys;
    };
    let mut selector = ReplicaSelector::from_replicas(&shard.replicas, 0, 0, Instant::now());
    let from = ReadFrom::Ordinal(end.next_ordinal.saturating_sub(RECENT_RECORDS));
    let limits = ReadLimits::new(
        usize::try_from(RECENT_RECORDS).unwrap_or(usize::MAX),
        RECENT_BYTES,
    );
    let read = sources.shards.follow(
        &mut selector,
        stream,
        shard,
        from,
        limits,
        ReadMode {
            reader: Reader::Search,
            freshness: Freshness::Applied,
        },
    );
    let Ok(batch) = read.await else {
        return keys;
    };
    for record in batch.records().map_while(Result::ok) {
        let Some(partition_key) = record.partition_key else {
            continue;
        };
        let hash_key = copy_mark::explicit_hash_key(record.explicit_hash_key, Some(partition_key))
            .unwrap_or_else(|| HashKey::of_partition_key(partition_key));
        keys.entry(hash_key)
            .or_insert_with(|| partition_key.to_owned());
    }
    keys
}
