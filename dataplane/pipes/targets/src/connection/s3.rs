//! Creates the clients of Amazon S3 and of stores with its API.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_aws::{ConvertErrors, ErrorResponse, Transport};
use anabranch_client::Credentials;
use anabranch_crds::pipe::S3Location;
use anabranch_domain::with_causes;
use anabranch_pipes_records::DeliveryError;
use async_trait::async_trait;
use iceberg::io::{
    CLIENT_REGION, S3_ACCESS_KEY_ID, S3_ENDPOINT, S3_REGION, S3_SECRET_ACCESS_KEY,
    S3_SESSION_TOKEN, S3_SSE_KEY, S3_SSE_TYPE,
};
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential};
use object_store::path::Path;
use object_store::{ClientOptions, CredentialProvider, ObjectStoreExt as _, RetryConfig};
use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use rustls::ClientConfig;

use super::client::{build, check_url, client_builder};
use super::http::CHECK_CLOCK;
use super::{AwsCredentials, Connector, cause, connection_failure, misconfigured};

/// No retry starts later than this after the first attempt.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// The engine retries as well, and reports the error meanwhile.
const RETRIES_MAX: usize = 2;

/// The name of an object that only tests the store. Hive, Spark and Trino skip names that start with an underscore.
pub(crate) const PROBE: &str = "_anabranch_probe";
/// The codes of Amazon S3 for keys that it does not accept. `AccessDenied` is about one permission only.
const WRONG_KEYS: [&str; 4] = [
    "InvalidAccessKeyId",
    "SignatureDoesNotMatch",
    "InvalidToken",
    "ExpiredToken",
];

/// A bucket, and what each request to it says.
struct Address<'a> {
    bucket: &'a str,
    region: &'a str,
    endpoint: Option<&'a str>,
    expected_owner: Option<&'a str>,
    /// The header `x-amz-server-side-encryption`.
    encryption: Option<&'a str>,
    kms_key: Option<&'a str>,
}

impl Connector<'_> {
    pub fn s3(&self, location: &S3Location) -> Result<AmazonS3, DeliveryError> {
        self.s3_with(location, ConvertErrors::Untyped)
    }

    fn s3_with(
        &self,
        location: &S3Location,
        converted: ConvertErrors,
    ) -> Result<AmazonS3, DeliveryError> {
        let address = Address {
            bucket: &location.bucket,
            region: &location.region,
            endpoint: location.endpoint.as_deref(),
            expected_owner: location.expected_owner.as_deref(),
            encryption: None,
            kms_key: location.kms_key.as_deref(),
        };
        let credentials = self.aws(location.credentials.as_deref(), address.region)?;
        let transport = transport(self.tls(location.tls.as_ref())?, converted)?;
        store(&address, credentials, transport)
    }

    /// Fails if the bucket is missing, or its store does not know the keys. Needs no permission, and writes nothing.
    pub async fn check_bucket(&self, location: &S3Location) -> Result<(), DeliveryError> {
        let store = self.s3_with(location, ConvertErrors::All)?;
        let Err(error) = store.get(&Path::from(PROBE)).await else {
            return Ok(());
        };
        match (cause::<ErrorResponse>(&error), s3_failure(&error)) {
            (Some(response), _) if WRONG_KEYS.contains(&response.code.as_str()) => Err(
                misconfigured(format!("{}: check the credentials", with_causes(&error))),
            ),
            (Some(_), DeliveryError::Target(_)) => Ok(()),
            (_, failure) => Err(failure),
        }
    }
}

/// Opens the buckets of an Iceberg table. The default opens none, and exists for `#[serde(skip)]`.
#[derive(Clone, Debug, Default)]
pub(crate) struct S3Stores(Option<StoreAccess>);

#[derive(Clone, Debug)]
struct StoreAccess {
    transport: Transport,
    identity: AwsCredentials,
}

impl S3Stores {
    /// `identity` is used if the properties of a table have no keys.
    pub(super) fn new(tls: ClientConfig, identity: AwsCredentials) -> Result<Self, DeliveryError> {
        let transport = transport(tls, ConvertErrors::Untyped)?;
        Ok(Self(Some(StoreAccess {
            transport,
            identity,
        })))
    }

    pub(crate) fn open(
        &self,
        bucket: &str,
        properties: &HashMap<String, String>,
    ) -> Result<AmazonS3, DeliveryError> {
        let StoreAccess {
            transport,
            identity,
        } = self
            .0
            .clone()
            .ok_or_else(|| misconfigured("the store has no connection"))?;
        let names = [S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY, S3_SESSION_TOKEN];
        let credentials = keys_in(properties, names).unwrap_or(identity);
        let property = |name| properties.get(name).map(String::as_str);
        let encryption = match property(S3_SSE_TYPE)
            .map(str::to_ascii_lowercase)
            .as_deref()
        {
            Some("s3") => Some("AES256"),
            Some("kms") => Some("aws:kms"),
            Some("dsse-kms") => Some("aws:kms:dsse"),
            _ => None,
        };
        let uses_kms = encryption.is_some_and(|kind| kind.starts_with("aws:kms"));
        let address = Address {
            bucket,
            region: region_in(properties),
            endpoint: property(S3_ENDPOINT),
            expected_owner: None,
            encryption,
            kms_key: property(S3_SSE_KEY).filter(|_| uses_kms),
        };
        store(&address, credentials, transport)
    }
}

/// The keys in the properties with these names: ID, secret and session token.
pub(super) fn keys_in(
    properties: &HashMap<String, String>,
    names: [&str; 3],
) -> Option<AwsCredentials> {
    let [id, secret, session_token] =
        names.map(|name| properties.get(name).map(|value| value.trim().to_owned()));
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
    address: &Address<'_>,
    credentials: AwsCredentials,
    transport: Transport,
) -> Result<AmazonS3, DeliveryError> {
    let Address { bucket, region, .. } = *address;
    // object_store panics on names that no URL or header can hold.
    let is_name = |name: &str| {
        name.bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"._-:".contains(&byte))
    };
    if !is_name(bucket) || !is_name(region) {
        return Err(misconfigured(format!(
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
    if let Some(owner) = address.expected_owner {
        let owner = HeaderValue::from_str(owner)
            .map_err(|_| misconfigured("expectedOwner is not valid: correct it"))?;
        let name = HeaderName::from_static("x-amz-expected-bucket-owner");
        let headers = HeaderMap::from_iter([(name, owner)]);
        builder = builder.with_client_options(ClientOptions::new().with_default_headers(headers));
    }
    if let Some(key) = address.kms_key {
        builder = builder.with_sse_kms_encryption(key);
    }
    if let Some(kind) = address.encryption {
        let setting = "aws_server_side_encryption"
            .parse()
            .expect("object_store documents this setting");
        builder = builder.with_config(setting, kind);
    }
    if let Some(endpoint) = address.endpoint {
        let url = Url::parse(endpoint)
            .map_err(|error| misconfigured(format!("the endpoint is not valid: {error}")))?;
        check_url(&url)?;
        builder = builder
            .with_endpoint(url.as_str().trim_end_matches('/'))
            .with_allow_http(true);
    }
    builder
        .build()
        .map_err(|error| misconfigured(with_causes(&error)))
}

/// Classifies an error of a store, which is never about a record.
pub fn s3_failure(error: &object_store::Error) -> DeliveryError {
    if let Some(own) = cause::<DeliveryError>(error) {
        return own.clone();
    }
    let message = with_causes(error);
    let hint = match (error, cause::<ErrorResponse>(error)) {
        (
            object_store::Error::PermissionDenied { .. }
            | object_store::Error::Unauthenticated { .. },
            _,
        ) => "check the credentials and their permissions",
        (_, Some(response)) if response.is_clock_skew() => CHECK_CLOCK,
        (_, Some(response)) if response.is_missing_bucket() => "create the bucket",
        (_, Some(response)) if response.is_wrong_region() => "check the region",
        _ => return connection_failure(error, message),
    };
    misconfigured(format!("{message}: {hint}"))
}

/// Whether the store lacks the method or a header of the request.
pub(crate) fn is_not_implemented(error: &object_store::Error) -> bool {
    cause::<ErrorResponse>(error)
        .is_some_and(|response| response.status == 501 || response.code == "NotImplemented")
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

fn transport(tls: ClientConfig, converted: ConvertErrors) -> Result<Transport, DeliveryError> {
    let client = build(client_builder(tls))?;
    Ok(Transport::new(client, converted))
}
