//! Clients of Amazon S3 and of stores with its API.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::Credentials;
use anabranch_crds::pipe::S3Location;
use anabranch_domain::with_causes;
use async_trait::async_trait;
use iceberg::io::{
    CLIENT_REGION, S3_ACCESS_KEY_ID, S3_ENDPOINT, S3_REGION, S3_SECRET_ACCESS_KEY, S3_SESSION_TOKEN,
};
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, CredentialProvider, RetryConfig};
use reqwest::{Method, StatusCode, Url};
use rustls::ClientConfig;
use serde::Deserialize;
use tokio::time::timeout;

use super::http::{CHECK_CLOCK, build, client_builder};
use super::{AwsCredentials, Connector, cause, connection_failure, wrong};
use crate::targets::{DeliveryError, shorten};

/// How long the response to a request without a body may take.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// An upload may be this slow, in bytes a millisecond: 512 MiB in about nine minutes.
const UPLOAD_RATE_MIN: usize = 1_000;
/// For a whole exchange, with the body of the response.
const TIMEOUT: Duration = Duration::from_mins(10);
/// The engine retries as well, and reports the error meanwhile.
const RETRIES_MAX: usize = 2;

impl Connector<'_> {
    pub(crate) fn s3(&self, location: &S3Location) -> Result<AmazonS3, DeliveryError> {
        let S3Location {
            bucket,
            region,
            endpoint,
            ..
        } = location;
        let credentials = self.aws(location.credentials.as_deref(), region)?;
        let transport = Transport::new(self.tls(location.tls.as_ref())?)?;
        store(bucket, region, endpoint.as_deref(), credentials, transport)
    }
}

/// Opens the buckets of an Iceberg table. The default opens none, and exists for `#[serde(skip)]`.
#[derive(Clone, Debug, Default)]
pub(crate) struct S3Stores(Option<(Transport, AwsCredentials)>);

impl S3Stores {
    /// `identity` serves if the properties of a table have no keys.
    pub(super) fn new(tls: ClientConfig, identity: AwsCredentials) -> Result<Self, DeliveryError> {
        Ok(Self(Some((Transport::new(tls)?, identity))))
    }

    pub(crate) fn open(
        &self,
        bucket: &str,
        properties: &HashMap<String, String>,
    ) -> Result<AmazonS3, DeliveryError> {
        let (transport, identity) = self
            .0
            .clone()
            .ok_or_else(|| wrong("the store has no connection"))?;
        let names = [S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY, S3_SESSION_TOKEN];
        let credentials = keys_in(properties, names).unwrap_or(identity);
        let endpoint = properties.get(S3_ENDPOINT).map(String::as_str);
        store(
            bucket,
            region_in(properties),
            endpoint,
            credentials,
            transport,
        )
    }
}

/// The keys in the properties with these names: ID, secret and session token.
pub(super) fn keys_in(
    properties: &HashMap<String, String>,
    names: [&str; 3],
) -> Option<AwsCredentials> {
    let [id, secret, session_token] =
        names.map(|name| properties.get(name).map(|it| it.trim().to_owned()));
    Some(AwsCredentials::fixed(Credentials {
        access_key_id: id?,
        secret_access_key: secret?,
        session_token,
    }))
}

pub(super) fn region_in(properties: &HashMap<String, String>) -> &str {
    let region = properties
        .get(CLIENT_REGION)
        .or_else(|| properties.get(S3_REGION));
    region.map_or("us-east-1", String::as_str)
}

fn store(
    bucket: &str,
    region: &str,
    endpoint: Option<&str>,
    credentials: AwsCredentials,
    transport: Transport,
) -> Result<AmazonS3, DeliveryError> {
    // object_store panics on names that no URL or header can hold.
    let is_name = |name: &str| {
        name.bytes()
            .all(|it| it.is_ascii_alphanumeric() || b"._-:".contains(&it))
    };
    if !is_name(bucket) || !is_name(region) {
        return Err(wrong(format!(
            "the bucket {bucket:?} or the region {region:?} is not valid: correct it"
        )));
    }
    let retry = RetryConfig {
        max_retries: RETRIES_MAX,
        retry_timeout: RESPONSE_TIMEOUT,
        ..RetryConfig::default()
    };
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(region)
        .with_credentials(Arc::new(credentials))
        .with_http_connector(transport)
        .with_retry(retry);
    if let Some(endpoint) = endpoint {
        let url = Url::parse(endpoint);
        let url = url.map_err(|error| wrong(format!("the endpoint is not valid: {error}")))?;
        builder = builder
            .with_endpoint(url.as_str().trim_end_matches('/'))
            .with_allow_http(true);
    }
    builder.build().map_err(|error| wrong(with_causes(&error)))
}

/// No error of a store is about a record.
pub(crate) fn s3_failure(error: &object_store::Error) -> DeliveryError {
    if let Some(own) = cause::<DeliveryError>(error) {
        return own.clone();
    }
    let message = with_causes(error);
    let hint = match (error, cause::<Refusal>(error)) {
        (
            object_store::Error::PermissionDenied { .. }
            | object_store::Error::Unauthenticated { .. },
            _,
        ) => "check the credentials and their permissions",
        (_, Some(it)) if it.code == CLOCK_SKEW => CHECK_CLOCK,
        (_, Some(it)) if it.code == "NoSuchBucket" => "create the bucket",
        (_, Some(it)) if it.status == 301 || it.code == "AuthorizationHeaderMalformed" => {
            "check the region"
        }
        _ => return connection_failure(error, message),
    };
    wrong(format!("{message}: {hint}"))
}

/// Whether the store lacks the method or a header of the request.
pub(crate) fn is_not_implemented(error: &object_store::Error) -> bool {
    cause::<Refusal>(error).is_some_and(|it| it.status == 501 || it.code == "NotImplemented")
}

/// The code for a signature whose time is more than 15 minutes off.
const CLOCK_SKEW: &str = "RequestTimeTooSkewed";

/// An error response. The library keeps the status and the body of those that it has no variant for in a private type.
/// Source: <https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html>
#[derive(Debug, thiserror::Error)]
#[error("{status}: {reason}")]
struct Refusal {
    status: StatusCode,
    code: String,
    reason: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ErrorBody {
    code: String,
    message: String,
}

#[async_trait]
impl CredentialProvider for AwsCredentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let keys = self
            .get()
            .await
            .map_err(|error| object_store::Error::Generic {
                store: "S3",
                source: Box::new(error),
            })?;
        Ok(Arc::new(AwsCredential {
            key_id: keys.access_key_id,
            secret_key: keys.secret_access_key,
            token: keys.session_token,
        }))
    }
}

/// An HTTP client whose deadline grows with the body of the request.
#[derive(Clone, Debug)]
struct Transport(reqwest::Client);

impl Transport {
    fn new(tls: ClientConfig) -> Result<Self, DeliveryError> {
        build(client_builder(tls).timeout(TIMEOUT)).map(Self)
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
        let upload_ms = request.body().content_length() / UPLOAD_RATE_MIN;
        let limit = RESPONSE_TIMEOUT + Duration::from_millis(upload_ms as u64);
        let is_put = request.method() == Method::PUT;
        let response = timeout(limit, HttpService::call(&self.0, request)).await;
        let response =
            response.map_err(|elapsed| HttpError::new(HttpErrorKind::Timeout, elapsed))??;
        let status = response.status();
        if !matches!(
            (status.as_u16(), is_put),
            (301 | 400 | 403 | 501, _) | (404, true)
        ) {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let body = body.bytes().await?;
        let parsed = quick_xml::de::from_str::<ErrorBody>(&String::from_utf8_lossy(&body));
        let ErrorBody { code, message } = parsed.unwrap_or_default();
        if status == StatusCode::FORBIDDEN && code != CLOCK_SKEW {
            // The library has a variant for it.
            return Ok(HttpResponse::from_parts(head, body.into()));
        }
        let reason = match code.as_str() {
            "" => shorten(&body),
            _ => shorten(format!("{code}: {message}").as_bytes()),
        };
        let refusal = Refusal {
            status,
            code,
            reason,
        };
        Err(HttpError::new(HttpErrorKind::Unknown, refusal))
    }
}
