//! Looks for objects of the newest point that the bucket has lost. It reads the point and its catalog, but no records.
//!
//! A [`Survey`] decides, but reads the footers of many tails. So it runs as often as a budget allows, and early if a quick check
//! misses an object that it has seen before. All pauses count rounds: at the default interval, a listing in each round costs $1.30
//! a month.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_bucket::Bucket;
use anabranch_domain::backup::{FullCheck, Point};
use anabranch_domain::catalog::Snapshot;
use anabranch_domain::{ShardUid, with_causes};
use tracing::warn;

use crate::chunk_listing;
use crate::findings::Findings;
use crate::objects::{PAGE_NAMES, checked_body, point_name};
use crate::tail_watch::TailWatch;
use crate::{BackupError, Survey};

/// Rounds between two checks, at least. A quick check gets one listing for each.
const PAUSE_MIN: u64 = 6;
/// The budget of the surveys.
const LISTINGS_PER_ROUND: u64 = 2;
/// So many checks in a row must fail before the status says so.
const FAILURES_REPORTED: u32 = 2;

#[derive(Debug, Default)]
pub(crate) struct Checker {
    next_check: u64,
    next_survey: u64,
    /// A suspicion starts a survey from this round on. That one is charged to the next.
    early_survey: u64,
    next_recheck: u64,
    /// The last survey of all shards by this process.
    full_check: Option<FullCheck>,
    /// Checks in a row that have failed.
    failures: u32,
    failed_survey: Option<FailedSurvey>,
    tails: TailWatch,
    /// For each shard, the end of the chunks that were listed.
    chunked: BTreeMap<ShardUid, u64>,
    /// Where the quick check of chunks continues.
    next_shard: Option<ShardUid>,
    /// What a quick check has missed since the last survey.
    suspicion: Option<String>,
    /// The shards with gaps, and their description.
    damage: Option<(BTreeSet<ShardUid>, String)>,
}

#[derive(Debug)]
struct FailedSurvey {
    error: String,
    pause: u64,
    retry_round: u64,
}

/// See [`Findings::resend_from`].
type ResendFrom = BTreeMap<ShardUid, u64>;

/// The result of one check.
#[derive(Debug, Default)]
pub(crate) struct Checked {
    /// Why the catalog is unusable.
    lost_catalog: Option<String>,
    /// Why the point is unusable. The next one replaces it.
    lost_point: Option<String>,
    resend_from: ResendFrom,
    error: Option<String>,
}

impl Checker {
    /// `None` if no check is due. `collected` gives the round before which the collector may have deleted tails.
    pub(crate) async fn check(
        &mut self,
        bucket: &Bucket,
        (point, catalog): (&Point, &Snapshot),
        interval: Duration,
        collected: &(dyn Fn() -> u64 + Sync),
    ) -> Option<Checked> {
        let round = point.name.round;
        if round < self.next_check && (self.failures > 0 || !self.is_overdue(point)) {
            return None;
        }
        self.next_check = round + PAUSE_MIN;
        let mut checked = Checked::default();
        let quick = self.check_quickly(bucket, point, collected, &mut checked);
        if let Err(error) = quick.await {
            checked.error = Some(with_causes(&error));
        } else if let Some(failed) =
            (self.failed_survey.as_ref()).filter(|it| round < it.retry_round)
        {
            checked.error = Some(failed.error.clone());
        } else {
            match self.survey(bucket, (point, catalog), interval).await {
                Ok(from) => (checked.resend_from, self.failed_survey) = (from, None),
                Err(error) => checked.error = Some(self.note_failed_survey(point, &error)),
            }
        }
        self.failures = match &checked.error {
            Some(error) => {
                warn!(error, "failed to check the backup, retrying later");
                self.failures.saturating_add(1)
            }
            None => 0,
        };
        Some(checked)
    }

    /// A check that has failed ends no earlier finding.
    pub(crate) fn report(&self, checked: Checked, findings: &mut Findings) {
        if !checked.resend_from.is_empty() {
            findings.resend_from = checked.resend_from;
        }
        findings.lacks_catalog |= checked.lost_catalog.is_some();
        findings.full_check = self.full_check.or(findings.full_check);
        let damage = self.damage.as_ref().map(|(_, text)| text.clone());
        let loss = checked.lost_catalog.or(damage).or(checked.lost_point);
        let loss = loss.or_else(|| self.suspicion.clone());
        if checked.error.is_none() || loss.is_some() {
            findings.loss = loss;
        }
        if checked.error.is_none() || self.failures >= FAILURES_REPORTED {
            findings.check_error = checked.error;
        }
    }

    /// Also after a jump of the clock.
    fn is_overdue(&self, point: &Point) -> bool {
        !(self.full_check).is_some_and(|it| it.is_valid_at(point.name.time))
    }

    async fn check_quickly(
        &mut self,
        bucket: &Bucket,
        point: &Point,
        collected: &(dyn Fn() -> u64 + Sync),
        checked: &mut Checked,
    ) -> Result<(), BackupError> {
        let lost_point = loss_of(bucket, &point_name(point.name)).await?;
        checked.lost_point = lost_point.filter(|_| collected() <= point.name.round);
        checked.lost_catalog = loss_of(bucket, &point.catalog).await?;
        // Only a survey knows what to expect.
        if self.full_check.is_none() {
            return Ok(());
        }
        let generation = point.name.claim.generation;
        let mut listings = 0;
        while listings == 0 || (listings < PAUSE_MIN / 2 && !self.tails.is_at_end()) {
            listings += 1;
            if let Some(loss) = self.tails.list_page(bucket, generation, collected).await? {
                self.suspicion = Some(loss.to_string());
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

    /// Checks the next shards, at least one. Returns the number of listings.
    async fn check_chunks(&mut self, bucket: &Bucket, point: &Point) -> Result<u64, BackupError> {
        let first = self.next_shard.unwrap_or(ShardUid::from_bits(0));
        let wanted = chunk_listing::wanted(point.shards.range(first..));
        let wanted: Vec<_> = wanted.take(PAGE_NAMES + 1).collect();
        let batch = &wanted[..wanted.len().min(PAGE_NAMES)];
        let (listed, listings) = chunk_listing::list_first(bucket, batch).await?;
        self.next_shard = wanted.get(listed.len()).map(|it| it.0);
        for (chunks, (shard, indexes)) in listed.iter().zip(&wanted) {
            let gap = chunks.coverage.first_gap(indexes.clone());
            let index = gap.as_ref().map_or(indexes.end, |it| it.start);
            let before = self.chunked.insert(*shard, index);
            if gap.is_some() && Some(index) < before {
                let truncated = chunks.truncated.filter(|it| it.name.contains(index));
                self.suspicion = Some(truncated.map_or_else(
                    || format!("the chunk with the log entry {index} is missing in shards/{shard}"),
                    |it| it.damage().to_string(),
                ));
            }
        }
        Ok(listings)
    }

    /// Surveys all shards, or the damaged ones, if that is due.
    async fn survey(
        &mut self,
        bucket: &Bucket,
        (point, catalog): (&Point, &Snapshot),
        interval: Duration,
    ) -> Result<ResendFrom, BackupError> {
        let round = point.name.round;
        let is_early = self.suspicion.is_some() && round >= self.early_survey;
        if round >= self.next_survey || is_early || self.is_overdue(point) {
            let survey = Survey::of(bucket, point).await?;
            self.early_survey = self.next_survey.max(round);
            self.next_survey = self.early_survey + survey.listings / LISTINGS_PER_ROUND;
            let pause = self.next_survey - round + PAUSE_MIN;
            self.full_check = Some(FullCheck::new(point.name.time, pause, interval));
            self.next_recheck = round;
            self.remember(point, &survey);
            let suspicion = self.suspicion.take();
            return Ok(self.note_gaps((point, catalog), &survey, suspicion));
        }
        let Some((shards, _)) = self.damage.as_ref().filter(|_| round >= self.next_recheck) else {
            return Ok(ResendFrom::new());
        };
        let mut damaged = point.clone();
        damaged.shards.retain(|shard, _| shards.contains(shard));
        let survey = Survey::of(bucket, &damaged).await?;
        self.next_recheck = round + survey.listings;
        Ok(self.note_gaps((point, catalog), &survey, None))
    }

    /// The error may have come at the end of the survey, so the pause doubles, up to about its cost.
    fn note_failed_survey(&mut self, point: &Point, error: &BackupError) -> String {
        let pause_max = PAUSE_MIN + point.shards.len() as u64 / 8;
        let earlier = self.failed_survey.as_ref();
        let pause = earlier.map_or(PAUSE_MIN, |it| pause_max.min(it.pause * 2));
        let failed = self.failed_survey.insert(FailedSurvey {
            error: with_causes(error),
            pause,
            retry_round: point.name.round + pause,
        });
        failed.error.clone()
    }

    fn remember(&mut self, point: &Point, survey: &Survey) {
        self.tails.reset(&survey.tails, point.name.round);
        let ends = chunk_listing::wanted(point.shards.iter()).map(|(shard, indexes)| {
            let coverage = survey.chunked.get(&shard);
            let gap = coverage.and_then(|it| it.first_gap(indexes.clone()));
            (shard, gap.map_or(indexes.end, |it| it.start))
        });
        self.chunked = ends.collect();
    }

    fn note_gaps(
        &mut self,
        (point, catalog): (&Point, &Snapshot),
        survey: &Survey,
        suspicion: Option<String>,
    ) -> ResendFrom {
        self.damage = survey.check(catalog).err().map(|error| {
            let error = error.to_string();
            let text = match suspicion.filter(|it| !error.contains(it)) {
                Some(suspicion) => format!("{suspicion}: {error}"),
                None => error,
            };
            (survey.gaps.iter().map(|it| it.shard).collect(), text)
        });
        // Without a gap, no entry needs a new tail. But the request makes the leader list its chunks, and replace this one.
        let truncated = (survey.truncated.keys()).map(|it| (*it, point.shards[it].end_index));
        let mut resend_from: ResendFrom = truncated.collect();
        resend_from.extend(survey.gaps.iter().map(|it| (it.shard, it.indexes.start)));
        resend_from
    }
}

/// Why an object that this process has written is unusable. So another version is damage too.
async fn loss_of(bucket: &Bucket, name: &str) -> Result<Option<String>, BackupError> {
    match bucket.get(name).await {
        Ok(bytes) => Ok(checked_body(name, &bytes).err().map(|it| it.to_string())),
        Err(error) if error.is_damage() => Ok(Some(error.to_string())),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
impl Checker {
    pub(crate) const fn postpone_survey(&mut self, round: u64) {
        self.next_survey = round;
        self.early_survey = round;
    }
}
