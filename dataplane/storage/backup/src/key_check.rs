//! Looks for records in the bucket whose key the installation lacks.
//!
//! It reads the entries that only tails have, and then the chunks. A sample reads one block at each end of a shard's chunks: a key that
//! was removed too early mostly shows at the oldest records, and a new key file at the newest. A full check reads all blocks.
//!
//! **Invariant:** a full check passes only if it has read each unexpired entry of the point from some object.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use anabranch_bucket::{Block, Bucket, BucketError, CHUNKS_PAGE};
use anabranch_domain::backup::{Coverage, Point};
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
use crate::survey::Gap;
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
    let streams = catalog.streams.values();
    let now = point.stopped_at();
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

pub(crate) enum Verdict {
    Passed,
    Missing(MissingKey),
    /// The readable records need no other key. The text says why other records are unreadable.
    Unreadable(String),
}

impl Verdict {
    /// Returns any other error.
    fn of_damage(error: BucketError) -> Result<Self, BucketError> {
        if error.is_damage() {
            Ok(Self::Unreadable(error.to_string()))
        } else {
            Err(error)
        }
    }
}

/// What a check need not read again while the keys stay the same. Requests cost money.
#[derive(Default)]
struct Passed {
    shards: HashSet<ShardUid>,
    /// Of the other shards.
    entries: HashMap<ShardUid, Coverage>,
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
    /// Since the last check that has passed.
    passed: Passed,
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
    ) -> Result<Verdict, BackupError> {
        if self.last.as_ref().is_some_and(|(keys, _)| *keys != known) {
            self.passed = Passed::default();
        }
        let search = Search::new(bucket, point, catalog, &known);
        let found = match earlier.and_then(|it| search.keys.lack(it)) {
            Some(missing) => Ok(Verdict::Missing(missing)),
            None => Box::pin(search.run(self.extent, &mut self.passed)).await,
        };
        if let Err(error) = &found {
            let error = with_causes(error);
            warn!(
                error,
                "failed to check the keys of the records in the bucket, retrying later"
            );
        }
        let pause = match found {
            Ok(Verdict::Passed) => PAUSE,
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
    let search = Search::new(bucket, &found.point, &found.snapshot, known);
    let missing = match Box::pin(search.run(Extent::Ends, &mut Passed::default())).await? {
        Verdict::Missing(missing) => Some(missing.text),
        // No key would make these records readable.
        Verdict::Passed | Verdict::Unreadable(_) => None,
    };
    // A restore does not wait for a full check.
    let unchecked = found.removed_keys.iter().find(|it| !known.contains(it));
    let unchecked = unchecked.map(|it| describe_unchecked(it));
    Ok(missing.or(unchecked))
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

/// One pass over the objects of a point. It continues after an unreadable object, because a missing key is the more urgent finding.
struct Search<'a> {
    bucket: &'a Bucket,
    catalog: &'a Snapshot,
    keys: KeysOfPoint<'a>,
}

/// The part of a shard that a search covers.
struct Retained<'a> {
    shard: ShardUid,
    span: &'a ShardEnd,
    /// Earlier records have expired.
    since: Timestamp,
}

impl<'a> Search<'a> {
    fn new(
        bucket: &'a Bucket,
        point: &'a Point,
        catalog: &'a Snapshot,
        known: &'a [String],
    ) -> Self {
        Self {
            bucket,
            catalog,
            keys: KeysOfPoint::new(point, catalog, known),
        }
    }

    async fn run(&self, extent: Extent, passed: &mut Passed) -> Result<Verdict, BackupError> {
        // Tails come first, because their entries may move into chunks meanwhile.
        let tail_damage = match Box::pin(self.read_tails(passed)).await? {
            Verdict::Passed => None,
            Verdict::Unreadable(reason) => Some(reason),
            missing @ Verdict::Missing(_) => return Ok(missing),
        };
        let point = self.keys.point;
        let mut shards = Vec::new();
        for stream in encrypted_streams(point, self.catalog) {
            shards.extend(stream.shards.values().map(|it| it.uid));
        }
        shards.retain(|it| !passed.shards.contains(it));
        let mut unreadable = None;
        for shard in shards {
            let Some(span) = point.shards.get(&shard) else {
                continue;
            };
            let stream = self.keys.streams[&shard];
            let horizon = trim_horizon(point.stopped_at(), stream.retention_hours);
            let since = horizon.max(span.expired_before);
            let retained = Retained { shard, span, since };
            let verdict = match extent {
                Extent::Ends => self.read_ends(&retained).await?,
                Extent::All => {
                    let read = passed.entries.entry(shard).or_default();
                    Box::pin(self.read_chunks(&retained, read)).await?
                }
            };
            match verdict {
                // Only a full check knows whether the shard needs the damaged tail.
                Verdict::Passed if matches!(extent, Extent::Ends) && tail_damage.is_some() => {
                    unreadable.clone_from(&tail_damage);
                }
                Verdict::Passed => {
                    passed.shards.insert(shard);
                    passed.entries.remove(&shard);
                }
                Verdict::Unreadable(reason) => unreadable = unreadable.or(Some(reason)),
                Verdict::Missing(_) => return Ok(verdict),
            }
        }
        if let Some(reason) = unreadable {
            return Ok(Verdict::Unreadable(tail_damage.unwrap_or(reason)));
        }
        *passed = Passed::default();
        Ok(Verdict::Passed)
    }

    async fn read_tails(&self, passed: &mut Passed) -> Result<Verdict, BackupError> {
        let mut open = self.keys.point.clone();
        open.shards.retain(|shard, span| {
            span.next_ordinal > 0
                && self.keys.streams.contains_key(shard)
                && !passed.shards.contains(shard)
        });
        let mut verdict = Verdict::Passed;
        if open.shards.is_empty() {
            return Ok(verdict);
        }
        let survey = Survey::without_old_archives(self.bucket, &open, self.catalog).await?;
        let mut tails = needed_entries(self.bucket, &open, &survey);
        while let Some((_, entries)) = tails.next().await {
            let entries = match entries {
                // A chunk may have replaced the tail. Otherwise a full check misses its entries.
                Err(BackupError::Bucket(BucketError::Missing { .. })) => continue,
                Err(BackupError::Bucket(error)) if error.is_damage() => {
                    verdict = Verdict::Unreadable(error.to_string());
                    continue;
                }
                entries => entries?,
            };
            if let Some(missing) = self.keys.first_missing(&entries) {
                return Ok(Verdict::Missing(missing));
            }
            for key in entries.iter().map(Entry::key) {
                let read = passed.entries.entry(key.shard).or_default();
                read.add(key.index..key.index.saturating_add(1));
            }
        }
        Ok(verdict)
    }

    /// Reads the first and the last block with retained records.
    async fn read_ends(&self, retained: &Retained<'_>) -> Result<Verdict, BucketError> {
        let Retained { shard, span, since } = *retained;
        let chunks = chunks_at_ends(self.bucket, shard, span, since).await?;
        let mut verdict = Verdict::Passed;
        for (chunk, part) in [(chunks.first(), Part::First), (chunks.last(), Part::Last)] {
            let Some(chunk) = chunk else { continue };
            match self.read_chunk(chunk, part, since).await? {
                Verdict::Passed => {}
                unreadable @ Verdict::Unreadable(_) => verdict = unreadable,
                missing @ Verdict::Missing(_) => return Ok(missing),
            }
        }
        Ok(verdict)
    }

    /// Reads the chunks with retained records that `read` lacks, and adds them. Holds one listing and one block at a time.
    async fn read_chunks(
        &self,
        retained: &Retained<'_>,
        read: &mut Coverage,
    ) -> Result<Verdict, BucketError> {
        let Retained { shard, span, since } = *retained;
        let mut damage = None;
        let mut from = span.start_index;
        while let Some(gap) = read.first_gap(from..span.end_index) {
            let page = self
                .bucket
                .whole_chunks(shard, gap.start, CHUNKS_PAGE)
                .await?;
            for chunk in &page {
                let indexes = chunk.first_index..chunk.end_index;
                if chunk.last_time < since && chunk.next_ordinal > chunk.first_ordinal {
                    // All earlier records have expired too.
                    read.add(0..chunk.end_index);
                }
                if has_records(chunk, span, since) && read.first_gap(indexes.clone()).is_some() {
                    match self.read_chunk(chunk, Part::All, since).await? {
                        Verdict::Passed => {}
                        Verdict::Unreadable(reason) => {
                            damage = damage.or(Some(reason));
                            continue;
                        }
                        missing @ Verdict::Missing(_) => return Ok(missing),
                    }
                }
                if chunk.first_index < span.end_index {
                    read.add(indexes);
                }
            }
            match page.get(CHUNKS_PAGE - 1) {
                Some(last) if last.end_index < span.end_index => from = last.end_index,
                _ => break,
            }
        }
        let has_retained = span.next_ordinal > span.start_ordinal && span.last_arrival >= since;
        let unread = read.first_gap(span.start_index..span.end_index);
        let Some(indexes) = unread.filter(|_| has_retained) else {
            return Ok(Verdict::Passed);
        };
        let gap = Gap { shard, indexes };
        let reason = damage.unwrap_or_else(|| gap.describe(self.catalog));
        Ok(Verdict::Unreadable(reason))
    }

    async fn read_chunk(
        &self,
        chunk: &ChunkName,
        part: Part,
        since: Timestamp,
    ) -> Result<Verdict, BucketError> {
        let mut blocks = match blocks_with_records(self.bucket, chunk, since).await {
            Ok(blocks) => blocks,
            Err(error) => return Verdict::of_damage(error),
        };
        match part {
            Part::First => blocks.truncate(1),
            Part::Last => blocks = blocks.pop().into_iter().collect(),
            Part::All => {}
        }
        let name = chunk.to_string();
        let mut verdict = Verdict::Passed;
        for block in blocks {
            let read = self.bucket.get_block(&name, &block).await;
            let entries: Result<Vec<Entry>, BucketError> = read.and_then(|it| it.all().collect());
            match entries.map(|it| self.keys.first_missing(&it)) {
                Ok(None) => {}
                Ok(Some(missing)) => return Ok(Verdict::Missing(missing)),
                Err(error) => verdict = Verdict::of_damage(error)?,
            }
        }
        Ok(verdict)
    }
}

/// Which of a chunk's blocks with retained records are read.
#[derive(Clone, Copy)]
enum Part {
    First,
    Last,
    All,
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

/// The first and the last chunks with records that arrived from `since` on, in order.
async fn chunks_at_ends(
    bucket: &Bucket,
    shard: ShardUid,
    span: &ShardEnd,
    since: Timestamp,
) -> Result<Vec<ChunkName>, BucketError> {
    let mut chunks = Vec::new();
    let mut from = span.start_index;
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
