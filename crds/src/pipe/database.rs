//! Targets that store records by key: PostgreSQL and OpenSearch.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::connection::{HttpHeader, SecretKey, TargetTls};
use crate::opaque_fields::any_objects;
use crate::refusal;
use crate::validation::{InvalidSpec, check};

/// A table in PostgreSQL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PostgresTarget {
    /// URL of the database: `postgresql://user@host:5432/database`. It takes `sslmode` and other parameters of libpq.
    #[schemars(length(max = 2048))]
    #[x_kube(validation = Rule::new("self.matches('^postgres(ql)?://.+')").message(refusal::POSTGRES_URL))]
    pub url: String,
    /// The password, unless it is in `url`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<SecretKey>,
    /// Name of the table, with its schema if it is not in the search path. The fields of each record, a JSON object, are written
    /// to the columns with the same names.
    #[schemars(length(min = 1, max = 127))]
    pub table: String,
    /// Updates and deletes rows by key. The key columns need a primary key or a unique index. Without it, each record is inserted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upsert: Option<Upsert>,
    /// A private CA and a client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TargetTls>,
}

/// An index in OpenSearch or Elasticsearch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(
    "!(has(self.username) && has(self.apiKey)) && !(has(self.aws) && (has(self.username) || has(self.apiKey)))"
)
.message(refusal::ONE_AUTHENTICATION))]
#[x_kube(validation = Rule::new("!(has(self.upsert) && has(self.indexDate))").message(refusal::UPSERT_AND_INDEX_DATE))]
pub struct OpenSearchTarget {
    /// URL of the cluster, such as `https://opensearch:9200`.
    #[schemars(length(max = 2048))]
    #[x_kube(validation = Rule::new("self.matches('^https?://.+')").message(refusal::TARGET_URL))]
    pub url: String,
    /// Name of the index, alias or data stream.
    #[schemars(length(min = 1, max = 255))]
    pub index: String,
    /// User name for basic authentication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// Password for basic authentication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<SecretKey>,
    /// An API key of Elasticsearch, in its encoded form.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_key: Option<SecretKey>,
    /// Signs the requests with AWS Signature Version 4, for Amazon OpenSearch Service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aws: Option<OpenSearchAws>,
    /// Appends a date to `index`, such as `logs-2026.01.31`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index_date: Option<IndexDate>,
    /// Replaces and deletes documents by key. The key is the ID of the document. Without it, each record is a new document.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upsert: Option<Upsert>,
    /// More headers of each request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub headers: Vec<HttpHeader>,
    /// A private CA and a client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TargetTls>,
}

impl OpenSearchTarget {
    pub(crate) fn check(&self) -> Result<(), InvalidSpec> {
        let path = "spec.to.opensearch";
        let is_method_set = [
            self.username.is_some(),
            self.api_key.is_some(),
            self.aws.is_some(),
        ];
        let methods = is_method_set.into_iter().filter(|is_set| *is_set).count();
        check(methods <= 1, path, refusal::ONE_AUTHENTICATION)?;
        let has_both = self.upsert.is_some() && self.index_date.is_some();
        check(!has_both, path, refusal::UPSERT_AND_INDEX_DATE)?;
        HttpHeader::check_all(&self.headers)?;
        self.upsert.as_ref().map_or(Ok(()), Upsert::check)
    }
}

/// How requests to Amazon OpenSearch Service are signed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct OpenSearchAws {
    /// AWS region of the domain or collection.
    #[schemars(length(min = 1, max = 64))]
    pub region: String,
    /// `es` for a domain, or `aoss` for a serverless collection.
    #[serde(default)]
    pub service: OpenSearchService,
    /// Name of a Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. Defaults to the AWS
    /// identity of the workers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
}

/// The name of the service in a signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum OpenSearchService {
    /// A domain.
    #[default]
    Es,
    /// A serverless collection.
    Aoss,
}

/// The date in the name of an index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct IndexDate {
    /// Format of the date in UTC, as for `strftime`.
    #[serde(default = "IndexDate::default_format")]
    #[schemars(length(min = 1, max = 64))]
    pub format: String,
    /// The field with the event time, such as `order.createdAt`. Defaults to the arrival time of the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub field: Option<String>,
}

impl IndexDate {
    fn default_format() -> String {
        "%Y.%m.%d".to_owned()
    }
}

/// Updates and deletes by key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Upsert {
    /// The key: columns for PostgreSQL, and fields such as `order.id` for OpenSearch. Records with the same key need the same
    /// partition key, which keeps them in order.
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    #[x_kube(validation = Rule::new("size(self) >= 1").message(refusal::UPSERT_KEY))]
    pub key: Vec<String>,
    /// Patterns as in `filter`, such as `{data: {op: [delete]}}`. A record that matches one of them deletes its key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "any_objects")]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub delete_when: Vec<serde_json::Value>,
}

impl Upsert {
    pub(crate) fn check(&self) -> Result<(), InvalidSpec> {
        let is_key = (1..=16).contains(&self.key.len());
        check(is_key, "spec.to", refusal::UPSERT_KEY)
    }
}
