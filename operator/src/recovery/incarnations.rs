//! Groups shard logs by incarnation, to distinguish successive streams with the same name. It does no I/O.

use std::collections::{BTreeMap, HashMap};

use anabranch_catalog_kube::ShardOrigin;
use anabranch_domain::{StreamUid, Timestamp};
use anabranch_shard_api::{CatalogEntry, StoredLog};

/// The logs of one stream, from its creation to its deletion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Incarnation<'a> {
    /// The UID of the stream. If neither a volume nor an object knows it, this is the UID of the oldest shard.
    pub(super) uid: StreamUid,
    pub(super) logs: Vec<&'a StoredLog>,
}

impl Incarnation<'_> {
    pub(super) fn entries(&self) -> impl Iterator<Item = &CatalogEntry> {
        self.logs.iter().filter_map(|log| log.entry.as_ref())
    }

    /// `None` if no log ever had a record.
    pub(super) fn last_write(&self) -> Option<Timestamp> {
        let written = self.logs.iter().filter(|log| log.summary.next_ordinal > 0);
        written.map(|log| log.summary.last_arrival).max()
    }

    /// Whether the stream was ever active. False for the logs that an interrupted creation has left.
    pub(super) fn was_used(&self) -> bool {
        self.entries().next().is_some() || self.last_write().is_some()
    }
}

/// Groups `logs`, which have the same stream name, oldest stream first. `origins` are the `Shard` objects with that name.
///
/// A log without a catalog entry does not name the stream's UID. But the first shards of a stream have one creation time, and
/// all its other shards are created before the next stream.
pub(super) fn incarnations<'a>(
    logs: impl IntoIterator<Item = &'a StoredLog>,
    origins: &[ShardOrigin],
) -> Vec<Incarnation<'a>> {
    let mut logs: Vec<_> = logs.into_iter().collect();
    logs.sort_by_key(|log| (log.created, log.uid));
    let stored = logs.iter().filter_map(|log| {
        log.entry.as_ref().map(|entry| ShardOrigin {
            shard: log.uid,
            stream: entry.stream_uid,
            created: log.created,
        })
    });

    // First, find the stream of each shard whose volume or object names it, and when each stream began.
    let mut stream_of = HashMap::new();
    let mut starts = BTreeMap::<StreamUid, Timestamp>::new();
    for origin in stored.chain(origins.iter().copied()) {
        stream_of.insert(origin.shard, origin.stream);
        let start = starts.entry(origin.stream).or_insert(origin.created);
        *start = origin.created.min(*start);
    }

    // Any other log belongs to the latest stream that fits its creation time, or else to a stream of its own.
    let mut groups = BTreeMap::<StreamUid, Vec<&StoredLog>>::new();
    for log in logs {
        let uid = *stream_of.entry(log.uid).or_insert_with(|| {
            let fits =
                |start: Timestamp| start == log.created || (log.is_child && start < log.created);
            let fitting = starts.iter().filter(|(_, start)| fits(**start));
            let latest = fitting.max_by_key(|(_, start)| **start);
            latest.map_or(StreamUid::from_bits(log.uid.to_bits()), |(uid, _)| *uid)
        });
        starts.entry(uid).or_insert(log.created);
        groups.entry(uid).or_default().push(log);
    }

    let mut all: Vec<_> = groups
        .into_iter()
        .map(|(uid, logs)| Incarnation { uid, logs })
        .collect();
    all.sort_by_key(|incarnation| starts.get(&incarnation.uid).copied());
    all
}
