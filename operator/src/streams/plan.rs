//! Decides the next action for a `DataStream`. It does no I/O.

use anabranch_crds::data_stream::DeletionPolicy;
use anabranch_crds::{DataStream, DesiredStream};
use anabranch_domain::catalog::{Stream, StreamMode, StreamStatus};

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
        return match object.spec.deletion_policy {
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
    let applied = object
        .status
        .as_ref()
        .and_then(|status| status.applied_shards);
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

#[cfg(test)]
mod tests {
    use anabranch_crds::DataStreamSpec;
    use serde_json::{Value, json};

    use super::*;

    fn object(spec: &Value, status: &Value) -> DataStream {
        let spec: DataStreamSpec = serde_json::from_value(spec.clone()).expect("a spec");
        let mut object = DataStream::new("clicks", spec);
        object.status = serde_json::from_value(status.clone()).expect("a status");
        object
    }

    fn one_replica() -> Value {
        json!({ "replication": { "factor": 1 } })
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
