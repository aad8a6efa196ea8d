//! Sends each record as the body of an HTTP request.

use anabranch_crds::pipe;
use anabranch_pipes_records::{Batch, Capabilities, DeliveryError, Source, Target, UserRecord};
use async_trait::async_trait;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};

use crate::connection::{Connector, HttpEndpoint};
use crate::one_by_one::{CAPABILITIES, TIMEOUT, send_each};
use crate::request_id::request_id;

#[derive(Debug)]
pub struct WebhookTarget(HttpEndpoint);

impl WebhookTarget {
    pub fn new(
        webhook: &pipe::WebhookTarget,
        connector: Connector<'_>,
    ) -> Result<Self, DeliveryError> {
        let url = match &webhook.url_from {
            Some(key) => connector.secret(key)?,
            None => webhook.url.as_deref().unwrap_or_default(),
        };
        let endpoint = connector.endpoint(url, &webhook.headers, webhook.tls.as_ref());
        Ok(Self(endpoint?.with_secret_path()))
    }

    async fn post(&self, one: Batch<'_>) -> Result<(), DeliveryError> {
        let record = &one.records[0];
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type(record)));
        let id = HeaderValue::try_from(request_id(&one)).expect("a UUID");
        headers.insert("idempotency-key", id);
        self.0
            .post(headers, record.data.0.clone(), TIMEOUT)
            .await?
            .success()
            .map(drop)
    }
}

#[async_trait]
impl Target for WebhookTarget {
    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        send_each(batch, |one| self.post(one)).await
    }

    async fn probe(&self, _: &Source) -> Result<Option<String>, DeliveryError> {
        self.0.probe().await.map(|()| None)
    }

    async fn preview(&self, _: &Batch<'_>) -> Result<String, DeliveryError> {
        Ok(format!("POST it to {}", self.0.origin()))
    }
}

fn content_type(record: &UserRecord) -> &'static str {
    if record.json().is_ok() {
        "application/json"
    } else if std::str::from_utf8(record.data.as_ref()).is_ok() {
        "text/plain; charset=utf-8"
    } else {
        "application/octet-stream"
    }
}
