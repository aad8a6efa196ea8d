//! A log that has lost entries which the bucket has: after a forced recovery, or on volumes that were rolled back (ADR 29).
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
    /// A listing or the newest restore point. It ends when both fit the log.
    Bucket,
    /// A round of the backup.
    Round,
}

pub(super) fn is_closed(group: &Group) -> bool {
    let end = group.journal().high_watermark();
    end.is_some_and(|it| it.phase == ShardPhase::Closed)
}

impl Tier {
    pub(super) fn note_loss(&self, shard: ShardUid, evidence: Evidence) {
        let losses = &mut self.lock().losses;
        if !losses.contains_key(&shard) {
            error!(%shard, "the bucket has entries that the log has lost, refusing puts");
        }
        let known = losses.entry(shard).or_insert(evidence);
        *known = evidence.max(*known);
        self.had_loss.store(true, Ordering::Relaxed);
    }

    pub(super) fn note_fitting_listing(&self, shard: ShardUid) {
        if self.had_loss.load(Ordering::Relaxed) {
            let losses = &mut self.lock().losses;
            if losses.get(&shard) == Some(&Evidence::Bucket) {
                losses.remove(&shard);
            }
        }
    }

    /// Fails if the leader's log lacks entries of the newest restore point, which may be in no chunk yet.
    pub(super) async fn check_continues_backup(&self, group: &Group) -> Result<(), TierError> {
        let shard = group.journal().shard();
        if self.lock().rewound.get(&shard) == Some(&group.replicated_term()) {
            return Ok(());
        }
        let span = self.downloads.newest_span(shard).await?;
        let has_end =
            || local::has_entry(group, span.end_index, span.last_checksum, span.has_diverged);
        if !has_end().await? {
            // A new leader may not have applied it yet.
            group.read_index().confirm().await?;
            if !has_end().await? {
                return Err(TierError::Diverged("the newest restore point".to_owned()));
            }
        }
        Ok(())
    }

    /// Marks the chunks of the local log that have other entries. Only the leader can tell that a chunk is ahead of the log.
    pub(super) async fn set_aside(&self, group: &Group) -> Result<(), TierError> {
        let journal = group.journal();
        let mut from = journal.visible().ok_or(LogError::Reloading)?.start;
        let mut seen = String::new();
        loop {
            let mut chunks = self.bucket.chunks(journal.shard(), from, PAGE).await?;
            chunks.retain(|it| it.to_string() > seen);
            let Some(last) = chunks.last().copied() else {
                return Ok(());
            };
            // After the listing, so that the log has all that its own leaders have uploaded.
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
            // The next page may have more chunks with that end.
            from = last.end_index - 1;
            seen = last.to_string();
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

    /// A restore point has entries that this log lacks. The shard refuses puts and uploads nothing, until it is closed.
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
            tier.had_loss.load(Ordering::Relaxed)
                && !is_closed(self.group())
                && tier.lock().losses.contains_key(&self.uid())
        })
    }

    /// For the leader of a closed or internal shard: sets aside the chunks with lost entries, and uploads all local records that
    /// no chunk has. Returns the index before which the entries are in chunks.
    pub async fn rechunk(&self) -> Result<u64, ReadError> {
        self.load().await?;
        let tier = self.shared().tier.get();
        let tier = tier.ok_or_else(|| ReadError::Unavailable("no bucket is set".to_owned()))?;
        tier.set_aside(self.group()).await?;
        let term = self.group().replicated_term();
        tier.lock().rewound.insert(self.uid(), term);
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
