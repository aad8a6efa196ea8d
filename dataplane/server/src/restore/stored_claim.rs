//! What the store of a single server knows about its backup.

use std::ops::Range;
use std::path::Path;

use anabranch_backup::Claim;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, Store, WriteSet, commit};
use anyhow::Context as _;
use serde::{Deserialize, Serialize};

const VERSION: u32 = 1;
/// Ten years of rounds at the default interval. A move skips up to twice as many.
const SKIP_MIN: u64 = 1 << 25;
/// Names have 12 digits for a round. This leaves room for about 10,000 moves.
const SKIP_END_MAX: u64 = 500_000_000_000;
const SKIPPED_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredClaim {
    pub(crate) version: u32,
    pub(crate) claim: Claim,
    /// No restore point of this data directory has a later round.
    pub(crate) round: u64,
    /// The location of the bucket that `round` counts for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) url: Option<String>,
    /// No restore point of this data directory has one of these rounds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) skipped: Vec<Range<u64>>,
    /// Why the server must not start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) superseded: Option<String>,
    /// The bucket at `url` has had later points, so a start must reach it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_outdated: bool,
}

/// The name by which the bucket says where its owner runs.
pub(crate) fn owner_name(directory: &Path) -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    format!("{}:{}", host.trim(), directory.display())
}

fn key() -> Vec<u8> {
    CatalogKey::Installation("backup".to_owned()).encode()
}

impl StoredClaim {
    pub(crate) fn new(claim: Claim) -> Self {
        Self {
            version: VERSION,
            claim,
            round: 0,
            url: None,
            skipped: Vec::new(),
            superseded: None,
            is_outdated: false,
        }
    }

    /// The claim for the bucket at `url`. If the URL has changed, some rounds are skipped.
    ///
    /// Rounds that a copy of the directory makes elsewhere must not pass for those that the original has
    /// made since. So a move skips more rounds than the original can make, and a `random` number of them, in case it moves too.
    /// Counting rounds for each URL would not help: one bucket can have two URLs, and its objects can move.
    pub(crate) fn at(mut self, url: &str, random: u64) -> Self {
        let earlier = self.url.replace(url.to_owned());
        let has_moved = earlier.is_some_and(|earlier| earlier != url);
        self.is_outdated &= !has_moved;
        if has_moved && self.round < SKIP_END_MAX {
            let end = self.round + SKIP_MIN + random % SKIP_MIN;
            if self.skipped.len() == SKIPPED_MAX {
                self.skipped.remove(0);
            }
            self.skipped.push(self.round + 1..end + 1);
            self.round = end;
        }
        self
    }

    /// Whether the bucket has had objects of this data directory since its last move.
    pub(crate) fn has_used_bucket(&self) -> bool {
        match self.skipped.last() {
            Some(skipped) => self.round >= skipped.end,
            None => self.round > 0 || self.claim.generation > 1,
        }
    }

    /// `None` if the server never had a bucket.
    pub(crate) fn read(store: &dyn Store) -> anyhow::Result<Option<Self>> {
        store
            .get(Family::Catalog, &key())
            .context("read the claim on the bucket")?
            .map(|bytes| Self::decode(&bytes))
            .transpose()
    }

    fn decode(bytes: &[u8]) -> anyhow::Result<Self> {
        serde_json::from_slice::<Self>(bytes)
            .ok()
            .filter(|stored| stored.version == VERSION)
            .context("the claim on the bucket is of a later release: run the release that wrote it")
    }

    pub(crate) async fn write(&self, store: &dyn Store) -> anyhow::Result<()> {
        let mut set = WriteSet::new();
        set.put_critical(Family::Catalog, key(), serde_json::to_vec(self)?);
        let written = commit(store, set).await;
        written.context("store the claim on the bucket")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_stable_and_another_version_is_rejected() {
        let stored = StoredClaim::new(Claim::first(255));
        let text = r#"{"version":1,"claim":"0000000001-00000000000000ff","round":0}"#;
        assert_eq!(serde_json::to_string(&stored).unwrap(), text);
        assert_eq!(StoredClaim::decode(text.as_bytes()).unwrap(), stored);
        StoredClaim::decode(text.replace(":1,", ":2,").as_bytes()).unwrap_err();
    }

    #[test]
    fn only_a_move_skips_rounds_and_that_is_stored() {
        let stored = StoredClaim::new(Claim::first(255)).at("one", 7);
        let moved = stored.at("one", 7).at("two", 7);
        let text = r#"{"version":1,"claim":"0000000001-00000000000000ff","round":33554439,"url":"two","skipped":[{"start":1,"end":33554440}]}"#;
        assert_eq!(serde_json::to_string(&moved).unwrap(), text);
        assert_eq!(StoredClaim::decode(text.as_bytes()).unwrap(), moved);
    }
}
