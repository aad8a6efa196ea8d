//! The names and the format of owners, points, catalogs and deletions.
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

use crate::key_check::KeyUse;
use crate::{BackupError, Claim};

pub(crate) const OWNERS: &str = "owners/";
pub const POINTS: &str = "points/";
pub(crate) const CATALOGS: &str = "catalogs/";
pub(crate) const TAILS: &str = "tails/";
pub(crate) const DELETIONS: &str = "deletions/";
pub(crate) const HOLDS: &str = "holds/";

/// The most names that one request lists.
pub(crate) const PAGE_NAMES: usize = 1_000;

const MAGIC: &[u8] = b"ANBK";
const VERSION: u8 = 1;
const ZSTD_LEVEL: i32 = 3;
/// Enough for a million shards.
const JSON_BYTES_MAX: u64 = 1 << 30;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CatalogObject {
    pub catalog: StoredCatalog,
    pub manifests: Vec<Value>,
    pub key_fingerprints: Vec<String>,
    /// Encrypted with the recovery key.
    pub secrets: Option<String>,
    /// Without `secrets`: the time of the last point that had some, while it is in the restore window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secrets_until: Option<anabranch_domain::Timestamp>,
    /// The names of the pipes that only `secrets` has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub withheld_pipes: Vec<String>,
    /// Which key of records in the bucket the writer lacked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_key: Option<String>,
    /// An entry that needs that key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_key_use: Option<KeyUse>,
    /// The fingerprints of removed keys that records may still need.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub removed_keys: BTreeSet<String>,
    /// The restore window of the writer. Release 0.3 does not store it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window_millis: Option<u64>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Deletions {
    pub shards: Vec<ShardUid>,
}

/// A new name in `folder`.
pub(crate) fn round_name(folder: &str, generation: u32, round: u64, writer: &str) -> String {
    let random = SystemEntropy::new().random_u128() >> 64;
    let hyphen = if writer.is_empty() { "" } else { "-" };
    format!("{folder}{generation:010}/{round:012}-{writer}{hyphen}{random:016x}")
}

/// The generation and the round in a name of [`round_name`].
pub(crate) fn round_of(name: &str) -> Option<(u32, u64)> {
    let (generation, rest) = name.split_once('/')?.1.split_once('/')?;
    let round = rest.split_once('-')?.0;
    let has_widths = generation.len() == 10 && round.len() == 12;
    has_widths.then_some((generation.parse().ok()?, round.parse().ok()?))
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
    let [start, end] = [rounds.start, rounds.end].map(|round| format!("{folder}{round:012}"));
    let mut tails: Vec<Listed> = Vec::new();
    loop {
        let after = tails.last().map_or(&start, |it| &it.name);
        let mut page = bucket.list(&folder, Some(after), PAGE_NAMES).await?;
        page.retain(|it| it.name < end);
        let is_last = page.len() < PAGE_NAMES;
        tails.extend(page);
        if is_last {
            tails.retain(|it| round_of(&it.name).is_some());
            return Ok(tails);
        }
    }
}

/// The last object below `folder` that `parse` accepts. It returns a value, and the round with which the last part of the name begins.
///
/// Buckets list only forwards. So this skips more and more rounds until it is past the end, and then bisects.
async fn find_last<T>(
    bucket: &Bucket,
    folder: &str,
    parse: impl Fn(&str) -> Option<(T, u64)>,
) -> Result<Option<T>, BackupError> {
    const SKIP_MIN: u64 = PAGE_NAMES as u64;
    // The last object so far, with its folder and its round.
    let mut last: Option<(T, String, u64)> = None;
    let mut after = None;
    let mut skip = 0_u64;
    let mut is_bisecting = false;
    loop {
        let ahead = last.as_ref().filter(|_| skip >= SKIP_MIN);
        let ahead =
            ahead.map(|(_, own, round)| format!("{own}/{:012}", round.saturating_add(skip)));
        let start = ahead.as_deref().or(after.as_deref());
        let mut page = bucket.list(folder, start, PAGE_NAMES).await?;
        let found = page.iter().rev().find_map(|it| {
            let (value, round) = parse(&it.name)?;
            Some((value, it.name.rsplit_once('/')?.0.to_owned(), round))
        });
        match found {
            None if ahead.is_some() => {
                skip = skip / 2;
                is_bisecting = true;
                continue;
            }
            None => {}
            Some(found) => {
                is_bisecting &= last.as_ref().is_some_and(|it| it.1 == found.1);
                skip = if is_bisecting {
                    skip / 2
                } else {
                    skip.max(SKIP_MIN).saturating_mul(2)
                };
                last = Some(found);
            }
        }
        if page.len() < PAGE_NAMES {
            return Ok(last.map(|it| it.0));
        }
        after = page.pop().map(|it| it.name);
    }
}

/// The last round of `generation` that has left a tail.
pub(crate) async fn last_tail_round(
    bucket: &Bucket,
    generation: u32,
) -> Result<Option<u64>, BackupError> {
    let parse = |name: &str| round_of(name).map(|(_, round)| (round, round));
    find_last(bucket, &tails_folder(generation), parse).await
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
        let name = name.to_owned();
        let found = version;
        return Err(BackupError::UnknownVersion { name, found });
    }
    let checked = rest.split_first_chunk();
    let checked = checked.filter(|(stored, body)| **stored == checksum(name, body));
    let (_, body) = checked.ok_or_else(|| damaged(name, &"its checksum is wrong"))?;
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
    let name = name.to_owned();
    let reason = reason.to_string();
    BackupError::Damaged { name, reason }
}

pub(crate) async fn write(
    bucket: &Bucket,
    name: &str,
    value: impl Serialize + Send + 'static,
) -> Result<(), BackupError> {
    // A large catalog takes a tenth of a second, which no put may wait for.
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
    let names = listed.iter().filter_map(|it| it.name.strip_prefix(POINTS));
    let mut points: Vec<_> = names.filter_map(PointName::parse).collect();
    points.sort();
    Ok(points)
}

/// The last of [`list_points`], with a few listings.
pub async fn newest_point(bucket: &Bucket) -> Result<Option<PointName>, BackupError> {
    find_last(bucket, POINTS, parse_point).await
}

pub(crate) async fn newest_point_of(
    bucket: &Bucket,
    claim: Claim,
) -> Result<Option<PointName>, BackupError> {
    find_last(bucket, &format!("{POINTS}{claim}/"), parse_point).await
}

fn parse_point(name: &str) -> Option<(PointName, u64)> {
    let point = PointName::parse(name.strip_prefix(POINTS)?)?;
    Some((point, point.round))
}

pub async fn read_point(bucket: &Bucket, name: PointName) -> Result<Point, BackupError> {
    read(bucket, &point_name(name)).await
}

impl CatalogObject {
    pub(crate) fn snapshot(&self, name: &str) -> Result<Snapshot, BackupError> {
        let snapshot = self.catalog.clone().into_snapshot();
        snapshot.map_err(|error| damaged(name, &error))
    }
}

#[cfg(test)]
#[path = "objects_test.rs"]
mod tests;
