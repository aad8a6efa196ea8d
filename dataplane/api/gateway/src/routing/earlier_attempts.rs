//! Deduplicates a retried put: finds the records that earlier attempts of the same SDK call have already stored.
//!
//! Asks the open shards of the pending records, and their ancestors that closed recently. Invariant: a record counts as stored
//! only if a leader names it, and no other run does. In doubt, it is stored again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::shard_state::{RecentCalls, StoredRun};
use anabranch_domain::{SequenceNumber, ShardId, Timestamp};
use anabranch_shard_api::Retry;

use super::{Call, Outcome, PutTracker};
use crate::services::Services;

/// A shard that may have stored pending records.
struct AskedShard<'a> {
    shard: &'a Arc<Shard>,
    /// The open shards that these records now go to.
    open: BTreeSet<ShardId>,
}

/// Sets the outcome of the pending records that are stored. Returns the open shards whose records must wait, because it is not
/// known yet which of them are stored.
pub(super) async fn look_up(
    services: &Services,
    stream: &Stream,
    call: Call,
    tracker: &mut PutTracker,
) -> BTreeSet<ShardId> {
    let asked = shards_to_ask(stream, tracker, services.now());
    let shards: Vec<&Shard> = asked.values().map(|asked| &**asked.shard).collect();
    let results = services
        .shards
        .find_call(stream, &shards, call.attempt)
        .await;
    // A closed shard that is down must not keep its children from taking records.
    let waits_for_closed = call.began.elapsed() < services.put_time_limit / 2;
    let mut stored = Vec::new();
    let mut waiting = BTreeSet::new();
    let mut failed = BTreeSet::new();
    for (AskedShard { shard, open }, result) in asked.values().zip(results) {
        if let Err(error) = &result {
            tracker.note_error(shard.id, error);
        }
        match result {
            Ok(runs) => stored.extend(outcomes_of(stream, shard, &runs, tracker)),
            Err(_) if shard.status.is_closed() && !waits_for_closed => {}
            Err(error) if !shard.status.is_closed() && error.retry() == Retry::Never => {
                failed.insert(shard.id);
            }
            Err(_) => waiting.extend(open),
        }
    }
    let mut stored = unless_overlapping(stored);
    let mut still_pending = Vec::new();
    for place in tracker.take_pending() {
        let shard = stream.open_shards.shard_of(tracker.record(place).hash_key);
        if let Some(outcome) = stored.remove(&place) {
            tracker.set_outcome(place, outcome);
            services.metrics.streams.of(&stream.name).deduplicated.inc();
        } else if shard.is_some_and(|shard| failed.contains(&shard)) {
            tracker.set_outcome(place, Outcome::Failed);
        } else {
            still_pending.push(place);
        }
    }
    tracker.put_back(still_pending);
    waiting
}

/// The shards that may have a pending record, each with the open shards of these records.
fn shards_to_ask<'a>(
    stream: &'a Stream,
    tracker: &PutTracker,
    now: Timestamp,
) -> BTreeMap<ShardId, AskedShard<'a>> {
    let oldest = now.minus(RecentCalls::AGE_MAX);
    let mut asked = BTreeMap::new();
    for &place in tracker.pending() {
        let hash_key = tracker.record(place).hash_key;
        let Some(open) = stream.open_shards.shard_of(hash_key) else {
            continue;
        };
        let mut next = stream.shards.get(&open);
        while let Some(shard) = next {
            let entry = asked.entry(shard.id).or_insert_with(|| AskedShard {
                shard,
                open: BTreeSet::new(),
            });
            entry.open.insert(open);
            let mut parents = shard
                .parents()
                .filter(|id| *id < shard.id)
                .filter_map(|id| stream.shards.get(&id));
            next = parents.find(|parent| {
                parent.range.contains(hash_key)
                    && parent.reaches(oldest)
                    && parent.archive.is_none()
            });
        }
    }
    asked
}

/// The place in the request and the outcome of each record in the `runs` of `shard`.
fn outcomes_of(
    stream: &Stream,
    shard: &Shard,
    runs: &[StoredRun],
    tracker: &PutTracker,
) -> Vec<(usize, Outcome)> {
    if runs.is_empty() {
        return Vec::new();
    }
    let is_in_range = |&place: &usize| shard.range.contains(tracker.record(place).hash_key);
    let places: Vec<usize> = (0..tracker.record_count()).filter(is_in_range).collect();
    let mut outcomes = Vec::new();
    for StoredRun { run, numbers } in runs {
        let of_run = places
            .iter()
            .skip(run.first_index.into())
            .take(run.count.into());
        for (&place, ordinal) in of_run.zip(numbers.first_ordinal..) {
            let number = SequenceNumber::record(shard.created, shard.id, ordinal, numbers.arrival);
            let stored = Outcome::Stored {
                shard: shard.id,
                number,
                is_marked: tracker.needs_mark(stream, shard, place),
                leadership: None,
            };
            outcomes.push((place, stored));
        }
    }
    outcomes
}

/// Nothing if a record is stored twice: several calls may have this ID, and this one may be none of those that are stored.
fn unless_overlapping(stored: Vec<(usize, Outcome)>) -> BTreeMap<usize, Outcome> {
    let count = stored.len();
    let by_place: BTreeMap<_, _> = stored.into_iter().collect();
    if by_place.len() == count {
        by_place
    } else {
        BTreeMap::new()
    }
}
