//! One shard: its traffic against its limits, its hottest keys, and what a split or a merge would change.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::{HashKey, Resolution, Timestamp};

use crate::history::place;
use crate::hot_keys::{KeyNames, hot_keys};
use crate::pods::replicas;
use crate::shapes::{Merge, ShardDetails, ShardStatus, Split};
use crate::{Sources, open_shards, traffic};

const CURVE_STEP: Duration = Duration::from_secs(5);
const CURVE_STEPS: usize = 180;

/// Describes a shard.
pub async fn describe_shard(
    sources: Sources<'_>,
    stream: &Stream,
    shard: &Arc<Shard>,
    key_names: KeyNames,
) -> ShardDetails {
    let now = sources.now;
    let neighbours = neighbours(stream, shard);
    let mut shards = vec![Arc::clone(shard)];
    shards.extend(neighbours.iter().flatten().map(|it| Arc::clone(it)));
    let start = Resolution::FiveSeconds.start_of(now.minus(CURVE_STEP * 180));
    let histories = sources
        .shards
        .load_history(&shards, Resolution::FiveSeconds, start)
        .await;
    let limits = sources.limits(stream);
    let counts = |shard: &Shard| {
        let periods = histories.of(shard.uid);
        traffic::sum(periods, traffic::last_minute(now))
    };
    let time = |shard: &Shard| traffic::counted_time(shard.opened_at.unwrap_or(shard.created), now);
    let load = |shard: &Shard| traffic::load(counts(shard), time(shard), &limits);
    let sketch = sources.shards.load_sketch(shard, now).await;
    let hot_keys = match &sketch {
        Some(sketch) => hot_keys(sources, stream, shard, sketch, key_names).await,
        None => Vec::new(),
    };
    let health = sources.shards.health(sources.snapshot, now).await;
    let [before, after] = neighbours;
    let merge = |left: &Shard, right: &Shard| Merge {
        shard_to_merge: left.id.to_string(),
        adjacent_shard_to_merge: right.id.to_string(),
        load: load(left) + load(right),
    };
    let merges = before
        .map(|it| merge(it, shard))
        .into_iter()
        .chain(after.map(|it| merge(shard, it)));
    let periods = histories.of(shard.uid).iter();
    ShardDetails {
        now: now.as_millis(),
        shard: ShardStatus {
            shard_id: shard.id.to_string(),
            starting_hash_key: shard.range.start().to_string(),
            ending_hash_key: shard.range.end().to_string(),
            rates: traffic::rates(counts(shard), time(shard)),
            load: load(shard),
            opened_at: shard.opened_at.map(Timestamp::as_millis),
        },
        from: place(shard.range.start()),
        to: place(shard.range.end()),
        closed_at: shard.closed_at().map(Timestamp::as_millis),
        parents: shard.parents().map(|parent| parent.to_string()).collect(),
        limits: traffic::limits(&limits),
        curve: traffic::curve(periods, start, CURVE_STEP, CURVE_STEPS),
        replicas: replicas(&health, shard),
        hot_keys,
        split: (shard.status.is_routable())
            .then(|| split(shard, sketch.as_ref(), now))
            .flatten(),
        merges: merges.collect(),
    }
}

/// The open shards directly before and after an open shard.
fn neighbours<'a>(stream: &'a Stream, shard: &Shard) -> [Option<&'a Arc<Shard>>; 2] {
    if !shard.status.is_routable() {
        return [None, None];
    }
    let find = |is_neighbour: &dyn Fn(&Shard) -> bool| {
        open_shards(stream).find(|candidate| is_neighbour(candidate))
    };
    let start = shard.range.start();
    let end = shard.range.end();
    [
        find(&|other| other.range.end().successor() == Some(start)),
        find(&|other| end.successor() == Some(other.range.start())),
    ]
}

/// Halves the load, or the hash keys if their load is unknown. `None` if the shard has one key.
fn split(shard: &Shard, sketch: Option<&LoadSketch>, now: Timestamp) -> Option<Split> {
    let start = shard.range.start();
    let end = shard.range.end();
    let sketch = sketch.filter(|sketch| sketch.is_informed(now));
    let by_load = sketch.and_then(|sketch| {
        let key = sketch.cuts(2).first().copied()?;
        let below = sketch.rank(key).estimate;
        (key > start && key <= end).then_some((key, below))
    });
    let middle = HashKey::new(start.value() + (end.value() - start.value()) / 2 + 1);
    let (key, below) = by_load.unwrap_or((middle, 0.5));
    (start < end).then(|| Split {
        new_starting_hash_key: key.to_string(),
        shares: [below, 1.0 - below],
    })
}
