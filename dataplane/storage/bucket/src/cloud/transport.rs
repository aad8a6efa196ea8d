//! The HTTP client that the bucket gives to `object_store`. It adds deadlines, types the error responses, and parses the listings.

use anabranch_aws::ErrorResponse;
use anabranch_aws::transfer::{MinRate, non_retryable, send};
use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use reqwest::Client;

use super::listing::Format;

#[derive(Clone, Debug)]
pub(crate) struct CloudTransport(pub Client);

impl HttpConnector for CloudTransport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for CloudTransport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let listing = Format::of_query(request.uri().query().unwrap_or_default());
        let mut received = send(&self.0, request, MinRate::BUCKET).await?;
        let status = received.status;
        // `object_store` retries after all other errors.
        if matches!(status.as_u16(), 301 | 400..=407 | 410..=428 | 501) {
            return Err(non_retryable(ErrorResponse::parse(status, &received.body)));
        }
        let Some(format) = listing.filter(|_| status.is_success()) else {
            return Ok(received.into());
        };

        // `object_store` gets an empty listing. The real page reaches `Cloud::list` as an extension of the response.
        let page = format.parse(&received.body).map_err(non_retryable)?;
        received.body = format.empty_listing().into();
        let mut response = HttpResponse::from(received);
        response.extensions_mut().insert(page);
        Ok(response)
    }
}
