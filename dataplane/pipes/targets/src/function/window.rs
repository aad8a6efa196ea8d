//! Calls a function with the records of one tumbling window after the other. The calls of a window share a state.
//!
//! Each call's state is stored with the last record in it, so no record counts twice after a restart.
//! Source: <https://docs.aws.amazon.com/lambda/latest/dg/services-kinesis-windows.html>

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anabranch_pipes_records::{
    Batch, Capabilities, Checkpoint, Confirmation, DeliveryError, Rejection, Target, UserRecord,
    shorten,
};
use async_trait::async_trait;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::target::{FunctionTarget, rejected_records};
use super::{EVENT_BYTES_MAX, WindowBounds, WindowCall, window_event};
use crate::state::ShardStates;

/// The maximum size of a state. A larger one ends its window early, as in AWS Lambda.
const STATE_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub struct WindowTarget {
    function: FunctionTarget,
    length_millis: i64,
    states: Arc<dyn ShardStates>,
    /// What `states` has for each shard.
    shards: Mutex<HashMap<String, Arc<ShardWindow>>>,
}

/// The window of one shard.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardWindow {
    /// The last record that was processed.
    position: Option<Checkpoint>,
    /// The start of the open window, in milliseconds since 1970. `None` if no window is open.
    start: Option<i64>,
    state: Value,
}

/// What a call is for within its window.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CallKind {
    Records,
    /// The last call, after the window has ended.
    Final,
    /// The last call of a window that ends early, because its state is too large.
    FinalEarly,
}

impl ShardWindow {
    /// A shard without an open window.
    fn ended(position: Option<Checkpoint>) -> Self {
        Self {
            position,
            ..Self::default()
        }
    }
}

impl WindowTarget {
    pub fn new(function: FunctionTarget, length: Duration, states: Arc<dyn ShardStates>) -> Self {
        Self {
            function,
            length_millis: i64::try_from(length.as_millis()).unwrap_or(i64::MAX),
            states,
            shards: Mutex::default(),
        }
    }

    fn start_of(&self, record: &UserRecord) -> i64 {
        record.arrival_millis() / self.length_millis * self.length_millis
    }

    fn window_from(&self, start: i64) -> Range<i64> {
        start..start.saturating_add(self.length_millis)
    }

    /// Makes the last call of a window, which has no records.
    async fn end(
        &self,
        batch: &Batch<'_>,
        start: i64,
        state: &Value,
        kind: CallKind,
    ) -> Result<(), DeliveryError> {
        self.call(&batch.part(0, 0), start, state, kind)
            .await
            .map(drop)
    }

    async fn call(
        &self,
        batch: &Batch<'_>,
        start: i64,
        state: &Value,
        kind: CallKind,
    ) -> Result<bytes::Bytes, DeliveryError> {
        let time = |millis| jiff::Timestamp::from_millisecond(millis).unwrap_or_default();
        let call = WindowCall {
            window: WindowBounds {
                start: time(start),
                end: time(self.window_from(start).end),
            },
            state,
            shard_id: batch.shard,
            event_source_arn: &batch.source.stream_arn,
            is_final: kind != CallKind::Records,
            is_early: kind == CallKind::FinalEarly,
        };
        let event = window_event(batch, call);
        self.function.call(batch.source, event).await
    }

    async fn store(&self, shard_key: &str, window: ShardWindow) -> Result<(), DeliveryError> {
        self.states.store(shard_key, json!(window)).await?;
        self.shards
            .lock()
            .insert(shard_key.to_owned(), Arc::new(window));
        Ok(())
    }

    fn stored(&self, shard_key: &str) -> Arc<ShardWindow> {
        self.shards
            .lock()
            .get(shard_key)
            .cloned()
            .unwrap_or_default()
    }
}

#[async_trait]
impl Target for WindowTarget {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            confirmation: Confirmation::Checkpoint,
            bytes_max: EVENT_BYTES_MAX - STATE_BYTES_MAX,
            // A window that ends early takes two calls.
            timeout: 2 * self.function.call_time_max(),
            ..self.function.capabilities()
        }
    }

    fn size(&self, record: &UserRecord) -> usize {
        self.function.size(record)
    }

    /// Sends records of one window. A batch without records ends the open window.
    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let before = self.stored(batch.shard_key);
        let Some(first) = batch.records.first() else {
            if let Some(start) = before.start {
                self.end(batch, start, &before.state, CallKind::Final)
                    .await?;
                self.discard_window(batch.shard_key).await?;
            }
            return Ok(());
        };

        let start = self.start_of(first);
        let empty = json!({});
        let state = before.start.map_or(&empty, |_| &before.state);
        let response = self.call(batch, start, state, CallKind::Records).await?;
        let rejection = rejected_records(batch, &response);
        let mut state = serde_json::from_slice::<Value>(&response).unwrap_or_default();
        let Some(state) = state.get_mut("state").map(Value::take) else {
            let returned = shorten(&response);
            return Err(DeliveryError::rejected(format!(
                "a function with a tumblingWindow returns its state, such as {{\"state\": {{}}}}, but this one returned {returned}"
            )));
        };

        let done = match &rejection {
            None => batch.records.len(),
            Some(Rejection::From { offset, .. }) => *offset,
            Some(_) => 0,
        };
        if let position @ Some(_) = batch.part(0, done).end() {
            let after = if state.to_string().len() > STATE_BYTES_MAX {
                self.end(batch, start, &state, CallKind::FinalEarly).await?;
                ShardWindow::ended(position)
            } else {
                let start = Some(start);
                ShardWindow {
                    position,
                    start,
                    state,
                }
            };
            self.store(batch.shard_key, after).await?;
        }
        rejection.map_or(Ok(()), |rejection| Err(DeliveryError::Record(rejection)))
    }

    async fn preview(&self, batch: &Batch<'_>) -> Result<String, DeliveryError> {
        self.function.preview(batch).await
    }

    async fn checkpoint(&self, shard_key: &str) -> Result<Option<Checkpoint>, DeliveryError> {
        let window = match self.states.load(shard_key).await? {
            Some(entry) => entry.decode::<ShardWindow>()?,
            None => ShardWindow::default(),
        };
        let position = window.position.clone();
        self.shards
            .lock()
            .insert(shard_key.to_owned(), Arc::new(window));
        Ok(position)
    }

    fn window_of(&self, record: &UserRecord) -> Option<Range<i64>> {
        Some(self.window_from(self.start_of(record)))
    }

    fn open_window(&self, shard_key: &str) -> Option<Range<i64>> {
        let start = self.stored(shard_key).start?;
        Some(self.window_from(start))
    }

    async fn discard_window(&self, shard_key: &str) -> Result<(), DeliveryError> {
        let position = self.stored(shard_key).position.clone();
        self.store(shard_key, ShardWindow::ended(position)).await
    }
}
