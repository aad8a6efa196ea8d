//! Which pod a `PersistentVolumeClaim` belongs to. Pure.
//!
//! Only the name counts, as for the `StatefulSet`: a claim that was restored by hand may have no labels.

use anabranch_domain::PodName;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;

/// The pod of the `StatefulSet` `set` that mounts the claim, whether that pod exists or not.
pub fn pod_of_claim(claim: &PersistentVolumeClaim, set: &str) -> Option<PodName> {
    let name = claim.metadata.name.as_deref()?;
    let pod: PodName = name.strip_prefix("data-")?.parse().ok()?;
    (pod.stateful_set() == set).then_some(pod)
}

/// Whether the claim names a volume, which may have logs.
pub fn has_volume(claim: &PersistentVolumeClaim) -> bool {
    let volume = claim.spec.as_ref().and_then(|it| it.volume_name.as_ref());
    volume.is_some_and(|name| !name.is_empty()) && claim.metadata.deletion_timestamp.is_none()
}
