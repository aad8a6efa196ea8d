//! A *hold* is an object that keeps the owner of a prefix from deleting what a restore reads.
//!
//! The restore writes a hold, and then checks that its point exists. The collector deletes points, and then looks for holds before
//! each batch of other objects. So the restore fails before it has changed anything, or its objects stay.

use anabranch_bucket::Bucket;
use anabranch_domain::Timestamp;
use anabranch_domain::backup::{Point, PointName};

use crate::objects::{self, HOLDS, RoundId, round_of};
use crate::{BackupError, Claim, owners};

/// The name of a hold has its time in this unit, so that retries write few objects.
const PERIOD_MILLIS: u64 = 600_000;
/// A hold ends after this many periods.
const PERIODS: u64 = 6;

/// The end of the name of each hold on `point`.
fn suffix(point: PointName) -> String {
    point.to_string().replace('/', "-")
}

/// Stops the deletions of the present owner for an hour. Fails if it has deleted `point`.
pub async fn hold(bucket: &Bucket, point: &Point, now: Timestamp) -> Result<(), BackupError> {
    let owner = owners::list(bucket).await?.pop();
    let generation = owner.unwrap_or(point.name.claim).generation;
    let period = now.as_millis() / PERIOD_MILLIS;
    let name = format!(
        "{HOLDS}{generation:010}/{period:012}-{}",
        suffix(point.name)
    );
    objects::write(bucket, &name, point.clone()).await?;
    match objects::read_point(bucket, point.name).await {
        Err(error) if error.is_loss() => Err(BackupError::PointExpired),
        read => read.map(drop),
    }
}

/// Reads a point, or the copy of it in a hold. A deletion that began before the hold can still remove the point itself.
pub async fn held_point(bucket: &Bucket, name: PointName) -> Result<Point, BackupError> {
    match objects::read_point(bucket, name).await {
        Err(error) if error.is_loss() => {
            let holds = bucket.list_all(HOLDS).await?;
            let suffix = suffix(name);
            let copy = holds
                .iter()
                .rfind(|hold| hold.name.ends_with(&suffix))
                .ok_or(BackupError::PointExpired)?;
            objects::read(bucket, &copy.name).await
        }
        read => read,
    }
}

/// Fails if a hold applies to the owner `claim`. Returns the names of the holds that have ended.
pub(crate) async fn require_none(
    bucket: &Bucket,
    claim: Claim,
    now: Timestamp,
) -> Result<Vec<String>, BackupError> {
    let mut ended = Vec::new();
    for object in bucket.list_all(HOLDS).await? {
        // The name of a hold has its period where other names have a round.
        let Some(RoundId {
            generation,
            round: period,
        }) = round_of(&object.name)
        else {
            continue;
        };
        if generation >= claim.generation
            && period.abs_diff(now.as_millis() / PERIOD_MILLIS) <= PERIODS
        {
            return Err(BackupError::Held { name: object.name });
        }
        ended.push(object.name);
    }
    Ok(ended)
}
