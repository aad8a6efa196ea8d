//! Errors of the DynamoDB API.

use anabranch_shard_api::StateError;
use anabranch_wire::dynamodb::limits::InvalidRequest;
use bytes::Bytes;
use dynoxide::DynoxideError;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Why a request has failed.
pub(crate) enum Refusal {
    /// The client receives this error.
    Client(Bytes),
    /// The database in memory failed.
    Internal(String),
}

impl Refusal {
    /// An error of the given type, such as `ValidationException`.
    pub(crate) fn new(kind: &str, message: &str) -> Self {
        let body = serde_json::json!({
            "__type": format!("com.amazonaws.dynamodb.v20120810#{kind}"),
            "message": message,
        });
        Self::Client(body.to_string().into())
    }

    pub(crate) fn invalid(message: &str) -> Self {
        Self::new("ValidationException", message)
    }

    pub(crate) fn into_internal(self) -> Self {
        Self::Internal(self.into_state_error().to_string())
    }

    pub(crate) fn into_state_error(self) -> StateError {
        match self {
            Self::Client(body) => StateError::Failed(String::from_utf8_lossy(&body).into_owned()),
            Self::Internal(text) => StateError::Failed(text),
        }
    }
}

impl From<InvalidRequest> for Refusal {
    fn from(invalid: InvalidRequest) -> Self {
        Self::Client(invalid.body())
    }
}

impl From<DynoxideError> for Refusal {
    fn from(error: DynoxideError) -> Self {
        if error.status_code() >= 500 {
            return Self::Internal(error.to_string());
        }
        let error = match error {
            // The writes of single items have this prefix, like all errors of AWS's newer validation.
            DynoxideError::EnvelopedValidation(text) => {
                DynoxideError::ValidationException(format!("1 validation error detected: {text}"))
            }
            error => error,
        };
        Self::Client(error.to_json().into())
    }
}

pub(crate) fn to_json(value: &impl Serialize) -> Result<Bytes, Refusal> {
    let json = serde_json::to_vec(value).map_err(|error| Refusal::Internal(error.to_string()))?;
    // Stored values stay in memory, so they must not keep spare capacity.
    Ok(json.into_boxed_slice().into())
}

/// Parses a request. The library marks some errors with a prefix that selects the type of the error.
pub(crate) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    serde_json::from_slice(body).map_err(|error| parse_error(&error.to_string()).into())
}

fn parse_error(text: &str) -> DynoxideError {
    let without_position = |text: &str| {
        let end = text.rfind(" at line ").unwrap_or(text.len());
        text[..end].to_owned()
    };
    let Some((marker, rest)) = text.split_once(':') else {
        return DynoxideError::SerializationException(without_position(text));
    };
    match marker {
        "VALIDATION_REQUEST" => DynoxideError::EnvelopedValidation(without_position(rest)),
        "VALIDATION" | "VALIDATION_AS_READ" => {
            DynoxideError::ValidationException(without_position(rest))
        }
        "SERIALIZATION" | "SERIALIZATION_AS_READ" => {
            DynoxideError::SerializationException(without_position(rest))
        }
        _ if text.contains("Supplied AttributeValue") || text.contains("invalid type: null") => {
            DynoxideError::ValidationException(without_position(text))
        }
        _ => DynoxideError::SerializationException(without_position(text)),
    }
}
