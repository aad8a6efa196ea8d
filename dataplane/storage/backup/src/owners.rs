//! Decides which installation owns a prefix of the bucket.
//!
//! An installation writes its claim as an *owner object*. The claim is valid if a listing then shows no rival. This needs no
//! conditional write.

use anabranch_bucket::Bucket;
use anabranch_domain::Timestamp;
pub use anabranch_domain::backup::Ownership;
use serde::{Deserialize, Serialize};

use crate::objects::{self, OWNERS, POINTS, parse_point};
use crate::{BackupError, Claim};

/// The content of an owner object. It only informs people: decisions use the name of the object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Owner {
    /// Says where the installation runs.
    pub name: String,
    pub claimed_at: Timestamp,
}

fn name_of(claim: Claim) -> String {
    format!("{OWNERS}{claim}")
}

/// All claims, the oldest first. A claim whose owner object is lost still counts if it has points.
pub async fn list(bucket: &Bucket) -> Result<Vec<Claim>, BackupError> {
    let mut claims = list_objects(bucket).await?;
    let mut after = None::<String>;
    while let Some(object) = bucket.list(POINTS, after.as_deref(), 1).await?.pop() {
        let point = parse_point(&object.name);
        claims.extend(point.map(|point| point.claim));
        // The names of points begin with a digit, so `z` skips the other points of the claim.
        after = Some(point.map_or(object.name, |point| format!("{POINTS}{}/z", point.claim)));
    }
    claims.sort();
    claims.dedup();
    Ok(claims)
}

/// The claims that have an owner object.
async fn list_objects(bucket: &Bucket) -> Result<Vec<Claim>, BackupError> {
    let listed = bucket.list_all(OWNERS).await?;
    let names = listed
        .iter()
        .filter_map(|object| object.name.strip_prefix(OWNERS));
    Ok(names.filter_map(|name| name.parse().ok()).collect())
}

pub async fn read(bucket: &Bucket, claim: Claim) -> Result<Owner, BackupError> {
    objects::read(bucket, &name_of(claim)).await
}

/// Whether `claim` still owns the prefix. It takes one listing, which is enough for an installation that has started as the owner.
pub async fn ownership(bucket: &Bucket, claim: &Claim) -> Result<Ownership, BackupError> {
    ownership_among(bucket, *claim, &list_objects(bucket).await?).await
}

/// Like [`ownership`], with one more listing that finds a successor whose owner object is lost.
pub(crate) async fn ownership_with_points(
    bucket: &Bucket,
    claim: Claim,
) -> Result<Ownership, BackupError> {
    let later = format!("{POINTS}{:010}-z", claim.generation);
    let listed = bucket.list(POINTS, Some(&later), 1).await?.pop();
    match listed.and_then(|object| parse_point(&object.name)) {
        Some(point) => Ok(Ownership::Superseded(point.claim)),
        None => ownership(bucket, &claim).await,
    }
}

/// Determines the ownership when a process starts. Writes the claim if the prefix is free, or if only the owner object is lost.
pub(crate) async fn begin(
    bucket: &Bucket,
    own: Claim,
    owner: Owner,
) -> Result<Ownership, BackupError> {
    let ownership = ownership_among(bucket, own, &list(bucket).await?).await?;
    let must_write = match ownership {
        Ownership::Unclaimed => true,
        Ownership::Contested(_) => own.generation == 1,
        Ownership::Owner => !list_objects(bucket).await?.contains(&own),
        Ownership::Foreign(_) | Ownership::Superseded(_) => false,
    };
    if !must_write {
        return Ok(ownership);
    }
    claim(bucket, own, owner).await?;
    Ok(Ownership::Owner)
}

async fn ownership_among(
    bucket: &Bucket,
    claim: Claim,
    all: &[Claim],
) -> Result<Ownership, BackupError> {
    let ownership = claim.ownership(all);
    // Only a valid claim has points. If this claim has some, the rival has crashed before it could withdraw.
    if matches!(ownership, Ownership::Contested(_)) {
        let points = bucket.list(&format!("{POINTS}{claim}/"), None, 1).await?;
        if !points.is_empty() {
            return Ok(Ownership::Owner);
        }
    }
    Ok(ownership)
}

/// Turns any `ownership` other than [`Ownership::Owner`] into an error.
pub(crate) fn require(
    bucket: &Bucket,
    claim: Claim,
    ownership: Ownership,
) -> Result<(), BackupError> {
    let url = bucket.url().to_string();
    match ownership {
        Ownership::Owner => Ok(()),
        Ownership::Unclaimed => Err(BackupError::ClaimVanished { url, claim }),
        Ownership::Foreign(owner) => Err(BackupError::Foreign { url, owner }),
        Ownership::Contested(rival) => Err(BackupError::Contested { url, rival }),
        Ownership::Superseded(owner) => Err(BackupError::Superseded { url, owner }),
    }
}

/// Writes `claim`, and withdraws it if another claim has the same generation or a later one.
pub async fn claim(bucket: &Bucket, claim: Claim, owner: Owner) -> Result<(), BackupError> {
    objects::write(bucket, &name_of(claim), owner).await?;
    let ownership = match ownership_among(bucket, claim, &list(bucket).await?).await? {
        Ownership::Contested(rival) | Ownership::Superseded(rival) => {
            bucket.delete(&name_of(claim)).await?;
            Ownership::Foreign(rival)
        }
        ownership => ownership,
    };
    require(bucket, claim, ownership)
}

/// Claims the next generation, which stops the present owner. `id` is random. A repetition with the same `id` gives the same claim.
pub async fn take_over(bucket: &Bucket, id: u64, owner: Owner) -> Result<Claim, BackupError> {
    let claims = list(bucket).await?;
    let earlier = claims.iter().copied().find(|claim| claim.id == id);
    let next = earlier.unwrap_or_else(|| Claim::after(&claims, id));
    claim(bucket, next, owner).await?;
    Ok(next)
}
