//! The HTTP client that the targets of pipes give to `object_store`. It adds deadlines and typed error responses.

use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use reqwest::{Method, StatusCode};

use crate::ErrorResponse;
use crate::transfer::{MinRate, non_retryable, send};

/// Which error responses become an [`ErrorResponse`]. `object_store` handles the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConvertErrors {
    /// The errors that `object_store` has no variant for.
    Untyped,
    /// Also the errors about credentials, missing objects and ranges.
    All,
}

/// An HTTP client whose requests fail when they stall or trickle.
#[derive(Clone, Debug)]
pub struct Transport {
    client: reqwest::Client,
    convert: ConvertErrors,
}

impl Transport {
    pub fn new(client: reqwest::Client, convert: ConvertErrors) -> Self {
        Self { client, convert }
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
        let mut received = send(&self.client, request, MinRate::PIPE).await?;

        let status = received.status;
        let converts_all = self.convert == ConvertErrors::All;
        let is_converted = match status.as_u16() {
            301 | 400 | 403 | 501 => true,
            404 => is_put || converts_all,
            401 | 416 => converts_all,
            _ => false,
        };
        if !is_converted {
            return Ok(received.into());
        }

        let error = ErrorResponse::parse(status, &received.body);
        if status == StatusCode::FORBIDDEN && !error.is_clock_skew() && !converts_all {
            // `object_store` has a variant for a denied request. It quotes the body, which must not show a session token.
            received.body = error.reason.into();
            return Ok(received.into());
        }
        Err(non_retryable(error))
    }
}
