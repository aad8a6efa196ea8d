//! Recognises retries: a record with the key and data of one that was throttled.
//!
//! Some producers send identical records regardless of throttling. Accepted records are never retried, so their duplicates
//! measure how often that happens. The same share of the duplicates of throttled records counts as new load.
//!
//! **Invariant:** a shard that has not throttled for two generations hashes nothing and keeps nothing.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use crate::{RecordView, Timestamp};

/// A record is remembered for one to two generations. The AWS SDKs wait at most 20 s before a retry.
const GENERATION: Duration = Duration::from_secs(30);
/// A generation ends early with this many records. The retry of a forgotten record counts as new.
const GENERATION_RECORDS_MAX: usize = 25_000;
/// This many bytes at each end of the data identify a record, with its length and keys.
const HASHED_BYTES: usize = 512;

#[derive(Clone, Debug, Default)]
pub(super) struct Retries {
    /// `None` while the shard throttles nothing.
    started_at: Option<Timestamp>,
    current: Generation,
    previous: Generation,
}

#[derive(Clone, Debug, Default)]
struct Generation {
    /// For each fingerprint, whether such a record was accepted.
    is_accepted: BTreeMap<u32, bool>,
    accepted: Matches,
    throttled: Matches,
    has_throttled: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Matches {
    remembered: f64,
    matched: f64,
}

impl Retries {
    /// The fraction of `record` that is new load: 1 for a new record, 0 for a retry.
    pub(super) fn share_of_new(
        &mut self,
        record: RecordView<'_>,
        is_admitted: bool,
        now: Timestamp,
    ) -> f64 {
        self.rotate(now);
        if is_admitted && self.started_at.is_none() {
            return 1.0;
        }
        self.started_at.get_or_insert(now);
        let fingerprint = fingerprint(record);
        let recent = self.current.is_accepted.get(&fingerprint).copied();
        let before = recent.or_else(|| self.previous.is_accepted.get(&fingerprint).copied());
        let is_accepted = is_admitted || before == Some(true);
        self.current.is_accepted.insert(fingerprint, is_accepted);
        self.current.has_throttled |= !is_admitted;
        if recent != Some(is_accepted) {
            self.current.of(is_accepted).remembered += 1.0;
        }
        if let Some(was_accepted) = before {
            self.current.of(was_accepted).matched += 1.0;
        }
        if before == Some(false) {
            self.share_of_repetitions()
        } else {
            1.0
        }
    }

    /// The fraction of the matches of throttled records that the repetition of accepted records explains.
    fn share_of_repetitions(&self) -> f64 {
        let per_record = |now: Matches, before: Matches| {
            (now.matched + before.matched) / (now.remembered + before.remembered).max(1.0)
        };
        let accepted = per_record(self.current.accepted, self.previous.accepted);
        let throttled = per_record(self.current.throttled, self.previous.throttled);
        (accepted / throttled).min(1.0)
    }

    fn rotate(&mut self, now: Timestamp) {
        let Some(age) = self.started_at.map(|at| now.saturating_since(at)) else {
            return;
        };
        if age < GENERATION && self.current.is_accepted.len() < GENERATION_RECORDS_MAX {
            return;
        }
        if age >= 2 * GENERATION || !self.current.has_throttled {
            *self = Self::default();
        } else {
            self.previous = std::mem::take(&mut self.current);
            self.started_at = Some(now);
        }
    }
}

impl Generation {
    fn of(&mut self, is_accepted: bool) -> &mut Matches {
        if is_accepted {
            &mut self.accepted
        } else {
            &mut self.throttled
        }
    }
}

#[allow(clippy::cast_possible_truncation, reason = "any 32 bits of the hash")]
fn fingerprint(record: RecordView<'_>) -> u32 {
    let data = record.data;
    let (head, rest) = data.split_at(data.len().min(HASHED_BYTES));
    let tail = &rest[rest.len().saturating_sub(HASHED_BYTES)..];
    let keys = (
        record.partition_key,
        record.explicit_hash_key.map(crate::HashKey::value),
    );
    let mut hasher = DefaultHasher::new();
    (keys, data.len(), head, tail).hash(&mut hasher);
    hasher.finish() as u32
}
