//! Detects hot keys: keys with a large part of a shard's load.

use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::{HashKey, ShardId, Timestamp};

use crate::plan::HotKey;

/// A key above this fraction of a shard's limit gets its own shard.
const ISOLATED_FROM: f64 = 0.5;
/// A key above this fraction of a shard's limit leaves no capacity for other keys.
const NO_CAPACITY_FROM: f64 = 0.75;
/// A key above this fraction of a shard's limit is reported as a hot key.
const HOT_FROM: f64 = 0.95;
/// With fewer samples, a sketch cannot tell one key from many.
pub(crate) const SAMPLES_MIN: f64 = 2.5;
/// A key with more samples than this has been sampled at least twice.
const REPEATED_FROM: f64 = 1.5;

/// Whether the sketch shows where the load is: it has many samples, or few with the same keys again and again. Large
/// records and large batches give few samples.
pub(crate) fn is_informative(sketch: &LoadSketch, now: Timestamp) -> bool {
    let samples = sketch.samples(now);
    let share_of_repeated_keys = || {
        sketch
            .heavy_keys()
            .into_iter()
            .map(|heavy| heavy.share_low)
            .filter(|share| share * samples > REPEATED_FROM)
            .sum::<f64>()
    };
    sketch.is_informed(now) || samples >= SAMPLES_MIN && share_of_repeated_keys() >= 0.5
}

/// The keys that should get their own shard. `load` is the shard's load, as a fraction of its limit.
pub(crate) fn hot_keys(sketch: &LoadSketch, load: f64, now: Timestamp) -> Vec<HashKey> {
    sketch
        .heavy_keys()
        .into_iter()
        .take_while(|heavy| heavy.share_low * load >= ISOLATED_FROM)
        // Under a high load, a single sample stands for more than half a shard.
        .take_while(|heavy| heavy.share_low * sketch.samples(now) > REPEATED_FROM)
        .map(|heavy| heavy.key)
        .collect()
}

/// Whether the key leaves no capacity for other keys in its shard.
pub(crate) fn leaves_no_capacity(sketch: &LoadSketch, key: HashKey, load: f64) -> bool {
    sketch
        .heavy_keys()
        .into_iter()
        .find(|heavy| heavy.key == key)
        .is_some_and(|heavy| heavy.share_low * load >= NO_CAPACITY_FROM)
}

/// The heaviest key of a shard, if it uses up the shard's limit.
pub(crate) fn saturating_key(shard: ShardId, sketch: &LoadSketch, load: f64) -> Option<HotKey> {
    let heaviest = *sketch.heavy_keys().first()?;
    (heaviest.share_low * load >= HOT_FROM).then_some(HotKey {
        shard,
        key: Some(heaviest.key),
        load: heaviest.share_low * load,
        share: heaviest.share_low,
    })
}

/// Reports an overloaded shard that cannot be split.
pub(crate) fn unsplittable_shard(shard: ShardId, sketch: Option<&LoadSketch>, load: f64) -> HotKey {
    let heaviest = sketch.and_then(|sketch| sketch.heavy_keys().first().copied());
    HotKey {
        shard,
        key: heaviest.map(|heavy| heavy.key),
        load,
        share: heaviest.map_or(1.0, |heavy| heavy.share_low),
    }
}
