//! Decides which blocks of a tail a restore point needs, and with which range requests they are read. Pure.

use std::ops::Range;

use anabranch_bucket::{Block, Listed};
use anabranch_domain::backup::Coverage;
use anabranch_domain::tiering::ShardEnd;

/// Downloading fewer unneeded bytes than this is faster than skipping them with another request.
const SKIPPED_BYTES_MIN: u64 = 256 << 10;

/// One request for a part of a tail, and the needed blocks in that part.
pub(crate) struct RangeRead {
    pub range: Range<u64>,
    pub blocks: Vec<Block>,
}

/// Whether `block` has entries of `span` that no chunk has.
pub(crate) fn is_needed(block: &Block, span: &ShardEnd, chunked: &Coverage) -> bool {
    let in_span = block.first_index.max(span.start_index)..block.end_index.min(span.end_index);
    chunked.first_gap(in_span).is_some()
}

/// Whether `tail` is so small that one request for all of it is the fastest.
pub(crate) fn is_read_whole(tail: &Listed) -> bool {
    tail.bytes <= SKIPPED_BYTES_MIN
}

/// The bytes of memory that the download of the `needed` blocks takes.
pub(crate) fn memory_bytes(tail: &Listed, needed: &[Block]) -> u64 {
    let downloaded: u64 = if is_read_whole(tail) {
        tail.bytes
    } else {
        range_reads(needed)
            .iter()
            .map(|read| read.range.end - read.range.start)
            .sum()
    };
    let decompressed: u64 = needed
        .iter()
        .map(|block| u64::from(block.raw_bytes()))
        .sum();
    downloaded.max(decompressed)
}

/// Groups `blocks` into requests. Blocks that lie close together share one.
pub(crate) fn range_reads(blocks: &[Block]) -> Vec<RangeRead> {
    let mut reads: Vec<RangeRead> = Vec::new();
    for block in blocks {
        let range = block.range();
        let is_near = |read: &RangeRead| {
            let skipped = range.start.checked_sub(read.range.end);
            skipped.is_some_and(|bytes| bytes < SKIPPED_BYTES_MIN)
        };
        match reads.last_mut() {
            Some(read) if is_near(read) => {
                read.range.end = range.end;
                read.blocks.push(*block);
            }
            _ => reads.push(RangeRead {
                range,
                blocks: vec![*block],
            }),
        }
    }
    reads
}
