//! Finds out whether the owner of a prefix still runs, before a restore takes the prefix over.
//!
//! An owner writes a point in each round, also when it is idle. The watch waits for the next one instead of judging by the age of the
//! last, because the clocks of the two machines may differ.

use std::time::Duration;

use anabranch_bucket::Bucket;
use anabranch_domain::Timestamp;
use anabranch_domain::backup::PointName;
use tokio::time::{Instant, sleep};

use crate::objects::{self, list_points_after};
use crate::{BackupError, owners};

/// The interval of an owner whose catalog states none.
const INTERVAL_DEFAULT: Duration = Duration::from_secs(10);
/// The time for the uploads of a round.
const ROUND_TIME: Duration = Duration::from_secs(2);
/// No restore waits longer than this for a point.
const WATCH_MAX: Duration = Duration::from_secs(45);
/// S3 rejects the requests of a machine whose clock is further off.
const CLOCK_ERROR_MAX: Duration = Duration::from_mins(15);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The points of this many rounds show the pace of the owner.
const RECENT_ROUNDS: u64 = 8;

/// A wait for the next point of the owner. It must begin before the restore chooses its point, or a last point could go unnoticed.
#[derive(Debug)]
pub struct OwnerWatch<'a> {
    bucket: &'a Bucket,
    newest: Option<PointName>,
    started: Instant,
    plan: Plan,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plan {
    /// The owner has stopped, unless it writes a point within this time.
    Watch(Duration),
    /// The owner writes points too seldom to wait for one. A watch can decide after this time.
    Refuse(Duration),
}

impl<'a> OwnerWatch<'a> {
    pub async fn begin(bucket: &'a Bucket, now: Timestamp) -> Result<Self, BackupError> {
        let newest = objects::newest_point(bucket).await?;
        let started = Instant::now();
        let plan = match newest {
            Some(newest) => Plan::of(
                pace(bucket, newest).await?,
                now.saturating_since(newest.time),
            ),
            None => Plan::Watch(Duration::ZERO),
        };
        Ok(Self {
            bucket,
            newest,
            started,
            plan,
        })
    }

    /// Fails with an error that [`BackupError::may_be_in_use`] if the owner still writes points, or has not missed any yet.
    pub async fn require_stopped(self) -> Result<(), BackupError> {
        let time = match self.plan {
            Plan::Watch(time) => time,
            Plan::Refuse(wait) => {
                return Err(BackupError::NotOverdue {
                    url: self.bucket.url().to_string(),
                    wait_secs: wait.as_secs() + 1,
                });
            }
        };
        loop {
            if let Some(point) = list_points_after(self.bucket, self.newest).await?.last() {
                let owner = owners::read(self.bucket, point.claim).await;
                return Err(BackupError::InUse {
                    url: self.bucket.url().to_string(),
                    owner: owner.map_or_else(|_| point.claim.to_string(), |owner| owner.name),
                });
            }
            if self.started.elapsed() >= time {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl Plan {
    /// `pace` is the time between two points, and `age` that since the newest.
    fn of(pace: Duration, age: Duration) -> Self {
        // One round may fail.
        let silence = pace * 2 + ROUND_TIME;
        if age > silence + CLOCK_ERROR_MAX {
            Self::Watch(Duration::ZERO)
        } else if silence > WATCH_MAX && age + WATCH_MAX < silence {
            Self::Refuse(silence.saturating_sub(age + WATCH_MAX))
        } else {
            Self::Watch(silence.min(WATCH_MAX))
        }
    }
}

/// The time between two points of the writer of `newest`. It is longer than the interval if the rounds are slow.
async fn pace(bucket: &Bucket, newest: PointName) -> Result<Duration, BackupError> {
    let catalog = objects::read_catalog_of(bucket, newest).await?;
    let interval = catalog
        .and_then(|catalog| catalog.interval_millis)
        .map_or(INTERVAL_DEFAULT, Duration::from_millis);

    let earlier = PointName {
        round: newest.round.saturating_sub(RECENT_ROUNDS),
        time: Timestamp::EPOCH,
        ..newest
    };
    let recent = list_points_after(bucket, Some(earlier)).await?;
    // The shortest gap counts, because a longer one may be a restart.
    let gaps = recent
        .windows(2)
        .map(|pair| pair[1].time.saturating_since(pair[0].time));
    let observed = gaps.min().filter(|_| recent.len() > 2);
    Ok(interval.max(observed.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_waits_for_two_rounds_unless_the_point_is_old_or_the_rounds_are_rare() {
        let watch = |seconds| Plan::Watch(Duration::from_secs(seconds));
        for (pace, age, expected) in [
            (10, 0, watch(22)),
            (10, 600, watch(22)),
            (10, 3_600, watch(0)),
            (300, 0, Plan::Refuse(Duration::from_secs(557))),
            (300, 500, Plan::Refuse(Duration::from_secs(57))),
            (300, 600, watch(45)),
            (300, 3_600, watch(0)),
        ] {
            let plan = Plan::of(Duration::from_secs(pace), Duration::from_secs(age));
            assert_eq!(plan, expected, "every {pace} s, {age} s ago");
        }
    }
}
