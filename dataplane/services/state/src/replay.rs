//! Copies the log of a state from a backup into a new internal shard.
//!
//! Each record gets an ordinal that follows from its old one. So a replay of the same entries continues an interrupted one.

use anabranch_domain::{Record, Timestamp};
use anabranch_shard_api::{ReadError, StateError};
use anabranch_store::entry::{BatchView, Entry, EntryKind, KeyRing};
use bytes::Bytes;

use crate::log::StateLog;
use crate::machine::Change;
use crate::record::Stored;

/// Entries are combined into one append up to these sizes.
const APPEND_BYTES: usize = 1 << 20;
const APPEND_RECORDS: usize = 4_096;

/// Nothing may use the state before [`Replay::finish`] has succeeded.
pub struct Replay<'a> {
    log: &'a dyn StateLog,
    keys: &'a KeyRing,
    omitted: Bytes,
    /// The number of records in `log`.
    stored: u64,
    /// The number of records in all entries so far.
    seen: u64,
    pending: Vec<Record>,
    pending_bytes: usize,
}

impl<'a> Replay<'a> {
    /// `keys` decrypt the old entries. The new state lacks the values whose keys begin with `omitted`.
    pub async fn begin(
        log: &'a dyn StateLog,
        keys: &'a KeyRing,
        omitted: Bytes,
    ) -> Result<Self, StateError> {
        Ok(Self {
            log,
            keys,
            omitted,
            stored: log.confirm().await?,
            seen: 0,
            pending: Vec::new(),
            pending_bytes: 0,
        })
    }

    /// Takes the next entry of the old log.
    pub async fn add(&mut self, entry: &Entry) -> Result<(), StateError> {
        if entry.envelope().kind != EntryKind::Append {
            return Ok(());
        }
        let batch = BatchView::open(entry, self.keys).map_err(ReadError::from)?;
        if self.pending_bytes + entry.payload().len() > APPEND_BYTES
            || self.pending.len() + batch.record_count() as usize > APPEND_RECORDS
        {
            self.flush().await?;
        }
        for record in batch.records() {
            let data = record.map_err(ReadError::from)?.data;
            self.seen += 1;
            if self.seen <= self.stored {
                continue;
            }
            self.pending_bytes += data.len();
            self.pending.push(match Stored::decode(data) {
                // Resets the trim marker, whose time refers to the old log. With another clock, it could let needed records be
                // trimmed.
                Ok(Stored::NeededSince(_)) => Stored::NeededSince(Timestamp::EPOCH).encode(),
                Ok(Stored::Change(Change { key, .. })) if key.starts_with(&self.omitted) => {
                    Stored::Change(Change { key, value: None }).encode()
                }
                _ => Record {
                    partition_key: None,
                    explicit_hash_key: None,
                    data: batch.share(data),
                },
            });
        }
        Ok(())
    }

    pub async fn finish(mut self) -> Result<(), StateError> {
        self.flush().await
    }

    async fn flush(&mut self) -> Result<(), StateError> {
        let records = std::mem::take(&mut self.pending);
        let count = records.len() as u64;
        if count > 0 {
            self.log.append(self.stored, records).await?;
        }
        self.stored += count;
        self.pending_bytes = 0;
        Ok(())
    }
}
