//! Checks the bucket when a replica moves: which entries the new replica need not copy, and whether the old one has entries
//! that the bucket has lost (ADR 29).
//!
//! Three moves can replace all replicas long before the local retention ends. So each move lists the chunks again, and relies
//! on no earlier listing. It does not download them, because leaders have read each chunk back after its upload.

use std::ops::Range;
use std::time::Duration;

use anabranch_bucket::CHUNKS_PAGE;
use anabranch_domain::shard_state::RecentCalls;
use anabranch_domain::tiering::{Space, covered_end};
use anabranch_domain::{ShardUid, Timestamp};
use anabranch_raft::{Group, InBucket};
use anabranch_store::LogError;
use tokio::time::timeout;
use tracing::warn;

use super::upload::{Backlog, has_local_records};
use super::{Tier, TierError, local};

/// How long a step of a move waits for the bucket. It is less than the operator waits for the step.
const TIMEOUT: Duration = Duration::from_secs(10);

impl Tier {
    /// The time of the shard's last round, if its entries may leave the volume and its tiering works.
    fn last_offload_round(&self, shard: ShardUid) -> Option<Timestamp> {
        let state = self.state.lock();
        let progress = state.progress.get(&shard)?;
        let is_working = state.paused.is_none()
            && !state.losses.contains_key(&shard)
            && progress.lasting_failure().is_none();
        progress.last_offload_round.filter(|_| is_working)
    }

    /// The entries of the leader's log that a new replica can leave in the bucket. There are none while the bucket fails, so
    /// that a lost replica is replaced without it.
    pub(crate) async fn not_to_copy(&self, group: &Group) -> Option<InBucket> {
        let shard = group.journal().shard();
        let now = self.last_offload_round(shard)?;
        match timeout(TIMEOUT, self.list_old_entries(group, now)).await {
            Ok(Ok(in_bucket)) => return in_bucket,
            Ok(Err(error)) => warn!(%shard, %error, "chunks not confirmed, copying the whole log"),
            Err(_) => warn!(%shard, "the bucket is too slow, copying the whole log"),
        }
        None
    }

    /// Follows the chunks from the start of the log to the first gap, or to the entries whose calls may be retried. A leader
    /// finds such calls only in its local log.
    async fn list_old_entries(
        &self,
        group: &Group,
        now: Timestamp,
    ) -> Result<Option<InBucket>, TierError> {
        let journal = group.journal();
        let mut rest = journal.visible().ok_or(LogError::Reloading)?;
        let mut newest = Timestamp::EPOCH;
        let mut last = None;
        loop {
            let from = rest.start;
            let chunks = self
                .bucket
                .whole_chunks(journal.shard(), from, CHUNKS_PAGE)
                .await?;
            for chunk in &chunks {
                let is_old = chunk.last_time.plus(RecentCalls::AGE_MAX) <= now;
                if is_old && chunk.contains(rest.start) && chunk.end_index <= rest.end {
                    rest.start = chunk.end_index;
                    newest = newest.max(chunk.last_time);
                    last = Some(*chunk);
                }
            }
            if chunks.len() < CHUNKS_PAGE || rest.start == from {
                break;
            }
        }

        let Some(last) = last else {
            return Ok(None);
        };
        // The leader that uploaded this chunk had compared the earlier ones with its log, and they had been read back.
        local::check_same_log(group, &last).await?;
        self.verify(journal, last).await?;
        let last_index = last.end_index - 1;
        Ok(Some(InBucket { last_index, newest }))
    }

    /// Whether the log of a removed replica may be deleted. The remaining replicas may have left its entries in the bucket, so
    /// it stays until a listing shows no gap, and no missing end. Do not ask for the log of an internal shard, which each replica
    /// has in full.
    pub(crate) async fn release_log(&self, group: &Group, now: Timestamp) -> bool {
        match timeout(TIMEOUT, self.fill_all_gaps(group, now)).await {
            Ok(Ok(is_complete)) => is_complete,
            // A log that is damaged, or has another history, can fill no gap.
            Ok(Err(TierError::Diverged(_) | TierError::Log(LogError::Destroyed))) => true,
            Ok(Err(TierError::Log(error))) => error.is_damage(),
            Ok(Err(TierError::Bucket(_))) | Err(_) => false,
        }
    }

    /// Uploads the local entries that are missing before a chunk. Returns whether no such gap is left.
    async fn fill_all_gaps(&self, group: &Group, now: Timestamp) -> Result<bool, TierError> {
        let journal = group.journal();
        let shard = journal.shard();
        journal.load().await?;
        if !has_local_records(group).await? {
            return Ok(true);
        }
        let is_paused = || self.state.lock().paused.is_some();
        let mut rest = journal.visible().ok_or(LogError::Reloading)?;
        while !rest.is_empty() {
            let chunks = self
                .bucket
                .whole_chunks(shard, rest.start, CHUNKS_PAGE)
                .await?;
            let Some(next) = chunks.first() else {
                return Ok(!self.is_upload_due(group, rest, now).await?);
            };
            let unverified = self.state.lock().unverified_gaps.get(&shard).copied();
            for chunk in &chunks {
                if Some(chunk.first_index) == unverified && chunk.end_index <= rest.end {
                    if is_paused() {
                        return Ok(false);
                    }
                    self.verify_or_replace(group, *chunk).await?;
                }
            }

            let end = covered_end(&chunks, rest.start);
            if end > rest.start {
                rest.start = end;
            } else if next.end_index <= rest.end && !is_paused() {
                self.fill_gap(group, rest.start, &chunks).await?;
            } else {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether a leader uploads the entries `indexes`, which follow the last chunk. If so, it either has yet to do that, or the
    /// bucket has lost them. If not, it has never uploaded them, so each new replica has copied them.
    ///
    /// A removed replica does not upload them itself, because no later chunk shows that they are of the shard's history.
    async fn is_upload_due(
        &self,
        group: &Group,
        indexes: Range<u64>,
        now: Timestamp,
    ) -> Result<bool, LogError> {
        let journal = group.journal();
        let end = journal.high_watermark().ok_or(LogError::Reloading)?;
        let waiting = Backlog::of(group, indexes).await?.waiting(journal, end);
        let policy = self.policy(journal.shard(), Space::Enough, now);
        Ok(policy.is_upload_due(&waiting))
    }
}
