//! Sends dead letters again: into their streams, or to their own pipe alone.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anabranch_client::{CallError, Kinesis, Position, timestamp};
use anabranch_wire::versioned_json::decode;
use futures_util::TryStreamExt as _;
use serde_json::json;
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
) -> Result<(ReplayResult, i64), String> {
    let describe = |error: CallError| error.to_string();
    let until = timestamp(SystemTime::now()).as_millis();
    let shared = state.shared().await.map_err(describe)?;
    if shared.recent_owner(pipe, until).is_none() || shared.paused.contains(pipe) {
        return Err(format!("no worker runs {pipe}: start or resume it first"));
    }
    let key = format!("{REPLAYS}{pipe}");
    // A second order for the same letters would deliver them twice, so the command waits for the first one.
    if !shared.replays.contains_key(pipe) {
        let before = json!(state.entry(&key).await.map_err(describe)?);
        let result = None;
        let order = json!(ReplayOrder {
            from,
            until,
            result
        });
        let ordering = state.replace(key.clone(), before, order);
        ordering.await.map_err(describe)?;
    }
    let deadline = Instant::now() + RESULT_TIMEOUT;
    while Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        let stored = state.entry(&key).await.map_err(describe)?;
        let stored = stored.ok_or_else(|| format!("{pipe} was deleted"))?;
        let order: ReplayOrder = decode(&key, &stored).map_err(|error| error.to_string())?;
        if let Some(result) = order.result {
            return Ok((result, order.until));
        }
    }
    Err(format!(
        "{pipe} has not finished the replay, and continues: see `anabranch status`"
    ))
}
