//! Deletes the objects that no kept restore point needs. [`KeptPoints`] decides.
//!
//! Points go first, so that none outlives its objects. Any error ends the pass, and the next one starts from the listings.

use std::collections::hash_map::{Entry, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};

use anabranch_bucket::{Bucket, CHUNKS_PAGE};
use anabranch_domain::backup::{Coverage, KeptPoints, first_kept};
use anabranch_domain::{ShardUid, Timestamp};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use tracing::{debug, warn};

use crate::lost_shards::RESTORE_ROUND;
use crate::objects::{self, CATALOGS, DELETIONS, Deletions, TAILS, round_of};
use crate::survey::list_chunks;
use crate::{BackupError, CONCURRENT_REQUESTS, Claim, holds, owners};

pub(crate) struct Collector<'a> {
    pub bucket: &'a Bucket,
    pub claim: Claim,
    /// The start of the restore window.
    pub horizon: Timestamp,
    pub now: Timestamp,
    /// The round of `claim` before which tails may be deleted.
    pub collected: &'a AtomicU64,
}

impl Collector<'_> {
    pub(crate) async fn collect(&self, with_expiry: bool) -> Result<(), BackupError> {
        let Some(kept) = self.collect_points().await? else {
            return Ok(());
        };
        let ended = holds::require_none(self.bucket, self.claim, self.now).await?;
        self.delete(ended).await?;
        let mut catalogs = self.bucket.list_all(CATALOGS).await?;
        catalogs.retain(|it| {
            let round = round_of(&it.name);
            round.is_some_and(|(generation, round)| !kept.need_catalog(generation, round, &it.name))
        });
        self.delete(catalogs.into_iter().map(|it| it.name).collect())
            .await?;
        self.collect_deleted(&kept).await?;
        // These take a listing for each shard.
        if with_expiry {
            self.collect_tails(&kept).await?;
            let expired: Vec<_> = kept.expired().collect();
            for (shard, end_index) in expired {
                self.collect_chunks(shard, end_index).await?;
            }
        }
        Ok(())
    }

    /// `None` until this installation has a point: only that shows what its restore has kept.
    async fn collect_points(&self) -> Result<Option<KeptPoints>, BackupError> {
        let points = objects::list_points(self.bucket).await?;
        if points.last().is_none_or(|it| it.claim != self.claim) {
            return Ok(None);
        }
        let (old, kept) = points.split_at(first_kept(&points, self.horizon, self.now));
        if kept[0].claim == self.claim {
            self.collected.fetch_max(kept[0].round, Ordering::Relaxed);
        }
        let mut oldest = Vec::new();
        for generation in kept.chunk_by(|one, other| one.claim == other.claim) {
            oldest.push(objects::read_point(self.bucket, generation[0]).await?);
        }
        // A rewind can take the start of a shard back, which the oldest point does not know.
        let newest = objects::read_point(self.bucket, kept[kept.len() - 1]).await?;
        for point in &mut oldest {
            for (shard, span) in &mut point.shards {
                let rewind = newest.shards.get(shard).and_then(|it| it.rewind);
                if let Some(rewind) = rewind.filter(|it| span.rewind != Some(*it)) {
                    span.start_index = span.start_index.min(rewind.start_index);
                }
            }
        }
        self.delete(old.iter().copied().map(objects::point_name).collect())
            .await?;
        Ok(KeptPoints::new(oldest))
    }

    async fn collect_tails(&self, kept: &KeptPoints) -> Result<(), BackupError> {
        let mut garbage = Vec::new();
        let mut chunks = HashMap::<ShardUid, Coverage>::new();
        'tails: for tail in self.bucket.list_all(TAILS).await? {
            let round = round_of(&tail.name);
            let Some((generation, _)) =
                round.filter(|&(generation, round)| kept.follow(generation, round))
            else {
                continue;
            };
            let footer = self.bucket.footer(&tail.name, tail.bytes).await;
            let footer = match footer.map_err(BackupError::from) {
                Err(error) if error.is_loss() => {
                    warn!(%error, "kept an unreadable tail");
                    continue;
                }
                footer => footer?,
            };
            for block in &footer.blocks {
                let needed =
                    kept.needed_of(generation, block.shard, block.first_index..block.end_index);
                if needed.is_empty() {
                    continue;
                }
                // Tails come in the order of their rounds. A block before the listed part only stays.
                let listed = match chunks.entry(block.shard) {
                    Entry::Occupied(listed) => listed.into_mut(),
                    Entry::Vacant(place) => {
                        let all =
                            list_chunks(self.bucket, block.shard, needed.start..u64::MAX).await?;
                        place.insert(all.iter().map(|it| it.first_index..it.end_index).collect())
                    }
                };
                if listed.first_gap(needed).is_some() {
                    continue 'tails;
                }
            }
            garbage.push(tail.name);
            // A pass is long, and an error must not lose all of it.
            if garbage.len() == CHUNKS_PAGE {
                self.delete(std::mem::take(&mut garbage)).await?;
            }
        }
        self.delete(garbage).await
    }

    async fn collect_deleted(&self, kept: &KeptPoints) -> Result<(), BackupError> {
        for object in self.bucket.list_all(DELETIONS).await? {
            let round = round_of(&object.name);
            let Some((generation, round)) =
                round.filter(|&(generation, round)| kept.follow(generation, round))
            else {
                continue;
            };
            // Volumes that have taken the prefix back may retain these shards, and a later restore has a record of its own.
            if round == RESTORE_ROUND && generation != self.claim.generation {
                self.delete(vec![object.name]).await?;
                continue;
            }
            let deletions: Deletions = match objects::read(self.bucket, &object.name).await {
                Err(error) if error.is_loss() => {
                    warn!(%error, "kept the chunks of deleted shards");
                    continue;
                }
                read => read?,
            };
            for shard in deletions.shards.into_iter().filter(|it| !kept.have(*it)) {
                self.collect_chunks(shard, u64::MAX).await?;
            }
            self.delete(vec![object.name]).await?;
        }
        Ok(())
    }

    /// Deletes the chunks that have only entries before `end_index`.
    async fn collect_chunks(&self, shard: ShardUid, end_index: u64) -> Result<(), BackupError> {
        let mut from = 0;
        loop {
            let page = self.bucket.chunk_objects(shard, from, CHUNKS_PAGE).await?;
            let old = || {
                page.iter()
                    .take_while(|(chunk, _)| chunk.end_index <= end_index)
            };
            let names: Vec<_> = old().map(|(chunk, _)| chunk.to_string()).collect();
            let is_last = names.len() < CHUNKS_PAGE;
            self.delete(names).await?;
            // Without its marker, a chunk would count again.
            let markers = old()
                .filter(|it| it.1)
                .map(|(chunk, _)| chunk.lost_marker());
            self.delete(markers.collect()).await?;
            match page.last() {
                Some((last, _)) if !is_last => from = last.end_index,
                _ => return Ok(()),
            }
        }
    }

    /// Checks the claim and the holds before each batch: a restore may have begun to use the objects.
    async fn delete(&self, names: Vec<String>) -> Result<(), BackupError> {
        for batch in names.chunks(CHUNKS_PAGE) {
            let standing = owners::standing(self.bucket, &self.claim).await?;
            owners::require(self.bucket, self.claim, standing)?;
            holds::require_none(self.bucket, self.claim, self.now).await?;
            let deletions: Vec<_> = batch.iter().map(|name| self.bucket.delete(name)).collect();
            let deletions = stream::iter(deletions).buffer_unordered(CONCURRENT_REQUESTS);
            deletions.try_collect::<()>().await?;
            debug!(count = batch.len(), first = batch[0], "deleted objects");
        }
        Ok(())
    }
}
