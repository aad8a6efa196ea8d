//! Claims on a prefix. A claim is written, and valid if a listing then shows no rival. That needs no conditional write.

use anabranch_bucket::Bucket;
use anabranch_domain::Timestamp;
use anabranch_domain::backup::PointName;
pub use anabranch_domain::backup::Standing;
use serde::{Deserialize, Serialize};

use crate::objects::{self, OWNERS, POINTS};
use crate::{BackupError, Claim};

/// For people. Decisions use only the name of the object.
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

/// All claims, the oldest first. Points prove a claim whose object is lost.
pub async fn list(bucket: &Bucket) -> Result<Vec<Claim>, BackupError> {
    let mut claims = list_objects(bucket).await?;
    let mut after = None::<String>;
    while let Some(object) = bucket.list(POINTS, after.as_deref(), 1).await?.pop() {
        let point = object.name.strip_prefix(POINTS).and_then(PointName::parse);
        claims.extend(point.map(|it| it.claim));
        // The names of points begin with a digit, so this skips the others of the claim.
        after = Some(point.map_or(object.name, |it| format!("{POINTS}{}/z", it.claim)));
    }
    claims.sort();
    claims.dedup();
    Ok(claims)
}

async fn list_objects(bucket: &Bucket) -> Result<Vec<Claim>, BackupError> {
    let listed = bucket.list_all(OWNERS).await?;
    let names = listed.iter().filter_map(|it| it.name.strip_prefix(OWNERS));
    Ok(names.filter_map(|name| name.parse().ok()).collect())
}

pub async fn read(bucket: &Bucket, claim: Claim) -> Result<Owner, BackupError> {
    objects::read(bucket, &name_of(claim)).await
}

/// With one listing, for an installation that has started as the owner.
pub async fn standing(bucket: &Bucket, claim: &Claim) -> Result<Standing, BackupError> {
    standing_among(bucket, *claim, &list_objects(bucket).await?).await
}

/// With one more listing, which finds a successor whose object is lost.
pub(crate) async fn standing_with_points(
    bucket: &Bucket,
    claim: Claim,
) -> Result<Standing, BackupError> {
    let later = format!("{POINTS}{:010}-z", claim.generation);
    let listed = bucket.list(POINTS, Some(&later), 1).await?.pop();
    match listed.and_then(|it| PointName::parse(it.name.strip_prefix(POINTS)?)) {
        Some(point) => Ok(Standing::Superseded(point.claim)),
        None => standing(bucket, &claim).await,
    }
}

/// The standing at a start. Writes the claim if the prefix is free, or if only its object is lost.
pub(crate) async fn begin(
    bucket: &Bucket,
    own: Claim,
    owner: Owner,
) -> Result<Standing, BackupError> {
    let standing = standing_among(bucket, own, &list(bucket).await?).await?;
    let is_new = match standing {
        Standing::Unclaimed => true,
        Standing::Contested(_) => own.generation == 1,
        Standing::Owner => !list_objects(bucket).await?.contains(&own),
        Standing::Foreign(_) | Standing::Superseded(_) => false,
    };
    if !is_new {
        return Ok(standing);
    }
    claim(bucket, own, owner).await?;
    Ok(Standing::Owner)
}

async fn standing_among(
    bucket: &Bucket,
    claim: Claim,
    all: &[Claim],
) -> Result<Standing, BackupError> {
    let standing = claim.standing(all);
    // Only a valid claim has points. Its rival has crashed before it withdrew.
    if matches!(standing, Standing::Contested(_)) {
        let points = bucket.list(&format!("{POINTS}{claim}/"), None, 1).await?;
        if !points.is_empty() {
            return Ok(Standing::Owner);
        }
    }
    Ok(standing)
}

/// Fails unless `standing` is that of the owner.
pub(crate) fn require(
    bucket: &Bucket,
    claim: Claim,
    standing: Standing,
) -> Result<(), BackupError> {
    let url = bucket.url().to_string();
    match standing {
        Standing::Owner => Ok(()),
        Standing::Unclaimed => Err(BackupError::ClaimVanished { url, claim }),
        Standing::Foreign(owner) => Err(BackupError::Foreign { url, owner }),
        Standing::Contested(rival) => Err(BackupError::Contested { url, rival }),
        Standing::Superseded(owner) => Err(BackupError::Superseded { url, owner }),
    }
}

/// Writes `claim`, and withdraws it if another has its generation or a later one.
pub async fn claim(bucket: &Bucket, claim: Claim, owner: Owner) -> Result<(), BackupError> {
    objects::write(bucket, &name_of(claim), owner).await?;
    let standing = match standing_among(bucket, claim, &list(bucket).await?).await? {
        Standing::Contested(rival) | Standing::Superseded(rival) => {
            bucket.delete(&name_of(claim)).await?;
            Standing::Foreign(rival)
        }
        standing => standing,
    };
    require(bucket, claim, standing)
}

/// Claims the next generation, which stops the present owner. `id` is random. A repetition with the same `id` gives the same claim.
pub async fn take_over(bucket: &Bucket, id: u64, owner: Owner) -> Result<Claim, BackupError> {
    let claims = list(bucket).await?;
    let earlier = claims.iter().copied().find(|it| it.id == id);
    let next = earlier.unwrap_or_else(|| Claim::after(&claims, id));
    claim(bucket, next, owner).await?;
    Ok(next)
}
