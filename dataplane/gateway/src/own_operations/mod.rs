//! Anabranch's own operations, for its command line, its console and the workers of pipes. AWS has no such operations.
//!
//! The body is JSON, and a request is signed like one of Kinesis.

mod consumer_reset;
mod consumers;
mod pipe_catalog;
mod pipes;
mod records;
mod status;

use anabranch_domain::access::Caller;
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_wire::{ApiError, ErrorKind};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub(crate) use pipe_catalog::CatalogOperation;
pub(crate) use pipes::{reports as pipe_reports, send as send_to_state};

use crate::audit::AuditedCall;
use crate::services::Services;

macro_rules! operations {
    ($($name:ident),* $(,)?) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum OwnOperation {
            $($name),*
        }

        impl OwnOperation {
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
    DescribeShardStatus,
    DescribeStreamHistory,
    DescribeStreamStatus,
    ListConsumers,
    ListPipes,
    ListPipeState,
    ListPodStatus,
    ListStreamStatus,
    ResetConsumer,
    SearchRecords,
    UpdatePipe,
    WritePipeState,
}

impl OwnOperation {
    /// Whether the audit log has each call: it changes something, or shows the content of records.
    pub(crate) const fn is_audited(self) -> bool {
        matches!(
            self,
            Self::ResetConsumer | Self::SearchRecords | Self::UpdatePipe
        )
    }

    /// Whether the operation changes nothing.
    pub(crate) const fn is_read_only(self) -> bool {
        !matches!(
            self,
            Self::ResetConsumer | Self::UpdatePipe | Self::WritePipeState
        )
    }
}

/// Executes an operation, and returns its output as JSON.
pub(crate) async fn execute(
    services: &Services,
    caller: &Caller,
    operation: OwnOperation,
    body: &Bytes,
) -> Result<Bytes, ApiError> {
    let audited = operation.is_audited();
    let audited = audited
        .then(|| AuditedCall::begin(caller.user_arn().as_str(), operation.permission(), body));
    let result = run(services, caller, operation, body).await;
    if let Some(audited) = audited {
        audited.end(result.as_ref().err());
    }
    result
}

async fn run(
    services: &Services,
    caller: &Caller,
    operation: OwnOperation,
    body: &Bytes,
) -> Result<Bytes, ApiError> {
    match operation {
        OwnOperation::ListConsumers => output(&consumers::list(services, caller, body).await?),
        OwnOperation::ResetConsumer => {
            output(&consumer_reset::reset(services, caller, body).await?)
        }
        OwnOperation::ListPipeState | OwnOperation::WritePipeState => {
            pipes::state(services, caller, operation, body.clone()).await
        }
        OwnOperation::ListPipes => output(&pipes::list(services, caller).await?),
        OwnOperation::UpdatePipe => pipes::update(services, caller, body).await,
        OwnOperation::ListPodStatus => output(&status::pods(services, caller).await),
        OwnOperation::ListStreamStatus => output(&status::list(services, caller).await?),
        OwnOperation::DescribeStreamStatus => {
            output(&status::describe(services, caller, body).await?)
        }
        OwnOperation::DescribeStreamHistory => {
            output(&status::history(services, caller, body).await?)
        }
        OwnOperation::DescribeShardStatus => output(&status::shard(services, caller, body).await?),
        OwnOperation::SearchRecords => output(&records::search(services, caller, body).await?),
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

fn find_stream<'a>(
    snapshot: &'a Snapshot,
    name: &str,
) -> Result<&'a std::sync::Arc<Stream>, ApiError> {
    let stream = snapshot.streams.get(name);
    stream.ok_or_else(|| {
        let message = format!("Stream {name} does not exist.");
        ApiError::new(ErrorKind::ResourceNotFoundException, message)
    })
}
