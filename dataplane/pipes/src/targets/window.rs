//! Calls a function with the records of one tumbling window after the other. The calls of a window share a state.
//!
//! Each call's state is stored with the last record in it, so no record counts twice after a restart.
//! Source: <https://docs.aws.amazon.com/lambda/latest/dg/services-kinesis-windows.html>

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anabranch_wire::Timestamp;
use anabranch_wire::pipe_state::PipeLease;
use anabranch_wire::shapes::Record;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::function::FunctionTarget;
use super::{DeliveryError, shorten};
use crate::batch::Batch;
use crate::function::{WindowBounds, WindowCall, kinesis_event, refused_records};
use crate::retry::Refused;
use crate::state::{PipeState, ProgressEntry, WriteError};

/// The maximum size of a state. A larger one ends its window early, as in AWS Lambda.
const STATE_BYTES_MAX: usize = 1 << 20;
/// How long after the end of a window its last records may arrive here.
const DELAY_MAX: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct WindowTarget {
    pub(crate) function: FunctionTarget,
    pub(crate) length: Duration,
    pub(crate) pipe: String,
    pub(crate) lease: PipeLease,
    pub(crate) state: PipeState,
    pub(crate) shards: Mutex<HashMap<String, Arc<ShardWindow>>>,
}

/// The window of one shard.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ShardWindow {
    /// The last record that was processed.
    position: Option<String>,
    /// Milliseconds since 1970. `None` if no window is open.
    start: Option<i64>,
    state: Value,
}

impl ProgressEntry for ShardWindow {
    fn sequence_numbers(&self) -> impl Iterator<Item = &str> {
        self.position.as_deref().into_iter()
    }
}

/// A time between two multiples of the window's length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    /// Milliseconds since 1970.
    start: i64,
    end: i64,
}

impl Window {
    pub(crate) fn contains(self, record: &Record) -> bool {
        (self.start..self.end).contains(&arrival(record))
    }

    /// How long to wait for more of its records.
    pub(crate) fn rest(self, now: Timestamp) -> Duration {
        let rest = u64::try_from(self.end - now.as_millis()).unwrap_or(0);
        Duration::from_millis(rest) + DELAY_MAX
    }

    fn bounds(self) -> WindowBounds {
        let time = |millis| jiff::Timestamp::from_millisecond(millis).unwrap_or_default();
        WindowBounds {
            start: time(self.start),
            end: time(self.end),
        }
    }
}

fn arrival(record: &Record) -> i64 {
    let arrival = record.approximate_arrival_timestamp;
    arrival.map_or(0, Timestamp::as_millis)
}

impl WindowTarget {
    /// The window of a record.
    pub(crate) fn window_of(&self, record: &Record) -> Window {
        let length = i64::try_from(self.length.as_millis()).unwrap_or(i64::MAX);
        self.window_from(arrival(record) / length * length)
    }

    /// The open window of a shard.
    pub(crate) fn open_window(&self, shard_key: &str) -> Option<Window> {
        let shard = self.lock().get(shard_key).cloned()?;
        shard.start.map(|start| self.window_from(start))
    }

    fn window_from(&self, start: i64) -> Window {
        let length = i64::try_from(self.length.as_millis()).unwrap_or(i64::MAX);
        let end = start.saturating_add(length);
        Window { start, end }
    }

    /// The last record in the state of a shard.
    pub(crate) async fn position(&self, shard_key: &str) -> Result<Option<String>, DeliveryError> {
        let stored = self.state.window(&self.pipe, shard_key).await;
        let stored = stored.map_err(|error| DeliveryError::Unavailable(error.to_string()))?;
        let window: ShardWindow = stored.unwrap_or_default();
        let position = window.position.clone();
        self.lock().insert(shard_key.to_owned(), Arc::new(window));
        Ok(position)
    }

    /// Sends records of one window. A batch without records ends the open window.
    pub(crate) async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let before = self.lock().get(batch.shard_key).cloned();
        let before = before.unwrap_or_default();
        let Some(first) = batch.records.first() else {
            if let Some(start) = before.start {
                let window = self.window_from(start);
                self.end(batch, window, &before.state, false).await?;
                let position = before.position.clone();
                self.store(batch.shard_key, ended(position)).await?;
            }
            return Ok(());
        };
        let window = self.window_of(first);
        let empty = json!({});
        let state = before.start.map_or(&empty, |_| &before.state);
        let response = self.call(batch, window, state, [false, false]).await?;
        let refused = refused_records(batch, &response);
        let mut state = serde_json::from_slice::<Value>(&response).unwrap_or_default();
        let Some(state) = state.get_mut("state").map(Value::take) else {
            let returned = shorten(&response);
            return Err(DeliveryError::refused(format!(
                "a function with a tumblingWindow returns its state, such as {{\"state\": {{}}}}, but this one returned {returned}"
            )));
        };
        let done = match refused {
            None => batch.records.len(),
            Some(Refused::From(offset)) => offset,
            Some(_) => 0,
        };
        if let Some(last) = batch.records[..done].last() {
            let position = Some(last.sequence_number.to_string());
            let after = if state.to_string().len() > STATE_BYTES_MAX {
                self.end(batch, window, &state, true).await?;
                ended(position)
            } else {
                ShardWindow {
                    position,
                    start: Some(window.start),
                    state,
                }
            };
            self.store(batch.shard_key, after).await?;
        }
        match refused {
            None => Ok(()),
            Some(refused) => Err(DeliveryError::Refused {
                refused,
                message: format!("the function returned {}", shorten(&response)),
            }),
        }
    }

    /// The last call of a window.
    async fn end(
        &self,
        batch: &Batch<'_>,
        window: Window,
        state: &Value,
        is_early: bool,
    ) -> Result<(), DeliveryError> {
        let nothing = batch.part(0, 0);
        let call = self.call(&nothing, window, state, [true, is_early]);
        call.await.map(drop)
    }

    async fn call(
        &self,
        batch: &Batch<'_>,
        window: Window,
        state: &Value,
        [is_final, is_early]: [bool; 2],
    ) -> Result<bytes::Bytes, DeliveryError> {
        let call = WindowCall {
            window: window.bounds(),
            state,
            shard_id: batch.shard,
            event_source_arn: &batch.source.stream_arn,
            is_final,
            is_early,
        };
        self.function.call(kinesis_event(batch, Some(call))).await
    }

    async fn store(&self, shard_key: &str, window: ShardWindow) -> Result<(), DeliveryError> {
        let lease = (self.pipe.as_str(), &self.lease);
        let stored = self.state.store_window(lease, shard_key, json!(window));
        stored.await.map_err(|error| match error {
            WriteError::LeaseLost => DeliveryError::Superseded,
            WriteError::Call(error) => DeliveryError::Unavailable(error.to_string()),
        })?;
        self.lock().insert(shard_key.to_owned(), Arc::new(window));
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Arc<ShardWindow>>> {
        self.shards.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A shard without an open window.
fn ended(position: Option<String>) -> ShardWindow {
    ShardWindow {
        position,
        ..ShardWindow::default()
    }
}
