//! Turns the YAML of the manifest editor into JSON, with the parser that reads manifest files.

use std::sync::Arc;

use anabranch_user_files::{Document, Yaml, YamlError};
use anabranch_wire::{ApiError, ErrorKind};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde_json::Value;

use crate::api::{refused, succeeded};

const BODY_BYTES_MAX: usize = 256 << 10;

/// Takes the YAML as a JSON string, and returns the list of its documents.
pub(crate) async fn read(
    State(state): State<Arc<crate::State>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    match state.caller(&headers).await {
        Ok(Some(_)) => {}
        Ok(None) => return StatusCode::UNAUTHORIZED.into_response(),
        Err(error) => return refused(&error),
    }
    let invalid =
        |message: String| refused(&ApiError::new(ErrorKind::ValidationException, message));
    if body.len() > BODY_BYTES_MAX {
        let kibibytes = BODY_BYTES_MAX >> 10;
        return invalid(format!(
            "The manifest has more than {kibibytes} KiB: use `anabranch apply -f FILE`."
        ));
    }
    let Ok(text) = serde_json::from_slice::<String>(&body) else {
        return invalid("Send the YAML as a JSON string.".to_owned());
    };
    match documents(&text) {
        Ok(documents) => succeeded(&headers, Value::Array(documents).to_string().into()),
        Err(error) => invalid(format!("The manifest is not valid YAML: {error}")),
    }
}

fn documents(text: &str) -> Result<Vec<Value>, YamlError> {
    let yaml = Yaml::new(text)?;
    yaml.documents()
        .filter(|document| !document.as_ref().is_ok_and(Document::is_empty))
        .map(|document| document?.to_json())
        .collect()
}
