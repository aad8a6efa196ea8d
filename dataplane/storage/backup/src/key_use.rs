//! Which streams and log entries need a key for encryption at rest.

use anabranch_domain::backup::Point;
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::tiering::NewKeys;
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

/// Removes the keys that the leaders have reported from the spans of `point`, and returns them. `previous` is the point before it.
pub(crate) fn take_new_keys(
    point: &mut Point,
    previous: Option<&Point>,
    catalog: &Snapshot,
) -> NewKeys {
    // The predecessor has checked the records that a restore brings back, and its findings are inherited.
    let follows_restore = previous.is_none() && point.name.claim.generation > 1;
    let now = point.stopped_at();
    let mut all = NewKeys::default();
    for stream in catalog.streams.values() {
        for shard in stream.shards.values() {
            let Some(span) = point.shards.get_mut(&shard.uid) else {
                continue;
            };
            let reported = std::mem::take(&mut span.new_keys);
            all.fingerprints.extend(reported.fingerprints);

            // No leader is asked about a shard that was archived since the previous point.
            let before = previous.and_then(|previous| previous.shards.get(&shard.uid));
            let is_unreported = shard.archive.is_some()
                && span.next_ordinal > before.map_or(0, |before| before.next_ordinal);
            let is_restored = follows_restore && span.is_closed;
            all.is_incomplete |= (reported.is_incomplete || is_unreported)
                && !is_restored
                && stream.may_have_encrypted_records(now);
        }
    }
    all
}
