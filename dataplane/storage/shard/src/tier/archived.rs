//! Decides whether a closed shard can be archived, and describes what is left of an archived one (ADR 31).
//!
//! A shard can be archived once the bucket has all its records. It then needs no replicas.

use anabranch_domain::ShardPhase;
use anabranch_domain::retention::CLOCK_SKEW_MAX;
use anabranch_domain::tiering::Archive;
use anabranch_shard_api::ReadError;
use anabranch_store::LogError;

use super::{TierError, upload};
use crate::ShardHandle;

impl ShardHandle {
    /// Whether the volume has a record, committed or not.
    pub(crate) async fn has_local_records(&self) -> Result<bool, ReadError> {
        self.load().await?;
        let is_applied = self
            .journal()
            .with(|state| state.entry_position.first_ordinal <= state.shard.next_ordinal)
            .ok_or(LogError::Reloading)?;
        Ok(!is_applied || upload::has_local_records(self.group()).await?)
    }

    /// `None` unless the shard is closed, and this replica has verified each unexpired record in the bucket.
    pub(crate) async fn archivable(&self) -> Result<Option<Archive>, ReadError> {
        let shared = self.shared();
        if shared
            .tier
            .get()
            .is_none_or(|tier| tier.state.lock().paused.is_some())
        {
            return Ok(None);
        }
        let end = self.high_watermark().await?;
        // Records with a time in the future, from a wrong clock, can expire only while they have a log.
        let is_future = end.last_arrival > shared.clock.now().plus(CLOCK_SKEW_MAX);
        if end.phase != ShardPhase::Closed || is_future || self.has_local_records().await? {
            return Ok(None);
        }
        Ok(Some(self.cold_part()?))
    }

    /// Describes the cold range as an archive.
    fn cold_part(&self) -> Result<Archive, LogError> {
        let archive = self.journal().with(|state| Archive {
            start_index: state
                .cold
                .map_or(state.first_index(), |cold| cold.start_index),
            expired_before: state
                .cold
                .map(|cold| cold.expired_before)
                .unwrap_or_default(),
            end_index: state.first_index(),
            next_ordinal: state.shard.next_ordinal,
            last_arrival: state.shard.last_arrival,
        });
        archive.ok_or(LogError::Reloading)
    }

    /// What is left of an archived shard, without the chunks that have expired.
    pub(crate) async fn unexpired_archive(&self) -> Result<Archive, ReadError> {
        if let Some(tier) = self.shared().tier.get() {
            tier.pass_expired(self.journal()).await?;
        }
        Ok(self.cold_part()?)
    }

    /// Whether the bucket lists all chunks of the cold range. The status names a missing one.
    pub(crate) async fn has_all_chunks(&self) -> Result<bool, ReadError> {
        let Some(tier) = self.shared().tier.get() else {
            return Ok(self.journal().cold_range().is_none());
        };
        match tier.check_whole_listing(self.journal()).await {
            Ok(()) => Ok(true),
            Err(TierError::Bucket(error)) if error.is_damage() => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether the shard has a cold range and a finding.
    pub(crate) fn has_unreadable_chunks(&self) -> bool {
        let tier = self.shared().tier.get();
        self.journal().cold_range().is_some()
            && tier.is_some_and(|tier| tier.state.lock().unreadable.contains_key(&self.uid()))
    }
}
