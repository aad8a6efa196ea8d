//! Reads the annotation with which a user accepts data loss and requests the forced recovery of a `DataStream`. It does no I/O.

use anabranch_crds::{DataStream, labels};
use kube::ResourceExt as _;

/// Whether the annotation is set, with any value.
pub(super) fn has_request(object: &DataStream) -> bool {
    object.annotations().contains_key(labels::FORCE_RECOVERY)
}

pub(super) fn is_forced(object: &DataStream) -> bool {
    let value = object.annotations().get(labels::FORCE_RECOVERY);
    value.is_some_and(|value| value == labels::ACCEPT_DATA_LOSS)
}

/// The command that sets the annotation, for the text of a condition.
pub(super) fn force_command(object: &DataStream) -> String {
    format!(
        "kubectl annotate --overwrite datastream {} {}={}",
        object.name_any(),
        labels::FORCE_RECOVERY,
        labels::ACCEPT_DATA_LOSS
    )
}
