//! Reads one shard, with its own backpressure.

use std::sync::Arc;
use std::time::Duration;

use anabranch_wire::Action;
use anabranch_wire::shapes::{ChildShard, GetRecordsInput, GetRecordsOutput, Record};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::{Event, ReadOptions, ReaderContext, pass_on_panic, polling};
use crate::{CallError, Kinesis, Position, StreamAddress};

/// Responses that are read ahead. Each has at most 10 MiB of records, and usually far fewer.
const READ_AHEAD: usize = 1;

/// Reads the records of one shard in order. Reads no further while the caller does not take them. Dropping the reader
/// stops it.
#[derive(Debug)]
pub struct ShardReader {
    events: mpsc::Receiver<Event>,
    task: JoinSet<()>,
}

/// What a [`ShardReader`] or a [`ShardSubscriber`](super::ShardSubscriber) returns.
#[derive(Debug)]
pub enum ShardEvent {
    /// The next call will receive a response of about this many bytes. A [`ShardReader`] does not return this.
    Announced { bytes: usize },
    /// Records in order, possibly none.
    Records(Vec<Record>),
    /// All records that arrived before this time were returned, in milliseconds since 1970. Only the reader of a mirror returns this.
    ReadUntil(i64),
    /// The server returns no more records, and the reader does not follow.
    CaughtUp,
    /// The closed shard was read to its end.
    Ended { children: Vec<ChildShard> },
}

impl ShardReader {
    /// Starts to read `shard`.
    pub fn start(kinesis: Arc<Kinesis>, options: ReadOptions, shard: &str) -> Self {
        let (sender, events) = mpsc::channel(READ_AHEAD);
        let position = options.from.clone();
        let context = ReaderContext {
            // The caller reports an unavailable server, and starts again.
            patience: Duration::ZERO,
            progress: options.progress(kinesis.server_now()),
            kinesis,
            options,
            events: sender,
        };
        let shard = shard.to_owned();
        let mut task = JoinSet::new();
        task.spawn(async move { context.read(&shard, position).await });
        Self { events, task }
    }

    /// Whether the server confirms now that `shard` has no record from `position` on.
    pub async fn is_caught_up(
        kinesis: &Kinesis,
        stream: &str,
        shard: &str,
        position: &Position,
    ) -> Result<bool, CallError> {
        let input = GetRecordsInput {
            shard_iterator: polling::iterator_at(kinesis, stream, shard, position).await?,
            stream_arn: StreamAddress::of(stream).arn,
            limit: Some(1),
            ..GetRecordsInput::default()
        };
        let output: GetRecordsOutput = kinesis.call(Action::GetRecords, &input).await?;
        Ok(output.records.is_empty() && output.millis_behind_latest == Some(0))
    }

    /// Waits for the next event. After an error, or the end of the shard, the reader has stopped.
    pub async fn next(&mut self) -> Result<ShardEvent, CallError> {
        match self.events.recv().await {
            Some(Event::Records { records, .. }) => Ok(ShardEvent::Records(records)),
            Some(Event::Ended { children, .. }) => Ok(ShardEvent::Ended { children }),
            Some(Event::Failed(error)) => Err(error),
            Some(Event::CaughtUp | Event::Unconfirmed { .. }) => Ok(ShardEvent::CaughtUp),
            None => {
                pass_on_panic(&mut self.task).await;
                Ok(ShardEvent::CaughtUp)
            }
        }
    }
}
