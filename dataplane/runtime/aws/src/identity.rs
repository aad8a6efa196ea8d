//! The AWS identity of the process: web identity, container credentials, or the role of the EC2 instance.
//!
//! This is the credential chain of the AWS SDKs without `AWS_ACCESS_KEY_ID` and the shared credentials file. Those hold the key
//! with which the process reads from Anabranch, and no target may get it.
//! Source: <https://docs.aws.amazon.com/sdkref/latest/guide/standardized-credentials.html>

use std::fmt;
use std::time::Duration;

use anabranch_domain::with_causes;
use jiff::Timestamp;
use reqwest::header::HeaderValue;
use reqwest::{Client, ClientBuilder, RequestBuilder};
use serde::Deserialize;

use crate::AwsEndpoints;
use crate::error_response::shorten;

/// The rest of a response is not read.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
const STS_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout of the credential services that run on the same node.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The instance metadata service goes on returning expired keys while it cannot renew them, and AWS accepts them.
const LIFETIME_MIN: Duration = Duration::from_secs(2);

/// An access key with its secret. The `Debug` output shows neither.
#[derive(Clone, PartialEq, Eq)]
pub struct AwsKeys {
    pub access_key_id: String,
    pub secret_access_key: String,
    pub session_token: Option<String>,
}

impl AwsKeys {
    /// Rejects a value that no HTTP header can hold, because the signer of `object_store` would panic on it.
    pub fn checked(self) -> Result<Self, IdentityError> {
        let fits = |text: &str| HeaderValue::from_str(text).is_ok();
        if fits(&self.access_key_id) && self.session_token.as_deref().is_none_or(fits) {
            return Ok(self);
        }
        Err(misconfigured(
            "the AWS credentials have a control character: remove it".to_owned(),
        ))
    }
}

impl fmt::Debug for AwsKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AwsKeys").finish_non_exhaustive()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The process has no role. The text says why the instance gave none.
    #[error("no AWS credentials")]
    Missing(Option<String>),
    /// The text says what to change.
    #[error("{0}")]
    Configuration(String),
    /// A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
}

/// Where the process gets temporary keys for its IAM role.
#[derive(PartialEq, Eq)]
pub enum IdentitySource {
    /// IAM roles for service accounts.
    WebIdentity {
        token_file: String,
        role: String,
        session: String,
        endpoints: AwsEndpoints,
    },
    /// EKS Pod Identity, or the role of an ECS task.
    Container {
        url: String,
        token_file: Option<String>,
        token: Option<String>,
    },
    /// The role of the EC2 instance.
    Instance {
        endpoint: String,
    },
    Missing,
}

/// Keys as STS and the metadata services name them.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TemporaryKeys {
    access_key_id: String,
    secret_access_key: String,
    #[serde(alias = "Token")]
    session_token: Option<String>,
    expiration: Option<String>,
}

impl TemporaryKeys {
    fn with_lifetime(self) -> (AwsKeys, Duration) {
        let expiration = self
            .expiration
            .and_then(|text| text.parse::<Timestamp>().ok());
        let lifetime = expiration.map_or(Duration::from_mins(15), |end| {
            Duration::try_from(end.duration_since(Timestamp::now())).unwrap_or_default()
        });
        let keys = AwsKeys {
            access_key_id: self.access_key_id,
            secret_access_key: self.secret_access_key,
            session_token: self.session_token,
        };
        (keys, lifetime.max(LIFETIME_MIN))
    }
}

/// An IAM role that other credentials assume.
/// Source: <https://docs.aws.amazon.com/STS/latest/APIReference/API_AssumeRole.html>
#[derive(Debug)]
pub struct Role {
    pub arn: String,
    pub external_id: Option<String>,
}

impl Role {
    /// The body of `AssumeRole`. The keys last an hour, which is the most that STS gives to a caller that is a role itself.
    pub fn request_body(&self) -> String {
        let external_id = self.external_id.iter().map(|id| ("ExternalId", id));
        form_urlencoded::Serializer::new(String::new())
            .append_pair("Action", "AssumeRole")
            .append_pair("Version", "2011-06-15")
            .append_pair("RoleArn", &self.arn)
            .append_pair("RoleSessionName", "anabranch")
            .extend_pairs(external_id)
            .finish()
    }

    /// Sends a signed request with [`Self::request_body`]. Returns new keys and their lifetime.
    pub async fn assume(request: RequestBuilder) -> Result<(AwsKeys, Duration), IdentityError> {
        Ok(call_sts(request).await?.with_lifetime())
    }
}

#[derive(Deserialize)]
struct StsResponse {
    #[serde(rename = "AssumeRoleWithWebIdentityResult", alias = "AssumeRoleResult")]
    result: StsResult,
}

#[derive(Deserialize)]
struct StsResult {
    #[serde(rename = "Credentials")]
    keys: TemporaryKeys,
}

impl IdentitySource {
    /// Chooses the first source that the environment variables configure. Sends no request.
    pub fn discover(environment: impl Fn(&str) -> Option<String>) -> Self {
        let variable = |name: &str| environment(name).filter(|value| !value.is_empty());
        if let (Some(token_file), Some(role)) = (
            variable("AWS_WEB_IDENTITY_TOKEN_FILE"),
            variable("AWS_ROLE_ARN"),
        ) {
            return Self::WebIdentity {
                token_file,
                role,
                session: variable("AWS_ROLE_SESSION_NAME")
                    .unwrap_or_else(|| "anabranch".to_owned()),
                endpoints: AwsEndpoints::discover(&environment),
            };
        }

        let container_url = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
            .map(|path| format!("http://169.254.170.2{path}"))
            .or_else(|| variable("AWS_CONTAINER_CREDENTIALS_FULL_URI"));
        if let Some(url) = container_url {
            return Self::Container {
                url,
                token_file: variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
                token: variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
            };
        }

        if variable("AWS_EC2_METADATA_DISABLED")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
        {
            return Self::Missing;
        }
        let endpoint = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT")
            .unwrap_or_else(|| "http://169.254.169.254".to_owned());
        Self::Instance {
            endpoint: endpoint.trim_end_matches('/').to_owned(),
        }
    }

    /// Whether someone has given the process a role of its own.
    pub fn is_configured(&self) -> bool {
        matches!(self, Self::WebIdentity { .. } | Self::Container { .. })
    }

    /// Returns new keys and their lifetime. `region` selects the endpoint of STS.
    pub async fn fetch(
        &self,
        region: &str,
        client: impl Fn() -> ClientBuilder,
    ) -> Result<(AwsKeys, Duration), IdentityError> {
        let keys = match self {
            Self::WebIdentity {
                token_file,
                role,
                session,
                endpoints,
            } => {
                let token = read_token(token_file).await?;
                let request = build(client())?.post(endpoints.sts(region));
                exchange_token(request, role, session, &token).await?
            }
            Self::Container {
                url,
                token_file,
                token,
            } => {
                let token = match token_file {
                    Some(path) => Some(read_token(path).await?),
                    None => token.clone(),
                };
                let mut request = build(client().no_proxy())?.get(url);
                if let Some(token) = token {
                    request = request.header("authorization", token);
                }
                json_keys(&read_response(request, LOCAL_TIMEOUT).await?)?
            }
            Self::Instance { endpoint } => {
                let keys = instance_keys(&build(client().no_proxy())?, endpoint).await;
                keys.map_err(|error| IdentityError::Missing(Some(error.to_string())))?
            }
            Self::Missing => return Err(IdentityError::Missing(None)),
        };
        Ok(keys.with_lifetime())
    }
}

impl fmt::Debug for IdentitySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::WebIdentity { .. } => "WebIdentity",
            Self::Container { .. } => "Container",
            Self::Instance { .. } => "Instance",
            Self::Missing => "Missing",
        })
    }
}

/// The kubelet replaces the file, so it is read each time.
async fn read_token(path: &str) -> Result<String, IdentityError> {
    let token = tokio::fs::read_to_string(path)
        .await
        .map_err(|error| misconfigured(format!("cannot read the token {path}: {error}")))?;
    Ok(token.trim().to_owned())
}

async fn exchange_token(
    request: RequestBuilder,
    role: &str,
    session: &str,
    token: &str,
) -> Result<TemporaryKeys, IdentityError> {
    let form = form_urlencoded::Serializer::new(String::new())
        .append_pair("Action", "AssumeRoleWithWebIdentity")
        .append_pair("Version", "2011-06-15")
        .append_pair("RoleArn", role)
        .append_pair("RoleSessionName", session)
        .append_pair("WebIdentityToken", token)
        .finish();
    call_sts(request.body(form)).await
}

async fn call_sts(request: RequestBuilder) -> Result<TemporaryKeys, IdentityError> {
    let request = request.header("content-type", "application/x-www-form-urlencoded");
    let body = read_response(request, STS_TIMEOUT).await?;
    let response: StsResponse = quick_xml::de::from_str(&body).map_err(|_| no_keys())?;
    Ok(response.result.keys)
}

/// Uses version 2 of the instance metadata service.
async fn instance_keys(client: &Client, endpoint: &str) -> Result<TemporaryKeys, IdentityError> {
    let request = client
        .put(format!("{endpoint}/latest/api/token"))
        .header("x-aws-ec2-metadata-token-ttl-seconds", "60");
    let token = read_response(request, LOCAL_TIMEOUT).await?;
    let get = |role: &str| {
        let url = format!("{endpoint}/latest/meta-data/iam/security-credentials/{role}");
        read_response(
            client.get(url).header("x-aws-ec2-metadata-token", &token),
            LOCAL_TIMEOUT,
        )
    };
    // The path without a role lists the role of the instance.
    let role = get("").await?;
    json_keys(&get(role.trim()).await?)
}

fn build(builder: ClientBuilder) -> Result<Client, IdentityError> {
    builder
        .build()
        .map_err(|error| misconfigured(with_causes(&error)))
}

fn misconfigured(message: String) -> IdentityError {
    IdentityError::Configuration(message)
}

/// Sends a request to a source of credentials, and returns the body of a successful response.
async fn read_response(
    request: RequestBuilder,
    timeout: Duration,
) -> Result<String, IdentityError> {
    let about = |reason: &str| format!("cannot get AWS credentials: {reason}");
    let exchange = async {
        let mut response = request.timeout(timeout).send().await?;
        let mut body = Vec::new();
        while body.len() < RESPONSE_BYTES_MAX
            && let Some(part) = response.chunk().await?
        {
            body.extend_from_slice(&part);
        }
        Ok((response.status(), body))
    };
    let (status, body) = exchange.await.map_err(|error: reqwest::Error| {
        let origin = error
            .url()
            .map(|url| url.origin().ascii_serialization() + ": ");
        let reason = origin.unwrap_or_default() + &with_causes(&error.without_url());
        IdentityError::Unavailable(about(&reason))
    })?;

    let summary = || about(&format!("{status}: {}", shorten(&body)));
    match status.as_u16() {
        200 => String::from_utf8(body).map_err(|_| no_keys()),
        400..=404 if !is_transient(&body) => Err(misconfigured(summary())),
        _ => Err(IdentityError::Unavailable(summary())),
    }
}

/// STS gives the status 400 to throttling, and to an identity provider that does not respond.
/// Source: <https://docs.aws.amazon.com/STS/latest/APIReference/API_AssumeRoleWithWebIdentity.html>
fn is_transient(body: &[u8]) -> bool {
    let text = String::from_utf8_lossy(body);
    let codes = [
        "<Code>IDPCommunicationError",
        "<Code>Throttling",
        "<Code>RequestLimitExceeded",
    ];
    codes.iter().any(|code| text.contains(code))
}

fn json_keys(body: &str) -> Result<TemporaryKeys, IdentityError> {
    serde_json::from_str(body).map_err(|_| no_keys())
}

/// The message omits the response, which may hold a part of the keys.
fn no_keys() -> IdentityError {
    IdentityError::Unavailable("cannot get AWS credentials: the response has none".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(variables: &[(&str, &str)]) -> String {
        let value = |name: &str| {
            variables
                .iter()
                .find(|it| it.0 == name)
                .map(|it| it.1.to_owned())
        };
        format!("{:?}", IdentitySource::discover(value))
    }

    #[test]
    fn throttling_is_no_fault_of_the_configuration() {
        for (code, passes) in [
            ("Throttling", true),
            ("ThrottlingException", true),
            ("IDPCommunicationError", true),
            ("InvalidIdentityToken", false),
        ] {
            let body = format!("<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>");
            assert_eq!(is_transient(body.as_bytes()), passes, "{code}");
        }
    }

    #[test]
    fn the_first_source_of_the_chain_wins_and_the_key_for_anabranch_is_none_of_them() {
        let variables = [
            ("AWS_WEB_IDENTITY_TOKEN_FILE", "token"),
            ("AWS_ROLE_ARN", "role"),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:1"),
            ("AWS_EC2_METADATA_DISABLED", "TRUE"),
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1:1"),
            ("AWS_ACCESS_KEY_ID", "anabranch"),
            ("AWS_SECRET_ACCESS_KEY", "anabranch"),
        ];
        let found = [0, 1, 3, 4].map(|skipped| source(&variables[skipped..]));
        assert_eq!(found, ["WebIdentity", "Container", "Missing", "Instance"]);
    }
}
