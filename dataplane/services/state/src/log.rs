//! Defines the interface through which a replicated state reads and appends to the log of its internal shard.

use std::sync::Arc;

use anabranch_domain::{Record, Timestamp};
use anabranch_shard::ShardHandle;
use anabranch_shard_api::{
    Append, AppendError, ReadBatch, ReadError, ReadFrom, ReadLimits, StateError,
};
use anabranch_store::entry::RecordKey;
use parking_lot::Mutex;

use crate::record::Stored;

/// The size of one read, in bytes.
const READ_BYTES_MAX: usize = 4 << 20;

/// An append-only log with one leader. [`ShardLog`] implements it for a shard, and tests have one in memory.
#[tonic::async_trait]
pub trait StateLog: Send + Sync + 'static {
    /// Fails with `NotLeader` if another replica is known to lead.
    fn check_leading(&self) -> Result<(), StateError>;

    /// Appends records if the first one gets the ordinal `first_ordinal`. Returns their arrival time.
    async fn append(
        &self,
        first_ordinal: u64,
        records: Vec<Record>,
    ) -> Result<Timestamp, AppendError>;

    /// Reads records, starting at `ordinal` or at the oldest one.
    async fn read(&self, ordinal: u64) -> Result<ReadBatch, ReadError>;

    /// Returns the ordinal of the next record, after a majority has confirmed that this replica leads.
    async fn confirm(&self) -> Result<u64, ReadError>;

    /// Whether requests may block a thread. Simulations run everything on one thread.
    fn may_block(&self) -> bool {
        true
    }
}

/// The log of a shard in this process.
pub struct ShardLog {
    shard: Arc<ShardHandle>,
    encryption_key: Mutex<Option<Arc<RecordKey>>>,
}

impl ShardLog {
    pub fn new(shard: Arc<ShardHandle>) -> Self {
        Self {
            shard,
            encryption_key: Mutex::default(),
        }
    }

    /// Sets the key that encrypts new records. `None` if the internal stream is not encrypted.
    pub fn set_encryption_key(&self, key: Option<Arc<RecordKey>>) {
        *self.encryption_key.lock() = key;
    }
}

#[tonic::async_trait]
impl StateLog for ShardLog {
    fn check_leading(&self) -> Result<(), StateError> {
        Ok(self.shard.check_leading()?)
    }

    async fn append(
        &self,
        first_ordinal: u64,
        records: Vec<Record>,
    ) -> Result<Timestamp, AppendError> {
        let append = Append {
            records,
            token: None,
            call: None,
            encryption_key: self.encryption_key.lock().clone(),
        };
        let appended = self.shard.append_at(first_ordinal, append).await?;
        Ok(appended.arrival)
    }

    async fn read(&self, ordinal: u64) -> Result<ReadBatch, ReadError> {
        read(&self.shard, ordinal, usize::MAX).await
    }

    async fn confirm(&self) -> Result<u64, ReadError> {
        self.shard.confirm_current().await?;
        Ok(self.shard.high_watermark().await?.next_ordinal)
    }

    fn may_block(&self) -> bool {
        self.shard.journal().store().may_block()
    }
}

async fn read(
    shard: &ShardHandle,
    ordinal: u64,
    records_max: usize,
) -> Result<ReadBatch, ReadError> {
    let limits = ReadLimits::new(records_max, READ_BYTES_MAX);
    shard.read(ReadFrom::Ordinal(ordinal), limits).await
}

/// The arrival time of the oldest record that the state in `shard` needs. Any replica can tell: the last record of the
/// log contains it. `None` if the log is empty.
///
/// # Errors
/// The log cannot be read, or is from a newer release. Nothing may then be trimmed.
pub async fn needed_since(shard: &ShardHandle) -> Result<Option<Timestamp>, StateError> {
    let next_ordinal = shard.high_watermark().await?.next_ordinal;
    let Some(last) = next_ordinal.checked_sub(1) else {
        return Ok(None);
    };
    let batch = read(shard, last, 1).await?;
    let record = batch.records().next().transpose();
    match record.map_err(ReadError::from)? {
        None => Ok(None),
        Some(record) => match Stored::decode(record.data) {
            Ok(Stored::NeededSince(time)) => Ok(Some(time)),
            _ => Err(StateError::Failed(
                "the last record of the state log is from a newer release".to_owned(),
            )),
        },
    }
}
