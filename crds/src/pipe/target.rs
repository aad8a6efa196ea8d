//! Targets of a pipe.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::connection::{SecretKey, TargetTls};
use super::database::{OpenSearchTarget, PostgresTarget};
use super::endpoint::{AlertmanagerTarget, HttpTarget, SnsTarget, StreamTarget, WebhookTarget};
use super::function::FunctionTarget;
use super::mapping::{ColumnType, TimePartition};
use crate::refusal;

/// Where the records of a pipe go.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
// Not a rule, because `function` is a reserved word in CEL.
#[schemars(extend("minProperties" = 1, "maxProperties" = 1))]
pub struct PipeTarget {
    /// A function for AWS Lambda, or a process that takes the same events over HTTP. Delivery is at least once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function: Option<FunctionTarget>,
    /// An HTTP endpoint, in the request format of Amazon Data Firehose. Delivery is at least once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<HttpTarget>,
    /// An HTTP endpoint that gets one request for each record, with its data as the body. Delivery is at least once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webhook: Option<WebhookTarget>,
    /// A topic of Amazon SNS. Each record is a message. Delivery is at least once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sns: Option<SnsTarget>,
    /// A Prometheus Alertmanager. Each record is an alert. Delivery is at least once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alertmanager: Option<AlertmanagerTarget>,
    /// Another stream, here, on another server or on AWS. Delivery is at least once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream: Option<StreamTarget>,
    /// Files in Amazon S3 or another store with its API. Each record is written exactly once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Target>,
    /// A table in PostgreSQL. Each record is written exactly once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub postgresql: Option<PostgresTarget>,
    /// An index in OpenSearch or Elasticsearch. Each record is a document with its own ID, so it is indexed exactly once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub opensearch: Option<OpenSearchTarget>,
    /// A table of Apache Iceberg. Each record is written exactly once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iceberg: Option<IcebergTarget>,
    /// A table in Amazon Redshift. Each record is written exactly once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redshift: Option<RedshiftTarget>,
}

/// Files in Amazon S3 or another store with its API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.columns) || self.format == 'Parquet'").message(refusal::COLUMNS_NEED_PARQUET))]
#[x_kube(validation = Rule::new(
    "!has(self.keyTemplate) || (!has(self.prefix) || self.prefix == '') && !has(self.partitionBy) && !has(self.partitionByTime)"
)
.message(refusal::KEY_TEMPLATE_ALONE))]
pub struct S3Target {
    #[serde(flatten)]
    pub location: S3Location,
    /// Format of the files. `JsonLines`: each document is a line. `Parquet`: the fields of the documents become columns. `Raw`:
    /// the bytes of the records, one after another. `Text`: records in UTF-8, each with a line feed at its end.
    #[serde(default)]
    pub format: FileFormat,
    /// Whether a document that is not JSON is rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only_json: Option<bool>,
    /// The columns of Parquet files, such as `{id: bigint, sold: timestamp}`. The types are `boolean`, `int`, `bigint`, `float`,
    /// `double`, `decimal(10,2)`, `string`, `binary`, `date`, `timestamp`, `list<int>`, `map<string,int>` and
    /// `struct<a:int,b:string>`. A record that does not fit is rejected.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub columns: BTreeMap<String, ColumnType>,
    /// Whether other fields become columns of Parquet files too. Each keeps the type that it has in the first file. Defaults to
    /// true without `columns`, and to false with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub infer_columns: Option<bool>,
    /// Compression of the files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compression: Option<Compression>,
    /// Paths of fields, columns of `mapping` or partition keys of `transform`, whose values become folders, such as `country=de/`.
    /// Without this and `partitionByTime`, the folders are the time of arrival in UTC, from `arrival_year=2026/` to `arrival_hour=12/`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub partition_by: Vec<String>,
    /// Folders by time, within those of `partitionBy`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_by_time: Option<TimePartition>,
    /// The key of each file, in place of `prefix` and the folders, such as `clicks/!{yyyy}/!{MM}/!{dd}/!{HH}!{mm}!{extension}`. The
    /// time is that of the batch, in UTC. The pipe adds a unique suffix before the extension.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4096))]
    pub key_template: Option<String>,
    /// Storage class of the files, such as `INTELLIGENT_TIERING`. Defaults to that of the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Z_]+$')").message(refusal::STORAGE_CLASS))]
    pub storage_class: Option<String>,
}

/// A table of Apache Iceberg.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct IcebergTarget {
    /// URL of the REST catalog, such as `http://catalog:8181`.
    #[schemars(length(max = 2048))]
    #[x_kube(validation = Rule::new("self.matches('^https?://.+')").message(refusal::TARGET_URL))]
    pub catalog: String,
    /// Name of the table with its namespace, such as `web.clicks`. Without `create`, the table must exist. The fields of each
    /// record, a JSON object, are written to the columns with the same names.
    #[schemars(length(min = 3, max = 255))]
    #[x_kube(validation = Rule::new("self.matches('^[^.]+([.][^.]+)+$')").message(refusal::ICEBERG_TABLE))]
    pub table: String,
    /// Properties of the catalog and its store, as in other clients of Iceberg: `warehouse`, `s3.endpoint`, `s3.region`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, String>,
    /// Name of a Secret whose entries are more properties, such as `token`, `credential`, `s3.access-key-id` and
    /// `s3.secret-access-key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// Name of a Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, for when neither the properties nor the catalog have
    /// keys. Defaults to the AWS identity of the workers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aws_credentials: Option<String>,
    /// A private CA and a client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TargetTls>,
    /// Compression of the Parquet files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compression: Option<TableCompression>,
    /// Creates the table and its namespace if they are missing, and rejects the records that violate the schema.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub create: Option<NewTable>,
}

/// A table that the pipe creates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct NewTable {
    /// The text of a JSON Schema of draft 4 or 7. Each of its properties becomes a column.
    #[schemars(length(min = 2, max = 170_000))]
    pub schema: String,
    /// A property with the format `date-time`. The table is partitioned by its hour, and records without it are rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub partition_by_hour: Option<String>,
    /// Stored in the table's property `anabranch.owner`. If set, the pipe writes to no table with another value or without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub owner: Option<String>,
}

/// Compression of the Parquet files of a table: `Zstd`, `Snappy` or `None`. Defaults to `Zstd`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TableCompression {
    /// Smaller.
    Zstd,
    /// Readable by older tools.
    Snappy,
    /// No compression.
    None,
}

/// A table in Amazon Redshift.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct RedshiftTarget {
    /// URL of the database: `postgresql://user@host:5439/database`.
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
    /// ARN of the role with which Redshift reads the files. Defaults to the default role of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    pub iam_role: Option<String>,
    /// Where the pipe puts the files that Redshift loads. They stay there.
    pub staging: S3Location,
    /// A private CA and a client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TargetTls>,
}

/// Where files are in Amazon S3 or another store with its API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct S3Location {
    /// Name of the bucket.
    #[schemars(length(min = 3, max = 63))]
    pub bucket: String,
    /// Start of the names of all files, such as `clicks/`.
    #[serde(default)]
    pub prefix: String,
    /// URL of the store. Defaults to that of AWS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    #[x_kube(validation = Rule::new("self.matches('^https?://.+')").message(refusal::TARGET_URL))]
    pub endpoint: Option<String>,
    /// AWS region of the bucket.
    #[serde(default = "S3Location::default_region")]
    pub region: String,
    /// Name of a Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. Defaults to the AWS
    /// identity of the workers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// A private CA and a client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TargetTls>,
    /// ID of the AWS account that must own the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 12))]
    pub expected_owner: Option<String>,
    /// ARN of the KMS key with which the store encrypts the files. Defaults to the setting of the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    pub kms_key: Option<String>,
}

impl S3Location {
    /// The names of the Secrets that the location uses.
    pub fn secret_names(&self) -> impl Iterator<Item = &str> {
        let tls = TargetTls::secret_names(self.tls.as_ref());
        tls.chain(self.credentials.as_deref())
    }

    fn default_region() -> String {
        "us-east-1".to_owned()
    }
}

/// Format of files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub enum FileFormat {
    /// Each document is a line.
    #[default]
    JsonLines,
    /// Apache Parquet.
    Parquet,
    /// The bytes of the records.
    Raw,
    /// Each record is text, and ends with a line feed.
    Text,
}

impl FileFormat {
    /// Whether the files have the records as they are, and not their documents.
    pub fn keeps_bytes(self) -> bool {
        matches!(self, Self::Raw | Self::Text)
    }
}

/// Compression of files: `Gzip`, `Zstd` or `None`. Defaults to `Gzip` for `JsonLines` and `Text`, `Zstd` for `Parquet`, and `None`
/// for `Raw`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Compression {
    /// Readable by every tool.
    Gzip,
    /// Smaller and faster.
    Zstd,
    /// No compression.
    None,
}
