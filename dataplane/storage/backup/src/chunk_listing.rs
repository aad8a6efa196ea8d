//! Lists the chunks of many shards. Slow shards have few chunks, so one listing of `shards/` serves a hundred of them.

use std::collections::HashMap;
use std::ops::Range;

use anabranch_bucket::{Bucket, CHUNKS_PAGE, ListedChunk};
use anabranch_domain::ShardUid;
use anabranch_domain::backup::Coverage;
use anabranch_domain::tiering::{ChunkName, ShardEnd};
use futures_util::future::try_join_all;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};

use crate::objects::PAGE_NAMES;
use crate::{BackupError, CONCURRENT_REQUESTS};

const SHARDS: &str = "shards/";
/// The shards are split into groups that are listed at the same time. Smaller groups would waste most of a listing.
const GROUP_MIN: usize = 32;
/// About so many listings find the last chunks of a shard. A shorter rest is listed whole.
const SKIP_LISTINGS: u64 = 3;

/// A shard, and the indexes of its entries. Slices of these are sorted by shard, as the names of chunks are.
pub(crate) type Wanted = (ShardUid, Range<u64>);

/// How much of a long history a survey lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    /// The first and the last chunks, so that the time does not grow with the history.
    Ends,
    All,
}

pub(crate) struct ListedChunks {
    pub shard: ShardUid,
    pub coverage: Coverage,
    /// See [`last_chunks`].
    pub last: Vec<ChunkName>,
    /// The first chunk of a wrong size whose entries no other chunk has.
    pub truncated: Option<ListedChunk>,
}

fn first_uncovered(
    mut chunks: impl Iterator<Item = ListedChunk>,
    coverage: &Coverage,
    wanted: &Range<u64>,
) -> Option<ListedChunk> {
    chunks.find(|ListedChunk { name, .. }| {
        let indexes = name.first_index.max(wanted.start)..name.end_index.min(wanted.end);
        !indexes.is_empty() && coverage.first_gap(indexes).is_some()
    })
}

/// The names of the whole chunks, and the others.
fn split_whole(chunks: Vec<ListedChunk>) -> (Vec<ChunkName>, Vec<ListedChunk>) {
    let (whole, others): (Vec<_>, _) = chunks.into_iter().partition(ListedChunk::is_whole);
    (whole.into_iter().map(|it| it.name).collect(), others)
}

/// Those of the sorted `chunks` that have the entry before `end`, or else those that end last before it.
fn last_chunks(mut chunks: Vec<ChunkName>, end: u64) -> Vec<ChunkName> {
    chunks.retain(|it| it.first_index < end);
    let end = chunks.last().map_or(end, |it| it.end_index.min(end));
    chunks
        .into_iter()
        .filter(|it| it.end_index >= end)
        .collect()
}

/// Leaves out the shards without entries.
pub(crate) fn wanted<'a>(
    spans: impl Iterator<Item = (&'a ShardUid, &'a ShardEnd)>,
) -> impl Iterator<Item = Wanted> {
    let all = spans.map(|(shard, span)| (*shard, span.start_index..span.end_index));
    all.filter(|(_, indexes)| !indexes.is_empty())
}

/// All of `wanted`, in any order, and the number of listings.
pub(crate) async fn list_all(
    bucket: &Bucket,
    wanted: &[Wanted],
    depth: Depth,
) -> Result<(Vec<ListedChunks>, u64), BackupError> {
    let size = wanted.len().div_ceil(CONCURRENT_REQUESTS).max(GROUP_MIN);
    let groups: Vec<_> = wanted
        .chunks(size)
        .map(|it| list_group(bucket, it))
        .collect();
    let mut listed = Vec::new();
    let mut long = Vec::new();
    let mut listings = 0;
    for group in try_join_all(groups).await? {
        listed.extend(group.listed);
        listings += group.listings;
        for (shard, indexes) in group.left {
            long.push(list_shard(bucket, shard, indexes, depth));
        }
    }
    let mut long = stream::iter(long).buffer_unordered(CONCURRENT_REQUESTS);
    while let Some((chunks, cost)) = long.try_next().await? {
        listed.push(chunks);
        listings += cost;
    }
    Ok((listed, listings))
}

/// The first shards of `wanted`, at least one, and the number of listings.
pub(crate) async fn list_first(
    bucket: &Bucket,
    wanted: &[Wanted],
) -> Result<(Vec<ListedChunks>, u64), BackupError> {
    let Some((shard, indexes)) = wanted.first().cloned() else {
        return Ok((Vec::new(), 0));
    };
    let listed = list_page(bucket, wanted).await?;
    if !listed.is_empty() {
        return Ok((listed, 1));
    }
    let (chunks, listings) = list_shard(bucket, shard, indexes, Depth::Ends).await?;
    Ok((vec![chunks], listings + 1))
}

#[derive(Default)]
struct Group {
    listed: Vec<ListedChunks>,
    /// These need listings of their own.
    left: Vec<Wanted>,
    listings: u64,
}

/// Continues while a listing serves two shards on average.
async fn list_group(bucket: &Bucket, mut rest: &[Wanted]) -> Result<Group, BackupError> {
    let mut group = Group::default();
    while rest.len() > 1 && 2 * group.listings <= group.listed.len() as u64 + 2 {
        let listed = list_page(bucket, rest).await?;
        group.listings += 1;
        group
            .left
            .extend(listed.is_empty().then(|| rest[0].clone()));
        rest = &rest[listed.len().max(1)..];
        group.listed.extend(listed);
    }
    group.left.extend_from_slice(rest);
    Ok(group)
}

/// The first shards of `wanted` whose chunks are all in one listing. `wanted` is not empty.
async fn list_page(bucket: &Bucket, wanted: &[Wanted]) -> Result<Vec<ListedChunks>, BackupError> {
    let after = ChunkName::after(wanted[0].0, wanted[0].1.start);
    let page = bucket.list(SHARDS, Some(&after), PAGE_NAMES).await?;
    let mut by_shard = HashMap::<_, Vec<ListedChunk>>::new();
    for object in &page {
        if let Some(lost) = ChunkName::of_lost_marker(&object.name) {
            (by_shard.entry(lost.shard).or_default()).pop_if(|last| last.name == lost);
        } else if let Ok(name) = object.name.parse::<ChunkName>() {
            let bytes = object.bytes;
            (by_shard.entry(name.shard).or_default()).push(ListedChunk { name, bytes });
        }
    }
    let complete = wanted.iter().take_while(|(shard, _)| {
        let last = page.get(PAGE_NAMES - 1);
        let folder = ChunkName::folder(*shard);
        last.is_none_or(|it| it.name > folder && !it.name.starts_with(&folder))
    });
    let listed = complete.map(|(shard, indexes)| {
        let (mut chunks, others) = split_whole(by_shard.remove(shard).unwrap_or_default());
        chunks.retain(|it| it.end_index > indexes.start);
        let coverage = chunks.iter().map(|it| it.first_index..it.end_index);
        let coverage = coverage.collect();
        ListedChunks {
            shard: *shard,
            truncated: first_uncovered(others.into_iter(), &coverage, indexes),
            coverage,
            last: last_chunks(chunks, indexes.end),
        }
    });
    Ok(listed.collect())
}

/// With listings of its own.
async fn list_shard(
    bucket: &Bucket,
    shard: ShardUid,
    wanted: Range<u64>,
    depth: Depth,
) -> Result<(ListedChunks, u64), BackupError> {
    let mut coverage = Coverage::default();
    let mut from = wanted.start;
    let mut last = Vec::new();
    let mut truncated = Vec::new();
    let mut listings = 0;
    let mut may_skip = depth == Depth::Ends;
    while from < wanted.end {
        let page = bucket.listed_chunks(shard, from, CHUNKS_PAGE).await?;
        let page_end = page.get(CHUNKS_PAGE - 1).map(|it| it.name);
        let (whole, others) = split_whole(page);
        for chunk in &whole {
            coverage.add(chunk.first_index..chunk.end_index);
        }
        last = last_chunks([last, whole].concat(), wanted.end);
        truncated.extend(others);
        listings += 1;
        let Some(last) = page_end else {
            break;
        };
        let passed = last.end_index - from;
        let left = wanted.end.saturating_sub(last.end_index);
        from = last.end_index;
        if may_skip && left / SKIP_LISTINGS > passed {
            let near_end = chunk_near_end(bucket, shard, from..wanted.end).await?;
            coverage.add(from..near_end);
            from = near_end;
            listings = listings + SKIP_LISTINGS;
            may_skip = false;
        }
    }
    Ok((
        ListedChunks {
            shard,
            truncated: first_uncovered(truncated.into_iter(), &coverage, &wanted),
            coverage,
            last,
        },
        listings,
    ))
}

/// The first index of one of the last chunks in `indexes`, or their start.
async fn chunk_near_end(
    bucket: &Bucket,
    shard: ShardUid,
    indexes: Range<u64>,
) -> Result<u64, BackupError> {
    let mut distance = 1_024_u64;
    while indexes.end.saturating_sub(distance) > indexes.start {
        let found = bucket.chunks(shard, indexes.end - distance, 1).await?;
        if let Some(chunk) = found.first() {
            return Ok(chunk
                .first_index
                .clamp(indexes.start, indexes.end - distance));
        }
        distance = distance.saturating_mul(8);
    }
    Ok(indexes.start)
}
