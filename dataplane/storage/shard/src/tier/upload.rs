//! Uploads the committed entries of a shard as chunks. Only the leader uploads.
//!
//! A leader continues after the chunks that its own listing shows, so a change of the leader needs no agreement.
//!
//! **Invariant:** in a cluster, a leader uploads a chunk only after the one before it was read back. New replicas rely on that,
//! because they [do not copy](super::moves) what the chunks have.

use std::ops::Range;
use std::time::Duration;

use anabranch_bucket::{BucketError, build_chunk};
use anabranch_domain::tiering::{ChunkName, Space, TierPolicy, Waiting};
use anabranch_domain::{HighWatermark, ShardPhase, Timestamp};
use anabranch_raft::{Group, Journal};
use anabranch_store::LogError;

use super::downloads::PAGE;
use super::{Tier, TierError, local};

/// How many chunks of one shard a round uploads.
const UPLOADS_MAX: usize = 4;
/// A restore depends on a chunk from its upload on, but a chunk is usually verified only when its entries are trimmed. If the
/// local retention is longer than this, a single server too verifies the chunk right after the upload.
const UNVERIFIED_MAX: Duration = Duration::from_mins(10);

/// What a leader knows of its shard's chunks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Uploaded {
    /// The leader's term at the listing. `None` without other replicas.
    term: Option<u64>,
    /// All local entries before this index are uploaded.
    pub end_index: u64,
    /// The time of the entry before `end_index`.
    previous_time: Option<Timestamp>,
    /// The listed chunk that ends at `end_index`. Its leader may have stopped before it had read the chunk back.
    unverified: Option<ChunkName>,
    /// Where listed chunks continue after a gap, or where a truncated one ends.
    gap_end: Option<u64>,
    /// Set if the bucket was not listed, because the local log had no records. It is the shard's next ordinal at that moment.
    unlisted_at: Option<u64>,
    /// `None` until an entry waits.
    pub backlog: Option<Backlog>,
}

/// The entries that wait while a leader cannot upload. If the chunks were never listed, the whole local log counts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stalled {
    first_index: u64,
    pub backlog: Backlog,
}

impl Stalled {
    /// `None` if no entry waits.
    pub(super) async fn of(
        group: &Group,
        uploaded: Option<Uploaded>,
        earlier: Option<Self>,
    ) -> Result<Option<Self>, LogError> {
        let visible = group.journal().visible().ok_or(LogError::Reloading)?;
        let first_index = visible.start.max(uploaded.map_or(0, |it| it.end_index));
        if first_index >= visible.end {
            return Ok(None);
        }
        let backlog = match earlier {
            Some(earlier) if earlier.first_index == first_index => earlier.backlog,
            _ => Backlog::of(group, first_index..visible.end).await?,
        };
        Ok(Some(Self {
            first_index,
            backlog,
        }))
    }
}

/// The entries that are not uploaded yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    first_ordinal: u64,
    /// The arrival time of the first entry.
    since: Timestamp,
    /// Their size when the log had appended `appended_bytes`.
    bytes: u64,
    appended_bytes: u64,
}

fn appended_bytes(journal: &Journal) -> u64 {
    journal.with(|state| state.appended_bytes).unwrap_or(0)
}

impl Backlog {
    pub(super) async fn of(group: &Group, indexes: Range<u64>) -> Result<Self, LogError> {
        let appended_bytes = appended_bytes(group.journal());
        let first = local::intact_header(group, indexes.start).await?;
        Ok(Self {
            first_ordinal: first.first_ordinal,
            since: first.time,
            bytes: local::estimate_bytes(group.journal(), indexes).await?,
            appended_bytes,
        })
    }

    pub(super) fn waiting(self, journal: &Journal, end: HighWatermark) -> Waiting {
        Waiting {
            records: end.next_ordinal.saturating_sub(self.first_ordinal),
            bytes: self.bytes(journal),
            since: self.since,
            is_closed: end.phase == ShardPhase::Closed,
        }
    }

    /// The size of the entries now, including those that were appended since the estimate.
    pub(super) fn bytes(self, journal: &Journal) -> u64 {
        // The count starts again when the log is reloaded.
        let appended = appended_bytes(journal);
        let growth = appended
            .checked_sub(self.appended_bytes)
            .unwrap_or(appended);
        self.bytes + growth
    }
}

impl Uploaded {
    /// Whether this still describes the log, whose start and leader may have changed.
    pub(super) fn is_current(&self, group: &Group) -> bool {
        let start = group.journal().visible().map(|it| it.start);
        let next_ordinal = group.journal().high_watermark().map(|it| it.next_ordinal);
        self.term == group.replicated_term()
            && (self.unlisted_at.is_none() || self.unlisted_at == next_ordinal)
            && start.is_some_and(|start| start <= self.end_index)
            && self.gap_end.is_none_or(|end| self.end_index < end)
    }

    pub(super) fn is_listed(&self) -> bool {
        self.unlisted_at.is_none()
    }
}

/// Whether the local log has a committed record.
pub(super) async fn has_local_records(group: &Group) -> Result<bool, LogError> {
    let journal = group.journal();
    let visible = journal.visible().ok_or(LogError::Reloading)?;
    let end = journal.high_watermark().ok_or(LogError::Reloading)?;
    if visible.is_empty() || end.next_ordinal == 0 {
        return Ok(false);
    }
    let first = local::header(journal, visible.start).await?;
    Ok(first.is_none_or(|it| it.first_ordinal < end.next_ordinal))
}

impl Tier {
    /// Lists the chunks from the start of the local log on, and finds the first entry that no whole chunk has. Fails with
    /// [`TierError::Diverged`] if a chunk has other entries than the log.
    pub(super) async fn list_uploaded(&self, group: &Group) -> Result<Uploaded, TierError> {
        let journal = group.journal();
        let mut uploaded = Uploaded {
            term: group.replicated_term(),
            end_index: journal.visible().ok_or(LogError::Reloading)?.start,
            previous_time: None,
            unverified: None,
            gap_end: None,
            unlisted_at: None,
            backlog: None,
        };
        let next_ordinal = journal.high_watermark().map(|it| it.next_ordinal);
        let mut needs_listing = has_local_records(group).await?;
        if !needs_listing {
            uploaded.unlisted_at = Some(next_ordinal.ok_or(LogError::Reloading)?);
        }
        while needs_listing {
            let from = uploaded.end_index;
            let chunks = self
                .bucket
                .listed_chunks(journal.shard(), from, PAGE)
                .await?;
            let end = journal.visible().ok_or(LogError::Reloading)?.end;
            for listed in &chunks {
                let chunk = &listed.name;
                if chunk.end_index > end {
                    check_not_rolled_back(group, chunk).await?;
                }
                local::check_same_log(group, chunk).await?;
                if listed.is_whole() && chunk.contains(uploaded.end_index) {
                    uploaded.end_index = chunk.end_index;
                    uploaded.previous_time = Some(chunk.last_time);
                    uploaded.unverified = Some(*chunk);
                }
            }

            let starts = chunks.iter().map(|it| it.name.first_index);
            uploaded.gap_end = starts.filter(|it| *it > uploaded.end_index).min();
            // A chunk that still has the next entry is truncated. The same entries and times give the same name, so the next
            // upload replaces that chunk.
            let mut names = chunks.iter().map(|it| it.name);
            if let Some(truncated) = names.find(|it| it.contains(uploaded.end_index)) {
                uploaded.gap_end = Some(truncated.end_index);
                if truncated.first_index == uploaded.end_index {
                    uploaded.previous_time = Some(truncated.previous_time);
                }
            }
            needs_listing = chunks.len() == PAGE && uploaded.end_index > from;
        }
        Ok(uploaded)
    }

    /// Uploads the chunks that are due. Returns whether there are more.
    pub(super) async fn upload(
        &self,
        group: &Group,
        policy: TierPolicy,
        known: &mut Option<Uploaded>,
    ) -> Result<bool, TierError> {
        let journal = group.journal();
        for _ in 0..UPLOADS_MAX {
            let uploaded = match known {
                Some(uploaded) if uploaded.is_current(group) => uploaded,
                _ => {
                    let listed = self.list_uploaded(group).await?;
                    if listed.is_listed() {
                        self.check_continues_backup(group).await?;
                    }
                    known.insert(listed)
                }
            };

            let end = journal.high_watermark().ok_or(LogError::Reloading)?;
            let indexes = uploaded.end_index..end.end_index;
            if indexes.is_empty() {
                return Ok(false);
            }
            let backlog = match uploaded.backlog {
                Some(backlog) => backlog,
                None => *uploaded
                    .backlog
                    .insert(Backlog::of(group, indexes.clone()).await?),
            };
            let waiting = backlog.waiting(journal, end);
            let is_due = policy.is_upload_due(&waiting) || uploaded.gap_end.is_some();
            if !is_due || uploaded.unlisted_at.is_some() {
                return Ok(false);
            }

            // A chunk must have only entries that survive a power loss.
            let upload_end = uploaded.gap_end.unwrap_or(indexes.end);
            group.sync_through(upload_end).await?;
            let is_in_cluster = !group.repair().is_single_server();
            if is_in_cluster && let Some(listed) = uploaded.unverified {
                self.verify_or_replace(group, listed).await?;
                uploaded.unverified = None;
            }
            let previous_time = uploaded.previous_time;
            // After a lost response, the retry may have more entries. Readers accept the overlap.
            let chunk = self
                .put_chunk(
                    group,
                    indexes.start..upload_end,
                    previous_time,
                    waiting.bytes,
                )
                .await?;
            let is_trimmed_late =
                policy.space == Space::Enough && policy.local_retention > UNVERIFIED_MAX;
            if is_in_cluster || is_trimmed_late {
                self.verify(journal, chunk).await?;
            }
            uploaded.end_index = chunk.end_index;
            uploaded.previous_time = Some(chunk.last_time);
            uploaded.backlog = None;
            self.count_upload(&chunk);
        }
        Ok(true)
    }

    /// Reads `chunk` back. If it is damaged, uploads its local entries again.
    pub(super) async fn verify_or_replace(
        &self,
        group: &Group,
        chunk: ChunkName,
    ) -> Result<(), TierError> {
        match self.verify(group.journal(), chunk).await {
            Err(TierError::Bucket(error)) if error.is_damage() => {
                self.replace_chunk(group, chunk, &error).await
            }
            verified => verified.map(drop),
        }
    }

    /// Uploads the local entries of a damaged `chunk` again, and reads them back.
    pub(super) async fn replace_chunk(
        &self,
        group: &Group,
        chunk: ChunkName,
        error: &BucketError,
    ) -> Result<(), TierError> {
        tracing::warn!(%error, "uploading a chunk again");
        let journal = group.journal();
        let start = journal.visible().ok_or(LogError::Reloading)?.start;
        let mut first = start.max(chunk.first_index);
        while first < chunk.end_index {
            let previous_time = (first == chunk.first_index).then_some(chunk.previous_time);
            let again = self
                .put_chunk(group, first..chunk.end_index, previous_time, u64::MAX)
                .await?;
            self.verify(journal, again).await?;
            first = again.end_index;
        }
        Ok(())
    }

    /// Uploads one chunk that starts with the first of the entries `indexes`. `bytes` is an estimate of the size of all of them.
    #[tracing::instrument(name = "upload", skip_all, fields(shard = %group.journal().shard()))]
    pub(super) async fn put_chunk(
        &self,
        group: &Group,
        indexes: Range<u64>,
        previous_time: Option<Timestamp>,
        bytes: u64,
    ) -> Result<ChunkName, TierError> {
        // An estimate can be far too low, so the read has a limit that follows from it.
        let bytes_max = bytes
            .saturating_mul(2)
            .max(1 << 20)
            .min(self.settings.chunk_bytes);
        let _memory = self.reserve(2 * bytes_max).await;
        let mut entries = local::entries(group, indexes, bytes_max).await?;

        // The chunk ends where the arrival time goes back, so that its last time is also its latest.
        let goes_back = entries
            .windows(2)
            .position(|pair| pair[1].envelope().time < pair[0].envelope().time);
        entries.truncate(goes_back.map_or(entries.len(), |at| at + 1));
        if entries.is_empty() {
            return Err(LogError::Reloading.into());
        }

        self.note_keys(group, &entries);
        let build = move || Ok::<_, LogError>(build_chunk(&entries, previous_time));
        let (chunk, bytes) = group.journal().read_blocking(build).await?;
        self.bucket.put(&chunk.to_string(), bytes).await?;
        self.metrics.uploads.inc();
        Ok(chunk)
    }
}

/// Fails if `chunk` ends after the log, even once the leadership is confirmed.
///
/// Chunks have only committed entries, and a confirmed leader has applied all of those.
async fn check_not_rolled_back(group: &Group, chunk: &ChunkName) -> Result<(), TierError> {
    group.read_index().confirm().await?;
    if group.journal().visible().ok_or(LogError::Reloading)?.end < chunk.end_index {
        return Err(TierError::Diverged(chunk.to_string()));
    }
    Ok(())
}
