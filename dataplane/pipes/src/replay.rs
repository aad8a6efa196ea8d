//! Sends dead letters again: into their streams, or to their own pipe alone.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anabranch_client::{Kinesis, Position, rfc3339, timestamp};
use anabranch_wire::Timestamp;
use anabranch_wire::versioned_json::decode;
use futures_util::TryStreamExt as _;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::batch::{Batch, Source};
use crate::dead_letters::{DeadLetter, read_stream};
use crate::state::{PipeState, REPLAYS};
use crate::stored::{ReplayOrder, ReplayResult};
use crate::targets::{DeliveryError, StreamTarget, Target as _};

/// `PutRecords` takes no more records, and little more than these bytes.
const RECORDS_MAX: usize = 500;
const BYTES_MAX: usize = 4 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a stream may take no record.
const PUT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the command waits for the result of a pipe.
const RESULT_TIMEOUT: Duration = Duration::from_hours(1);
const CONFLICTS_MAX: usize = 5;

/// What was done with the failure records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// Records that are in their stream again.
    pub records: usize,
    /// Failure records without the records themselves.
    pub incomplete: usize,
}

/// Reads the failure records of the stream `failures` from `from` on, and puts their records back. The error says what to do.
pub async fn replay(
    kinesis: &Arc<Kinesis>,
    failures: &str,
    from: Position,
) -> Result<Replayed, String> {
    let mut letters = read_stream(Arc::clone(kinesis), failures.to_owned(), from);
    let mut replayed = Replayed::default();
    while let Some(letter) = letters.try_next().await? {
        put(kinesis, &letter).await?;
        replayed.records += letter.records.len();
        replayed.incomplete += usize::from(letter.records.is_empty());
    }
    Ok(replayed)
}

async fn put(kinesis: &Arc<Kinesis>, letter: &DeadLetter) -> Result<(), String> {
    let stream = letter.stream_arn.rsplit('/').next().unwrap_or_default();
    let target = StreamTarget::here(Arc::clone(kinesis), stream);
    let source = Source {
        pipe: String::new(),
        stream_arn: letter.stream_arn.clone(),
        region: String::new(),
    };
    let (mut rest, mut progressed) = (&letter.records[..], Instant::now());
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take(RECORDS_MAX).take_while(|record| {
            bytes += record.data.len();
            bytes <= BYTES_MAX
        });
        let count = fitting.count().max(1);
        let done = match target.send(&Batch::of(&source, &rest[..count])).await {
            Ok(()) => count,
            Err(DeliveryError::TargetAfter(done @ 1.., _)) => done.min(count),
            Err(DeliveryError::Target(_) | DeliveryError::TargetAfter(..))
                if progressed.elapsed() < PUT_TIMEOUT =>
            {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            Err(error) => return Err(format!("records not put into {stream}: {error}")),
        };
        (rest, progressed) = (&rest[done..], Instant::now());
    }
    Ok(())
}

/// Lets the worker of a pipe deliver its dead letters since `from`, and waits for that. Returns the result, and the time up to
/// which they were replayed. Times are in milliseconds since 1970. The error says what to do.
pub async fn replay_to_pipe(
    state: &PipeState,
    pipe: &str,
    from: i64,
    overwrites: bool,
) -> Result<(ReplayResult, i64), String> {
    let until = timestamp(SystemTime::now()).as_millis();
    let shared = state.shared().await.map_err(|error| error.to_string())?;
    if shared.recent_owner(pipe, until).is_none() || shared.paused.contains(pipe) {
        return Err(format!("no worker runs {pipe}: start or resume it first"));
    }
    let new = ReplayOrder {
        from,
        until,
        // JSON numbers of up to 53 bits are exact everywhere.
        id: fastrand::u64(..1 << 53),
        attempt: 0,
        overwrites,
        result: None,
    };
    let key = format!("{REPLAYS}{pipe}");
    let id = place(state, &key, &new).await?;
    let deadline = Instant::now() + RESULT_TIMEOUT;
    while Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        let (_, order) = read_order(state, &key).await?;
        let order = order.ok_or_else(|| format!("{pipe} was deleted"))?;
        if order.id != id {
            return Err("the replay has ended, and a later one has replaced its result".to_owned());
        }
        if let Some(result) = order.result {
            return Ok((result, order.until));
        }
    }
    Err(format!(
        "{pipe} has not finished the replay, and continues: see `anabranch status`"
    ))
}

/// Stores an order for what `new` asks, unless one is open. Returns its ID.
async fn place(state: &PipeState, key: &str, new: &ReplayOrder) -> Result<u64, String> {
    let mut sent = None;
    for _ in 0..CONFLICTS_MAX {
        let (before, stored) = read_order(state, key).await?;
        // The client repeats a write whose response is lost, and the second one then fails.
        if let Some(stored) = stored
            .as_ref()
            .filter(|it| sent == Some((it.id, it.attempt)))
        {
            return Ok(stored.id);
        }
        let order = next_order(stored, new)?;
        let replacing = state.replace(key.to_owned(), before, json!(order));
        if replacing.await.map_err(|error| error.to_string())? {
            return Ok(order.id);
        }
        sent = Some((order.id, order.attempt));
    }
    Err("the replay has not started, because other commands order one: try again".to_owned())
}

/// A second replay of the same dead letters would deliver them twice, so an unfinished one goes on.
fn next_order(stored: Option<ReplayOrder>, new: &ReplayOrder) -> Result<ReplayOrder, String> {
    let Some(stored) = stored else {
        return Ok(new.clone());
    };
    match &stored.result {
        None if stored.from == new.from => Ok(stored),
        None => Err(format!(
            "a replay with --from {} is running: repeat that to wait for its end",
            start_of_replay(stored.from)
        )),
        Some(result) if result.can_continue && stored.from == new.from => Ok(ReplayOrder {
            attempt: stored.attempt.saturating_add(1),
            overwrites: new.overwrites,
            result: None,
            ..stored
        }),
        Some(_) => Ok(new.clone()),
    }
}

/// `--from` for this time, in milliseconds since 1970.
pub fn start_of_replay(from: i64) -> String {
    match from {
        0 => "trim-horizon".to_owned(),
        from => rfc3339(Timestamp(from)),
    }
}

/// The entry as it is stored, and its order.
async fn read_order(state: &PipeState, key: &str) -> Result<(Value, Option<ReplayOrder>), String> {
    let stored = state.entry(key).await.map_err(|error| error.to_string())?;
    let order = stored.as_ref().map(|it| decode(key, it)).transpose();
    Ok((json!(stored), order.map_err(|error| error.to_string())?))
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use anabranch_client::CallError;
    use anabranch_wire::pipe_state::PipeEntries;
    use async_trait::async_trait;

    use super::*;
    use crate::state::StateStore;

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
            assert_eq!(place(&state, "k", &order(1, 5, None)).await, expected);
            let (_, stored) = read_order(&state, "k").await.expect("readable");
            let stored = stored.expect("stored");
            assert_eq!(stored.id, expected.unwrap_or(2));
            assert_eq!(stored.result.is_some(), rival.id == 1);
        }
    }
}
