//! The connection to an Iceberg REST catalog: TLS, OAuth tokens that are renewed, and AWS signatures.
//!
//! The properties have the names that the clients for Java and Python use.

use std::collections::HashMap;
use std::time::Duration;

use anabranch_aws::Renewing;
use anabranch_crds::pipe::IcebergTarget;
use anabranch_domain::with_causes;
use anabranch_pipes_records::{DeliveryError, shorten};
use iceberg::io::{S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY, S3_SESSION_TOKEN};
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName};
use reqwest::{Body, Client, Request};
use serde_json::Value;

use super::client::{build, check_url, client_builder};
use super::http::sensitive_header;
use super::s3::{keys_in, region_in};
use super::tls::Verification;
use super::{
    AwsSigner, Connector, S3Stores, connection_failure, misconfigured, read_body, redirect_policy,
};

/// The header that asks the catalog for temporary credentials for the object store.
const ACCESS_DELEGATION: &str = "header.X-Iceberg-Access-Delegation";
const AUTH_TYPE: &str = "rest.auth.type";
/// How long the catalog may take to respond, and pause within a response. A table with many snapshots has megabytes of metadata.
const TIMEOUT: Duration = Duration::from_mins(1);
/// The lifetime of a token without `expires_in`.
const TOKEN_LIFETIME: Duration = Duration::from_mins(10);
const TOKEN_RESPONSE_BYTES_MAX: usize = 1 << 20;

pub(super) type Properties = HashMap<String, String>;

/// What it takes to reach a catalog and the buckets of its tables.
pub(crate) struct IcebergConnection {
    pub(super) client: Client,
    pub(super) authentication: Authentication,
    pub(super) stores: S3Stores,
    /// The properties of the manifest, and the URL of the catalog as `uri`.
    pub(super) properties: Properties,
}

pub(super) enum Authentication {
    /// The property `token`, if there is one.
    FixedToken,
    /// The client credentials flow of OAuth 2.
    OAuth(Renewing<String>),
    Signature(AwsSigner),
    None,
}

impl Connector<'_> {
    pub(crate) fn iceberg(
        &self,
        settings: &IcebergTarget,
    ) -> Result<IcebergConnection, DeliveryError> {
        let mut properties: Properties = settings.properties.clone().into_iter().collect();
        if let Some(name) = &settings.credentials {
            properties.extend(self.entries(name)?.clone());
        }
        properties.insert("uri".to_owned(), settings.catalog.clone());
        if !properties.contains_key(S3_ACCESS_KEY_ID) {
            properties.insert(
                ACCESS_DELEGATION.to_owned(),
                "vended-credentials".to_owned(),
            );
        }

        // The catalog, the OAuth server and the store share the settings, and often only one of them has a private CA.
        let tls = self
            .tls_material(settings.tls.as_ref())?
            .and_system_cas()
            .config(Verification::ChainAndName)?;

        let client = client_builder(tls.clone())
            .redirect(redirect_policy())
            .read_timeout(TIMEOUT);

        let keys = settings.aws_credentials.as_deref();
        let region = region_in(&properties);
        let identity = match keys {
            Some(_) => self.aws(keys, region)?,
            None => self.aws_identity(region),
        };

        Ok(IcebergConnection {
            client: build(client)?,
            authentication: self.authentication(&properties, keys)?,
            stores: S3Stores::new(tls, identity)?,
            properties,
        })
    }

    fn authentication(
        &self,
        properties: &Properties,
        aws_secret: Option<&str>,
    ) -> Result<Authentication, DeliveryError> {
        let has = |name: &str| properties.contains_key(name);
        let is = |name: &str, value: &str| {
            properties
                .get(name)
                .is_some_and(|set| set.eq_ignore_ascii_case(value))
        };
        if is(AUTH_TYPE, "sigv4") || is("rest.sigv4-enabled", "true") {
            let signer = self.catalog_signer(properties, aws_secret)?;
            Ok(Authentication::Signature(signer))
        } else if is(AUTH_TYPE, "none") {
            Ok(Authentication::None)
        } else if has("credential") {
            Ok(Authentication::OAuth(Renewing::default()))
        } else if is(AUTH_TYPE, "oauth2") || !has(AUTH_TYPE) {
            Ok(Authentication::FixedToken)
        } else {
            Err(misconfigured(
                "rest.auth.type must be none, oauth2 or sigv4",
            ))
        }
    }

    fn catalog_signer(
        &self,
        properties: &Properties,
        secret: Option<&str>,
    ) -> Result<AwsSigner, DeliveryError> {
        let service = match properties.get("rest.signing-name").map(String::as_str) {
            Some("glue") => "glue",
            Some("s3tables") => "s3tables",
            Some("execute-api") | None => "execute-api",
            Some(_) => {
                return Err(misconfigured(
                    "rest.signing-name must be glue, s3tables or execute-api",
                ));
            }
        };

        let region = properties
            .get("rest.signing-region")
            .map_or_else(|| region_in(properties), String::as_str);
        let own = [
            "rest.access-key-id",
            "rest.secret-access-key",
            "rest.session-token",
        ];
        let of_store = [S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY, S3_SESSION_TOKEN];
        let keys = keys_in(properties, own)
            .or_else(|| keys_in(properties, of_store))
            .map_or_else(|| self.aws(secret, region), Ok)?;
        Ok(AwsSigner::new(keys, region, service))
    }
}

impl Authentication {
    pub(super) async fn apply(
        &self,
        client: &Client,
        properties: &Properties,
        request: &mut Request,
    ) -> Result<(), DeliveryError> {
        let fixed = property(properties, "token").map(str::to_owned);
        let token = match self {
            Self::None => None,
            Self::FixedToken => fixed,
            Self::OAuth(token) => {
                let token = token.get(fetch_token(client, properties)).await;
                // A manifest can have a token besides the credential.
                Some(token.or_else(|error| fixed.ok_or(error))?)
            }
            Self::Signature(signer) => {
                let method = request.method().clone();
                let url = request.url().to_string();
                let body = request.body().and_then(Body::as_bytes);
                let body = body.unwrap_or_default().to_vec();
                return signer
                    .sign(&method, &url, request.headers_mut(), &body)
                    .await;
            }
        };
        if let Some(token) = token {
            let value = sensitive_header("the OAuth token", &format!("Bearer {token}"))?;
            request.headers_mut().insert(AUTHORIZATION, value);
        }
        Ok(())
    }

    /// Renews the token after an error of the catalog. A catalog that has restarted may have forgotten a token that has not expired.
    pub(super) fn renew_soon(&self) {
        if let Self::OAuth(token) = self {
            token.renew_soon();
        }
    }
}

/// Requests an OAuth token, and returns it with its lifetime.
async fn fetch_token(
    client: &Client,
    properties: &Properties,
) -> Result<(String, Duration), DeliveryError> {
    let mut form = HashMap::from([("grant_type", "client_credentials"), ("scope", "catalog")]);
    let credential = property(properties, "credential").unwrap_or_default();
    match credential.split_once(':') {
        Some((id, secret)) => form.extend([("client_id", id), ("client_secret", secret)]),
        None => form.extend([("client_secret", credential)]),
    }
    for name in ["scope", "audience", "resource"] {
        form.extend(property(properties, name).map(|value| (name, value)));
    }
    let form = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(form)
        .finish();

    let default = format!("{}/oauth/tokens", base_url(properties));
    let request = client
        .post(property(properties, "oauth2-server-uri").unwrap_or(&default))
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .headers(headers_in(properties)?)
        .body(form);
    let failed = |error: reqwest::Error| connection_failure(&error, with_causes(&error));
    let request = request.build().map_err(failed)?;
    check_url(request.url())?;
    let mut response = client.execute(request).await.map_err(failed)?;
    let status = response.status();
    let body = read_body(&mut response, TOKEN_RESPONSE_BYTES_MAX).await;
    let too_large =
        || DeliveryError::Target("the response with the OAuth token is too large".to_owned());
    let body = body.map_err(failed)?.ok_or_else(too_large)?;
    if !status.is_success() {
        let message = format!("no OAuth token: {status}: {}", shorten(&body));
        return Err(match status.as_u16() {
            400 | 401 | 403 => misconfigured(format!("{message}: check credential and scope")),
            _ => DeliveryError::Target(message),
        });
    }

    let issued: Value = serde_json::from_slice(&body).unwrap_or_default();
    let token = issued["access_token"]
        .as_str()
        .ok_or_else(|| DeliveryError::Target("the response has no OAuth token".to_owned()))?;
    // Microsoft Entra sends the number as text.
    let expires_in = &issued["expires_in"];
    let seconds = expires_in
        .as_u64()
        .or_else(|| expires_in.as_str()?.parse().ok());
    Ok((
        token.to_owned(),
        seconds.map_or(TOKEN_LIFETIME, Duration::from_secs),
    ))
}

fn property<'a>(properties: &'a Properties, name: &str) -> Option<&'a str> {
    let value = properties.get(name).map(|value| value.trim());
    value.filter(|value| !value.is_empty())
}

/// The start of each URL of the catalog.
pub(super) fn base_url(properties: &Properties) -> String {
    let uri = property(properties, "uri").unwrap_or_default();
    format!("{}/v1", uri.trim_end_matches('/'))
}

/// The headers of the properties `header.NAME`.
pub(super) fn headers_in(properties: &Properties) -> Result<HeaderMap, DeliveryError> {
    let mut headers = HeaderMap::new();
    for (name, value) in properties {
        if let Some(header) = name.strip_prefix("header.") {
            let header = HeaderName::try_from(header)
                .map_err(|_| misconfigured(format!("the property {name} names no valid header")))?;
            headers.insert(header, sensitive_header(name, value)?);
        }
    }
    Ok(headers)
}
