//! Clients of Amazon S3 and of stores with its API.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_bucket::aws::{Refusal, Refusals, Transport};
use anabranch_client::Credentials;
use anabranch_crds::pipe::S3Location;
use anabranch_domain::with_causes;
use async_trait::async_trait;
use iceberg::io::{
    CLIENT_REGION, S3_ACCESS_KEY_ID, S3_ENDPOINT, S3_REGION, S3_SECRET_ACCESS_KEY, S3_SESSION_TOKEN,
};
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential};
use object_store::{CredentialProvider, RetryConfig};
use reqwest::Url;
use rustls::ClientConfig;

use super::http::{CHECK_CLOCK, build, client_builder};
use super::{AwsCredentials, Connector, cause, connection_failure, wrong};
use crate::targets::DeliveryError;

/// No retry starts later.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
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
        let transport = transport(self.tls(location.tls.as_ref())?)?;
        store(bucket, region, endpoint.as_deref(), credentials, transport)
    }
}

/// Opens the buckets of an Iceberg table. The default opens none, and exists for `#[serde(skip)]`.
#[derive(Clone, Debug, Default)]
pub(crate) struct S3Stores(Option<(Transport, AwsCredentials)>);

impl S3Stores {
    /// `identity` serves if the properties of a table have no keys.
    pub(super) fn new(tls: ClientConfig, identity: AwsCredentials) -> Result<Self, DeliveryError> {
        Ok(Self(Some((transport(tls)?, identity))))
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
        retry_timeout: RETRY_TIMEOUT,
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
        (_, Some(it)) if it.is_clock_skew() => CHECK_CLOCK,
        (_, Some(it)) if it.is_missing_bucket() => "create the bucket",
        (_, Some(it)) if it.is_wrong_region() => "check the region",
        _ => return connection_failure(error, message),
    };
    wrong(format!("{message}: {hint}"))
}

/// Whether the store lacks the method or a header of the request.
pub(crate) fn is_not_implemented(error: &object_store::Error) -> bool {
    cause::<Refusal>(error).is_some_and(|it| it.status == 501 || it.code == "NotImplemented")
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

fn transport(tls: ClientConfig) -> Result<Transport, DeliveryError> {
    let client = build(client_builder(tls).timeout(TIMEOUT))?;
    Ok(Transport::new(client, Refusals::Untyped))
}
