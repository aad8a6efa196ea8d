//! Notices tails that vanish or change their size, with one listing at a time.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use anabranch_bucket::{Bucket, BucketError, Listed};

use crate::BackupError;
use crate::objects::{PAGE_NAMES, round_of, tails_folder};

/// About 20 MB. Only a survey notices the loss of later tails.
const SEEN_MAX: usize = 200_000;

#[derive(Debug, Default)]
pub(crate) struct TailWatch {
    /// The tails that the bucket has had, from `first_round` on, with their sizes.
    seen: BTreeMap<String, u64>,
    first_round: u64,
    /// The last name of a full listing. The next one continues there.
    cursor: Option<String>,
}

impl TailWatch {
    /// Watches the tails that the point of `round` needs, and all later ones.
    pub(crate) fn reset(&mut self, needed: &[Listed], round: u64) {
        let first = needed.first().and_then(|it| round_of(&it.name));
        let first_round = first.map_or(round, |(_, round)| round);
        self.first_round = first_round;
        self.seen.retain(|it, _| is_from(it, first_round));
        self.cursor.take_if(|it| !is_from(it, first_round));
        let room = SEEN_MAX.saturating_sub(self.seen.len());
        let sizes = needed.iter().map(|it| (it.name.clone(), it.bytes));
        self.seen.extend(sizes.take(room));
    }

    /// Whether the last listing has reached the newest tail.
    pub(crate) const fn is_at_end(&self) -> bool {
        self.cursor.is_none()
    }

    /// Takes one listing, and returns the loss of a tail that it shows. `collected` gives the round before which the collector may
    /// have deleted tails.
    pub(crate) async fn list_page(
        &mut self,
        bucket: &Bucket,
        generation: u32,
        collected: &(dyn Fn() -> u64 + Sync),
    ) -> Result<Option<BucketError>, BackupError> {
        let folder = tails_folder(generation);
        let start = format!("{folder}{:012}", self.first_round);
        let after = self.cursor.clone().unwrap_or(start);
        let page = bucket.list(&folder, Some(&after), PAGE_NAMES).await?;
        self.cursor = page.get(PAGE_NAMES - 1).map(|it| it.name.clone());
        let listed: BTreeMap<_, _> = page.into_iter().map(|it| (it.name, it.bytes)).collect();
        let end = self.cursor.as_ref().map_or(Unbounded, Included);
        let expected = self.seen.range::<String, _>((Excluded(&after), end));
        let changed: Vec<_> = expected
            .filter(|(name, bytes)| listed.get(*name) != Some(bytes))
            .map(|(name, _)| name.clone())
            .collect();
        for name in &changed {
            self.seen.remove(name);
        }
        let kept = collected();
        let first_needed = changed.into_iter().find(|it| is_from(it, kept));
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

fn is_from(tail: &str, first_round: u64) -> bool {
    round_of(tail).is_some_and(|(_, round)| round >= first_round)
}
