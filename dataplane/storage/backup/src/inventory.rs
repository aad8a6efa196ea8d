//! Finds the objects that have the entries of a restore point, from the listings of chunks and the footers of tails.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use anabranch_bucket::{Block, Bucket, CHUNKS_PAGE, Listed, ListedChunk};
use anabranch_domain::ShardUid;
use anabranch_domain::backup::{Coverage, Point};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::tiering::{Archive, ChunkName, ShardEnd};
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt as _};

pub(crate) use crate::chunk_listing::Depth;
use crate::chunk_listing::{self, ListedChunks};
use crate::objects::{PAGE_NAMES, list_tails, round_of};
use crate::rewinds::{Chain, Piece};
use crate::{BackupError, CONCURRENT_REQUESTS, tail_reads};

/// So many reads cost as much as one listing.
const READS_PER_LISTING: u64 = 12;
/// Tails are listed backwards, as far as a point needs them: first so many rounds, and then twice as many each time.
const FIRST_ROUNDS: u64 = 512;
/// Each may need a listing of its own. So many take a few seconds.
const ARCHIVES_MAX: usize = 1_000;

/// Entries of a point that no object has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub shard: ShardUid,
    pub indexes: Range<u64>,
}

impl Gap {
    pub fn describe(&self, catalog: &Snapshot) -> String {
        let mut streams = catalog.streams.values();
        let shard = streams.find_map(|stream| {
            let shard = stream.shards.values().find(|it| it.uid == self.shard)?;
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

/// Where the entries of a point are.
#[derive(Debug, Default)]
pub struct Survey {
    /// The entries in chunks, for the shards that need more.
    pub(crate) chunked: BTreeMap<ShardUid, Coverage>,
    /// The tails with those others, the oldest first.
    pub tails: Vec<Listed>,
    /// The [bytes of memory](tail_reads::memory_bytes) that the download of each takes.
    pub(crate) tail_memory: Vec<u64>,
    /// The first gap of each shard that has one.
    pub gaps: Vec<Gap>,
    /// Why tails that may fill the gaps are unusable.
    pub damage: Vec<String>,
    /// For each shard, the first chunk of a wrong size that no other replaces. Tails may have its entries.
    pub(crate) truncated: BTreeMap<ShardUid, ListedChunk>,
    /// Chunks that have other entries than the point. Their shards count as gaps.
    pub foreign: Vec<ChunkName>,
    /// For each tail, the entries that are not known to be those of the point.
    pub(crate) unused: HashMap<String, HashMap<ShardUid, Coverage>>,
    /// What the survey has cost.
    pub(crate) listings: u64,
}

impl Survey {
    /// For a restore. A gap in the middle of more than a thousand chunks of a shard is found only by a read or a verification.
    pub async fn of(bucket: &Bucket, point: &Point) -> Result<Self, BackupError> {
        Self::with_depth(bucket, point, Depth::Ends).await
    }

    /// Like [`Self::of`], with only the newest archived shards of `catalog`. They need no tails, so a listing could only find a loss.
    /// The checks of the backup find that later.
    pub async fn without_old_archives(
        bucket: &Bucket,
        point: &Point,
        catalog: &Snapshot,
    ) -> Result<Self, BackupError> {
        let shards = catalog.streams.values().flat_map(|it| it.shards.values());
        let archives = shards.filter_map(|it| Some((it.uid, it.archive?)));
        let mut point = point.clone();
        remove_old_archives(&mut point.shards, archives);
        Self::of(bucket, &point).await
    }

    pub(crate) async fn with_depth(
        bucket: &Bucket,
        point: &Point,
        depth: Depth,
    ) -> Result<Self, BackupError> {
        let survey = Self::once(bucket, point, depth).await?;
        if survey.gaps.is_empty() {
            return Ok(survey);
        }
        // The owner may have replaced a tail by a chunk between the listings.
        let mut again = Self::once(bucket, point, depth).await?;
        again.listings += survey.listings;
        Ok(again)
    }

    async fn once(bucket: &Bucket, point: &Point, depth: Depth) -> Result<Self, BackupError> {
        let shards: Vec<_> = chunk_listing::wanted(point.shards.iter()).collect();
        let (listed, listings) = chunk_listing::list_all(bucket, &shards, depth).await?;
        let mut survey = Self {
            listings,
            ..Self::default()
        };
        let mut chains = BTreeMap::new();
        for ListedChunks {
            shard,
            coverage,
            last,
            truncated,
        } in listed
        {
            survey.truncated.extend(truncated.map(|it| (shard, it)));
            let chain = Chain::new(&point.shards[&shard], coverage, last);
            if !chain.is_complete() {
                survey.chunked.insert(shard, chain.chunked.clone());
            }
            chains.insert(shard, chain);
        }
        let mut search = Search {
            open: survey.chunked.keys().copied().collect(),
            chains,
            tails: Vec::new(),
            tail_memory: Vec::new(),
            used: BTreeSet::new(),
        };
        let mut end = point.name.round + 1;
        let mut rounds = FIRST_ROUNDS;
        while end > 0 && !search.open.is_empty() {
            let start = end.saturating_sub(rounds);
            let tails = list_tails(bucket, point.name.claim.generation, start..end).await?;
            survey.listings += (tails.len() / PAGE_NAMES) as u64 + 1;
            survey.add_tails(bucket, &tails, &mut search).await?;
            end = start;
            rounds = rounds.saturating_mul(2);
        }
        survey.take_tails(&search);
        survey.check_last_chunks(bucket, point, &search).await?;
        Ok(survey)
    }

    /// Offers `tails` to the chains, the newest first.
    async fn add_tails(
        &mut self,
        bucket: &Bucket,
        tails: &[Listed],
        search: &mut Search<'_>,
    ) -> Result<(), BackupError> {
        for tails in tails.rchunks(CONCURRENT_REQUESTS) {
            if search.open.is_empty() {
                break;
            }
            let footers = join_all(tails.iter().map(|it| bucket.footer(&it.name, it.bytes))).await;
            self.listings += (tails.len() as u64).div_ceil(READS_PER_LISTING);
            for (tail, footer) in tails.iter().zip(footers).rev() {
                match footer.map_err(BackupError::from) {
                    Err(error) if error.is_loss() => self.damage.push(error.to_string()),
                    footer => search.offer(tail, &footer?.blocks),
                }
            }
        }
        Ok(())
    }

    fn take_tails(&mut self, search: &Search<'_>) {
        let mut used = search.used.clone();
        for (&shard, chain) in &search.chains {
            for (Piece { tail, block, .. }, is_used) in chain.spare() {
                if is_used {
                    used.insert(*tail);
                } else {
                    let unused = self.unused.entry(search.tails[*tail].name.clone());
                    let unused = unused.or_default().entry(shard).or_default();
                    unused.add(block.first_index..block.end_index);
                }
            }
            let gap = chain.gap().map(|indexes| Gap { shard, indexes });
            self.gaps.extend(gap);
        }
        let with_memory = |it: &usize| (search.tails[*it].clone(), search.tail_memory[*it]);
        (self.tails, self.tail_memory) = used.iter().rev().map(with_memory).unzip();
    }

    async fn check_last_chunks(
        &mut self,
        bucket: &Bucket,
        point: &Point,
        search: &Search<'_>,
    ) -> Result<(), BackupError> {
        let mut checks = Vec::new();
        for chain in search.chains.values() {
            checks.push(chain.foreign_chunk(bucket, &search.tails));
        }
        let checks = stream::iter(checks).buffered(CONCURRENT_REQUESTS);
        let results: Vec<_> = checks.collect().await;
        for (&shard, result) in search.chains.keys().zip(results) {
            match result.map_err(BackupError::from) {
                Ok(None) => continue,
                Ok(Some(chunk)) => self.foreign.push(chunk),
                Err(error) if error.is_loss() => self.damage.push(error.to_string()),
                Err(error) => return Err(error),
            }
            if self.gaps.iter().all(|it| it.shard != shard) {
                let span = &point.shards[&shard];
                let first = search.chains[&shard].last_chunks[0].first_index;
                let indexes = first.max(span.start_index)..span.end_index;
                self.gaps.push(Gap { shard, indexes });
            }
        }
        Ok(())
    }

    /// Fails if a chunk has other entries than the point.
    pub(crate) fn check_history(&self) -> Result<(), BackupError> {
        let Some(chunk) = self.foreign.first() else {
            return Ok(());
        };
        Err(BackupError::Incomplete(format!(
            "the object {chunk} has other entries than the restore point, because the log has lost those in a forced recovery or a \
             rollback of volumes, and has continued. Only points from before the lost entries, or from after the loss, fit it"
        )))
    }

    /// Fails if there is a gap.
    pub fn check(&self, catalog: &Snapshot) -> Result<(), BackupError> {
        self.check_history()?;
        let Some(gap) = self.gaps.first() else {
            return Ok(());
        };
        let mut parts = vec![gap.describe(catalog)];
        let others = self.gaps.len() - 1;
        parts.extend((others > 0).then(|| format!("{others} more shards have gaps")));
        let truncated = self.truncated.get(&gap.shard);
        parts.extend(truncated.map(|it| it.damage().to_string()));
        parts.extend(self.damage.first().cloned());
        Err(BackupError::Incomplete(parts.join("; ")))
    }
}

/// A span that ends after its archive may need a tail, and stays.
fn remove_old_archives(
    spans: &mut BTreeMap<ShardUid, ShardEnd>,
    archives: impl Iterator<Item = (ShardUid, Archive)>,
) {
    let is_in_chunks = |(shard, archive): &(ShardUid, Archive)| {
        (spans.get(shard)).is_some_and(|it| it.end_index <= archive.end_index)
    };
    let mut archives: Vec<_> = archives.filter(is_in_chunks).collect();
    archives.sort_by_key(|(_, it)| Reverse(it.last_arrival));
    for (shard, _) in archives.iter().skip(ARCHIVES_MAX) {
        spans.remove(shard);
    }
}

/// The state of a survey while it reads the footers of tails.
struct Search<'a> {
    chains: BTreeMap<ShardUid, Chain<'a>>,
    /// The shards whose chains are incomplete.
    open: BTreeSet<ShardUid>,
    /// The newest first.
    tails: Vec<Listed>,
    tail_memory: Vec<u64>,
    /// Positions in `tails`.
    used: BTreeSet<usize>,
}

impl Search<'_> {
    fn offer(&mut self, listed: &Listed, blocks: &[Block]) {
        let round = round_of(&listed.name).map_or(0, |(_, round)| round);
        let tail = self.tails.len();
        self.tails.push(listed.clone());
        let is_needed = |it: &&Block| {
            self.chains
                .get(&it.shard)
                .is_some_and(|chain| chain.needs(it))
        };
        let needed: Vec<_> = blocks.iter().filter(is_needed).copied().collect();
        self.tail_memory
            .push(tail_reads::memory_bytes(listed, &needed));
        for &block in blocks.iter().rev() {
            if let Some(chain) = self.chains.get_mut(&block.shard) {
                self.used.extend(chain.offer(Piece { tail, round, block }));
                if chain.is_complete() {
                    self.open.remove(&block.shard);
                }
            }
        }
    }
}

/// The whole chunks with entries in `indexes`.
pub(crate) async fn list_chunks(
    bucket: &Bucket,
    shard: ShardUid,
    indexes: Range<u64>,
) -> Result<Vec<ChunkName>, BackupError> {
    let mut chunks = Vec::new();
    let mut from = indexes.start;
    while from < indexes.end {
        let page = bucket.whole_chunks(shard, from, CHUNKS_PAGE).await?;
        from = page
            .get(CHUNKS_PAGE - 1)
            .map_or(u64::MAX, |last| last.end_index);
        chunks.extend(page.into_iter().filter(|it| it.first_index < indexes.end));
    }
    Ok(chunks)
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
