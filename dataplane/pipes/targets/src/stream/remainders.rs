//! Remembers which entries of an aggregate are in the stream, so that the next attempt puts only the others.
//!
//! The engine retries whole records, by default without end. Forgetting a record costs only duplicates.

use std::collections::VecDeque;

use anabranch_pipes_records::UserRecord;
use anabranch_wire::Text;
use parking_lot::Mutex;
use ring::digest::{Digest, SHA256};

/// A record that is dead-lettered, discarded or skipped stays until this many others have followed.
const RECORDS_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Remainders(Mutex<VecDeque<Remainder>>);

#[derive(Debug)]
struct Remainder {
    shard: Text,
    id: String,
    /// A transformation can return other data for the same record.
    digest: Digest,
    written: Vec<bool>,
}

impl Remainders {
    /// Remembers which entries of `record` are in the stream. `written` has an element for each entry.
    pub(super) fn keep(&self, record: &UserRecord, written: Vec<bool>) {
        if !written.contains(&true) {
            return;
        }
        let remainder = Remainder {
            shard: record.shard.clone(),
            id: record.id(),
            digest: digest(record),
            written,
        };
        let mut all = self.0.lock();
        all.truncate(RECORDS_MAX - 1);
        all.push_front(remainder);
    }

    /// Returns and forgets what [`Self::keep`] has remembered of `record`. The result is empty for any other record.
    pub(super) fn take(&self, record: &UserRecord) -> Vec<bool> {
        let id = record.id();
        let mut all = self.0.lock();
        let place = all
            .iter()
            .position(|kept| kept.id == id && kept.shard == record.shard);
        let found = place.and_then(|place| all.remove(place));
        drop(all);
        let found = found.filter(|kept| kept.digest.as_ref() == digest(record).as_ref());
        found.map(|kept| kept.written).unwrap_or_default()
    }
}

fn digest(record: &UserRecord) -> Digest {
    ring::digest::digest(&SHA256, record.data.as_ref())
}
