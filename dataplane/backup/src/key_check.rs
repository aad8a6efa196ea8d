//! Looks for records in the bucket whose key the installation lacks.
//!
//! It reads the entries that only tails have, and then the chunks. A sample reads one block at each end of a shard's chunks: a key that
//! was removed too early mostly shows at the oldest records, and a new key file at the newest. A full check reads all blocks.

use std::collections::HashMap;
use std::time::Duration;

use anabranch_bucket::{Block, Bucket, BucketError, CHUNKS_PAGE};
use anabranch_domain::backup::Point;
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::retention::trim_horizon;
use anabranch_domain::tiering::{ChunkName, ShardEnd};
use anabranch_domain::{ShardUid, Timestamp, with_causes};
use anabranch_store::entry::{BatchView, Entry, EntryFault, KeyRing};
use futures_util::StreamExt as _;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tracing::warn;

use crate::key_removal::describe_unchecked;
use crate::restore::Found;
use crate::tail_reads::needed_entries;
use crate::{BackupError, Survey};

const PAUSE: Duration = Duration::from_hours(24);
/// After a failure, and while a key is missing: its records may expire, or be deleted.
const PAUSE_AFTER_PROBLEM: Duration = Duration::from_mins(10);
/// How many entries at the end of a log are searched for records.
const LAST_ENTRIES: u64 = 16;

/// The streams whose retained records may need keys.
pub(crate) fn encrypted_streams<'a>(
    point: &Point,
    catalog: &'a Snapshot,
) -> impl Iterator<Item = &'a Stream> + use<'a> {
    let (streams, now) = (catalog.streams.values(), point.stopped_at());
    (streams.map(|it| &**it)).filter(move |it| it.may_have_encrypted_records(now))
}

/// An encrypted entry, with the fingerprint of its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyUse {
    key: String,
    shard: ShardUid,
    index: u64,
    time: Timestamp,
}

impl KeyUse {
    fn of(entry: &Entry) -> Option<Self> {
        Some(Self {
            key: fingerprint(entry)?,
            shard: entry.key().shard,
            index: entry.key().index,
            time: entry.envelope().time,
        })
    }
}

pub(crate) struct MissingKey {
    pub text: String,
    /// Later checks need it, because new records move the entry away from the end of its shard.
    pub needed_by: KeyUse,
}

/// Which blocks of a shard's chunks a check reads.
#[derive(Clone, Copy, Default)]
enum Extent {
    #[default]
    Ends,
    All,
}

/// The default is a sample.
#[derive(Default)]
pub(crate) struct KeyCheck {
    extent: Extent,
    /// The fingerprints that the last check had, and when the next one is due.
    last: Option<(Vec<String>, Instant)>,
    /// Where the last check has met a problem. With the same keys, the next one continues there, because requests cost money.
    stopped_at: Option<ShardUid>,
}

impl KeyCheck {
    pub(crate) fn full() -> Self {
        Self {
            extent: Extent::All,
            ..Self::default()
        }
    }

    pub(crate) fn is_due(&self, known: &[String]) -> bool {
        let last = self.last.as_ref();
        last.is_none_or(|(keys, due)| keys != known || *due <= Instant::now())
    }

    /// Finds the first key that is not among `known`, starting with the `earlier` finding. Logs a failure.
    pub(crate) async fn run(
        &mut self,
        bucket: &Bucket,
        (point, catalog): (&Point, &Snapshot),
        known: Vec<String>,
        earlier: Option<KeyUse>,
    ) -> Result<Option<MissingKey>, BackupError> {
        if self.last.as_ref().is_some_and(|(keys, _)| *keys != known) {
            self.stopped_at = None;
        }
        let remaining = earlier.and_then(|it| KeysOfPoint::new(point, catalog, &known).lack(it));
        let found = match remaining {
            Some(missing) => Ok(Some(missing)),
            None => {
                missing_key(
                    bucket,
                    point,
                    catalog,
                    &known,
                    self.extent,
                    &mut self.stopped_at,
                )
                .await
            }
        };
        if let Err(error) = &found {
            let error = with_causes(error);
            warn!(
                error,
                "failed to check the keys of the records in the bucket, retrying later"
            );
        }
        let pause = match found {
            Ok(None) => PAUSE,
            _ => PAUSE_AFTER_PROBLEM,
        };
        self.last = Some((known, Instant::now() + pause));
        found
    }
}

/// [`still_missing_key`] needs the fingerprint as a word of its own.
fn describe(needed_by: KeyUse, stream: &Stream) -> MissingKey {
    let text = format!(
        "the key file lacks the key {} of records that the stream {} has in the bucket",
        needed_by.key, stream.name
    );
    MissingKey { text, needed_by }
}

/// Describes a key that records of the point need and that is not among `known`, if the writer of the point lacked a key.
pub async fn still_missing_key(
    bucket: &Bucket,
    found: &Found,
    known: &[String],
) -> Result<Option<String>, BackupError> {
    let Some(finding) = &found.missing_key else {
        return Ok(None);
    };
    let is_known = |word: &str| known.iter().any(|key| key == word);
    if !finding.split(' ').any(is_known) {
        return Ok(Some(finding.clone()));
    }
    // The finding names only the first key that was missing.
    let missing = missing_key(
        bucket,
        &found.point,
        &found.snapshot,
        known,
        Extent::Ends,
        &mut None,
    )
    .await?;
    // A restore does not wait for a full check.
    let unchecked = found.removed_keys.iter().find(|it| !known.contains(it));
    let unchecked = unchecked.map(|it| describe_unchecked(it));
    Ok(missing.map(|it| it.text).or(unchecked))
}

/// Compares the entries of a point with a list of keys.
pub(crate) struct KeysOfPoint<'a> {
    point: &'a Point,
    known: &'a [String],
    /// Of each shard that may have encrypted records.
    streams: HashMap<ShardUid, &'a Stream>,
}

impl<'a> KeysOfPoint<'a> {
    pub(crate) fn new(point: &'a Point, catalog: &'a Snapshot, known: &'a [String]) -> Self {
        let mut streams = HashMap::new();
        for stream in encrypted_streams(point, catalog) {
            streams.extend(stream.shards.values().map(|shard| (shard.uid, stream)));
        }
        Self {
            point,
            known,
            streams,
        }
    }

    /// The first other key that an unexpired entry of the point needs.
    pub(crate) fn first_missing(&self, entries: &[Entry]) -> Option<MissingKey> {
        entries
            .iter()
            .filter_map(KeyUse::of)
            .find_map(|it| self.lack(it))
    }

    fn lack(&self, entry: KeyUse) -> Option<MissingKey> {
        let stream = self.streams.get(&entry.shard)?;
        let span = self.point.shards.get(&entry.shard)?;
        let horizon = trim_horizon(self.point.stopped_at(), stream.retention_hours);
        let is_needed = (span.start_index..span.end_index).contains(&entry.index)
            && entry.time >= horizon.max(span.expired_before);
        (is_needed && !self.known.contains(&entry.key)).then(|| describe(entry, stream))
    }
}

async fn missing_key(
    bucket: &Bucket,
    point: &Point,
    catalog: &Snapshot,
    known: &[String],
    extent: Extent,
    place: &mut Option<ShardUid>,
) -> Result<Option<MissingKey>, BackupError> {
    // Tails come first, because their entries may move into chunks meanwhile.
    if place.is_none()
        && let Some(missing) = Box::pin(missing_in_tails(bucket, point, catalog, known)).await?
    {
        return Ok(Some(missing));
    }
    Ok(missing_in_chunks(bucket, point, catalog, known, extent, place).await?)
}

async fn missing_in_tails(
    bucket: &Bucket,
    point: &Point,
    catalog: &Snapshot,
    known: &[String],
) -> Result<Option<MissingKey>, BackupError> {
    let keys = KeysOfPoint::new(point, catalog, known);
    let mut encrypted = point.clone();
    (encrypted.shards)
        .retain(|shard, span| span.next_ordinal > 0 && keys.streams.contains_key(shard));
    if encrypted.shards.is_empty() {
        return Ok(None);
    }
    let survey = Survey::without_old_archives(bucket, &encrypted, catalog).await?;
    let mut tails = needed_entries(bucket, &encrypted, &survey);
    while let Some((_, entries)) = tails.next().await {
        let entries = match entries {
            // The check for lost objects reports that.
            Err(error) if error.is_loss() => continue,
            entries => entries?,
        };
        if let Some(missing) = keys.first_missing(&entries) {
            return Ok(Some(missing));
        }
    }
    Ok(None)
}

async fn missing_in_chunks(
    bucket: &Bucket,
    point: &Point,
    catalog: &Snapshot,
    known: &[String],
    extent: Extent,
    place: &mut Option<ShardUid>,
) -> Result<Option<MissingKey>, BucketError> {
    let keys = KeysOfPoint::new(point, catalog, known);
    let mut shards = Vec::new();
    for stream in encrypted_streams(point, catalog) {
        shards.extend(stream.shards.values().map(|shard| (stream, shard.uid)));
    }
    let passed = shards.iter().position(|it| Some(it.1) == *place);
    for (stream, shard) in shards.split_off(passed.unwrap_or(0)) {
        let Some(span) = point.shards.get(&shard) else {
            continue;
        };
        *place = Some(shard);
        let horizon = trim_horizon(point.stopped_at(), stream.retention_hours);
        let since = horizon.max(span.expired_before);
        let missing = match extent {
            Extent::Ends => {
                let used = unless_damaged(keys_at_ends(bucket, shard, span, since).await)?;
                let mut used = used.into_iter().flatten();
                let unknown = used.find(|it| !known.contains(&it.key));
                unknown.map(|it| describe(it, stream))
            }
            Extent::All => Box::pin(missing_in_blocks(bucket, &keys, shard, span, since)).await?,
        };
        if missing.is_some() {
            return Ok(missing);
        }
    }
    *place = None;
    Ok(None)
}

/// The check for lost objects reports damage, or a read does.
fn unless_damaged<T>(read: Result<T, BucketError>) -> Result<Option<T>, BucketError> {
    match read {
        Err(error) if error.is_damage() => Ok(None),
        read => read.map(Some),
    }
}

/// Reads each block with records that arrived from `since` on. Holds one listing and one block at a time.
async fn missing_in_blocks(
    bucket: &Bucket,
    keys: &KeysOfPoint<'_>,
    shard: ShardUid,
    span: &ShardEnd,
    since: Timestamp,
) -> Result<Option<MissingKey>, BucketError> {
    let mut from = span.start_index;
    while from < span.end_index {
        let mut page = bucket.whole_chunks(shard, from, CHUNKS_PAGE).await?;
        from = (page.get(CHUNKS_PAGE - 1)).map_or(span.end_index, |it| it.end_index);
        page.retain(|it| has_records(it, span, since));
        for chunk in &page {
            let name = chunk.to_string();
            let blocks = unless_damaged(blocks_with_records(bucket, chunk, since).await)?;
            for block in blocks.unwrap_or_default() {
                let Some(read) = unless_damaged(bucket.get_block(&name, &block).await)? else {
                    continue;
                };
                let entries: Vec<Entry> = read.all().filter_map(Result::ok).collect();
                if let Some(missing) = keys.first_missing(&entries) {
                    return Ok(Some(missing));
                }
            }
        }
    }
    Ok(None)
}

/// Whether `chunk` may have records of `span` that arrived from `since` on.
fn has_records(chunk: &ChunkName, span: &ShardEnd, since: Timestamp) -> bool {
    chunk.next_ordinal > chunk.first_ordinal
        && chunk.last_time >= since
        && chunk.first_index < span.end_index
}

async fn blocks_with_records(
    bucket: &Bucket,
    chunk: &ChunkName,
    since: Timestamp,
) -> Result<Vec<Block>, BucketError> {
    let mut blocks = bucket.chunk_footer(chunk).await?.blocks;
    blocks.retain(|it| it.next_ordinal > it.first_ordinal && it.last_time >= since);
    Ok(blocks)
}

/// The encrypted entries in the first and the last block with records that arrived from `since` on.
async fn keys_at_ends(
    bucket: &Bucket,
    shard: ShardUid,
    span: &ShardEnd,
    since: Timestamp,
) -> Result<Vec<KeyUse>, BucketError> {
    let chunks = chunks_at_ends(bucket, shard, span, since).await?;
    let mut keys = Vec::new();
    for (chunk, is_first) in [(chunks.first(), true), (chunks.last(), false)] {
        let Some(chunk) = chunk else { continue };
        let blocks = blocks_with_records(bucket, chunk, since).await?;
        let block = if is_first {
            blocks.first()
        } else {
            blocks.last()
        };
        let Some(block) = block else { continue };
        let entries = bucket.get_block(&chunk.to_string(), block).await?;
        for entry in entries.all() {
            let entry = entry?;
            keys.extend(KeyUse::of(&entry).filter(|it| it.time >= since));
        }
    }
    Ok(keys)
}

/// The first and the last chunks with such records, in order.
async fn chunks_at_ends(
    bucket: &Bucket,
    shard: ShardUid,
    span: &ShardEnd,
    since: Timestamp,
) -> Result<Vec<ChunkName>, BucketError> {
    let (mut chunks, mut from) = (Vec::new(), span.start_index);
    while from < span.end_index {
        let page = bucket.whole_chunks(shard, from, CHUNKS_PAGE).await?;
        let full = page.get(CHUNKS_PAGE - 1);
        from = full.map_or(span.end_index, |it| it.end_index);
        chunks.extend(page.into_iter().filter(|it| has_records(it, span, since)));
        if !chunks.is_empty() {
            from = from.max(span.end_index.saturating_sub(LAST_ENTRIES));
        }
    }
    Ok(chunks)
}

/// Of the key of an encrypted entry.
fn fingerprint(entry: &Entry) -> Option<String> {
    if !entry.envelope().encrypted {
        return None;
    }
    match BatchView::open(entry, &KeyRing::new()).err()?.fault {
        EntryFault::MissingKey(key) => Some(key.to_string()),
        _ => None,
    }
}
