//! Turns the YAML of the manifest editor into JSON, with the parser that reads manifest files.

use std::sync::Arc;

use anabranch_user_files::{Yaml, YamlError};
use anabranch_wire::{ApiError, ErrorKind};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde_json::Value;

use crate::api::{refused, succeeded};

const BODY_BYTES_MAX: usize = 256 << 10;
/// A few aliases can stand for more values than a gateway has memory for.
const VALUES_MAX: usize = 100_000;

/// Takes the YAML as a JSON string, and returns the list of its documents.
pub(crate) async fn read(
    State(state): State<Arc<crate::State>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let caller = match state.caller(&headers).await {
        Ok(Some(caller)) => caller,
        Ok(None) => return StatusCode::UNAUTHORIZED.into_response(),
        Err(error) => return refused(&error),
    };
    if body.len() > BODY_BYTES_MAX {
        return refused(&too_large(&format!("{} KiB", BODY_BYTES_MAX >> 10)));
    }
    // With aliases, a short text needs as much memory as the longest.
    let calls = &state.console.gateway.services.long_calls;
    match calls
        .run(&caller, BODY_BYTES_MAX, async move { to_json(&body) })
        .await
    {
        Ok(json) => succeeded(&headers, json),
        Err(error) => refused(&error),
    }
}

fn to_json(body: &[u8]) -> Result<Bytes, ApiError> {
    let text: String =
        serde_json::from_slice(body).map_err(|_| invalid("Send the YAML as a JSON string."))?;
    let documents = Yaml::with_values_max(&text, VALUES_MAX).map(|document| match document {
        Ok(document) => Ok(document.value().clone()),
        Err(YamlError::TooLarge { .. }) => Err(too_large(&format!("{VALUES_MAX} values"))),
        Err(error) => Err(invalid(format!("The manifest is not valid YAML: {error}"))),
    });
    let mut documents: Vec<Value> = documents.collect::<Result<_, _>>()?;
    documents.retain(|document| !document.is_null());
    Ok(Value::Array(documents).to_string().into())
}

fn too_large(limit: &str) -> ApiError {
    invalid(format!(
        "The manifest has more than {limit}: use `anabranch apply -f FILE`."
    ))
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorKind::ValidationException, message)
}
