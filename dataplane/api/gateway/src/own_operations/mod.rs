//! Anabranch's own operations, for its command line, its console and the workers of pipes. AWS has no such operations.
//!
//! The body is JSON, and a request is signed like one of Kinesis.

mod check_record;
mod consumer_reset;
mod consumers;
mod dead_letters;
mod manifests;
mod pipe_catalog;
mod pipe_write;
mod pipes;
mod records;
mod status;

use std::sync::Arc;

use anabranch_access::Caller;
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_status::SearchInput;
use anabranch_wire::check_record::CheckRecordInput;
use anabranch_wire::dead_letters::{
    DescribeReplayInput, HandleDeadLettersInput, ListDeadLettersInput,
};
use anabranch_wire::dynamodb::TableOperation;
use anabranch_wire::pipe_state::UpdatePipeInput;
use anabranch_wire::{Action, ApiError, ErrorKind, own_limits};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub(crate) use pipe_catalog::CatalogOperation;
pub(crate) use pipes::reports as pipe_reports;

use self::manifests::ManifestRequest;
use self::pipe_write::PipeWrite;
use crate::access::{Access, Admitted, Audit, Authorized, Declaration};
use crate::long_calls::SMALL_REQUEST_BYTES_MAX;
use crate::request::addressing;
use crate::services::Services;

macro_rules! operations {
    ($($name:ident),* $(,)?) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum OwnOperation {
            $($name),*
        }

        impl OwnOperation {
            pub(crate) const ALL: &'static [Self] = &[$(Self::$name),*];

            pub(crate) fn from_name(name: &str) -> Option<Self> {
                match name {
                    $(stringify!($name) => Some(Self::$name),)*
                    _ => None,
                }
            }

            /// The name in permissions and metrics.
            pub(crate) const fn permission(self) -> &'static str {
                match self {
                    $(Self::$name => concat!("anabranch:", stringify!($name))),*
                }
            }
        }
    };
}

operations! {
    ApplyManifests,
    CheckRecord,
    DeleteManifests,
    DescribeReplay,
    DescribeShardStatus,
    DescribeStreamHistory,
    DescribeStreamStatus,
    DiscardDeadLetters,
    GetManifests,
    ListConsumers,
    ListDeadLetters,
    ListPipes,
    ListPipeState,
    ListPodStatus,
    ListStreamStatus,
    ReplayDeadLetters,
    ResetConsumer,
    SearchRecords,
    UpdatePipe,
    WritePipeState,
}

impl OwnOperation {
    /// Whether the operation changes nothing.
    pub(crate) const fn is_read_only(self) -> bool {
        !matches!(
            self,
            Self::ApplyManifests
                | Self::DeleteManifests
                | Self::DiscardDeadLetters
                | Self::ReplayDeadLetters
                | Self::ResetConsumer
                | Self::UpdatePipe
                | Self::WritePipeState
        )
    }
}

/// Whether an operation of Kinesis, or one of Anabranch's own, changes nothing.
pub fn is_read_only(operation: &str) -> bool {
    match OwnOperation::from_name(operation) {
        Some(operation) => operation.is_read_only(),
        None => ["Describe", "Get", "List"]
            .iter()
            .any(|verb| operation.starts_with(verb)),
    }
}

/// An operation with its input, as far as the gateway reads it.
enum OwnRequest {
    CheckRecord(CheckRecordInput),
    DescribeReplay(DescribeReplayInput),
    DescribeShardStatus(status::ShardInput),
    DescribeStreamHistory(status::HistoryInput),
    DescribeStreamStatus(status::StreamInput),
    DiscardDeadLetters(HandleDeadLettersInput),
    ListConsumers(consumers::Input),
    ListDeadLetters(ListDeadLettersInput),
    ListPipes,
    ListPipeState,
    ListPodStatus,
    ListStreamStatus,
    Manifests(ManifestRequest),
    ReplayDeadLetters(HandleDeadLettersInput),
    ResetConsumer(consumer_reset::Input),
    SearchRecords(SearchInput),
    UpdatePipe(UpdatePipeInput),
    WritePipeState(PipeWrite),
}

/// Executes an operation, and returns its output as JSON.
pub(crate) async fn execute(
    services: &Arc<Services>,
    caller: &Caller,
    operation: OwnOperation,
    body: &Bytes,
) -> Result<Authorized<Bytes>, ApiError> {
    let is_long = match (operation, own_limits::check(body)) {
        // The state of a window needs the wider `pipe_limits`, which are checked after the permission and before the decoding.
        // Ordinary checkpoints and leases must not wait for searches.
        (OwnOperation::ListPipeState | OwnOperation::WritePipeState, checked) => checked.is_err(),
        (_, Err(exceeded)) => return Err(exceeded),
        (OwnOperation::ApplyManifests | OwnOperation::SearchRecords, _) => true,
        _ => body.len() > SMALL_REQUEST_BYTES_MAX,
    };
    let call = {
        let services = Arc::clone(services);
        let caller = caller.clone();
        let body = body.clone();
        Box::pin(async move { decode_and_run(&services, &caller, operation, &body).await })
    };
    if is_long {
        services.long_calls.run(caller, body.len(), call).await
    } else {
        call.await
    }
}

async fn decode_and_run(
    services: &Services,
    caller: &Caller,
    operation: OwnOperation,
    body: &Bytes,
) -> Result<Authorized<Bytes>, ApiError> {
    let request = OwnRequest::parse(operation, body)?;
    let access = Access::new(services, caller);
    let admitted = request.admit(&access, operation.permission(), body)?;
    admitted.finish(request.run(services, &access, body).await)
}

impl OwnRequest {
    fn parse(operation: OwnOperation, body: &[u8]) -> Result<Self, ApiError> {
        Ok(match operation {
            OwnOperation::ApplyManifests => Self::Manifests(ManifestRequest::parse_apply(body)?),
            OwnOperation::CheckRecord => Self::CheckRecord(parse(body)?),
            OwnOperation::DeleteManifests => Self::Manifests(ManifestRequest::parse_delete(body)?),
            OwnOperation::DescribeReplay => Self::DescribeReplay(parse(body)?),
            OwnOperation::DescribeShardStatus => Self::DescribeShardStatus(parse(body)?),
            OwnOperation::DescribeStreamHistory => Self::DescribeStreamHistory(parse(body)?),
            OwnOperation::DescribeStreamStatus => Self::DescribeStreamStatus(parse(body)?),
            OwnOperation::DiscardDeadLetters => Self::DiscardDeadLetters(parse(body)?),
            OwnOperation::GetManifests => Self::Manifests(ManifestRequest::Get(parse(body)?)),
            OwnOperation::ListConsumers => Self::ListConsumers(parse(body)?),
            OwnOperation::ListDeadLetters => Self::ListDeadLetters(parse(body)?),
            OwnOperation::ListPipes => Self::ListPipes,
            OwnOperation::ListPipeState => Self::ListPipeState,
            OwnOperation::ListPodStatus => Self::ListPodStatus,
            OwnOperation::ListStreamStatus => Self::ListStreamStatus,
            OwnOperation::ReplayDeadLetters => Self::ReplayDeadLetters(parse(body)?),
            OwnOperation::ResetConsumer => Self::ResetConsumer(parse(body)?),
            OwnOperation::SearchRecords => Self::SearchRecords(parse(body)?),
            OwnOperation::UpdatePipe => Self::UpdatePipe(parse(body)?),
            OwnOperation::WritePipeState => Self::WritePipeState(PipeWrite::parse(body)?),
        })
    }

    /// Declares what each operation needs. Most need an action of AWS that reveals or changes the same.
    fn admit(
        &self,
        access: &Access<'_>,
        name: &'static str,
        body: &[u8],
    ) -> Result<Admitted, ApiError> {
        let audited = || Audit::Always(body.to_vec());
        let on_stream = |audit, action: Action, stream: &str| {
            Declaration::new(
                name,
                audit,
                action.permission(),
                access.stream_named(stream),
            )
        };
        let on_pipe = |audit, action, pipe: &str| {
            Declaration::new(name, audit, action, access.pipe_to_look_up(pipe))
        };
        let declaration = match self {
            Self::CheckRecord(input) => {
                on_stream(Audit::Never, Action::GetRecords, &input.stream_name)
            }
            Self::DescribeReplay(input) => {
                on_pipe(Audit::Never, dead_letters::HANDLE, &input.pipe_name)
            }
            Self::DiscardDeadLetters(input) | Self::ReplayDeadLetters(input) => {
                on_pipe(audited(), dead_letters::HANDLE, &input.pipe_name)
            }
            Self::ListDeadLetters(input) => {
                on_pipe(audited(), Action::GetRecords.permission(), &input.pipe_name)
            }
            Self::DescribeShardStatus(status::ShardInput { stream_name, .. })
            | Self::DescribeStreamHistory(status::HistoryInput { stream_name, .. })
            | Self::DescribeStreamStatus(status::StreamInput { stream_name }) => {
                on_stream(Audit::Never, Action::DescribeStreamSummary, stream_name)
            }
            Self::ListConsumers(input) => match &input.stream_name {
                Some(stream) => on_stream(Audit::Never, Action::ListStreamConsumers, stream),
                None => Declaration::for_every_caller(name, Audit::Never),
            },
            Self::ListPipes | Self::ListPodStatus | Self::ListStreamStatus => {
                Declaration::for_every_caller(name, Audit::Never)
            }
            Self::ListPipeState => Declaration::new(name, Audit::Never, name, access.all_streams()),
            Self::Manifests(request) => request.declare(access, name),
            Self::ResetConsumer(input) => {
                let action = TableOperation::BatchWriteItem.permission();
                Declaration::new(name, audited(), action, access.table(&input.consumer_name))
            }
            // A search changes nothing, but a person reads records with it.
            Self::SearchRecords(input) => {
                on_stream(audited(), Action::GetRecords, &input.stream_name)
            }
            Self::UpdatePipe(input) => on_pipe(audited(), name, &input.pipe_name),
            Self::WritePipeState(write) => {
                Declaration::new(name, write.audit(), name, access.all_streams())
            }
        };
        access.admit(&declaration)
    }

    async fn run(
        self,
        services: &Services,
        access: &Access<'_>,
        body: &Bytes,
    ) -> Result<Bytes, ApiError> {
        match self {
            Self::CheckRecord(input) => output(&check_record::check(services, &input).await?),
            Self::DescribeReplay(input) => {
                output(&dead_letters::describe_replay(services, access, &input).await?)
            }
            Self::DescribeShardStatus(input) => {
                output(&status::shard(services, access, input).await?)
            }
            Self::DescribeStreamHistory(input) => {
                output(&status::history(services, access, input).await?)
            }
            Self::DescribeStreamStatus(input) => {
                output(&status::describe(services, access, input).await?)
            }
            Self::ListConsumers(input) => output(&consumers::list(services, access, input).await?),
            Self::DiscardDeadLetters(input) => {
                output(&dead_letters::discard(services, access, &input).await?)
            }
            Self::ListDeadLetters(input) => {
                output(&dead_letters::list(services, access, input).await?)
            }
            Self::ReplayDeadLetters(input) => {
                output(&dead_letters::replay(services, access, &input).await?)
            }
            Self::ListPipes => output(&pipes::list(services, access).await?),
            Self::ListPipeState => output(&pipes::list_state(services, access, body).await?),
            Self::ListPodStatus => output(&status::pods(services, access).await),
            Self::ListStreamStatus => output(&status::list(services, access).await?),
            Self::Manifests(request) => Box::pin(request.run(services, access)).await,
            Self::ResetConsumer(input) => {
                output(&consumer_reset::reset(services, access, input).await?)
            }
            Self::SearchRecords(input) => output(&records::search(services, access, input).await?),
            Self::UpdatePipe(input) => pipes::update(services, access, &input, body).await,
            Self::WritePipeState(write) => pipes::write_state(services, access, &write, body).await,
        }
    }
}

fn output<T: Serialize>(output: &T) -> Result<Bytes, ApiError> {
    let body = serde_json::to_vec(output);
    body.map(Bytes::from)
        .map_err(|error| ApiError::new(ErrorKind::InternalFailure, error.to_string()))
}

fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body)
        .map_err(|error| ApiError::new(ErrorKind::SerializationException, error.to_string()))
}

fn find_stream<'a>(snapshot: &'a Snapshot, name: &str) -> Result<&'a Arc<Stream>, ApiError> {
    addressing::find_stream(snapshot, name).ok_or_else(|| {
        let message = format!("Stream {name} does not exist.");
        ApiError::new(ErrorKind::ResourceNotFoundException, message)
    })
}
