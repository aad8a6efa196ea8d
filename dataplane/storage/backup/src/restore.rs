//! The steps of a restore that use the bucket. Each can be repeated.
//!
//! A restore finds a point, turns its tails into chunks, and only then takes the prefix over. So a restore that fails leaves the
//! present owner running. The new chunks do not harm that owner, because they have only committed entries.

use std::collections::BTreeMap;

use anabranch_bucket::{Bucket, build_chunk};
use anabranch_domain::backup::{Coverage, Point};
use anabranch_domain::tiering::ShardEnd;
use anabranch_domain::{ShardUid, Timestamp};
use anabranch_store::entry::{Entry, HEADER_LEN};
use futures_util::stream::{self, Stream, StreamExt as _, TryStreamExt as _};

pub use crate::holds::{held_point, hold};
pub use crate::key_check::still_missing_key;
use crate::key_removal::describe_unchecked;
use crate::key_use::encrypted_streams;
pub use crate::loaded_point::LoadedPoint;
pub use crate::lost_shards::record_lost_shards;
use crate::objects::{self, CatalogObject};
use crate::tail_reads::needed_entries;
pub use crate::verify::{Progress, rehearse, verify};
use crate::{BackupError, CONCURRENT_REQUESTS, Inventory, RecoveryKey};

/// A new chunk takes no more entries at this size.
const CHUNK_BYTES: usize = 8 << 20;
/// When all unfinished chunks together reach this size, the largest are uploaded. Uploading all would make more and smaller chunks.
const PENDING_BYTES_MAX: usize = 128 << 20;
const PENDING_BYTES_KEPT: usize = PENDING_BYTES_MAX / 8 * 7;

/// Loads the newest point, or the last one up to the time `to`. A later generation wins, because its predecessor may have
/// continued to write points for a while.
pub async fn find(
    bucket: &Bucket,
    to: Option<Timestamp>,
    recovery_key: Option<&RecoveryKey>,
) -> Result<LoadedPoint, BackupError> {
    let points = objects::list_points(bucket).await?;
    if points.is_empty() {
        let url = bucket.url().to_string();
        return Err(BackupError::NoPoint { url });
    }
    let to = to.unwrap_or(Timestamp::MAX);
    let name = points
        .iter()
        .copied()
        .rfind(|point| point.time <= to)
        .ok_or(BackupError::NoPointSoEarly)?;
    let point = objects::read_point(bucket, name).await?;
    open(bucket, point, recovery_key).await
}

/// Reads the catalog of `point`.
pub async fn open(
    bucket: &Bucket,
    point: Point,
    recovery_key: Option<&RecoveryKey>,
) -> Result<LoadedPoint, BackupError> {
    let mut object: CatalogObject = objects::read(bucket, &point.catalog).await?;
    let secrets = recovery_key
        .zip(object.secrets.as_ref())
        .map(|(key, text)| key.decrypt(text))
        .transpose()?;
    if let Some(secrets) = &secrets {
        object.manifests.extend_from_slice(&secrets.manifests);
        object.withheld_pipes.clear();
    }

    let snapshot = object.snapshot(&point.catalog)?;
    if encrypted_streams(&point, &snapshot).next().is_none() {
        object.removed_keys.clear();
    }
    let unchecked = object
        .removed_keys
        .first()
        .map(|key| describe_unchecked(key));
    Ok(LoadedPoint {
        are_keys_tracked: object.are_keys_tracked(),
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
    })
}

/// Builds and uploads chunks from the entries of `point` that only tails have.
///
/// Returns the reason for each tail that was unusable. The entries of those tails stay missing.
/// Fails if a chunk is of another history, because readers would get its records.
pub async fn tails_to_chunks(
    bucket: &Bucket,
    point: &Point,
    inventory: &Inventory,
    progress: Progress<'_>,
) -> Result<Vec<String>, BackupError> {
    inventory.check_history()?;
    let mut covered = inventory.chunked.clone();
    let mut damage = Vec::new();
    let mut chunks = NewChunks::default();
    let mut downloads = needed_entries(bucket, point, inventory);
    while let Some((tail, entries)) = downloads.next().await {
        progress(tail.bytes);
        let unused = inventory.unused.get(&tail.name);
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
            let lacks_entry = |coverage: &Coverage| coverage.first_gap(index..index + 1).is_some();
            let is_in_point = (end.start_index..end.end_index).contains(&index);
            let is_usable = unused
                .and_then(|by_shard| by_shard.get(&shard))
                .is_none_or(lacks_entry);
            if is_in_point && is_usable && lacks_entry(covered) {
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

/// The entries that wait to be uploaded as chunks.
#[derive(Default)]
struct NewChunks {
    runs: BTreeMap<ShardUid, Vec<Run>>,
    /// The size of all runs.
    bytes: usize,
}

/// Consecutive entries of one shard, which become one chunk.
struct Run {
    entries: Vec<Entry>,
    bytes: usize,
}

impl NewChunks {
    fn push(&mut self, entry: Entry) {
        let key = entry.key();
        let bytes = HEADER_LEN + entry.payload().len();
        self.bytes += bytes;

        let continues = |run: &Run| {
            let is_next = run
                .entries
                .last()
                .is_some_and(|last| last.key().index + 1 == key.index);
            is_next && run.bytes + bytes <= CHUNK_BYTES
        };
        let runs = self.runs.entry(key.shard).or_default();
        match runs.last_mut() {
            Some(run) if continues(run) => {
                run.bytes += bytes;
                run.entries.push(entry);
            }
            _ => runs.push(Run {
                entries: vec![entry],
                bytes,
            }),
        }
    }

    /// Takes all runs of the largest shards, until at most `kept` bytes are left.
    fn take_largest(&mut self, kept: usize) -> Self {
        let mut shards_by_size = Vec::new();
        for (shard, runs) in &self.runs {
            let bytes: usize = runs.iter().map(|run| run.bytes).sum();
            shards_by_size.push((bytes, *shard));
        }
        shards_by_size.sort_unstable();

        let mut taken = Self::default();
        while self.bytes > kept
            && let Some((bytes, shard)) = shards_by_size.pop()
        {
            taken.runs.extend(self.runs.remove_entry(&shard));
            taken.bytes += bytes;
            self.bytes -= bytes;
        }
        taken
    }

    #[tracing::instrument(name = "upload_restored_chunks", skip_all, fields(shards = self.runs.len(), bytes = self.bytes))]
    async fn upload(self, bucket: &Bucket) -> Result<(), BackupError> {
        let uploads: Vec<_> = self
            .runs
            .into_values()
            .flatten()
            .map(|run| async move {
                let (name, bytes) = bucket
                    .compute(move || build_chunk(&run.entries, None))
                    .await;
                bucket.put(&name.to_string(), bytes).await
            })
            .collect();
        stream::iter(uploads)
            .buffer_unordered(CONCURRENT_REQUESTS)
            .try_collect::<()>()
            .await?;
        Ok(())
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
            let runs = sizes.iter().map(|&bytes| Run {
                entries: Vec::new(),
                bytes,
            });
            chunks.runs.insert(shard(uid), runs.collect());
            chunks.bytes += sizes.iter().sum::<usize>();
        }
        let taken = chunks.take_largest(7);
        assert!(taken.runs.into_keys().eq([2, 4].map(shard)));
        assert!(chunks.runs.into_keys().eq([1, 3].map(shard)));
        assert_eq!((taken.bytes, chunks.bytes), (14, 7));
    }
}
