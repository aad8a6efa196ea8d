//! Links the blocks of tails by their checksums, so that a restore does not mix two histories of a log.
//!
//! A log has two histories if it has lost entries, for example in a forced recovery, and has then used their indexes again. That
//! event is called a *rewind*. The bucket may hold objects of both histories.
//!
//! A point has the checksum of a shard's last entry, and each block of a tail has the checksum of the entry before it. So a
//! [`Chain`] leads from the point back through its tails to the last chunk. Leaders keep all listed chunks of a shard in one
//! history, so it is enough to compare the last chunk.

use std::ops::Range;

use anabranch_bucket::{Block, Bucket, BucketError, Listed};
use anabranch_domain::backup::Coverage;
use anabranch_domain::tiering::{ChunkName, ShardEnd};

use crate::tail_blocks::is_needed;

/// A block, and the tail that it is in.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TailBlock {
    /// The position of the tail in the caller's list of tails.
    pub tail: usize,
    /// The round that has written the tail.
    pub round: u64,
    pub block: Block,
}

/// Follows the log of one shard backwards, from its end in a point to its start.
#[derive(Debug)]
pub(crate) struct Chain<'a> {
    span: &'a ShardEnd,
    /// The entries that chunks have.
    pub chunked: Coverage,
    /// The chunks that have the point's last entry. If none has it, those that end last before it.
    pub last_chunks: Vec<ChunkName>,
    /// The chain has all entries from this index to the end of the span.
    found_from: u64,
    /// The checksum of the entry before `found_from`. It is unknown if the chain begins with a chunk, which matters only if the
    /// chunk before that one is missing.
    previous_checksum: Option<u32>,
    /// The block of the chain that continues the last chunks.
    after_chunks: Option<TailBlock>,
    /// The blocks that have needed entries, but do not fit the chain so far.
    unlinked: Vec<TailBlock>,
}

impl<'a> Chain<'a> {
    pub(crate) fn new(span: &'a ShardEnd, chunked: Coverage, last_chunks: Vec<ChunkName>) -> Self {
        let mut chain = Self {
            span,
            chunked,
            last_chunks,
            found_from: span.end_index,
            previous_checksum: span.last_checksum,
            after_chunks: None,
            unlinked: Vec::new(),
        };
        chain.extend_through_chunks();
        chain
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.found_from <= self.span.start_index
    }

    /// Moves the start of the chain back over the chunks that directly precede it.
    fn extend_through_chunks(&mut self) {
        if let Some(start) = self.chunked.start_of_run_to(self.found_from) {
            self.found_from = start;
            self.previous_checksum = None;
        }
    }

    /// Whether the tails of `round` may have entries that the point's log has lost since.
    fn is_before_rewind(&self, round: u64) -> bool {
        self.span.rewind.is_some_and(|rewind| round < rewind.round)
    }

    /// Whether `candidate` has the entry that directly precedes the chain.
    fn fits(&self, candidate: &TailBlock) -> bool {
        let block = &candidate.block;
        let precedes_chain = if let Some(checksum) = self.previous_checksum {
            block.end_index == self.found_from && block.last_checksum == checksum
        } else {
            let has_entry =
                block.first_index < self.found_from && self.found_from <= block.end_index;
            has_entry && !self.is_before_rewind(candidate.round)
        };
        precedes_chain && !self.is_complete()
    }

    /// Whether `block` has entries of the span that no chunk has.
    pub(crate) fn needs(&self, block: &Block) -> bool {
        is_needed(block, self.span, &self.chunked)
    }

    /// Links `candidate` if it fits, and keeps it for later otherwise. Later rounds must come first.
    ///
    /// Returns the positions of the tails whose blocks have joined the chain.
    pub(crate) fn add(&mut self, candidate: TailBlock) -> Vec<usize> {
        let mut joined = Vec::new();
        if !self.needs(&candidate.block) {
            return joined;
        }
        let mut next = self.fits(&candidate).then_some(self.unlinked.len());
        self.unlinked.push(candidate);

        // The tails of one round have no order, so a new link may make an earlier candidate fit.
        while let Some(position) = next {
            let link = self.unlinked.remove(position);
            joined.push(link.tail);
            self.link(link);
            next = self.unlinked.iter().position(|other| self.fits(other));
        }
        joined
    }

    /// Makes `link` the first block of the chain.
    fn link(&mut self, link: TailBlock) {
        let block = link.block;
        let new_indexes = block.first_index..self.found_from;
        let last_chunk = self.last_chunks.first();
        if last_chunk.is_some_and(|chunk| new_indexes.contains(&chunk.end_index)) {
            self.after_chunks = Some(link);
        }

        // The part of the block that overlaps the chain is not proven to be of the same history.
        if block.end_index > self.found_from {
            let mut overlap = link;
            overlap.block.first_index = self.found_from;
            self.unlinked.push(overlap);
        }

        self.found_from = block.first_index;
        self.previous_checksum = block.previous_checksum;
        self.extend_through_chunks();
    }

    pub(crate) fn unlinked(&self) -> &[TailBlock] {
        &self.unlinked
    }

    /// Whether a restore uses a block although it is unlinked. No checksum proves the entries before a gap, but a restore that
    /// accepts the gap wants them too.
    pub(crate) fn is_salvaged(&self, unlinked: &TailBlock) -> bool {
        let is_before_gap = !self.is_complete() && unlinked.block.end_index < self.found_from;
        is_before_gap && !self.is_before_rewind(unlinked.round)
    }

    /// The first entries of the span that are missing.
    pub(crate) fn gap(&self) -> Option<Range<u64>> {
        let mut coverage = self.chunked.clone();
        for unlinked in &self.unlinked {
            if self.is_salvaged(unlinked) {
                coverage.add(unlinked.block.first_index..unlinked.block.end_index);
            }
        }
        coverage.first_gap(self.span.start_index..self.found_from)
    }

    /// One of the last chunks that is from another history than the point. Fails if damage prevents every comparison.
    pub(crate) async fn foreign_chunk(
        &self,
        bucket: &Bucket,
        tails: &[Listed],
    ) -> Result<Option<ChunkName>, BucketError> {
        let mut damage = None;
        let mut is_compared = false;
        for chunk in &self.last_chunks {
            match self.is_foreign(bucket, chunk, tails).await {
                Ok(true) => return Ok(Some(*chunk)),
                Ok(false) => is_compared = true,
                Err(error) if error.is_damage() => damage = Some(error),
                Err(error) => return Err(error),
            }
        }
        match damage {
            Some(error) if !is_compared => Err(error),
            _ => Ok(None),
        }
    }

    /// Compares the checksum of one entry of `chunk` with the checksum that the chain expects for that index.
    ///
    /// Downloads one block, unless the chunk ends at an index whose checksum is known.
    async fn is_foreign(
        &self,
        bucket: &Bucket,
        chunk: &ChunkName,
        tails: &[Listed],
    ) -> Result<bool, BucketError> {
        let end = self.span.end_index;
        let differs = |expected: Option<u32>, actual: u32| {
            expected.is_some_and(|checksum| checksum != actual)
        };
        if self.span.last_checksum.is_none() && self.after_chunks.is_none() {
            return Ok(false);
        }
        if chunk.end_index == end {
            return Ok(differs(self.span.last_checksum, chunk.last_checksum));
        }
        if chunk.end_index > end {
            let name = chunk.to_string();
            let blocks = bucket.chunk_footer(chunk).await?.blocks;
            let block = blocks
                .iter()
                .find(|block| block.end_index >= end)
                .ok_or_else(|| lacks_entry(&name))?;
            let actual = checksum_before(bucket, &name, block, end).await?;
            return Ok(differs(self.span.last_checksum, actual));
        }

        // The chunk ends before the point does. If no block continues it, the gap fails the restore anyway.
        let Some(TailBlock { tail, block, .. }) = self.after_chunks else {
            return Ok(false);
        };
        let expected = if block.first_index == chunk.end_index {
            block.previous_checksum
        } else {
            Some(checksum_before(bucket, &tails[tail].name, &block, chunk.end_index).await?)
        };
        Ok(differs(expected, chunk.last_checksum))
    }
}

/// The checksum of the entry before `index`, which must be in `block` of the object `name`.
async fn checksum_before(
    bucket: &Bucket,
    name: &str,
    block: &Block,
    index: u64,
) -> Result<u32, BucketError> {
    if block.end_index == index {
        return Ok(block.last_checksum);
    }
    let entries = bucket.get_block(name, block).await?;
    let envelope = entries
        .envelopes()
        .find(|envelope| envelope.position.index + 1 == index)
        .ok_or_else(|| lacks_entry(name))?;
    Ok(envelope.checksum(block.shard))
}

fn lacks_entry(name: &str) -> BucketError {
    BucketError::damaged(name, "it lacks an entry")
}

#[cfg(test)]
#[path = "chain_test.rs"]
mod tests;
