//! Finds and reads the entries of a cold range.
//!
//! **Invariant:** a reader passes an entry only if it has read it, if the entry precedes its start, or if the entry has
//! expired. It reads nothing from the local start on: there the bucket may have a part of the log that was lost.

use std::sync::Arc;

use anabranch_bucket::{Block, BlockEntries, BucketError};
use anabranch_domain::tiering::{ChunkName, ColdRange, ExpiryScan, Search, Target};
use anabranch_domain::{HighWatermark, ShardUid, Timestamp};
use anabranch_raft::Journal;
use anabranch_shard_api::{ReadBatch, ReadLimits, Resume};
use anabranch_store::LogError;
use anabranch_store::entry::KeyRing;

use super::{Tier, TierError, local};

/// Hides the latency of the bucket at some hundred MB/s.
const READ_AHEAD_BYTES: u64 = 16 << 20;
const DAMAGED_HEADERS_MAX: usize = 16;

/// Where the cold range of a log starts and ends, at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Boundary {
    pub range: ColdRange,
    /// The first local entry. If it is damaged, the ordinal is that of a later one.
    pub local: Resume,
    pub high_watermark: HighWatermark,
}

impl Boundary {
    /// `None` if the log has no cold range.
    pub(super) async fn of(journal: &Arc<Journal>) -> Result<Option<Self>, LogError> {
        loop {
            let state = journal.with(|state| {
                (
                    state.cold,
                    state.first_index(),
                    state.shard.next_ordinal,
                    state.visible_end(),
                )
            });
            let (Some(range), first, next_ordinal, end) = state.ok_or(LogError::Reloading)? else {
                return Ok(None);
            };
            let mut ordinal = next_ordinal;
            for index in (first..end).take(DAMAGED_HEADERS_MAX) {
                if let Some(header) = local::header(journal, index).await? {
                    ordinal = header.first_ordinal;
                    break;
                }
            }
            if journal.visible().is_some_and(|it| it.start == first) {
                return Ok(Some(Self {
                    range,
                    local: Resume {
                        log_index: first,
                        ordinal,
                    },
                    high_watermark: journal.high_watermark().ok_or(LogError::Reloading)?,
                }));
            }
        }
    }

    /// Whether the next record from `position` on may be in the cold range.
    pub(super) fn has(&self, position: Resume) -> bool {
        position.log_index < self.local.log_index && position.ordinal < self.local.ordinal
    }

    /// A position at or before the oldest record. A read passes the expired ones.
    pub(super) fn start(&self) -> Resume {
        Resume {
            log_index: self.range.start_index,
            ordinal: 0,
        }
    }
}

pub(super) struct Cold<'a> {
    pub tier: &'a Tier,
    pub journal: &'a Journal,
    pub boundary: Boundary,
}

impl Cold<'_> {
    fn shard(&self) -> ShardUid {
        self.journal.shard()
    }

    async fn chunks(&self, index: u64) -> Result<Vec<ChunkName>, BucketError> {
        self.tier.downloads.chunks(self.shard(), index).await
    }

    /// Adds records to `batch` until it is full or reaches the local log. The batch is valid whenever this is cancelled.
    pub(super) async fn read(
        &self,
        keys: &Arc<KeyRing>,
        limits: &ReadLimits,
        batch: &mut ReadBatch,
    ) -> Result<(), TierError> {
        let end = self.boundary.local.log_index;
        while self.boundary.has(batch.next) {
            let index = self.seek(batch.next).await?;
            if index >= end {
                batch.next.log_index = end;
                break;
            }
            let ordinal = batch.next.ordinal;
            let is_sequential = limits.records_max > 1;
            let block = self
                .block_at(index, |it| it.next_ordinal > ordinal, is_sequential)
                .await?;
            for entry in block.copies_from(index) {
                let entry = entry?;
                let is_lost = entry.envelope().first_ordinal >= self.boundary.local.ordinal;
                if entry.key().index >= end || is_lost {
                    batch.next.log_index = end;
                    break;
                }
                if !batch.add(&entry, limits, keys).map_err(LogError::from)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// An unexpired entry from which the next record of `position` is in the same chunk. Or one that is missing.
    async fn seek(&self, position: Resume) -> Result<u64, BucketError> {
        let Boundary { range, local, .. } = self.boundary;
        let mut index = position.log_index.max(range.start_index);
        let chunks = self.chunks(index).await?;
        let mut chunk = chunks.into_iter().find(|it| it.contains(index));
        if chunk.is_none_or(|it| it.next_ordinal <= position.ordinal) {
            index = self
                .search(Target::Ordinal(position.ordinal), index, local.ordinal)
                .await?;
            if index >= local.log_index {
                return Ok(index);
            }
            chunk = self
                .chunks(index)
                .await?
                .into_iter()
                .find(|it| it.contains(index));
        }
        if chunk.is_none_or(|it| it.previous_time < range.expired_before) {
            index = index.max(self.first_unexpired().await?);
        }
        Ok(index)
    }

    async fn search(&self, target: Target, from: u64, end_value: u64) -> Result<u64, BucketError> {
        let mut search = Search::new(target, from..self.boundary.local.log_index, end_value);
        while let Some(from) = search.next_listing() {
            search.take(from, &self.chunks(from).await?);
        }
        Ok(search.found())
    }

    /// The block with entry `index`, or the first later one of its chunk that `is_wanted`. Any intact chunk serves.
    async fn block_at(
        &self,
        index: u64,
        is_wanted: impl Fn(&Block) -> bool,
        reads_ahead: bool,
    ) -> Result<Arc<BlockEntries>, BucketError> {
        let downloads = &self.tier.downloads;
        let shard = self.shard();
        let mut failure = missing(shard, index);
        for chunk in self
            .chunks(index)
            .await?
            .into_iter()
            .filter(|it| it.contains(index))
        {
            let read = async {
                let footer = downloads.footer(chunk).await?;
                let mut blocks = footer.blocks.iter().filter(|it| it.end_index > index);
                let block = blocks.find(|it| is_wanted(it) || it.end_index == chunk.end_index);
                let block = *block.ok_or_else(|| missing(shard, index))?;
                let entries = downloads.block(chunk, block).await?;
                if reads_ahead {
                    let end = self.boundary.local.log_index;
                    downloads.read_ahead(shard, block.end_index, end, READ_AHEAD_BYTES);
                }
                self.tier
                    .note_readable(shard, block.first_index.min(index)..block.end_index);
                Ok(entries)
            };
            match read.await {
                Err::<_, BucketError>(error) if error.is_damage() => failure = error,
                read => return read,
            }
        }
        downloads.forget_listings(shard);
        if !(matches!(failure, BucketError::Missing { .. }) && self.pass_deleted(index).await?) {
            self.tier.note_unreadable(shard, index, &failure);
        }
        Err(failure)
    }

    /// For an entry whose chunk is missing. If it has expired by the horizon of another replica, moves the start of the range past
    /// it and returns true. This replica never reaches that horizon if the retention period has grown since.
    pub(super) async fn pass_deleted(&self, index: u64) -> Result<bool, BucketError> {
        let expired_end = self.tier.downloads.expired_end(self.shard()).await?;
        if index < expired_end {
            let end = expired_end.min(self.boundary.local.log_index);
            self.journal.advance_cold_start(end);
        }
        Ok(index < expired_end)
    }

    /// Whether a read that has failed may have needed only entries that are now known to have expired.
    pub(super) fn has_start_moved(&self) -> bool {
        let range = self.journal.cold_range();
        range.is_none_or(|it| it.start_index > self.boundary.range.start_index)
    }

    /// Moves the start of the range past the chunks that have expired.
    pub(super) async fn pass_expired_chunks(&self) -> Result<ExpiryScan, BucketError> {
        let Boundary {
            local,
            high_watermark,
            mut range,
        } = self.boundary;
        let newest = self.journal.cold_range().map(|it| it.start_index);
        range.start_index = range.start_index.max(newest.unwrap_or(0));
        let mut scan = ExpiryScan::new(range, high_watermark.last_arrival);
        let mut from = range.start_index;
        let mut goes_on = range.expired_before > Timestamp::EPOCH;
        while goes_on && from < local.log_index {
            let chunks = self.chunks(from).await?;
            goes_on = !chunks.is_empty();
            for chunk in &chunks {
                // The horizon says nothing about entries that are not in the range yet.
                if chunk.first_index >= local.log_index {
                    goes_on = false;
                    break;
                }
                goes_on = scan.pass_chunk(chunk);
                // Entries without records at the end of a log may have no chunk.
                if scan.start_index >= chunk.end_index && chunk.next_ordinal >= local.ordinal {
                    scan.start_index = scan.start_index.max(local.log_index);
                }
                from = chunk.end_index;
                if !goes_on {
                    break;
                }
            }
            self.journal
                .advance_cold_start(scan.start_index.min(local.log_index));
        }
        Ok(scan)
    }

    async fn first_unexpired(&self) -> Result<u64, BucketError> {
        let Boundary { local, range, .. } = self.boundary;
        let mut scan = self.pass_expired_chunks().await?;
        let index = scan.start_index;
        if index >= local.log_index || range.expired_before == Timestamp::EPOCH {
            return Ok(index);
        }
        let chunks = self.chunks(index).await?;
        if chunks
            .iter()
            .any(|it| it.contains(index) && it.previous_time < range.expired_before)
        {
            let is_unexpired = |it: &Block| it.last_time >= range.expired_before;
            match self.block_at(index, is_unexpired, false).await {
                Ok(block) => {
                    if let Some(first) = block.envelopes().next() {
                        scan.start_index = index.max(first.position.index);
                    }
                    let mut rest = block.envelopes().filter(|it| it.position.index >= index);
                    let _ = rest.all(|it| scan.pass(it.position.index + 1, it.time));
                }
                // It fails the readers of this block only.
                Err(error) if error.is_damage() => {}
                Err(error) => return Err(error),
            }
        }
        self.journal
            .advance_cold_start(scan.start_index.min(local.log_index));
        Ok(scan.start_index)
    }

    /// The first entry that arrived at `time` or later. `None` if the range has none.
    pub(super) async fn at_time(&self, time: Timestamp) -> Result<Option<Resume>, BucketError> {
        let Boundary { range, local, .. } = self.boundary;
        let target = Target::Time(time);
        let newest = range.newest.as_millis();
        let mut index = self.search(target, range.start_index, newest).await?;
        if index > range.start_index && index < local.log_index {
            // Entries without records at the end of a log may have no chunk.
            let is_last =
                |it: &ChunkName| it.end_index == index && it.next_ordinal >= local.ordinal;
            let is_listed = self
                .chunks(index)
                .await?
                .iter()
                .any(|it| it.contains(index));
            if !is_listed && self.chunks(index - 1).await?.iter().any(is_last) {
                return Ok(None);
            }
        }
        while index < local.log_index {
            let block = self
                .block_at(index, |it| it.last_time >= time, false)
                .await?;
            let from = index;
            for envelope in block.envelopes().filter(|it| it.position.index >= from) {
                index = envelope.position.index;
                if index >= local.log_index || envelope.first_ordinal >= local.ordinal {
                    return Ok(None);
                }
                if envelope.time >= time {
                    return Ok(Some(Resume {
                        log_index: index,
                        ordinal: envelope.first_ordinal,
                    }));
                }
                if envelope.next_ordinal() >= local.ordinal {
                    return Ok(None);
                }
            }
            index += 1;
        }
        Ok(None)
    }
}

pub(super) fn missing(shard: ShardUid, index: u64) -> BucketError {
    BucketError::Missing {
        name: format!("in {} with entry {index}", ChunkName::folder(shard)),
    }
}
