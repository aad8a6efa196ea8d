//! Puts a new version of a stream into a snapshot, with work in proportion to what has changed. It does no I/O.

use std::sync::Arc;

use anabranch_domain::catalog::{Shard, Snapshot, Stream, StreamStatus};
use anabranch_domain::lineage::InvalidShardRanges;
use imbl::ordmap::DiffItem;

/// How two versions of a stream differ. Each variant may include the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Difference {
    None,
    /// Shards have other pods.
    Replicas,
    /// Anything that needs no new routing table, such as a setting or a child that is not open yet.
    Contents,
    /// What the snapshot derives from the stream is outdated: its routing table, the totals or the index of queues.
    Indexes,
}

/// Adds or replaces `stream`. After an error, `snapshot` is unchanged.
pub(crate) fn put_stream(
    snapshot: &mut Snapshot,
    mut stream: Stream,
) -> Result<Difference, InvalidShardRanges> {
    if let Some(before) = snapshot.streams.get(&stream.name) {
        if stream.status == StreamStatus::Creating {
            share_shards(before, &mut stream);
        }
        stream.open_shards = Arc::clone(&before.open_shards);
        let difference = stream_difference(before, &stream);
        // An equal map that is not shared replaces the old one, or each later comparison would visit all shards.
        if difference == Difference::None && before.shards.ptr_eq(&stream.shards) {
            return Ok(difference);
        }
        if difference < Difference::Indexes {
            snapshot.version += 1;
            snapshot
                .streams
                .insert(stream.name.clone(), Arc::new(stream));
            return Ok(difference);
        }
    }
    *snapshot = snapshot.with_stream(stream)?;
    Ok(Difference::Indexes)
}

/// Takes the unchanged shards from `before`. Each projection of a stream that is being created copies its first shards, and
/// each task keeps a snapshot.
fn share_shards(before: &Stream, stream: &mut Stream) {
    let mut merged = before.shards.clone();
    for item in before.shards.diff(&stream.shards) {
        match item {
            DiffItem::Add(id, shard)
            | DiffItem::Update {
                new: (id, shard), ..
            } => merged.insert(*id, Arc::clone(shard)),
            DiffItem::Remove(id, _) => merged.remove(id),
        };
    }
    stream.shards = merged;
}

fn stream_difference(before: &Stream, after: &Stream) -> Difference {
    let keeps_indexes = before.is_serving()
        && after.is_serving()
        && !before.open_shards.is_empty()
        && before.mode == after.mode
        && before.queues == after.queues;
    if !keeps_indexes {
        return Difference::Indexes;
    }
    // The comparison skips the parts that both maps share.
    let shards = before.shards.diff(&after.shards).map(|item| match item {
        DiffItem::Update {
            old: (_, old),
            new: (_, new),
        } => shard_difference(old, new),
        DiffItem::Add(_, shard) | DiffItem::Remove(_, shard) if shard.status.is_routable() => {
            Difference::Indexes
        }
        DiffItem::Add(..) | DiffItem::Remove(..) => Difference::Contents,
    });
    let of_shards = shards.max().unwrap_or(Difference::None);
    let with_old_shards = Stream {
        shards: before.shards.clone(),
        ..after.clone()
    };
    if with_old_shards == *before {
        of_shards
    } else {
        of_shards.max(Difference::Contents)
    }
}

fn shard_difference(before: &Shard, after: &Shard) -> Difference {
    let routed_range = |shard: &Shard| shard.status.is_routable().then_some(shard.range);
    let with_old_replicas = Shard {
        replicas: before.replicas.clone(),
        ..after.clone()
    };
    if with_old_replicas == *before {
        Difference::Replicas
    } else if routed_range(before) == routed_range(after) {
        Difference::Contents
    } else {
        Difference::Indexes
    }
}
