//! Finds the objects that have the log entries of a restore point, and the entries that no object has.
//!
//! An [`Inventory`] first lists the chunks of each shard. For the entries that no chunk has, it then reads the footers of tails,
//! from the point's round backwards. It downloads no records, except single blocks to compare checksums.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use anabranch_bucket::{Block, Bucket, Listed, ListedChunk};
use anabranch_domain::ShardUid;
use anabranch_domain::backup::{Coverage, Point};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::tiering::{Archive, ChunkName, ShardEnd};
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt as _};

use crate::chain::{Chain, TailBlock};
use crate::chunk_listing::{self, Depth};
use crate::objects::{PAGE_NAMES, list_tails, round_of};
use crate::{BackupError, CONCURRENT_REQUESTS, tail_blocks};

/// This many reads cost as much money as one listing.
const READS_PER_LISTING: u64 = 12;
/// Tails are listed backwards, as far as a point needs them: first this many rounds, and then twice as many each time.
const FIRST_ROUNDS: u64 = 512;
/// The most archived shards that a restore lists. Each may need a listing of its own, and this many take a few seconds.
const ARCHIVES_MAX: usize = 1_000;

/// Entries of a point that no object has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub shard: ShardUid,
    pub indexes: Range<u64>,
}

impl Gap {
    pub fn describe(&self, catalog: &Snapshot) -> String {
        let shard = catalog.streams.values().find_map(|stream| {
            let shard = stream
                .shards
                .values()
                .find(|shard| shard.uid == self.shard)?;
            Some(format!("{} of the stream {}", shard.id, stream.name))
        });
        let first = self.indexes.start;
        let last = self.indexes.end - 1;
        format!(
            "no object has the log entries {first} to {last} of {} (shards/{})",
            shard.as_deref().unwrap_or("a shard"),
            self.shard
        )
    }
}

/// Where the entries of a restore point are in the bucket.
#[derive(Debug, Default)]
pub struct Inventory {
    /// For each shard that also needs tails, the entries that its chunks have.
    pub(crate) chunked: BTreeMap<ShardUid, Coverage>,
    /// The tails that have the remaining entries, the oldest first.
    pub tails: Vec<Listed>,
    /// For each of `tails`, the [bytes of memory](tail_blocks::memory_bytes) that its download takes.
    pub(crate) tail_memory: Vec<u64>,
    /// The first gap of each shard that has one.
    pub gaps: Vec<Gap>,
    /// Why some objects that might fill the gaps are unreadable.
    pub damage: Vec<String>,
    /// For each shard, the first chunk of a wrong size that no other chunk replaces. Tails may still have its entries.
    pub(crate) truncated: BTreeMap<ShardUid, ListedChunk>,
    /// Chunks from another history of the log than the point. Their shards also have an item in `gaps`.
    pub foreign: Vec<ChunkName>,
    /// By the name of a tail, its entries that a restore must skip, because they may be from another history.
    pub(crate) unused: HashMap<String, HashMap<ShardUid, Coverage>>,
    /// The cost of the inventory, as a number of listings.
    pub(crate) listings: u64,
}

impl Inventory {
    /// Takes the inventory that a restore needs.
    ///
    /// If a shard has more than a thousand chunks, only the first and the last ones are listed. A gap between them is found only by
    /// a read, or by [`verify`](crate::restore::verify).
    pub async fn of(bucket: &Bucket, point: &Point) -> Result<Self, BackupError> {
        Self::with_depth(bucket, point, Depth::Ends).await
    }

    /// Like [`Self::of`], but skips all except the newest archived shards of `catalog`.
    ///
    /// Archived shards need no tails, so listing them could only find a loss. The periodic checks of the backup find that later.
    pub async fn without_old_archives(
        bucket: &Bucket,
        point: &Point,
        catalog: &Snapshot,
    ) -> Result<Self, BackupError> {
        let archives = catalog
            .streams
            .values()
            .flat_map(|stream| stream.shards.values())
            .filter_map(|shard| Some((shard.uid, shard.archive?)));
        let mut point = point.clone();
        remove_old_archives(&mut point.shards, archives);
        Self::of(bucket, &point).await
    }

    pub(crate) async fn with_depth(
        bucket: &Bucket,
        point: &Point,
        depth: Depth,
    ) -> Result<Self, BackupError> {
        let first = Self::attempt(bucket, point, depth).await?;
        if first.gaps.is_empty() {
            return Ok(first);
        }

        // A gap may be an illusion: the owner may have replaced a tail by a chunk between the two kinds of listing.
        let mut second = Self::attempt(bucket, point, depth).await?;
        second.listings += first.listings;
        Ok(second)
    }

    async fn attempt(bucket: &Bucket, point: &Point, depth: Depth) -> Result<Self, BackupError> {
        let ranges: Vec<_> = chunk_listing::shard_ranges(point.shards.iter()).collect();
        let listed = chunk_listing::list_all(bucket, &ranges, depth).await?;
        let mut inventory = Self {
            listings: listed.listings,
            ..Self::default()
        };

        let mut chains = BTreeMap::new();
        for chunks in listed.shards {
            let shard = chunks.shard;
            if let Some(truncated) = chunks.truncated {
                inventory.truncated.insert(shard, truncated);
            }
            let chain = Chain::new(&point.shards[&shard], chunks.coverage, chunks.last);
            if !chain.is_complete() {
                inventory.chunked.insert(shard, chain.chunked.clone());
            }
            chains.insert(shard, chain);
        }

        let mut search = TailSearch {
            incomplete: inventory.chunked.keys().copied().collect(),
            chains,
            tails: Vec::new(),
            tail_memory: Vec::new(),
            used: BTreeSet::new(),
        };
        let mut end_round = point.name.round + 1;
        let mut rounds = FIRST_ROUNDS;
        while end_round > 0 && !search.incomplete.is_empty() {
            let start_round = end_round.saturating_sub(rounds);
            let generation = point.name.claim.generation;
            let tails = list_tails(bucket, generation, start_round..end_round).await?;
            inventory.listings += (tails.len() / PAGE_NAMES) as u64 + 1;
            inventory.read_footers(bucket, &tails, &mut search).await?;
            end_round = start_round;
            rounds = rounds.saturating_mul(2);
        }

        inventory.record_tails_and_gaps(&search);
        inventory.check_last_chunks(bucket, point, &search).await?;
        Ok(inventory)
    }

    /// Adds `tails` to the search, the newest first, until all shards are complete.
    async fn read_footers(
        &mut self,
        bucket: &Bucket,
        tails: &[Listed],
        search: &mut TailSearch<'_>,
    ) -> Result<(), BackupError> {
        for batch in tails.rchunks(CONCURRENT_REQUESTS) {
            if search.incomplete.is_empty() {
                break;
            }
            let footers = join_all(
                batch
                    .iter()
                    .map(|tail| bucket.footer(&tail.name, tail.bytes)),
            )
            .await;
            self.listings += (batch.len() as u64).div_ceil(READS_PER_LISTING);

            for (tail, footer) in batch.iter().zip(footers).rev() {
                match footer.map_err(BackupError::from) {
                    Err(error) if error.is_loss() => self.damage.push(error.to_string()),
                    footer => search.add_tail(tail, &footer?.blocks),
                }
            }
        }
        Ok(())
    }

    /// Takes over the result of a finished search.
    fn record_tails_and_gaps(&mut self, search: &TailSearch<'_>) {
        let mut used = search.used.clone();
        for (&shard, chain) in &search.chains {
            for unlinked in chain.unlinked() {
                if chain.is_salvaged(unlinked) {
                    used.insert(unlinked.tail);
                } else {
                    let tail_name = search.tails[unlinked.tail].name.clone();
                    let block = &unlinked.block;
                    self.unused
                        .entry(tail_name)
                        .or_default()
                        .entry(shard)
                        .or_default()
                        .add(block.first_index..block.end_index);
                }
            }
            if let Some(indexes) = chain.gap() {
                self.gaps.push(Gap { shard, indexes });
            }
        }

        for &position in used.iter().rev() {
            self.tails.push(search.tails[position].clone());
            self.tail_memory.push(search.tail_memory[position]);
        }
    }

    /// Records a gap for each shard whose last chunks are from another history than the point, or cannot be compared with it.
    async fn check_last_chunks(
        &mut self,
        bucket: &Bucket,
        point: &Point,
        search: &TailSearch<'_>,
    ) -> Result<(), BackupError> {
        let mut checks = Vec::new();
        for chain in search.chains.values() {
            checks.push(chain.foreign_chunk(bucket, &search.tails));
        }
        let results: Vec<_> = stream::iter(checks)
            .buffered(CONCURRENT_REQUESTS)
            .collect()
            .await;

        for (&shard, result) in search.chains.keys().zip(results) {
            match result.map_err(BackupError::from) {
                Ok(None) => continue,
                Ok(Some(chunk)) => self.foreign.push(chunk),
                Err(error) if error.is_loss() => self.damage.push(error.to_string()),
                Err(error) => return Err(error),
            }
            if self.gaps.iter().all(|gap| gap.shard != shard) {
                let span = &point.shards[&shard];
                let first_index = search.chains[&shard].last_chunks[0].first_index;
                let indexes = first_index.max(span.start_index)..span.end_index;
                self.gaps.push(Gap { shard, indexes });
            }
        }
        Ok(())
    }

    /// Fails if a chunk is from another history than the point.
    pub(crate) fn check_history(&self) -> Result<(), BackupError> {
        let Some(chunk) = self.foreign.first() else {
            return Ok(());
        };
        Err(BackupError::Incomplete(format!(
            "the object {chunk} has other entries than the restore point, because the log has lost those in a forced recovery or a \
             rollback of volumes, and has continued. Only points from before the lost entries, or from after the loss, fit it"
        )))
    }

    /// Fails unless the bucket has every entry of the point. `catalog` gives the names for the message.
    pub fn check(&self, catalog: &Snapshot) -> Result<(), BackupError> {
        self.check_history()?;
        let Some(gap) = self.gaps.first() else {
            return Ok(());
        };

        let mut parts = vec![gap.describe(catalog)];
        let others = self.gaps.len() - 1;
        if others > 0 {
            parts.push(format!("{others} more shards have gaps"));
        }
        if let Some(chunk) = self.truncated.get(&gap.shard) {
            parts.push(chunk.damage().to_string());
        }
        parts.extend(self.damage.first().cloned());
        Err(BackupError::Incomplete(parts.join("; ")))
    }
}

/// Removes the spans of all but the newest [`ARCHIVES_MAX`] archived shards. A span that ends after its archive may need a tail, so
/// it stays.
fn remove_old_archives(
    spans: &mut BTreeMap<ShardUid, ShardEnd>,
    archives: impl Iterator<Item = (ShardUid, Archive)>,
) {
    let is_in_chunks = |(shard, archive): &(ShardUid, Archive)| {
        spans
            .get(shard)
            .is_some_and(|span| span.end_index <= archive.end_index)
    };
    let mut archives: Vec<_> = archives.filter(is_in_chunks).collect();
    archives.sort_by_key(|(_, archive)| Reverse(archive.last_arrival));
    for (shard, _) in archives.iter().skip(ARCHIVES_MAX) {
        spans.remove(shard);
    }
}

/// The state of an inventory while it reads the footers of tails.
struct TailSearch<'a> {
    chains: BTreeMap<ShardUid, Chain<'a>>,
    /// The shards whose chains still lack entries.
    incomplete: BTreeSet<ShardUid>,
    /// The tails that were read, the newest first.
    tails: Vec<Listed>,
    /// For each of `tails`, the bytes of memory that its download takes.
    tail_memory: Vec<u64>,
    /// The positions in `tails` of those with a block in a chain.
    used: BTreeSet<usize>,
}

impl TailSearch<'_> {
    /// Hands each block of a tail to the chain of its shard. Later tails must come first.
    fn add_tail(&mut self, listed: &Listed, blocks: &[Block]) {
        let round = round_of(&listed.name).map_or(0, |id| id.round);
        let tail = self.tails.len();
        self.tails.push(listed.clone());

        let is_needed = |block: &&Block| {
            self.chains
                .get(&block.shard)
                .is_some_and(|chain| chain.needs(block))
        };
        let needed: Vec<_> = blocks.iter().filter(is_needed).copied().collect();
        self.tail_memory
            .push(tail_blocks::memory_bytes(listed, &needed));

        for &block in blocks.iter().rev() {
            if let Some(chain) = self.chains.get_mut(&block.shard) {
                self.used
                    .extend(chain.add(TailBlock { tail, round, block }));
                if chain.is_complete() {
                    self.incomplete.remove(&block.shard);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use anabranch_domain::Timestamp;

    use super::*;

    #[test]
    fn a_restore_lists_the_newest_archives_and_every_shard_that_may_need_a_tail() {
        let uid = |number: u64| ShardUid::from_bits(number.into());
        let archive = |number| Archive {
            end_index: 9,
            next_ordinal: 5,
            last_arrival: Timestamp::from_secs(number),
            ..Archive::default()
        };
        let all = (0..20_000).map(|it| (uid(it), archive(it).to_end()));
        let mut spans: BTreeMap<_, _> = all.collect();
        spans.get_mut(&uid(1)).expect("a span").end_index += 1;
        remove_old_archives(&mut spans, (1..20_000).map(|it| (uid(it), archive(it))));
        let listed = [0, 1].into_iter().chain(19_000..20_000);
        assert!(spans.into_keys().eq(listed.map(uid)));
    }
}
