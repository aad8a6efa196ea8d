//! Where a bucket is, and how to connect to it.

use std::sync::Arc;
use std::time::Duration;

use anabranch_aws::transfer::POOL_IDLE_MAX;
use anabranch_aws::{AwsKeys, IdentityError, IdentitySource, Renewing};
use anabranch_domain::with_causes;
use anabranch_user_files::tls;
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

use crate::cloud::{Cloud, CloudTransport};
use crate::directory::Directory;
use crate::{Backend, BucketError};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a request waits for credentials, including while another request fetches them.
const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(20);
/// `object_store` retries only this often, because our servers retry as well and report the error meanwhile.
const RETRIES_MAX: usize = 2;
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct BucketConfig {
    /// `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or `file:///DIRECTORY`.
    pub url: String,
    pub endpoint: Option<String>,
    pub region: Option<String>,
    /// Fixed keys for S3. The other clouds take their credentials from the variables `GOOGLE_*` and `AZURE_*`.
    pub keys: Option<AwsKeys>,
    /// The source of credentials for S3 if there are no `keys`.
    pub identity: Arc<IdentitySource>,
    /// Certificates in PEM that are trusted besides those of the system.
    pub ca: Option<Vec<u8>>,
    /// How long a request is retried after transient errors. Callers that retry by themselves leave it at zero.
    pub retry_time: Duration,
}

impl BucketConfig {
    /// A configuration without credentials.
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
            environment(name)
                .map(|value| value.trim().to_owned())
                .filter(|value| !value.is_empty())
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

    /// Names the bucket in messages: its URL, and the origin of the endpoint if one is set.
    pub(crate) fn location(&self) -> String {
        let url = self.url.trim_end_matches('/');
        match self
            .endpoint
            .as_deref()
            .and_then(|text| Url::parse(text).ok())
        {
            Some(endpoint) => format!("{url} at {}", endpoint.origin().ascii_serialization()),
            None => url.to_owned(),
        }
    }

    pub(crate) fn backend(&self) -> Result<Arc<dyn Backend>, BucketError> {
        let (scheme, rest) = self.url.split_once("://").ok_or_else(invalid_url)?;
        if scheme == "file" {
            let path = Url::parse(&self.url)
                .ok()
                .filter(|url| url.query().is_none() && url.fragment().is_none())
                .and_then(|url| url.to_file_path().ok())
                .ok_or_else(invalid_url)?;
            return Ok(Arc::new(Directory::new(path)));
        }

        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let parts = || prefix.split('/').filter(|part| !part.is_empty());
        let region = self.region.as_deref().unwrap_or("us-east-1");
        if !(is_name(bucket) && parts().all(is_name)) {
            return Err(invalid_url());
        }
        if !is_name(region) {
            return Err(misconfigured(
                "the region of the bucket is not valid: correct it",
            ));
        }
        let prefix = parts().flat_map(|part| [part, "/"]).collect();

        let endpoint = self.endpoint.as_deref().map(parse_endpoint).transpose()?;
        let tls = tls_config(self.ca.as_deref())?;
        let client = client_builder(tls.clone()).build();
        let transport = CloudTransport(client.map_err(|error| unusable(&error))?);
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
                let store = builder.build().map_err(|error| unusable(&error))?;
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
                let store = builder.build().map_err(|error| unusable(&error))?;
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
                let store = builder.build().map_err(|error| unusable(&error))?;
                Ok(Arc::new(Cloud::new(store, prefix, self.retry_time)))
            }
            _ => Err(invalid_url()),
        }
    }

    fn credentials(&self, region: &str, tls: ClientConfig) -> Result<Credentials, BucketError> {
        if self.keys.is_none() && *self.identity == IdentitySource::Missing {
            return Err(misconfigured(&no_credentials(None).to_string()));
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

/// Whether `name` is safe as a bucket, a region or a part of a prefix. `object_store` panics on names
/// that no URL or header can hold.
fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-=".contains(&byte);
    name.bytes().all(is_allowed) && name.bytes().any(|byte| byte != b'.')
}

fn misconfigured(text: &str) -> BucketError {
    BucketError::Configuration(text.to_owned())
}

/// The message omits the URL, which may have a password.
fn invalid_url() -> BucketError {
    misconfigured(
        "the URL of the bucket must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY. \
         Bucket and prefix may have letters, digits and . _ - =",
    )
}

fn unusable(error: &(dyn std::error::Error + 'static)) -> BucketError {
    misconfigured(&format!("cannot use the bucket: {}", with_causes(error)))
}

fn parse_endpoint(text: &str) -> Result<String, BucketError> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https") && url.username().is_empty()).ok_or_else(|| {
        misconfigured("the endpoint of the bucket must be a URL without a user, such as https://s3.example.com")
    })?;
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

/// Trusts the authorities in `ca`, and those of the system.
fn tls_config(ca: Option<&[u8]>) -> Result<ClientConfig, BucketError> {
    let mut roots = RootCertStore::empty();
    if let Some(pem) = ca {
        let (added, _) =
            roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem).flatten());
        if added == 0 {
            return Err(misconfigured(
                "the CA of the bucket is not a certificate in PEM: correct it",
            ));
        }
    }
    roots.add_parsable_certificates(tls::system_authorities());
    Ok(tls::client_trusting(roots))
}

fn client_builder(tls: ClientConfig) -> ClientBuilder {
    Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(Policy::none())
        .connect_timeout(CONNECT_TIMEOUT)
        .pool_idle_timeout(POOL_IDLE_MAX)
        .user_agent("anabranch")
}

fn no_credentials(detail: Option<String>) -> IdentityError {
    let detail = detail
        .map(|reason| format!(" ({reason})"))
        .unwrap_or_default();
    IdentityError::Configuration(format!(
        "no credentials for the bucket: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the process an IAM role{detail}"
    ))
}

/// Gives `object_store` the fixed keys, or else the temporary keys of the process's role.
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
        let fetched = if let Some(keys) = &self.fixed {
            Ok(keys.clone())
        } else {
            let client = || client_builder(self.tls.clone());
            let fetch = self.identity.fetch(&self.region, client);
            let keys = timeout(CREDENTIALS_TIMEOUT, self.current.get(fetch)).await;
            let late = "cannot get AWS credentials: no response in time";
            keys.unwrap_or_else(|_| Err(IdentityError::Unavailable(late.to_owned())))
        };
        let keys = fetched
            .and_then(AwsKeys::checked)
            .map_err(|error| match error {
                IdentityError::Missing(detail) => no_credentials(detail),
                other => other,
            })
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
