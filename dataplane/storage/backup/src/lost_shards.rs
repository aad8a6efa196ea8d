//! Finds the shards that are left behind in the bucket, so that the collector deletes their chunks.
//!
//! A restore leaves behind the shards that are newer than its point, the former internal shards, and those of retained streams. They
//! count as deleted before the first round of the new generation, so they stay as long as any point of an earlier one.
//!
//! A running installation leaves behind the shards whose deletion no round has seen, such as those of a stream that existed only between
//! two rounds. They count as deleted if they are [`unused`] twice, a restore window apart.

use std::collections::BTreeSet;

use anabranch_bucket::Bucket;
use anabranch_domain::ShardUid;
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::tiering::ChunkName;
use futures_util::future::try_join_all;

use crate::objects::{self, DELETIONS, Deletions, PAGE_NAMES, SHARDS, round_name};
use crate::{BackupError, Claim, Installation};

/// The round under which a restore records its lost shards. No point has this round.
pub(crate) const RESTORE_ROUND: u64 = 0;

/// Records the shards that have chunks and are not in the restored `catalog`. A restore calls this after it has made `claim`, and
/// before it accepts records.
pub async fn record_lost_shards(
    bucket: &Bucket,
    claim: Claim,
    catalog: &Snapshot,
) -> Result<(), BackupError> {
    let folder = format!("{DELETIONS}{:010}/", claim.generation);
    if !bucket.list(&folder, None, 1).await?.is_empty() {
        // An earlier attempt has recorded them.
        return Ok(());
    }

    let lost = not_in(catalog, all_shards(bucket).await?);
    if lost.is_empty() {
        return Ok(());
    }
    let name = round_name(DELETIONS, claim.generation, RESTORE_ROUND, "");
    let shards = lost.into_iter().collect();
    objects::write(bucket, &name, Deletions::of(shards)).await
}

/// Those of `shards` that `installation` neither has in its catalog nor can bring back.
pub(crate) async fn unused(
    installation: &dyn Installation,
    shards: BTreeSet<ShardUid>,
) -> Result<BTreeSet<ShardUid>, BackupError> {
    let unknown = not_in(&installation.snapshot(), shards);
    if unknown.is_empty() {
        return Ok(unknown);
    }
    installation
        .unused_shards(unknown)
        .await
        .map_err(BackupError::Installation)
}

fn not_in(catalog: &Snapshot, mut shards: BTreeSet<ShardUid>) -> BTreeSet<ShardUid> {
    for shard in catalog
        .streams
        .values()
        .flat_map(|stream| stream.shards.values())
    {
        shards.remove(&shard.uid);
    }
    shards
}

/// The shards that have chunks.
pub(crate) async fn all_shards(bucket: &Bucket) -> Result<BTreeSet<ShardUid>, BackupError> {
    let listings = (0..16).map(|digit| shards_with_chunks(bucket, digit));
    Ok(try_join_all(listings)
        .await?
        .into_iter()
        .flatten()
        .collect())
}

/// The shards with chunks whose UID begins with the hexadecimal `digit`. A shard takes one listing at most.
async fn shards_with_chunks(bucket: &Bucket, digit: u8) -> Result<BTreeSet<ShardUid>, BackupError> {
    let start = format!("{SHARDS}{digit:x}");
    let shard_of = |name: &str| {
        let chunk = name
            .parse()
            .ok()
            .or_else(|| ChunkName::of_lost_marker(name));
        chunk.map(|chunk: ChunkName| chunk.shard)
    };
    let mut after = start.clone();
    let mut shards = BTreeSet::new();
    loop {
        let mut page = bucket.list(SHARDS, Some(&after), PAGE_NAMES).await?;
        page.retain(|object| object.name.starts_with(&start));
        shards.extend(page.iter().filter_map(|object| shard_of(&object.name)));
        let Some(last) = page.get(PAGE_NAMES - 1) else {
            return Ok(shards);
        };
        after = match shard_of(&last.name) {
            Some(shard) => ChunkName::after(shard, u64::MAX),
            None => last.name.clone(),
        };
    }
}
