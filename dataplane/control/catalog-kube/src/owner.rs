//! Finds the tool that manages a Kubernetes object.

use anabranch_catalog::manifests::owning_tool;
use kube::{Resource, ResourceExt as _};

/// Who would undo a change of the object, as a phrase.
pub(crate) fn owner_of(object: &impl Resource) -> Option<String> {
    owning_tool(|key| {
        let value = object.annotations().get(key).or(object.labels().get(key));
        value.map(String::as_str)
    })
}
