//! Downloads the blocks of tails that a point needs. A slow shard needs hours of tails, whose other blocks are mostly in chunks.

use std::ops::Range;

use anabranch_bucket::{Block, Bucket, BucketError, Footer, Listed};
use anabranch_domain::backup::{Coverage, Point};
use anabranch_domain::tiering::ShardEnd;
use anabranch_store::entry::Entry;
use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::stream::{self, Stream, StreamExt as _};

use crate::{BackupError, CONCURRENT_REQUESTS, CONCURRENT_TRANSFERS, Survey};

/// It is faster to download a smaller gap than to skip it with another request.
const SKIPPED_BYTES_MIN: u64 = 256 << 10;
/// Tails are downloaded together, up to this much memory.
const BATCH_BYTES: u64 = 8 << 20;

/// Whether `block` has entries of `span` that no chunk has.
pub(crate) fn is_needed(block: &Block, span: &ShardEnd, chunked: &Coverage) -> bool {
    let part = block.first_index.max(span.start_index)..block.end_index.min(span.end_index);
    chunked.first_gap(part).is_some()
}

/// The bytes of memory that the download of `needed` takes.
pub(crate) fn memory_bytes(tail: &Listed, needed: &[Block]) -> u64 {
    let stored = match tail.bytes {
        bytes @ ..=SKIPPED_BYTES_MIN => bytes,
        _ => runs(needed).iter().map(|it| it.0.end - it.0.start).sum(),
    };
    stored.max(needed.iter().map(|it| u64::from(it.raw_bytes())).sum())
}

/// The tails of `survey` in their order, each with the entries of its needed blocks.
pub(crate) fn needed_entries<'a>(
    bucket: &'a Bucket,
    point: &'a Point,
    survey: &'a Survey,
) -> impl Stream<Item = (&'a Listed, Result<Vec<Entry>, BackupError>)> + Send + use<'a> {
    let wants = move |block: &Block| {
        let known = (point.shards.get(&block.shard)).zip(survey.chunked.get(&block.shard));
        known.is_some_and(|(span, chunked)| is_needed(block, span, chunked))
    };
    let mut downloads = Vec::new();
    for batch in batches(&survey.tails, survey.tail_memory.iter().copied()) {
        downloads.push(async move {
            let entries = join_all(batch.iter().map(|tail| download(bucket, tail, wants))).await;
            stream::iter(batch.iter().zip(entries))
        });
    }
    stream::iter(downloads)
        .buffered(CONCURRENT_TRANSFERS)
        .flatten()
}

/// `sizes` has the bytes of memory that each tail takes.
pub(crate) fn batches(tails: &[Listed], sizes: impl Iterator<Item = u64>) -> Vec<&[Listed]> {
    let mut batches = Vec::new();
    let mut start = 0;
    let mut bytes = 0;
    for (at, size) in sizes.enumerate() {
        bytes += size;
        if bytes >= BATCH_BYTES
            || at - start + 1 == CONCURRENT_REQUESTS / 2
            || at + 1 == tails.len()
        {
            batches.push(&tails[start..=at]);
            start = at + 1;
            bytes = 0;
        }
    }
    batches
}

/// The entries are copies: one that waits for its chunk must not keep a tail in memory.
async fn download(
    bucket: &Bucket,
    tail: &Listed,
    wants: impl Fn(&Block) -> bool,
) -> Result<Vec<Entry>, BackupError> {
    let needed = |footer: Footer| footer.blocks.into_iter().filter(&wants).collect::<Vec<_>>();
    let mut parts = Vec::new();
    if tail.bytes <= SKIPPED_BYTES_MIN {
        let bytes = bucket.get(&tail.name).await?;
        parts.push((0, needed(Footer::of_object(&tail.name, &bytes)?), bytes));
    } else {
        for (range, blocks) in runs(&needed(bucket.footer(&tail.name, tail.bytes).await?)) {
            let offset = range.start;
            parts.push((offset, blocks, bucket.get_range(&tail.name, range).await?));
        }
    }
    let name = tail.name.clone();
    Ok(bucket.compute(move || decode(&name, parts)).await?)
}

/// Each part has its offset in the object.
fn decode(name: &str, parts: Vec<(u64, Vec<Block>, Bytes)>) -> Result<Vec<Entry>, BucketError> {
    let mut entries = Vec::new();
    for (offset, blocks, bytes) in parts {
        for block in blocks {
            for entry in block.decode_in_part(name, &bytes, offset)?.copies_from(0) {
                entries.push(entry?);
            }
        }
    }
    Ok(entries)
}

/// The blocks of each request, and its range.
fn runs(blocks: &[Block]) -> Vec<(Range<u64>, Vec<Block>)> {
    let mut runs: Vec<(Range<u64>, Vec<Block>)> = Vec::new();
    for block in blocks {
        let next = block.range();
        let is_near = |it: &Range<u64>| {
            (next.start.checked_sub(it.end)).is_some_and(|it| it < SKIPPED_BYTES_MIN)
        };
        match runs.last_mut() {
            Some((range, run)) if is_near(range) => {
                range.end = next.end;
                run.push(*block);
            }
            _ => runs.push((next, vec![*block])),
        }
    }
    runs
}
