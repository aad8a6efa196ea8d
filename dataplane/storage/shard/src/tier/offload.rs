//! Offloads entries: each replica trims whole chunks from its log, right after it has read them back from the bucket.

use std::sync::Arc;
use std::time::Duration;

use anabranch_bucket::{BucketError, Footer};
use anabranch_domain::shard_state::RecentCalls;
use anabranch_domain::tiering::{ChunkName, Space, TierPolicy};
use anabranch_domain::{ShardUid, Timestamp};
use anabranch_raft::{Group, Journal};
use anabranch_store::LogError;
use anabranch_store::entry::Entry;
use tracing::warn;

use super::cold::missing;
use super::upload::Uploaded;
use super::{Tier, TierError, local, upload};
use crate::ShardHandle;

/// How many chunks of one shard a round trims.
const TRIMS_MAX: usize = 8;
/// The chunks of one listing.
const PAGE: usize = 64;
/// A follower that waits for a chunk lists the bucket at growing intervals, up to this one.
const WAIT_MAX: Duration = Duration::from_mins(10);
/// Replaces [`WAIT_MAX`] while disk space is low.
const WAIT_MAX_IF_LOW: Duration = Duration::from_secs(10);

/// What a replica knows of the chunk at the start of its log.
#[derive(Clone, Debug)]
pub(super) struct NextTrim {
    first_index: u64,
    /// The chunk's last time, or an earlier one. `None` if the log had no records.
    time: Option<Timestamp>,
    /// The next ordinal of the shard when `time` was read.
    next_ordinal: u64,
    missed: Option<Missed>,
    /// The last listing, if it includes the chunk. It is kept because a listing costs as much as an upload.
    listed: Option<Arc<[ChunkName]>>,
}

/// When the first and the last listing lacked a usable chunk.
#[derive(Clone, Copy, Debug)]
struct Missed {
    first: Timestamp,
    last: Timestamp,
}

impl NextTrim {
    async fn of(group: &Group, first_index: u64, next_ordinal: u64) -> Result<Self, LogError> {
        let mut time = None;
        if upload::has_local_records(group).await? {
            let first = local::header(group.journal(), first_index).await?;
            time = Some(first.map_or(Timestamp::EPOCH, |it| it.time));
        }
        Ok(Self {
            first_index,
            time,
            next_ordinal,
            missed: None,
            listed: None,
        })
    }

    fn note_missed(&mut self, now: Timestamp) {
        let first = self.missed.map_or(now, |missed| missed.first);
        self.missed = Some(Missed { first, last: now });
    }

    /// Whether the next listing must wait. The pause is as long as the chunk has been missing, up to a limit.
    fn is_waiting(&self, policy: TierPolicy) -> bool {
        let longest = match policy.space {
            Space::Enough => WAIT_MAX,
            Space::Low => WAIT_MAX_IF_LOW,
        };
        self.missed.is_some_and(|Missed { first, last }| {
            let pause = last.saturating_since(first).min(longest);
            (last..last.plus(pause)).contains(&policy.now)
        })
    }
}

/// Lowers the trim horizon of the cold range to the time of entry `first`, before that entry joins the range.
///
/// A horizon from a clock that was ahead must not expire entries that arrived after the clock was corrected. With a correct
/// clock, this changes nothing.
async fn keep_horizon_before(journal: &Arc<Journal>, first: u64) -> Result<(), LogError> {
    let time = local::header(journal, first)
        .await?
        .map_or(Timestamp::EPOCH, |it| it.time);
    let lowered = journal.with_mut(|state| {
        if let Some(cold) = &mut state.cold {
            cold.expired_before = cold.expired_before.min(time);
        }
    });
    lowered.ok_or(LogError::Reloading)
}

/// A chunk that was read back from the bucket.
struct Verified {
    chunk: ChunkName,
    /// The size of its entries, without compression.
    bytes: u64,
}

impl Tier {
    /// Trims the chunks that are due. Returns their number.
    pub(super) async fn offload(
        &self,
        shard: &ShardHandle,
        policy: TierPolicy,
        next_trim: &mut Option<NextTrim>,
        uploaded: &mut Option<Uploaded>,
    ) -> Result<usize, TierError> {
        let group = shard.group();
        let journal = shard.journal();
        let end = journal.high_watermark().ok_or(LogError::Reloading)?;
        let mut first = journal.visible().ok_or(LogError::Reloading)?.start;
        let is_current = |next: &NextTrim| {
            next.first_index == first
                && (next.time.is_some() || next.next_ordinal == end.next_ordinal)
        };
        let next = match next_trim {
            Some(next) if is_current(next) => next,
            other => other.insert(NextTrim::of(group, first, end.next_ordinal).await?),
        };

        // Entries stay local while an SDK may retry their calls, because a new leader finds these calls only in its local log.
        let may_be_retried =
            |time: Timestamp| time <= policy.now && policy.now < time.plus(RecentCalls::AGE_MAX);
        let is_due = |time| policy.is_trim_due(time, end.last_arrival) && !may_be_retried(time);
        let is_not_uploaded = uploaded.is_some_and(|it| it.end_index <= first);
        if !next.time.is_some_and(is_due) || is_not_uploaded || next.is_waiting(policy) {
            return Ok(0);
        }

        let chunks = match next.listed.take() {
            Some(listed) => listed,
            None => self.list_for_trim(journal.shard(), first).await?,
        };
        for trimmed in 0..TRIMS_MAX {
            let Some(chunk) = chunks.iter().find(|it| it.contains(first)) else {
                if trimmed == 0 {
                    next.note_missed(policy.now);
                    let was_uploaded = uploaded.take().is_some();
                    self.fill_gap(group, first, &chunks).await?;
                    if was_uploaded {
                        return Err(missing(journal.shard(), first).into());
                    }
                }
                return Ok(trimmed);
            };
            if !is_due(chunk.last_time) {
                next.first_index = first;
                next.time = Some(chunk.last_time);
                next.listed = Some(Arc::clone(&chunks));
                return Ok(trimmed);
            }
            let Some(Verified { chunk, bytes }) =
                self.verify_any(group, first, &chunks, is_due).await?
            else {
                next.note_missed(policy.now);
                return Ok(trimmed);
            };

            keep_horizon_before(journal, first).await?;
            let _no_trim_by_count = shard.shared().offloads.read().await;
            if self.state.lock().paused.is_some() {
                return Ok(trimmed);
            }
            group
                .offload_through(chunk.end_index - 1, chunk.last_time)
                .await?;
            self.metrics.offloaded_bytes.inc_by(bytes);
            first = chunk.end_index;
        }
        Ok(TRIMS_MAX)
    }

    /// Lists the chunks from entry `first` on, without those that are set aside.
    async fn list_for_trim(
        &self,
        shard: ShardUid,
        first: u64,
    ) -> Result<Arc<[ChunkName]>, BucketError> {
        let objects = self.bucket.chunk_objects(shard, first, PAGE).await?;
        if objects.iter().all(|object| !object.is_set_aside) {
            return Ok(objects.into_iter().map(|object| object.name).collect());
        }
        // A cached listing may be older than the markers. After the trim, readers would use the chunks that are set aside.
        self.downloads.forget_listings(shard);
        Ok(self.bucket.chunks(shard, first, PAGE).await?.into())
    }

    /// Uploads one chunk of the entries from `first` to the next chunk, if there is one, and reads it back. The leader may no
    /// longer have them.
    pub(super) async fn fill_gap(
        &self,
        group: &Group,
        first: u64,
        chunks: &[ChunkName],
    ) -> Result<(), TierError> {
        let end = group.journal().visible().ok_or(LogError::Reloading)?.end;
        if let Some(next) = chunks.first().filter(|it| it.end_index <= end) {
            local::check_same_log(group, next).await?;
            warn!(shard = %next.shard, index = first, "chunk missing in the bucket, uploading it again");
            self.state.lock().unverified_gaps.insert(next.shard, first);
            let chunk = self
                .put_chunk(group, first..next.first_index, None, u64::MAX)
                .await?;
            self.verify(group.journal(), chunk).await?;
            self.state.lock().unverified_gaps.remove(&next.shard);
        }
        Ok(())
    }

    /// Finds an intact chunk with entry `first` that is due. Returns `None` while the log ends before a chunk that it must be
    /// compared with. If all such chunks are damaged, uploads one again and fails.
    async fn verify_any(
        &self,
        group: &Group,
        first: u64,
        chunks: &[ChunkName],
        is_due: impl Fn(Timestamp) -> bool,
    ) -> Result<Option<Verified>, TierError> {
        let end = group.journal().visible().ok_or(LogError::Reloading)?.end;
        let mut damaged = None;
        for chunk in chunks
            .iter()
            .filter(|chunk| chunk.contains(first) && is_due(chunk.last_time))
        {
            // A reader takes any chunk with its entry, so all of them must be of this log.
            let overlaps =
                |other: &&ChunkName| other.end_index > first && other.first_index < chunk.end_index;
            for other in chunks.iter().filter(overlaps) {
                if other.end_index > end {
                    return Ok(None);
                }
                local::check_same_log(group, other).await?;
            }
            match self.verify(group.journal(), *chunk).await {
                Ok(bytes) => {
                    return Ok(Some(Verified {
                        chunk: *chunk,
                        bytes,
                    }));
                }
                Err(TierError::Bucket(error)) if error.is_damage() => {
                    damaged.get_or_insert((chunk, error));
                }
                Err(error) => return Err(error),
            }
        }

        let Some((chunk, error)) = damaged else {
            return Ok(None);
        };
        self.replace_chunk(group, *chunk, &error).await?;
        Err(error.into())
    }

    /// Downloads a chunk and decodes it as a reader would. Returns the size of its entries.
    pub(super) async fn verify(
        &self,
        journal: &Journal,
        chunk: ChunkName,
    ) -> Result<u64, TierError> {
        let _memory = self.reserve(u64::from(chunk.bytes) + (1 << 20)).await;
        let name = chunk.to_string();
        let bytes = self.bucket.get(&name).await?;
        let check = move || {
            let footer = Footer::of_object(&name, &bytes)?;
            footer.check_is_of(&chunk)?;
            let mut last = None;
            for block in &footer.blocks {
                for entry in block.decode_in(&name, &bytes)?.all() {
                    last = Some(entry?.envelope().checksum(chunk.shard));
                }
            }
            if bytes.len() != chunk.bytes as usize || last != Some(chunk.last_checksum) {
                return Err(BucketError::damaged(&name, "it differs from its name").into());
            }
            Ok(footer
                .blocks
                .iter()
                .map(|block| u64::from(block.raw_bytes()))
                .sum())
        };
        journal.read_blocking(check).await
    }

    /// The bucket's copy of a damaged local entry.
    pub(super) async fn copy_of(&self, journal: &Arc<Journal>, index: u64) -> Option<Entry> {
        let chunks = self
            .bucket
            .chunks(journal.shard(), index, PAGE)
            .await
            .ok()?;
        let visible = journal.visible()?;
        for chunk in chunks.iter().filter(|it| it.contains(index)) {
            // This download is outside of the memory budget, because an upload that holds all of it may wait for this repair.
            let Ok(entries) = self.bucket.get_chunk(chunk).await else {
                continue;
            };
            let rest = &entries[usize::try_from(index - chunk.first_index).ok()?..];
            // If the chunk and the log have the same header at or after `index`, they have the same entries up to there.
            for entry in rest
                .iter()
                .filter(|entry| visible.contains(&entry.key().index))
            {
                match local::header(journal, entry.key().index).await.ok()? {
                    Some(own) if own == *entry.envelope() => return rest.first().cloned(),
                    Some(_) => break,
                    None => {}
                }
            }
        }
        None
    }
}
