//! `Reshard`: one change of a stream's shards, requested by a user, the Kinesis API or the autoscaler. Kept for a while after it
//! has finished.

mod status;

use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};
pub use status::{ReshardPhase, ReshardStatus, RunningOperation};

use crate::refusal;

/// A requested change of a stream's shards. Immutable: create another object for another change.
#[derive(CustomResource, Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "anabranch.dev",
    version = "v1alpha1",
    kind = "Reshard",
    plural = "reshards",
    shortname = "dreshard",
    category = "anabranch",
    namespaced,
    doc = "One change of a data stream's shards: a split, a merge, a new number of equal shards, or new boundaries between shards.",
    derive = "PartialEq",
    status = "ReshardStatus",
    selectable = ".spec.stream",
    printcolumn(name = "Stream", type_ = "string", json_path = ".spec.stream"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Trigger", type_ = "string", json_path = ".spec.trigger"),
    printcolumn(
        name = "Done",
        type_ = "integer",
        json_path = ".status.operationsDone",
        description = "number of finished splits and merges"
    ),
    printcolumn(
        name = "Split",
        type_ = "string",
        json_path = ".spec.split.shardId",
        priority = 1
    ),
    printcolumn(
        name = "Merge",
        type_ = "string",
        json_path = ".spec.merge.shardId",
        priority = 1
    ),
    printcolumn(
        name = "Target",
        type_ = "integer",
        json_path = ".spec.uniform.targetShardCount",
        priority = 1
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".spec.reason",
        priority = 1
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.message",
        priority = 1
    ),
    printcolumn(
        name = "Finished",
        type_ = "date",
        json_path = ".status.finishedAt",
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
    validation = Rule::new("[has(self.split), has(self.merge), has(self.uniform), has(self.boundaries)].exists_one(is_set, is_set)")
        .message(refusal::RESHARD_KIND),
    validation = Rule::new("self == oldSelf").message(refusal::RESHARD_IS_IMMUTABLE)
)]
pub struct ReshardSpec {
    /// Name of the `DataStream` object whose shards are changed.
    #[schemars(length(min = 1, max = 253))]
    pub stream: String,
    /// Splits one shard into two. Exclusive with `merge`, `uniform` and `boundaries`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub split: Option<Split>,
    /// Merges two adjacent shards into one. Exclusive with `split`, `uniform` and `boundaries`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merge: Option<Merge>,
    /// Changes the number of shards, with hash key ranges of equal size. Exclusive with `split`, `merge` and `boundaries`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uniform: Option<Uniform>,
    /// Adds and removes boundaries between shards: many splits and merges at once. Exclusive with `split`, `merge` and
    /// `uniform`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boundaries: Option<Boundaries>,
    /// What started the reshard, in one word. `Manual`: a user created this object. `SpecChanged`: `spec.shards` of the
    /// `DataStream` changed. `WriteLoadHigh`, `WriteLoadLow`, `WriteLoadUneven`, `ConsumerLag`, `ShardCountOutOfRange` or
    /// `Rebalance`: the autoscaler. `Adopted`: it was in progress when an earlier stream of the same name was deleted. Any other word
    /// is an action of the Kinesis API, such as `UpdateShardCount`.
    #[serde(default = "ReshardSpec::default_trigger")]
    #[schemars(length(max = 64), regex(pattern = "^[A-Z][A-Za-z]*$"))]
    pub trigger: String,
    /// Details of the trigger, such as the caller or the measured load.
    #[serde(default = "ReshardSpec::default_reason")]
    #[schemars(length(max = 1024))]
    pub reason: String,
}

impl ReshardSpec {
    fn default_trigger() -> String {
        "Manual".to_owned()
    }

    fn default_reason() -> String {
        "Manual: requested by this object".to_owned()
    }
}

/// A split of one shard into two.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Split {
    /// ID of the shard, such as `shardId-000000000003`.
    #[schemars(length(max = 20))]
    #[x_kube(validation = Rule::new("self.matches('^shardId-[0-9]{12}$')").message(refusal::SHARD_ID))]
    pub shard_id: String,
    /// First hash key of the second new shard: a decimal number inside the range of the split shard, except its first key.
    #[schemars(length(max = 39))]
    #[x_kube(validation = Rule::new(
        "self.matches('^(0|[1-9][0-9]{0,38})$') && (self.size() < 39 || self <= '340282366920938463463374607431768211455')"
    )
    .message(refusal::HASH_KEY))]
    pub hash_key: String,
}

/// A merge of two adjacent shards.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.shardId != self.adjacentShardId").message(refusal::MERGE_WITH_ITSELF))]
pub struct Merge {
    /// ID of the shard with the lower hash keys, such as `shardId-000000000003`.
    #[schemars(length(max = 20))]
    #[x_kube(validation = Rule::new("self.matches('^shardId-[0-9]{12}$')").message(refusal::SHARD_ID))]
    pub shard_id: String,
    /// ID of the shard whose hash keys follow directly.
    #[schemars(length(max = 20))]
    #[x_kube(validation = Rule::new("self.matches('^shardId-[0-9]{12}$')").message(refusal::SHARD_ID))]
    pub adjacent_shard_id: String,
}

/// A number of shards with hash key ranges of equal size.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Uniform {
    /// Number of open shards after the reshard.
    #[x_kube(validation = Rule::new("self >= 1 && self <= 10000").message(refusal::TARGET_SHARD_COUNT))]
    pub target_shard_count: u32,
}

/// Boundaries between shards to add and to remove.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.add.size() + self.remove.size() > 0").message(refusal::NO_BOUNDARIES))]
pub struct Boundaries {
    /// Hash keys at which a new shard starts: decimal numbers, each inside the range of a shard that is split there.
    #[serde(default)]
    #[schemars(
        length(max = 512),
        inner(length(max = 39), regex(pattern = "^(0|[1-9][0-9]{0,38})$"))
    )]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub add: Vec<String>,
    /// First hash keys of shards that are merged with the shard before them.
    #[serde(default)]
    #[schemars(
        length(max = 512),
        inner(length(max = 39), regex(pattern = "^(0|[1-9][0-9]{0,38})$"))
    )]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub remove: Vec<String>,
}
