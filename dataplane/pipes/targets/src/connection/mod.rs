//! How targets connect: Secrets, TLS, HTTP, AWS credentials, S3, Iceberg catalogs and PostgreSQL.
//!
//! Nothing here knows of records. Creating a client sends nothing, and fails only with [`DeliveryError::Configuration`].
//!
//! **Invariants:** no redirect takes a request to another host, every request has a deadline, and no error shows the value of a
//! Secret.

mod aws;
mod body;
mod catalog;
mod client;
mod http;
mod iceberg;
mod postgres;
mod postgres_url;
mod redirect;
mod registry;
mod s3;
mod secret_mask;
mod secrets_in_errors;
mod source;
mod tls;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_aws::{AwsEndpoints, IdentitySource};
use anabranch_crds::Secrets;
use anabranch_crds::pipe::SecretKey;
use anabranch_pipes_records::DeliveryError;

pub(crate) use self::aws::{AwsCredentials, AwsSigner};
pub(crate) use self::body::read_body;
pub(crate) use self::catalog::{CatalogTable, FileAccess, LoadedTable, VendedKeys};
pub(crate) use self::http::{HttpEndpoint, HttpResponse, PATH_SEGMENT, sensitive_header};
pub(crate) use self::postgres::{
    PostgresPool, has_no_room, is_row_error, postgres_failure, quote, quote_table,
};
pub(crate) use self::redirect::redirect_policy;
pub use self::s3::s3_failure;
pub(crate) use self::s3::{PROBE, S3Stores, is_not_implemented};
pub use self::secret_mask::SecretMask;
pub(crate) use self::secrets_in_errors::without_signed_request;
pub use self::source::{SourceClient, is_rejected_position, source_problem};
pub(crate) use self::tls::connection_failure;
pub(crate) use anabranch_aws::{cause, is_aws_region};

/// How long a batch may take while its requests make progress. Many shards can share a slow link.
pub(crate) const BATCH_TIME_MAX: Duration = Duration::from_hours(1);

/// What the connections of all pipes take from the process.
#[derive(Debug)]
pub struct Connections {
    identity: Arc<IdentitySource>,
    endpoints: AwsEndpoints,
    /// Whether a manifest may name files of the process.
    reads_files: bool,
}

impl Connections {
    /// Reads the environment variables that name the AWS identity of the process, and its choice of endpoints.
    pub fn from_process() -> Self {
        let environment = |name: &str| std::env::var(name).ok();
        Self {
            identity: Arc::new(IdentitySource::discover(environment)),
            endpoints: AwsEndpoints::discover(environment),
            reads_files: true,
        }
    }

    /// For pipes whose authors may not read the files of the process.
    #[must_use]
    pub fn without_files(self) -> Self {
        Self {
            reads_files: false,
            ..self
        }
    }
}

/// Creates the clients of one pipe.
#[derive(Clone, Copy)]
pub struct Connector<'a> {
    secrets: &'a Secrets,
    connections: &'a Connections,
    /// See [`anabranch_pipe_api::pipe_state::is_zero_based_lease`]. The engine sets it only for the targets that depend on it.
    pub has_zero_based_lease: bool,
    /// See `guards_fields` of [`anabranch_pipe_api::pipe_state::PipeLease`]. The engine sets it only for S3.
    pub guards_fields: bool,
    /// Whether the documents come with [`anabranch_pipes_records::UserRecord::kind`].
    pub has_schemas: bool,
}

impl<'a> Connector<'a> {
    pub fn new(secrets: &'a Secrets, connections: &'a Connections) -> Self {
        Self {
            secrets,
            connections,
            has_zero_based_lease: false,
            guards_fields: false,
            has_schemas: false,
        }
    }

    pub(crate) fn aws_endpoints(&self) -> &'a AwsEndpoints {
        &self.connections.endpoints
    }

    pub(crate) fn secret(&self, key: &SecretKey) -> Result<&'a str, DeliveryError> {
        self.entry(&key.name, &key.key)
    }

    fn entry(&self, name: &str, key: &str) -> Result<&'a str, DeliveryError> {
        let value = self.entries(name)?.get(key).map(String::as_str);
        value.ok_or_else(|| misconfigured(format!("the Secret {name} has no entry {key}: add it")))
    }

    fn entries(&self, name: &str) -> Result<&'a BTreeMap<String, String>, DeliveryError> {
        let secret = self.secrets.get(name);
        secret.ok_or_else(|| misconfigured(format!("the Secret {name} does not exist: create it")))
    }
}

fn misconfigured(message: impl Into<String>) -> DeliveryError {
    DeliveryError::Configuration(message.into())
}
