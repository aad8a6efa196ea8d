//! Notices tails that vanish, with one listing at a time.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};

use anabranch_bucket::{Bucket, Listed};

use crate::BackupError;
use crate::objects::{PAGE_NAMES, round_of, tails_folder};

/// About 20 MB. Only a survey notices the loss of later tails.
const SEEN_MAX: usize = 200_000;

#[derive(Debug, Default)]
pub(crate) struct TailWatch {
    /// The tails that the bucket has had, from `first_round` on.
    seen: BTreeSet<String>,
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
        self.seen.retain(|it| is_from(it, first_round));
        self.cursor.take_if(|it| !is_from(it, first_round));
        let room = SEEN_MAX.saturating_sub(self.seen.len());
        (self.seen).extend(needed.iter().take(room).map(|it| it.name.clone()));
    }

    /// Whether the last listing has reached the newest tail.
    pub(crate) const fn is_at_end(&self) -> bool {
        self.cursor.is_none()
    }

    /// Takes one listing, and returns a tail that it lacks. `collected` gives the round before which the collector may have
    /// deleted tails.
    pub(crate) async fn list_page(
        &mut self,
        bucket: &Bucket,
        generation: u32,
        collected: &(dyn Fn() -> u64 + Sync),
    ) -> Result<Option<String>, BackupError> {
        let folder = tails_folder(generation);
        let start = format!("{folder}{:012}", self.first_round);
        let after = self.cursor.clone().unwrap_or(start);
        let page = bucket.list(&folder, Some(&after), PAGE_NAMES).await?;
        self.cursor = page.get(PAGE_NAMES - 1).map(|it| it.name.clone());
        let listed: BTreeSet<_> = page.into_iter().map(|it| it.name).collect();
        let end = self.cursor.as_ref().map_or(Unbounded, Included);
        let expected = self.seen.range::<String, _>((Excluded(&after), end));
        let vanished: Vec<_> = expected
            .filter(|it| !listed.contains(*it))
            .cloned()
            .collect();
        for name in &vanished {
            self.seen.remove(name);
        }
        let room = SEEN_MAX.saturating_sub(self.seen.len());
        self.seen.extend(listed.into_iter().take(room));
        let kept = collected();
        Ok(vanished.into_iter().find(|it| is_from(it, kept)))
    }
}

fn is_from(tail: &str, first_round: u64) -> bool {
    round_of(tail).is_some_and(|(_, round)| round >= first_round)
}
