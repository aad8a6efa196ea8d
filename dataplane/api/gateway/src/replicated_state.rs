//! Sends requests to the replicated state, which stores the lease tables, the state of pipes and the console sign-outs. An
//! internal stream with one shard replicates that state, and the first request creates the stream.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::InternalStream;
use anabranch_domain::Backoff;
use anabranch_domain::catalog::Stream;
use anabranch_domain::names::TABLES_STREAM;
use anabranch_shard_api::{StateError, StateRequest, StateResponse};
use anabranch_wire::{ApiError, ErrorKind};
use bytes::Bytes;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use crate::request::errors::tables_unavailable;
use crate::services::Services;

/// How long a request waits while the stream is created or has no leader. Shorter than the timeouts of the SDKs.
const TIME_LIMIT: Duration = Duration::from_secs(8);
/// The pause before a request is sent again. It doubles up to the maximum.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(20);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(320);

/// The body of a response with which the state rejects a request.
#[derive(Deserialize)]
struct Refusal {
    message: String,
}

/// Sends a request to the state that contains the tables, until it is executed or until the time limit.
pub async fn send_to_tables(
    services: &Services,
    request: StateRequest,
) -> Result<StateResponse, StateError> {
    let deadline = Instant::now() + TIME_LIMIT;
    let mut backoff = Backoff::new(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
    loop {
        let stream = stream(services, deadline).await?;
        let shard = stream.shards.values().next().expect("it has its shard");

        let result = services
            .states
            .execute(&stream, shard, request.clone())
            .await;
        let pause = backoff.next_delay();
        match result {
            Err(StateError::NotLeader { .. } | StateError::Unavailable(_))
                if Instant::now() + pause < deadline =>
            {
                sleep(pause).await;
            }
            result => return result,
        }
    }
}

/// Executes an operation on the state of pipes or on the sign-outs, and returns its output. Failures become errors of the API.
pub(crate) async fn send_to_state(
    services: &Services,
    operation: &str,
    body: Bytes,
) -> Result<Bytes, ApiError> {
    let request = StateRequest {
        operation: operation.to_owned(),
        body,
    };
    let response = send_to_tables(services, request)
        .await
        .map_err(|error| tables_unavailable(&error))?;
    if response.is_ok {
        return Ok(response.body);
    }

    let refusal: Refusal = serde_json::from_slice(&response.body)
        .map_err(|error| ApiError::new(ErrorKind::SerializationException, error.to_string()))?;
    Err(ApiError::new(
        ErrorKind::ValidationException,
        refusal.message,
    ))
}

/// The stream that replicates the tables. Creates it if it does not exist.
async fn stream(services: &Services, deadline: Instant) -> Result<Arc<Stream>, StateError> {
    let tables = InternalStream {
        name: TABLES_STREAM,
        shard_count: 1,
    };
    let catalog = &*services.catalog;
    let stream = tables.wait_or_create(catalog, &*services.entropy, deadline);
    stream.await
}
