//! Downloads the objects of a restore point only to verify their checksums. No other check notices corrupted records before a read
//! needs them.

use anabranch_bucket::{Bucket, CHUNKS_PAGE, Listed, decode_object};
use anabranch_domain::ShardUid;
use anabranch_domain::tiering::ShardEnd;
use anabranch_store::entry::Entry;
use futures_util::StreamExt as _;
use futures_util::future::try_join_all;

use crate::chunk_listing::Depth;
use crate::key_check::{KeyCheckResult, KeysOfPoint};
use crate::loaded_point::LoadedPoint;
use crate::tail_reads::{batches, needed_entries};
use crate::{BackupError, CONCURRENT_TRANSFERS, Inventory};

/// A callback that gets the number of bytes after each download.
pub type Progress<'a> = &'a (dyn Fn(u64) + Sync);

/// A callback that gets the entries of each downloaded object, and may reject them.
type Inspect<'a> = &'a (dyn Fn(&[Entry]) -> Result<(), BackupError> + Sync);

/// Verifies all objects that have entries of the point, and that its writer had their keys. Returns the number of objects.
pub async fn verify(
    bucket: &Bucket,
    loaded: &LoadedPoint,
    progress: Progress<'_>,
) -> Result<usize, BackupError> {
    let inventory = Inventory::with_depth(bucket, &loaded.point, Depth::All).await?;
    inventory.check(&loaded.snapshot)?;

    let keys = KeysOfPoint::new(&loaded.point, &loaded.snapshot, &loaded.key_fingerprints);
    let inspect: Inspect<'_> = &|entries| match keys.check_entries(entries) {
        // An empty list proves nothing: an operator knows no keys until a pod has answered.
        KeyCheckResult::Missing(missing) if !loaded.key_fingerprints.is_empty() => {
            Err(BackupError::Incomplete(missing.text))
        }
        KeyCheckResult::Unreadable(reason) => Err(BackupError::Incomplete(reason)),
        _ => Ok(()),
    };

    for tails in batches(
        &inventory.tails,
        inventory.tails.iter().map(|tail| tail.bytes),
    ) {
        try_join_all(tails.iter().map(|tail| verify_tail(bucket, tail, inspect))).await?;
        progress(tails.iter().map(|tail| tail.bytes).sum());
    }
    let mut count = inventory.tails.len();
    for (shard, span) in &loaded.point.shards {
        count += verify_chunks(bucket, *shard, span, progress, inspect).await?;
    }
    Ok(count)
}

/// Verifies what a restore would download: blocks of tails, and the chunks of internal shards. Returns the errors of unusable objects.
pub async fn rehearse(
    bucket: &Bucket,
    loaded: &LoadedPoint,
    inventory: &Inventory,
    progress: Progress<'_>,
) -> Result<Vec<BackupError>, BackupError> {
    let mut damage = Vec::new();
    let mut tails = needed_entries(bucket, &loaded.point, inventory);
    while let Some((tail, entries)) = tails.next().await {
        damage.extend(loss_in(entries)?);
        progress(tail.bytes);
    }

    let streams = loaded.snapshot.streams.values();
    let internal = streams.filter(|stream| stream.name.is_internal());
    for shard in internal.flat_map(|stream| stream.shards.values()) {
        if let Some(span) = loaded.point.shards.get(&shard.uid) {
            let verified = verify_chunks(bucket, shard.uid, span, &|_| (), &|_| Ok(())).await;
            damage.extend(loss_in(verified)?);
        }
    }
    Ok(damage)
}

/// Returns the loss of an object as a value, and fails for any other error.
fn loss_in<T>(result: Result<T, BackupError>) -> Result<Option<BackupError>, BackupError> {
    match result {
        Err(error) if error.is_loss() => Ok(Some(error)),
        result => result.map(|_| None),
    }
}

async fn verify_tail(
    bucket: &Bucket,
    tail: &Listed,
    inspect: Inspect<'_>,
) -> Result<(), BackupError> {
    let bytes = bucket.get(&tail.name).await?;
    let name = tail.name.clone();
    let decoding = bucket.compute(move || decode_object(&name, &bytes));
    inspect(&decoding.await?)
}

/// Verifies the chunks of one shard, and returns their number. It holds the names of only one listing at a time, because a year of a
/// busy shard has millions.
pub(crate) async fn verify_chunks(
    bucket: &Bucket,
    shard: ShardUid,
    span: &ShardEnd,
    progress: Progress<'_>,
    inspect: Inspect<'_>,
) -> Result<usize, BackupError> {
    let mut from = span.start_index;
    let mut count = 0;
    while from < span.end_index {
        let mut page = bucket.whole_chunks(shard, from, CHUNKS_PAGE).await?;
        from = page
            .get(CHUNKS_PAGE - 1)
            .map_or(u64::MAX, |last| last.end_index);
        page.retain(|chunk| chunk.first_index < span.end_index);
        for chunks in page.chunks(CONCURRENT_TRANSFERS) {
            let read = try_join_all(chunks.iter().map(|chunk| bucket.get_chunk(chunk))).await?;
            read.iter().try_for_each(|entries| inspect(entries))?;
            progress(chunks.iter().map(|chunk| u64::from(chunk.bytes)).sum());
        }
        count += page.len();
    }
    Ok(count)
}
