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
pub(crate) mod misrouted;
mod put_tracker;
mod running_put;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::Stream;
use anabranch_domain::shard_state::AppendToken;
use anabranch_domain::{Backoff, SequenceNumber, ShardId, Timestamp};
pub(crate) use anabranch_shard_api::KeyedRecord;
use anabranch_shard_api::{
    AppendError, Appended, Attempt, CallAttempt, Put, PutPart, ReceivedAttempt, Retry,
};
use anabranch_store::entry::RecordKey;
pub(crate) use invocation::Sender;
pub use invocation::{Invocation, InvocationIds};
pub(crate) use put_tracker::{Outcome, PutTracker};
use tokio::time::{Instant, timeout_at};

use self::misrouted::Producer;
use self::running_put::RunningPut;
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
    producer: Producer,
    stream: &Arc<Stream>,
    encryption_key: Option<Arc<RecordKey>>,
    mut records: Vec<KeyedRecord>,
) -> Result<Vec<Outcome>, DeletedDuringPut> {
    let began = Instant::now();
    let deadline = began + services.put_time_limit;
    let call = sender
        .and_then(|sender| {
            services
                .invocation_ids
                .identify(sender, stream, &mut records)
        })
        .map(|attempt| Call {
            attempt,
            began,
            received: services.now(),
        });
    let size_limit = services.status.size_limit(stream);
    let is_full = match size_limit {
        Some(limit) => Box::pin(services.size_limits.is_full(stream, limit)).await,
        None => false,
    };
    let predecessors = key_order::predecessors(stream, &records);
    let mut put = RunningPut {
        services,
        stream: Arc::clone(stream),
        tracker: PutTracker::new(records, producer, predecessors, encryption_key),
        began,
    };
    put.tracker.is_stream_full = is_full;
    let mut unclear = Vec::new();
    let mut backoff = Backoff::new(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
    loop {
        // Subscribe before the attempt, so that a catalog change during the attempt ends the pause.
        let mut changes = services.catalog.subscribe();
        let tracker = &mut put.tracker;
        let decided = tracker.decided();
        unclear = attempt(services, &put.stream, call, tracker, unclear).await;
        let is_done = tracker.is_done() && unclear.is_empty();
        if is_done || Instant::now() >= deadline {
            if size_limit.is_some() {
                let bytes = tracker.stored_bytes();
                services.size_limits.note_stored(stream, bytes);
            }
            return Ok(put.finish());
        }
        if tracker.has_waiting() && tracker.decided() > decided {
            // The predecessors of waiting records may have their outcomes now.
            continue;
        }
        let again_at = (Instant::now() + backoff.next_delay()).min(deadline);
        // After a catalog change or the pause, the next attempt uses the newest catalog.
        let _ = timeout_at(again_at, changes.changed()).await;
        let snapshot = services.snapshot();
        let Some(current) = snapshot.still_serving(stream) else {
            put.discard();
            return Err(DeletedDuringPut);
        };
        put.stream = Arc::clone(current);
    }
}

/// Sends the pending records, and again the `parts` whose last result is unknown. Returns the parts whose result is still
/// unknown.
async fn attempt(
    services: &Services,
    stream: &Stream,
    call: Option<Call>,
    tracker: &mut PutTracker,
    mut parts: Vec<PutPart>,
) -> Vec<PutPart> {
    // A first attempt is always stored, whatever its ID. Boxed, so that its future stays small.
    let held = match call.filter(|call| call.attempt.number > 1) {
        Some(call) => Box::pin(earlier_attempts::look_up(services, stream, call, tracker)).await,
        None => BTreeSet::new(),
    };
    // A shard compares only its own tokens, so the new parts of an attempt can share one.
    let token = AppendToken::from_bits(services.entropy.random_u128());
    tracker.mark_misrouted(stream);
    divide(stream, call, token, &held, tracker, &mut parts);
    // This follows the look-up, so that a retry still gets the numbers of the records that an earlier attempt has stored.
    if tracker.is_stream_full {
        for place in parts.drain(..).flat_map(|part| part.places) {
            tracker.set_outcome(place, Outcome::StreamFull);
        }
    }
    let put = Put {
        stream,
        records: tracker.records(),
        call: call.map(|call| ReceivedAttempt {
            attempt: call.attempt,
            received: call.received,
        }),
        encryption_key: tracker.encryption_key(),
    };
    let results = services.shards.append_many(put, &parts).await;
    let mut unclear = Vec::new();
    let mut counts = Counts::default();
    for (mut part, result) in parts.into_iter().zip(results) {
        set_throttled(&mut part, &result.throttled, tracker, &mut counts);
        if matches!(result.outcome, Some(Err(AppendError::Closed { .. }))) {
            services.catalog.note_closed(stream, part.shard.id);
        }
        if let Some(Err(error)) = &result.outcome {
            tracker.note_error(part.shard.id, error);
        }
        match result.outcome {
            None => {}
            Some(Err(error)) if error.retry() == Retry::WithSameToken => {
                part.attempt = Attempt::Repeated;
                unclear.push(part);
            }
            // This attempt wrote nothing, but the result of the previous one is still unknown. Only a retry with the
            // same token can find out.
            Some(Err(error))
                if error.retry() == Retry::Later && part.attempt == Attempt::Repeated =>
            {
                unclear.push(part);
            }
            Some(appended) => set_outcome(&part, appended, tracker, &mut counts),
        }
    }
    counts.add_to_metrics(services, stream);
    unclear
}

/// Adds one part for each shard with pending records. Those of the `held` shards stay pending.
fn divide(
    stream: &Stream,
    call: Option<Call>,
    token: AppendToken,
    held: &BTreeSet<ShardId>,
    tracker: &mut PutTracker,
    parts: &mut Vec<PutPart>,
) {
    let pending = tracker.take_pending();
    let is_pending = |place: &usize, count: usize| {
        pending.len() == count || pending.binary_search(place).is_ok()
    };
    // Also those that are not pending, because the indexes count them.
    let records = tracker.records().iter().enumerate();
    let mut by_shard: Vec<_> = records
        .map(|(place, record)| (stream.open_shards.shard_of(record.hash_key), place))
        .collect();
    by_shard.sort_unstable();
    let mut later = Vec::new();
    for of_shard in by_shard.chunk_by(|(one, _), (next, _)| one == next) {
        let pending = of_shard
            .iter()
            .map(|(_, place)| *place)
            .enumerate()
            .filter(|(_, place)| is_pending(place, by_shard.len()));
        let (shard_id, _) = of_shard[0];
        let id = shard_id.filter(|id| !held.contains(id));
        let Some(shard) = id.and_then(|id| stream.shards.get(&id)) else {
            later.extend(pending.map(|(_, place)| place));
            continue;
        };
        let mut places = Vec::with_capacity(of_shard.len());
        let mut indexes = Vec::with_capacity(call.map_or(0, |_| of_shard.len()));
        for (index, place) in pending {
            if tracker.take_if_in_order(place, &places) {
                places.push(place);
                indexes.extend(call.map(|_| u16::try_from(index).expect("at most `INDEX_MAX`")));
            }
        }
        if !places.is_empty() {
            parts.push(PutPart {
                shard: Arc::clone(shard),
                places,
                indexes,
                token,
                attempt: Attempt::First,
            });
        }
    }
    tracker.put_back(later);
}

/// What one attempt adds to the metrics of its stream.
#[derive(Default)]
struct Counts {
    incoming_bytes: usize,
    incoming_records: usize,
    throttled_records: usize,
}

impl Counts {
    fn add_to_metrics(&self, services: &Services, stream: &Stream) {
        if self.incoming_records + self.throttled_records == 0 {
            return;
        }
        let of_stream = services.metrics.streams.of(&stream.name);
        of_stream.incoming_bytes.inc_by(self.incoming_bytes as u64);
        of_stream
            .incoming_records
            .inc_by(self.incoming_records as u64);
        of_stream
            .write_throttled
            .inc_by(self.throttled_records as u64);
    }
}

/// Sets the outcome of throttled records and removes them from the part.
fn set_throttled(
    part: &mut PutPart,
    throttled: &[usize],
    tracker: &mut PutTracker,
    counts: &mut Counts,
) {
    if throttled.is_empty() {
        return;
    }
    for &index in throttled {
        let shard = part.shard.id;
        tracker.set_outcome(part.places[index], Outcome::Throttled { shard });
    }
    part.remove(throttled);
    counts.throttled_records += throttled.len();
}

fn set_outcome(
    part: &PutPart,
    appended: Result<Appended, AppendError>,
    tracker: &mut PutTracker,
    counts: &mut Counts,
) {
    let shard = &part.shard;
    match appended {
        Ok(appended) => {
            counts.incoming_records += part.places.len();
            for (ordinal, &place) in (appended.first_ordinal..).zip(&part.places) {
                counts.incoming_bytes += tracker.record(place).record.counted_len();
                let number =
                    SequenceNumber::record(shard.created, shard.id, ordinal, appended.arrival);
                let stored = Outcome::Stored {
                    shard: shard.id,
                    number,
                    is_marked: tracker.is_marked(place),
                    leadership: appended.leadership,
                };
                tracker.set_outcome(place, stored);
            }
        }
        Err(error) if matches!(error.retry(), Retry::Later | Retry::AtChildren) => {
            tracker.put_back(part.places.iter().copied());
        }
        Err(failed) => {
            let outcome = match (failed, part.attempt) {
                // If the attempt is repeated, the earlier one may have written the records.
                (AppendError::StorageLow, Attempt::First) => Outcome::StorageLow,
                _ => Outcome::Failed,
            };
            for &place in &part.places {
                tracker.set_outcome(place, outcome.clone());
            }
        }
    }
}
