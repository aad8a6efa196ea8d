//! Finds and reads entries in the cold range: the old part of a log, which is stored only in the bucket.
//!
//! **Invariant:** a reader passes an entry only if it has read it, if the entry precedes its start, or if the entry has
//! expired. It reads nothing at or after the start of the local log, because chunks there may belong to a history that the log
//! has lost.

use std::sync::Arc;

use anabranch_bucket::{Block, BlockEntries, BucketError};
use anabranch_domain::tiering::{ChunkName, ColdRange, ExpiryScan, Search, Target};
use anabranch_domain::{HighWatermark, ShardUid, Timestamp};
use anabranch_raft::Journal;
use anabranch_shard_api::{ReadBatch, ReadLimits, Resume};
use anabranch_store::LogError;
use anabranch_store::entry::{Envelope, KeyRing};

use super::downloads::Downloads;
use super::{Tier, TierError, local};

/// Enough to hide the latency of the bucket from a reader of a few hundred MB/s.
const READ_AHEAD_BYTES: u64 = 16 << 20;

/// Whether a reader is likely to need the blocks after the one that it asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    Sequential,
    Random,
}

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
            for index in first..end {
                if let Some(header) = local::header(journal, index).await? {
                    ordinal = header.first_ordinal;
                    break;
                }
            }

            // If a trim has moved the start meanwhile, the values do not belong together, and are read again.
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

/// Reads the cold range of one log, as it was at `boundary`.
pub(super) struct Cold<'a> {
    pub tier: &'a Tier,
    pub downloads: &'a Arc<Downloads>,
    pub journal: &'a Journal,
    pub boundary: Boundary,
}

impl Cold<'_> {
    fn shard(&self) -> ShardUid {
        self.journal.shard()
    }

    async fn chunks(&self, index: u64) -> Result<Vec<ChunkName>, BucketError> {
        self.downloads.chunks(self.shard(), index).await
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
            let access = if limits.records_max > 1 {
                Access::Sequential
            } else {
                Access::Random
            };
            let block = self
                .block_at(index, |it| it.next_ordinal > ordinal, access)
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

    /// The header of the first unexpired entry with a record from `ordinal` on, unless that entry is local. It needs no key.
    pub(super) async fn first_header(&self, ordinal: u64) -> Result<Option<Envelope>, TierError> {
        let local = self.boundary.local;
        let mut position = Resume {
            ordinal,
            ..self.boundary.start()
        };
        while self.boundary.has(position) {
            let index = self.seek(position).await?;
            if index >= local.log_index {
                break;
            }
            let block = self
                .block_at(index, |it| it.next_ordinal > ordinal, Access::Random)
                .await?;
            for entry in block.copies_from(index) {
                let header = *entry?.envelope();
                if header.position.index >= local.log_index || header.first_ordinal >= local.ordinal
                {
                    return Ok(None);
                }
                if header.record_count > 0 && header.next_ordinal() > ordinal {
                    return Ok(Some(header));
                }
                position.log_index = header.position.index + 1;
            }
        }
        Ok(None)
    }

    /// The start of the first block after the record `ordinal`, or of the local log. Missing chunks have no blocks.
    pub(super) async fn next_block(&self, ordinal: u64) -> Result<Resume, BucketError> {
        let Boundary { range, local, .. } = self.boundary;
        let target = Target::Ordinal(ordinal);
        let index = self
            .search(target, range.start_index, local.ordinal)
            .await?;
        let mut next = local.ordinal;
        for chunk in self.chunks(index).await? {
            if ordinal < chunk.first_ordinal {
                next = next.min(chunk.first_ordinal);
            } else if ordinal < chunk.next_ordinal {
                let block_end = match self.downloads.footer(chunk).await {
                    Ok(footer) => {
                        let mut ends = footer.blocks.iter().map(|block| block.next_ordinal);
                        ends.find(|end| ordinal < *end)
                    }
                    Err(error) if error.is_damage() => None,
                    Err(error) => return Err(error),
                };
                next = next.min(block_end.unwrap_or(chunk.next_ordinal));
            }
        }
        Ok(Resume {
            log_index: index.min(local.log_index),
            ordinal: next,
        })
    }

    /// Returns the index at which a read from `position` starts: an unexpired entry in the chunk with the next record. If that
    /// chunk is missing, it is an index that no chunk has.
    async fn seek(&self, position: Resume) -> Result<u64, BucketError> {
        let Boundary { range, local, .. } = self.boundary;
        let mut index = position.log_index.max(range.start_index);
        let chunks = self.chunks(index).await?;
        let mut chunk = chunks.into_iter().find(|it| it.contains(index));

        // The index of `position` is only a hint. If its chunk ends before the record, the ordinal decides.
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

        // The chunk may begin with expired entries.
        if chunk.is_none_or(|it| it.previous_time < range.expired_before) {
            index = index.max(self.first_unexpired().await?);
        }
        Ok(index)
    }

    /// Searches the listings from the index `from` on. `end_value` is the ordinal or the time at the end of the cold range.
    async fn search(&self, target: Target, from: u64, end_value: u64) -> Result<u64, BucketError> {
        let mut search = Search::new(target, from..self.boundary.local.log_index, end_value);
        while let Some(from) = search.next_listing() {
            search.take(from, &self.chunks(from).await?);
        }
        Ok(search.found())
    }

    /// Downloads the first block that `is_wanted`, from the one with entry `index` to the last one of the same chunk.
    ///
    /// Chunks may overlap. If one with the entry is damaged, the next is tried.
    async fn block_at(
        &self,
        index: u64,
        is_wanted: impl Fn(&Block) -> bool,
        access: Access,
    ) -> Result<Arc<BlockEntries>, BucketError> {
        let downloads = self.downloads;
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
                let found =
                    blocks.find(|block| is_wanted(block) || block.end_index == chunk.end_index);
                let block = *found.ok_or_else(|| missing(shard, index))?;
                let entries = downloads.block(chunk, block).await?;
                if access == Access::Sequential {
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

        // No chunk has served the entry. That is a finding, unless the chunk was deleted because it has expired.
        downloads.forget_listings(shard);
        let has_expired =
            matches!(failure, BucketError::Missing { .. }) && self.pass_deleted(index).await?;
        if !has_expired {
            self.tier.note_unreadable(shard, index, &failure);
        }
        Err(failure)
    }

    /// Returns whether entry `index`, whose chunk is missing, has expired according to the newest restore point. If so, moves
    /// the start of the range past it.
    ///
    /// The restore point has the trim horizon of another replica. This replica never reaches that horizon itself if the
    /// retention period has grown since.
    pub(super) async fn pass_deleted(&self, index: u64) -> Result<bool, BucketError> {
        let expired_end = self.downloads.expired_end(self.shard()).await?;
        if index < expired_end {
            let end = expired_end.min(self.boundary.local.log_index);
            self.journal.advance_cold_start(end);
        }
        Ok(index < expired_end)
    }

    /// Whether a read that has failed may have needed only entries that are now known to have expired.
    pub(super) fn has_start_moved(&self) -> bool {
        let range = self.journal.cold_range();
        range.is_none_or(|range| range.start_index > self.boundary.range.start_index)
    }

    /// Moves the start of the range past the chunks that have expired.
    pub(super) async fn pass_expired_chunks(&self) -> Result<ExpiryScan, BucketError> {
        let Boundary {
            local,
            high_watermark,
            mut range,
        } = self.boundary;
        // Another reader may have moved the start since the boundary was taken.
        let current_start = self.journal.cold_range().map_or(0, |it| it.start_index);
        range.start_index = range.start_index.max(current_start);

        let mut scan = ExpiryScan::new(range, high_watermark.last_arrival);
        let mut from = range.start_index;
        let mut may_have_more = range.expired_before > Timestamp::EPOCH;
        while may_have_more && from < local.log_index {
            let chunks = self.chunks(from).await?;
            may_have_more = !chunks.is_empty();
            for chunk in &chunks {
                // The horizon says nothing about entries that are not in the range yet.
                if chunk.first_index >= local.log_index {
                    may_have_more = false;
                    break;
                }
                may_have_more = scan.pass_chunk(chunk);
                // Entries without records at the end of a log may have no chunk.
                if scan.start_index >= chunk.end_index && chunk.next_ordinal >= local.ordinal {
                    scan.start_index = scan.start_index.max(local.log_index);
                }
                from = chunk.end_index;
                if !may_have_more {
                    break;
                }
            }
            self.journal
                .advance_cold_start(scan.start_index.min(local.log_index));
        }
        Ok(scan)
    }

    /// Moves the start of the range past all expired entries, also those within a chunk. Returns the new start.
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
            .any(|chunk| chunk.contains(index) && chunk.previous_time < range.expired_before)
        {
            // The horizon is within this chunk, so the headers of its entries decide.
            let is_unexpired = |block: &Block| block.last_time >= range.expired_before;
            match self.block_at(index, is_unexpired, Access::Random).await {
                Ok(block) => {
                    if let Some(first) = block.envelopes().next() {
                        scan.start_index = index.max(first.position.index);
                    }
                    let mut rest = block.envelopes().filter(|it| it.position.index >= index);
                    let _ = rest.all(|header| scan.pass(header.position.index + 1, header.time));
                }
                // The damage must fail only the readers of this block.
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
                |chunk: &ChunkName| chunk.end_index == index && chunk.next_ordinal >= local.ordinal;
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
                .block_at(index, |it| it.last_time >= time, Access::Random)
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

/// The error for an entry that no chunk has.
pub(super) fn missing(shard: ShardUid, index: u64) -> BucketError {
    BucketError::Missing {
        name: format!("in {} with entry {index}", ChunkName::folder(shard)),
    }
}
