//! What the engine needs from outside, apart from its state: streams, targets and the time.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::SystemTime;

use anabranch_client::{
    CallError, Kinesis, Position, ShardEvent, ShardReader, ShardSubscriber, StreamStart,
    list_shards, stream_summary, timestamp,
};
use anabranch_wire::shapes::{Shard, StreamDescriptionSummary};
use async_trait::async_trait;
use futures_util::StreamExt as _;
use futures_util::stream::{BoxStream, unfold};

use crate::batch::Source;
use crate::configured::ConfiguredPipe;
use crate::dead_letters::{self, DeadLetters};
use crate::environment::Environment;
use crate::targets::{self, DeliveryError, ShardStates, Target, Transform};

/// Where the records of a pipe go.
#[derive(Clone, Debug)]
pub(super) struct Outputs {
    pub(super) target: Arc<dyn Target>,
    pub(super) transform: Option<Arc<dyn Transform>>,
    pub(super) dead_letters: Option<Arc<dyn DeadLetters>>,
}

pub(super) type ShardEvents = BoxStream<'static, Result<ShardEvent, CallError>>;

/// Each call to the server has a deadline, and so has the silence between two events.
#[async_trait]
pub(super) trait Services: Debug + Send + Sync {
    /// Milliseconds since 1970.
    fn now(&self) -> i64;

    /// For `expiry`. `None` if the sequence numbers of the streams have no ordinals.
    fn kinesis(&self) -> Option<&Kinesis> {
        None
    }

    async fn summary(&self, stream: &str) -> Result<StreamDescriptionSummary, CallError>;

    async fn shards(&self, stream: &str) -> Result<Vec<Shard>, CallError>;

    async fn start_in(&self, start: &StreamStart, shard: &str) -> Result<Position, CallError>;

    fn read(&self, source: &Source, stream: &str, shard: &str, from: Position) -> ShardEvents;

    /// Whether the server confirms that `shard` has no record from `position` on.
    async fn is_caught_up(
        &self,
        stream: &str,
        shard: &str,
        position: &Position,
    ) -> Result<bool, CallError>;

    async fn open(
        &self,
        configured: &ConfiguredPipe,
        states: Arc<dyn ShardStates>,
    ) -> Result<Outputs, DeliveryError>;
}

#[derive(Debug)]
pub(super) struct RealServices(pub(super) Arc<Environment>);

#[async_trait]
impl Services for RealServices {
    fn now(&self) -> i64 {
        timestamp(SystemTime::now()).as_millis()
    }

    fn kinesis(&self) -> Option<&Kinesis> {
        Some(&self.0.kinesis)
    }

    async fn summary(&self, stream: &str) -> Result<StreamDescriptionSummary, CallError> {
        stream_summary(&self.0.kinesis, stream).await
    }

    async fn shards(&self, stream: &str) -> Result<Vec<Shard>, CallError> {
        list_shards(&self.0.kinesis, stream).await
    }

    async fn start_in(&self, start: &StreamStart, shard: &str) -> Result<Position, CallError> {
        start.in_shard(&self.0.kinesis, shard).await
    }

    fn read(&self, source: &Source, _: &str, shard: &str, from: Position) -> ShardEvents {
        // The creation time 0 stands for a pipe, which needs no registration.
        let consumer = format!("{}/consumer/{}:0", source.stream_arn, source.pipe);
        let reader = ShardSubscriber::new(Arc::clone(&self.0.kinesis), &consumer, shard, from);
        let events = unfold(reader, |mut reader| async move {
            let event = reader.next().await;
            Some((event, reader))
        });
        events.boxed()
    }

    async fn is_caught_up(
        &self,
        stream: &str,
        shard: &str,
        position: &Position,
    ) -> Result<bool, CallError> {
        ShardReader::is_caught_up(&self.0.kinesis, stream, shard, position).await
    }

    async fn open(
        &self,
        configured: &ConfiguredPipe,
        states: Arc<dyn ShardStates>,
    ) -> Result<Outputs, DeliveryError> {
        Ok(Outputs {
            target: targets::open(configured, &self.0, states).await?,
            transform: targets::open_transform(configured, &self.0),
            dead_letters: dead_letters::open(configured, &self.0)?,
        })
    }
}
