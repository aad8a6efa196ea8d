//! The command `anabranch pipe replay`: sends dead letters again, into their streams or to their own pipe alone.
//!
//! For a replay to a pipe, the command only stores an order. The worker of the pipe carries it out, in `replays`.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anabranch_client::{Kinesis, Position, is_open, list_shards, rfc3339};
use anabranch_pipe_api::dead_letters::IDS_MAX;
use anabranch_pipe_api::pipe_state::REPLAYS;
use anabranch_pipes_records::{Batch, DeliveryError, Source, Target as _, UserRecord};
use anabranch_pipes_targets::StreamTarget;
use anabranch_wire::Timestamp;
use anabranch_wire::versioned_json::decode;
use futures_util::TryStreamExt as _;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::dead_letters::{Arrived, DeadLetter, OtherRecords, read_stream};
use crate::state::pipe_state::{PipeState, StateStore};
use crate::state::stored::{ReplayOrder, ReplayResult};

/// `PutRecords` takes no more records, and little more than these bytes.
const RECORDS_MAX: usize = 500;
const BYTES_MAX: usize = 4 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a stream may take no record.
const PUT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the command waits for the result of a pipe.
const RESULT_TIMEOUT: Duration = Duration::from_hours(1);
/// The memory of the dead letters that one read of their stream keeps.
const WINDOW_BYTES_MAX: usize = 256 << 20;
/// How long after its arrival time a dead letter can become readable, and still be confirmed: the timeout of the client.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The commit timeout of a stream with one shard, in which only a record of the same millisecond can be missing.
const COMMIT_TIMEOUT_IN_SHARD: Duration = Duration::from_secs(1);
/// A dead letter that is older by the clock of the server needs no wait, in milliseconds.
const RECENT: i64 = 120_000;

/// What was done with the failure records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// Records that are in their stream again.
    pub records: usize,
    /// Failure records without the records themselves.
    pub incomplete: usize,
    /// Where the next replay starts, by the clock of the server. `None` if there were no failure records.
    pub until: Option<Timestamp>,
    /// The IDs of the replayed dead letters, by pipe. Of too many to mark, one more than [`IDS_MAX`] is kept.
    pub ids: BTreeMap<String, Vec<String>>,
}

/// The end of a replay to a pipe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinishedReplay {
    pub result: ReplayResult,
    /// The dead letters before this time were replayed, in milliseconds since 1970.
    pub until: i64,
}

/// Reads the failure records of the stream `failures` from `from` on, and puts their records back in the order in which their
/// streams had them. The error says what to do.
pub async fn replay(
    kinesis: &Arc<Kinesis>,
    failures: &str,
    from: &Position,
) -> Result<Replayed, String> {
    let from = from.clone().resolve(SystemTime::now());
    let start = match from {
        Position::Time(time) => time.as_millis(),
        _ => i64::MIN,
    };
    let read = |until: i64| {
        let letters = read_stream(
            Arc::clone(kinesis),
            failures.to_owned(),
            from.clone(),
            OtherRecords::Fail,
        );
        letters.try_filter(move |arrived| ready((start..until).contains(&arrived.time)))
    };
    let Some(until) = read(i64::MAX)
        .try_fold(None, |newest, arrived| {
            ready(Ok(newest.max(Some(arrived.time))))
        })
        .await?
        .map(|newest| newest + 1)
    else {
        return Ok(Replayed::default());
    };
    wait_for_commits(kinesis, failures, until).await?;

    let mut replayed = Replayed {
        until: Some(Timestamp(until)),
        ..Replayed::default()
    };
    // The dead letters may not fit into memory, so they are read once for each window. A window keeps the lowest ones from `first`
    // on. A shard has a higher ID than its ancestors, so parents come first.
    let mut first = None;
    loop {
        let mut window = BTreeMap::new();
        let mut bytes = 0;
        let mut end = None;
        let mut letters = read(until);
        replayed.incomplete = 0;
        while let Some(Arrived { letter, number, .. }) = letters.try_next().await? {
            let key = letter
                .records
                .first()
                .map(|record| (record.shard.clone(), record.checkpoint(), number));
            replayed.incomplete += usize::from(key.is_none());
            if key.is_none() || key < first || (end.is_some() && key >= end) {
                continue;
            }
            bytes += memory(&letter);
            window.insert(key, letter);
            while bytes > WINDOW_BYTES_MAX
                && window.len() > 1
                && let Some((key, letter)) = window.pop_last()
            {
                bytes -= memory(&letter);
                end = key;
            }
        }

        for letter in window.values() {
            put(kinesis, letter).await?;
            replayed.records += letter.records.len();
            let ids = replayed.ids.entry(letter.pipe.clone()).or_default();
            ids.extend((ids.len() <= IDS_MAX).then(|| letter.id.clone()));
        }
        if end.is_none() {
            return Ok(replayed);
        }
        first = end;
    }
}

/// Waits until the dead letters that have arrived before `until` are readable. The next replay does not read them.
async fn wait_for_commits(kinesis: &Kinesis, failures: &str, until: i64) -> Result<(), String> {
    if StateStore::now(kinesis) - until < RECENT {
        let shards = list_shards(kinesis, failures)
            .await
            .map_err(|error| error.to_string())?;
        let has_several = shards.iter().filter(|shard| is_open(shard)).count() > 1;
        sleep(if has_several {
            COMMIT_TIMEOUT
        } else {
            COMMIT_TIMEOUT_IN_SHARD
        })
        .await;
    }
    Ok(())
}

fn memory(letter: &DeadLetter) -> usize {
    letter
        .records
        .iter()
        .map(|record| 2 * size_of::<UserRecord>() + record.data.len())
        .sum()
}

/// Puts the records of a dead letter into the stream that they came from.
async fn put(kinesis: &Arc<Kinesis>, letter: &DeadLetter) -> Result<(), String> {
    let stream = letter.stream_arn.rsplit('/').next().unwrap_or_default();
    let target = StreamTarget::here(Arc::clone(kinesis), stream);
    let source = Source {
        pipe: String::new(),
        stream_arn: letter.stream_arn.clone(),
        region: String::new(),
        origin_id: None,
    };

    let mut rest = &letter.records[..];
    let mut progressed = Instant::now();
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take(RECORDS_MAX).take_while(|record| {
            bytes += record.data.len();
            bytes <= BYTES_MAX
        });
        let count = fitting.count().max(1);
        let done = match target.send(&Batch::of(&source, &rest[..count])).await {
            Ok(()) => count,
            Err(DeliveryError::TargetAfter {
                confirmed: done @ 1..,
                ..
            }) => done.min(count),
            Err(DeliveryError::Target(_) | DeliveryError::TargetAfter { .. })
                if progressed.elapsed() < PUT_TIMEOUT =>
            {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            Err(error) => return Err(format!("records not put into {stream}: {error}")),
        };
        rest = &rest[done..];
        progressed = Instant::now();
    }
    Ok(())
}

/// Lets the worker of a pipe deliver its dead letters since `from`, in milliseconds since 1970, and waits for the result. The error
/// says what to do.
pub async fn replay_to_pipe(
    state: &PipeState,
    pipe: &str,
    from: i64,
    overwrites: bool,
) -> Result<FinishedReplay, String> {
    let shared = state.shared().await.map_err(|error| error.to_string())?;
    let now = state.store.now();
    if shared.recent_owner(pipe, now).is_none() || shared.paused.contains(pipe) {
        return Err(format!("no worker runs {pipe}: start or resume it first"));
    }

    let new = ReplayOrder {
        from,
        // Records that the last replay has rejected can have its end as their time.
        until: shared
            .replay_ends
            .get(pipe)
            .map_or(now, |end| now.max(end.saturating_add(1))),
        // JSON numbers of up to 53 bits are exact everywhere.
        id: fastrand::u64(..1 << 53),
        attempt: 0,
        overwrites,
        letters: None,
        result: None,
    };
    let key = format!("{REPLAYS}{pipe}");
    let history = state
        .replay_history(pipe)
        .await
        .map_err(|error| error.to_string())?;
    let lease = shared.leases.get(pipe);
    if let Some(error) = lease.and_then(|lease| history.unreadable(lease.generation)) {
        return Err(format!("this may repeat an earlier replay, whose {error}"));
    }
    let unfinished = history
        .replays
        .into_iter()
        .map(|replay| replay.order)
        .rfind(|order| continues(order, &new));
    let id = place(state, &key, &new, unfinished).await?;

    let deadline = Instant::now() + RESULT_TIMEOUT;
    while Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        let order = read_order(state, &key)
            .await?
            .ok_or_else(|| format!("{pipe} was deleted"))?;
        if order.id != id {
            return Err("the replay has ended, and a later one has replaced its result".to_owned());
        }
        if let Some(result) = order.result {
            return Ok(FinishedReplay {
                result,
                until: order.until,
            });
        }
    }
    Err(format!(
        "{pipe} has not finished the replay, and continues: see `anabranch status`"
    ))
}

/// Stores an order for what `new` asks, unless one is open. Returns its ID. `earlier` is a replay before the last one that it
/// [`continues`].
async fn place(
    state: &PipeState,
    key: &str,
    new: &ReplayOrder,
    earlier: Option<ReplayOrder>,
) -> Result<u64, String> {
    let mut sent = None;
    state
        .update(key, |stored| {
            let order = parse_order(key, stored).and_then(|stored| match stored {
                // The client repeats a write whose response is lost, and the second one then fails.
                Some(stored) if sent == Some((stored.id, stored.attempt)) => Ok(stored),
                stored => next_order(stored, new, earlier.clone()),
            });
            let changed = order.as_ref().ok().map(|order| json!(order));
            sent = order.as_ref().ok().map(|order| (order.id, order.attempt));
            (
                changed.filter(|order| order != stored),
                order.map(|order| order.id),
            )
        })
        .await
        .map_err(|error| error.to_string())?
}

/// A second replay of the same dead letters would deliver them twice, so an unfinished one goes on.
fn next_order(
    stored: Option<ReplayOrder>,
    new: &ReplayOrder,
    earlier: Option<ReplayOrder>,
) -> Result<ReplayOrder, String> {
    if let Some(open) = stored.as_ref().filter(|order| order.result.is_none()) {
        if open.letters.is_some() {
            return Err("another replay of the pipe is running: wait for its end".to_owned());
        }
        if open.from == new.from {
            return Ok(open.clone());
        }
        let from = start_of_replay(open.from);
        return Err(format!(
            "a replay with --from {from} is running: repeat that to wait for its end"
        ));
    }
    let unfinished = stored.filter(|order| continues(order, new)).or(earlier);
    Ok(unfinished.map_or_else(
        || new.clone(),
        |unfinished| ReplayOrder {
            attempt: unfinished.attempt.saturating_add(1),
            overwrites: new.overwrites,
            result: None,
            ..unfinished
        },
    ))
}

/// Whether `new` asks for the rest of a replay that has `ended` with an error, or whose rows the target has lost. After an error, the
/// gateway continues a replay of chosen dead letters.
fn continues(ended: &ReplayOrder, new: &ReplayOrder) -> bool {
    ended.from == new.from
        && ended.result.as_ref().is_some_and(|result| {
            result.can_continue && (ended.letters.is_none() || result.error.is_none())
        })
}

/// `--from` for this time, in milliseconds since 1970.
pub fn start_of_replay(from: i64) -> String {
    match from {
        0 => "trim-horizon".to_owned(),
        from => rfc3339(Timestamp(from)),
    }
}

async fn read_order(state: &PipeState, key: &str) -> Result<Option<ReplayOrder>, String> {
    let stored = state.entry(key).await.map_err(|error| error.to_string())?;
    parse_order(key, &stored.unwrap_or_default())
}

fn parse_order(key: &str, stored: &Value) -> Result<Option<ReplayOrder>, String> {
    let order = (!stored.is_null()).then(|| decode(key, stored));
    order.transpose().map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use anabranch_client::CallError;
    use anabranch_pipe_api::pipe_state::PipeEntries;
    use async_trait::async_trait;

    use super::*;

    /// Has one entry. Another command stores `rival` just before the first write.
    #[derive(Debug)]
    struct Raced {
        stored: Mutex<Value>,
        rival: Mutex<Option<Value>>,
    }

    #[async_trait]
    impl StateStore for Raced {
        async fn list(&self, _: Vec<String>) -> Result<PipeEntries, CallError> {
            let stored = Some(self.stored.lock().expect("not poisoned").clone());
            let stored = stored.filter(|it| !it.is_null());
            Ok(stored.map(|it| ("k".to_owned(), it)).into_iter().collect())
        }

        async fn write(&self, old: PipeEntries, new: PipeEntries) -> Result<bool, CallError> {
            let mut stored = self.stored.lock().expect("not poisoned");
            if let Some(rival) = self.rival.lock().expect("not poisoned").take() {
                *stored = rival;
            }
            let is_written = old["k"] == *stored;
            if is_written {
                stored.clone_from(&new["k"]);
            }
            Ok(is_written)
        }
    }

    fn order(id: u64, from: i64, can_continue: Option<bool>) -> ReplayOrder {
        ReplayOrder {
            from,
            until: 9,
            id,
            attempt: 0,
            overwrites: false,
            letters: None,
            result: can_continue.map(|can_continue| ReplayResult {
                can_continue,
                ..ReplayResult::default()
            }),
        }
    }

    #[tokio::test]
    async fn a_command_waits_only_for_an_order_with_its_start() {
        let running =
            "a replay with --from trim-horizon is running: repeat that to wait for its end";
        for (rival, expected) in [
            (order(2, 5, None), Ok(2)),
            (order(2, 0, None), Err(running.to_owned())),
            (order(2, 5, Some(true)), Ok(2)),
            (order(2, 0, Some(true)), Ok(1)),
            (order(2, 5, Some(false)), Ok(1)),
            // Its own order, whose response was lost, and which the worker has finished.
            (order(1, 5, Some(true)), Ok(1)),
        ] {
            let store = Arc::new(Raced {
                stored: Value::Null.into(),
                rival: Some(json!(rival)).into(),
            });
            let state = PipeState { store };
            assert_eq!(place(&state, "k", &order(1, 5, None), None).await, expected);
            let stored = read_order(&state, "k").await.expect("readable");
            let stored = stored.expect("stored");
            assert_eq!(stored.id, expected.unwrap_or(2));
            assert_eq!(stored.result.is_some(), rival.id == 1);
        }
    }
}
