//! Notices tails that vanish or change their size. Each call lists one page, and compares it with the earlier listings.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use anabranch_bucket::{Bucket, BucketError, Listed};

use crate::BackupError;
use crate::objects::{PAGE_NAMES, round_of, tails_folder};

/// The most tails that are remembered, which take about 20 MB. Only a full check notices the loss of further tails.
const SEEN_MAX: usize = 200_000;

/// Returns the round before which the collector may have deleted tails. The collector runs concurrently, so this is called after a
/// listing.
pub(crate) type CollectedRound<'a> = &'a (dyn Fn() -> u64 + Sync);

#[derive(Debug, Default)]
pub(crate) struct TailWatch {
    /// The tails that the bucket has had, from `first_round` on, with their sizes.
    seen: BTreeMap<String, u64>,
    first_round: u64,
    /// The last name of the previous page, if that page was full. The next listing continues after it.
    cursor: Option<String>,
}

impl TailWatch {
    /// Watches the tails that the point of `round` needs, and all later ones.
    pub(crate) fn reset(&mut self, needed: &[Listed], round: u64) {
        let first_round = needed
            .first()
            .and_then(|tail| round_of(&tail.name))
            .map_or(round, |id| id.round);
        self.first_round = first_round;
        self.seen.retain(|name, _| is_from(name, first_round));
        self.cursor.take_if(|name| !is_from(name, first_round));

        let room = SEEN_MAX.saturating_sub(self.seen.len());
        let sizes = needed.iter().map(|tail| (tail.name.clone(), tail.bytes));
        self.seen.extend(sizes.take(room));
    }

    /// Whether the last listing has reached the newest tail.
    pub(crate) const fn is_at_end(&self) -> bool {
        self.cursor.is_none()
    }

    /// Takes one listing, and returns the loss of a tail that it shows.
    pub(crate) async fn list_page(
        &mut self,
        bucket: &Bucket,
        generation: u32,
        collected: CollectedRound<'_>,
    ) -> Result<Option<BucketError>, BackupError> {
        let folder = tails_folder(generation);
        let start = format!("{folder}{:012}", self.first_round);
        let after = self.cursor.clone().unwrap_or(start);
        let page = bucket.list(&folder, Some(&after), PAGE_NAMES).await?;
        self.cursor = page.get(PAGE_NAMES - 1).map(|last| last.name.clone());
        let listed: BTreeMap<_, _> = page
            .into_iter()
            .map(|tail| (tail.name, tail.bytes))
            .collect();

        let end = self.cursor.as_ref().map_or(Unbounded, Included);
        let expected = self.seen.range::<String, _>((Excluded(&after), end));
        let changed: Vec<_> = expected
            .filter(|(name, bytes)| listed.get(*name) != Some(bytes))
            .map(|(name, _)| name.clone())
            .collect();
        for name in &changed {
            self.seen.remove(name);
        }

        let first_kept_round = collected();
        let first_needed = changed
            .into_iter()
            .find(|name| is_from(name, first_kept_round));
        let loss = first_needed.map(|name| {
            if listed.contains_key(&name) {
                BucketError::damaged(&name, "its size has changed")
            } else {
                BucketError::Missing { name }
            }
        });
        let room = SEEN_MAX.saturating_sub(self.seen.len());
        self.seen.extend(listed.into_iter().take(room));
        Ok(loss)
    }
}

/// Whether the tail was written in `first_round` or later.
fn is_from(tail: &str, first_round: u64) -> bool {
    round_of(tail).is_some_and(|id| id.round >= first_round)
}
