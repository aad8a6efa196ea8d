//! Routes records to the open shards for their hash keys, through reshards and failures.
//!
//! Retries until the time limit of the put. If a shard is closed, the next attempt goes to its child shards, as soon as
//! the catalog contains them. Invariant: a record is appended at most once. If the result of an attempt is unknown, the
//! retry sends the same token, and the shard returns the sequence numbers of the first attempt.
//!
//! Invariant: once a record fails, the later records of its partition key in the same put fail too.
//!
//! If an SDK retries the put, each attempt first looks up what the earlier ones have stored.

mod earlier_attempts;
mod invocation;
mod key_order;
mod put_tracker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::shard_state::AppendToken;
use anabranch_domain::{SequenceNumber, ShardId, Timestamp};
use anabranch_shard_api::calls::remove_at;
use anabranch_shard_api::{
    Append, AppendError, AppendResult, Appended, Attempt, CallAttempt, CallPart, Retry,
};
use anabranch_store::entry::RecordKey;
use futures_util::future::join_all;
pub(crate) use invocation::Sender;
pub use invocation::{Invocation, InvocationIds};
pub(crate) use put_tracker::{KeyedRecord, Outcome, PutTracker};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use crate::services::Services;

/// The pause after the first attempt. It doubles up to [`RETRY_PAUSE_MAX`]. A catalog change ends a pause early.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(20);
/// The longest pause, and so the longest delay until a put reaches a restarted pod.
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(320);

/// The stream was deleted during the put, together with its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DeletedDuringPut;

/// The attempt of an SDK that a put belongs to.
#[derive(Debug, Clone, Copy)]
struct Call {
    attempt: CallAttempt,
    began: Instant,
    /// The same by the clock, for other pods.
    received: Timestamp,
}

/// Writes `records` to the shards of `stream`. Waits for a running reshard, at most for the put time limit.
pub(crate) async fn put(
    services: &Services,
    sender: Option<Sender<'_>>,
    stream: &Arc<Stream>,
    encryption_key: Option<Arc<RecordKey>>,
    mut records: Vec<KeyedRecord>,
) -> Result<Vec<Outcome>, DeletedDuringPut> {
    let began = Instant::now();
    let deadline = began + services.put_time_limit;
    let call = sender
        .and_then(|it| services.invocation_ids.identify(it, stream, &mut records))
        .map(|attempt| Call {
            attempt,
            began,
            received: services.now(),
        });
    let predecessors = key_order::predecessors(stream, &records);
    let mut tracker = PutTracker::new(records, predecessors, encryption_key);
    let mut unclear = Vec::new();
    let mut stream = Arc::clone(stream);
    let mut pause = RETRY_PAUSE_MIN;
    loop {
        // Subscribe before the attempt, so that a catalog change during the attempt ends the pause.
        let mut changes = services.catalog.subscribe();
        let decided = tracker.decided();
        unclear = attempt(services, &stream, call, &mut tracker, unclear).await;
        let is_done = tracker.is_done() && unclear.is_empty();
        if is_done || Instant::now() >= deadline {
            return Ok(tracker.finish());
        }
        if tracker.has_waiting() && tracker.decided() > decided {
            // The predecessors of waiting records may have their outcomes now.
            continue;
        }
        let again_at = (Instant::now() + pause).min(deadline);
        // After a catalog change or the pause, the next attempt uses the newest catalog.
        let _ = timeout_at(again_at, changes.changed()).await;
        pause = (pause * 2).min(RETRY_PAUSE_MAX);
        let snapshot = services.snapshot();
        stream = Arc::clone(snapshot.still_serving(&stream).ok_or(DeletedDuringPut)?);
    }
}

/// The records of one put for one shard.
struct Group {
    shard: Arc<Shard>,
    places: Vec<usize>,
    call: Option<Call>,
    /// With a call: for each of `places`, how many earlier records of the put are in the shard's range.
    indexes: Vec<u16>,
    /// Identical in all attempts, so that the shard appends the records only once.
    token: AppendToken,
    /// A repeated attempt does not count towards the limits of the shard again.
    attempt: Attempt,
}

/// Sends the pending records, and again the groups whose last result is unknown. Returns the groups whose result is
/// still unknown.
async fn attempt(
    services: &Services,
    stream: &Stream,
    call: Option<Call>,
    tracker: &mut PutTracker,
    mut groups: Vec<Group>,
) -> Vec<Group> {
    // A first attempt is always stored, whatever its ID. Boxed, so that its future stays small.
    let held = match call.filter(|call| call.attempt.number > 1) {
        Some(call) => Box::pin(earlier_attempts::look_up(services, stream, call, tracker)).await,
        None => BTreeSet::new(),
    };
    groups.append(&mut group(services, stream, call, &held, tracker));
    let results = match groups.as_slice() {
        // The usual case of `PutRecord`: a single group needs no `join_all`.
        [group] => vec![append(services, stream, group, tracker).await],
        groups => {
            let appends = groups
                .iter()
                .map(|group| append(services, stream, group, tracker));
            join_all(appends).await
        }
    };
    let mut unclear = Vec::new();
    for (mut group, result) in groups.into_iter().zip(results) {
        set_throttled(services, stream, &mut group, &result.throttled, tracker);
        match result.outcome {
            None => {}
            Some(Err(error)) if error.retry() == Retry::WithSameToken => {
                group.attempt = Attempt::Repeated;
                unclear.push(group);
            }
            // This attempt wrote nothing, but the result of the previous one is still unknown. Only a retry with the
            // same token can find out.
            Some(Err(error))
                if error.retry() == Retry::Later && group.attempt == Attempt::Repeated =>
            {
                unclear.push(group);
            }
            Some(appended) => set_outcome(services, stream, &group, appended, tracker),
        }
    }
    unclear
}

/// The records of a put in the range of one shard.
#[derive(Default)]
struct Share {
    /// Including those that are not pending.
    count: u16,
    places: Vec<usize>,
    indexes: Vec<u16>,
}

/// Groups the pending records by shard. Those of the `held` shards stay pending.
fn group(
    services: &Services,
    stream: &Stream,
    call: Option<Call>,
    held: &BTreeSet<ShardId>,
    tracker: &mut PutTracker,
) -> Vec<Group> {
    let mut by_shard: BTreeMap<ShardId, Share> = BTreeMap::new();
    let mut pending = tracker.take_pending().into_iter().peekable();
    let mut later = Vec::new();
    for place in 0..tracker.record_count() {
        let is_pending = pending.next_if_eq(&place).is_some();
        let shard = stream.open_shards.shard_of(tracker.record(place).hash_key);
        let Some(shard) = shard.filter(|shard| !held.contains(shard)) else {
            later.extend(is_pending.then_some(place));
            continue;
        };
        let part = by_shard.entry(shard).or_default();
        if is_pending && tracker.take_turn(place, &part.places) {
            part.places.push(place);
            part.indexes.extend(call.map(|_| part.count));
        }
        part.count = part.count.saturating_add(1);
    }
    tracker.put_back(later);
    by_shard.retain(|_, share| !share.places.is_empty());
    let groups = by_shard.into_iter().filter_map(|(id, share)| {
        let shard = Arc::clone(stream.shards.get(&id)?);
        Some(Group {
            shard,
            places: share.places,
            call,
            indexes: share.indexes,
            token: AppendToken::from_bits(services.entropy.random_u128()),
            attempt: Attempt::First,
        })
    });
    groups.collect()
}

/// Sets the outcome of throttled records and removes them from the group.
fn set_throttled(
    services: &Services,
    stream: &Stream,
    group: &mut Group,
    throttled: &[usize],
    tracker: &mut PutTracker,
) {
    if throttled.is_empty() {
        return;
    }
    for &place in throttled {
        let shard = group.shard.id;
        tracker.set_outcome(group.places[place], Outcome::Throttled { shard });
    }
    remove_at(&mut group.places, throttled);
    remove_at(&mut group.indexes, throttled);
    let of_stream = services.metrics.streams.of(&stream.name);
    of_stream.write_throttled.inc_by(throttled.len() as u64);
}

async fn append(
    services: &Services,
    stream: &Stream,
    group: &Group,
    tracker: &PutTracker,
) -> AppendResult {
    let places = group.places.iter();
    let records = places.map(|&place| tracker.record(place).record.clone());
    let append = Append {
        records: records.collect(),
        token: Some(group.token),
        call: group.call.map(|call| CallPart {
            attempt: call.attempt,
            indexes: group.indexes.clone(),
            received: call.received,
        }),
        encryption_key: tracker.encryption_key(),
    };
    let shards = &services.shards;
    shards
        .append(stream, &group.shard, append, group.attempt)
        .await
}

fn set_outcome(
    services: &Services,
    stream: &Stream,
    group: &Group,
    appended: Result<Appended, AppendError>,
    tracker: &mut PutTracker,
) {
    let shard = &group.shard;
    match appended {
        Ok(appended) => {
            count_incoming(services, stream, group, tracker);
            for (ordinal, &place) in (appended.first_ordinal..).zip(&group.places) {
                let number =
                    SequenceNumber::record(shard.created, shard.id, ordinal, appended.arrival);
                let shard = shard.id;
                tracker.set_outcome(place, Outcome::Stored { shard, number });
            }
        }
        Err(error) if matches!(error.retry(), Retry::Later | Retry::AtChildren) => {
            tracker.put_back(group.places.iter().copied());
        }
        Err(failed) => {
            warn!(stream = %stream.name, shard = %shard.id, records = group.places.len(), %failed, "append failed");
            let outcome = match (failed, group.attempt) {
                // If the attempt is repeated, the earlier one may have written the records.
                (AppendError::StorageLow, Attempt::First) => Outcome::StorageLow,
                _ => Outcome::Failed,
            };
            for &place in &group.places {
                tracker.set_outcome(place, outcome.clone());
            }
        }
    }
}

fn count_incoming(services: &Services, stream: &Stream, group: &Group, tracker: &PutTracker) {
    let places = group.places.iter();
    let bytes: usize = places
        .map(|&place| tracker.record(place).record.counted_len())
        .sum();
    let of_stream = services.metrics.streams.of(&stream.name);
    of_stream.incoming_bytes.inc_by(bytes as u64);
    of_stream.incoming_records.inc_by(group.places.len() as u64);
}
