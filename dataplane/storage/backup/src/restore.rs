//! The steps of a restore that use the bucket. Each can be repeated.
//!
//! A restore finds a point, turns its tails into chunks, and only then takes the prefix over. So one that fails leaves the owner
//! running. The chunks are harmless to it: they have committed entries.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_bucket::{Bucket, build_chunk};
use anabranch_domain::backup::{Coverage, Point};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::tiering::ShardEnd;
use anabranch_domain::{ShardUid, StreamName, Timestamp};
use anabranch_store::entry::{Entry, HEADER_LEN};
use futures_util::stream::{self, Stream, StreamExt as _, TryStreamExt as _};
use serde_json::Value;

pub use crate::holds::{held_point, hold};
use crate::key_check::encrypted_streams;
pub use crate::key_check::still_missing_key;
use crate::key_removal::describe_unchecked;
pub use crate::lost_shards::record_lost_shards;
use crate::objects::{self, CatalogObject};
use crate::secrets::unsaved_secrets;
use crate::tail_reads::needed_entries;
pub use crate::verify::{rehearse, verify};
use crate::{BackupError, CONCURRENT_REQUESTS, RecoveryKey, Secrets, Survey};

/// A new chunk takes no more entries at this size.
const CHUNK_BYTES: usize = 8 << 20;
/// At this size of all unfinished chunks, the largest are uploaded. Uploading all would make more and smaller chunks.
const PENDING_BYTES_MAX: usize = 128 << 20;
const PENDING_BYTES_KEPT: usize = PENDING_BYTES_MAX / 8 * 7;
/// The shards that the description of a partial point names.
const NAMED_MAX: usize = 5;

/// Gets the bytes of each object that was downloaded.
pub type Progress<'a> = &'a (dyn Fn(u64) + Sync);

/// A point with its catalog.
#[derive(Debug)]
pub struct Found {
    pub point: Point,
    pub snapshot: Snapshot,
    pub manifests: Vec<Value>,
    pub key_fingerprints: Vec<String>,
    /// Whether the backup has secrets, with or without a key for them.
    pub has_secrets: bool,
    /// Whether it has none, and an earlier point in the restore window had.
    pub had_secrets: bool,
    pub secrets: Option<Secrets>,
    /// The pipes that `manifests` lacks, because they have credentials.
    pub withheld_pipes: Vec<String>,
    /// Which key of records in the bucket the writer of the point lacked, or may have lacked.
    pub missing_key: Option<String>,
    /// The fingerprints of removed keys that records may still need.
    pub removed_keys: BTreeSet<String>,
    /// The restore window of that writer, if it has stored it.
    pub window: Option<Duration>,
}

impl Found {
    /// A stream that is encrypted, or was so within its retention period.
    pub fn encrypted_stream(&self) -> Option<&StreamName> {
        let stream = encrypted_streams(&self.point, &self.snapshot).next();
        stream.map(|it| &it.name)
    }

    /// What the point lacks because it was written without a recovery key.
    pub fn unsaved_secrets(&self) -> Option<String> {
        unsaved_secrets(self.had_secrets, self.encrypted_stream()).filter(|_| !self.has_secrets)
    }

    /// Empties the internal shards whose chunks are of another history. Returns whether there are any.
    pub fn leave_out_foreign_state(&mut self, survey: &Survey) -> bool {
        let internal = self
            .snapshot
            .streams
            .values()
            .filter(|it| it.name.is_internal());
        let mut has_any = false;
        for shard in internal.flat_map(|it| it.shards.values()) {
            if survey.foreign.iter().any(|it| it.shard == shard.uid) {
                self.point.shards.insert(shard.uid, ShardEnd::default());
                has_any = true;
            }
        }
        has_any
    }

    /// What a restore of the point does not bring back, besides Secrets.
    pub fn missing(&self, time_text: fn(Timestamp) -> String) -> Vec<String> {
        let mut behind = Vec::new();
        for stream in self.snapshot.streams.values() {
            for shard in stream
                .shards
                .values()
                .filter(|it| self.point.behind.contains(&it.uid))
            {
                let span = self
                    .point
                    .shards
                    .get(&shard.uid)
                    .filter(|it| it.next_ordinal > 0);
                let kept = span.map_or_else(
                    || "no records".to_owned(),
                    |it| format!("records up to {}", time_text(it.last_arrival)),
                );
                behind.push(format!(
                    "{} of the stream {} has {kept}",
                    shard.id, stream.name
                ));
            }
        }
        let mut missing = Vec::new();
        if !behind.is_empty() {
            let count = behind.len();
            behind.truncate(NAMED_MAX);
            let complete = self.point.complete_at.map_or("none".to_owned(), time_text);
            missing.push(format!(
                "the newest records of {count} shards, because the point is partial (last complete point: {complete}): {}",
                behind.join(", ")
            ));
        }
        if !self.withheld_pipes.is_empty() {
            missing.push(format!(
                "the manifests with credentials, which need a recovery key: apply the pipes {} again",
                self.withheld_pipes.join(", ")
            ));
        }
        missing
    }
}

/// The newest point, or the last one up to `to`. A later generation wins: its predecessor may have continued for a while.
pub async fn find(
    bucket: &Bucket,
    to: Option<Timestamp>,
    recovery_key: Option<&RecoveryKey>,
) -> Result<Found, BackupError> {
    let points = objects::list_points(bucket).await?;
    if points.is_empty() {
        let url = bucket.url().to_string();
        return Err(BackupError::NoPoint { url });
    }
    let to = to.unwrap_or(Timestamp::MAX);
    let name = points.iter().copied().rfind(|point| point.time <= to);
    let point = objects::read_point(bucket, name.ok_or(BackupError::NoPointSoEarly)?).await?;
    open(bucket, point, recovery_key).await
}

/// Reads the catalog of `point`.
pub async fn open(
    bucket: &Bucket,
    point: Point,
    recovery_key: Option<&RecoveryKey>,
) -> Result<Found, BackupError> {
    let mut object: CatalogObject = objects::read(bucket, &point.catalog).await?;
    let secrets = recovery_key.zip(object.secrets.as_ref());
    let secrets = secrets.map(|(key, text)| key.decrypt(text)).transpose()?;
    if let Some(secrets) = &secrets {
        object.manifests.extend_from_slice(&secrets.manifests);
        object.withheld_pipes.clear();
    }
    let snapshot = object.snapshot(&point.catalog)?;
    if encrypted_streams(&point, &snapshot).next().is_none() {
        object.removed_keys.clear();
    }
    let unchecked = object.removed_keys.first().map(|it| describe_unchecked(it));
    Ok(Found {
        snapshot,
        point,
        manifests: object.manifests,
        key_fingerprints: object.key_fingerprints,
        has_secrets: object.secrets.is_some(),
        had_secrets: object.secrets_until.is_some(),
        secrets,
        withheld_pipes: object.withheld_pipes,
        missing_key: object.missing_key.or(unchecked),
        removed_keys: object.removed_keys,
        window: object.window_millis.map(Duration::from_millis),
    })
}

/// The restore window of the newest point's writer. If that is unknown, one that keeps the present points and is `default` at least.
pub async fn window(
    bucket: &Bucket,
    found: &Found,
    default: Duration,
) -> Result<Duration, BackupError> {
    let points = objects::list_points(bucket).await?;
    let newest = points.last().copied().unwrap_or(found.point.name);
    let stored = if newest == found.point.name {
        found.window
    } else {
        let reading = async {
            let point = objects::read_point(bucket, newest).await?;
            open(bucket, point, None).await
        };
        match reading.await {
            Err(error) if error.is_loss() => found.window,
            read => read?.window,
        }
    };
    // The first point is the last one before the window.
    let oldest = points.iter().skip(1).map(|it| it.time).min();
    let span = newest.time.saturating_since(oldest.unwrap_or(newest.time));
    let hours = Duration::from_hours(span.as_secs().div_ceil(3_600));
    Ok(stored.unwrap_or(hours.max(default)))
}

/// Uploads the entries of `point` that only tails have as chunks. Returns why tails were unusable: their entries are missing then.
/// Fails if a chunk is of another history, because readers would get its records.
pub async fn tails_to_chunks(
    bucket: &Bucket,
    point: &Point,
    survey: &Survey,
    progress: Progress<'_>,
) -> Result<Vec<String>, BackupError> {
    survey.check_history()?;
    let mut covered = survey.chunked.clone();
    let mut damage = Vec::new();
    let mut chunks = NewChunks::default();
    let mut downloads = needed_entries(bucket, point, survey);
    while let Some((tail, entries)) = downloads.next().await {
        progress(tail.bytes);
        let unused = survey.unused.get(&tail.name);
        let entries = match entries {
            Err(error) if error.is_loss() => {
                damage.push(error.to_string());
                continue;
            }
            entries => entries?,
        };
        for entry in entries {
            let shard = entry.key().shard;
            let index = entry.key().index;
            let (Some(covered), Some(end)) = (covered.get_mut(&shard), point.shards.get(&shard))
            else {
                continue;
            };
            let lacks = |it: &Coverage| it.first_gap(index..index + 1).is_some();
            let is_wanted = (end.start_index..end.end_index).contains(&index)
                && unused.and_then(|it| it.get(&shard)).is_none_or(lacks);
            if is_wanted && lacks(covered) {
                covered.add(index..index + 1);
                chunks.push(entry);
            }
        }
        if chunks.bytes >= PENDING_BYTES_MAX {
            let largest = chunks.take_largest(PENDING_BYTES_KEPT);
            largest.upload(bucket).await?;
        }
    }
    chunks.upload(bucket).await?;
    Ok(damage)
}

/// Runs of consecutive entries, each with its size.
#[derive(Default)]
struct NewChunks {
    runs: BTreeMap<ShardUid, Vec<(Vec<Entry>, usize)>>,
    bytes: usize,
}

impl NewChunks {
    fn push(&mut self, entry: Entry) {
        let key = entry.key();
        let bytes = HEADER_LEN + entry.payload().len();
        self.bytes += bytes;
        let runs = self.runs.entry(key.shard).or_default();
        match runs.last_mut() {
            Some((run, size))
                if *size + bytes <= CHUNK_BYTES
                    && run.last().is_some_and(|it| it.key().index + 1 == key.index) =>
            {
                *size += bytes;
                run.push(entry);
            }
            _ => runs.push((vec![entry], bytes)),
        }
    }

    /// Takes whole shards, until at most `kept` bytes are left.
    fn take_largest(&mut self, kept: usize) -> Self {
        let size = |runs: &[(Vec<Entry>, usize)]| runs.iter().map(|it| it.1).sum::<usize>();
        let mut sizes: Vec<_> = self.runs.iter().map(|it| (size(it.1), *it.0)).collect();
        sizes.sort_unstable();
        let mut taken = Self::default();
        while self.bytes > kept
            && let Some((bytes, shard)) = sizes.pop()
        {
            taken.runs.extend(self.runs.remove_entry(&shard));
            (self.bytes, taken.bytes) = (self.bytes - bytes, taken.bytes + bytes);
        }
        taken
    }

    async fn upload(self, bucket: &Bucket) -> Result<(), BackupError> {
        let uploads: Vec<_> = (self.runs.into_values().flatten())
            .map(|(run, _)| async move {
                let (name, bytes) = bucket.compute(move || build_chunk(&run, None)).await;
                bucket.put(&name.to_string(), bytes).await
            })
            .collect();
        let uploads = stream::iter(uploads).buffer_unordered(CONCURRENT_REQUESTS);
        Ok(uploads.try_collect::<()>().await?)
    }
}

/// The entries of `shard` in `span`, in order, from its chunks. A gap is an error.
pub fn chunk_entries<'a>(
    bucket: &'a Bucket,
    shard: ShardUid,
    span: &ShardEnd,
) -> impl Stream<Item = Result<Vec<Entry>, BackupError>> + use<'a> {
    let end = span.end_index;
    stream::try_unfold(span.start_index, move |next| async move {
        if next >= end {
            return Ok(None);
        }
        let chunks = bucket
            .whole_chunks(shard, next, CONCURRENT_REQUESTS)
            .await?;
        let Some(chunk) = chunks.iter().find(|chunk| chunk.first_index <= next) else {
            let text = format!("no object has the log entry {next} of shards/{shard}");
            return Err(BackupError::Incomplete(text));
        };
        let mut entries = bucket.get_chunk(chunk).await?;
        entries.retain(|entry| (next..end).contains(&entry.key().index));
        Ok(Some((entries, chunk.end_index)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shards_with_the_most_bytes_are_uploaded_first_with_all_their_runs() {
        let shard = ShardUid::from_bits;
        let mut chunks = NewChunks::default();
        for (uid, sizes) in [(1, &[5][..]), (2, &[4, 4]), (3, &[2]), (4, &[6])] {
            let runs = sizes.iter().map(|it| (Vec::new(), *it));
            chunks.runs.insert(shard(uid), runs.collect());
            chunks.bytes += sizes.iter().sum::<usize>();
        }
        let taken = chunks.take_largest(7);
        assert!(taken.runs.into_keys().eq([2, 4].map(shard)));
        assert!(chunks.runs.into_keys().eq([1, 3].map(shard)));
        assert_eq!((taken.bytes, chunks.bytes), (14, 7));
    }
}
