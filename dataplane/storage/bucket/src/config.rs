//! Where a bucket is, and how to connect to it.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::with_causes;
use async_trait::async_trait;
use object_store::aws::{AmazonS3Builder, AwsCredential, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{CredentialProvider, RetryConfig};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Url};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use tokio::time::timeout;

use crate::aws::{AwsKeys, IdentityError, IdentitySource, Renewing};
use crate::cloud::{Cloud, CloudTransport};
use crate::directory::Directory;
use crate::{Backend, BucketError};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Includes the wait for another request that fetches them.
const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(20);
/// Servers retry as well, and report the error meanwhile.
const RETRIES_MAX: usize = 2;
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct BucketConfig {
    /// `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or `file:///DIRECTORY`.
    pub url: String,
    pub endpoint: Option<String>,
    pub region: Option<String>,
    /// For S3. The other clouds take their credentials from the variables `GOOGLE_*` and `AZURE_*`.
    pub keys: Option<AwsKeys>,
    /// For S3 without `keys`.
    pub identity: Arc<IdentitySource>,
    /// Certificates in PEM that are trusted besides those of the system.
    pub ca: Option<Vec<u8>>,
    /// How long a request is repeated after errors that may pass. For callers that do not retry.
    pub retry_time: Duration,
}

impl BucketConfig {
    /// Without credentials.
    pub fn new(url: &str) -> Self {
        Self {
            url: url.to_owned(),
            endpoint: None,
            region: None,
            keys: None,
            identity: Arc::new(IdentitySource::Missing),
            ca: None,
            retry_time: Duration::ZERO,
        }
    }

    /// Takes what is not set from the variables of AWS. `AWS_ENDPOINT_URL` does not count, because it often names Anabranch.
    #[must_use]
    pub fn with_environment(self, environment: impl Fn(&str) -> Option<String>) -> Self {
        let variable = |name: &str| {
            let value = environment(name).map(|it| it.trim().to_owned());
            value.filter(|it| !it.is_empty())
        };
        let keys = |prefix: &str| {
            Some(AwsKeys {
                access_key_id: variable(&format!("{prefix}_ACCESS_KEY_ID"))?,
                secret_access_key: variable(&format!("{prefix}_SECRET_ACCESS_KEY"))?,
                session_token: variable(&format!("{prefix}_SESSION_TOKEN")),
            })
        };
        let own_keys = self.keys.or_else(|| keys("ANABRANCH_OBJECT_STORE"));
        let endpoint = variable("AWS_ENDPOINT_URL_S3").filter(|_| self.url.starts_with("s3:"));
        let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        Self {
            endpoint: self.endpoint.or(endpoint),
            region: self.region.or(region),
            keys: own_keys.or_else(|| keys("AWS")),
            identity: Arc::new(IdentitySource::discover(variable)),
            ..self
        }
    }

    pub(crate) fn location(&self) -> String {
        let url = self.url.trim_end_matches('/');
        match self.endpoint.as_deref().and_then(|it| Url::parse(it).ok()) {
            Some(endpoint) => format!("{url} at {}", endpoint.origin().ascii_serialization()),
            None => url.to_owned(),
        }
    }

    pub(crate) fn backend(&self) -> Result<Arc<dyn Backend>, BucketError> {
        let (scheme, rest) = self.url.split_once("://").ok_or_else(invalid_url)?;
        if scheme == "file" {
            let path = Url::parse(&self.url).ok();
            let path = path.filter(|it| it.query().is_none() && it.fragment().is_none());
            let path = path.and_then(|it| it.to_file_path().ok());
            return Ok(Arc::new(Directory::new(path.ok_or_else(invalid_url)?)));
        }
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let parts = || prefix.split('/').filter(|part| !part.is_empty());
        let region = self.region.as_deref().unwrap_or("us-east-1");
        if !(is_name(bucket) && parts().all(is_name)) {
            return Err(invalid_url());
        }
        if !is_name(region) {
            return Err(wrong("the region of the bucket is not valid: correct it"));
        }
        let prefix = parts().flat_map(|part| [part, "/"]).collect();
        let endpoint = self.endpoint.as_deref().map(endpoint).transpose()?;
        let tls = tls(self.ca.as_deref())?;
        let client = client_builder(tls.clone()).build();
        let transport = CloudTransport(client.map_err(|it| unusable(&it))?);
        let retry = RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: RETRY_TIMEOUT,
            ..RetryConfig::default()
        };
        match scheme {
            "s3" => {
                let mut builder = AmazonS3Builder::new()
                    .with_bucket_name(bucket)
                    .with_region(region)
                    // Object Lock requires a checksum, and the signature needs this one anyway.
                    .with_checksum_algorithm(Checksum::SHA256)
                    // Each request deletes one object, and some stores lack `DeleteObjects`.
                    .with_disable_bulk_delete(true)
                    .with_credentials(Arc::new(self.credentials(region, tls)?))
                    .with_http_connector(transport)
                    .with_retry(retry);
                if let Some(endpoint) = endpoint {
                    builder = builder.with_endpoint(endpoint).with_allow_http(true);
                }
                let store = builder.build().map_err(|it| unusable(&it))?;
                Ok(Arc::new(Cloud::new(store, prefix, self.retry_time)))
            }
            "gs" => {
                let mut builder = GoogleCloudStorageBuilder::from_env()
                    .with_bucket_name(bucket)
                    .with_http_connector(transport)
                    .with_retry(retry);
                if let Some(endpoint) = endpoint {
                    builder = builder.with_base_url(&endpoint);
                }
                let store = builder.build().map_err(|it| unusable(&it))?;
                Ok(Arc::new(Cloud::new(store, prefix, self.retry_time)))
            }
            "az" => {
                let mut builder = MicrosoftAzureBuilder::from_env()
                    .with_container_name(bucket)
                    .with_http_connector(transport)
                    .with_retry(retry);
                if let Some(endpoint) = endpoint {
                    builder = builder.with_endpoint(endpoint).with_allow_http(true);
                }
                let store = builder.build().map_err(|it| unusable(&it))?;
                Ok(Arc::new(Cloud::new(store, prefix, self.retry_time)))
            }
            _ => Err(invalid_url()),
        }
    }

    fn credentials(&self, region: &str, tls: ClientConfig) -> Result<Credentials, BucketError> {
        if self.keys.is_none() && *self.identity == IdentitySource::Missing {
            return Err(wrong(&no_credentials(None).to_string()));
        }
        Ok(Credentials {
            fixed: self.keys.clone(),
            identity: Arc::clone(&self.identity),
            region: region.to_owned(),
            tls,
            current: Renewing::default(),
        })
    }
}

/// `object_store` panics on names that no URL or header can hold.
fn is_name(name: &str) -> bool {
    let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b"._-=".contains(&it);
    name.bytes().all(is_allowed) && name.bytes().any(|it| it != b'.')
}

fn wrong(text: &str) -> BucketError {
    BucketError::Configuration(text.to_owned())
}

/// Without the URL, which may have a password.
fn invalid_url() -> BucketError {
    wrong(
        "the URL of the bucket must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY. \
         Bucket and prefix may have letters, digits and . _ - =",
    )
}

fn unusable(error: &(dyn std::error::Error + 'static)) -> BucketError {
    wrong(&format!("cannot use the bucket: {}", with_causes(error)))
}

fn endpoint(text: &str) -> Result<String, BucketError> {
    let url = Url::parse(text).ok();
    let url = url.filter(|it| matches!(it.scheme(), "http" | "https") && it.username().is_empty());
    let url = url.ok_or_else(|| {
        wrong("the endpoint of the bucket must be a URL without a user, such as https://s3.example.com")
    })?;
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

fn tls(ca: Option<&[u8]>) -> Result<ClientConfig, BucketError> {
    let mut roots = RootCertStore::empty();
    if let Some(pem) = ca {
        let (added, _) =
            roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem).flatten());
        if added == 0 {
            return Err(wrong(
                "the CA of the bucket is not a certificate in PEM: correct it",
            ));
        }
    }
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.expect("ring has the default versions");
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}

fn client_builder(tls: ClientConfig) -> ClientBuilder {
    Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(Policy::none())
        .connect_timeout(CONNECT_TIMEOUT)
        .user_agent("anabranch")
}

fn no_credentials(detail: Option<String>) -> IdentityError {
    let detail = detail.map(|it| format!(" ({it})")).unwrap_or_default();
    IdentityError::Configuration(format!(
        "no credentials for the bucket: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the process an IAM role{detail}"
    ))
}

#[derive(Debug)]
struct Credentials {
    fixed: Option<AwsKeys>,
    identity: Arc<IdentitySource>,
    region: String,
    tls: ClientConfig,
    current: Renewing<AwsKeys>,
}

#[async_trait]
impl CredentialProvider for Credentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let keys = if let Some(keys) = &self.fixed {
            Ok(keys.clone())
        } else {
            let client = || client_builder(self.tls.clone());
            let fetch = self.identity.fetch(&self.region, client);
            let keys = timeout(CREDENTIALS_TIMEOUT, self.current.get(fetch)).await;
            let late = "cannot get AWS credentials: no response in time";
            keys.unwrap_or_else(|_| Err(IdentityError::Unavailable(late.to_owned())))
        };
        let keys = keys
            .and_then(AwsKeys::checked)
            .map_err(|error| match error {
                IdentityError::Missing(detail) => no_credentials(detail),
                other => other,
            });
        let keys = keys.map_err(|error| object_store::Error::Generic {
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
