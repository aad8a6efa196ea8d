//! Types of conditions.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// The type of a condition. A status lists conditions in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ConditionType {
    /// The object works. For a stream: every hash key has an open shard with a leader, so puts and gets work.
    Ready,
    /// A change is in progress: a creation, a reshard, a move of replicas or a rollout.
    Progressing,
    /// The object works, but has less redundancy or fewer pods than requested.
    Degraded,
    /// The spec is valid in this cluster.
    Valid,
    /// The autoscaler needs more shards, or a pool more pods, than a limit allows.
    ScalingLimited,
    /// The autoscaler receives the metrics that it needs.
    MetricsAvailable,
    /// One partition key alone exceeds what a shard can take.
    HotKey,
    /// A volume has only its reserve left, so its replicas take no records.
    StorageLow,
    /// The target of a pipe refuses a record, and the pipe does not skip it.
    Blocked,
    /// Acknowledged records are lost, because too many disks were lost at once.
    DataLost,
    /// All windows of the autoscaler's schedule are valid. Only a stream with a schedule has this condition.
    ScheduleValid,
    /// The operator applies the spec. False if it fails, if a rollout is blocked, or if it is paused.
    Reconciled,
    /// The volumes have records that the stream cannot serve without a command. The message names it. Absent otherwise.
    RecoveryNeeded,
    /// One node or zone has so many replicas of a shard that the others are no majority. Absent if no node does and the zones are
    /// unknown.
    SharedZone,
    /// The bucket has a recent and complete restore point, and no check has missed an object. Absent without an object store.
    BackupCurrent,
    /// The object does not work as its spec says yet. Absent otherwise. Helm and Flux wait for its end.
    Reconciling,
    /// Replaces `Reconciling` once waiting is unlikely to help. Helm and Flux then report a failure.
    Stalled,
    /// A type written by a later release. No status gets it, but a cached or replaced object may have it.
    #[serde(other)]
    Unrecognised,
}

impl JsonSchema for ConditionType {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "ConditionType".into()
    }

    /// Any word, so that an API server with an older CRD accepts the status of a newer operator.
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "minLength": 1, "maxLength": 316 })
    }
}
