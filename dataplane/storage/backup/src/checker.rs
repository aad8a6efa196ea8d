//! Looks for objects of the newest restore point that the bucket has lost. It reads the point and its catalog, but no records.
//!
//! There are two kinds of check:
//!
//! * A *full check* takes an [`Inventory`] of the point, and decides whether entries are lost. It reads the footers of many tails, so
//!   it runs only as often as a budget of requests allows.
//! * A *quick check* lists some tails and chunks. If an object that it has seen before is missing, the next full check starts early.
//!
//! All pauses are counted in rounds. At the default interval, one listing in each round costs $1.30 a month.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_bucket::Bucket;
use anabranch_domain::backup::{FullCheck, Point};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::{ShardUid, with_causes};
use tracing::warn;

use crate::chunk_listing;
use crate::findings::{Findings, ResendFrom};
use crate::objects::{PAGE_NAMES, checked_body, point_name};
use crate::tail_watch::{CollectedRound, TailWatch};
use crate::{BackupError, Inventory};

/// The least number of rounds between two checks. A quick check may take one listing for each of these rounds.
const PAUSE_MIN: u64 = 6;
/// The average number of listings for each round that full checks may take.
const LISTINGS_PER_ROUND: u64 = 2;
/// This many checks in a row must fail before the status reports it.
const FAILURES_REPORTED: u32 = 2;

/// Schedules the checks, and remembers what the earlier ones have seen.
#[derive(Debug, Default)]
pub(crate) struct Checker {
    /// The first round in which any check may run.
    next_check: u64,
    /// The round for which the budget schedules the next full check.
    next_full_check: u64,
    /// The first round in which a missing object may start a full check ahead of its schedule. The cost of an early check delays
    /// the following one.
    early_full_check: u64,
    /// The first round in which the damaged shards are checked again.
    next_recheck: u64,
    /// The last full check of this process.
    full_check: Option<FullCheck>,
    /// The number of checks in a row that have failed.
    failures: u32,
    failed_inventory: Option<FailedInventory>,
    tails: TailWatch,
    /// For each shard, the index up to which the last listing has shown chunks without a gap.
    chunked_until: BTreeMap<ShardUid, u64>,
    /// The shard at which the quick check of chunks continues. `None` starts again with the first shard.
    next_shard: Option<ShardUid>,
    /// Describes an object that a quick check has found missing since the last full check.
    missing_object: Option<String>,
    damage: Option<Damage>,
}

/// The gaps that the last inventory has found.
#[derive(Debug)]
struct Damage {
    shards: BTreeSet<ShardUid>,
    description: String,
}

/// An inventory that has ended with an error, and when it is tried again.
#[derive(Debug)]
struct FailedInventory {
    error: String,
    /// The number of rounds between the failure and `retry_round`.
    pause: u64,
    retry_round: u64,
}

/// The result of one check.
#[derive(Debug, Default)]
pub(crate) struct CheckResult {
    /// Why the catalog is unusable.
    lost_catalog: Option<String>,
    /// Why the point is unusable. The next round replaces the point.
    lost_point: Option<String>,
    resend_from: ResendFrom,
    /// Why the check has not ended.
    error: Option<String>,
}

impl Checker {
    /// Runs the checks that are due for the newest `point`. Returns `None` if none is due. `interval` is the time between two rounds.
    pub(crate) async fn check(
        &mut self,
        bucket: &Bucket,
        point: &Point,
        catalog: &Snapshot,
        interval: Duration,
        collected: CollectedRound<'_>,
    ) -> Option<CheckResult> {
        let round = point.name.round;
        // An overdue full check skips the pause, unless the last check has failed.
        let is_due = round >= self.next_check || (self.failures == 0 && self.is_overdue(point));
        if !is_due {
            return None;
        }
        self.next_check = round + PAUSE_MIN;

        let mut result = CheckResult::default();
        if let Err(error) = self
            .check_quickly(bucket, point, collected, &mut result)
            .await
        {
            result.error = Some(with_causes(&error));
        } else if let Some(failed) = &self.failed_inventory
            && round < failed.retry_round
        {
            result.error = Some(failed.error.clone());
        } else {
            match self
                .take_due_inventory(bucket, point, catalog, interval)
                .await
            {
                Ok(resend_from) => {
                    result.resend_from = resend_from;
                    self.failed_inventory = None;
                }
                Err(error) => result.error = Some(self.note_failed_inventory(point, &error)),
            }
        }

        self.failures = match &result.error {
            Some(error) => {
                warn!(error, "failed to check the backup, retrying later");
                self.failures.saturating_add(1)
            }
            None => 0,
        };
        Some(result)
    }

    /// Updates `findings` with the result of a check. A check that has failed clears no earlier finding.
    pub(crate) fn report(&self, result: CheckResult, findings: &mut Findings) {
        if !result.resend_from.is_empty() {
            findings.resend_from = result.resend_from;
        }
        findings.lacks_catalog |= result.lost_catalog.is_some();
        findings.full_check = self.full_check.or(findings.full_check);

        let gaps = self
            .damage
            .as_ref()
            .map(|damage| damage.description.clone());
        let loss = result
            .lost_catalog
            .or(gaps)
            .or(result.lost_point)
            .or_else(|| self.missing_object.clone());
        if result.error.is_none() || loss.is_some() {
            findings.loss = loss;
        }
        if result.error.is_none() || self.failures >= FAILURES_REPORTED {
            findings.check_error = result.error;
        }
    }

    /// Whether no full check is valid at the time of `point`. That is also the case after a jump of the clock.
    fn is_overdue(&self, point: &Point) -> bool {
        self.full_check
            .is_none_or(|check| !check.is_valid_at(point.name.time))
    }

    /// Reads the point and its catalog, and then lists the next tails and chunks.
    async fn check_quickly(
        &mut self,
        bucket: &Bucket,
        point: &Point,
        collected: CollectedRound<'_>,
        result: &mut CheckResult,
    ) -> Result<(), BackupError> {
        let lost_point = loss_of(bucket, &point_name(point.name)).await?;
        // A point that the collector has deleted meanwhile is no loss.
        result.lost_point = lost_point.filter(|_| collected() <= point.name.round);
        result.lost_catalog = loss_of(bucket, &point.catalog).await?;

        // Before the first full check, it is unknown which tails and chunks to expect.
        if self.full_check.is_none() {
            return Ok(());
        }

        // Tails get up to half of the listings, and chunks the rest.
        let generation = point.name.claim.generation;
        let mut listings = 0;
        while listings == 0 || (listings < PAUSE_MIN / 2 && !self.tails.is_at_end()) {
            listings += 1;
            if let Some(loss) = self.tails.list_page(bucket, generation, collected).await? {
                self.missing_object = Some(loss.to_string());
            }
        }
        loop {
            listings += self.check_chunks(bucket, point).await?;
            if listings >= PAUSE_MIN || self.next_shard.is_none() {
                break;
            }
        }
        self.next_check = point.name.round + PAUSE_MIN.max(listings);
        Ok(())
    }

    /// Lists the chunks of the next shards, at least one, and compares them with their last listing. Returns the number of listings.
    async fn check_chunks(&mut self, bucket: &Bucket, point: &Point) -> Result<u64, BackupError> {
        let first = self.next_shard.unwrap_or(ShardUid::from_bits(0));
        // The additional shard tells where the next call continues.
        let ranges: Vec<_> = chunk_listing::shard_ranges(point.shards.range(first..))
            .take(PAGE_NAMES + 1)
            .collect();
        let batch = &ranges[..ranges.len().min(PAGE_NAMES)];
        let listed = chunk_listing::list_first(bucket, batch).await?;
        self.next_shard = ranges.get(listed.shards.len()).map(|range| range.shard);

        for (chunks, range) in listed.shards.iter().zip(&ranges) {
            let shard = range.shard;
            let gap = chunks.coverage.first_gap(range.indexes.clone());
            let index = gap.as_ref().map_or(range.indexes.end, |gap| gap.start);
            let earlier_index = self.chunked_until.insert(shard, index);

            let had_chunk = earlier_index.is_some_and(|earlier| index < earlier);
            if gap.is_some() && had_chunk {
                self.missing_object = Some(match chunks.truncated {
                    Some(chunk) if chunk.name.contains(index) => chunk.damage().to_string(),
                    _ => {
                        format!("the chunk with the log entry {index} is missing in shards/{shard}")
                    }
                });
            }
        }
        Ok(listed.listings)
    }

    /// Runs a full check if one is due. Otherwise checks the damaged shards again, if that is due.
    async fn take_due_inventory(
        &mut self,
        bucket: &Bucket,
        point: &Point,
        catalog: &Snapshot,
        interval: Duration,
    ) -> Result<ResendFrom, BackupError> {
        let round = point.name.round;
        let starts_early = self.missing_object.is_some() && round >= self.early_full_check;
        if round >= self.next_full_check || starts_early || self.is_overdue(point) {
            let inventory = Inventory::of(bucket, point).await?;
            self.schedule_after_full_check(point, inventory.listings, interval);
            self.expect_objects_of(point, &inventory);
            let missing_object = self.missing_object.take();
            return Ok(self.note_gaps(point, catalog, &inventory, missing_object));
        }

        let Some(damage) = self.damage.as_ref().filter(|_| round >= self.next_recheck) else {
            return Ok(ResendFrom::new());
        };
        let mut damaged_part = point.clone();
        damaged_part
            .shards
            .retain(|shard, _| damage.shards.contains(shard));
        let inventory = Inventory::of(bucket, &damaged_part).await?;
        self.next_recheck = round + inventory.listings;
        Ok(self.note_gaps(point, catalog, &inventory, None))
    }

    /// Charges the `listings` of a full check to the budget.
    fn schedule_after_full_check(&mut self, point: &Point, listings: u64, interval: Duration) {
        let round = point.name.round;
        self.early_full_check = self.next_full_check.max(round);
        self.next_full_check = self.early_full_check + listings / LISTINGS_PER_ROUND;
        self.next_recheck = round;

        let rounds_until_next = self.next_full_check - round + PAUSE_MIN;
        self.full_check = Some(FullCheck::new(point.name.time, rounds_until_next, interval));
    }

    /// Schedules the retry, and returns the text of the error.
    ///
    /// An inventory may fail after most of its requests. So the pause doubles, up to about the cost of a whole inventory.
    fn note_failed_inventory(&mut self, point: &Point, error: &BackupError) -> String {
        let pause_max = PAUSE_MIN + point.shards.len() as u64 / 8;
        let pause = match &self.failed_inventory {
            Some(earlier) => pause_max.min(earlier.pause * 2),
            None => PAUSE_MIN,
        };
        let error = with_causes(error);
        self.failed_inventory = Some(FailedInventory {
            error: error.clone(),
            pause,
            retry_round: point.name.round + pause,
        });
        error
    }

    /// Makes the quick checks expect the tails and chunks that a full check has seen.
    fn expect_objects_of(&mut self, point: &Point, inventory: &Inventory) {
        self.tails.reset(&inventory.tails, point.name.round);
        self.chunked_until = chunk_listing::shard_ranges(point.shards.iter())
            .map(|range| {
                let gap = inventory
                    .chunked
                    .get(&range.shard)
                    .and_then(|coverage| coverage.first_gap(range.indexes.clone()));
                (range.shard, gap.map_or(range.indexes.end, |gap| gap.start))
            })
            .collect();
    }

    /// Records the gaps of `inventory` as damage. Returns what the leaders must upload again.
    fn note_gaps(
        &mut self,
        point: &Point,
        catalog: &Snapshot,
        inventory: &Inventory,
        missing_object: Option<String>,
    ) -> ResendFrom {
        self.damage = inventory.check(catalog).err().map(|error| {
            let gaps = error.to_string();
            let description = match missing_object {
                Some(object) if !gaps.contains(&object) => format!("{object}: {gaps}"),
                _ => gaps,
            };
            Damage {
                shards: inventory.gaps.iter().map(|gap| gap.shard).collect(),
                description,
            }
        });

        let mut resend_from = ResendFrom::new();
        // A truncated chunk without a gap needs no new tail. But the request makes the leader list its chunks, and replace that chunk.
        for shard in inventory.truncated.keys() {
            resend_from.insert(*shard, point.shards[shard].end_index);
        }
        for gap in &inventory.gaps {
            resend_from.insert(gap.shard, gap.indexes.start);
        }
        resend_from
    }
}

/// Why the object `name` is unusable, if it is. This process has written the object, so an unknown version is damage too.
async fn loss_of(bucket: &Bucket, name: &str) -> Result<Option<String>, BackupError> {
    match bucket.get(name).await {
        Ok(bytes) => Ok(checked_body(name, &bytes)
            .err()
            .map(|error| error.to_string())),
        Err(error) if error.is_damage() => Ok(Some(error.to_string())),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
impl Checker {
    pub(crate) const fn postpone_full_check(&mut self, round: u64) {
        self.next_full_check = round;
        self.early_full_check = round;
    }
}
