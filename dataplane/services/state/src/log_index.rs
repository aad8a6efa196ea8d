//! Tracks which records of the log are still needed, the newest of each key, so that the log can be compacted.
//!
//! The log would grow forever if keys that never change kept their old records. When it is much larger than the state,
//! the oldest needed records are appended again, so that the part before them can be trimmed.

use std::collections::{BTreeMap, HashMap};

use anabranch_domain::Timestamp;
use bytes::Bytes;

/// The log may be this much larger than twice the state before old records are written again.
const SPARE_BYTES: u64 = 4 << 20;

#[derive(Debug, Default)]
pub(crate) struct LogIndex {
    /// The newest record of each key, by ordinal.
    needed: BTreeMap<u64, NeededRecord>,
    /// The ordinal of the newest record of each key.
    ordinals: HashMap<Bytes, u64>,
    needed_bytes: u64,
    /// The appends since the oldest needed record, by the ordinal of their first record.
    appends: BTreeMap<u64, AppendSize>,
    log_bytes: u64,
}

#[derive(Debug)]
struct NeededRecord {
    key: Bytes,
    bytes: u64,
}

#[derive(Clone, Copy, Debug)]
struct AppendSize {
    arrival: Timestamp,
    bytes: u64,
}

impl LogIndex {
    /// The record at `ordinal` sets `key`. It replaces the key's earlier record.
    pub(crate) fn set(&mut self, ordinal: u64, key: &Bytes, bytes: u64) {
        self.delete(key);
        self.ordinals.insert(key.clone(), ordinal);
        self.needed.insert(
            ordinal,
            NeededRecord {
                key: key.clone(),
                bytes,
            },
        );
        self.needed_bytes += bytes;
    }

    /// The key was deleted, so no record is needed for it.
    pub(crate) fn delete(&mut self, key: &Bytes) {
        let ordinal = self.ordinals.remove(key);
        if let Some(record) = ordinal.and_then(|ordinal| self.needed.remove(&ordinal)) {
            self.needed_bytes -= record.bytes;
        }
    }

    /// Records an append that is in the log.
    pub(crate) fn appended(&mut self, first_ordinal: u64, arrival: Timestamp, bytes: u64) {
        self.appends
            .insert(first_ordinal, AppendSize { arrival, bytes });
        self.log_bytes += bytes;

        let oldest = self.needed.keys().next().copied().unwrap_or(u64::MAX);
        // An append is needed if the next one starts after the oldest needed record.
        while let Some((&second, _)) = self.appends.iter().nth(1)
            && second <= oldest
        {
            let first = self.appends.pop_first();
            self.log_bytes -= first.map_or(0, |(_, append)| append.bytes);
        }
    }

    /// The size of all needed records.
    pub(crate) fn needed_bytes(&self) -> u64 {
        self.needed_bytes
    }

    /// The arrival time of the oldest needed record. `None` before the first append.
    pub(crate) fn needed_since(&self) -> Option<Timestamp> {
        self.appends
            .first_key_value()
            .map(|(_, append)| append.arrival)
    }

    /// The keys whose records should be written again, oldest first: about `bytes_max` bytes of those before `ordinal`.
    /// Empty while the log is not much larger than the state.
    pub(crate) fn outdated(&self, ordinal: u64, bytes_max: u64) -> Vec<Bytes> {
        if self.log_bytes <= 2 * self.needed_bytes + SPARE_BYTES {
            return Vec::new();
        }
        let mut total = 0;
        let oldest = self.needed.range(..ordinal).map(|(_, record)| record);
        let chosen = oldest.take_while(|record| {
            let fits = total < bytes_max;
            total += record.bytes;
            fits
        });
        chosen.map(|record| record.key.clone()).collect()
    }
}
