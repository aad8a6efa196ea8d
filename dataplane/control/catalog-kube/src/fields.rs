//! Reads individual values from custom resources: names, timestamps, and the `DataStream` for which an object was created.
//! It does no I/O.

use anabranch_crds::{DataStream, Reshard, Shard as ShardObject, Time, labels};
use anabranch_domain::{StreamName, Timestamp};
use kube::ResourceExt as _;
use serde::de::DeserializeOwned;

/// The annotation with the number of a `Reshard` that a gateway or the operator created. A `Reshard` of a user gets its
/// number in the status, when the operator accepts it.
pub(crate) const NUMBER_ANNOTATION: &str = "anabranch.dev/reshard-number";

/// Velero puts this label on everything that it restores.
const VELERO_LABEL: &str = "velero.io/restore-name";

/// A custom resource with an invalid field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{kind} {name}: {problem}")]
pub(crate) struct InvalidObject {
    pub kind: &'static str,
    pub name: String,
    pub problem: String,
}

/// The stream name of a `DataStream` object. None if it is invalid.
pub(crate) fn stream_name(object: &DataStream) -> Option<StreamName> {
    let name = match &object.spec.stream_name {
        Some(name) => name.clone(),
        None => object.name_any(),
    };
    name.parse().ok()
}

/// The number of a `Reshard`. None until the operator accepts it.
pub(crate) fn accepted_number(object: &Reshard) -> Option<u64> {
    let number = object.status.as_ref().and_then(|status| status.number);
    number.or_else(|| object.annotations().get(NUMBER_ANNOTATION)?.parse().ok())
}

/// Whether a user has created the `Reshard`. A deployment tool would create it again after a deletion, and so repeat it.
pub(crate) fn is_of_user(object: &Reshard) -> bool {
    !object.annotations().contains_key(NUMBER_ANNOTATION)
}

/// Whether the shard was created for this object, and not for a deleted one with the same name.
pub(crate) fn is_created_for(shard: &ShardObject, object: &DataStream) -> bool {
    shard.annotations().get(labels::MADE_FOR) == object.metadata.uid.as_ref()
}

/// Whether a `Reshard` comes from a backup that has dropped its status. It may be complete, and must not be repeated.
pub(crate) fn is_restored(reshard: &Reshard, stream: &DataStream) -> bool {
    let stream_uid = stream.metadata.uid.as_ref();
    let accepted_for = reshard.annotations().get(labels::MADE_FOR);
    let mut owners = reshard.owner_references().iter();
    // Gateways and the operator give their reshards the label together with the owner.
    let has_lost_owner = accepted_number(reshard).is_some()
        && reshard.labels().contains_key(labels::STREAM)
        && !owners.any(|owner| Some(&owner.uid) == stream_uid);
    reshard.status.is_none()
        && (has_lost_owner
            || accepted_for.is_some_and(|uid| Some(uid) != stream_uid)
            || reshard.labels().contains_key(VELERO_LABEL))
}

/// The value of an annotation in JSON. `None` also if it is invalid.
pub(crate) fn json_annotation<T: DeserializeOwned>(
    object: &impl kube::Resource,
    name: &str,
) -> Option<T> {
    serde_json::from_str(object.annotations().get(name)?).ok()
}

/// When the API server created the object, to the second.
pub(crate) fn created(object: &impl kube::Resource) -> Timestamp {
    let created = object.meta().creation_timestamp.as_ref();
    let seconds = created.and_then(|time| u64::try_from(time.0.as_second()).ok());
    Timestamp::from_secs(seconds.unwrap_or(0))
}

/// A time of a custom resource as a time of the catalog.
pub(crate) fn time(time: Time) -> Timestamp {
    Timestamp::from_millis(time.as_millis())
}
