//! Finds the key of a log entry whose value in a blob file is damaged. An iterator of RocksDB fails there without naming it.

use anabranch_store::keys::LogKey;
use anabranch_store::{Family, StoreError};
use rocksdb::{DB, Error, ErrorKind, ReadOptions};

use crate::fault::read_error;

type Key = [u8; LogKey::LEN];

pub(super) struct DamagedEntry {
    pub(super) key: Key,
    /// Empty for a small entry, whose header format 1 does not repeat.
    pub(super) header: Vec<u8>,
    pub(super) error: StoreError,
}

impl DamagedEntry {
    /// The first entry after the key `passed`, at which an iterator has failed with `error`. `None` if the cause is not a damaged
    /// blob.
    pub(super) fn after(db: &DB, passed: &[u8], error: &Error) -> Option<Self> {
        let text = error.as_ref().to_lowercase();
        if error.kind() != ErrorKind::Corruption || !text.contains("blob") || text.contains(".sst")
        {
            return None;
        }
        let log = db.cf_handle(Family::Log.name())?;
        // An iterator reads no value at or beyond its upper bound.
        let is_before = |bound: Key| {
            let mut options = ReadOptions::default();
            options.set_iterate_upper_bound(bound);
            let mut raw = db.raw_iterator_cf_opt(log, options);
            if passed < &bound[..] {
                raw.seek([passed, &[0]].concat());
            }
            raw.status().is_err()
        };
        let is_damaged = |key: &Key| db.get_pinned_cf(log, key).is_err();
        let next = LogKey::decode(passed)
            .ok()
            .map(|key| LogKey::new(key.shard, key.index.saturating_add(1)).encode());
        let key = next.filter(is_damaged).unwrap_or_else(|| bisect(is_before));
        if &key[..] <= passed || !is_damaged(&key) {
            return None;
        }
        let header = db
            .cf_handle("heads")
            .and_then(|heads| db.get_cf(heads, key).ok()?);
        Some(Self {
            key,
            header: header.unwrap_or_default(),
            error: read_error("read format 1", Family::Log, &key, error),
        })
    }
}

/// The greatest bound for which `is_before` is false.
fn bisect(is_before: impl Fn(Key) -> bool) -> Key {
    let mut key = [0; LogKey::LEN];
    for bit in 0..LogKey::LEN * 8 {
        let mut bound = key;
        bound[bit / 8] |= 0x80 >> (bit % 8);
        if !is_before(bound) {
            key = bound;
        }
    }
    key
}
