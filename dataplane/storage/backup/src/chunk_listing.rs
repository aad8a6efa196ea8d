//! Lists the chunks of many shards with few requests, because each listing costs money.
//!
//! A slow shard has few chunks, so one listing of `shards/` covers a hundred such shards. A shard whose chunks do not fit into one
//! listing gets listings of its own.

use std::collections::HashMap;
use std::ops::Range;

use anabranch_bucket::{Bucket, CHUNKS_PAGE, ListedChunk};
use anabranch_domain::ShardUid;
use anabranch_domain::backup::Coverage;
use anabranch_domain::tiering::{ChunkName, ShardEnd};
use futures_util::future::try_join_all;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};

use crate::objects::{PAGE_NAMES, SHARDS};
use crate::{BackupError, CONCURRENT_REQUESTS};

/// The shards are split into groups that are listed concurrently. A group of fewer shards would waste most of a listing.
const GROUP_MIN: usize = 32;
/// Skipping to the last chunks of a shard takes about this many listings. If the rest takes no more, it is listed whole.
const SKIP_LISTINGS: u64 = 3;

/// The log entries of one shard whose chunks are wanted. Slices of these are sorted by shard, as the names of chunks are.
#[derive(Clone, Debug)]
pub(crate) struct ShardRange {
    pub shard: ShardUid,
    pub indexes: Range<u64>,
}

/// How much of a long history is listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Only the first and the last chunks, so that the time does not grow with the history.
    Ends,
    All,
}

/// What the listings show about the chunks of one shard.
pub(crate) struct ShardChunks {
    pub shard: ShardUid,
    /// The entries that whole chunks have. A part of the history that was skipped counts as present.
    pub coverage: Coverage,
    /// The chunks that have the last wanted entry. If none has it, those that end last before it.
    pub last: Vec<ChunkName>,
    /// The first chunk of a wrong size whose entries no other chunk has.
    pub truncated: Option<ListedChunk>,
}

/// The chunks of some shards, and what it has cost to list them.
#[derive(Default)]
pub(crate) struct ListedShards {
    pub shards: Vec<ShardChunks>,
    pub listings: u64,
}

impl ListedShards {
    fn append(&mut self, other: Self) {
        self.shards.extend(other.shards);
        self.listings += other.listings;
    }
}

/// The ranges of the shards in `spans` that have entries.
pub(crate) fn shard_ranges<'a>(
    spans: impl Iterator<Item = (&'a ShardUid, &'a ShardEnd)>,
) -> impl Iterator<Item = ShardRange> {
    spans
        .map(|(shard, span)| ShardRange {
            shard: *shard,
            indexes: span.start_index..span.end_index,
        })
        .filter(|range| !range.indexes.is_empty())
}

/// Lists the chunks of all `ranges`. The shards are returned in any order.
pub(crate) async fn list_all(
    bucket: &Bucket,
    ranges: &[ShardRange],
    depth: Depth,
) -> Result<ListedShards, BackupError> {
    let group_size = ranges.len().div_ceil(CONCURRENT_REQUESTS).max(GROUP_MIN);
    let groups: Vec<_> = ranges
        .chunks(group_size)
        .map(|group| list_group(bucket, group))
        .collect();

    let mut listed = ListedShards::default();
    let mut long_shards = Vec::new();
    for group in try_join_all(groups).await? {
        listed.append(group.listed);
        for range in group.unlisted {
            long_shards.push(list_shard(bucket, range, depth));
        }
    }

    let mut results = stream::iter(long_shards).buffer_unordered(CONCURRENT_REQUESTS);
    while let Some(shard) = results.try_next().await? {
        listed.append(shard);
    }
    Ok(listed)
}

/// Lists the chunks of the first shards of `ranges`, in order: as many as one listing covers, and at least one.
pub(crate) async fn list_first(
    bucket: &Bucket,
    ranges: &[ShardRange],
) -> Result<ListedShards, BackupError> {
    let Some(first) = ranges.first().cloned() else {
        return Ok(ListedShards::default());
    };
    let mut listed = ListedShards {
        shards: list_page(bucket, ranges).await?,
        listings: 1,
    };
    if listed.shards.is_empty() {
        listed.append(list_shard(bucket, first, Depth::Ends).await?);
    }
    Ok(listed)
}

/// The whole chunks of `shard` that have entries in `indexes`.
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
        chunks.extend(
            page.into_iter()
                .filter(|chunk| chunk.first_index < indexes.end),
        );
    }
    Ok(chunks)
}

/// The result of the shared listings of a group of shards.
#[derive(Default)]
struct Group {
    listed: ListedShards,
    /// The shards that need listings of their own.
    unlisted: Vec<ShardRange>,
}

/// Lists `rest` with shared listings, for as long as one listing covers two shards on average.
async fn list_group(bucket: &Bucket, mut rest: &[ShardRange]) -> Result<Group, BackupError> {
    let mut group = Group::default();
    while rest.len() > 1 && 2 * group.listed.listings <= group.listed.shards.len() as u64 + 2 {
        let shards = list_page(bucket, rest).await?;
        if shards.is_empty() {
            group.unlisted.push(rest[0].clone());
        }
        rest = &rest[shards.len().max(1)..];
        group.listed.append(ListedShards {
            shards,
            listings: 1,
        });
    }
    group.unlisted.extend_from_slice(rest);
    Ok(group)
}

/// Takes one listing, and returns the first shards of `ranges` whose chunks are all in it. `ranges` must not be empty.
async fn list_page(
    bucket: &Bucket,
    ranges: &[ShardRange],
) -> Result<Vec<ShardChunks>, BackupError> {
    let after = ChunkName::after(ranges[0].shard, ranges[0].indexes.start);
    let page = bucket.list(SHARDS, Some(&after), PAGE_NAMES).await?;

    let mut by_shard = HashMap::<_, Vec<ListedChunk>>::new();
    for object in &page {
        if let Some(lost) = ChunkName::of_lost_marker(&object.name) {
            // A marker directly follows the chunk that it sets aside.
            by_shard
                .entry(lost.shard)
                .or_default()
                .pop_if(|last| last.name == lost);
        } else if let Ok(name) = object.name.parse::<ChunkName>() {
            let bytes = object.bytes;
            by_shard
                .entry(name.shard)
                .or_default()
                .push(ListedChunk { name, bytes });
        }
    }

    // A full page covers only the shards whose folders it has left behind.
    let end_of_full_page = page.get(PAGE_NAMES - 1);
    let is_covered = |range: &&ShardRange| {
        let folder = ChunkName::folder(range.shard);
        end_of_full_page.is_none_or(|last| last.name > folder && !last.name.starts_with(&folder))
    };
    let shards = ranges.iter().take_while(is_covered).map(|range| {
        let ChunksBySize {
            mut whole,
            truncated,
        } = ChunksBySize::of(by_shard.remove(&range.shard).unwrap_or_default());
        whole.retain(|chunk| chunk.end_index > range.indexes.start);
        let coverage = whole
            .iter()
            .map(|chunk| chunk.first_index..chunk.end_index)
            .collect();
        ShardChunks {
            shard: range.shard,
            truncated: first_uncovered(truncated, &coverage, &range.indexes),
            coverage,
            last: last_chunks(whole, range.indexes.end),
        }
    });
    Ok(shards.collect())
}

/// Lists one shard with listings of its own.
async fn list_shard(
    bucket: &Bucket,
    range: ShardRange,
    depth: Depth,
) -> Result<ListedShards, BackupError> {
    let ShardRange { shard, indexes } = range;
    let mut coverage = Coverage::default();
    let mut last = Vec::new();
    let mut truncated = Vec::new();
    let mut listings = 0;
    let mut may_skip = depth == Depth::Ends;

    let mut from = indexes.start;
    while from < indexes.end {
        let page = bucket.listed_chunks(shard, from, CHUNKS_PAGE).await?;
        listings += 1;
        let end_of_full_page = page.get(CHUNKS_PAGE - 1).map(|chunk| chunk.name.end_index);
        let chunks = ChunksBySize::of(page);
        for chunk in &chunks.whole {
            coverage.add(chunk.first_index..chunk.end_index);
        }
        last = last_chunks([last, chunks.whole].concat(), indexes.end);
        truncated.extend(chunks.truncated);

        let Some(page_end) = end_of_full_page else {
            break;
        };
        let entries_per_listing = page_end - from;
        let entries_left = indexes.end.saturating_sub(page_end);
        from = page_end;
        if may_skip && entries_left / SKIP_LISTINGS > entries_per_listing {
            let near_end = chunk_near_end(bucket, shard, from..indexes.end).await?;
            coverage.add(from..near_end);
            from = near_end;
            listings += SKIP_LISTINGS;
            may_skip = false;
        }
    }

    let chunks = ShardChunks {
        shard,
        truncated: first_uncovered(truncated, &coverage, &indexes),
        coverage,
        last,
    };
    Ok(ListedShards {
        shards: vec![chunks],
        listings,
    })
}

/// The first index of one of the last chunks in `indexes`. Returns the start of `indexes` if it finds no chunk.
async fn chunk_near_end(
    bucket: &Bucket,
    shard: ShardUid,
    indexes: Range<u64>,
) -> Result<u64, BackupError> {
    let mut distance = 1_024_u64;
    while indexes.end.saturating_sub(distance) > indexes.start {
        let probe = indexes.end - distance;
        let found = bucket.chunks(shard, probe, 1).await?;
        if let Some(chunk) = found.first() {
            return Ok(chunk.first_index.clamp(indexes.start, probe));
        }
        distance = distance.saturating_mul(8);
    }
    Ok(indexes.start)
}

/// Listed chunks, divided by whether they have the size that their names state.
struct ChunksBySize {
    whole: Vec<ChunkName>,
    truncated: Vec<ListedChunk>,
}

impl ChunksBySize {
    fn of(chunks: Vec<ListedChunk>) -> Self {
        let (whole, truncated): (Vec<_>, _) = chunks.into_iter().partition(ListedChunk::is_whole);
        Self {
            whole: whole.into_iter().map(|chunk| chunk.name).collect(),
            truncated,
        }
    }
}

/// The first of `chunks` with a `wanted` entry that `coverage` lacks.
fn first_uncovered(
    chunks: Vec<ListedChunk>,
    coverage: &Coverage,
    wanted: &Range<u64>,
) -> Option<ListedChunk> {
    chunks.into_iter().find(|ListedChunk { name, .. }| {
        let indexes = name.first_index.max(wanted.start)..name.end_index.min(wanted.end);
        !indexes.is_empty() && coverage.first_gap(indexes).is_some()
    })
}

/// Those of the sorted `chunks` that have the entry before `end`. If none has it, those that end last before it.
fn last_chunks(mut chunks: Vec<ChunkName>, end: u64) -> Vec<ChunkName> {
    chunks.retain(|chunk| chunk.first_index < end);
    let reached = chunks.last().map_or(end, |last| last.end_index.min(end));
    chunks.retain(|chunk| chunk.end_index >= reached);
    chunks
}
