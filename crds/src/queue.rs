//! `Queue`: delivers the records of a stream to workers that acknowledge each record.

mod status;

use std::borrow::Cow;
use std::collections::BTreeMap;

use anabranch_user_files::NamedPosition;
use kube::{CustomResource, KubeSchema};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
pub use status::{QueueLimits, QueuePhase, QueueStatus};

use crate::opaque_fields::document;
use crate::refusal;
use crate::spelling::{AFTER_YEAR, AT_TIMESTAMP, LATEST, TRIM_HORIZON};

/// The desired state of a queue.
#[derive(CustomResource, Debug, Clone, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "anabranch.dev",
    version = "v1alpha1",
    kind = "Queue",
    plural = "queues",
    shortname = "dqueue",
    category = "anabranch",
    namespaced,
    doc = "A queue on a data stream. It delivers the records to any number of workers, which acknowledge each record.",
    derive = "PartialEq",
    status = "QueueStatus",
    validation = Rule::new("has(self.spec.queueName) || self.metadata.name.size() <= 128")
        .message(refusal::QUEUE_NAME_IS_MISSING),
    selectable = ".spec.stream",
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].status"
    ),
    printcolumn(name = "Stream", type_ = "string", json_path = ".spec.stream"),
    printcolumn(
        name = "Visible",
        type_ = "integer",
        json_path = ".status.visible",
        description = "records that wait for a worker"
    ),
    printcolumn(
        name = "In-Flight",
        type_ = "integer",
        json_path = ".status.inFlight",
        description = "records that were received and not yet acknowledged"
    ),
    printcolumn(
        name = "Dead",
        type_ = "integer",
        json_path = ".status.dead",
        description = "dead letters"
    ),
    printcolumn(
        name = "Oldest",
        type_ = "string",
        json_path = ".status.oldest",
        description = "age of the oldest record that is visible or in flight"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].reason",
        priority = 1
    ),
    printcolumn(
        name = "ARN",
        type_ = "string",
        json_path = ".status.queueARN",
        priority = 1
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new(
        "has(self.queueName) == has(oldSelf.queueName) && (!has(self.queueName) || self.queueName == oldSelf.queueName)"
    )
    .message(refusal::QUEUE_NAME_IS_IMMUTABLE),
    validation = Rule::new(
        "has(self.queueId) == has(oldSelf.queueId) && (!has(self.queueId) || self.queueId == oldSelf.queueId)"
    )
    .message(refusal::QUEUE_ID_IS_IMMUTABLE)
)]
pub struct QueueSpec {
    /// Name of the `DataStream` object whose records the queue delivers. The stream may have any mode. Immutable.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("self == oldSelf").message(refusal::STREAM_IS_IMMUTABLE))]
    pub stream: String,
    /// Name of the queue in the Kinesis API, unique in the namespace. Defaults to the object's name. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    #[x_kube(validation = Rule::new("self.matches('^[a-zA-Z0-9_.-]{1,128}$')").message(refusal::QUEUE_NAME))]
    pub queue_name: Option<String>,
    /// The last part of the queue's ARN: 32 lowercase hexadecimal digits. Defaults to the MD5 digest of the queue's name, so
    /// the same manifest always gives the same ARN. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    #[x_kube(validation = Rule::new("self.matches('^[0-9a-f]{32}$')").message(refusal::QUEUE_ID))]
    pub queue_id: Option<String>,
    /// The first records that the queue delivers. Immutable.
    #[serde(default)]
    pub starting_position: StartingPosition,
    /// How long a received record stays in flight before it is delivered again: `0s` to `12h`, in whole seconds.
    #[serde(default = "QueueSpec::default_visibility_timeout")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = crate::spelling::duration_rule("millis <= 12 * 3600000 && millis % 1000 == 0")
        .message(refusal::VISIBILITY_TIMEOUT))]
    pub visibility_timeout: String,
    /// What happens to a record that is received often and never acknowledged.
    #[serde(default)]
    pub dead_letters: DeadLetters,
    /// Tags of the queue in the Kinesis API.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 50))]
    #[x_kube(validation = Rule::new(
        "self.size() <= 50 && self.all(key, key.size() >= 1 && key.size() <= 128 && !key.startsWith('aws:') && self[key].size() <= 256)"
    )
    .message(refusal::TAGS))]
    pub tags: BTreeMap<String, String>,
    /// IAM resource policy of the queue, written as an object: which other principals may use it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "document")]
    pub resource_policy: Option<serde_json::Value>,
}

impl QueueSpec {
    fn default_visibility_timeout() -> String {
        "30s".to_owned()
    }
}

/// The first records that a queue delivers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, KubeSchema)]
#[x_kube(
    validation = Rule::new(format!("has(self.timestamp) == (has(self.type) && self.type.matches('^{AT_TIMESTAMP}$'))"))
        .message(refusal::POSITION_TIMESTAMP),
    validation = Rule::new(format!(
        "(has(self.timestamp) ? self.timestamp : '') == (has(oldSelf.timestamp) ? oldSelf.timestamp : '') \
         && (has(self.type) && self.type.matches('^{TRIM_HORIZON}$')) == (has(oldSelf.type) && oldSelf.type.matches('^{TRIM_HORIZON}$'))"
    ))
    .message(refusal::POSITION_IS_IMMUTABLE)
)]
pub struct StartingPosition {
    /// `Latest`: the records that arrive after the queue is ready. `TrimHorizon`: all records of the stream. `AtTimestamp`: the
    /// records from `timestamp` on.
    #[serde(default, rename = "type")]
    pub kind: StartingPositionType,
    /// A time such as `2026-01-31T12:00:00Z`, or a date in UTC. Only with the type `AtTimestamp`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new(format!("self.matches('^(19[7-9][0-9]|[2-9][0-9]{{3}}){AFTER_YEAR}$')"))
        .message(refusal::POSITION_TIME))]
    pub timestamp: Option<String>,
}

/// The kinds of starting positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub enum StartingPositionType {
    /// The records that arrive after the queue is ready.
    #[default]
    Latest,
    /// All records of the stream.
    TrimHorizon,
    /// The records from a time on.
    AtTimestamp,
}

impl TryFrom<String> for StartingPositionType {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let word = text.to_ascii_lowercase().replace(['_', ' '], "-");
        match NamedPosition::parse(&text) {
            Some(NamedPosition::Latest) => Ok(Self::Latest),
            Some(NamedPosition::TrimHorizon) => Ok(Self::TrimHorizon),
            None if word == "at-timestamp" || word == "attimestamp" => Ok(Self::AtTimestamp),
            None => Err("type must be Latest, TrimHorizon or AtTimestamp"),
        }
    }
}

impl JsonSchema for StartingPositionType {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "StartingPositionType".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let pattern = format!("^({LATEST}|{TRIM_HORIZON}|{AT_TIMESTAMP})$");
        json_schema!({ "type": "string", "pattern": pattern, "maxLength": 16 })
    }
}

/// What happens to a record that is received often and never acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeadLetters {
    /// Whether such a record becomes a dead letter. Otherwise it is delivered until it expires.
    #[serde(default = "DeadLetters::default_enabled")]
    pub enabled: bool,
    /// How often a record is delivered before it becomes a dead letter: 1 to 1000.
    #[serde(default = "DeadLetters::default_max_receive_count")]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1000").message(refusal::MAX_RECEIVE_COUNT))]
    pub max_receive_count: u32,
}

impl DeadLetters {
    const fn default_enabled() -> bool {
        true
    }

    const fn default_max_receive_count() -> u32 {
        6
    }
}

impl Default for DeadLetters {
    fn default() -> Self {
        Self {
            enabled: Self::default_enabled(),
            max_receive_count: Self::default_max_receive_count(),
        }
    }
}
