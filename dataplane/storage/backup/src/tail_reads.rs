//! Downloads the entries that a restore point needs from tails.
//!
//! Only the needed blocks are read. A slow shard needs hours of tails, and most of their other blocks are in chunks by then.

use anabranch_bucket::{Block, Bucket, BucketError, Footer, Listed};
use anabranch_domain::backup::Point;
use anabranch_store::entry::Entry;
use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::stream::{self, Stream, StreamExt as _};

use crate::tail_blocks::{RangeRead, is_needed, is_read_whole, range_reads};
use crate::{BackupError, CONCURRENT_REQUESTS, CONCURRENT_TRANSFERS, Inventory};

/// Tails are downloaded in batches. A batch ends when it takes this much memory, or has this many tails.
const BATCH_BYTES: u64 = 8 << 20;
const BATCH_TAILS: usize = CONCURRENT_REQUESTS / 2;

/// A downloaded part of a tail.
struct Part {
    /// Where `bytes` begin in the tail.
    offset: u64,
    bytes: Bytes,
    /// The needed blocks in `bytes`.
    blocks: Vec<Block>,
}

/// The tails of `inventory` in their order, each with the entries of its needed blocks.
pub(crate) fn needed_entries<'a>(
    bucket: &'a Bucket,
    point: &'a Point,
    inventory: &'a Inventory,
) -> impl Stream<Item = (&'a Listed, Result<Vec<Entry>, BackupError>)> + Send + use<'a> {
    let wants = move |block: &Block| {
        let span = point.shards.get(&block.shard);
        let chunked = inventory.chunked.get(&block.shard);
        span.zip(chunked)
            .is_some_and(|(span, chunked)| is_needed(block, span, chunked))
    };

    let mut downloads = Vec::new();
    for batch in batches(&inventory.tails, inventory.tail_memory.iter().copied()) {
        downloads.push(async move {
            let entries = join_all(batch.iter().map(|tail| download(bucket, tail, wants))).await;
            stream::iter(batch.iter().zip(entries))
        });
    }
    stream::iter(downloads)
        .buffered(CONCURRENT_TRANSFERS)
        .flatten()
}

/// Splits `tails` into batches. `sizes` has the bytes of memory that each tail takes.
pub(crate) fn batches(tails: &[Listed], sizes: impl Iterator<Item = u64>) -> Vec<&[Listed]> {
    let mut batches = Vec::new();
    let mut start = 0;
    let mut bytes = 0;
    for (position, size) in sizes.enumerate() {
        let end = position + 1;
        bytes += size;
        if bytes >= BATCH_BYTES || end - start == BATCH_TAILS || end == tails.len() {
            batches.push(&tails[start..end]);
            start = end;
            bytes = 0;
        }
    }
    batches
}

/// The entries of the blocks of `tail` that the caller `wants`.
async fn download(
    bucket: &Bucket,
    tail: &Listed,
    wants: impl Fn(&Block) -> bool,
) -> Result<Vec<Entry>, BackupError> {
    let needed = |footer: Footer| footer.blocks.into_iter().filter(&wants).collect::<Vec<_>>();
    let mut parts = Vec::new();
    if is_read_whole(tail) {
        let bytes = bucket.get(&tail.name).await?;
        let blocks = needed(Footer::of_object(&tail.name, &bytes)?);
        parts.push(Part {
            offset: 0,
            bytes,
            blocks,
        });
    } else {
        let footer = bucket.footer(&tail.name, tail.bytes).await?;
        for RangeRead { range, blocks } in range_reads(&needed(footer)) {
            let offset = range.start;
            let bytes = bucket.get_range(&tail.name, range).await?;
            parts.push(Part {
                offset,
                bytes,
                blocks,
            });
        }
    }

    let name = tail.name.clone();
    Ok(bucket.compute(move || decode(&name, parts)).await?)
}

/// Returns copies of the entries, so that an entry which waits for its chunk does not keep a whole tail in memory.
fn decode(name: &str, parts: Vec<Part>) -> Result<Vec<Entry>, BucketError> {
    let mut entries = Vec::new();
    for part in parts {
        for block in &part.blocks {
            for entry in block
                .decode_in_part(name, &part.bytes, part.offset)?
                .copies_from(0)
            {
                entries.push(entry?);
            }
        }
    }
    Ok(entries)
}
