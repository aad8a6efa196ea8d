//! What the bucket has of a closed shard: whether it can do without its replicas, and what is left of one that does (ADR 31).

use std::collections::HashSet;

use anabranch_domain::retention::CLOCK_SKEW_MAX;
use anabranch_domain::tiering::Archive;
use anabranch_domain::{ShardPhase, ShardUid, Timestamp};
use anabranch_shard_api::ReadError;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, LogError};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};

use super::audit::BUCKET_KEY;
use super::{BucketMismatch, Tier, TierError, upload};
use crate::{ShardHandle, ShardManifest, ShardRegistry};

const CONCURRENT_LISTINGS: usize = 32;

impl ShardRegistry {
    /// Like [`Self::check_bucket`] for archived shards, and before it. Only for streams with a log on this volume: the copies of a
    /// deleted stream outlast its chunks.
    pub async fn check_bucket_of_archives(
        &self,
        manifest: &ShardManifest,
    ) -> Result<(), BucketMismatch> {
        let key = CatalogKey::Installation(BUCKET_KEY.to_owned()).encode();
        let Some(earlier) = self.store().get(Family::Catalog, &key)? else {
            return Ok(());
        };
        let earlier = String::from_utf8_lossy(&earlier).into_owned();
        if self.tier().is_some_and(|it| it.bucket.url() == earlier) {
            return Ok(());
        }
        let entries = manifest.catalog_copy().entries().await;
        let logs = entries.iter().filter(|(uid, _)| manifest.has(**uid));
        let streams: HashSet<_> = logs.map(|(_, entry)| entry.stream_uid).collect();
        let mut needed = manifest.archive_copy().all().clone();
        needed.retain(|_, it| streams.contains(&it.stream) && it.archive.has_records());
        if needed.is_empty() {
            return Ok(());
        }
        let Some(tier) = self.tier() else {
            return Err(BucketMismatch::NoBucket(earlier));
        };
        let mut checks = Vec::new();
        for (uid, stored) in needed {
            checks.push(self.check_archive(tier, uid, stored.archive));
        }
        let checks = stream::iter(checks).buffer_unordered(CONCURRENT_LISTINGS);
        checks
            .try_collect::<()>()
            .await
            .map_err(|cause| BucketMismatch::OtherBucket {
                earlier,
                now: tier.bucket.url().to_owned(),
                cause: cause.to_string(),
            })
    }

    async fn check_archive(
        &self,
        tier: &Tier,
        uid: ShardUid,
        archive: Archive,
    ) -> Result<(), TierError> {
        let shard = Box::pin(self.open_archive(uid, archive, Timestamp::EPOCH)).await?;
        Box::pin(tier.check_whole_listing(shard.journal())).await
    }
}

impl ShardHandle {
    /// Whether the volume has a record, committed or not.
    pub(crate) async fn has_local_records(&self) -> Result<bool, ReadError> {
        self.load().await?;
        let is_applied = self
            .journal()
            .with(|state| state.entry_position.first_ordinal <= state.shard.next_ordinal);
        let is_applied = is_applied.ok_or(LogError::Reloading)?;
        Ok(!is_applied || upload::has_local_records(self.group()).await?)
    }

    /// `None` unless the shard is closed, and this replica has verified each unexpired record in the bucket.
    pub(crate) async fn archivable(&self) -> Result<Option<Archive>, ReadError> {
        let shared = self.shared();
        if shared
            .tier
            .get()
            .is_none_or(|it| it.lock().paused.is_some())
        {
            return Ok(None);
        }
        let end = self.high_watermark().await?;
        // Only a log lets records expire that have a time from a wrong clock.
        let is_future = end.last_arrival > shared.clock.now().plus(CLOCK_SKEW_MAX);
        if end.phase != ShardPhase::Closed || is_future || self.has_local_records().await? {
            return Ok(None);
        }
        Ok(Some(self.cold_part()?))
    }

    fn cold_part(&self) -> Result<Archive, LogError> {
        let archive = self.journal().with(|state| Archive {
            start_index: state.cold.map_or(state.first_index(), |it| it.start_index),
            expired_before: state.cold.map(|it| it.expired_before).unwrap_or_default(),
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

    pub(crate) fn has_unreadable_chunks(&self) -> bool {
        let tier = self.shared().tier.get();
        self.journal().cold_range().is_some()
            && tier.is_some_and(|it| it.lock().unreadable.contains_key(&self.uid()))
    }
}
