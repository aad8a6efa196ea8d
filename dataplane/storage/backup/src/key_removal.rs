//! Tracks the encryption keys that were removed from the key file, also between two rounds.
//!
//! Any record may need such a key. So points carry a warning until a full key check has read all records.

use std::collections::BTreeSet;

use anabranch_domain::backup::Point;
use anabranch_domain::tiering::NewKeys;

/// Stands for the keys of an unreadable point, or of a [`KeyGap`]. No key file has it, so only a full check removes it.
const UNKNOWN_KEY: &str = "unknown";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyRemoval {
    /// The fingerprints of the removed keys. A key stays here until a full check has passed, or until the key is back.
    pub keys: BTreeSet<String>,
    /// The last round of this process that has seen a change of the keys, or new entries with a removed key, or zero.
    round: u64,
}

/// What has happened since the last complete point.
///
/// A leader often cannot tell the keys of some new entries, as after an election under load. That alone is no sign of a missing key.
/// But if the key file has changed too, it may have had further keys in between.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeyGap {
    pub have_keys_changed: bool,
    pub has_unreported_entries: bool,
}

impl KeyRemoval {
    pub(crate) fn note_change(&mut self, before: &[String], after: &[String], round: u64) {
        self.keys.extend(before.iter().cloned());
        self.keys.retain(|key| !after.contains(key));
        self.round = round;
    }

    /// Notes the keys of the entries that `round` adds to the backup, unless they are among `known`.
    pub(crate) fn note_new_keys(
        &mut self,
        new: NewKeys,
        gap: &mut KeyGap,
        known: &[String],
        round: u64,
    ) {
        gap.has_unreported_entries |= new.is_incomplete;
        let may_hide_key = gap.has_unreported_entries && gap.have_keys_changed;
        let unknown = may_hide_key.then(|| UNKNOWN_KEY.to_owned());
        for key in new.fingerprints.into_iter().chain(unknown) {
            if !known.contains(&key) {
                self.keys.insert(key);
                // A full check of an earlier point would not read these entries.
                self.round = round;
            }
        }
    }

    /// The earlier keys are unknown, so any key may have been removed.
    pub(crate) fn note_unknown_keys(&mut self) {
        self.keys.insert(UNKNOWN_KEY.to_owned());
    }

    /// Describes that the full check cannot end for `reason`. Returns `None` if no key was removed.
    pub(crate) fn describe_blocked(&self, reason: &str) -> Option<String> {
        let need = describe_need(self.keys.first()?);
        Some(format!(
            "{need} (the search for such records cannot end, because {reason})"
        ))
    }

    /// Whether there are removed keys, and `point` has all records that may need them.
    ///
    /// The point must be from a later round than the change, because a round looks at the keys only after its uploads.
    pub(crate) fn can_be_checked_with(&self, point: &Point) -> bool {
        !self.keys.is_empty() && point.name.round > self.round && point.behind.is_empty()
    }
}

/// Describes a removed key for which no full check has ended yet.
pub(crate) fn describe_unchecked(key: &str) -> String {
    let need = describe_need(key);
    format!("{need} (the search for such records has not ended)")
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
