//! `Pipe`: reads a stream, and sends its records to a function, a database or another target.
//!
//! Owns the spec's fields, defaults and rules. [`crate::DesiredPipe`] validates them once; other code reads that type.

mod connection;
mod database;
mod endpoint;
mod function;
mod key_template;
mod mapping;
mod source;
mod status;
pub mod table_schema;
mod target;

pub use connection::{HttpHeader, SecretKey, TargetTls};
pub use database::{
    IndexDate, OpenSearchAws, OpenSearchService, OpenSearchTarget, PostgresTarget, Upsert,
};
pub use endpoint::{AlertmanagerTarget, HttpTarget, SnsTarget, StreamTarget, WebhookTarget};
pub use function::{EnvSource, FunctionScale, FunctionTarget};
pub use key_template::KeyTemplate;
use kube::{CustomResource, KubeSchema};
pub use mapping::{
    BinaryEncoding, ColumnSource, ColumnType, Decoding, EpochUnit, Mapping, Metadata, Period,
    TimePartition,
};
use serde::{Deserialize, Serialize};
pub use source::PipeSource;
pub use status::{PipeStatus, TargetDifference};
pub use target::{
    Compression, FileFormat, IcebergTarget, NewTable, PipeTarget, RedshiftTarget, S3Location,
    S3Target, TableCompression,
};

use crate::condition::{ConditionStatus, ConditionType, find};
use crate::opaque_fields::any_objects;
use crate::refusal;

/// The desired state of a pipe.
#[derive(CustomResource, Debug, Clone, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "anabranch.dev",
    version = "v1alpha1",
    kind = "Pipe",
    plural = "pipes",
    category = "anabranch",
    namespaced,
    doc = "Reads a data stream, and sends its records to a function, a database or another target.",
    derive = "PartialEq",
    status = "PipeStatus",
    validation = Rule::new("self.metadata.name.matches('^[a-z][a-z0-9-]{0,51}$')").message(refusal::PIPE_NAME),
    selectable = ".spec.stream",
    printcolumn(name = "Stream", type_ = "string", json_path = ".spec.stream"),
    printcolumn(name = "Lag", type_ = "string", json_path = ".status.lag"),
    printcolumn(name = "Rate", type_ = "string", json_path = ".status.rate"),
    printcolumn(name = "State", type_ = "string", json_path = ".status.state"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(
    "self.parallelism == 1 || !(has(self.to.alertmanager) || has(self.to.stream) || has(self.to.s3) || has(self.to.postgresql) \
     || has(self.to.opensearch) || has(self.to.iceberg) || has(self.to.redshift) || has(self.to.sns))"
)
.message(refusal::PARALLELISM_NEEDS_FUNCTION))]
#[x_kube(validation = Rule::new(
    "!has(self.transform) || has(self.to.http) || has(self.to.alertmanager) || has(self.to.stream) || has(self.to.s3) \
     || has(self.to.postgresql) || has(self.to.opensearch) || has(self.to.iceberg) || has(self.to.redshift) \
     || has(self.to.webhook) || has(self.to.sns)"
)
.message(refusal::TRANSFORM_AND_FUNCTION))]
#[x_kube(validation = Rule::new(
    "!has(self.decode) || has(self.to.http) || has(self.to.alertmanager) || has(self.to.s3) || has(self.to.postgresql) \
     || has(self.to.opensearch) || has(self.to.iceberg) || has(self.to.redshift) || has(self.to.webhook) || has(self.to.sns)"
)
.message(refusal::DECODE_TARGET))]
#[x_kube(validation = Rule::new(
    "!has(self.decode) || self.decode != 'Debezium' || has(self.to.postgresql) && has(self.to.postgresql.upsert) \
     || has(self.to.opensearch) && has(self.to.opensearch.upsert)"
)
.message(refusal::DEBEZIUM_NEEDS_UPSERT))]
#[x_kube(validation = Rule::new("!has(self.decode) || self.decode != 'DynamoDB' || !has(self.to.opensearch) || !has(self.to.opensearch.upsert)")
    .message(refusal::DYNAMODB_TARGET))]
#[x_kube(validation = Rule::new("!has(self.list) || has(self.decode) && self.decode == 'JsonList'").message(refusal::LIST_NEEDS_DECODE))]
#[x_kube(validation = Rule::new(
    "!has(self.mapping) || has(self.to.s3) && !(self.to.s3.format in ['Raw', 'Text']) || has(self.to.postgresql) || has(self.to.opensearch) \
     || has(self.to.iceberg) || has(self.to.redshift)"
)
.message(refusal::MAPPING_TARGET))]
#[x_kube(validation = Rule::new(
    "!has(self.onFailure) || !has(self.onFailure.stream) || !has(self.stream) || self.onFailure.stream != self.stream"
)
.message(refusal::FAILURES_INTO_SOURCE))]
#[x_kube(validation = Rule::new("has(self.stream) != has(self.source)").message(refusal::STREAM_OR_SOURCE))]
#[x_kube(validation = Rule::new("!has(self.source) || has(self.to.stream) && !has(self.to.stream.endpoint)").message(refusal::MIRROR_TARGET))]
#[x_kube(validation = Rule::new("has(self.source) || !has(self.to.stream) || !has(self.to.stream.create)").message(refusal::CREATE_NEEDS_SOURCE))]
pub struct PipeSpec {
    /// Name of the stream in the Kinesis API. A pipe has either `stream` or `source`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 128))]
    #[x_kube(validation = Rule::new("self.matches('^[a-zA-Z0-9_.-]{1,128}$')").message(refusal::PIPE_STREAM))]
    pub stream: String,

    /// A stream at AWS or at another server. It makes the pipe a mirror, which copies that stream into the stream of `to.stream`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<PipeSource>,

    /// Where the pipe starts: `TrimHorizon`, the oldest record; `Latest`, the next new record; a time such as
    /// `2026-01-31T12:00:00Z`, or a date in UTC; or the sequence number of a record. Another value resets the pipe to the new position,
    /// unless that is in the future. Without a value, a new pipe starts at `TrimHorizon`, and an existing one keeps its position.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "crate::spelling::position"
    )]
    #[schemars(length(max = 64))]
    #[x_kube(validation = crate::spelling::position_rule()
        .message(refusal::PIPE_FROM))]
    pub from: Option<String>,

    /// Whether the pipe is paused. It keeps its position.
    #[serde(default)]
    pub paused: bool,

    /// Whether the pipe waits for `anabranch failover`, because a pipe with its name runs at the other site. After the first
    /// failover of the pipe, the last failover decides which site runs it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,

    /// How the data of each record is decoded, before `filter` and `transform`. `Json` decompresses gzip, zlib and zstd, removes a
    /// byte order mark, and splits JSON objects that follow each other. `JsonList` also makes an object of each element of `list`.
    /// `Debezium` applies change events as upserts and deletions. `DynamoDB` makes a row of the item in a change record.
    /// `CloudWatchLogs` makes an object of each log event from a
    /// subscription filter, and `CloudWatchLogsMessages` keeps only its message. `GlueSchemaRegistry` removes the header of AWS's
    /// serializers. `None` keeps the bytes. Defaults to `None` for `http` and for the formats `Raw` and `Text` of `s3`, and to `Json`
    /// for other targets. Functions and streams get records unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decode: Option<Decoding>,

    /// Path of the list for `decode: JsonList`, such as `order.items`. It can lead through other lists, as in
    /// `resourceLogs.scopeLogs.logRecords`. Each element gets the fields around its list in `__parent`. Without a path, the record
    /// itself is the list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 255))]
    #[x_kube(validation = Rule::new("self.matches('^[^.]+([.][^.]+)*$')").message(refusal::LIST_PATH))]
    pub list: Option<String>,

    /// Patterns as in the event filters of AWS Lambda, such as `{data: {type: [card]}}`. The pipe sends a record if one of them
    /// matches, and skips all others. Without patterns, it sends all records. Each field of a pattern has a list of values or
    /// operators: `{prefix: a}`, `{suffix: a}`, `{equals-ignore-case: a}`, `{wildcard: "a*z"}`, `{exists: true}`,
    /// `{numeric: [">", 0, "<=", 5]}` (also `=`, `<` and `>=`), `{cidr: 10.0.0.0/24}` and `{anything-but: [a, b]}`. `$or` takes a
    /// list of alternative patterns. Records that the KPL has aggregated are filtered one by one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "any_objects")]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub filter: Vec<serde_json::Value>,

    /// How many records are sent together.
    #[serde(default)]
    pub batch: PipeBatch,

    /// Number of batches of one shard that are processed at the same time. Records with the same partition key stay in order.
    /// More than 1 requires `to.function`, `to.http` or `to.webhook`.
    #[serde(default = "PipeSpec::default_parallelism")]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 10").message(refusal::PIPE_PARALLELISM))]
    pub parallelism: u32,

    /// Error handling for records that the target rejects. While a target is unreachable, the pipe waits, whatever is set here.
    #[serde(default)]
    pub retry: PipeRetry,

    /// On-failure destination: the stream or bucket for records that exceed the limits of `retry`. Without it, they are
    /// discarded, and `anabranch pipe replay` can deliver them while the stream has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<FailureDestination>,

    /// A function that changes the records before they are sent. It takes the events of a data transformation in Amazon Data
    /// Firehose, and returns each record as `Ok` with new data, `Dropped` or `ProcessingFailed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transform: Option<FunctionTarget>,

    /// The source of columns, by their names, such as `{country: {field: user.country}, key: {metadata: PartitionKey}}`. Other
    /// columns take the field with their name, regardless of case. For OpenSearch and JSON Lines, each entry adds a field.
    #[serde(default, skip_serializing_if = "Mapping::is_empty")]
    #[schemars(extend("maxProperties" = 1000))]
    pub mapping: Mapping,

    /// Where the records go. Exactly one target is set.
    pub to: PipeTarget,
}

impl Pipe {
    /// Whether the pipe has a function whose pods have not been seen with this generation of the spec yet.
    pub fn awaits_function(&self) -> bool {
        let status = self.status.as_ref();
        let progress = status.and_then(|it| find(&it.conditions, ConditionType::Progressing));
        let is_rolled_out = progress.is_some_and(|progress| {
            progress.status == ConditionStatus::False
                && progress.observed_generation == self.metadata.generation
        });
        !is_rolled_out && self.spec.function().is_some_and(|it| it.image.is_some())
    }
}

impl PipeSpec {
    /// The function that the pipe calls: its target, or its transformation.
    pub fn function(&self) -> Option<&FunctionTarget> {
        self.to.function.as_ref().or(self.transform.as_ref())
    }

    fn default_parallelism() -> u32 {
        1
    }
}

/// How many records are sent together.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PipeBatch {
    /// Maximum number of records. Defaults to 100 for `function`, `webhook` and `sns`, 500 for `stream`, no limit for `s3`,
    /// `iceberg` and `redshift`, and 5000 for other targets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 10000").message(refusal::BATCH_RECORDS))]
    pub records: Option<u32>,
    /// Maximum size of the records' data, such as `5Mi`. For files in S3, the size of a file before its compression. Defaults to
    /// `6Mi` for `function`, `64Mi` for `s3`, `iceberg` and `redshift`, and `4Mi` for other targets.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "crate::spelling::optional_size"
    )]
    #[schemars(schema_with = "crate::quantity::whole_schema")]
    #[x_kube(validation = crate::spelling::size_rule("count >= 1 && count <= 512 * 1048576")
        .message(refusal::BATCH_SIZE))]
    pub size: Option<String>,
    /// How long the pipe waits for more records until a batch is full, such as `5s`. Defaults to `5m` for `s3`, `iceberg` and
    /// `redshift`, and to no wait for other targets.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "crate::spelling::optional_duration"
    )]
    #[schemars(length(max = 16))]
    #[x_kube(validation = crate::spelling::duration_rule("millis <= 15 * 60000")
        .message(refusal::BATCH_WINDOW))]
    pub window: Option<String>,
}

/// Error handling for records that the target rejects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PipeRetry {
    /// How often a batch is retried before it is dead-lettered or discarded. Defaults to no limit: a record that is always
    /// rejected blocks its shard, and the condition `Blocked` names it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self >= 0 && self <= 10000").message(refusal::RETRY_ATTEMPTS))]
    pub attempts: Option<u32>,
    /// Age at which a rejected record is dead-lettered or discarded, such as `12h` or `7d`. Defaults to no limit.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "crate::spelling::optional_duration"
    )]
    #[schemars(length(max = 16))]
    #[x_kube(validation = crate::spelling::duration_rule("millis >= 60000 && millis <= 8760 * 3600000")
        .message(refusal::RETRY_MAX_AGE))]
    pub max_age: Option<String>,
    /// Whether a pipe to a function bisects a rejected batch until it has found the record at fault. Bisecting does not use up
    /// `attempts`. Other targets always do.
    #[serde(default = "PipeRetry::default_bisect")]
    pub bisect: bool,
}

impl PipeRetry {
    fn default_bisect() -> bool {
        true
    }
}

impl Default for PipeRetry {
    fn default() -> Self {
        Self {
            attempts: None,
            max_age: None,
            bisect: Self::default_bisect(),
        }
    }
}

/// Where the dead letters of a pipe go. Exactly one destination is set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.stream) != has(self.s3)").message(refusal::FAILURE_DESTINATION))]
#[x_kube(validation = Rule::new("!has(self.payload) || has(self.s3)").message(refusal::PAYLOAD_NEEDS_BUCKET))]
pub struct FailureDestination {
    /// Name of the dead-letter stream. It receives one JSON document for each batch: the failure record of AWS Lambda, with the
    /// batch itself in `payload`. `anabranch pipe replay` sends the batches again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    #[x_kube(validation = Rule::new("self.matches('^[a-zA-Z0-9_.-]{1,128}$')").message(refusal::PIPE_STREAM))]
    pub stream: Option<String>,
    /// A bucket that receives each of these documents as an object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Location>,
    /// With `false`, the bucket gets only the position of each record and the error, as from a channel. Such dead letters cannot be
    /// replayed. Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<bool>,
}
