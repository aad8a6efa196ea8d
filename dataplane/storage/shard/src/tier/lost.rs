//! Handles a log that has lost entries which the bucket has. This happens after a forced recovery, and on volumes that were rolled
//! back (ADR 29).
//!
//! Such a log uploads nothing, so a restore still gets what it has lost. An open shard also refuses puts, because new records would
//! get the ordinals of lost ones. A closed or internal shard sets the chunks of the lost entries aside, and uploads its own: by
//! itself if the newest restore point does not need them, and otherwise when a round of the backup asks for it.

use std::sync::atomic::Ordering;

use anabranch_domain::tiering::{ShardEnd, Space, TierPolicy};
use anabranch_domain::{ShardPhase, ShardUid};
use anabranch_raft::Group;
use anabranch_shard_api::ReadError;
use anabranch_store::LogError;
use bytes::Bytes;
use tracing::{error, warn};

use super::downloads::PAGE;
use super::{Tier, TierError, local};
use crate::ShardHandle;

/// What has shown that an open shard has lost entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Evidence {
    /// A listing or the newest restore point differs from the log. The loss ends when both match the log again.
    Bucket,
    /// A backup round has found that the last restore point has entries that the log lacks.
    Round,
}

pub(super) fn is_closed(group: &Group) -> bool {
    let end = group.journal().high_watermark();
    end.is_some_and(|it| it.phase == ShardPhase::Closed)
}

impl Tier {
    /// Whether any shard has had lost entries since the process started.
    pub(crate) fn had_loss(&self) -> bool {
        self.had_loss.load(Ordering::Relaxed)
    }

    /// Makes the shard refuse puts. Stronger evidence replaces weaker evidence.
    pub(super) fn note_loss(&self, shard: ShardUid, evidence: Evidence) {
        let losses = &mut self.state.lock().losses;
        if !losses.contains_key(&shard) {
            error!(%shard, "the bucket has entries that the log has lost, refusing puts");
        }
        let known = losses.entry(shard).or_insert(evidence);
        *known = evidence.max(*known);
        self.had_loss.store(true, Ordering::Relaxed);
    }

    /// Ends a loss that only the bucket had shown, because the bucket now matches the log.
    pub(super) fn note_matching_listing(&self, shard: ShardUid) {
        if self.had_loss.load(Ordering::Relaxed) {
            let losses = &mut self.state.lock().losses;
            if losses.get(&shard) == Some(&Evidence::Bucket) {
                losses.remove(&shard);
            }
        }
    }

    /// Fails if the leader's log lacks entries of the newest restore point, which may be in no chunk yet.
    pub(super) async fn check_continues_backup(&self, group: &Group) -> Result<(), TierError> {
        let shard = group.journal().shard();
        if self.state.lock().rewound.get(&shard) == Some(&group.replicated_term()) {
            return Ok(());
        }
        let span = self.downloads.newest_span(shard).await?;
        let has_end =
            || local::has_entry(group, span.end_index, span.last_checksum, span.has_diverged);
        if !has_end().await? {
            // A new leader may not have applied the entry yet.
            group.read_index().confirm().await?;
            if !has_end().await? {
                return Err(TierError::Diverged("the newest restore point".to_owned()));
            }
        }
        Ok(())
    }

    /// Writes a marker for each chunk whose entries differ from the local log, so that listings leave the chunk out. Only the
    /// leader can tell that a chunk is ahead of the log.
    pub(super) async fn set_aside(&self, group: &Group) -> Result<(), TierError> {
        let journal = group.journal();
        let mut from = journal.visible().ok_or(LogError::Reloading)?.start;
        let mut last_name = String::new();
        loop {
            let mut chunks = self.bucket.chunks(journal.shard(), from, PAGE).await?;
            chunks.retain(|chunk| chunk.to_string() > last_name);
            let Some(last) = chunks.last().copied() else {
                return Ok(());
            };

            // The leadership is confirmed after the listing, so that the log has every entry that a leader of it has uploaded.
            group.read_index().confirm().await?;
            let end = journal.visible().ok_or(LogError::Reloading)?.end;
            group.sync_through(end).await?;
            for chunk in chunks {
                if chunk.end_index <= end {
                    match local::check_same_log(group, &chunk).await {
                        Ok(()) => continue,
                        Err(TierError::Diverged(_)) => {}
                        Err(error) => return Err(error),
                    }
                }
                self.bucket.put(&chunk.lost_marker(), Bytes::new()).await?;
                warn!(%chunk, "set aside a chunk with entries that the log has lost");
            }

            // The next page may have more chunks with the same end, so the listings overlap.
            from = last.end_index - 1;
            last_name = last.to_string();
        }
    }
}

impl ShardHandle {
    /// Whether the log has all entries of `span`, as far as it can tell. Call it on a confirmed leader.
    pub(crate) async fn has_end_of(&self, span: &ShardEnd) -> Result<bool, ReadError> {
        let index = span.end_index;
        let checksum = span.last_checksum;
        Ok(local::has_entry(self.group(), index, checksum, span.has_diverged).await?)
    }

    /// Notes that a restore point has entries that this log lacks. The shard refuses puts and uploads nothing, until it is closed.
    pub fn note_lost_entries(&self) {
        if let Some(tier) = self.shared().tier.get()
            && !is_closed(self.group())
        {
            tier.note_loss(self.uid(), Evidence::Round);
        }
    }

    /// Whether the shard is open, and the bucket is known to have entries that its log has lost.
    pub(crate) fn has_lost_entries(&self) -> bool {
        self.shared().tier.get().is_some_and(|tier| {
            tier.had_loss()
                && !is_closed(self.group())
                && tier.state.lock().losses.contains_key(&self.uid())
        })
    }

    /// For the leader of a closed or internal shard: sets aside the chunks with lost entries, and uploads all local records that
    /// no chunk has. Returns the index before which the entries are in chunks.
    pub async fn rechunk(&self) -> Result<u64, ReadError> {
        self.load().await?;
        let tier = self
            .shared()
            .tier
            .get()
            .ok_or_else(|| ReadError::Unavailable("no bucket is set".to_owned()))?;
        tier.set_aside(self.group()).await?;
        let term = self.group().replicated_term();
        tier.state.lock().rewound.insert(self.uid(), term);

        // With a chunk size of zero, every record is due for its upload.
        let at_once = TierPolicy {
            local_retention: tier.settings.local_retention,
            space: Space::Enough,
            now: self.shared().clock.now(),
            chunk_bytes: 0,
        };
        let end = self.journal().visible().ok_or(LogError::Reloading)?.end;
        let mut known = None;
        loop {
            let has_more = tier.upload(self.group(), at_once, &mut known).await?;
            let uploaded = known.ok_or(LogError::Reloading)?.end_index;
            if !has_more || uploaded >= end {
                return Ok(uploaded);
            }
        }
    }
}
