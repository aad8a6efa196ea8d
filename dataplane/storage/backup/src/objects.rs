//! The names of the backup's objects, their listings, and the format of owners, points, catalogs and deletions.
//!
//! ```text
//! "ANBK" ‖ version u8 = 1 ‖ crc32c u32 (big-endian, of the object's name and the rest) ‖ JSON, compressed with zstd in one or more frames
//! ```

use std::collections::BTreeSet;
use std::io::Read as _;
use std::ops::Range;

use anabranch_bucket::{Bucket, Listed};
use anabranch_domain::ShardUid;
use anabranch_domain::backup::{Point, PointName, StoredCatalog};
use anabranch_domain::catalog::Snapshot;
use anabranch_process::{Entropy as _, SystemEntropy};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::key_use::KeyUse;
use crate::{BackupError, Claim};

pub(crate) const OWNERS: &str = "owners/";
pub const POINTS: &str = "points/";
pub(crate) const CATALOGS: &str = "catalogs/";
pub(crate) const TAILS: &str = "tails/";
pub(crate) const DELETIONS: &str = "deletions/";
pub(crate) const HOLDS: &str = "holds/";
/// The folder of the chunks.
pub(crate) const SHARDS: &str = "shards/";

/// The most names that one request lists.
pub(crate) const PAGE_NAMES: usize = 1_000;

const MAGIC: &[u8] = b"ANBK";
const VERSION: u8 = 1;
const ZSTD_LEVEL: i32 = 3;
/// The limit of a decompressed object, which is enough for a million shards.
const JSON_BYTES_MAX: u64 = 1 << 30;

/// All that a restore needs besides log entries. Consecutive points share one such object while nothing in it changes.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CatalogObject {
    pub catalog: StoredCatalog,
    pub manifests: Vec<Value>,
    pub key_fingerprints: Vec<String>,
    /// The [`Secrets`](crate::Secrets), encrypted with the recovery key.
    pub secrets: Option<String>,
    /// If there are no `secrets`, the time of the last point that had some. It is dropped when that point leaves the restore window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secrets_until: Option<anabranch_domain::Timestamp>,
    /// The names of the pipes that only `secrets` has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub withheld_pipes: Vec<String>,
    /// Describes a key that records in the bucket need, and that the writer lacked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_key: Option<String>,
    /// An entry that needs that key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_key_use: Option<KeyUse>,
    /// The fingerprints of removed keys that records may still need.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub removed_keys: BTreeSet<String>,
    /// The restore window of the writer. `None` in a catalog that does not track keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window_millis: Option<u64>,
    /// The time between two rounds of the writer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interval_millis: Option<u64>,
}

/// The shards that were deleted before one round. The collector deletes their chunks when no kept point has them any more.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Deletions {
    pub shards: Vec<ShardUid>,
    /// Shards with chunks that nothing used before the round. They count as deleted only if the collector finds that again, so they
    /// have a member of their own.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unused: BTreeSet<ShardUid>,
}

impl Deletions {
    pub(crate) fn of(shards: Vec<ShardUid>) -> Self {
        Self {
            shards,
            unused: BTreeSet::new(),
        }
    }
}

/// Identifies a round among those of all generations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RoundId {
    pub generation: u32,
    pub round: u64,
}

/// A new unique name in `folder`, which sorts by generation and round. `writer` is the name of a pod, or empty.
pub(crate) fn round_name(folder: &str, generation: u32, round: u64, writer: &str) -> String {
    let random = SystemEntropy::new().random_u128() >> 64;
    let hyphen = if writer.is_empty() { "" } else { "-" };
    format!("{folder}{generation:010}/{round:012}-{writer}{hyphen}{random:016x}")
}

/// Parses a name that [`round_name`] has made.
pub(crate) fn round_of(name: &str) -> Option<RoundId> {
    let (_folder, in_folder) = name.split_once('/')?;
    let (generation, file) = in_folder.split_once('/')?;
    let (round, _) = file.split_once('-')?;
    if generation.len() != 10 || round.len() != 12 {
        return None;
    }
    Some(RoundId {
        generation: generation.parse().ok()?,
        round: round.parse().ok()?,
    })
}

pub(crate) fn tails_folder(generation: u32) -> String {
    format!("{TAILS}{generation:010}/")
}

/// The tails of `rounds` of `generation`.
pub(crate) async fn list_tails(
    bucket: &Bucket,
    generation: u32,
    rounds: Range<u64>,
) -> Result<Vec<Listed>, BackupError> {
    let folder = tails_folder(generation);
    let start = format!("{folder}{:012}", rounds.start);
    let end = format!("{folder}{:012}", rounds.end);
    let mut tails: Vec<Listed> = Vec::new();
    loop {
        let after = tails.last().map_or(&start, |last| &last.name);
        let mut page = bucket.list(&folder, Some(after), PAGE_NAMES).await?;
        page.retain(|tail| tail.name < end);
        let is_last = page.len() < PAGE_NAMES;
        tails.extend(page);
        if is_last {
            tails.retain(|tail| round_of(&tail.name).is_some());
            return Ok(tails);
        }
    }
}

/// The last object that a search has seen so far.
struct Candidate<T> {
    value: T,
    /// The name of the object, up to its last `/`.
    folder: String,
    round: u64,
}

/// Finds the last object below `folder` that `parse` accepts, without listing all of them.
///
/// Buckets list only forwards. So this skips more and more rounds until it is past the end, and then bisects. `round_in` gives the
/// round with which the last part of an object's name begins.
async fn find_last<T>(
    bucket: &Bucket,
    folder: &str,
    parse: fn(&str) -> Option<T>,
    round_in: fn(&T) -> u64,
) -> Result<Option<T>, BackupError> {
    /// Fewer rounds are not worth skipping, because the next page covers them.
    const SKIP_MIN: u64 = PAGE_NAMES as u64;

    let mut last: Option<Candidate<T>> = None;
    let mut after = None;
    let mut skip = 0_u64;
    let mut is_bisecting = false;
    loop {
        let ahead = last
            .as_ref()
            .filter(|_| skip >= SKIP_MIN)
            .map(|last| format!("{}/{:012}", last.folder, last.round.saturating_add(skip)));
        let start = ahead.as_deref().or(after.as_deref());
        let mut page = bucket.list(folder, start, PAGE_NAMES).await?;

        let found = page.iter().rev().find_map(|object| {
            let value = parse(&object.name)?;
            let (folder, _) = object.name.rsplit_once('/')?;
            Some(Candidate {
                round: round_in(&value),
                folder: folder.to_owned(),
                value,
            })
        });
        match found {
            // The skip has led past the end.
            None if ahead.is_some() => {
                skip /= 2;
                is_bisecting = true;
                continue;
            }
            None => {}
            Some(found) => {
                // Another folder has rounds of its own, so the search for their end starts again.
                is_bisecting &= last
                    .as_ref()
                    .is_some_and(|last| last.folder == found.folder);
                skip = if is_bisecting {
                    skip / 2
                } else {
                    skip.max(SKIP_MIN).saturating_mul(2)
                };
                last = Some(found);
            }
        }

        if page.len() < PAGE_NAMES {
            return Ok(last.map(|last| last.value));
        }
        after = page.pop().map(|object| object.name);
    }
}

/// The last round of `generation` that has left a tail.
pub(crate) async fn last_tail_round(
    bucket: &Bucket,
    generation: u32,
) -> Result<Option<u64>, BackupError> {
    let last = find_last(bucket, &tails_folder(generation), round_of, |id| id.round).await?;
    Ok(last.map(|id| id.round))
}

pub(crate) fn point_name(name: PointName) -> String {
    format!("{POINTS}{name}")
}

fn checksum(name: &str, body: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(name.as_bytes()), body).to_be_bytes()
}

pub(crate) fn encode(name: &str, value: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(value).expect("only text keys");
    let body = zstd::bulk::compress(&json, ZSTD_LEVEL).expect("compresses to memory");
    let parts = [MAGIC, &[VERSION], &checksum(name, &body), &body];
    parts.concat().into()
}

/// The compressed JSON, if its checksum is right.
pub(crate) fn checked_body<'a>(name: &str, bytes: &'a [u8]) -> Result<&'a [u8], BackupError> {
    let header = bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first);
    let (&version, rest) = header.ok_or_else(|| damaged(name, &"it has no header"))?;
    if version != VERSION {
        return Err(BackupError::UnknownVersion {
            name: name.to_owned(),
            found: version,
        });
    }
    let (_, body) = rest
        .split_first_chunk()
        .filter(|(stored, body)| **stored == checksum(name, body))
        .ok_or_else(|| damaged(name, &"its checksum is wrong"))?;
    Ok(body)
}

pub(crate) fn decode<T: DeserializeOwned>(name: &str, bytes: &[u8]) -> Result<T, BackupError> {
    let mut json = Vec::new();
    zstd::Decoder::with_buffer(checked_body(name, bytes)?)
        .and_then(|decoder| decoder.take(JSON_BYTES_MAX).read_to_end(&mut json))
        .map_err(|error| damaged(name, &error))?;
    serde_json::from_slice(&json).map_err(|error| damaged(name, &error))
}

fn damaged(name: &str, reason: &dyn std::fmt::Display) -> BackupError {
    BackupError::Damaged {
        name: name.to_owned(),
        reason: reason.to_string(),
    }
}

pub(crate) async fn write(
    bucket: &Bucket,
    name: &str,
    value: impl Serialize + Send + 'static,
) -> Result<(), BackupError> {
    // Encoding a large catalog takes a tenth of a second, which must not block the thread of a put.
    let owned = name.to_owned();
    let bytes = bucket.compute(move || encode(&owned, &value)).await;
    Ok(bucket.put(name, bytes).await?)
}

pub(crate) async fn read<T: DeserializeOwned>(
    bucket: &Bucket,
    name: &str,
) -> Result<T, BackupError> {
    decode(name, &bucket.get(name).await?)
}

/// The points of all generations, the oldest first.
pub async fn list_points(bucket: &Bucket) -> Result<Vec<PointName>, BackupError> {
    list_points_after(bucket, None).await
}

pub async fn list_points_after(
    bucket: &Bucket,
    after: Option<PointName>,
) -> Result<Vec<PointName>, BackupError> {
    let after = after.map(point_name);
    let listed = bucket.list(POINTS, after.as_deref(), usize::MAX).await?;
    let mut points: Vec<_> = listed
        .iter()
        .filter_map(|object| parse_point(&object.name))
        .collect();
    points.sort();
    Ok(points)
}

/// The last of [`list_points`]. This takes only a few listings, however many points there are.
pub async fn newest_point(bucket: &Bucket) -> Result<Option<PointName>, BackupError> {
    find_last(bucket, POINTS, parse_point, |name| name.round).await
}

pub(crate) async fn newest_point_of(
    bucket: &Bucket,
    claim: Claim,
) -> Result<Option<PointName>, BackupError> {
    find_last(bucket, &format!("{POINTS}{claim}/"), parse_point, |name| {
        name.round
    })
    .await
}

/// Parses the name of a point's object.
pub(crate) fn parse_point(name: &str) -> Option<PointName> {
    PointName::parse(name.strip_prefix(POINTS)?)
}

pub async fn read_point(bucket: &Bucket, name: PointName) -> Result<Point, BackupError> {
    read(bucket, &point_name(name)).await
}

/// The catalog of the point `name`. `None` if one of the two objects is lost, or is of a later release.
pub(crate) async fn read_catalog_of(
    bucket: &Bucket,
    name: PointName,
) -> Result<Option<CatalogObject>, BackupError> {
    let reading = async { read(bucket, &read_point(bucket, name).await?.catalog).await };
    match reading.await {
        Err(error) if error.is_loss() || matches!(error, BackupError::UnknownVersion { .. }) => {
            Ok(None)
        }
        catalog => catalog.map(Some),
    }
}

impl CatalogObject {
    /// Whether `removed_keys` is complete. The writers that track the keys of records are those that store a window.
    pub(crate) const fn are_keys_tracked(&self) -> bool {
        self.window_millis.is_some()
    }

    pub(crate) fn snapshot(&self, name: &str) -> Result<Snapshot, BackupError> {
        let snapshot = self.catalog.clone().into_snapshot();
        snapshot.map_err(|error| damaged(name, &error))
    }
}

#[cfg(test)]
#[path = "objects_test.rs"]
mod tests;
