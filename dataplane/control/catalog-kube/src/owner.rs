//! Finds out who manages a Kubernetes object: a deployment tool, a user's manifest or the Kinesis API. It does no I/O.

use anabranch_catalog::manifests::owning_tool;
use anabranch_crds::data_stream::DeletionPolicy;
use anabranch_crds::{DataStream, labels};
use kube::{Resource, ResourceExt as _};
use serde_json::Value;

use crate::fields::json_annotation;

/// The name under which gateways and the operator write the catalog. It is the same in all releases.
pub(crate) const FIELD_MANAGER: &str = "anabranch";
/// The annotation in which a client-side `kubectl apply` stores its manifest.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Who would undo a change of the object, as a phrase.
pub(crate) fn owner_of(object: &impl Resource) -> Option<String> {
    owning_tool(|key| {
        let value = object.annotations().get(key).or(object.labels().get(key));
        value.map(String::as_str)
    })
}

/// Whether the stream was created from a Kubernetes manifest, or one was applied to it later.
pub(crate) fn has_manifest(object: &DataStream) -> bool {
    let mut entries = object.managed_fields().iter();
    !is_created_by_catalog(object)
        || owner_of(object).is_some()
        || object.annotations().contains_key(LAST_APPLIED)
        || entries
            .any(|entry| entry.operation.as_deref() == Some("Apply") && entry.subresource.is_none())
}

/// The deletion policy in effect.
///
/// `CreateStream` writes `Delete`, and Kubernetes keeps that value when a manifest without the field takes the stream over. The
/// author of that manifest expects its default, so a prune must keep the records. The operator corrects the spec, but the
/// prune may come first.
pub fn deletion_policy(object: &DataStream) -> DeletionPolicy {
    let is_left_over = is_created_by_catalog(object)
        && has_manifest(object)
        && !states_deletion_policy(object)
        && !object
            .annotations()
            .contains_key(labels::DELETION_REQUESTED);
    if is_left_over {
        DeletionPolicy::Retain
    } else {
        object.spec.deletion_policy
    }
}

/// `streamName` is immutable, so its first manager never loses it.
fn is_created_by_catalog(object: &DataStream) -> bool {
    managers(object, "f:streamName").any(|manager| manager == FIELD_MANAGER)
}

fn states_deletion_policy(object: &DataStream) -> bool {
    // A client-side apply does not become the manager of a field that has its value already.
    let last_applied: Option<Value> = json_annotation(object, LAST_APPLIED);
    last_applied.is_some_and(|manifest| manifest["spec"]["deletionPolicy"].is_string())
        || managers(object, "f:deletionPolicy").any(|manager| manager != FIELD_MANAGER)
}

/// The managers of a field of the spec. `key` is its name in `metadata.managedFields`.
fn managers<'a>(object: &'a DataStream, key: &'a str) -> impl Iterator<Item = &'a str> {
    object.managed_fields().iter().filter_map(move |entry| {
        entry.fields_v1.as_ref()?.0["f:spec"].get(key)?;
        entry.manager.as_deref()
    })
}

#[cfg(test)]
mod tests {
    use DeletionPolicy::{Delete, Retain};
    use serde_json::json;

    use super::*;
    use crate::objects::compact;

    fn entry(manager: &str, operation: &str, field: &str) -> Value {
        let fields = json!({ "f:spec": { field: {} } });
        json!({ "manager": manager, "operation": operation, "fieldsV1": fields })
    }

    fn policy(entries: &[Value], annotations: &Value) -> DeletionPolicy {
        let metadata = json!({ "managedFields": entries, "annotations": annotations });
        let object = json!({ "metadata": metadata, "spec": { "deletionPolicy": "Delete" } });
        let parsed: DataStream = serde_json::from_value(object).expect("a valid object");
        deletion_policy(&compact(parsed))
    }

    #[test]
    fn the_policy_of_create_stream_ends_with_a_manifest_that_does_not_state_it() {
        let mut creation = entry(FIELD_MANAGER, "Update", "f:streamName");
        creation["fieldsV1"]["f:spec"]["f:deletionPolicy"] = json!({});
        let silent = json!({ LAST_APPLIED: r#"{"spec":{}}"# });
        let stating = json!({ LAST_APPLIED: r#"{"spec":{"deletionPolicy":"Delete"}}"# });
        let of_helm = json!({ "meta.helm.sh/release-name": "shop" });
        let requested = json!({ labels::DELETION_REQUESTED: "true" });
        for (operation, field, annotations, expected) in [
            ("Update", "f:retention", json!({}), Delete),
            ("Update", "f:retention", silent, Retain),
            ("Update", "f:retention", stating, Delete),
            ("Update", "f:retention", of_helm, Retain),
            ("Apply", "f:retention", json!({}), Retain),
            ("Apply", "f:deletionPolicy", json!({}), Delete),
            ("Apply", "f:retention", requested, Delete),
        ] {
            let entries = [creation.clone(), entry("tool", operation, field)];
            assert_eq!(
                policy(&entries, &annotations),
                expected,
                "{operation} {field} {annotations}"
            );
        }
    }

    #[test]
    fn delete_stream_of_release_0_4_deletes_a_stream_from_a_manifest() {
        let entries = [
            entry("tool", "Apply", "f:streamName"),
            entry(FIELD_MANAGER, "Update", "f:deletionPolicy"),
        ];
        assert_eq!(policy(&entries, &json!({})), Delete);
    }
}
