//! The splits of a simulation: in two as by `SplitShard`, and into more children as by the autoscaler.

use anabranch_domain::HashKey;
use anabranch_domain::catalog::{Change, SetShardBoundaries, Shard, SplitShard, Stream};

/// Splits a shard with an even index in two, and one with an odd index in four.
pub(crate) fn split(stream: &Stream, shard: &Shard) -> Change {
    let start = shard.range.start().value();
    let span = shard.range.span();
    let stream = stream.name.clone();
    let reason = "the simulation".to_owned();
    if shard.id.index().is_multiple_of(2) {
        return Change::from(SplitShard {
            stream,
            shard: shard.id,
            new_starting_hash_key: HashKey::new(start + span / 2),
            reason,
        });
    }
    let cuts = (1..4).map(|part| HashKey::new(start + span / 4 * part));
    Change::from(SetShardBoundaries {
        stream,
        added: cuts.collect(),
        removed: Vec::new(),
        decided_on: None,
        reason,
    })
}
