//! Appends the records of one put to the shards of this process, in one pass: first the limits, then the logs, then the
//! counters.
//!
//! All appends reach their shards at once, so they share a write, a message to each peer, and one wake-up of the caller.

use std::collections::HashSet;
use std::sync::Arc;

use anabranch_domain::{Record, Timestamp};
use anabranch_shard_api::{Append, AppendError, AppendResult, Appended, Attempt, Retry};
use tokio::time::Instant;

use super::{ServedShards, is_closed, may_lead};
use crate::ShardHandle;
use crate::append::reply::Replies;
use crate::load::sketches::SampledSketch;
use crate::local::slots::Slot;

pub(crate) struct SlotAppend {
    pub slot: Arc<Slot>,
    pub append: Append,
    pub attempt: Attempt,
}

/// What happens to an append if only some of its records are throttled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfThrottled {
    AppendOthers,
    /// For a caller that may lose the response: its token must stand for the same records in each attempt.
    AppendNothing,
}

/// An append that has gone to its shard.
struct Started {
    /// Among the appends of the put.
    index: usize,
    slot: Arc<Slot>,
    handle: Arc<ShardHandle>,
    attempt: Attempt,
    records: u64,
    bytes: u64,
}

impl ServedShards {
    /// Appends the records that are within the write limits. Returns one result for each append. Those that are not complete at
    /// the `deadline` continue, and have an unknown outcome.
    pub(crate) async fn append_all(
        &self,
        appends: Vec<SlotAppend>,
        if_throttled: IfThrottled,
        deadline: Option<Instant>,
    ) -> Vec<AppendResult> {
        let now = self.clock.now();
        let mut results: Vec<AppendResult> = Vec::with_capacity(appends.len());
        let mut started = Vec::with_capacity(appends.len());
        let replies = Replies::new(appends.len());
        for (index, mut part) in appends.into_iter().enumerate() {
            let handle = part.slot.handle(&self.registry);
            let throttled = match part.attempt {
                Attempt::First => self.throttle(&part.slot, &handle, &mut part.append, now),
                Attempt::Repeated => Vec::new(),
            };
            let is_withheld = if_throttled == IfThrottled::AppendNothing && !throttled.is_empty();
            if !part.append.records.is_empty() && !is_withheld {
                let records = part.append.records.len() as u64;
                let bytes: usize = part.append.records.iter().map(Record::counted_len).sum();
                handle.start_append(part.append, replies.reply(index));
                started.push(Started {
                    index,
                    slot: part.slot,
                    handle,
                    attempt: part.attempt,
                    records,
                    bytes: bytes as u64,
                });
            }
            results.push(AppendResult {
                throttled,
                outcome: None,
            });
        }

        let mut outcomes = replies.results(deadline).await;
        for append in started {
            let outcome = outcomes[append.index].take();
            if let Some(outcome) = &outcome {
                self.count(&append, outcome);
            }
            results[append.index].outcome = Some(outcome.unwrap_or_else(|| {
                let text = "the append did not complete within the caller's time limit";
                Err(AppendError::OutcomeUnknown(text.to_owned()))
            }));
        }
        results
    }

    fn count(&self, append: &Started, outcome: &Result<Appended, AppendError>) {
        let slot = &append.slot;
        match outcome {
            Ok(_) => {
                let counters = slot.counters(&self.metrics);
                counters.incoming_bytes.inc_by(append.bytes);
                counters.incoming_records.inc_by(append.records);
            }
            // The gateway sends these records again, and they must count only once.
            Err(error) if append.attempt == Attempt::First && error.retry() == Retry::Later => {
                let now = self.clock.now();
                let may_lead = may_lead(&append.handle);
                let mut state = slot.state.lock();
                let limiters = state.limiters(&self.throttles, slot.shard.uid, now);
                limiters.write.give_back(append.records, append.bytes);
                let limits = limiters.limits;
                if may_lead {
                    state.meter(&limits).postpone(append.records, now);
                }
            }
            Err(_) => {}
        }
    }

    /// Removes the records that exceed the shard's write limit, and the later ones with their partition keys. Returns
    /// their indexes.
    fn throttle(
        &self,
        slot: &Slot,
        handle: &ShardHandle,
        append: &mut Append,
        now: Timestamp,
    ) -> Vec<usize> {
        // Puts for the children of a closed shard come here again and again until the reshard is complete.
        if is_closed(handle) {
            return Vec::new();
        }
        // This check precedes the limits and the load meter, because an overloaded pod is no reason to split a shard.
        if !handle.has_room_for(append) && !is_second_call_of_id(handle, append, 0, now) {
            let all: Vec<_> = (0..append.records.len()).collect();
            append.remove(&all);
            return all;
        }
        let records = &append.records;
        let may_lead = may_lead(handle);
        let mut state = slot.state.lock();
        let new_sketch = || SampledSketch::new(slot.shard.range, self.throttles.limits(), now);
        let sketch = state.sketch.get_or_insert_with(|| Box::new(new_sketch()));
        sketch.offer(records, now);
        let limiters = state.limiters(&self.throttles, slot.shard.uid, now);
        let mut refused_bytes = 0;
        let mut throttled = Vec::new();
        let mut throttled_keys = HashSet::new();
        for (index, record) in records.iter().enumerate() {
            let bytes = record.counted_len() as u64;
            let key = record.partition_key.as_ref();
            let is_admitted = !key.is_some_and(|key| throttled_keys.contains(key))
                && limiters.write.take(now, bytes).is_ok();
            if !is_admitted {
                throttled_keys.extend(key.cloned());
                refused_bytes += bytes;
                throttled.push(index);
            }
        }
        let limits = limiters.limits;
        // Do not throttle a second call with a known ID: its retry would be mistaken for the first call. Storing it reveals the
        // reuse.
        if let Some(&first) = throttled.first()
            && is_second_call_of_id(handle, append, first, now)
        {
            throttled.clear();
        }
        // A follower redirects the records, and the leader counts them.
        if may_lead {
            let meter = state.meter(&limits);
            for (index, record) in records.iter().enumerate() {
                meter.offer(record, throttled.binary_search(&index).is_err(), now);
            }
        }
        drop(state);
        if !throttled.is_empty() {
            append.remove(&throttled);
            let counters = slot.counters(&self.metrics);
            counters.refused_bytes.inc_by(refused_bytes);
            counters.refused_records.inc_by(throttled.len() as u64);
        }
        throttled
    }
}

/// Whether `append` is a first attempt, and exactly one other call with its ID has stored its `record`.
fn is_second_call_of_id(
    handle: &ShardHandle,
    append: &Append,
    record: usize,
    now: Timestamp,
) -> bool {
    let Some(part) = append.call.as_ref().filter(|it| it.attempt.number == 1) else {
        return false;
    };
    let journal = handle.journal();
    let found = journal.with_shard(|shard| shard.recent.calls.find(part.attempt.call, now));
    let runs = found.into_iter().flatten().map(|stored| stored.run);
    let copies = runs.filter(|run| {
        let offset = part.indexes[record].checked_sub(run.first_index);
        offset.is_some_and(|offset| offset < run.count)
    });
    copies.count() == 1
}
