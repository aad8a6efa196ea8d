//! Typed error responses of object stores, and the HTTP client that pipes give to `object_store`.

use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use reqwest::{Method, StatusCode};
use serde::Deserialize;

use super::shorten;
use crate::transfer::{Pace, lasting, transfer};

/// The code for a signature whose time is more than 15 minutes off.
const CLOCK_SKEW: &str = "RequestTimeTooSkewed";

/// An error response. The library keeps the status and the body of those that it has no variant for in a private type.
/// Source: <https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html>
#[derive(Debug, thiserror::Error)]
#[error("{status}: {reason}")]
pub struct Refusal {
    pub status: StatusCode,
    pub code: String,
    reason: String,
}

impl Refusal {
    pub(crate) fn of(status: StatusCode, body: &[u8]) -> Self {
        let parsed = quick_xml::de::from_str::<ErrorBody>(&String::from_utf8_lossy(body));
        let ErrorBody { code, message } = parsed.unwrap_or_default();
        // The other members can repeat the request with its session token.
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

    pub(crate) fn is_archived(&self) -> bool {
        self.code == "InvalidObjectState"
    }

    /// Whether the request was damaged or delayed on its way.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(
            &*self.code,
            "RequestTimeout" | "IncompleteBody" | "BadDigest"
        )
    }

    pub(crate) fn is_bad_token(&self) -> bool {
        matches!(
            &*self.code,
            "ExpiredToken" | "InvalidToken" | "TokenRefreshRequired"
        )
    }

    pub(crate) fn is_web_page(&self) -> bool {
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

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ErrorBody {
    code: String,
    message: String,
}

/// Which responses become a [`Refusal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusals {
    /// Those that the library has no variant for.
    Untyped,
    /// Also those about credentials, missing objects and ranges.
    All,
}

/// An HTTP client whose requests fail when they stall or trickle.
#[derive(Clone, Debug)]
pub struct Transport {
    client: reqwest::Client,
    refusals: Refusals,
}

impl Transport {
    pub fn new(client: reqwest::Client, refusals: Refusals) -> Self {
        Self { client, refusals }
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_put = request.method() == Method::PUT;
        let takes_all = self.refusals == Refusals::All;
        let mut received = transfer(&self.client, request, Pace::PIPE).await?;
        let status = received.status;
        let is_refusal = match status.as_u16() {
            301 | 400 | 403 | 501 => true,
            404 => is_put || takes_all,
            401 | 416 => takes_all,
            _ => false,
        };
        if !is_refusal {
            return Ok(received.into());
        }
        let refusal = Refusal::of(status, &received.body);
        if status == StatusCode::FORBIDDEN && !refusal.is_clock_skew() && !takes_all {
            // The library has a variant for it.
            received.body = refusal.reason.into();
            return Ok(received.into());
        }
        Err(lasting(refusal))
    }
}
