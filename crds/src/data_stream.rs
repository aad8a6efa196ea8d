//! `DataStream`: the desired state of a Kinesis data stream.
//!
//! Owns the spec's fields, defaults and rules. [`crate::DesiredStream`] validates and combines the fields once; other code
//! reads that type and not the raw spec.

mod autoscaling;
mod format;
mod schedule_window;
mod shard_limits;
mod status;

use std::collections::{BTreeMap, BTreeSet};

pub use autoscaling::{
    Autoscaling, AutoscalingBehavior, AutoscalingStrategy, HotKeyPolicy, ScalingPolicy,
    ScalingPolicyKind, ScalingRules, SelectPolicy,
};
pub use format::{FormatType, Framing, RecordFormat, SchemaRegistry};
use kube::{CustomResource, KubeSchema};
pub use schedule_window::{ScheduleWindow, Weekday};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
pub use shard_limits::ShardLimits;
pub use status::{
    AutoscalingStatus, DataStreamStatus, LostShards, Protection, RecentUses, SizeStatus,
    StreamCounts, StreamPhase, WindowStatus,
};
use strum::AsRefStr;

use crate::opaque_fields::document;
use crate::pod_template::PodTemplate;
use crate::refusal;

/// The desired state of a Kinesis data stream.
#[derive(CustomResource, Debug, Clone, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "anabranch.dev",
    version = "v1alpha1",
    kind = "DataStream",
    plural = "datastreams",
    shortname = "dstream",
    category = "anabranch",
    namespaced,
    doc = "A Kinesis data stream: its shards, retention, limits and placement.",
    derive = "PartialEq",
    status = "DataStreamStatus",
    validation = Rule::new("has(self.spec.streamName) || self.metadata.name.size() <= 128")
        .message(refusal::STREAM_NAME_IS_MISSING),
    selectable = ".spec.streamName",
    scale(
        spec_replicas_path = ".spec.shards",
        status_replicas_path = ".status.shards.open",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].status"
    ),
    printcolumn(name = "Mode", type_ = "string", json_path = ".spec.mode"),
    printcolumn(
        name = "Shards",
        type_ = "integer",
        json_path = ".status.shards.open",
        description = "number of open shards"
    ),
    printcolumn(name = "Desired", type_ = "integer", json_path = ".spec.shards"),
    printcolumn(
        name = "Load",
        type_ = "string",
        json_path = ".status.autoscaling.load",
        description = "write load, as the number of shards that it would fill"
    ),
    printcolumn(
        name = "Throttled",
        type_ = "string",
        json_path = ".status.autoscaling.throttled",
        description = "share of the write load that is refused"
    ),
    printcolumn(
        name = "Lag",
        type_ = "string",
        json_path = ".status.consumerLag",
        description = "how far the slowest consumer is behind"
    ),
    printcolumn(
        name = "Recommended",
        type_ = "integer",
        json_path = ".status.autoscaling.recommendedShards",
        priority = 1,
        description = "number of open shards that the load requires"
    ),
    // A column shows the first match of its path. The second member of this union is the default, as a literal: Kubernetes'
    // JSONPath takes one only after a field, and `mode` always exists.
    printcolumn(
        name = "Retention",
        type_ = "string",
        json_path = r#".spec['retention','mode "24h"']"#
    ),
    printcolumn(
        name = "Stream",
        type_ = "string",
        json_path = ".spec.streamName",
        priority = 1
    ),
    printcolumn(
        name = "Pool",
        type_ = "string",
        json_path = ".status.pool",
        priority = 1
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].reason",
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
    validation = Rule::new("!(has(self.pool) && has(self.podTemplate))").message(refusal::POOL_OR_POD_TEMPLATE),
    validation = Rule::new(
        "has(self.streamName) == has(oldSelf.streamName) && (!has(self.streamName) || self.streamName == oldSelf.streamName)"
    )
    .message(refusal::STREAM_NAME_IS_IMMUTABLE),
    validation = Rule::new(format!(
        "has(self.retention) || !has(oldSelf.retention) || {} <= 24 * 3600000",
        crate::spelling::duration_millis("oldSelf.retention")
    ))
    .message(refusal::RETENTION_IS_MISSING),
    validation = Rule::new(
        "!has(self.autoscaling) || !has(self.shards) \
         || (self.shards >= self.autoscaling.minShards && self.shards <= self.autoscaling.maxShards)"
    )
    .message(refusal::SHARDS_OUTSIDE_AUTOSCALING),
    validation = Rule::new(
        "self.mode == 'OnDemand' || (!has(self.warmThroughputMiBps) && self.recordDistribution != 'Auto')"
    )
    .message(refusal::ON_DEMAND_ONLY),
    validation = Rule::new("!has(self.whenFull) || has(self.maxSize) || self.whenFull == 'Reject'").message(refusal::WHEN_FULL)
)]
pub struct DataStreamSpec {
    /// Name of the stream in the Kinesis API. Defaults to the object's name. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    #[x_kube(validation = Rule::new("self.matches('^[a-zA-Z0-9_.-]{1,128}$')").message(refusal::STREAM_NAME))]
    pub stream_name: Option<String>,

    /// Capacity mode. `Provisioned`: you set the number of shards. `OnDemand`: the number of shards follows the traffic.
    #[serde(default)]
    pub mode: CapacityMode,

    /// Number of open shards. A change splits or merges shards while producers and consumers keep running. Defaults to 1 for
    /// a new stream (4 with mode `OnDemand`); without this field, an existing stream keeps its shards. `kubectl scale`
    /// requires this field to be set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 10000").message(refusal::SHARDS))]
    pub shards: Option<u32>,

    /// How long records are kept: whole hours from `1h` to `365d`, such as `168h`, `7d` or `1d12h`. Defaults to `24h`.
    /// A longer retention cannot be removed, because that would delete records: write `24h` instead.
    // With a default in the schema, no rule could tell an omitted field from a written one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = crate::spelling::duration_rule("millis >= 3600000 && millis <= 8760 * 3600000 && millis % 3600000 == 0")
        .message(refusal::RETENTION))]
    pub retention: Option<String>,

    /// Maximum size of all records of the stream, such as `50Gi`, and at least `1Mi`. It counts one replica of all shards, open and
    /// closed. Defaults to no limit.
    #[serde(
        default,
        deserialize_with = "crate::quantity::optional_text",
        skip_serializing_if = "Option::is_none"
    )]
    #[schemars(schema_with = "crate::quantity::whole_schema")]
    #[x_kube(validation = crate::spelling::size_rule("count >= 1048576").message(refusal::MAX_SIZE))]
    pub max_size: Option<String>,

    /// What happens at `maxSize`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when_full: Option<WhenFull>,

    /// How long records stay on the volumes if the installation has an object store, such as `30m` or `6h`, and at least `1m`.
    /// Older records are read from the bucket. They leave a volume earlier if it fills up, but never before they are in the bucket.
    /// Defaults to the setting of the installation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = crate::spelling::duration_rule("millis >= 60000 && millis <= 99999 * 86400000")
        .message(refusal::LOCAL_RETENTION))]
    pub local_retention: Option<String>,

    /// Maximum size of a record's data, without its partition key: `1Mi` to `10Mi`.
    #[serde(
        default = "DataStreamSpec::default_max_record_size",
        deserialize_with = "crate::quantity::text"
    )]
    #[schemars(schema_with = "crate::quantity::whole_schema")]
    #[x_kube(validation = crate::spelling::size_rule("count >= 1048576 && count <= 10485760 && count % 1024 == 0")
        .message(refusal::MAX_RECORD_SIZE))]
    pub max_record_size: String,

    /// What the records are, if they are not plain JSON. Searches, pipes and the command line decode them with it. The Kinesis API
    /// still takes and returns any bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<RecordFormat>,

    /// Throughput limits of each shard. The defaults are the limits of AWS.
    #[serde(default)]
    pub shard_limits: ShardLimits,

    /// Write throughput in MiB/s that the stream always has capacity for. Requires mode `OnDemand`.
    #[serde(
        default,
        rename = "warmThroughputMiBps",
        skip_serializing_if = "Option::is_none"
    )]
    pub warm_throughput_mibps: Option<u32>,

    /// How records are assigned to shards. `UserPartitionKey`: by partition key or explicit hash key. `Auto`: evenly, without
    /// regard to keys; requires mode `OnDemand`.
    #[serde(default)]
    pub record_distribution: RecordDistribution,

    /// Shard-level metrics of enhanced monitoring: any of `IncomingBytes`, `IncomingRecords`, `OutgoingBytes`,
    /// `OutgoingRecords`, `WriteProvisionedThroughputExceeded`, `ReadProvisionedThroughputExceeded`,
    /// `IteratorAgeMilliseconds`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schemars(length(max = 7))]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub shard_level_metrics: BTreeSet<ShardLevelMetric>,

    /// Number of replicas of each shard, and which replicas consumers read from.
    #[serde(default)]
    pub replication: Replication,

    /// When a put is acknowledged. `Fsync`: after a majority of the replicas has written the record to disk. `Memory`: after a
    /// majority has handed it to the operating system, which writes it to disk within 200 ms. `Memory` is faster, and records
    /// survive a crash of all processes. If nodes lose power or their kernels crash, the most recent records can be lost and
    /// their sequence numbers reused. Can be changed at any time.
    #[serde(default)]
    pub durability: Durability,

    /// Automatic splits and merges that follow the traffic. Defaults to off with mode `Provisioned`, and to 4 to 10,000 shards
    /// with mode `OnDemand`. The annotation `anabranch.dev/autoscaling-paused: "true"` pauses it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscaling: Option<Autoscaling>,

    /// Name of a shared `ShardPool`. Without it, the stream gets shard pods of its own, created from `podTemplate`. A change
    /// moves the records while producers and consumers keep running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$')").message(refusal::POOL))]
    pub pool: Option<String>,

    /// Storage, resources and scheduling of the stream's own shard pods. Cannot be combined with `pool`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,

    /// Encryption of the stored records. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,

    /// Tags of the stream in the Kinesis API.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 50))]
    #[x_kube(validation = Rule::new(
        "self.size() <= 50 && self.all(key, key.size() >= 1 && key.size() <= 128 && !key.startsWith('aws:') && self[key].size() <= 256)"
    )
    .message(refusal::TAGS))]
    pub tags: BTreeMap<String, String>,

    /// IAM resource policy of the stream, written as an object: which other principals may perform which actions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "document")]
    pub resource_policy: Option<serde_json::Value>,

    /// What happens to the records when this object is deleted. `Retain`: their volumes are kept, and a new `DataStream` with
    /// the same name and `streamName` takes them over. `Delete`: the records are deleted. A stream from `CreateStream` has
    /// `Delete`, which stops counting once a manifest without this field is applied to it.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
}

impl Default for DataStreamSpec {
    /// The value of `spec: {}`.
    fn default() -> Self {
        serde_json::from_str("{}").expect("every field has a default")
    }
}

impl DataStreamSpec {
    /// The retention of a stream whose spec has none.
    pub const DEFAULT_RETENTION: &str = "24h";

    /// `None` without a valid `maxSize`.
    pub fn size_limit(&self) -> Option<SizeLimit> {
        let bytes = crate::quantity::parse(self.max_size.as_deref()?)?;
        (bytes >= 1 << 20).then(|| SizeLimit {
            bytes,
            when_full: self.when_full.unwrap_or_default(),
        })
    }

    fn default_max_record_size() -> String {
        "1Mi".to_owned()
    }
}

/// What happens at `maxSize`. `Reject`: puts are throttled until records expire or are purged. `DropOldest`: the oldest records
/// expire early, also if consumers have not read them. Defaults to `Reject`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub enum WhenFull {
    /// Puts are throttled.
    #[default]
    Reject,
    /// The oldest records expire early.
    DropOldest,
}

/// The maximum size of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SizeLimit {
    /// The bytes of one replica of all shards.
    pub bytes: u64,
    /// What happens at that size.
    pub when_full: WhenFull,
}

impl SizeLimit {
    /// Whether this limit can delete records that the limit `before` keeps.
    pub fn drops_more_than(self, before: Option<Self>) -> bool {
        let drops = |limit: &Self| limit.when_full == WhenFull::DropOldest;
        drops(&self) && before.filter(drops).is_none_or(|it| self.bytes < it.bytes)
    }
}

/// How the number of shards is determined.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub enum CapacityMode {
    /// The user sets the number of shards.
    #[default]
    Provisioned,
    /// The number of shards follows the traffic.
    OnDemand,
}

/// How records are assigned to shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub enum RecordDistribution {
    /// By partition key or explicit hash key.
    #[default]
    UserPartitionKey,
    /// Evenly, without regard to keys.
    Auto,
}

/// A shard-level metric, by its name in AWS.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, AsRefStr,
)]
#[allow(missing_docs, reason = "the names are those of AWS")]
pub enum ShardLevelMetric {
    IncomingBytes,
    IncomingRecords,
    OutgoingBytes,
    OutgoingRecords,
    WriteProvisionedThroughputExceeded,
    ReadProvisionedThroughputExceeded,
    IteratorAgeMilliseconds,
}

/// Replication of each shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Replication {
    /// Number of replicas of each shard: 1, 3 or 5. Records survive as long as a majority of the replicas keeps its disk.
    /// `anabranch standalone` always keeps one replica.
    #[serde(default = "Replication::default_factor")]
    #[x_kube(validation = Rule::new("self in [1, 3, 5]").message(refusal::REPLICATION_FACTOR))]
    pub factor: u32,
    /// Which replicas `SubscribeToShard` (enhanced fan-out) reads from. `Leader`: the replica that accepts writes, so consumers
    /// receive a record as soon as it is acknowledged. `AnyReplica`: consumers are spread over all replicas, so read throughput
    /// grows with the number of replicas; records can arrive slightly later. Both deliver only records that a majority has
    /// stored. If the replicas are in several zones, all consumers get their records from the one in their gateway's zone instead.
    #[serde(default)]
    pub read_from: ReadFrom,
}

/// Which replicas of a shard enhanced fan-out reads from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub enum ReadFrom {
    /// The replica that accepts writes: consumers receive a record as soon as it is acknowledged.
    #[default]
    Leader,
    /// Consumers are spread over all replicas. Records can arrive slightly later, and `MillisBehindLatest` is relative to the
    /// replica. A consumer moves to another replica if its own falls seconds behind.
    AnyReplica,
}

impl Replication {
    fn default_factor() -> u32 {
        3
    }
}

impl Default for Replication {
    fn default() -> Self {
        Self {
            factor: Self::default_factor(),
            read_from: ReadFrom::default(),
        }
    }
}

/// When a put is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub enum Durability {
    /// After a majority of the replicas has written the record to disk.
    #[default]
    Fsync,
    /// After a majority of the replicas has the record in memory. Faster, but the most recent records can be lost if nodes
    /// lose power.
    Memory,
}

/// What happens to the records when the `DataStream` is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub enum DeletionPolicy {
    /// The volumes with the records are kept.
    #[default]
    Retain,
    /// The records are deleted.
    Delete,
}

/// Encryption of the stored records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Encryption {
    /// Name of a key in the key Secret (`anabranch standalone`: in the key file). The Kinesis API returns it as `KeyId`.
    #[schemars(length(max = 2048))]
    #[x_kube(validation = Rule::new("self.size() >= 1 && self.size() <= 2048").message(refusal::ENCRYPTION_KEY))]
    pub key_id: String,
}
