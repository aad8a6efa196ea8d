//! Checks permissions and rate limits of a request, then runs its operation.

use std::sync::Arc;
use std::time::Duration;

use anabranch_access::Caller;
use anabranch_domain::StreamName;
use anabranch_wire::{ApiError, Codec, ErrorKind, Request, encode};
use bytes::Bytes;
use http::HeaderMap;
use http::header::USER_AGENT;
use tokio::time::{Instant, sleep};

use super::control_plane::{self, ControlPlaneOutcome};
use super::{
    channels, get_records, get_shard_iterator, put_record, put_records, receive_queue_records,
    settle_queue_records, subscribe_to_shard,
};
use crate::access::{self, Access, Admitted, Authorized};
use crate::operations::OperationOutput;
use crate::operations::injection::Injection;
use crate::request::addressing::StreamAddress;
use crate::request::call_rates;
use crate::request::errors::not_implemented;
use crate::routing::misrouted::Producer;
use crate::routing::{Invocation, Sender};
use crate::services::Services;

/// What the headers of a request say about its client.
#[derive(Clone, Copy, Debug, Default)]
pub struct Client<'a> {
    pub invocation: Option<Invocation<'a>>,
    /// Whether it is the Kinesis Producer Library.
    pub is_kpl: bool,
    /// Whether the rules with which tests make calls fail apply to it.
    pub meets_faults: bool,
}

impl<'a> Client<'a> {
    pub(crate) fn of(headers: &'a HeaderMap) -> Self {
        let agent = headers
            .get(USER_AGENT)
            .and_then(|value| value.to_str().ok());
        Self {
            invocation: Invocation::of(headers),
            is_kpl: agent.is_some_and(|it| it.contains("KinesisProducerLibrary/")),
            meets_faults: false,
        }
    }

    fn producer(&self) -> Producer {
        if self.is_kpl {
            Producer::Kpl
        } else {
            Producer::Unknown
        }
    }
}

/// How long a request for an unknown stream waits for an up-to-date catalog. With its usual three attempts, an SDK then
/// waits longer than the pause between two attempts to reach the Kubernetes API.
const CATALOG_WAIT_MAX: Duration = Duration::from_secs(4);
/// How often to check whether the catalog is up to date again.
const CATALOG_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the operation of `request`, if `caller` has the permission.
///
/// # Errors
/// The error that AWS returns. While the catalog is not up to date, a missing stream causes `ServiceUnavailable`
/// instead of `ResourceNotFoundException`, because the stream may exist by now. SDKs retry this error.
pub async fn dispatch(
    services: &Arc<Services>,
    caller: &Caller,
    codec: Codec,
    request: Request,
    client: Client<'_>,
) -> Result<OperationOutput, ApiError> {
    // This precedes the admission, which needs the resource policy of the stream.
    let has_caught_up = match stream_to_look_up(services, &request) {
        Some(stream) => services.catalog.catch_up(&stream).await,
        None => true,
    };
    let result = match admit(services, caller, &request) {
        Ok(admitted) => {
            let injection = (client.meets_faults).then(|| Injection::of(services, &request));
            let result = match injection.flatten() {
                Some(injection) => {
                    Box::pin(execute_with_faults(
                        services, caller, codec, request, client, injection,
                    ))
                    .await
                }
                None => execute(services, caller, codec, request, client, None).await,
            };
            admitted.finish(result).map(Authorized::into_output)
        }
        Err(error) => Err(error),
    };
    let is_unknown = |error: &ApiError| error.kind == ErrorKind::ResourceNotFoundException;
    if !result.as_ref().err().is_some_and(is_unknown)
        || (has_caught_up && services.catalog.is_current())
    {
        return result;
    }
    let since = Instant::now();
    while !services.catalog.is_current() && since.elapsed() < CATALOG_WAIT_MAX {
        sleep(CATALOG_POLL_INTERVAL).await;
    }
    Err(ApiError::new(
        ErrorKind::ServiceUnavailable,
        "The stream catalog is temporarily unavailable, so this stream cannot be looked up. Retry the request.",
    ))
}

/// The stream that `request` names, if the snapshot cannot serve it and the catalog may know better.
fn stream_to_look_up(services: &Services, request: &Request) -> Option<StreamName> {
    let address = StreamAddress {
        name: request.stream_name(),
        arn: request.text("StreamARN"),
    };
    let name = address.name();
    if name.is_empty() || matches!(request, Request::CreateStream(_)) {
        return None;
    }
    let snapshot = services.snapshot();
    let is_serving = snapshot.streams.get(name).is_some_and(|it| it.is_serving());
    if is_serving || !services.catalog.is_current() {
        return None;
    }
    name.parse().ok()
}

fn admit(services: &Services, caller: &Caller, request: &Request) -> Result<Admitted, ApiError> {
    let access = Access::new(services, caller);
    access.admit(&access::kinesis::declare(&access, request)?)
}

async fn execute_with_faults(
    services: &Arc<Services>,
    caller: &Caller,
    codec: Codec,
    request: Request,
    mut client: Client<'_>,
    mut injection: Injection,
) -> Result<OperationOutput, ApiError> {
    injection.before().await?;
    if injection.fails_after_store() {
        // AWS stores the retry of such a put again, and the test is meant to see these duplicates.
        client.invocation = None;
    }
    let output = execute(services, caller, codec, request, client, Some(&injection)).await?;
    injection.after(output)
}

async fn execute(
    services: &Arc<Services>,
    caller: &Caller,
    codec: Codec,
    request: Request,
    client: Client<'_>,
    injection: Option<&Injection>,
) -> Result<OperationOutput, ApiError> {
    call_rates::admit(services, &request)?;
    if channels::concerns(&request) {
        let body = Box::pin(channels::execute(services, caller, codec, request)).await?;
        return Ok(OperationOutput::Body(body));
    }
    let sender = client
        .invocation
        .map(|invocation| Sender { caller, invocation });
    match request {
        Request::PutRecord(input) => {
            let output = put_record::execute(services, sender, input).await?;
            Ok(OperationOutput::Body(encode(codec, &output)))
        }
        Request::PutRecords(input) => {
            let output =
                put_records::execute(services, sender, client.producer(), injection, input).await?;
            Ok(OperationOutput::Body(encode(codec, &output)))
        }
        Request::GetShardIterator(input) => {
            let output = get_shard_iterator::execute(services, input).await?;
            Ok(OperationOutput::Body(encode(codec, &output)))
        }
        Request::GetRecords(input) => get_records::execute(services, codec, input).await,
        Request::SubscribeToShard(input) => {
            subscribe_to_shard::execute(services, codec, input).await
        }
        // Boxed, so that the futures of puts do not grow.
        Request::ReceiveQueueRecords(input) => {
            Box::pin(receive_queue_records::execute(services, codec, input)).await
        }
        Request::ReceiveDeadLetterQueueRecords(input) => {
            Box::pin(receive_queue_records::execute_for_dead_letters(
                services, codec, input,
            ))
            .await
        }
        request if request.action().is_for_queue_records() => {
            let body = Box::pin(execute_for_queue(services, codec, request)).await?;
            Ok(OperationOutput::Body(body))
        }
        request => match control_plane::execute(services, caller, codec, request).await? {
            ControlPlaneOutcome::Completed(body) => Ok(OperationOutput::Body(body)),
            ControlPlaneOutcome::DataPlane(request) => Err(not_implemented(&request)),
        },
    }
}

async fn execute_for_queue(
    services: &Services,
    codec: Codec,
    request: Request,
) -> Result<Bytes, ApiError> {
    match request {
        Request::AcknowledgeQueueRecords(input) => {
            settle_queue_records::acknowledge(services, codec, input).await
        }
        Request::AcknowledgeDeadLetterQueueRecords(input) => {
            settle_queue_records::acknowledge_dead_letters(services, codec, input).await
        }
        Request::RestoreDeadLetterQueueRecords(input) => {
            settle_queue_records::restore_dead_letters(services, codec, input).await
        }
        Request::UpdateQueueRecordsVisibility(input) => {
            settle_queue_records::update_visibility(services, codec, input).await
        }
        Request::UpdateDeadLetterQueueRecordsVisibility(input) => {
            settle_queue_records::update_dead_letter_visibility(services, codec, input).await
        }
        request => Err(not_implemented(&request)),
    }
}
