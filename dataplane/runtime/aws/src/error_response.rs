//! The error responses of object stores, and a way to find a typed error among the causes of another.

use std::error::Error;
use std::io;

use reqwest::StatusCode;
use serde::Deserialize;

/// The code for a signature whose time is more than 15 minutes off.
const CLOCK_SKEW: &str = "RequestTimeTooSkewed";
/// A message quotes at most this much of a response.
const QUOTED_CHARS_MAX: usize = 500;

/// An error response of an object store.
///
/// `object_store` has variants for only a few errors. It keeps the status and the body of the others in a private type.
/// Source: <https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html>
#[derive(Debug, thiserror::Error)]
#[error("{status}: {reason}")]
pub struct ErrorResponse {
    pub status: StatusCode,
    /// The error code, such as `NoSuchBucket`. It is empty if the body is not an XML error.
    pub code: String,
    pub(crate) reason: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ErrorBody {
    code: String,
    message: String,
}

impl ErrorResponse {
    pub fn parse(status: StatusCode, body: &[u8]) -> Self {
        let parsed = quick_xml::de::from_str::<ErrorBody>(&String::from_utf8_lossy(body));
        let ErrorBody { code, message } = parsed.unwrap_or_default();
        // The other elements of an XML error are left out, because they can repeat the request with its session token.
        let reason = match code.as_str() {
            "" => shorten(body),
            _ => shorten(format!("{code}: {message}").as_bytes()),
        };
        Self {
            status,
            code,
            reason,
        }
    }

    /// Whether the object is in an archive storage class, from which it cannot be read.
    pub fn is_archived(&self) -> bool {
        self.code == "InvalidObjectState"
    }

    /// Whether the request was damaged or delayed on its way.
    pub fn is_transient(&self) -> bool {
        matches!(
            &*self.code,
            "RequestTimeout" | "IncompleteBody" | "BadDigest"
        )
    }

    pub fn is_bad_token(&self) -> bool {
        matches!(
            &*self.code,
            "ExpiredToken" | "InvalidToken" | "TokenRefreshRequired"
        )
    }

    /// Whether the body is HTML, which suggests that a proxy has answered instead of the store.
    pub fn is_web_page(&self) -> bool {
        self.code.is_empty() && self.reason.to_ascii_lowercase().contains("<html")
    }

    pub fn is_clock_skew(&self) -> bool {
        self.code == CLOCK_SKEW
    }

    pub fn is_wrong_region(&self) -> bool {
        self.status == 301 || self.code == "AuthorizationHeaderMalformed"
    }

    pub fn is_missing_bucket(&self) -> bool {
        matches!(&*self.code, "NoSuchBucket" | "ContainerNotFound")
    }
}

/// The start of a response, to quote in a message.
pub(crate) fn shorten(body: &[u8]) -> String {
    String::from_utf8_lossy(body)
        .chars()
        .take(QUOTED_CHARS_MAX)
        .collect()
}

/// The first error of type `T` among `error` and its causes.
pub fn cause<'a, T: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a T> {
    let mut causes = std::iter::successors(Some(error), |error| {
        // `io::Error::source` skips the error that it wraps, and returns the source of the wrapped error.
        match error
            .downcast_ref::<io::Error>()
            .and_then(io::Error::get_ref)
        {
            Some(wrapped) => Some(wrapped as &(dyn Error + 'static)),
            None => (*error).source(),
        }
    });
    causes.find_map(<dyn Error>::downcast_ref)
}
