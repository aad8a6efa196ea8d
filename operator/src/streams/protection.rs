//! Compares the settings that protect the records of a stream with those in its status, and describes each loss. It does no I/O.

use anabranch_catalog_kube::deletion_policy;
use anabranch_crds::data_stream::{DeletionPolicy, Durability, Protection};
use anabranch_crds::{DataStream, DesiredStream};

use crate::events::EventMessage;

/// The value for `status.protection`. `None` if the spec is invalid.
pub(super) fn protection(object: &DataStream) -> Option<Protection> {
    let spec = DesiredStream::of(object).ok()?;
    Some(Protection {
        retention_hours: spec.retention_hours,
        replication_factor: spec.replication_factor,
        encrypted: spec.encryption_key.is_some(),
        has_resource_policy: spec.resource_policy.is_some(),
        deletion_policy: deletion_policy(object),
    })
}

/// A warning for each setting that is weaker in the spec than in the status.
pub(super) fn protection_events(object: &DataStream) -> Vec<EventMessage> {
    let Some(status) = object.status.as_ref().filter(|it| it.stream_uid.is_some()) else {
        return Vec::new();
    };
    let Some((before, after)) = status.protection.zip(protection(object)) else {
        return Vec::new();
    };

    // With the same action, Kubernetes would count a later change as a repetition, and drop its figures.
    let action = format!("ApplyGeneration{}", object.metadata.generation.unwrap_or(0));
    let mut events = Vec::new();
    let mut warn = |reason: &str, text: &str| {
        events.push(EventMessage::warning(reason, &action, text.to_owned()));
    };
    if after.retention_hours < before.retention_hours {
        let text = format!(
            "the retention fell from {from}h to {to}h, which deletes the records that are older than {to} hours",
            from = before.retention_hours,
            to = after.retention_hours
        );
        warn("RetentionShortened", &text);
    }
    if after.replication_factor < before.replication_factor {
        let text = format!(
            "the replication factor fell from {} to {}, so a shard survives the loss of {} of its volumes",
            before.replication_factor,
            after.replication_factor,
            after.replication_factor / 2
        );
        warn("ReplicationLowered", &text);
    }
    if status.durability == Durability::Fsync && object.spec.durability == Durability::Memory {
        warn(
            "DurabilityLowered",
            "with durability Memory, a power loss can delete the records of the last 200 ms",
        );
    }
    if before.encrypted && !after.encrypted {
        warn("EncryptionStopped", "new records are stored unencrypted");
    }
    if before.has_resource_policy && !after.has_resource_policy {
        warn(
            "ResourcePolicyRemoved",
            "the resource policy is removed, with all that it allows and denies",
        );
    }
    if before.deletion_policy == DeletionPolicy::Retain
        && after.deletion_policy == DeletionPolicy::Delete
    {
        warn(
            "DeletionPolicyChanged",
            "with deletionPolicy Delete, deleting or pruning this object deletes all its records",
        );
    }
    events
}

#[cfg(test)]
mod tests {
    use anabranch_crds::DataStreamStatus;
    use serde_json::{Value, json};

    use super::*;

    fn events(before: &Value, after: &Value) -> Vec<EventMessage> {
        let object = |spec: &Value| {
            DataStream::new(
                "clicks",
                serde_json::from_value(spec.clone()).expect("a spec"),
            )
        };
        let old = object(before);
        let mut new = object(after);
        new.status = Some(DataStreamStatus {
            stream_uid: Some("1".to_owned()),
            protection: protection(&old),
            durability: old.spec.durability,
            ..DataStreamStatus::default()
        });
        protection_events(&new)
    }

    #[test]
    fn only_a_weaker_setting_causes_an_event() {
        for (field, strong, weak, expected) in [
            ("retention", json!("7d"), json!("48h"), "from 168h to 48h"),
            ("replication", json!({ "factor": 5 }), json!({}), "5 to 3"),
            ("durability", json!("Fsync"), json!("Memory"), "power loss"),
            (
                "encryption",
                json!({ "keyId": "a" }),
                Value::Null,
                "unencrypted",
            ),
            (
                "resourcePolicy",
                json!({ "Statement": [] }),
                Value::Null,
                "removed",
            ),
            (
                "deletionPolicy",
                json!("Retain"),
                json!("Delete"),
                "all its records",
            ),
        ] {
            let stronger = json!({ field: strong });
            let weaker = json!({ field: weak });
            let found = events(&stronger, &weaker);
            assert!(
                found.len() == 1 && found[0].text.contains(expected),
                "{found:?}"
            );
            assert!(events(&weaker, &stronger).is_empty(), "{field}");
            assert!(events(&weaker, &weaker).is_empty(), "{field}");
        }
    }
}
