//! Downloads objects only to check them. Nothing else notices changed bytes in records before they are needed.

use anabranch_bucket::{Bucket, CHUNKS_PAGE, Listed};
use anabranch_domain::ShardUid;
use anabranch_domain::tiering::ShardEnd;
use futures_util::future::{join_all, try_join_all};

use crate::restore::{Found, Progress, batches, download};
use crate::survey::Depth;
use crate::{BackupError, CONCURRENT_TRANSFERS, Survey};

/// Checks all objects that have entries of `found`. Returns their number.
pub async fn verify(
    bucket: &Bucket,
    found: &Found,
    progress: Progress<'_>,
) -> Result<usize, BackupError> {
    let survey = Survey::with_depth(bucket, &found.point, Depth::All).await?;
    survey.check(&found.snapshot)?;
    let damage = damaged_tails(bucket, &survey.tails, progress).await?;
    damage.into_iter().next().map_or(Ok(()), Err)?;
    let mut count = survey.tails.len();
    for (shard, span) in &found.point.shards {
        count += verify_chunks(bucket, *shard, span, progress).await?;
    }
    Ok(count)
}

/// Checks what a restore downloads: the tails, and the chunks of internal shards. Returns why objects are unusable.
pub async fn rehearse(
    bucket: &Bucket,
    found: &Found,
    survey: &Survey,
    progress: Progress<'_>,
) -> Result<Vec<BackupError>, BackupError> {
    let mut damage = damaged_tails(bucket, &survey.tails, progress).await?;
    let streams = found.snapshot.streams.values();
    let internal = streams.filter(|it| it.name.is_internal());
    for shard in internal.flat_map(|it| it.shards.values()) {
        if let Some(span) = found.point.shards.get(&shard.uid) {
            let verified = verify_chunks(bucket, shard.uid, span, &|_| ()).await;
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

async fn damaged_tails(
    bucket: &Bucket,
    tails: &[Listed],
    progress: Progress<'_>,
) -> Result<Vec<BackupError>, BackupError> {
    let mut damage = Vec::new();
    for tails in batches(tails) {
        for entries in join_all(tails.iter().map(|tail| download(bucket, &tail.name))).await {
            damage.extend(loss_in(entries)?);
        }
        progress(tails.iter().map(|tail| tail.bytes).sum());
    }
    Ok(damage)
}

/// Returns their number. Holds the names of one listing, because a year of a full shard has millions.
pub(crate) async fn verify_chunks(
    bucket: &Bucket,
    shard: ShardUid,
    span: &ShardEnd,
    progress: Progress<'_>,
) -> Result<usize, BackupError> {
    let (mut from, mut count) = (span.start_index, 0);
    while from < span.end_index {
        let mut page = bucket.whole_chunks(shard, from, CHUNKS_PAGE).await?;
        from = (page.get(CHUNKS_PAGE - 1)).map_or(u64::MAX, |last| last.end_index);
        page.retain(|it| it.first_index < span.end_index);
        for chunks in page.chunks(CONCURRENT_TRANSFERS) {
            try_join_all(chunks.iter().map(|chunk| bucket.get_chunk(chunk))).await?;
            progress(chunks.iter().map(|chunk| u64::from(chunk.bytes)).sum());
        }
        count += page.len();
    }
    Ok(count)
}
