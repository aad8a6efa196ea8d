//! The AWS identity of the process: web identity, container credentials, or the role of the EC2 instance.
//!
//! This is the credential chain of the AWS SDKs without `AWS_ACCESS_KEY_ID` and the shared credentials file. Those hold the key
//! with which the process reads from Anabranch, and no target may get it.
//! Source: <https://docs.aws.amazon.com/sdkref/latest/guide/standardized-credentials.html>

use std::fmt;
use std::time::Duration;

use anabranch_client::Credentials;
use jiff::Timestamp;
use reqwest::{Client, RequestBuilder};
use serde::Deserialize;

use super::aws::{aws_endpoint, is_aws_region};
use super::http::{build, client_builder, exchange};
use super::tls::{TlsMaterial, Verification};
use super::wrong;
use crate::targets::DeliveryError;

const STS_TIMEOUT: Duration = Duration::from_secs(15);
/// For services on the node.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The instance metadata service goes on returning expired keys while it cannot renew them, and AWS accepts them.
const LIFETIME_MIN: Duration = Duration::from_secs(2);

#[derive(PartialEq, Eq)]
pub(super) enum IdentitySource {
    /// IAM roles for service accounts.
    WebIdentity {
        token_file: String,
        role: String,
        session: String,
        endpoint: Option<String>,
    },
    /// EKS Pod Identity, or the role of an ECS task.
    Container {
        url: String,
        token_file: Option<String>,
        token: Option<String>,
    },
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

#[derive(Deserialize)]
struct StsResponse {
    #[serde(rename = "AssumeRoleWithWebIdentityResult")]
    result: StsResult,
}

#[derive(Deserialize)]
struct StsResult {
    #[serde(rename = "Credentials")]
    keys: TemporaryKeys,
}

impl IdentitySource {
    pub(super) fn discover(environment: impl Fn(&str) -> Option<String>) -> Self {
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
                endpoint: variable("AWS_ENDPOINT_URL_STS"),
            };
        }
        let relative = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
        let url = relative.map(|path| format!("http://169.254.170.2{path}"));
        if let Some(url) = url.or_else(|| variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")) {
            return Self::Container {
                url,
                token_file: variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
                token: variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
            };
        }
        if variable("AWS_EC2_METADATA_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            return Self::Missing;
        }
        let endpoint = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT");
        let endpoint = endpoint.as_deref().unwrap_or("http://169.254.169.254");
        Self::Instance {
            endpoint: endpoint.trim_end_matches('/').to_owned(),
        }
    }

    /// Whether someone has given the process a role of its own.
    pub(super) fn is_configured(&self) -> bool {
        matches!(self, Self::WebIdentity { .. } | Self::Container { .. })
    }

    /// New keys and their lifetime. `region` selects the endpoint of STS.
    pub(super) async fn fetch(
        &self,
        region: &str,
    ) -> Result<(Credentials, Duration), DeliveryError> {
        let client = || {
            TlsMaterial::default()
                .config(Verification::ChainAndName)
                .map(client_builder)
        };
        let keys = match self {
            Self::WebIdentity {
                token_file,
                role,
                session,
                endpoint,
            } => {
                // The region comes from a manifest, which must not choose the host that gets the token.
                let region = if is_aws_region(region) {
                    region
                } else {
                    "us-east-1"
                };
                let url = endpoint
                    .clone()
                    .unwrap_or_else(|| aws_endpoint("sts", region));
                let token = read_token(token_file).await?;
                assume_role(build(client()?)?.post(url), role, session, &token).await?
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
                let mut request = build(client()?.no_proxy())?.get(url);
                if let Some(token) = token {
                    request = request.header("authorization", token);
                }
                json_keys(&ask(request, LOCAL_TIMEOUT).await?)?
            }
            Self::Instance { endpoint } => {
                let keys = instance_keys(&build(client()?.no_proxy())?, endpoint).await;
                keys.map_err(|error| wrong(format!("{NO_CREDENTIALS} ({error})")))?
            }
            Self::Missing => return Err(wrong(NO_CREDENTIALS)),
        };
        let expiration = keys.expiration.and_then(|it| it.parse::<Timestamp>().ok());
        let lifetime = expiration.map_or(Duration::from_mins(15), |end| {
            Duration::try_from(end.duration_since(Timestamp::now())).unwrap_or_default()
        });
        let credentials = Credentials {
            access_key_id: keys.access_key_id,
            secret_access_key: keys.secret_access_key,
            session_token: keys.session_token,
        };
        Ok((credentials, lifetime.max(LIFETIME_MIN)))
    }
}

pub(super) const NO_CREDENTIALS: &str =
    "no AWS credentials: set credentials to the name of a Secret, or give the workers an IAM role";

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
async fn read_token(path: &str) -> Result<String, DeliveryError> {
    let token = tokio::fs::read_to_string(path).await;
    let token = token.map_err(|error| wrong(format!("cannot read the token {path}: {error}")))?;
    Ok(token.trim().to_owned())
}

async fn assume_role(
    request: RequestBuilder,
    role: &str,
    session: &str,
    token: &str,
) -> Result<TemporaryKeys, DeliveryError> {
    let form = form_urlencoded::Serializer::new(String::new())
        .append_pair("Action", "AssumeRoleWithWebIdentity")
        .append_pair("Version", "2011-06-15")
        .append_pair("RoleArn", role)
        .append_pair("RoleSessionName", session)
        .append_pair("WebIdentityToken", token)
        .finish();
    let request = request.header("content-type", "application/x-www-form-urlencoded");
    let body = ask(request.body(form), STS_TIMEOUT).await?;
    let response: StsResponse = quick_xml::de::from_str(&body).map_err(|_| no_keys())?;
    Ok(response.result.keys)
}

/// Uses version 2 of the instance metadata service.
async fn instance_keys(client: &Client, endpoint: &str) -> Result<TemporaryKeys, DeliveryError> {
    let request = client.put(format!("{endpoint}/latest/api/token"));
    let request = request.header("x-aws-ec2-metadata-token-ttl-seconds", "60");
    let token = ask(request, LOCAL_TIMEOUT).await?;
    let get = |role: &str| {
        let url = format!("{endpoint}/latest/meta-data/iam/security-credentials/{role}");
        ask(
            client.get(url).header("x-aws-ec2-metadata-token", &token),
            LOCAL_TIMEOUT,
        )
    };
    let role = get("").await?;
    json_keys(&get(role.trim()).await?)
}

async fn ask(request: RequestBuilder, timeout: Duration) -> Result<String, DeliveryError> {
    let about = |reason: &dyn fmt::Display| format!("cannot get AWS credentials: {reason}");
    let response = exchange(request, timeout).await;
    let response = response.map_err(|error| DeliveryError::Target(about(&error)))?;
    match response.status.as_u16() {
        200 => String::from_utf8(response.body).map_err(|_| no_keys()),
        400..=404 => Err(wrong(about(&response.summary()))),
        _ => Err(DeliveryError::Target(about(&response.summary()))),
    }
}

fn json_keys(body: &str) -> Result<TemporaryKeys, DeliveryError> {
    serde_json::from_str(body).map_err(|_| no_keys())
}

/// Without the response, which may hold a part of the keys.
fn no_keys() -> DeliveryError {
    DeliveryError::Target("cannot get AWS credentials: the response has none".to_owned())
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
