//! Errors of a call to a Kinesis endpoint, worded for users of the command line.

use std::time::Duration;

use anabranch_wire::{ApiError, ErrorKind};

use super::hint;

/// Why a call failed. [`CallError::is_throttling`] and [`CallError::is_transient`] say whether to retry it.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// No connection to the endpoint.
    #[error("cannot connect to {endpoint}: {reason}")]
    Connect {
        endpoint: String,
        /// Reason from the operating system or the TLS library.
        reason: std::io::Error,
    },
    /// The credentials or the region contain characters that a signature cannot hold.
    #[error("cannot sign the request: {0}")]
    Unsignable(String),
    /// The connection broke, or the response is not HTTP.
    #[error("{action}: connection lost: {source}")]
    Broken {
        action: &'static str,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error("{action}: no response within {} s", after.as_secs())]
    TimedOut {
        action: &'static str,
        after: Duration,
    },
    #[error("{action}: the response has stalled for {} s", after.as_secs())]
    Stalled {
        action: &'static str,
        after: Duration,
    },
    /// The service returned an error.
    #[error("{action}: {name}{}{message}", if message.is_empty() { "" } else { ": " })]
    Refused {
        action: &'static str,
        /// HTTP status code.
        status: u16,
        /// The error type as the service wrote it. Another server may have types that [`ErrorKind`] lacks.
        name: String,
        message: String,
    },
    /// The response does not match the API.
    #[error("{action}: invalid response: {reason}")]
    Unreadable {
        action: &'static str,
        reason: String,
    },
}

impl CallError {
    /// The error type for display, if the service returned one.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Refused { name, .. } => Some(name),
            _ => None,
        }
    }

    /// The error type, if the service returned a known one.
    pub fn kind(&self) -> Option<ErrorKind> {
        self.name().and_then(ErrorKind::from_name)
    }

    pub fn is(&self, kind: ErrorKind) -> bool {
        self.kind() == Some(kind)
    }

    /// Whether the service throttled the call. The call had no effect, so a retry is always safe.
    pub fn is_throttling(&self) -> bool {
        match self.kind() {
            Some(
                ErrorKind::ProvisionedThroughputExceededException
                | ErrorKind::ThrottlingException
                | ErrorKind::SlowDown,
            ) => true,
            // AWS uses this type both for exceeded call rates and for exhausted quotas. Only the former is worth a retry.
            Some(ErrorKind::LimitExceededException) => {
                matches!(self, Self::Refused { message, .. } if message.contains("Rate exceeded"))
            }
            _ => false,
        }
    }

    /// Whether the service does not know the access key, or has another secret for it. The call had no effect.
    pub fn is_rejected_key(&self) -> bool {
        matches!(
            self.kind(),
            Some(ErrorKind::UnrecognizedClientException | ErrorKind::InvalidSignatureException)
        )
    }

    /// Whether the call names a position in a shard that has lost all its records. The children of the shard have the next ones.
    pub fn is_lost_shard(&self) -> bool {
        self.is(ErrorKind::ResourceNotFoundException)
            && matches!(self, Self::Refused { message, .. } if message.contains(ApiError::LOST_SHARD))
    }

    /// Whether the call has made no progress for the timeout of the client.
    pub fn is_timeout(&self) -> bool {
        matches!(self, Self::TimedOut { .. } | Self::Stalled { .. })
    }

    /// Whether a retry may succeed. The failed call may already have taken effect.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Connect { .. }
            | Self::Broken { .. }
            | Self::TimedOut { .. }
            | Self::Stalled { .. } => true,
            Self::Refused { status, .. } => *status >= 500 || self.is_throttling(),
            Self::Unreadable { .. } | Self::Unsignable(_) => false,
        }
    }

    /// Whether the service may have carried out the call although it failed.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Connect { .. } | Self::Unsignable(_) => false,
            Self::Broken { .. }
            | Self::TimedOut { .. }
            | Self::Stalled { .. }
            | Self::Unreadable { .. } => true,
            Self::Refused { status, .. } => *status >= 500 && !self.is_throttling(),
        }
    }

    /// What the user can do about the error, if known.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::Connect { endpoint, reason } => Some(hint::for_no_connection(endpoint, reason)),
            Self::Refused { status: 413, .. } => Some(
                "the request is too large for the server, or for a proxy in front of it".to_owned(),
            ),
            Self::Refused { message, .. } => {
                hint::for_error(self.kind()?, message).map(str::to_owned)
            }
            Self::Unreadable { .. } => {
                Some("check that --endpoint-url is a Kinesis endpoint".to_owned())
            }
            Self::TimedOut { .. } | Self::Stalled { .. } => {
                Some("increase --timeout, or check the server's log".to_owned())
            }
            Self::Broken { .. } | Self::Unsignable(_) => None,
        }
    }
}
