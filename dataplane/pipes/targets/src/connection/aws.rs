//! Finds the AWS credentials of a target, and signs requests with them.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anabranch_aws::{AwsEndpoints, AwsKeys, IdentityError, IdentitySource, Renewing, Role};
use anabranch_client::{Credentials, Endpoint};
use anabranch_pipes_records::DeliveryError;
use anabranch_wire::sigv4::{AmzDate, Scope, Signer};
use futures_util::future::BoxFuture;
use reqwest::Method;
use reqwest::header::{HeaderMap, HeaderValue};
use ring::digest::{SHA256, digest};

use super::client::{build, client_builder, unguarded_client_builder};
use super::secrets_in_errors::without_signed_request;
use super::tls::{TlsMaterial, Verification};
use super::{Connector, misconfigured};

const NO_CREDENTIALS: &str =
    "no AWS credentials: set credentials to the name of a Secret, or give the workers an IAM role";

/// Keys from a Secret, or temporary keys of the process or of a role. Clones share the temporary keys.
#[derive(Clone, Debug)]
pub(crate) struct AwsCredentials(Arc<Keys>);

#[derive(Debug)]
enum Keys {
    Fixed(AwsKeys),
    Temporary {
        issuer: Box<Issuer>,
        /// The regions of STS, in the order in which they are tried.
        regions: Vec<String>,
        current: Renewing<AwsKeys>,
    },
}

/// Where temporary keys come from.
#[derive(Debug)]
enum Issuer {
    Process(Arc<IdentitySource>),
    Role {
        role: Role,
        caller: AwsCredentials,
        endpoints: AwsEndpoints,
    },
}

impl Connector<'_> {
    /// The keys in the Secret with this name, or else the keys of the process.
    pub(crate) fn aws(
        &self,
        secret: Option<&str>,
        region: &str,
    ) -> Result<AwsCredentials, DeliveryError> {
        self.secret_or_identity(secret, vec![region.to_owned()])
    }

    pub(super) fn secret_or_identity(
        &self,
        secret: Option<&str>,
        sts_regions: Vec<String>,
    ) -> Result<AwsCredentials, DeliveryError> {
        let Some(name) = secret else {
            if *self.connections.identity == IdentitySource::Missing {
                return Err(misconfigured(NO_CREDENTIALS));
            }
            return Ok(self.identity_in(sts_regions));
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
        sts_regions: Vec<String>,
    ) -> Result<AwsCredentials, DeliveryError> {
        if secret.is_none() && endpoint.is_loopback() && !self.has_aws_role() {
            return Ok(AwsCredentials::fixed(Credentials::placeholder()));
        }
        self.secret_or_identity(secret, sts_regions)
    }

    /// Whether the process has a role other than that of its node.
    fn has_aws_role(&self) -> bool {
        self.connections.identity.is_configured()
    }

    pub(super) fn aws_identity(&self, region: &str) -> AwsCredentials {
        self.identity_in(vec![region.to_owned()])
    }

    fn identity_in(&self, sts_regions: Vec<String>) -> AwsCredentials {
        let issuer = Issuer::Process(Arc::clone(&self.connections.identity));
        AwsCredentials::temporary(issuer, sts_regions)
    }

    /// The keys of `role`, which `caller` assumes.
    pub(super) fn assume(
        &self,
        role: Role,
        caller: AwsCredentials,
        sts_regions: Vec<String>,
    ) -> AwsCredentials {
        let issuer = Issuer::Role {
            role,
            caller,
            endpoints: self.aws_endpoints().clone(),
        };
        AwsCredentials::temporary(issuer, sts_regions)
    }
}

impl AwsCredentials {
    fn temporary(issuer: Issuer, regions: Vec<String>) -> Self {
        Self(Arc::new(Keys::Temporary {
            issuer: Box::new(issuer),
            regions,
            current: Renewing::default(),
        }))
    }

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
                issuer,
                regions,
                current,
            } => current.get(issuer.fetch(regions)).await?,
        };
        let keys = keys.checked().map_err(identity_failure)?;
        Ok(Credentials {
            access_key_id: keys.access_key_id,
            secret_access_key: keys.secret_access_key,
            session_token: keys.session_token,
        })
    }
}

/// Temporary keys and their lifetime.
type Issued = Result<(AwsKeys, Duration), DeliveryError>;

impl Issuer {
    /// Boxed, because the request for a role needs the keys of its caller, which can be temporary too.
    fn fetch<'a>(&'a self, regions: &'a [String]) -> BoxFuture<'a, Issued> {
        Box::pin(async move {
            let mut failures = Vec::new();
            for region in regions {
                match self.fetch_in(region).await {
                    Ok(issued) => return Ok(issued),
                    Err(failure) => failures.push(failure),
                }
            }
            let clearest = failures.into_iter().min_by_key(Explains::of);
            Err(clearest.unwrap_or_else(|| misconfigured(NO_CREDENTIALS)))
        })
    }

    async fn fetch_in(&self, region: &str) -> Issued {
        let tls = TlsMaterial::default().config(Verification::ChainAndName)?;
        match self {
            Self::Process(source) => {
                let fetching = source.fetch(region, || unguarded_client_builder(tls.clone()));
                fetching.await.map_err(identity_failure)
            }
            Self::Role {
                role,
                caller,
                endpoints,
            } => {
                let url = endpoints.sts(region);
                let body = role.request_body();
                let mut headers = HeaderMap::new();
                let signer = AwsSigner::new(caller.clone(), region, "sts");
                signer
                    .sign(&Method::POST, &url, &mut headers, body.as_bytes())
                    .await?;
                let request = build(client_builder(tls))?
                    .post(url)
                    .headers(headers)
                    .body(body);
                Role::assume(request)
                    .await
                    .map_err(|error| role_failure(role, &error))
            }
        }
    }
}

/// What the failure of STS in one region explains, the most first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Explains {
    Refusal,
    Outage,
    /// The endpoint serves another region, or the account has not enabled this one.
    OnlyItsRegion,
}

impl Explains {
    fn of(failure: &DeliveryError) -> Self {
        let text = failure.to_string();
        if text.contains("scoped to a valid region") || text.contains("RegionDisabled") {
            Self::OnlyItsRegion
        } else if matches!(failure, DeliveryError::Target(_)) {
            Self::Outage
        } else {
            Self::Refusal
        }
    }
}

fn role_failure(role: &Role, error: &IdentityError) -> DeliveryError {
    let text = error.to_string();
    let problem = format!(
        "cannot assume {}: {}",
        role.arn,
        without_signed_request(&text)
    );
    match error {
        IdentityError::Unavailable(_) => DeliveryError::Target(problem),
        IdentityError::Missing(_) | IdentityError::Configuration(_) => misconfigured(format!(
            "{problem}: check source.externalId, and the trust policy of the role"
        )),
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
