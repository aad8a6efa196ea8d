//! Keeps a restore from mixing two histories of a log that has lost entries and used their indexes again.
//!
//! A point has the checksum of a shard's last entry, and each block of a tail that of the entry before it. So a [`Chain`] leads from
//! the point back through its tails to the last chunk. Leaders keep all listed chunks of a shard in one history, so that one speaks
//! for the others.

use std::ops::Range;

use anabranch_bucket::{Block, Bucket, BucketError, Listed};
use anabranch_domain::backup::Coverage;
use anabranch_domain::tiering::{ChunkName, ShardEnd};

use crate::tail_reads::is_needed;

/// A block of the tail with a position in the survey's list.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Piece {
    pub tail: usize,
    pub round: u64,
    pub block: Block,
}

/// Follows one shard of a point from its end to its start.
#[derive(Debug)]
pub(crate) struct Chain<'a> {
    span: &'a ShardEnd,
    pub chunked: Coverage,
    /// The chunks that have the point's last entry, or else those that end last before it.
    pub last_chunks: Vec<ChunkName>,
    /// The entries from this index on are found.
    found_from: u64,
    /// That of the entry before them. It is unknown before a chunk, which matters only if the chunk before it is missing.
    checksum: Option<u32>,
    /// The block that continues the last chunks.
    junction: Option<Piece>,
    /// Offered, but not in the chain.
    spare: Vec<Piece>,
}

impl<'a> Chain<'a> {
    pub(crate) fn new(span: &'a ShardEnd, chunked: Coverage, last_chunks: Vec<ChunkName>) -> Self {
        let mut chain = Self {
            span,
            chunked,
            last_chunks,
            found_from: span.end_index,
            checksum: span.last_checksum,
            junction: None,
            spare: Vec::new(),
        };
        chain.pass_chunks();
        chain
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.found_from <= self.span.start_index
    }

    fn pass_chunks(&mut self) {
        if let Some(start) = self.chunked.start_of_run_to(self.found_from) {
            self.found_from = start;
            self.checksum = None;
        }
    }

    /// Whether the tails of `round` may have entries that the point's log had lost.
    fn is_abandoned(&self, round: u64) -> bool {
        self.span.rewind.is_some_and(|it| round < it.round)
    }

    fn fits(&self, Piece { round, block, .. }: &Piece) -> bool {
        let indexes = block.first_index + 1..=block.end_index;
        let fits = match self.checksum {
            Some(checksum) => (block.end_index, block.last_checksum) == (self.found_from, checksum),
            None => indexes.contains(&self.found_from) && !self.is_abandoned(*round),
        };
        fits && !self.is_complete()
    }

    pub(crate) fn needs(&self, block: &Block) -> bool {
        is_needed(block, self.span, &self.chunked)
    }

    /// Takes a block. Later rounds must come first. Returns the tails that have joined the chain.
    pub(crate) fn offer(&mut self, piece: Piece) -> Vec<usize> {
        let mut joined = Vec::new();
        if !self.needs(&piece.block) {
            return joined;
        }
        let mut next = self.fits(&piece).then_some(self.spare.len());
        self.spare.push(piece);
        // The tails of one round have no order.
        while let Some(at) = next {
            let mut piece = self.spare.remove(at);
            joined.push(piece.tail);
            let block = piece.block;
            let above = self.found_from;
            let is_junction = |it: &ChunkName| (block.first_index..above).contains(&it.end_index);
            if self.last_chunks.first().is_some_and(is_junction) {
                self.junction = Some(piece);
            }
            if block.end_index > above {
                piece.block.first_index = above;
                self.spare.push(piece);
            }
            self.found_from = block.first_index;
            self.checksum = block.previous_checksum;
            self.pass_chunks();
            next = self.spare.iter().position(|it| self.fits(it));
        }
        joined
    }

    /// The spare blocks, each with whether a restore uses it. Nothing is proven before a gap, but a restore that accepts the gap
    /// wants those entries too.
    pub(crate) fn spare(&self) -> impl Iterator<Item = (&Piece, bool)> {
        self.spare.iter().map(|it| {
            let is_before_gap = !self.is_complete() && it.block.end_index < self.found_from;
            (it, is_before_gap && !self.is_abandoned(it.round))
        })
    }

    /// The first entries that are missing.
    pub(crate) fn gap(&self) -> Option<Range<u64>> {
        let mut coverage = self.chunked.clone();
        let wanted = self.span.start_index..self.found_from;
        for (Piece { block, .. }, _) in self.spare().filter(|it| it.1) {
            coverage.add(block.first_index..block.end_index);
        }
        coverage.first_gap(wanted)
    }

    /// One of the last chunks that is of another history. Fails if none can be compared.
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
        damage.filter(|_| !is_compared).map_or(Ok(None), Err)
    }

    /// Downloads one block, unless the chunk ends where a checksum is known.
    async fn is_foreign(
        &self,
        bucket: &Bucket,
        chunk: &ChunkName,
        tails: &[Listed],
    ) -> Result<bool, BucketError> {
        let end = self.span.end_index;
        let (wanted, found) = match (self.span.last_checksum, self.junction) {
            (None, None) => return Ok(false),
            (wanted, _) if chunk.end_index == end => (wanted, chunk.last_checksum),
            (wanted, _) if chunk.end_index > end => {
                let blocks = bucket.chunk_footer(chunk).await?.blocks;
                let block = blocks.iter().find(|it| it.end_index >= end);
                let name = chunk.to_string();
                let block = block.ok_or_else(|| lacks_entry(&name))?;
                let found = checksum_before(bucket, &name, block, end).await?;
                (wanted, found)
            }
            // The gap fails the restore.
            (_, None) => return Ok(false),
            (_, Some(Piece { block, .. })) if block.first_index == chunk.end_index => {
                (block.previous_checksum, chunk.last_checksum)
            }
            (_, Some(Piece { tail, block, .. })) => {
                let wanted = checksum_before(bucket, &tails[tail].name, &block, chunk.end_index);
                (Some(wanted.await?), chunk.last_checksum)
            }
        };
        Ok(wanted.is_some_and(|it| it != found))
    }
}

/// `block` of the object `name` must have the entry before `index`.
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
    let entry = entries
        .envelopes()
        .find(|it| it.position.index + 1 == index);
    Ok(entry
        .ok_or_else(|| lacks_entry(name))?
        .checksum(block.shard))
}

fn lacks_entry(name: &str) -> BucketError {
    BucketError::damaged(name, "it lacks an entry")
}

#[cfg(test)]
#[path = "rewinds_test.rs"]
mod tests;
