//! The garbage collector: deletes the objects that no kept restore point needs. [`KeptPoints`] decides what is needed.
//!
//! Points are deleted first, so that no point outlives its objects. Any error ends a pass, and the next pass starts from new listings.

use std::collections::hash_map::{Entry, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};

use anabranch_bucket::{Bucket, CHUNKS_PAGE, Footer};
use anabranch_domain::backup::{Coverage, KeptPoints, first_kept};
use anabranch_domain::{ShardUid, Timestamp};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use tracing::{debug, warn};

use crate::chunk_listing::list_chunks;
use crate::lost_shards::{self, RESTORE_ROUND};
use crate::objects::{self, CATALOGS, DELETIONS, Deletions, RoundId, TAILS, round_of};
use crate::{BackupError, CONCURRENT_REQUESTS, Claim, Installation, holds, owners};

/// What a pass of the collector looks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Old points, holds and catalogs, and the chunks of deleted shards.
    Cheap,
    /// Also old tails, expired chunks and unused shards, which takes a listing for each shard.
    All,
}

pub(crate) struct Collector<'a> {
    pub bucket: &'a Bucket,
    pub installation: &'a dyn Installation,
    pub claim: Claim,
    /// The start of the restore window.
    pub horizon: Timestamp,
    pub now: Timestamp,
    /// The collector publishes here the round of `claim` before which it may delete tails, so that the checker expects that.
    pub collected: &'a AtomicU64,
}

impl Collector<'_> {
    pub(crate) async fn collect(&self, scope: Scope) -> Result<(), BackupError> {
        let Some(kept) = self.collect_points().await? else {
            return Ok(());
        };
        let ended = holds::require_none(self.bucket, self.claim, self.now).await?;
        self.delete(ended).await?;
        self.collect_catalogs(&kept).await?;
        self.collect_deleted(&kept).await?;

        if scope == Scope::All {
            self.collect_tails(&kept).await?;
            let expired: Vec<_> = kept.expired().collect();
            for (shard, end_index) in expired {
                self.collect_chunks(shard, end_index).await?;
            }
        }
        Ok(())
    }

    /// Deletes the points before the restore window, and returns the others.
    ///
    /// Returns `None` until this installation has written a point, because only that point shows what its restore has kept.
    async fn collect_points(&self) -> Result<Option<KeptPoints>, BackupError> {
        let points = objects::list_points(self.bucket).await?;
        if points
            .last()
            .is_none_or(|newest| newest.claim != self.claim)
        {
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
        // A rewind can move the start of a shard backwards, which the older points do not know.
        let newest = objects::read_point(self.bucket, kept[kept.len() - 1]).await?;
        for point in &mut oldest {
            for (shard, span) in &mut point.shards {
                let rewind = newest
                    .shards
                    .get(shard)
                    .and_then(|newest_span| newest_span.rewind);
                if let Some(rewind) = rewind.filter(|rewind| span.rewind != Some(*rewind)) {
                    span.start_index = span.start_index.min(rewind.start_index);
                }
            }
        }

        self.delete(old.iter().copied().map(objects::point_name).collect())
            .await?;
        Ok(KeptPoints::new(oldest))
    }

    async fn collect_catalogs(&self, kept: &KeptPoints) -> Result<(), BackupError> {
        let is_garbage = |name: &String| {
            round_of(name).is_some_and(|id| !kept.need_catalog(id.generation, id.round, name))
        };
        let catalogs = self.bucket.list_all(CATALOGS).await?;
        let garbage = catalogs
            .into_iter()
            .map(|object| object.name)
            .filter(is_garbage)
            .collect();
        self.delete(garbage).await
    }

    /// Deletes the tails from before the kept points, unless they have needed entries that no chunk has.
    async fn collect_tails(&self, kept: &KeptPoints) -> Result<(), BackupError> {
        let mut garbage = Vec::new();
        let mut chunked = HashMap::new();
        for tail in self.bucket.list_all(TAILS).await? {
            let Some(RoundId { generation, .. }) = round_before(kept, &tail.name) else {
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
            if self
                .is_tail_needed(kept, generation, &footer, &mut chunked)
                .await?
            {
                continue;
            }

            garbage.push(tail.name);
            // A pass is long, so it deletes in batches. Otherwise an error would waste all its work.
            if garbage.len() == CHUNKS_PAGE {
                self.delete(std::mem::take(&mut garbage)).await?;
            }
        }
        self.delete(garbage).await
    }

    /// Whether a tail has entries that a kept point needs and no chunk has. `chunked` caches the listings of chunks.
    async fn is_tail_needed(
        &self,
        kept: &KeptPoints,
        generation: u32,
        footer: &Footer,
        chunked: &mut HashMap<ShardUid, Coverage>,
    ) -> Result<bool, BackupError> {
        for block in &footer.blocks {
            let needed =
                kept.needed_of(generation, block.shard, block.first_index..block.end_index);
            if needed.is_empty() {
                continue;
            }
            // Tails come in the order of their rounds, so the first listing of a shard also covers its later blocks. If a block does
            // lie before the listed part, its tail is merely kept.
            let coverage = match chunked.entry(block.shard) {
                Entry::Occupied(cached) => cached.into_mut(),
                Entry::Vacant(place) => {
                    let chunks =
                        list_chunks(self.bucket, block.shard, needed.start..u64::MAX).await?;
                    place.insert(
                        chunks
                            .iter()
                            .map(|chunk| chunk.first_index..chunk.end_index)
                            .collect(),
                    )
                }
            };
            if coverage.first_gap(needed).is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Deletes the chunks of the shards that were deleted before the kept points, and then the objects that record those deletions.
    async fn collect_deleted(&self, kept: &KeptPoints) -> Result<(), BackupError> {
        for object in self.bucket.list_all(DELETIONS).await? {
            let Some(RoundId { generation, round }) = round_before(kept, &object.name) else {
                continue;
            };
            // The shards that an earlier restore has left behind are kept. Volumes that have since taken the prefix back may
            // retain them, and a later restore writes a list of its own.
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
            let unused = lost_shards::unused(self.installation, deletions.unused).await?;
            for shard in deletions
                .shards
                .into_iter()
                .chain(unused)
                .filter(|shard| !kept.have(*shard))
            {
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
            let old_count = page
                .iter()
                .take_while(|chunk| chunk.name.end_index <= end_index)
                .count();
            let old = &page[..old_count];
            let names = old.iter().map(|chunk| chunk.name.to_string()).collect();
            self.delete(names).await?;

            // The markers go last: without its marker, a chunk that is set aside would count again.
            let markers = old
                .iter()
                .filter(|chunk| chunk.is_set_aside)
                .map(|chunk| chunk.name.lost_marker())
                .collect();
            self.delete(markers).await?;

            match page.last() {
                Some(last) if old_count >= CHUNKS_PAGE => from = last.name.end_index,
                _ => return Ok(()),
            }
        }
    }

    /// Deletes objects in batches. Checks the claim and the holds before each batch, because a restore may have begun to use the objects.
    async fn delete(&self, names: Vec<String>) -> Result<(), BackupError> {
        for batch in names.chunks(CHUNKS_PAGE) {
            let ownership = owners::ownership(self.bucket, &self.claim).await?;
            owners::require(self.bucket, self.claim, ownership)?;
            holds::require_none(self.bucket, self.claim, self.now).await?;
            let deletions: Vec<_> = batch.iter().map(|name| self.bucket.delete(name)).collect();
            stream::iter(deletions)
                .buffer_unordered(CONCURRENT_REQUESTS)
                .try_collect::<()>()
                .await?;
            debug!(count = batch.len(), first = batch[0], "deleted objects");
        }
        Ok(())
    }
}

/// The round that has written the object `name`, if the kept points follow that round.
fn round_before(kept: &KeptPoints, name: &str) -> Option<RoundId> {
    round_of(name).filter(|id| kept.follow(id.generation, id.round))
}
