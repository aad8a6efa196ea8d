//! The connection to an Iceberg REST catalog: TLS, OAuth tokens that are renewed, and AWS signatures.
//!
//! The properties have the names that the clients for Java and Python use.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anabranch_aws::Renewing;
use anabranch_aws::transfer::POOL_IDLE_MAX;
use anabranch_crds::pipe::IcebergTarget;
use anabranch_domain::with_causes;
use anabranch_pipes_records::{DeliveryError, shorten};
use async_trait::async_trait;
use iceberg::io::{S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY, S3_SESSION_TOKEN};
use iceberg::{Error, ErrorKind};
use iceberg_catalog_rest::{
    AuthManager, AuthSession, HttpClient, HttpRequest, NoopAuthManager, OAuth2Manager,
    RestCatalogBuilder,
};
use reqwest::header::AUTHORIZATION;
use serde_json::Value;

use super::client::CONNECT_TIMEOUT;
use super::http::sensitive_header;
use super::redirect::is_followed;
use super::s3::{keys_in, region_in};
use super::tls::Verification;
use super::vended_keys::{VendedKeys, headers_in};
use super::{AwsSigner, Connector, S3Stores, connection_failure, misconfigured};

/// The header that asks the catalog for temporary credentials for the object store.
const ACCESS_DELEGATION: &str = "header.X-Iceberg-Access-Delegation";
const AUTH_TYPE: &str = "rest.auth.type";
/// How long the catalog may take to respond, and pause within a response. A table with many snapshots has megabytes of metadata.
const TIMEOUT: Duration = Duration::from_mins(1);
/// The lifetime of a token without `expires_in`.
const TOKEN_LIFETIME: Duration = Duration::from_mins(10);

type Properties = HashMap<String, String>;

/// What it takes to open a catalog and the buckets of its tables.
pub(crate) struct IcebergConnection {
    pub builder: RestCatalogBuilder,
    pub properties: Properties,
    pub stores: S3Stores,
    pub token: CatalogToken,
    pub vended: VendedKeys,
}

/// The OAuth token of a catalog, if it uses one.
#[derive(Clone, Debug)]
pub(crate) struct CatalogToken(Arc<Renewing<String>>);

impl CatalogToken {
    /// Renews the token after an error of the catalog. A catalog that has restarted may have forgotten a token that has not expired.
    pub(crate) fn renew_soon(&self) {
        self.0.renew_soon();
    }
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

        // The library of the catalog has another version of `reqwest`.
        let redirects = iceberg_http::redirect::Policy::custom(|attempt| {
            if is_followed(attempt.status(), attempt.previous(), attempt.url()) {
                attempt.follow()
            } else {
                attempt.stop()
            }
        });
        let client = iceberg_http::Client::builder()
            .use_preconfigured_tls(tls.clone())
            .redirect(redirects)
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(POOL_IDLE_MAX)
            .read_timeout(TIMEOUT)
            .build()
            .map_err(|error| misconfigured(with_causes(&error)))?;

        let keys = settings.aws_credentials.as_deref();
        let region = region_in(&properties);
        let identity = match keys {
            Some(_) => self.aws(keys, region)?,
            None => self.aws_identity(region),
        };

        let token = CatalogToken(Arc::new(Renewing::default()));
        let manager = self.auth_manager(settings, &properties, &token)?;
        let vended = VendedKeys::new(client.clone(), manager);
        Ok(IcebergConnection {
            builder: RestCatalogBuilder::default()
                .with_client(client)
                .with_auth_manager(vended.clone()),
            stores: S3Stores::new(tls, identity)?,
            properties,
            token,
            vended,
        })
    }

    fn auth_manager(
        &self,
        settings: &IcebergTarget,
        properties: &Properties,
        token: &CatalogToken,
    ) -> Result<Arc<dyn AuthManager>, DeliveryError> {
        let has = |name: &str| properties.contains_key(name);
        let is = |name: &str, value: &str| {
            properties
                .get(name)
                .is_some_and(|set| set.eq_ignore_ascii_case(value))
        };
        if is(AUTH_TYPE, "sigv4") || is("rest.sigv4-enabled", "true") {
            let signer = self.catalog_signer(properties, settings.aws_credentials.as_deref())?;
            Ok(Arc::new(Signatures(signer)))
        } else if is(AUTH_TYPE, "none")
            || ![AUTH_TYPE, "credential", "token", "oauth2-server-uri"]
                .into_iter()
                .any(has)
        {
            Ok(Arc::new(NoopAuthManager))
        } else if has("credential") {
            Ok(Arc::new(token.clone()))
        } else if is(AUTH_TYPE, "oauth2") || !has(AUTH_TYPE) {
            let endpoint = format!("{}/v1/oauth/tokens", settings.catalog);
            Ok(Arc::new(OAuth2Manager::new(endpoint)))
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

/// Wraps an error for the library, which passes on only its own errors. The cause stays their source.
fn in_catalog(error: DeliveryError) -> Error {
    Error::new(ErrorKind::Unexpected, "cannot authenticate").with_source(error)
}

#[derive(Clone, Debug)]
struct Signatures(AwsSigner);

#[async_trait]
impl AuthManager for Signatures {
    async fn init_session(
        &self,
        _: &HttpClient,
        _: &Properties,
    ) -> iceberg::Result<Box<dyn AuthSession>> {
        Ok(Box::new(self.clone()))
    }

    async fn catalog_session(
        &self,
        _: &HttpClient,
        _: &Properties,
    ) -> iceberg::Result<Arc<dyn AuthSession>> {
        Ok(Arc::new(self.clone()))
    }
}

#[async_trait]
impl AuthSession for Signatures {
    async fn authenticate(&self, request: &mut HttpRequest) -> iceberg::Result<()> {
        let method = request.method().clone();
        let url = request.url_str().to_owned();
        let body = request.body().as_bytes().unwrap_or_default().to_vec();
        self.0
            .sign(&method, &url, request.headers_mut(), &body)
            .await
            .map_err(in_catalog)
    }
}

#[async_trait]
impl AuthManager for CatalogToken {
    async fn init_session(
        &self,
        client: &HttpClient,
        properties: &Properties,
    ) -> iceberg::Result<Box<dyn AuthSession>> {
        Ok(Box::new(OAuthSession::new(self, client, properties)))
    }

    async fn catalog_session(
        &self,
        client: &HttpClient,
        properties: &Properties,
    ) -> iceberg::Result<Arc<dyn AuthSession>> {
        Ok(Arc::new(OAuthSession::new(self, client, properties)))
    }
}

/// The client credentials flow of OAuth 2. The library's own session never replaces its first token.
struct OAuthSession {
    token: CatalogToken,
    client: HttpClient,
    properties: Properties,
}

impl OAuthSession {
    fn new(token: &CatalogToken, client: &HttpClient, properties: &Properties) -> Self {
        Self {
            token: token.clone(),
            client: client.without_auth_session(),
            properties: properties.clone(),
        }
    }

    fn property(&self, name: &str) -> Option<&str> {
        let value = self.properties.get(name).map(|value| value.trim());
        value.filter(|value| !value.is_empty())
    }

    /// Requests a token, and returns it with its lifetime.
    async fn fetch(&self) -> Result<(String, Duration), DeliveryError> {
        let mut form = HashMap::from([("grant_type", "client_credentials"), ("scope", "catalog")]);
        let credential = self.property("credential").unwrap_or_default();
        match credential.split_once(':') {
            Some((id, secret)) => form.extend([("client_id", id), ("client_secret", secret)]),
            None => form.extend([("client_secret", credential)]),
        }
        for name in ["scope", "audience", "resource"] {
            form.extend(self.property(name).map(|value| (name, value)));
        }

        let headers = headers_in(&self.properties)?;
        let default = format!(
            "{}/v1/oauth/tokens",
            self.property("uri").unwrap_or_default()
        );
        let url = self.property("oauth2-server-uri").unwrap_or(&default);
        let response = self
            .client
            .post_form(url, &headers, &form)
            .await
            .map_err(|error| connection_failure(&error, with_causes(&error)))?;
        let status = response.status();
        if !status.is_success() {
            let message = format!("no OAuth token: {status}: {}", shorten(response.body()));
            return Err(match status.as_u16() {
                400 | 401 | 403 => misconfigured(format!("{message}: check credential and scope")),
                _ => DeliveryError::Target(message),
            });
        }

        let issued: Value = serde_json::from_slice(response.body()).unwrap_or_default();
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
}

#[async_trait]
impl AuthSession for OAuthSession {
    async fn authenticate(&self, request: &mut HttpRequest) -> iceberg::Result<()> {
        let token = self.token.0.get(self.fetch()).await;
        // A manifest can have a token besides the credential.
        let token = token.or_else(|error| self.property("token").map(str::to_owned).ok_or(error));
        let value =
            token.and_then(|token| sensitive_header("the OAuth token", &format!("Bearer {token}")));
        request
            .headers_mut()
            .insert(AUTHORIZATION, value.map_err(in_catalog)?);
        Ok(())
    }
}

impl fmt::Debug for OAuthSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OAuthSession").finish_non_exhaustive()
    }
}
