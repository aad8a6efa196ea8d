//! HTTP for the bucket: types the error responses, and reads the listings.

use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use reqwest::Client;

use super::listing::Format;
use crate::aws::Refusal;
use crate::transfer::{Pace, lasting, transfer};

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
        let mut received = transfer(&self.0, request, Pace::BUCKET).await?;
        let status = received.status;
        // The library repeats a request after the other errors.
        if matches!(status.as_u16(), 301 | 400..=407 | 410..=428 | 501) {
            return Err(lasting(Refusal::of(status, &received.body)));
        }
        let Some(format) = listing.filter(|_| status.is_success()) else {
            return Ok(received.into());
        };
        let page = format.parse(&received.body).map_err(lasting)?;
        received.body = format.empty_listing().into();
        let mut response = HttpResponse::from(received);
        response.extensions_mut().insert(page);
        Ok(response)
    }
}
