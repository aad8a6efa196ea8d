//! Anabranch's own operations, for its command line, its console and the workers of pipes. AWS has no such operations.
//!
//! The body is JSON, and a request is signed like one of Kinesis.

mod check_record;
mod consumer_reset;
mod consumers;
mod dead_letters;
mod entries;
mod failover;
mod faults;
mod format;
mod manifests;
mod pipe_write;
mod pipes;
mod purge;
mod records;
mod status;

use std::sync::Arc;

use anabranch_access::Caller;
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_formats::api::DescribeFormatInput;
use anabranch_pipe_api::check_record::CheckRecordInput;
use anabranch_pipe_api::dead_letters::{
    DescribeReplayInput, HandleDeadLettersInput, ListDeadLettersInput,
};
use anabranch_pipe_api::failover::{
    DescribePositionsInput, FailOverInput, FindOriginalInput, StorePositionsInput,
};
use anabranch_pipe_api::pipe_state::UpdatePipeInput;
use anabranch_pipe_api::purge::DescribePurgeInput;
use anabranch_status::SearchInput;
use anabranch_status::fault_rules::FaultRule;
use anabranch_wire::dynamodb::TableOperation;
use anabranch_wire::{Action, ApiError, ErrorKind, own_limits};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub(crate) use pipes::refuse_on_standby;
pub(crate) use pipes::reports as pipe_reports;

use self::manifests::ManifestRequest;
use self::pipe_write::PipeWrite;
use crate::access::{Access, Audit, Authorized, Declaration};
use crate::long_calls::SMALL_REQUEST_BYTES_MAX;
use crate::request::addressing;
use crate::services::Services;

/// What an operation does to the installation. A read-only console allows only reads.
#[derive(PartialEq, Eq)]
enum Effect {
    Reads,
    Writes,
}

/// Defines [`OwnOperation`] from one entry for each operation. A call evaluates the parts of its entry in order:
///
/// * `input` decodes the body. An operation that takes no input, or passes the body on, leaves it out.
/// * `needs` is the [`Declaration`] of the permissions and the audit line.
/// * `run` returns the JSON of the output. It is evaluated only if the caller is admitted.
///
/// The first line names the variables that the parts can use.
macro_rules! operations {
    (
        |$services:ident, $access:ident, $call:ident, $body:ident, $input:ident|
        $($name:ident: $effect:ident { $(input: $decode:expr,)? needs: $needs:expr, run: $run:expr, })*
    ) => {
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

            const fn effect(self) -> Effect {
                match self {
                    $(Self::$name => Effect::$effect),*
                }
            }

            async fn run(self, $services: &Services, caller: &Caller, $body: &Bytes) -> Result<Authorized<Bytes>, ApiError> {
                let $access = &Access::new($services, caller);
                let $call = Call { name: self.permission(), access: $access, body: $body };
                match self {
                    $(Self::$name => {
                        $(let $input = $decode?;)?
                        let admitted = $access.admit(&$needs)?;
                        admitted.finish(Box::pin(async { $run }).await)
                    })*
                }
            }
        }
    };
}

// Most operations need the action of AWS that reveals or changes the same.
operations! {
    |services, access, call, body, input|
    AddFault: Writes {
        input: parse::<FaultRule>(body),
        needs: Declaration::new(call.name, call.audited(), call.name, access.stream_named(&input.stream_name)),
        run: output(&faults::add(services, input)?),
    }
    ApplyManifests: Writes {
        input: ManifestRequest::parse_apply(body),
        needs: input.declare(access, call.name),
        run: input.run(services, access).await,
    }
    CheckRecord: Reads {
        input: parse::<CheckRecordInput>(body),
        needs: call.on_stream(Audit::Never, Action::GetRecords, &input.stream_name),
        run: output(&check_record::check(services, &input).await?),
    }
    ClearFaults: Writes {
        input: parse::<faults::ClearFaultsInput>(body),
        needs: match &input.stream_name {
            Some(stream) => Declaration::new(call.name, call.audited(), OwnOperation::AddFault.permission(), access.stream_named(stream)),
            None => Declaration::for_every_caller(call.name, call.audited()),
        },
        run: output(&faults::clear(services, access, &input)?),
    }
    DeleteManifests: Writes {
        input: ManifestRequest::parse_delete(body),
        needs: input.declare(access, call.name),
        run: input.run(services, access).await,
    }
    DescribeFormat: Reads {
        input: parse::<DescribeFormatInput>(body),
        needs: {
            let action = if input.is_producer { Action::PutRecords } else { Action::GetRecords };
            call.on_stream(Audit::Never, action, &input.stream_name)
        },
        run: output(&format::describe(services, &input).await?),
    }
    DescribePositions: Reads {
        input: parse::<DescribePositionsInput>(body),
        needs: call.on_stream(Audit::Never, Action::ListStreamConsumers, &input.stream_name),
        run: output(&failover::describe_positions(services, &input).await?),
    }
    DescribePurge: Reads {
        input: parse::<DescribePurgeInput>(body),
        needs: call.on_stream(Audit::Never, Action::DescribeStreamSummary, &input.stream_name),
        run: output(&purge::describe(services, &input)?),
    }
    DescribeReplay: Reads {
        input: parse::<DescribeReplayInput>(body),
        needs: call.on_pipe(Audit::Never, dead_letters::HANDLE, &input.pipe_name),
        run: output(&dead_letters::describe_replay(services, access, &input).await?),
    }
    DescribeShardStatus: Reads {
        input: parse::<status::ShardInput>(body),
        needs: call.on_stream(Audit::Never, Action::DescribeStreamSummary, &input.stream_name),
        run: output(&status::shard(services, access, input).await?),
    }
    DescribeStreamHistory: Reads {
        input: parse::<status::HistoryInput>(body),
        needs: call.on_stream(Audit::Never, Action::DescribeStreamSummary, &input.stream_name),
        run: output(&status::history(services, access, input).await?),
    }
    DescribeStreamStatus: Reads {
        input: parse::<status::StreamInput>(body),
        needs: call.on_stream(Audit::Never, Action::DescribeStreamSummary, &input.stream_name),
        run: output(&status::describe(services, access, input).await?),
    }
    DiscardDeadLetters: Writes {
        input: parse::<HandleDeadLettersInput>(body),
        needs: call.on_pipe(call.audited(), dead_letters::HANDLE, &input.pipe_name),
        run: output(&dead_letters::discard(services, access, &input).await?),
    }
    FailOver: Writes {
        input: parse::<FailOverInput>(body),
        needs: {
            let audit = if input.dry_run { Audit::Never } else { call.audited() };
            call.on_pipe(audit, OwnOperation::UpdatePipe.permission(), &input.pipe_name)
        },
        run: output(&failover::fail_over(services, access, &input).await?),
    }
    FindOriginal: Reads {
        input: parse::<FindOriginalInput>(body),
        needs: call.on_stream(Audit::Never, Action::ListStreamConsumers, &input.stream_name),
        run: output(&failover::find_original(services, &input).await?),
    }
    GetManifests: Reads {
        input: parse(body).map(ManifestRequest::Get),
        needs: input.declare(access, call.name),
        run: input.run(services, access).await,
    }
    ListConsumers: Reads {
        input: parse::<consumers::ListConsumersInput>(body),
        needs: match &input.stream_name {
            Some(stream) => call.on_stream(Audit::Never, Action::ListStreamConsumers, stream),
            None => Declaration::for_every_caller(call.name, Audit::Never),
        },
        run: output(&consumers::list(services, access, input).await?),
    }
    ListDeadLetters: Reads {
        input: parse::<ListDeadLettersInput>(body),
        needs: call.on_pipe(call.audited(), Action::GetRecords.permission(), &input.pipe_name),
        run: output(&dead_letters::list(services, access, input).await?),
    }
    ListFaults: Reads {
        needs: Declaration::for_every_caller(call.name, Audit::Never),
        run: output(&faults::list(services, access)),
    }
    ListPipes: Reads {
        needs: Declaration::for_every_caller(call.name, Audit::Never),
        run: output(&pipes::list_as_asked(services, access, body).await?),
    }
    ListPipeState: Reads {
        needs: Declaration::new(call.name, Audit::Never, call.name, access.all_streams()),
        run: output(&pipes::list_state(services, access, body).await?),
    }
    ListPodStatus: Reads {
        needs: Declaration::for_every_caller(call.name, Audit::Never),
        run: output(&status::pods(services, access).await),
    }
    ListStreamStatus: Reads {
        needs: Declaration::for_every_caller(call.name, Audit::Never),
        run: output(&status::list(services, access).await?),
    }
    PurgeStream: Writes {
        input: parse::<purge::PurgeInput>(body),
        needs: call.on_stream(call.audited(), Action::DeleteStream, &input.stream_name),
        run: output(&purge::purge(services, &input).await?),
    }
    ReplayDeadLetters: Writes {
        input: parse::<HandleDeadLettersInput>(body),
        needs: call.on_pipe(call.audited(), dead_letters::HANDLE, &input.pipe_name),
        run: output(&dead_letters::replay(services, access, &input).await?),
    }
    ResetConsumer: Writes {
        input: parse::<consumer_reset::ResetConsumerInput>(body),
        needs: {
            let action = TableOperation::BatchWriteItem.permission();
            Declaration::new(call.name, call.audited(), action, access.table(&input.consumer_name))
        },
        run: output(&consumer_reset::reset(services, access, input).await?),
    }
    // A search changes nothing, but a person reads records with it. The log omits the request, whose terms are parts of records.
    SearchRecords: Reads {
        input: parse::<SearchInput>(body),
        needs: call.on_stream(Audit::Always(Vec::new()), Action::GetRecords, &input.stream_name),
        run: output(&records::search(services, access, input).await?),
    }
    StorePositions: Writes {
        input: parse::<StorePositionsInput>(body),
        needs: {
            let audit = Audit::Routine(input.mirror_name.clone().into_bytes());
            Declaration::new(call.name, audit, OwnOperation::WritePipeState.permission(), access.all_streams())
        },
        run: output(&failover::store_positions(services, input).await?),
    }
    UpdatePipe: Writes {
        input: parse::<UpdatePipeInput>(body),
        needs: call.on_pipe(call.audited(), call.name, &input.pipe_name),
        run: pipes::update(services, access, &input, body).await,
    }
    WritePipeState: Writes {
        input: PipeWrite::parse(body),
        needs: Declaration::new(call.name, input.audit(), call.name, access.all_streams()),
        run: pipes::write_state(services, access, &input, body).await,
    }
}

/// A call whose caller is not admitted yet.
struct Call<'a> {
    /// The name in permissions and in the audit log.
    name: &'static str,
    access: &'a Access<'a>,
    body: &'a [u8],
}

impl<'a> Call<'a> {
    fn audited(&self) -> Audit {
        Audit::Always(self.body.to_vec())
    }

    fn on_stream(&self, audit: Audit, action: Action, stream: &str) -> Declaration<'a> {
        let target = self.access.stream_named(stream);
        Declaration::new(self.name, audit, action.permission(), target)
    }

    fn on_pipe(&self, audit: Audit, action: &'static str, pipe: &str) -> Declaration<'a> {
        Declaration::new(self.name, audit, action, self.access.pipe_to_look_up(pipe))
    }
}

/// Whether an operation of Kinesis, or one of Anabranch's own, is known to change nothing.
pub fn is_read_only(operation: &str) -> bool {
    match OwnOperation::from_name(operation) {
        Some(operation) => operation.effect() == Effect::Reads,
        None => Action::from_name(operation).is_some_and(Action::is_read_only),
    }
}

/// Executes an operation, and returns its output as JSON.
pub(crate) async fn execute(
    services: &Arc<Services>,
    caller: &Caller,
    operation: OwnOperation,
    body: &Bytes,
) -> Result<Authorized<Bytes>, ApiError> {
    let checked = match operation {
        OwnOperation::ApplyManifests if caller.has_admin_key() => own_limits::check_size(body),
        _ => own_limits::check(body),
    };
    let is_long = match (operation, checked) {
        // The state of a window needs the wider `pipe_limits`, which are checked after the permission and before the decoding.
        // Ordinary checkpoints and leases must not wait for searches.
        (OwnOperation::ListPipeState | OwnOperation::WritePipeState, checked) => checked.is_err(),
        (_, Err(exceeded)) => return Err(exceeded),
        (OwnOperation::ApplyManifests | OwnOperation::SearchRecords, _) => true,
        _ => body.len() > SMALL_REQUEST_BYTES_MAX,
    };
    if matches!(
        operation,
        OwnOperation::DeleteManifests
            | OwnOperation::FailOver
            | OwnOperation::PurgeStream
            | OwnOperation::UpdatePipe
    ) {
        services.pipe_orders.note();
    }
    let call = {
        let services = Arc::clone(services);
        let caller = caller.clone();
        let body = body.clone();
        Box::pin(async move { operation.run(&services, &caller, &body).await })
    };
    if is_long {
        services.long_calls.run(caller, body.len(), call).await
    } else {
        call.await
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
