//! Asks an Iceberg REST catalog for the `storage-credentials` of a table.
//!
//! The library of the catalog drops that member when it loads a table. So this module loads the table again, in the library's session.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use anabranch_domain::with_causes;
use anabranch_pipes_records::DeliveryError;
use async_trait::async_trait;
use iceberg::TableIdent;
use iceberg_catalog_rest::{AuthManager, AuthSession, HttpClient, HttpRequest, StorageCredential};
use reqwest::header::{HeaderMap, HeaderName};
use serde::Deserialize;

use super::http::sensitive_header;
use super::{cause, connection_failure, misconfigured};

type Properties = HashMap<String, String>;

/// Authenticates as `manager` does, and remembers the session.
#[derive(Clone)]
pub(crate) struct VendedKeys {
    client: iceberg_http::Client,
    manager: Arc<dyn AuthManager>,
    catalog: Arc<OnceLock<OpenCatalog>>,
}

struct OpenCatalog {
    session: Arc<dyn AuthSession>,
    /// With the defaults and overrides of the catalog.
    properties: Properties,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct LoadedTable {
    storage_credentials: Option<Vec<StorageCredential>>,
}

impl VendedKeys {
    pub(super) fn new(client: iceberg_http::Client, manager: Arc<dyn AuthManager>) -> Self {
        Self {
            client,
            manager,
            catalog: Arc::default(),
        }
    }

    pub(crate) async fn of(
        &self,
        table: &TableIdent,
    ) -> Result<Vec<StorageCredential>, DeliveryError> {
        let catalog = self
            .catalog
            .get()
            .ok_or_else(|| misconfigured("the catalog has no session"))?;
        let failed = |error: iceberg_http::Error| {
            let error = error.without_url();
            connection_failure(
                &error,
                format!("no keys from the catalog: {}", with_causes(&error)),
            )
        };
        let url = catalog.url_of(table);
        let mut signed = HttpRequest::new(self.client.get(&url).build().map_err(failed)?);
        if let Err(error) = catalog.session.authenticate(&mut signed).await {
            let own = cause::<DeliveryError>(&error).cloned();
            return Err(own.unwrap_or_else(|| DeliveryError::Target(error.message().to_owned())));
        }
        let request = self
            .client
            .get(&url)
            .headers(signed.headers().clone())
            .headers(headers_in(&catalog.properties)?);
        let response = request
            .send()
            .await
            .and_then(iceberg_http::Response::error_for_status)
            .map_err(failed)?;
        // An error of the decoder could quote a key.
        let loaded: LoadedTable = serde_json::from_slice(&response.bytes().await.map_err(failed)?)
            .map_err(|_| {
                DeliveryError::Target("the catalog's storage-credentials are not valid".to_owned())
            })?;
        Ok(loaded.storage_credentials.unwrap_or_default())
    }
}

impl OpenCatalog {
    fn url_of(&self, table: &TableIdent) -> String {
        let uri = self.properties.get("uri").map_or("", String::as_str);
        let prefix = self
            .properties
            .get("prefix")
            .map_or_else(String::new, |prefix| format!("/{prefix}"));
        let namespace = table.namespace.to_url_string();
        format!(
            "{uri}/v1{prefix}/namespaces/{namespace}/tables/{}",
            table.name
        )
    }
}

/// The headers of the properties `header.NAME`.
pub(super) fn headers_in(properties: &Properties) -> Result<HeaderMap, DeliveryError> {
    let mut headers = HeaderMap::new();
    for (name, value) in properties {
        if let Some(Ok(header)) = name.strip_prefix("header.").map(HeaderName::try_from) {
            headers.insert(header, sensitive_header(name, value)?);
        }
    }
    Ok(headers)
}

#[async_trait]
impl AuthManager for VendedKeys {
    async fn init_session(
        &self,
        client: &HttpClient,
        properties: &Properties,
    ) -> iceberg::Result<Box<dyn AuthSession>> {
        self.manager.init_session(client, properties).await
    }

    async fn catalog_session(
        &self,
        client: &HttpClient,
        properties: &Properties,
    ) -> iceberg::Result<Arc<dyn AuthSession>> {
        let session = self.manager.catalog_session(client, properties).await?;
        self.catalog.get_or_init(|| OpenCatalog {
            session: Arc::clone(&session),
            properties: properties.clone(),
        });
        Ok(session)
    }
}

impl fmt::Debug for VendedKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VendedKeys").finish_non_exhaustive()
    }
}
