//! Looks for records in the bucket whose encryption key the installation lacks.
//!
//! A check first reads the entries that only tails have, and then the chunks. There are two kinds:
//!
//! * A *sample* reads one block at each end of a shard's chunks. A key that was removed too early mostly shows in the oldest records,
//!   and a replaced key file in the newest.
//! * A *full check* reads all blocks, or all from the start of each gap in the keys that the leaders have reported.
//!
//! **Invariant:** a full check passes only if it has read each of those entries that is unexpired from some object.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use anabranch_bucket::{Block, Bucket, BucketError, CHUNKS_PAGE};
use anabranch_domain::backup::{Coverage, Point};
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::retention::trim_horizon;
use anabranch_domain::tiering::{ChunkName, ShardEnd};
use anabranch_domain::{ShardUid, Timestamp, with_causes};
use anabranch_store::entry::{Entry, key_fingerprint};
use futures_util::StreamExt as _;
use tokio::time::Instant;
use tracing::warn;

use crate::inventory::Gap;
use crate::key_removal::{KeyRemoval, describe_unchecked};
use crate::key_use::{KeyUse, encrypted_streams};
use crate::loaded_point::LoadedPoint;
use crate::tail_reads::needed_entries;
use crate::{BackupError, Inventory};

/// The pause after a check that has passed.
const PAUSE: Duration = Duration::from_hours(24);
/// The pause after a failure, and while a key is missing. The records that need the key may soon expire, or be deleted.
const PAUSE_AFTER_PROBLEM: Duration = Duration::from_mins(10);
/// How many entries at the end of a log are searched for records.
const LAST_ENTRIES: u64 = 16;

/// A key that a record in the bucket needs, and that the installation lacks.
pub(crate) struct MissingKey {
    pub text: String,
    /// Later samples look at this entry first. They would not find it again once new records have moved it away from the end.
    pub needed_by: KeyUse,
}

pub(crate) enum KeyCheckResult {
    Passed,
    Missing(MissingKey),
    /// The readable records need no other key. The text says why other records are unreadable.
    Unreadable(String),
}

impl KeyCheckResult {
    /// Turns the damage of an object into a result, and fails for any other error.
    fn of_damage(error: BucketError) -> Result<Self, BucketError> {
        if error.is_damage() {
            Ok(Self::Unreadable(error.to_string()))
        } else {
            Err(error)
        }
    }
}

/// What an unfinished check has read without finding a missing key. The next attempt skips it, because requests cost money.
#[derive(Default)]
struct AlreadyRead {
    /// The shards that were read completely.
    shards: HashSet<ShardUid>,
    /// The entries that were read of the other shards.
    entries: HashMap<ShardUid, Coverage>,
}

/// Which blocks of a shard's chunks a check reads.
#[derive(Clone, Copy, Default)]
enum Extent {
    #[default]
    Ends,
    All,
}

/// A check that is repeated from time to time. The default is a sample.
#[derive(Default)]
pub(crate) struct KeyCheck {
    extent: Extent,
    last: Option<LastRun>,
    /// This is cleared when a check passes, and when the keys change.
    already_read: AlreadyRead,
}

struct LastRun {
    /// The fingerprints of the keys that the installation had.
    known: Vec<String>,
    next_due: Instant,
}

impl KeyCheck {
    pub(crate) fn full() -> Self {
        Self {
            extent: Extent::All,
            ..Self::default()
        }
    }

    /// A full check that skips those entries of `point` that can need no key of `removal`.
    pub(crate) fn of_removal(removal: &KeyRemoval, point: &Point) -> Self {
        let mut check = Self::full();
        let Some(gaps) = removal.only_gaps() else {
            return check;
        };
        let skipped = &mut check.already_read;
        for &shard in point.shards.keys() {
            if !gaps.contains_key(&shard) {
                skipped.shards.insert(shard);
            }
        }
        for (&shard, &first) in gaps {
            skipped.entries.entry(shard).or_default().add(0..first);
        }
        check
    }

    pub(crate) fn is_due(&self, known: &[String]) -> bool {
        self.last
            .as_ref()
            .is_none_or(|last| last.known != known || last.next_due <= Instant::now())
    }

    /// Finds the first key that is not among `known`, starting with the `earlier` finding. Logs a failure.
    pub(crate) async fn run(
        &mut self,
        bucket: &Bucket,
        point: &Point,
        catalog: &Snapshot,
        known: Vec<String>,
        earlier: Option<KeyUse>,
    ) -> Result<KeyCheckResult, BackupError> {
        if self.last.as_ref().is_some_and(|last| last.known != known) {
            self.already_read = AlreadyRead::default();
        }

        let search = Search::new(bucket, point, catalog, &known);
        let found = match earlier.and_then(|key_use| search.keys.check(key_use)) {
            Some(missing) => Ok(KeyCheckResult::Missing(missing)),
            None => Box::pin(search.run(self.extent, &mut self.already_read)).await,
        };
        if let Err(error) = &found {
            let error = with_causes(error);
            warn!(
                error,
                "failed to check the keys of the records in the bucket, retrying later"
            );
        }

        let pause = match found {
            Ok(KeyCheckResult::Passed) => PAUSE,
            _ => PAUSE_AFTER_PROBLEM,
        };
        self.last = Some(LastRun {
            known,
            next_due: Instant::now() + pause,
        });
        found
    }
}

/// Catalog objects store this text. The fingerprint must stay a word of its own, because [`still_missing_key`] looks for it.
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
    loaded: &LoadedPoint,
    known: &[String],
) -> Result<Option<String>, BackupError> {
    let Some(finding) = &loaded.missing_key else {
        return Ok(None);
    };
    let is_known = |word: &str| known.iter().any(|key| key == word);
    if !finding.split(' ').any(is_known) {
        return Ok(Some(finding.clone()));
    }

    // The key of the finding is back. But a finding names only the first missing key, so others may be missing too.
    let search = Search::new(bucket, &loaded.point, &loaded.snapshot, known);
    let missing = match Box::pin(search.run(Extent::Ends, &mut AlreadyRead::default())).await? {
        KeyCheckResult::Missing(missing) => Some(missing.text),
        // No key would make these records readable.
        KeyCheckResult::Passed | KeyCheckResult::Unreadable(_) => None,
    };
    // Only a full check could clear a removed key, and a restore does not wait for one.
    let unchecked = loaded
        .removed_keys
        .iter()
        .find(|key| !known.contains(key))
        .map(|key| describe_unchecked(key));
    Ok(missing.or(unchecked))
}

/// Compares the entries of a point with a list of keys.
pub(crate) struct KeysOfPoint<'a> {
    point: &'a Point,
    known: &'a [String],
    /// The stream of each shard that may have encrypted records.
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

    /// Finds the first unknown key that one of `entries` needs, or else an entry whose key cannot be read. Only unexpired entries of
    /// the point count.
    pub(crate) fn check_entries(&self, entries: &[Entry]) -> KeyCheckResult {
        let mut result = KeyCheckResult::Passed;
        for entry in entries {
            let shard = entry.key().shard;
            let index = entry.key().index;
            let time = entry.envelope().time;
            match key_fingerprint(entry) {
                Ok(Some(key)) => {
                    let key = key.to_string();
                    if let Some(missing) = self.check(KeyUse {
                        key,
                        shard,
                        index,
                        time,
                    }) {
                        return KeyCheckResult::Missing(missing);
                    }
                }
                Err(error) if self.stream_that_retains(shard, index, time).is_some() => {
                    result = KeyCheckResult::Unreadable(error.to_string());
                }
                Ok(None) | Err(_) => {}
            }
        }
        result
    }

    /// Returns the key of `entry` if it is unknown, and if the entry is an unexpired part of the point.
    fn check(&self, entry: KeyUse) -> Option<MissingKey> {
        let stream = self.stream_that_retains(entry.shard, entry.index, entry.time)?;
        (!self.known.contains(&entry.key)).then(|| describe(entry, stream))
    }

    /// The stream of an entry, if the entry is an unexpired part of the point.
    fn stream_that_retains(&self, shard: ShardUid, index: u64, time: Timestamp) -> Option<&Stream> {
        let stream = *self.streams.get(&shard)?;
        let span = self.point.shards.get(&shard)?;
        let horizon = trim_horizon(self.point.stopped_at(), stream.retention_hours);
        let is_retained = (span.start_index..span.end_index).contains(&index)
            && time >= horizon.max(span.expired_before);
        is_retained.then_some(stream)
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

    async fn run(
        &self,
        extent: Extent,
        already_read: &mut AlreadyRead,
    ) -> Result<KeyCheckResult, BackupError> {
        // Tails come first, because their entries may move into chunks meanwhile.
        let tail_damage = match Box::pin(self.read_tails(already_read)).await? {
            KeyCheckResult::Passed => None,
            KeyCheckResult::Unreadable(reason) => Some(reason),
            missing @ KeyCheckResult::Missing(_) => return Ok(missing),
        };

        let point = self.keys.point;
        let mut shards = Vec::new();
        for stream in encrypted_streams(point, self.catalog) {
            shards.extend(stream.shards.values().map(|shard| shard.uid));
        }
        shards.retain(|shard| !already_read.shards.contains(shard));

        let mut unreadable = None;
        for shard in shards {
            let Some(span) = point.shards.get(&shard) else {
                continue;
            };
            let stream = self.keys.streams[&shard];
            let horizon = trim_horizon(point.stopped_at(), stream.retention_hours);
            let since = horizon.max(span.expired_before);
            let retained = Retained { shard, span, since };
            let result = match extent {
                Extent::Ends => self.read_ends(&retained).await?,
                Extent::All => {
                    let read = already_read.entries.entry(shard).or_default();
                    Box::pin(self.read_chunks(&retained, read)).await?
                }
            };
            match result {
                // Only a full check knows whether the shard needs the damaged tail.
                KeyCheckResult::Passed
                    if matches!(extent, Extent::Ends) && tail_damage.is_some() =>
                {
                    unreadable.clone_from(&tail_damage);
                }
                KeyCheckResult::Passed => {
                    already_read.shards.insert(shard);
                    already_read.entries.remove(&shard);
                }
                KeyCheckResult::Unreadable(reason) => unreadable = unreadable.or(Some(reason)),
                KeyCheckResult::Missing(_) => return Ok(result),
            }
        }
        if let Some(reason) = unreadable {
            return Ok(KeyCheckResult::Unreadable(tail_damage.unwrap_or(reason)));
        }
        *already_read = AlreadyRead::default();
        Ok(KeyCheckResult::Passed)
    }

    /// Reads the entries that only tails have.
    async fn read_tails(
        &self,
        already_read: &mut AlreadyRead,
    ) -> Result<KeyCheckResult, BackupError> {
        let mut unread_part = self.keys.point.clone();
        unread_part.shards.retain(|shard, span| {
            span.next_ordinal > 0
                && self.keys.streams.contains_key(shard)
                && !already_read.shards.contains(shard)
        });
        let mut result = KeyCheckResult::Passed;
        if unread_part.shards.is_empty() {
            return Ok(result);
        }
        let inventory =
            Inventory::without_old_archives(self.bucket, &unread_part, self.catalog).await?;
        let mut tails = needed_entries(self.bucket, &unread_part, &inventory);
        while let Some((_, entries)) = tails.next().await {
            let entries = match entries {
                // A chunk may have replaced the tail. If none has, a full check finds the entries unread.
                Err(BackupError::Bucket(BucketError::Missing { .. })) => continue,
                Err(BackupError::Bucket(error)) if error.is_damage() => {
                    result = KeyCheckResult::Unreadable(error.to_string());
                    continue;
                }
                entries => entries?,
            };
            match self.keys.check_entries(&entries) {
                KeyCheckResult::Passed => {}
                unreadable @ KeyCheckResult::Unreadable(_) => {
                    result = unreadable;
                    continue;
                }
                missing @ KeyCheckResult::Missing(_) => return Ok(missing),
            }
            for key in entries.iter().map(Entry::key) {
                let read = already_read.entries.entry(key.shard).or_default();
                read.add(key.index..key.index.saturating_add(1));
            }
        }
        Ok(result)
    }

    /// Reads the first and the last block with retained records.
    async fn read_ends(&self, retained: &Retained<'_>) -> Result<KeyCheckResult, BucketError> {
        let Retained { shard, span, since } = *retained;
        let chunks = chunks_at_ends(self.bucket, shard, span, since).await?;
        let mut result = KeyCheckResult::Passed;
        for (chunk, part) in [(chunks.first(), Part::First), (chunks.last(), Part::Last)] {
            let Some(chunk) = chunk else { continue };
            match self.read_chunk(chunk, part, since).await? {
                KeyCheckResult::Passed => {}
                unreadable @ KeyCheckResult::Unreadable(_) => result = unreadable,
                missing @ KeyCheckResult::Missing(_) => return Ok(missing),
            }
        }
        Ok(result)
    }

    /// Reads the chunks with retained records that `read` lacks, and adds their entries to `read`. Holds one listing and one block at a time.
    async fn read_chunks(
        &self,
        retained: &Retained<'_>,
        read: &mut Coverage,
    ) -> Result<KeyCheckResult, BucketError> {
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
                        KeyCheckResult::Passed => {}
                        KeyCheckResult::Unreadable(reason) => {
                            damage = damage.or(Some(reason));
                            continue;
                        }
                        missing @ KeyCheckResult::Missing(_) => return Ok(missing),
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
            return Ok(KeyCheckResult::Passed);
        };
        let gap = Gap { shard, indexes };
        let reason = damage.unwrap_or_else(|| gap.describe(self.catalog));
        Ok(KeyCheckResult::Unreadable(reason))
    }

    async fn read_chunk(
        &self,
        chunk: &ChunkName,
        part: Part,
        since: Timestamp,
    ) -> Result<KeyCheckResult, BucketError> {
        let mut blocks = match blocks_with_records(self.bucket, chunk, since).await {
            Ok(blocks) => blocks,
            Err(error) => return KeyCheckResult::of_damage(error),
        };
        match part {
            Part::First => blocks.truncate(1),
            Part::Last => blocks = blocks.pop().into_iter().collect(),
            Part::All => {}
        }
        let name = chunk.to_string();
        let mut result = KeyCheckResult::Passed;
        for block in blocks {
            let read = self.bucket.get_block(&name, &block).await;
            let entries: Result<Vec<Entry>, BucketError> =
                read.and_then(|stored| stored.all().collect());
            match entries.map(|entries| self.keys.check_entries(&entries)) {
                Ok(KeyCheckResult::Passed) => {}
                Ok(unreadable @ KeyCheckResult::Unreadable(_)) => result = unreadable,
                Ok(missing @ KeyCheckResult::Missing(_)) => return Ok(missing),
                Err(error) => result = KeyCheckResult::of_damage(error)?,
            }
        }
        Ok(result)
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
    blocks.retain(|block| block.next_ordinal > block.first_ordinal && block.last_time >= since);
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
        from = full.map_or(span.end_index, |last| last.end_index);
        chunks.extend(
            page.into_iter()
                .filter(|chunk| has_records(chunk, span, since)),
        );
        // The first chunk with records is found, so the middle of the log is skipped.
        if !chunks.is_empty() {
            from = from.max(span.end_index.saturating_sub(LAST_ENTRIES));
        }
    }
    Ok(chunks)
}
