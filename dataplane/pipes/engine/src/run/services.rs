//! What the engine needs from outside, apart from its state: streams, targets and the time.

use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::sync::Arc;

use anabranch_client::{CallError, FormatError, Position, ShardEvent, StreamStart};
use anabranch_crds::pipe::PipeSource;
use anabranch_domain::SequenceNumber;
use anabranch_formats::Format;
use anabranch_pipe_api::dead_letters::{LetterPage, PageQuery};
use anabranch_pipe_api::failover::{
    FindOriginalInput, FindOriginalOutput, PositionReport, SourceTime, StorePositionsInput,
};
use anabranch_pipe_api::purge::DescribePurgeOutput;
use anabranch_pipes_records::{DeliveryError, Source, Target, Transform};
use anabranch_pipes_targets::ShardStates;
use anabranch_wire::shapes::{Shard, StreamDescriptionSummary};
use async_trait::async_trait;
use futures_util::stream::BoxStream;
use serde_json::Value;

use crate::configured::ConfiguredPipe;
use crate::dead_letters::DeadLetters;
use crate::model::witnesses::Witness;

/// Where the records of a pipe go.
#[derive(Clone, Debug)]
pub(crate) struct Outputs {
    pub(crate) target: Arc<dyn Target>,
    pub(crate) transform: Option<Arc<dyn Transform>>,
    pub(crate) dead_letters: Option<Arc<dyn DeadLetters>>,
}

pub(crate) type ShardEvents = BoxStream<'static, Result<ShardEvent, CallError>>;

/// What a shard is read for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    Live,
    /// Like `Live`, but a mirror also gets the copies that have come from its target.
    WithCopies,
    /// For discarded records, with those copies. The live reader of the shard continues meanwhile.
    Again,
}

/// Each call to the server has a deadline, and so has the silence between two events.
#[async_trait]
pub(crate) trait Services: Debug + Send + Sync {
    /// Milliseconds since 1970.
    fn now(&self) -> i64;

    /// The same by the clock of the pipe's server, and never too late. The times of a mirror use it.
    fn server_now(&self) -> i64 {
        self.now()
    }

    /// The bounds of the present time at the server with the streams, if it tells its time.
    fn source_time(&self) -> Option<RangeInclusive<i64>> {
        None
    }

    /// Whether the sequence numbers of the streams count their records. Only those of Anabranch do.
    fn has_ordinals(&self) -> bool;

    /// Describes a stream of the pipe's own server.
    async fn target_summary(&self, stream: &str) -> Result<StreamDescriptionSummary, CallError>;

    /// See [`anabranch_pipes_targets::Environment::creates_targets`].
    fn creates_targets(&self) -> bool {
        false
    }

    /// Creates the `DataStream` of this manifest on the pipe's own server. Fails if the stream exists.
    async fn create_stream(&self, _manifest: Value) -> Result<(), CallError> {
        Ok(())
    }

    /// Gives a stream of the pipe's own server at least the retention and the encryption of `source`.
    async fn protect(
        &self,
        _stream: &str,
        _source: &StreamDescriptionSummary,
    ) -> Result<(), CallError> {
        Ok(())
    }

    /// Whether a stream of the pipe's own server has this copy, or had it until it expired.
    async fn target_has(&self, stream: &str, witness: Witness) -> Result<bool, CallError>;

    /// The same services, but with the streams of the server that has the `source` of a mirror.
    async fn of_source(
        &self,
        configured: &ConfiguredPipe,
        source: &PipeSource,
    ) -> Result<Arc<dyn Services>, DeliveryError>;

    async fn summary(&self, stream: &str) -> Result<StreamDescriptionSummary, CallError>;

    /// The times are 0 if the server does not tell them.
    async fn purge(&self, _stream: &str) -> Result<DescribePurgeOutput, CallError> {
        Ok(DescribePurgeOutput::default())
    }

    /// The format of a stream of the pipe's own server.
    async fn format(&self, _stream: &str) -> Result<Option<Arc<Format>>, FormatError> {
        Ok(None)
    }

    /// Whether the server confirms that the stream has another format than `known`.
    async fn has_other_format(&self, _stream: &str, _known: Option<&Format>) -> bool {
        false
    }

    async fn shards(&self, stream: &str) -> Result<Vec<Shard>, CallError>;

    async fn start_in(&self, start: &StreamStart, shard: &str) -> Result<Position, CallError>;

    fn read(&self, source: &Source, shard: &str, from: Position, reading: Reading) -> ShardEvents;

    /// Whether the server confirms that `shard` has no record from `position` on.
    async fn is_caught_up(
        &self,
        stream: &str,
        shard: &str,
        position: &Position,
    ) -> Result<bool, CallError>;

    /// The ordinal of the first record from `position` on, also if it has not arrived. `None` if a closed shard has none.
    async fn ordinal_at(
        &self,
        stream: &str,
        consumer: &str,
        shard: &str,
        position: &Position,
    ) -> Result<Option<u64>, CallError>;

    /// The number of the oldest record that a shard has.
    async fn oldest(&self, stream: &str, shard: &str) -> Result<Option<SequenceNumber>, CallError>;

    /// Whether the server gives an iterator at this number.
    async fn accepts(&self, stream: &str, number: SequenceNumber) -> Result<bool, CallError>;

    async fn open(
        &self,
        configured: &ConfiguredPipe,
        states: Arc<dyn ShardStates>,
        format: Option<&Format>,
    ) -> Result<Outputs, DeliveryError>;

    /// Fails if the source of a mirror, which has this summary, is a stream of the pipe's own server.
    async fn check_elsewhere(&self, _summary: &StreamDescriptionSummary) -> Result<(), String> {
        Ok(())
    }

    /// Asks the source of a mirror for the positions of its consumers. `None` if it cannot tell them.
    async fn source_positions(&self) -> Result<Option<PositionReport<SourceTime>>, CallError> {
        Ok(None)
    }

    /// Stores those positions on the pipe's own server.
    async fn store_positions(&self, _input: &StorePositionsInput) -> Result<(), CallError> {
        Ok(())
    }

    /// Searches the target of a mirror on the pipe's own server.
    async fn find_original(
        &self,
        input: &FindOriginalInput,
    ) -> Result<FindOriginalOutput, CallError> {
        Ok(FindOriginalOutput {
            only_copies_until: input.from,
            is_complete: true,
        })
    }

    /// Fails if a bucket of the pipe is missing, or its store does not know the keys.
    async fn check_buckets(&self, _configured: &ConfiguredPipe) -> Result<(), DeliveryError> {
        Ok(())
    }

    /// Reads a page of the dead letters in the bucket of a pipe.
    async fn letter_page(
        &self,
        _configured: &ConfiguredPipe,
        _query: &PageQuery,
    ) -> Result<LetterPage, String> {
        Ok(LetterPage::default())
    }
}
