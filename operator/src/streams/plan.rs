//! Decides the next action for a `DataStream`. It does no I/O.

use std::time::Duration;

use anabranch_catalog_kube::{deletion_policy, shard_count_after};
use anabranch_crds::data_stream::DeletionPolicy;
use anabranch_crds::{DataStream, DesiredStream};
use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Reshard, ReshardKind, Stream, StreamMode, StreamStatus};

/// A younger reshard is not compared with the spec, because a gateway writes `spec.shards` after the `Reshard`.
const WAITING_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Decision {
    /// The stream matches the spec, or another controller is changing it.
    None,
    /// The spec is invalid. The text is for the condition.
    InvalidSpec(String),
    /// An older object has the same stream name.
    DuplicateName,
    /// Create the stream and its shards.
    Create,
    /// Reshard to this number of shards.
    Reshard(u32),
    /// Record in the status that the stream has this number of shards.
    RecordShardCount(u32),
    /// An object that the spec refers to does not exist. The text is for the condition.
    ReferenceNotFound(String),
    /// The stream waits to adopt the retained records of a deleted stream. The text is for the condition.
    AwaitAdoption(String),
    /// The retained records of a deleted stream do not match the spec. The text is for the condition.
    CannotAdopt(String),
    /// Remove the finalizer. The records stay on their volumes.
    Release,
}

/// Decides the next action for `object`. `owns_stream_name` says that no older object has the same stream name. `stream` is
/// the catalog entry, which exists once the stream was created.
pub(super) fn decide(
    object: &DataStream,
    owns_stream_name: bool,
    stream: Option<&Stream>,
) -> Decision {
    if object.metadata.deletion_timestamp.is_some() {
        return match deletion_policy(object) {
            DeletionPolicy::Retain => Decision::Release,
            // The stream was never created, so no controller deletes it or removes the finalizer.
            DeletionPolicy::Delete if stream.is_none() || !is_initialized(object) => {
                Decision::Release
            }
            DeletionPolicy::Delete => Decision::None,
        };
    }

    let spec = match DesiredStream::of(object) {
        Ok(spec) => spec,
        Err(invalid) => return Decision::InvalidSpec(invalid.to_string()),
    };
    if !owns_stream_name {
        return Decision::DuplicateName;
    }
    if !is_initialized(object) {
        return Decision::Create;
    }
    stream.map_or(Decision::None, |stream| reshard(object, stream, &spec))
}

fn is_initialized(object: &DataStream) -> bool {
    let status = object.status.as_ref();
    status.is_some_and(|status| status.stream_uid.is_some())
}

/// Reshards only if `spec.shards` changed. Other changes of the shard count, such as by the autoscaler, stay.
fn reshard(object: &DataStream, stream: &Stream, spec: &DesiredStream) -> Decision {
    let applied = recorded_shards(object);
    let Some(desired) = spec.shards.filter(|desired| Some(*desired) != applied) else {
        return Decision::None;
    };
    if stream.status != StreamStatus::Active || stream.running_reshard().is_some() {
        return Decision::None;
    }
    if desired == stream.open_shard_count() || stream.mode == StreamMode::OnDemand {
        return Decision::RecordShardCount(desired);
    }
    Decision::Reshard(desired)
}

/// Whether the stream has a reshard that has not begun, and that its spec no longer wants.
pub(super) fn has_unwanted_reshard(object: &DataStream, stream: &Stream, now: Timestamp) -> bool {
    let Some(reshard) = stream.running_reshard() else {
        return false;
    };
    if reshard.has_begun() || now < reshard.created.plus(WAITING_AFTER) {
        return false;
    }
    let target = shard_count_after(stream, reshard);
    let mut bounds = object.spec.autoscaling.iter();
    let is_too_large =
        target > stream.open_shard_count() && bounds.any(|it| target > it.max_shards);
    is_too_large || (has_unapplied_shards(object, reshard) && object.spec.shards != Some(target))
}

/// The next value of `status.appliedShards`.
///
/// A value of `spec.shards` counts as applied once its reshard has begun, because until then that reshard can be withdrawn.
/// Meanwhile no value counts, so that a return to the previous one is a change too.
pub(super) fn applied_shards(
    object: &DataStream,
    stream: Option<&Stream>,
    decision: &Decision,
) -> Option<u32> {
    if let Some(stream) = stream
        && let Some(reshard) = stream.running_reshard()
        && let Some(target) = object.spec.shards
        && has_unapplied_shards(object, reshard)
    {
        if !reshard.has_begun() && shard_count_after(stream, reshard) == target {
            return None;
        }
        if reshard.kind == (ReshardKind::Uniform { target }) {
            return Some(target);
        }
    }
    match decision {
        Decision::Create => object.spec.shards,
        Decision::RecordShardCount(shards) => Some(*shards),
        _ => recorded_shards(object),
    }
}

/// Whether a change of `spec.shards` has caused the `running` reshard, or waits for its end.
pub(super) fn has_unapplied_shards(object: &DataStream, running: &Reshard) -> bool {
    let desired = object.spec.shards;
    running.trigger() == Some("SpecChanged")
        || (desired.is_some() && desired != recorded_shards(object))
}

fn recorded_shards(object: &DataStream) -> Option<u32> {
    object.status.as_ref()?.applied_shards
}

#[cfg(test)]
mod tests {
    use anabranch_crds::DataStreamSpec;
    use anabranch_domain::catalog::ReshardStatus;
    use serde_json::{Value, json};

    use super::*;
    use crate::health::fixture::Observer;

    fn object(spec: &Value, status: &Value) -> DataStream {
        let spec: DataStreamSpec = serde_json::from_value(spec.clone()).expect("a spec");
        let mut object = DataStream::new("clicks", spec);
        object.status = serde_json::from_value(status.clone()).expect("a status");
        object
    }

    fn one_replica() -> Value {
        json!({ "replication": { "factor": 1 } })
    }

    /// A stream with one shard, and a reshard to eight.
    fn resharding(trigger: &str, operations_done: u32) -> Stream {
        let mut stream = Observer::new().stream().clone();
        let reshard = Reshard {
            id: stream.next_reshard,
            kind: ReshardKind::Uniform { target: 8 },
            reason: trigger.to_owned(),
            created: Timestamp::EPOCH,
            status: ReshardStatus::Running,
            shard_count_before: 1,
            running: Vec::new(),
            operations_done,
        };
        stream.reshards.insert(reshard.id, reshard.into());
        stream
    }

    fn with_applied(spec: &Value, applied: Option<u32>) -> DataStream {
        object(spec, &json!({ "streamUid": "1", "appliedShards": applied }))
    }

    #[test]
    fn a_waiting_reshard_is_unwanted_once_the_spec_is_corrected() {
        let shards = |count: u32| json!({ "shards": count });
        let at_most = |max: u32| json!({ "autoscaling": { "minShards": 1, "maxShards": max } });
        for (trigger, spec, applied, expected) in [
            ("SpecChanged", shards(8), None, false),
            ("SpecChanged", shards(4), None, true),
            ("SpecChanged", shards(1), None, true),
            ("SpecChanged", json!({}), None, true),
            ("UpdateShardCount", shards(8), Some(1), false),
            ("UpdateShardCount", shards(1), None, true),
            ("Manual", shards(1), Some(1), false),
            ("Manual", json!({}), Some(1), false),
            ("Manual", shards(2), Some(1), true),
            ("WriteLoadHigh", at_most(8), None, false),
            ("WriteLoadHigh", at_most(7), None, true),
        ] {
            let object = with_applied(&spec, applied);
            let is_unwanted = |operations_done, age| {
                let stream = resharding(trigger, operations_done);
                has_unwanted_reshard(&object, &stream, Timestamp::EPOCH.plus(age))
            };
            assert_eq!(is_unwanted(0, WAITING_AFTER), expected, "{trigger} {spec}");
            assert!(!is_unwanted(1, WAITING_AFTER), "it has begun");
            assert!(!is_unwanted(0, Duration::ZERO), "it is new");
        }
    }

    #[test]
    fn a_shard_count_is_applied_only_once_its_reshard_has_begun() {
        let spec = json!({ "shards": 8 });
        for (trigger, operations_done, before, after) in [
            ("SpecChanged", 0, None, None),
            ("SpecChanged", 1, None, Some(8)),
            // A stored status can have the count before the reshard has begun.
            ("SpecChanged", 0, Some(8), None),
            ("UpdateShardCount", 0, Some(1), None),
            ("WriteLoadHigh", 0, Some(8), Some(8)),
        ] {
            let stream = resharding(trigger, operations_done);
            let object = with_applied(&spec, before);
            let applied = applied_shards(&object, Some(&stream), &Decision::None);
            assert_eq!(applied, after, "{trigger} {before:?}");
        }
    }

    #[test]
    fn the_spec_is_followed_after_a_withdrawal() {
        let observer = Observer::new();
        let stream = Some(observer.stream());
        for (shards, expected, applied) in [
            (1, Decision::RecordShardCount(1), Some(1)),
            (8, Decision::Reshard(8), None),
        ] {
            let object = with_applied(&json!({ "shards": shards }), None);
            assert_eq!(decide(&object, true, stream), expected);
            assert_eq!(applied_shards(&object, stream, &expected), applied);
        }
    }

    #[test]
    fn a_stream_is_created_unless_an_older_one_has_its_name() {
        let new = object(&one_replica(), &Value::Null);
        assert_eq!(decide(&new, true, None), Decision::Create);
        assert_eq!(decide(&new, false, None), Decision::DuplicateName);
    }

    #[test]
    fn a_stream_with_three_replicas_is_created() {
        let new = object(&json!({}), &Value::Null);
        assert_eq!(decide(&new, true, None), Decision::Create);
    }

    #[test]
    fn a_deleted_object_without_records_to_delete_is_released() {
        let mut retained = object(&one_replica(), &Value::Null);
        retained.metadata.deletion_timestamp = Some(
            k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(jiff::Timestamp::UNIX_EPOCH),
        );
        assert_eq!(decide(&retained, false, None), Decision::Release);
        let mut deleted = retained.clone();
        deleted.spec.deletion_policy = DeletionPolicy::Delete;
        assert_eq!(decide(&deleted, true, None), Decision::Release);
    }
}
