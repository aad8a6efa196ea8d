//! Turns a purge into a move of the shard's start, and trims the entries before that start (ADR 49).

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::PurgeEnd;
use anabranch_shard_api::{ReadError, ReadFrom};
use anabranch_store::LogError;

use super::ShardHandle;
use crate::tier;

impl ShardHandle {
    /// Removes the entries before `end` that this replica has applied, in the log and in the bucket. The followers of a leader do
    /// the same, also those that are down now. Returns whether there were any entries.
    pub async fn purge(self: &Arc<Self>, end: PurgeEnd) -> Result<bool, ReadError> {
        self.load().await?;
        let Some(index) = self.index_after(end).await? else {
            return Ok(false);
        };
        // A move appends an entry, which the purge of a closed shard covers too. So only records are a reason to move.
        if index > self.journal().shard_start() && !matches!(self.has_records().await, Ok(false)) {
            self.group.move_shard_start(index).await?;
        }
        self.trim_before(index).await?;
        Ok(true)
    }

    /// The index after the applied entries that `end` covers. `None` if they are all trimmed.
    async fn index_after(&self, end: PurgeEnd) -> Result<Option<u64>, ReadError> {
        let journal = self.journal();
        let kept = journal.with(|state| state.oldest_index()..state.visible_end());
        let kept = kept.ok_or(LogError::Reloading)?;
        let index = end.log_index.min(kept.end);
        if index <= kept.start {
            return Ok(None);
        }

        // The last entry decides for all, because a clock that was ahead may have dated earlier ones after it.
        let log = Arc::clone(journal);
        let last = journal.read_blocking(move || log.envelope(index - 1));
        let last_time = last.await?.map(|header| header.time);
        let last_time = last_time.or_else(|| Some(journal.cold_range()?.newest));
        if last_time.is_some_and(|time| time <= end.last_arrival) {
            return Ok(Some(index));
        }
        let later = ReadFrom::Timestamp(end.last_arrival.plus(Duration::from_millis(1)));
        let later = tier::locate(&self.shared, journal, later).await?;
        Ok(Some(index.min(later.log_index)).filter(|index| *index > kept.start))
    }

    /// Whether the log or the bucket still serves entries before the start of the shard.
    pub(crate) fn has_purged_entries(&self) -> bool {
        let journal = self.journal();
        journal.with(|state| state.oldest_index() < state.shard_start) == Some(true)
    }

    /// Trims the applied entries before `end_index`, in the log and in the bucket.
    pub(crate) async fn trim_before(&self, end_index: u64) -> Result<(), LogError> {
        let visible = self.journal().visible().ok_or(LogError::Reloading)?;
        let local_end = end_index.min(visible.end);
        if visible.start < local_end {
            self.group.trim_through(local_end - 1).await?;
        }
        // The cold range comes second, because entries may have moved there meanwhile.
        if (self.journal().cold_range()).is_some_and(|cold| cold.start_index < end_index) {
            self.group.trim_cold(end_index).await?;
        }
        Ok(())
    }
}
