//! How the data of records becomes documents, and how their fields become columns.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::refusal;

/// The source of each column that does not take the field with its own name.
pub type Mapping = BTreeMap<String, ColumnSource>;

/// How the data of a record is decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "`PipeSpec::decode` explains each")]
pub enum Decoding {
    None,
    Json,
    CloudWatchLogs,
    CloudWatchLogsMessages,
    GlueSchemaRegistry,
    Debezium,
    JsonList,
    #[serde(rename = "DynamoDB")]
    DynamoDb,
}

/// Where a column takes its value from.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.metadata) || !has(self.field) && !has(self.epochUnit) && !has(self.encoding)").message(refusal::COLUMN_SOURCE))]
pub struct ColumnSource {
    /// Path of a field, such as `user.country`, `items.0.price` or `tags[key=team].value`. It can enter text that is
    /// JSON. Defaults to the name of the column.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub field: Option<String>,
    /// Unit of the field's epoch numbers: `Seconds`, `Milliseconds`, `Microseconds` or `Nanoseconds`. Without it, the size of a
    /// number tells its unit, for times from 1980 to 2286.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch_unit: Option<EpochUnit>,
    /// How the field writes binary data: `Base64` or `Hex`. Without it, text that is valid in both is rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encoding: Option<BinaryEncoding>,
    /// Whether a number is rounded to the digits of the column, and a time is cut to its date in UTC. Otherwise such a value is
    /// rejected.
    #[serde(default)]
    pub round: bool,
    /// In place of a field: `PartitionKey`, `SequenceNumber`, `SubSequenceNumber`, `ShardId`, `ArrivalTime`, or `Data` for the
    /// whole record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Metadata>,
}

/// Unit of a number that counts from 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "the names are the units")]
pub enum EpochUnit {
    Seconds,
    Milliseconds,
    Microseconds,
    Nanoseconds,
}

/// Binary data as text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "the names are those of RFC 4648")]
pub enum BinaryEncoding {
    Base64,
    Hex,
}

/// A property of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "the names are those of Kinesis")]
pub enum Metadata {
    PartitionKey,
    SequenceNumber,
    SubSequenceNumber,
    ShardId,
    ArrivalTime,
    Data,
}

/// Folders by time, in UTC.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct TimePartition {
    /// Path of the field with the event time, or a column of `mapping`. Defaults to the time of arrival.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub field: Option<String>,
    /// The innermost folder: `Year`, `Month`, `Day` or `Hour`.
    #[serde(default)]
    pub period: Period,
}

/// Length of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "the names are the lengths")]
pub enum Period {
    Year,
    Month,
    Day,
    #[default]
    Hour,
}

/// Type of a column, such as `bigint`, `decimal(10,2)` or `list<string>`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct ColumnType(
    // The worker parses the parts in brackets.
    #[schemars(
        length(max = 4096),
        regex(
            pattern = r"^(boolean|int|bigint|float|double|string|binary|date|timestamp|decimal\(.+\)|(list|array|map|struct)<.+>)$"
        )
    )]
    pub String,
);

impl ColumnType {
    /// Whether the text matches the pattern of the CRD.
    pub(crate) fn is_well_formed(&self) -> bool {
        let simple = "boolean int bigint float double string binary date timestamp";
        match self.0.split_once(['(', '<']) {
            Some(("decimal", rest)) => rest.ends_with(')'),
            Some(("list" | "array" | "map" | "struct", rest)) => rest.ends_with('>'),
            _ => simple.split(' ').any(|name| name == self.0),
        }
    }
}
