//! Reads and caches the data of the records that a queue has put in flight.
//!
//! A log entry holds up to 500 records, and a receive takes ten. So the cache reads ahead for the following receives.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use anabranch_domain::catalog::{PurgeEnd, Shard, Stream};
use anabranch_domain::{QueueUid, ShardUid, Timestamp};
use anabranch_shard_api::{ReadBatch, ReadError, ReadFrom, ReadLimits, Reader, ShardClient};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::protocol::Taken;

const BLOCK_BYTES_MAX: usize = 1 << 20;
const CACHE_BYTES_MAX: usize = 16 << 20;
const CACHE_BLOCKS_MAX: usize = 64;
/// Bounds how long a record is delivered after it has expired.
const BLOCK_AGE_MAX: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(crate) struct Record {
    pub(crate) data: Bytes,
    pub(crate) partition_key: Option<Bytes>,
    pub(crate) arrival: Timestamp,
}

/// The result of looking up an ordinal in a shard.
pub(crate) enum Found {
    Record(Record),
    /// The shard now begins with this ordinal.
    Expired {
        first: u64,
    },
    /// The shard has lost the record, and now ends before this ordinal.
    Lost {
        end: u64,
    },
    /// The record itself cannot be read.
    Damaged(ReadError),
}

/// The log that an ordinal refers to. Each queue counts its own epochs.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Source {
    queue: QueueUid,
    shard: ShardUid,
    epoch: u32,
    /// A block from before a purge is not used after it.
    purge_end: Option<PurgeEnd>,
}

/// Consecutive records of one read.
struct Block {
    source: Source,
    /// The ordinal of the first record.
    first: u64,
    records: Vec<Record>,
    bytes: usize,
    read_at: Instant,
}

#[derive(Default)]
pub(crate) struct RecordCache {
    /// The newest block is first.
    blocks: Mutex<VecDeque<Block>>,
    /// Receives that miss the same block wait for one read.
    reads: Mutex<HashMap<ShardUid, Weak<tokio::sync::Mutex<()>>>>,
}

impl RecordCache {
    /// Reads up to `ahead` records unless the cache has the one that was taken.
    pub(crate) async fn get(
        &self,
        shards: &dyn ShardClient,
        queue: QueueUid,
        stream: &Stream,
        shard: &Shard,
        taken: &Taken,
        ahead: usize,
    ) -> Result<Found, ReadError> {
        let ordinal = taken.handle.ordinal;
        let source = Source {
            queue,
            shard: shard.uid,
            epoch: taken.epoch,
            purge_end: stream.purge_end(shard),
        };
        if let Some(record) = self.cached(source, ordinal) {
            return Ok(Found::Record(record));
        }

        // Another receive may be reading the same block.
        let _reading = self.read_lock(shard.uid).lock_owned().await;
        if let Some(record) = self.cached(source, ordinal) {
            return Ok(Found::Record(record));
        }

        let read = |records_max| self.read(shards, stream, shard, source, ordinal, records_max);
        let found = match read(ahead).await {
            // A read fails as a whole, so the damage may be in a later record.
            Err(error) if error.is_damage() && ahead > 1 => read(1).await,
            found => found,
        };
        match found {
            Err(error) if error.is_damage() && !error.is_missing_key() => Ok(Found::Damaged(error)),
            found => found,
        }
    }

    async fn read(
        &self,
        shards: &dyn ShardClient,
        stream: &Stream,
        shard: &Shard,
        source: Source,
        ordinal: u64,
        records_max: usize,
    ) -> Result<Found, ReadError> {
        let limits = ReadLimits::new(records_max, BLOCK_BYTES_MAX);
        let mut from = ReadFrom::Ordinal(ordinal);
        loop {
            let batch = shards
                .read(stream, shard, from, limits, Reader::Search)
                .await?;
            let first_record = batch.records().next().transpose()?;
            let first = first_record.map_or(batch.next.ordinal, |record| record.ordinal);
            let end = batch.high_watermark.next_ordinal;
            if first > ordinal {
                return Ok(Found::Expired { first });
            } else if let Some(record) = self.insert(source, ordinal, &batch)? {
                return Ok(Found::Record(record));
            } else if end <= ordinal && !batch.may_be_behind {
                return Ok(Found::Lost { end });
            } else if batch.is_at_end() || from == ReadFrom::Resume(batch.next) {
                let text = "no replica has returned the record".to_owned();
                return Err(ReadError::Unavailable(text));
            }
            from = ReadFrom::Resume(batch.next);
        }
    }

    fn cached(&self, source: Source, ordinal: u64) -> Option<Record> {
        let mut blocks = self.blocks.lock();
        let is_old = |block: &Block| block.read_at.elapsed() > BLOCK_AGE_MAX;
        while blocks.back().is_some_and(is_old) {
            blocks.pop_back();
        }
        let mut of_source = blocks.iter().filter(|block| block.source == source);
        of_source.find_map(|block| {
            let position = usize::try_from(ordinal.checked_sub(block.first)?).ok()?;
            block.records.get(position).cloned()
        })
    }

    fn read_lock(&self, shard: ShardUid) -> Arc<tokio::sync::Mutex<()>> {
        let mut reads = self.reads.lock();
        reads
            .get(&shard)
            .and_then(Weak::upgrade)
            .unwrap_or_else(|| {
                reads.retain(|_, lock| lock.strong_count() > 0);
                let new = Arc::default();
                reads.insert(shard, Arc::downgrade(&new));
                new
            })
    }

    /// Caches the records of `batch`. Returns the record with the ordinal `first`, if the batch begins with it.
    fn insert(
        &self,
        source: Source,
        first: u64,
        batch: &ReadBatch,
    ) -> Result<Option<Record>, ReadError> {
        let mut records = Vec::with_capacity(batch.len());
        for (record, ordinal) in batch.records().zip(first..) {
            let record = record?;
            if record.ordinal != ordinal {
                break;
            }
            records.push(Record {
                data: record.share(record.data),
                partition_key: record.partition_key.map(|key| record.share(key.as_bytes())),
                arrival: record.arrival,
            });
        }

        let wanted = records.first().cloned();
        if records.len() > 1 {
            let mut blocks = self.blocks.lock();
            blocks.push_front(Block {
                source,
                first,
                records,
                // A record keeps its whole entry in memory.
                bytes: batch
                    .slices()
                    .map(|slice| slice.entry.payload().len())
                    .sum(),
                read_at: Instant::now(),
            });

            // Evicts the oldest blocks.
            let mut bytes = 0;
            let fitting = blocks.iter().take(CACHE_BLOCKS_MAX).take_while(|block| {
                bytes += block.bytes;
                bytes <= CACHE_BYTES_MAX
            });
            let count = fitting.count();
            blocks.truncate(count);
        }
        Ok(wanted)
    }
}
