//! Which streams and log entries need a key for encryption at rest.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::backup::Point;
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::tiering::ShardEnd;
use anabranch_domain::{ShardUid, Timestamp};
use serde::{Deserialize, Serialize};

/// The streams whose retained records may need keys.
pub(crate) fn encrypted_streams<'a>(
    point: &Point,
    catalog: &'a Snapshot,
) -> impl Iterator<Item = &'a Stream> + use<'a> {
    let now = point.stopped_at();
    catalog
        .streams
        .values()
        .map(|stream| &**stream)
        .filter(move |stream| stream.may_have_encrypted_records(now))
}

/// An encrypted log entry, and the key that it needs. Catalog objects store it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyUse {
    /// The fingerprint of the key.
    pub key: String,
    pub shard: ShardUid,
    pub index: u64,
    pub time: Timestamp,
}

/// For each shard that has entries whose keys no leader has reported, an index that is not after the first of them.
pub(crate) type KeyGaps = BTreeMap<ShardUid, u64>;

/// What is known about the keys of the entries that a point adds to the backup.
#[derive(Debug, Default)]
pub(crate) struct AddedKeys {
    pub fingerprints: BTreeSet<String>,
    pub gaps: KeyGaps,
}

/// Removes the keys that the leaders have reported from the spans of `point`, and returns them. `previous` is the point before it,
/// which an earlier owner may have written.
pub(crate) fn take_new_keys(
    point: &mut Point,
    previous: Option<&Point>,
    catalog: &Snapshot,
) -> AddedKeys {
    let now = point.stopped_at();
    let round = point.name.round;
    let mut added = AddedKeys::default();
    for stream in catalog.streams.values() {
        for shard in stream.shards.values() {
            let Some(span) = point.shards.get_mut(&shard.uid) else {
                continue;
            };
            let reported = std::mem::take(&mut span.new_keys);
            added.fingerprints.extend(reported.fingerprints);

            // No leader is asked about an archived shard.
            let is_unreported = reported.is_incomplete || shard.archive.is_some();
            let before = previous.and_then(|previous| previous.shards.get(&shard.uid));
            if is_unreported
                && stream.may_have_encrypted_records(now)
                && let Some(first) = first_new_index(span, before, round)
            {
                added.gaps.insert(shard.uid, first);
            }
        }
    }
    added
}

/// Where the entries start that `round` adds to the span `before`. Returns `None` if they have no records.
fn first_new_index(span: &ShardEnd, before: Option<&ShardEnd>, round: u64) -> Option<u64> {
    let is_rewound = span.rewind.is_some_and(|rewind| rewind.round == round);
    match before.filter(|_| !is_rewound) {
        Some(before) => (span.next_ordinal > before.next_ordinal).then_some(before.end_index),
        None => (span.next_ordinal > 0).then_some(0),
    }
}
