//! Which streams and log entries need a key for encryption at rest.

use anabranch_domain::backup::Point;
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::{ShardUid, Timestamp};
use anabranch_store::entry::{BatchView, Entry, EntryFault, KeyRing};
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

impl KeyUse {
    /// Returns `None` if `entry` is not encrypted.
    pub(crate) fn of(entry: &Entry) -> Option<Self> {
        Some(Self {
            key: fingerprint(entry)?,
            shard: entry.key().shard,
            index: entry.key().index,
            time: entry.envelope().time,
        })
    }
}

/// The fingerprint of the key that `entry` is encrypted with.
fn fingerprint(entry: &Entry) -> Option<String> {
    if !entry.envelope().encrypted {
        return None;
    }
    // Without any keys, opening the entry fails with an error that names its key.
    match BatchView::open(entry, &KeyRing::new()).err()?.fault {
        EntryFault::MissingKey(key) => Some(key.to_string()),
        _ => None,
    }
}
