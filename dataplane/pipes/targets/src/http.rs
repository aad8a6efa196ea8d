//! Sends records to an HTTP endpoint in the request format of Amazon Data Firehose.
//!
//! Vector, the OpenTelemetry Collector and many hosted services receive it.
//! Source: <https://docs.aws.amazon.com/firehose/latest/dev/httpdeliveryrequestresponse.html>

use std::io::Write as _;
use std::time::{Duration, SystemTime};

use anabranch_client::timestamp;
use anabranch_crds::pipe;
use anabranch_pipes_records::{Batch, Capabilities, Confirmation, DeliveryError, Source, Target};
use async_trait::async_trait;
use base64_simd::STANDARD;
use flate2::Compression;
use flate2::write::GzEncoder;
use reqwest::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderValue};
use serde_json::Value;

use crate::connection::{BATCH_TIME_MAX, Connector, HttpEndpoint, HttpResponse, sensitive_header};
use crate::request_id::request_id;

/// How long an endpoint may take to respond, as in Firehose.
const TIMEOUT: Duration = Duration::from_mins(3);
/// The most records in one request, as in Firehose.
const RECORDS_MAX: usize = 10_000;

#[derive(Debug)]
pub struct HttpTarget(HttpEndpoint);

impl HttpTarget {
    pub fn new(http: &pipe::HttpTarget, connector: Connector<'_>) -> Result<Self, DeliveryError> {
        let mut endpoint = connector.endpoint(&http.url, &http.headers, http.tls.as_ref())?;
        if let Some(key) = &http.access_key {
            let key = sensitive_header("accessKey", connector.secret(key)?)?;
            endpoint = endpoint.with_header("x-amz-firehose-access-key", key);
        }
        Ok(Self(endpoint))
    }
}

#[async_trait]
impl Target for HttpTarget {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            confirmation: Confirmation::SameBatch,
            records_max: RECORDS_MAX,
            timeout: BATCH_TIME_MAX,
            ..Capabilities::DEFAULT
        }
    }

    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let id = request_id(batch);
        let response = self
            .0
            .post(headers(batch, &id)?, body(batch, &id).into(), TIMEOUT);
        confirm(response.await?, &id)
    }

    async fn probe(&self, _: &Source) -> Result<Option<String>, DeliveryError> {
        self.0.probe().await.map(|()| None)
    }

    async fn preview(&self, _: &Batch<'_>) -> Result<String, DeliveryError> {
        Ok(format!("POST {}", self.0.name()))
    }
}

fn headers(batch: &Batch<'_>, id: &str) -> Result<HeaderMap, DeliveryError> {
    let firehose_arn = batch.source.stream_arn.replacen("kinesis", "firehose", 1);
    let account_prefix = firehose_arn.split(":stream/").next().unwrap_or_default();
    let arn = format!("{account_prefix}:deliverystream/{}", batch.source.pipe);

    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.insert(
        "x-amz-firehose-protocol-version",
        HeaderValue::from_static("1.0"),
    );
    headers.insert(
        "x-amz-firehose-request-id",
        HeaderValue::from_str(id).expect("a UUID"),
    );
    headers.insert(
        "x-amz-firehose-source-arn",
        sensitive_header("the name of the pipe", &arn)?,
    );
    Ok(headers)
}

fn body(batch: &Batch<'_>, id: &str) -> Vec<u8> {
    let now = timestamp(SystemTime::now()).as_millis();
    // Neither a UUID nor Base64 needs escapes.
    let mut json = format!(r#"{{"requestId":"{id}","timestamp":{now},"records":["#);
    for (offset, record) in batch.records.iter().enumerate() {
        json.push_str(if offset == 0 {
            r#"{"data":""#
        } else {
            r#",{"data":""#
        });
        STANDARD.encode_append(&record.data, &mut json);
        json.push_str(r#""}"#);
    }
    json.push_str("]}");

    let mut compressed = GzEncoder::new(Vec::new(), Compression::fast());
    let written = compressed.write_all(json.as_bytes());
    written
        .and_then(|()| compressed.finish())
        .expect("a vector takes everything")
}

/// Firehose requires a JSON response with the ID. Here any other body passes too, but a JSON response must not contradict.
fn confirm(response: HttpResponse, id: &str) -> Result<(), DeliveryError> {
    let response = response.success()?;
    let answer: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    // An endpoint that does not speak Firehose can have request IDs of its own, but then no such timestamp.
    let is_for_another = answer["timestamp"].is_number()
        && answer["requestId"]
            .as_str()
            .is_some_and(|other| other != id);
    let has_error = answer["errorMessage"]
        .as_str()
        .is_some_and(|message| !message.is_empty());
    if is_for_another || has_error {
        let message = format!(
            "the response does not confirm the request {id}: {}",
            response.summary()
        );
        let error = DeliveryError::Target(message);
        return Err(if is_for_another {
            error
        } else {
            error.unexplained()
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_confirms_unless_it_says_otherwise() {
        for (body, is_confirmed) in [
            (
                r#"{"requestId": "a", "timestamp": 1, "errorMessage": null}"#,
                true,
            ),
            ("", true),
            ("ok", true),
            (r#"{"requestId": "its own"}"#, true),
            (r#"{"requestId": "b", "timestamp": 1}"#, false),
            (
                r#"{"requestId": "a", "timestamp": 1, "errorMessage": "disk full"}"#,
                false,
            ),
            ("<html>Sign in</html>", false),
        ] {
            let confirmed = confirm(HttpResponse::of(200, body), "a");
            assert_eq!(confirmed.is_ok(), is_confirmed, "{body}");
        }
    }
}
