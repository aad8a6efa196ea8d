//! The services of a real server and real targets.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anabranch_client::{
    CallError, FormatError, FormatQuery, Kinesis, Operation, Position, ShardReader,
    ShardSubscriber, StreamAddress, StreamStart, list_shards, timestamp,
};
use anabranch_crds::pipe::PipeSource;
use anabranch_domain::SequenceNumber;
use anabranch_formats::Format;
use anabranch_pipe_api::check_record::{CheckRecordInput, CheckRecordOutput};
use anabranch_pipe_api::dead_letters::{LetterPage, PageQuery};
use anabranch_pipe_api::failover::{
    DescribePositionsInput, FindOriginalInput, FindOriginalOutput, PositionReport, SourceTime,
    StorePositionsInput,
};
use anabranch_pipe_api::purge::{DescribePurgeInput, DescribePurgeOutput};
use anabranch_pipes_records::{DeliveryError, Source};
use anabranch_pipes_targets::{Environment, ShardStates, SourceClient, protection};
use anabranch_wire::shapes::{
    DescribeStreamSummaryInput, DescribeStreamSummaryOutput, GetRecordsInput, GetRecordsOutput,
    GetShardIteratorOutput, Shard, StreamDescriptionSummary, SubscribeToShardInput,
};
use anabranch_wire::{Action, ErrorKind, Timestamp};
use async_trait::async_trait;
use futures_util::StreamExt as _;
use futures_util::stream::unfold;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::configured::ConfiguredPipe;
use crate::dead_letters;
use crate::mirror::origins::Origins;
use crate::mirror::{own_stream, source_reader};
use crate::model::witnesses::Witness;
use crate::run::services::{Outputs, Reading, Services, ShardEvents};
use crate::wiring::outputs::{open_target, open_transform};

/// How long the lookup of a copy may take, with its retries.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct RealServices {
    environment: Arc<Environment>,
    /// The server with the streams.
    kinesis: Arc<Kinesis>,
    /// Set if that is the server of a mirror's source.
    remote: Option<Remote>,
}

#[derive(Debug)]
struct Remote {
    source: PipeSource,
    client: SourceClient,
    origins: Arc<Origins>,
}

impl RealServices {
    pub(crate) fn new(environment: Arc<Environment>) -> Self {
        Self {
            kinesis: Arc::clone(&environment.kinesis),
            environment,
            remote: None,
        }
    }

    /// The client that describes the streams. Unlike a subscription, its responses tell the time of their server.
    fn control(&self) -> &Arc<Kinesis> {
        let remote = self.remote.as_ref();
        remote.map_or(&self.kinesis, |remote| remote.client.control())
    }

    fn format_query(&self, stream: &str) -> FormatQuery {
        FormatQuery {
            kinesis: Arc::clone(&self.environment.kinesis),
            stream: stream.to_owned(),
            is_producer: false,
        }
    }

    async fn iterator(&self, stream: &str, shard: &str, at: Position) -> Result<String, CallError> {
        let input = at.shard_iterator_input(stream, shard);
        let output: GetShardIteratorOutput =
            self.kinesis.call(Action::GetShardIterator, &input).await?;
        Ok(output.shard_iterator.unwrap_or_default())
    }

    async fn first_record(
        &self,
        stream: &str,
        shard: &str,
        from: Position,
    ) -> Result<GetRecordsOutput, CallError> {
        let remote = self.remote.as_ref();
        let input = GetRecordsInput {
            shard_iterator: self.iterator(stream, shard, from).await?,
            limit: Some(1),
            mirror_target: remote.and_then(|it| it.origins.without_target().mirror_target()),
            ..GetRecordsInput::default()
        };
        self.kinesis.call(Action::GetRecords, &input).await
    }
}

fn with_origin_id(stream: &str) -> DescribeStreamSummaryInput {
    DescribeStreamSummaryInput {
        wants_origin_id: Some(true),
        ..StreamAddress::of(stream).summary_input()
    }
}

#[async_trait]
impl Services for RealServices {
    fn now(&self) -> i64 {
        timestamp(SystemTime::now()).as_millis()
    }

    fn server_now(&self) -> i64 {
        source_reader::now(&self.environment.kinesis)
    }

    fn source_time(&self) -> Option<RangeInclusive<i64>> {
        let time = self.control().server_time()?;
        Some(time.earliest..=time.latest)
    }

    fn has_ordinals(&self) -> bool {
        (self.remote.as_ref()).is_none_or(|remote| remote.origins.mirror_target().is_some())
    }

    async fn target_summary(&self, stream: &str) -> Result<StreamDescriptionSummary, CallError> {
        let own = &self.environment.kinesis;
        let output: DescribeStreamSummaryOutput = own
            .call(Action::DescribeStreamSummary, &with_origin_id(stream))
            .await?;
        let summary = output.stream_description_summary;
        if let Some(remote) = &self.remote {
            remote.origins.saw_target(&summary);
        }
        Ok(summary)
    }

    fn creates_targets(&self) -> bool {
        self.environment.creates_targets
    }

    async fn create_stream(&self, manifest: Value) -> Result<(), CallError> {
        let input = json!({ "Manifests": [manifest], "CreateOnly": true });
        let own = &self.environment.kinesis;
        own.call_without_output(Operation::APPLY_MANIFESTS, &input)
            .await
    }

    async fn protect(
        &self,
        stream: &str,
        source: &StreamDescriptionSummary,
    ) -> Result<(), CallError> {
        protection::protect(&self.environment.kinesis, stream, source).await
    }

    async fn target_has(&self, stream: &str, witness: Witness) -> Result<bool, CallError> {
        let input = CheckRecordInput {
            stream_name: stream.to_owned(),
            sequence_number: witness.number.to_string(),
            checksum: witness.checksum,
        };
        let lookup = self
            .environment
            .kinesis
            .call(Operation::CHECK_RECORD, &input);
        match timeout(LOOKUP_TIMEOUT, lookup).await {
            Ok(checked) => checked.map(|CheckRecordOutput { is_lost }| !is_lost),
            Err(_) => Err(CallError::TimedOut {
                action: "CheckRecord",
                after: LOOKUP_TIMEOUT,
            }),
        }
    }

    async fn of_source(
        &self,
        configured: &ConfiguredPipe,
        source: &PipeSource,
    ) -> Result<Arc<dyn Services>, DeliveryError> {
        let client = SourceClient::new(source, &configured.secrets, &self.environment.connections)?;
        let kinesis = client.kinesis().await;
        Ok(Arc::new(Self {
            environment: Arc::clone(&self.environment),
            kinesis: kinesis.map_err(|error| DeliveryError::Configuration(error.to_string()))?,
            remote: Some(Remote {
                source: source.clone(),
                client,
                origins: Arc::default(),
            }),
        }))
    }

    async fn summary(&self, stream: &str) -> Result<StreamDescriptionSummary, CallError> {
        let Some(remote) = &self.remote else {
            return self.target_summary(stream).await;
        };
        // Each call of a mirror needs its own turn in the quota, so there is no retry here.
        let input = with_origin_id(stream);
        let output: DescribeStreamSummaryOutput = self
            .control()
            .call_once(Action::DescribeStreamSummary, &input)
            .await?;
        let summary = output.stream_description_summary;
        remote.origins.saw_source(&summary);
        Ok(summary)
    }

    async fn purge(&self, stream: &str) -> Result<DescribePurgeOutput, CallError> {
        let stream_name = match &self.remote {
            None => stream,
            Some(remote) if remote.origins.mirror_target().is_some() => remote.source.stream_name(),
            // AWS has no purge.
            Some(_) => return Ok(DescribePurgeOutput::default()),
        };
        let input = DescribePurgeInput {
            stream_name: stream_name.to_owned(),
        };
        match self.control().call(Operation::DESCRIBE_PURGE, &input).await {
            // The server is of the previous release.
            Err(error) if error.is(ErrorKind::UnknownOperationException) => {
                Ok(DescribePurgeOutput::default())
            }
            answer => answer,
        }
    }

    async fn format(&self, stream: &str) -> Result<Option<Arc<Format>>, FormatError> {
        self.format_query(stream).format().await
    }

    async fn has_other_format(&self, stream: &str, known: Option<&Format>) -> bool {
        self.format_query(stream).has_changed(known).await
    }

    async fn shards(&self, stream: &str) -> Result<Vec<Shard>, CallError> {
        if let Some(remote) = &self.remote {
            // A mirror asks every few seconds, which renews the keys of all its calls.
            remote.client.kinesis().await?;
        }
        list_shards(self.control(), stream).await
    }

    async fn start_in(&self, start: &StreamStart, shard: &str) -> Result<Position, CallError> {
        if self.remote.is_some()
            && let Position::Time(time) = start.position()
            && let Some(at_source) = self.source_time()
        {
            // The time may stand for `Latest`, by a clock here. A source with a slower clock gives later records an earlier time.
            let behind = (self.now().max(self.server_now()) - at_source.start()).max(0);
            let millis = (time.as_millis() - behind).max(0);
            return Ok(Position::Time(Timestamp(millis)));
        }
        start.in_shard(&self.kinesis, shard).await
    }

    fn read(&self, source: &Source, shard: &str, from: Position, reading: Reading) -> ShardEvents {
        // A second subscription of a consumer would end the first one.
        let is_second = reading == Reading::Again;
        if let Some(remote) = &self.remote {
            let servers = source_reader::Servers {
                source: Arc::clone(&self.kinesis),
                source_clock: Arc::clone(self.control()),
                own: Arc::clone(&self.environment.kinesis),
                origins: match reading {
                    Reading::Live => Arc::clone(&remote.origins),
                    Reading::WithCopies | Reading::Again => {
                        Arc::new(remote.origins.without_target())
                    }
                },
            };
            let mut settings = remote.source.clone();
            settings.consumer_arn.take_if(|_| is_second);
            return source_reader::read(servers, &settings, shard, from);
        }
        let name = if is_second {
            format!("{:.100}.{:08x}", source.pipe, fastrand::u32(..))
        } else {
            source.pipe.clone()
        };
        // The creation time 0 stands for a pipe, which needs no registration.
        let consumer = format!("{}/consumer/{name}:0", source.stream_arn);
        let reader = ShardSubscriber::new(Arc::clone(&self.kinesis), &consumer, shard, from);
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
        ShardReader::is_caught_up(&self.kinesis, stream, shard, position).await
    }

    async fn ordinal_at(
        &self,
        stream: &str,
        consumer: &str,
        shard: &str,
        position: &Position,
    ) -> Result<Option<u64>, CallError> {
        let parse = |number: &str| number.parse::<SequenceNumber>().ok();
        if self.remote.is_some() {
            let output = self.first_record(stream, shard, position.clone()).await?;
            let end = output.next_shard_iterator.and(output.next_ordinal);
            return Ok(match output.records.first() {
                Some(first) => parse(&first.sequence_number).map(|number| number.ordinal()),
                None => end.map(i64::unsigned_abs),
            });
        }
        // A subscription tells its position without a record, and uses no read limit of the shard.
        let input = SubscribeToShardInput {
            consumer_arn: consumer.to_owned(),
            shard_id: shard.to_owned(),
            starting_position: position.starting_position(),
            ..Default::default()
        };
        let event = self
            .kinesis
            .subscribe(&input)
            .await?
            .next()
            .await
            .map_err(|end| CallError::Unreadable {
                action: Action::SubscribeToShard.name(),
                reason: format!("it has ended without an event: {end}"),
            })?;
        let ordinal = match event.records.first() {
            Some(first) => parse(&first.sequence_number).map(|number| number.ordinal()),
            None => event
                .continuation_sequence_number
                .as_ref()
                .and_then(|text| parse(text))
                .map(|number| number.ordinal_after()),
        };
        Ok(ordinal)
    }

    async fn oldest(&self, stream: &str, shard: &str) -> Result<Option<SequenceNumber>, CallError> {
        let output = self
            .first_record(stream, shard, Position::TrimHorizon)
            .await?;
        Ok(output
            .records
            .first()
            .and_then(|record| record.sequence_number.parse().ok()))
    }

    async fn accepts(&self, stream: &str, number: SequenceNumber) -> Result<bool, CallError> {
        let shard = number.shard().to_string();
        let at = Position::At(number.to_string());
        match self.iterator(stream, &shard, at).await {
            Err(error) if error.is(ErrorKind::InvalidArgumentException) => Ok(false),
            found => found.map(|_| true),
        }
    }

    async fn open(
        &self,
        configured: &ConfiguredPipe,
        states: Arc<dyn ShardStates>,
        format: Option<&Format>,
    ) -> Result<Outputs, DeliveryError> {
        Ok(Outputs {
            target: open_target(configured, &self.environment, states, format).await?,
            transform: open_transform(configured, &self.environment),
            dead_letters: dead_letters::open(configured, &self.environment)?,
        })
    }

    async fn check_elsewhere(&self, summary: &StreamDescriptionSummary) -> Result<(), String> {
        own_stream::check_elsewhere(&self.kinesis, summary, &self.environment.kinesis).await
    }

    async fn source_positions(&self) -> Result<Option<PositionReport<SourceTime>>, CallError> {
        let Some(remote) = &self.remote else {
            return Ok(None);
        };
        let Some(target_origin_id) = remote.origins.mirror_target() else {
            return Ok(None);
        };
        let input = DescribePositionsInput {
            stream_name: remote.source.stream_name().to_owned(),
            target_origin_id,
        };
        let asking = (self.control()).call_once(Operation::DESCRIBE_POSITIONS, &input);
        asking.await.map(Some)
    }

    async fn store_positions(&self, input: &StorePositionsInput) -> Result<(), CallError> {
        let own = &self.environment.kinesis;
        own.call_without_output(Operation::STORE_POSITIONS, input)
            .await
    }

    async fn find_original(
        &self,
        input: &FindOriginalInput,
    ) -> Result<FindOriginalOutput, CallError> {
        let own = &self.environment.kinesis;
        own.call(Operation::FIND_ORIGINAL, input).await
    }

    async fn check_buckets(&self, configured: &ConfiguredPipe) -> Result<(), DeliveryError> {
        configured.check_buckets(&self.environment).await
    }

    async fn letter_page(
        &self,
        configured: &ConfiguredPipe,
        query: &PageQuery,
    ) -> Result<LetterPage, String> {
        dead_letters::page_of_bucket(configured, &self.environment, query).await
    }
}
