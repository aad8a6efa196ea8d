//! Finds the AWS credentials of a target, and signs requests with them.

use std::sync::Arc;
use std::time::SystemTime;

use anabranch_aws::{AwsKeys, IdentityError, IdentitySource, Renewing};
use anabranch_client::{Credentials, Endpoint};
use anabranch_pipes_records::DeliveryError;
use anabranch_wire::sigv4::{AmzDate, Scope, Signer};
use reqwest::Method;
use reqwest::header::{HeaderMap, HeaderValue};
use ring::digest::{SHA256, digest};

use super::client::client_builder;
use super::tls::{TlsMaterial, Verification};
use super::{Connector, misconfigured};

const NO_CREDENTIALS: &str =
    "no AWS credentials: set credentials to the name of a Secret, or give the workers an IAM role";

/// Keys from a Secret, or temporary keys of the process. Clones share the temporary keys.
#[derive(Clone, Debug)]
pub(crate) struct AwsCredentials(Arc<Keys>);

#[derive(Debug)]
enum Keys {
    Fixed(AwsKeys),
    Temporary {
        source: Arc<IdentitySource>,
        region: String,
        current: Renewing<AwsKeys>,
    },
}

impl Connector<'_> {
    /// The keys in the Secret with this name, or else the keys of the process.
    pub(crate) fn aws(
        &self,
        secret: Option<&str>,
        region: &str,
    ) -> Result<AwsCredentials, DeliveryError> {
        let Some(name) = secret else {
            if *self.connections.identity == IdentitySource::Missing {
                return Err(misconfigured(NO_CREDENTIALS));
            }
            return Ok(self.aws_identity(region));
        };
        let entry = |key| self.entry(name, key).map(|value| value.trim().to_owned());
        Ok(AwsCredentials::fixed(Credentials {
            access_key_id: entry("AWS_ACCESS_KEY_ID")?,
            secret_access_key: entry("AWS_SECRET_ACCESS_KEY")?,
            session_token: entry("AWS_SESSION_TOKEN")
                .ok()
                .filter(|token| !token.is_empty()),
        }))
    }

    /// The keys for a Kinesis API. A server on this machine needs none, unless the manifest or the process has some.
    pub(crate) fn kinesis_keys(
        &self,
        endpoint: &Endpoint,
        secret: Option<&str>,
        region: &str,
    ) -> Result<AwsCredentials, DeliveryError> {
        if secret.is_none() && endpoint.is_loopback() && !self.has_aws_role() {
            let placeholder = Credentials::discover(|_| None, true).map_err(misconfigured)?;
            return Ok(AwsCredentials::fixed(placeholder));
        }
        self.aws(secret, region)
    }

    /// Whether the process has a role other than that of its node.
    fn has_aws_role(&self) -> bool {
        self.connections.identity.is_configured()
    }

    pub(super) fn aws_identity(&self, region: &str) -> AwsCredentials {
        AwsCredentials(Arc::new(Keys::Temporary {
            source: Arc::clone(&self.connections.identity),
            region: region.to_owned(),
            current: Renewing::default(),
        }))
    }
}

impl AwsCredentials {
    pub(crate) fn fixed(credentials: Credentials) -> Self {
        Self(Arc::new(Keys::Fixed(AwsKeys {
            access_key_id: credentials.access_key_id,
            secret_access_key: credentials.secret_access_key,
            session_token: credentials.session_token,
        })))
    }

    pub(crate) async fn get(&self) -> Result<Credentials, DeliveryError> {
        let keys = match &*self.0 {
            Keys::Fixed(keys) => keys.clone(),
            Keys::Temporary {
                source,
                region,
                current,
            } => {
                let fetch = async {
                    let tls = TlsMaterial::default().config(Verification::ChainAndName)?;
                    source
                        .fetch(region, || client_builder(tls.clone()))
                        .await
                        .map_err(identity_failure)
                };
                current.get(fetch).await?
            }
        };
        let keys = keys.checked().map_err(identity_failure)?;
        Ok(Credentials {
            access_key_id: keys.access_key_id,
            secret_access_key: keys.secret_access_key,
            session_token: keys.session_token,
        })
    }
}

fn identity_failure(error: IdentityError) -> DeliveryError {
    match error {
        IdentityError::Missing(None) => misconfigured(NO_CREDENTIALS),
        IdentityError::Missing(Some(reason)) => {
            misconfigured(format!("{NO_CREDENTIALS} ({reason})"))
        }
        IdentityError::Configuration(message) => misconfigured(message),
        IdentityError::Unavailable(message) => DeliveryError::Target(message),
    }
}

/// Signs requests with AWS Signature Version 4.
#[derive(Clone, Debug)]
pub(crate) struct AwsSigner {
    credentials: AwsCredentials,
    scope: Scope,
}

impl AwsSigner {
    pub(crate) fn new(credentials: AwsCredentials, region: &str, service: &'static str) -> Self {
        Self {
            credentials,
            scope: Scope::of_service(region, service),
        }
    }

    pub(super) async fn sign(
        &self,
        method: &Method,
        url: &str,
        headers: &mut HeaderMap,
        body: &[u8],
    ) -> Result<(), DeliveryError> {
        let uri = url
            .parse()
            .map_err(|_| misconfigured("the URL cannot be signed: correct it"))?;
        // Serverless OpenSearch requires the header.
        let hash = HeaderValue::try_from(hex::encode(digest(&SHA256, body)));
        headers.insert("x-amz-content-sha256", hash.expect("hexadecimal digits"));
        let signer = Signer::new(self.credentials.get().await?.into(), self.scope.clone());
        let now = AmzDate::from_system_time(SystemTime::now());
        signer
            .sign(method, &uri, headers, body, now)
            .map_err(|error| misconfigured(format!("cannot sign the request: {error}")))
    }
}
