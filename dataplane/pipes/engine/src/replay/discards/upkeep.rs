//! Counts the discarded records that wait for a replay, and removes the ranges that nobody needs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::CallError;
use anabranch_domain::SequenceNumber;
use anabranch_pipe_api::dead_letters::{Handled, time_of};
use anabranch_pipe_api::pipe_state::StoredDiscards;
use anabranch_wire::{ErrorKind, Text};
use serde_json::Value;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::recall::retention;
use crate::run::Run;
use crate::run::remember::RANGES_MAX;
use crate::state::discarded_range::{DiscardedRange, StoredRange};
use crate::state::pipe_state::PipeState;
use crate::state::stored::input_key;
use crate::tasks::Stop;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A count of another worker can be stored one write before its range. So a listing after a change is repeated after this time.
const SETTLING_TIME: Duration = Duration::from_secs(5);
/// How often ranges are checked for expired records.
const EXPIRY_INTERVAL: Duration = Duration::from_mins(1);
/// The pause after a listing is this many times its duration, so that a long list adds little load. It is at most [`PAUSE_MAX`].
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Handled ranges stay while the pipe has no more ranges than this, so that it can repeat a replay whose rows a database has lost.
const HANDLED_KEPT_UP_TO: u64 = RANGES_MAX / 2;

/// The task of a pipe's owner.
pub(crate) async fn keep_up(run: Arc<Run>, state: PipeState) -> Result<(), Stop> {
    let mut checked = None;
    let mut due = None;
    loop {
        run.tasks.unless_stopped(sleep(POLL_INTERVAL)).await?;
        let (discarded, handled_before) = {
            let totals = run.report.totals.lock();
            (totals.sum().discarded, totals.handled_before)
        };
        let has_discards = run.report.totals.lock().discarded_ranges() > 0;
        if has_discards || run.journal.ledger().has_unfinished_records() {
            // The next run counts both again, and does not wait for the end of a pause or of a batch window.
            run.check_purge().await?;
        }
        let has_changed = checked != Some((discarded, handled_before));
        if discarded == 0 || !(has_changed || due.is_some_and(|due| Instant::now() >= due)) {
            continue;
        }

        let started = Instant::now();
        let interval = match run.tasks.unless_stopped(check(&run, &state)).await? {
            Err(Stop::Problem(problem)) => {
                let problem = run.report.without_secrets(&problem);
                warn!(
                    pipe = run.source.pipe,
                    problem, "cannot count the discarded records, retrying"
                );
                Some(SETTLING_TIME)
            }
            Err(other) => return Err(other),
            Ok(_) if has_changed => Some(SETTLING_TIME),
            Ok(ranges) => (ranges > 0).then_some(EXPIRY_INTERVAL),
        };
        checked = Some((discarded, handled_before));
        due = interval.map(|interval| Instant::now() + interval);
        let pause = (started.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX);
        run.tasks.unless_stopped(sleep(pause)).await?;
    }
}

/// Replaces the counts of the owner with what the state has. Returns the number of ranges that are left.
async fn check(run: &Run, state: &PipeState) -> Result<u64, Stop> {
    let pipe = run.pipe();
    let (remembered, expected) = {
        let totals = run.report.totals.lock();
        (totals.of_all(|it| it.remembered), totals.discarded_ranges())
    };
    run.journal.flush().await?;
    let handled = state.handled(&pipe.name).await.map_err(Stop::Problem)?;
    let ranges = StoredRange::all(state, &pipe.name).await?;
    let summary = run.services.summary(&pipe.stream).await?;
    let stream = input_key(pipe, &summary);
    let removed_before = run.services.purge(&pipe.stream).await?.removed_before;
    let horizon = removed_before.max(run.services.server_now() - retention(&summary));

    let needs_room = ranges.len() as u64 > HANDLED_KEPT_UP_TO;
    let mut oldest = BTreeMap::new();
    let mut waiting = Vec::new();
    let mut removed = Vec::new();
    for StoredRange { key, time, range } in &ranges {
        let Ok(range) = range else {
            removed.extend((*time < handled.before).then_some(key));
            continue;
        };
        let is_waiting = range.stream == stream && range.time >= handled.before;
        let is_old = range.last_arrival < horizon;
        let count = match is_waiting {
            false => 0,
            true if range.first_arrival >= horizon => range.count,
            // The sequence numbers of a mirror's source need not have ordinals.
            true if pipe.source.is_some() => range.count * u64::from(!is_old),
            true => range.count_from(oldest_record(run, &range.shard, &mut oldest).await?),
        };
        if count > 0 {
            waiting.push(DiscardedRange {
                count,
                ..range.clone()
            });
        } else if is_old || needs_room {
            removed.push(key);
        }
    }

    let left = (ranges.len() - removed.len()) as u64;
    {
        let mut totals = run.report.totals.lock();
        totals.discards = StoredDiscards {
            remembered,
            ..count(&waiting, &handled.of_discards(), retention(&summary))
        };
        let own = totals.own();
        own.removed_ranges += expected.saturating_sub(left);
        own.added_ranges += left.saturating_sub(expected);
    }
    for key in &removed {
        run.journal.ledger().set((*key).clone(), Value::Null);
    }
    if left != expected || !removed.is_empty() {
        run.journal.confirm_lease().await?;
    }
    Ok(left)
}

/// The oldest record of a shard. A server that was stopped keeps its records longer than their retention, so it is asked. `known` has
/// the earlier answers.
async fn oldest_record(
    run: &Run,
    shard: &Text,
    known: &mut BTreeMap<Text, Option<SequenceNumber>>,
) -> Result<Option<SequenceNumber>, CallError> {
    if let Some(number) = known.get(shard) {
        return Ok(*number);
    }
    let number = match run.services.oldest(&run.pipe().stream, shard).await {
        Err(error) if error.is(ErrorKind::ResourceNotFoundException) => None,
        found => found?,
    };
    known.insert(shard.clone(), number);
    Ok(number)
}

/// Counts the records of `waiting`. A reader of the counts subtracts the IDs in `handled`, also those that have expired.
fn count(waiting: &[DiscardedRange], handled: &Handled, retention: i64) -> StoredDiscards {
    let mut records = BTreeMap::<i64, u64>::new();
    for range in waiting {
        *records.entry(range.time).or_default() += range.count;
    }
    let mut marks = BTreeMap::<i64, u64>::new();
    for id in &handled.ids {
        *marks.entry(time_of(id)).or_default() += 1;
    }

    let has_unmarked = |range: &&DiscardedRange| records.get(&range.time) > marks.get(&range.time);
    let unmarked = waiting.iter().filter(has_unmarked);
    let mut discards = StoredDiscards {
        first_expiry: unmarked
            .clone()
            .map(|it| it.first_arrival + retention)
            .min(),
        last_expiry: unmarked.map(|it| it.last_arrival + retention).max(),
        ..StoredDiscards::default()
    };
    for (time, marked) in marks {
        let counted = records.entry(time).or_default();
        *counted = marked.max(*counted);
    }
    for (time, counted) in records {
        discards.counts.add(time, counted);
    }
    discards
}
