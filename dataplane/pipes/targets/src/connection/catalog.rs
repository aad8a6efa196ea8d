//! The requests for one table in an Iceberg REST catalog.
//!
//! The client of the Iceberg library puts names into URLs unescaped, ignores `namespace-separator`, and drops the keys and the
//! references of a loaded table, so pipes do not use it.
//! Source: <https://github.com/apache/iceberg/blob/main/open-api/rest-catalog-open-api.yaml>

use std::fmt;

use anabranch_domain::with_causes;
use anabranch_pipes_records::{DeliveryError, shorten};
use iceberg::{Error, ErrorKind, Result, TableIdent, TableRequirement, TableUpdate};
use percent_encoding::utf8_percent_encode;
use reqwest::header::{CONTENT_TYPE, HeaderValue};
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::client::check_url;
use super::iceberg::{IcebergConnection, Properties, base_url, headers_in};
use super::{PATH_SEGMENT, S3Stores, connection_failure, read_body, without_signed_request};

/// The default of `namespace-separator`, which is escaped already.
const SEPARATOR: &str = "%1F";
/// A snapshot takes about 1 kB of metadata, so this holds more than two years of commits every five minutes.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

pub(crate) struct CatalogTable {
    connection: IcebergConnection,
    table: TableIdent,
    /// The properties of the connection, with the defaults and the overrides of the catalog.
    configured: OnceCell<Properties>,
}

/// A table as the catalog describes it.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct LoadedTable {
    pub metadata: Value,
    pub metadata_location: Option<String>,
    config: Option<Properties>,
    storage_credentials: Option<Vec<VendedKeys>>,
}

/// What it takes to reach the files of a table.
#[derive(Clone, Default)]
pub(crate) struct FileAccess {
    pub stores: S3Stores,
    pub properties: Properties,
    pub vended: Vec<VendedKeys>,
}

/// The catalog's keys for the files whose addresses start with `prefix`.
#[derive(Clone, Deserialize)]
pub(crate) struct VendedKeys {
    pub prefix: String,
    pub config: Properties,
}

#[derive(Deserialize)]
struct Configuration {
    defaults: Properties,
    overrides: Properties,
}

struct Response {
    status: StatusCode,
    body: Vec<u8>,
}

impl CatalogTable {
    pub(crate) fn new(connection: IcebergConnection, table: TableIdent) -> Self {
        Self {
            connection,
            table,
            configured: OnceCell::new(),
        }
    }

    pub(crate) fn identifier(&self) -> &TableIdent {
        &self.table
    }

    pub(crate) async fn load(&self) -> Result<LoadedTable> {
        let properties = self.properties().await?;
        let url = table_url(properties, &self.table);
        self.send(properties, &url, None).await?.table()
    }

    /// Fails with a retryable error if another writer has committed first.
    pub(crate) async fn commit(
        &self,
        requirements: &[TableRequirement],
        updates: &[TableUpdate],
    ) -> Result<LoadedTable> {
        let properties = self.properties().await?;
        let url = table_url(properties, &self.table);
        let request =
            json!({ "identifier": self.table, "requirements": requirements, "updates": updates });
        self.send(properties, &url, Some(&request)).await?.table()
    }

    /// Creates the table, and its namespace if that is missing. Returns the table also if another call has created it first.
    pub(crate) async fn create(&self, request: &Value) -> Result<LoadedTable> {
        let properties = self.properties().await?;
        let url = tables_url(properties, &self.table);
        let mut created = self.send(properties, &url, Some(request)).await?;
        if created.status == StatusCode::NOT_FOUND {
            let namespace = json!({ "namespace": self.table.namespace, "properties": {} });
            let namespaces = namespaces_url(properties);
            let response = self.send(properties, &namespaces, Some(&namespace)).await?;
            if response.status != StatusCode::CONFLICT {
                response.parse::<Value>()?;
            }
            created = self.send(properties, &url, Some(request)).await?;
        }
        match created.status {
            StatusCode::CONFLICT => self.load().await,
            _ => created.parse(),
        }
    }

    pub(crate) fn file_access(&self, loaded: &LoadedTable) -> FileAccess {
        let mut properties = self.configured.get().cloned().unwrap_or_default();
        properties.extend(loaded.config.clone().unwrap_or_default());
        properties.extend(self.connection.properties.clone());
        FileAccess {
            stores: self.connection.stores.clone(),
            properties,
            vended: loaded.storage_credentials.clone().unwrap_or_default(),
        }
    }

    async fn properties(&self) -> Result<&Properties> {
        let own = &self.connection.properties;
        let load = || async {
            let mut url = format!("{}/config", base_url(own));
            if let Some(warehouse) = own.get("warehouse") {
                url = format!("{url}?warehouse={}", escape(warehouse));
            }
            let configuration: Configuration = self.send(own, &url, None).await?.parse()?;
            let mut properties = configuration.defaults;
            properties.extend(own.clone());
            properties.extend(configuration.overrides);
            Ok(properties)
        };
        self.configured.get_or_try_init(load).await
    }

    /// Sends a `POST` with `body`, or else a `GET`.
    async fn send(
        &self,
        properties: &Properties,
        url: &str,
        body: Option<&Value>,
    ) -> Result<Response> {
        let response = self.exchange(properties, url, body).await;
        if !response.as_ref().is_ok_and(|it| it.status.is_success()) {
            self.connection.authentication.renew_soon();
        }
        response.map_err(failed)
    }

    async fn exchange(
        &self,
        properties: &Properties,
        url: &str,
        body: Option<&Value>,
    ) -> std::result::Result<Response, DeliveryError> {
        let unreachable = |error: reqwest::Error| connection_failure(&error, with_causes(&error));
        let client = &self.connection.client;
        let method = body.map_or(Method::GET, |_| Method::POST);
        let own_headers = headers_in(properties)?;
        let mut request = client
            .request(method, url)
            .header(CONTENT_TYPE, HeaderValue::from_static("application/json"))
            .headers(own_headers.clone())
            .build()
            .map_err(unreachable)?;
        check_url(request.url())?;
        *request.body_mut() = body.map(|body| body.to_string().into());
        self.connection
            .authentication
            .apply(client, properties, &mut request)
            .await?;
        // The property `header.Authorization` replaces a token.
        request.headers_mut().extend(own_headers);

        let mut response = client.execute(request).await.map_err(unreachable)?;
        let body = read_body(&mut response, RESPONSE_BYTES_MAX).await;
        let Some(body) = body.map_err(unreachable)? else {
            let message = "the metadata of the table is too large: expire its snapshots";
            return Err(DeliveryError::Configuration(message.to_owned()));
        };
        let status = response.status();
        Ok(Response { status, body })
    }
}

impl Response {
    /// The response to a request for a table that should exist.
    fn table(&self) -> Result<LoadedTable> {
        match self.status {
            StatusCode::NOT_FOUND => Err(Error::new(ErrorKind::TableNotFound, "no such table")),
            StatusCode::CONFLICT => {
                let message = "another writer has changed the table";
                Err(Error::new(ErrorKind::CatalogCommitConflicts, message).with_retryable(true))
            }
            _ => self.parse(),
        }
    }

    fn parse<T: DeserializeOwned>(&self) -> Result<T> {
        let unexpected = |message| failed(DeliveryError::Target(message));
        if !self.status.is_success() {
            let body = shorten(&self.body);
            let reason = without_signed_request(&body);
            let status = self.status;
            return Err(unexpected(format!("the catalog says {status}: {reason}")));
        }
        // An error of the decoder could quote a key.
        serde_json::from_slice(&self.body)
            .map_err(|_| unexpected("the response is not that of an Iceberg catalog".to_owned()))
    }
}

/// Wraps an error for the library, which passes on only its own errors. The cause stays their source.
fn failed(error: DeliveryError) -> Error {
    Error::new(ErrorKind::Unexpected, "cannot use the catalog").with_source(error)
}

fn namespaces_url(properties: &Properties) -> String {
    let base = base_url(properties);
    // The catalog has escaped its prefix, which can have several segments.
    match properties.get("prefix").filter(|it| !it.is_empty()) {
        Some(prefix) => format!("{base}/{prefix}/namespaces"),
        None => format!("{base}/namespaces"),
    }
}

fn tables_url(properties: &Properties, table: &TableIdent) -> String {
    let separator = properties.get("namespace-separator");
    let levels: Vec<_> = table.namespace.iter().map(|it| escape(it)).collect();
    let namespace = levels.join(separator.map_or(SEPARATOR, String::as_str));
    format!("{}/{namespace}/tables", namespaces_url(properties))
}

fn table_url(properties: &Properties, table: &TableIdent) -> String {
    format!("{}/{}", tables_url(properties, table), escape(&table.name))
}

fn escape(name: &str) -> String {
    utf8_percent_encode(name, PATH_SEGMENT).to_string()
}

// The properties have keys.
impl fmt::Debug for CatalogTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CatalogTable").finish_non_exhaustive()
    }
}

impl fmt::Debug for FileAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileAccess").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_is_one_segment_of_the_url() {
        let table = TableIdent::from_strs(["a/b", "e u", "50%+ö#?"]).expect("a table");
        let mut properties = Properties::from([("uri".to_owned(), "http://c.test/".to_owned())]);
        assert_eq!(
            table_url(&properties, &table),
            "http://c.test/v1/namespaces/a%2Fb%1Fe%20u/tables/50%25%2B%C3%B6%23%3F"
        );
        properties.insert("prefix".to_owned(), "catalogs/1%3A2".to_owned());
        properties.insert("namespace-separator".to_owned(), "%2E".to_owned());
        assert_eq!(
            tables_url(&properties, &table),
            "http://c.test/v1/catalogs/1%3A2/namespaces/a%2Fb%2Ee%20u/tables"
        );
    }
}
