//! `Shard`: one shard of a stream, written by the operator. `kubectl get shards` shows the lineage.
//!
//! The spec has the shard's identity and the desired pods of its replicas, the status its observed state. No field says
//! which shards take puts: that follows from which shards are closed (`docs/internals/adr/0002-catalog-in-kubernetes.md`).

mod archive;
mod hash_key_range;
mod status;

pub use archive::ShardArchive;
pub use hash_key_range::HashKeyRange;
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};
pub use status::{ShardPhase, ShardStatus};

use crate::refusal;
use crate::time::Time;

/// A shard, and the desired pods of its replicas.
#[derive(CustomResource, Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "anabranch.dev",
    version = "v1alpha1",
    kind = "Shard",
    plural = "shards",
    shortname = "dshard",
    category = "anabranch",
    namespaced,
    doc = "One shard of a data stream: its hash key range, parents and replicas. Written by the operator: to split or merge shards, create a Reshard.",
    derive = "PartialEq",
    status = "ShardStatus",
    validation = Rule::new(
        "self.spec.created == oldSelf.spec.created || !has(oldSelf.status) || !has(oldSelf.status.closedAt)"
    )
    .message(refusal::SHARD_CREATED_IS_FINAL),
    selectable = ".spec.stream",
    selectable = ".spec.pool",
    printcolumn(name = "Shard", type_ = "string", json_path = ".spec.shardId"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(
        name = "Share",
        type_ = "string",
        json_path = ".status.share",
        description = "share of all hash keys"
    ),
    printcolumn(name = "Leader", type_ = "string", json_path = ".status.leader"),
    printcolumn(
        name = "Stream",
        type_ = "string",
        json_path = ".spec.streamName",
        priority = 1
    ),
    printcolumn(
        name = "Parents",
        type_ = "string",
        json_path = ".spec.parents",
        priority = 1
    ),
    printcolumn(
        name = "Start",
        type_ = "string",
        json_path = ".spec.hashKeyRange.start",
        priority = 1
    ),
    printcolumn(
        name = "End",
        type_ = "string",
        json_path = ".spec.hashKeyRange.end",
        priority = 1
    ),
    printcolumn(
        name = "Voters",
        type_ = "string",
        json_path = ".status.voters",
        priority = 1
    ),
    printcolumn(
        name = "Closed",
        type_ = "date",
        json_path = ".status.closedAt",
        priority = 1
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct ShardSpec {
    /// The `DataStream` object that the shard belongs to. Immutable.
    #[schemars(length(max = 253))]
    #[x_kube(validation = Rule::new("self == oldSelf").message(refusal::SHARD_IS_IMMUTABLE))]
    pub stream: String,
    /// The stream's name in the Kinesis API. Immutable.
    #[schemars(length(max = 128))]
    #[x_kube(
        validation = Rule::new("self.matches('^[a-zA-Z0-9_.-]{1,128}$')").message(refusal::STREAM_NAME),
        validation = Rule::new("self == oldSelf").message(refusal::SHARD_IS_IMMUTABLE)
    )]
    pub stream_name: String,
    /// Unique ID of the stream, 32 hexadecimal digits. A later stream with the same name has another one. Immutable.
    #[schemars(length(max = 32))]
    #[x_kube(
        validation = Rule::new("self.matches('^[0-9a-f]{32}$')").message(refusal::UID),
        validation = Rule::new("self == oldSelf").message(refusal::SHARD_IS_IMMUTABLE)
    )]
    pub stream_uid: String,
    /// ID of the shard in the Kinesis API, such as `shardId-000000000003`. A stream never uses an ID twice. Immutable.
    #[schemars(length(max = 20))]
    #[x_kube(
        validation = Rule::new("self.matches('^shardId-[0-9]{12}$')").message(refusal::SHARD_ID),
        validation = Rule::new("self == oldSelf").message(refusal::SHARD_IS_IMMUTABLE)
    )]
    pub shard_id: String,
    /// Unique ID of the shard, 32 hexadecimal digits. It is stored with the records. Immutable.
    #[schemars(length(max = 32))]
    #[x_kube(
        validation = Rule::new("self.matches('^[0-9a-f]{32}$')").message(refusal::UID),
        validation = Rule::new("self == oldSelf").message(refusal::SHARD_IS_IMMUTABLE)
    )]
    pub uid: String,
    /// Hash key range of the shard. Immutable.
    #[x_kube(validation = Rule::new("self == oldSelf").message(refusal::SHARD_IS_IMMUTABLE))]
    pub hash_key_range: HashKeyRange,
    /// IDs of the parent shards: none, the shard that was split, or the two shards that were merged, in the order of their
    /// hash keys. Immutable.
    #[serde(default)]
    #[schemars(length(max = 2), inner(length(max = 20)))]
    #[x_kube(
        merge_strategy = ListMerge::Atomic,
        validation = Rule::new("self.all(parent, parent.matches('^shardId-[0-9]{12}$')) && (self.size() < 2 || self[0] != self[1])")
            .message(refusal::PARENTS),
        validation = Rule::new("self == oldSelf").message(refusal::SHARD_IS_IMMUTABLE)
    )]
    pub parents: Vec<String>,
    /// Creation time that is part of the shard's sequence numbers. Later than that of its parents. Immutable once the shard
    /// is closed.
    pub created: Time,
    /// Number of the last split or merge that changed the shard. It only increases, and requests with an older number are
    /// rejected.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self >= oldSelf").message(refusal::EPOCH_GROWS))]
    pub epoch: u64,
    /// The `ShardPool` that runs the shard. Replicas on the pods of another pool move to this one.
    #[schemars(length(min = 1, max = 253))]
    pub pool: String,
    /// The desired pods, one for each replica. After a change, replicas move one at a time.
    #[serde(default)]
    #[schemars(length(max = 7), inner(length(max = 253)))]
    #[x_kube(
        merge_strategy = ListMerge::Atomic,
        validation = Rule::new("self.all(pod, pod.size() > 0 && self.exists_one(other, other == pod))").message(refusal::REPLICAS)
    )]
    pub replicas: Vec<String>,

    /// Set if the shard is closed and the bucket has all its records. It then has no replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ShardArchive>,
}
