//! Reasons of conditions. Alerts and scripts match them, so the meaning of a reason never changes.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// The machine-readable reason of a condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Reason {
    /// The observed state matches the spec.
    #[serde(alias = "AsWished")]
    AsExpected,
    /// The problem or activity that the condition reports is not present.
    #[serde(alias = "NothingFound")]
    NotDetected,
    /// The spec breaks a rule, or combines settings that exclude each other.
    InvalidSpec,
    /// An older `DataStream` has the same `streamName`.
    DuplicateStreamName,
    /// The named pool, key, Secret or stream does not exist.
    ReferenceNotFound,
    /// The shards of a new stream are being created.
    Creating,
    /// The object is being deleted.
    Deleting,
    /// Shards are being split or merged.
    Resharding,
    /// Replicas are being created, moved or removed.
    MovingReplicas,
    /// Volumes are being expanded.
    GrowingVolumes,
    /// The stream is taking over records that a deleted stream left behind.
    Adopting,
    /// A shard has no leader, so puts to its hash keys wait.
    NoLeader,
    /// Fewer replicas than requested are up to date.
    ReplicasMissing,
    /// Fewer pods than requested are ready.
    PodsNotReady,
    /// The requested change would lose records or stop pods that are in use.
    Unsafe,
    /// A limit is reached: `maxShards`, `maxReplicas` or a quota.
    LimitReached,
    /// One partition key carries the load, so splitting the shard does not help.
    SingleHotKey,
    /// The metrics source does not answer, or has no recent samples. The number of shards does not change.
    MetricsUnavailable,
    /// Free disk space is below the reserve.
    BelowReserve,
    /// So many replicas lost their disks that no majority is left.
    DiskLost,
    /// The bucket has records that the volumes have lost.
    RolledBack,
    /// The request was refused: the message says why.
    Refused,
    /// A pipe, or the reconciliation of a pool, is paused.
    Paused,
    /// A pipe cannot run: the message says what is missing.
    NotRunning,
    /// The target of a pipe cannot be reached, or is overloaded. The pipe waits.
    TargetUnavailable,
    /// The target of a pipe refuses a record.
    RecordRefused,
    /// The operator restarts the pods of a pool, one at a time, for a new pod template.
    RollingOut,
    /// A rollout cannot continue: the message says what it waits for.
    RolloutBlocked,
    /// A step of the operator fails, and is retried: the message has the error.
    ReconcileFailed,
    /// A shard of the pool has a voter that is down or behind.
    UnderReplicated,
    /// The network between two shard pods, or from a gateway to a shard pod, does not work.
    BrokenLink,
    /// Volumes have logs with the name of the stream that it does not use.
    OrphanedLogs,
    /// A replicated shard would lose its majority with one zone.
    ZoneNotRedundant,
    /// The newest complete restore point is too old, or there is none: the message says why.
    BackupBehind,
    /// The checks of the newest restore point fail, or a clock is wrong: the message says which.
    BackupUnchecked,
    /// An older `Queue` has the same `queueName` or `queueId`.
    DuplicateQueue,
    /// The state of a queue cannot be read: the message says why.
    NotMeasured,
    /// The claim of a shard pod is being deleted, and its volume still has logs.
    ClaimDeleted,
    /// A reason written by a later release. No status gets it, but a cached or replaced object may have it.
    #[serde(other)]
    Unrecognised,
}

impl JsonSchema for Reason {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Reason".into()
    }

    /// Any word that Kubernetes allows as a reason, so that an API server with an older CRD accepts the status of a newer
    /// operator.
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "minLength": 1, "maxLength": 1024, "pattern": "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$" })
    }
}
