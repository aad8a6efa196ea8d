//! Finds the logs that the pods must have according to the catalog. A missing log is a fault only if it is one of these.

use std::collections::HashSet;
use std::sync::Arc;

use crate::catalog::{Shard, ShardStatus, Snapshot, Stream};
use crate::retention::{Trim, trim};
use crate::{PodName, Timestamp};

/// Whether the logs of the shard have been created.
pub fn has_logs(shard: &Shard) -> bool {
    shard.status != ShardStatus::Creating && !shard.replicas.is_empty()
}

/// The shards of `stream` whose logs must exist. A log that is being created, or may be deleted at any moment, need not.
pub fn shards_with_logs(stream: &Stream, now: Timestamp) -> impl Iterator<Item = &Arc<Shard>> {
    stream.shards.values().filter(move |shard| {
        let is_expired = trim(shard, None, stream.retention_hours, now) == Trim::Everything;
        stream.is_serving() && has_logs(shard) && !is_expired
    })
}

/// Each pod that has an assigned replica, once.
pub fn pods_with_replicas(catalog: &Snapshot) -> impl Iterator<Item = &PodName> {
    let shards = catalog.streams.values().flat_map(|it| it.shards.values());
    let mut seen = HashSet::new();
    shards
        .flat_map(|shard| &shard.replicas)
        .filter(move |pod| seen.insert(*pod))
}
