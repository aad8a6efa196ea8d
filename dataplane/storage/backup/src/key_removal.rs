//! Tracks the encryption keys that were removed from the key file, also between two rounds.
//!
//! **Invariant:** a point carries a warning unless the key of each of its records was reported by a leader or read by a key check, and
//! has been in the key file since.

use std::collections::BTreeSet;

use anabranch_domain::backup::Point;

use crate::key_use::{AddedKeys, KeyGaps};

/// Stands for the keys of an unreadable point, or of a gap. No key file has it, so only a check that passes removes it.
const UNKNOWN_KEY: &str = "unknown";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyRemoval {
    /// The fingerprints of the removed keys. Any record may need one, so it stays until a full check has passed, or until it is back.
    pub keys: BTreeSet<String>,
    /// Only the entries in these gaps may need a key that no round has seen. A point stores them as [`UNKNOWN_KEY`], so the next
    /// process reads all records.
    gaps: KeyGaps,
    /// The last round of this process that has seen a change of the keys, a gap, or new entries with a removed key, or zero.
    round: u64,
}

impl KeyRemoval {
    pub(crate) fn note_change(&mut self, before: &[String], after: &[String], round: u64) {
        self.keys.extend(before.iter().cloned());
        self.keys.retain(|key| !after.contains(key));
        self.round = round;
    }

    /// Notes the keys of the entries that `round` adds to the backup, unless they are among `known`.
    pub(crate) fn note_new_keys(&mut self, mut added: AddedKeys, known: &[String], round: u64) {
        added.fingerprints.retain(|key| !known.contains(key));
        if added.fingerprints.is_empty() && added.gaps.is_empty() {
            return;
        }
        self.keys.extend(added.fingerprints);
        for (shard, first) in added.gaps {
            let earliest = self.gaps.entry(shard).or_insert(first);
            *earliest = first.min(*earliest);
        }
        // A check of an earlier point would not read these entries.
        self.round = round;
    }

    /// The keys that records may need, and that the key file lacks. Each point stores them.
    pub(crate) fn lacking_keys(&self) -> BTreeSet<String> {
        let unknown = (!self.gaps.is_empty()).then(|| UNKNOWN_KEY.to_owned());
        self.keys.iter().cloned().chain(unknown).collect()
    }

    /// The only entries that may need a lacking key. Returns `None` if any entry may.
    pub(crate) fn only_gaps(&self) -> Option<&KeyGaps> {
        self.keys.is_empty().then_some(&self.gaps)
    }

    /// Notes that a check has found no record that needs a lacking key.
    pub(crate) fn clear(&mut self) {
        self.keys.clear();
        self.gaps.clear();
    }

    /// The earlier keys are unknown, so any key may have been removed.
    pub(crate) fn note_unknown_keys(&mut self) {
        self.keys.insert(UNKNOWN_KEY.to_owned());
    }

    /// Describes that the full check cannot end for `reason`. Returns `None` if no key is lacking.
    pub(crate) fn describe_blocked(&self, reason: &str) -> Option<String> {
        let need = describe_need(self.lacking_keys().first()?);
        Some(format!(
            "{need} (the search for such records cannot end, because {reason})"
        ))
    }

    /// Whether there are lacking keys, and `point` has all records that may need them.
    ///
    /// The point must be from a later round than the change, because a round looks at the keys only after its uploads.
    pub(crate) fn can_be_checked_with(&self, point: &Point) -> bool {
        !self.lacking_keys().is_empty() && point.name.round > self.round && point.behind.is_empty()
    }
}

/// Describes a removed key for which no full check has ended yet.
pub(crate) fn describe_unchecked(key: &str) -> String {
    let need = describe_need(key);
    format!(
        "{need} (the search for such records has not ended: it ends by itself while the server or the operator runs)"
    )
}

/// Describes the search for unknown keys, if it is among those for the `removed` keys of a point.
pub(crate) fn describe_unknown(removed: &BTreeSet<String>) -> Option<String> {
    removed.get(UNKNOWN_KEY).map(|key| describe_unchecked(key))
}

/// The fingerprint must stay a word of its own, because [`still_missing_key`](crate::restore::still_missing_key) looks for it.
fn describe_need(key: &str) -> String {
    if key == UNKNOWN_KEY {
        return "records may need a key that the backup does not know".to_owned();
    }
    format!("records may need the removed key {key}")
}
