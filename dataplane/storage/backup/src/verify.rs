//! Downloads objects only to check them. Nothing else notices changed bytes in records before they are needed.

use anabranch_bucket::{Bucket, CHUNKS_PAGE, Listed, decode_object};
use anabranch_domain::ShardUid;
use anabranch_domain::tiering::ShardEnd;
use anabranch_store::entry::Entry;
use futures_util::StreamExt as _;
use futures_util::future::try_join_all;

use crate::key_check::KeysOfPoint;
use crate::restore::{Found, Progress};
use crate::survey::Depth;
use crate::tail_reads::{batches, needed_entries};
use crate::{BackupError, CONCURRENT_TRANSFERS, Survey};

/// Gets the entries of each object that was downloaded.
type Inspect<'a> = &'a (dyn Fn(&[Entry]) -> Result<(), BackupError> + Sync);

/// Checks all objects that have entries of `found`, and that its writer had their keys. Returns their number.
pub async fn verify(
    bucket: &Bucket,
    found: &Found,
    progress: Progress<'_>,
) -> Result<usize, BackupError> {
    let survey = Survey::with_depth(bucket, &found.point, Depth::All).await?;
    survey.check(&found.snapshot)?;
    let keys = KeysOfPoint::new(&found.point, &found.snapshot, &found.key_fingerprints);
    let inspect: Inspect<'_> = &|entries| match keys.first_missing(entries) {
        // An operator knows no keys until a pod has answered.
        Some(missing) if !found.key_fingerprints.is_empty() => {
            Err(BackupError::Incomplete(missing.text))
        }
        _ => Ok(()),
    };
    for tails in batches(&survey.tails, survey.tails.iter().map(|it| it.bytes)) {
        try_join_all(tails.iter().map(|tail| verify_tail(bucket, tail, inspect))).await?;
        progress(tails.iter().map(|tail| tail.bytes).sum());
    }
    let mut count = survey.tails.len();
    for (shard, span) in &found.point.shards {
        count += verify_chunks(bucket, *shard, span, progress, inspect).await?;
    }
    Ok(count)
}

/// Checks what a restore downloads: blocks of tails, and the chunks of internal shards. Returns why objects are unusable.
pub async fn rehearse(
    bucket: &Bucket,
    found: &Found,
    survey: &Survey,
    progress: Progress<'_>,
) -> Result<Vec<BackupError>, BackupError> {
    let mut damage = Vec::new();
    let mut tails = needed_entries(bucket, &found.point, survey);
    while let Some((tail, entries)) = tails.next().await {
        damage.extend(loss_in(entries)?);
        progress(tail.bytes);
    }
    let streams = found.snapshot.streams.values();
    let internal = streams.filter(|it| it.name.is_internal());
    for shard in internal.flat_map(|it| it.shards.values()) {
        if let Some(span) = found.point.shards.get(&shard.uid) {
            let verified = verify_chunks(bucket, shard.uid, span, &|_| (), &|_| Ok(())).await;
            damage.extend(loss_in(verified)?);
        }
    }
    Ok(damage)
}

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

/// Returns their number. Holds the names of one listing, because a year of a full shard has millions.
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
        from = (page.get(CHUNKS_PAGE - 1)).map_or(u64::MAX, |last| last.end_index);
        page.retain(|it| it.first_index < span.end_index);
        for chunks in page.chunks(CONCURRENT_TRANSFERS) {
            let read = try_join_all(chunks.iter().map(|chunk| bucket.get_chunk(chunk))).await?;
            read.iter().try_for_each(|entries| inspect(entries))?;
            progress(chunks.iter().map(|chunk| u64::from(chunk.bytes)).sum());
        }
        count += page.len();
    }
    Ok(count)
}
