//! Decides which volumes of a pool to expand. It does no I/O.
//!
//! The claim templates of a `StatefulSet` are immutable. So the operator expands each claim, and then recreates the set
//! without restarting its pods.

use anabranch_crds::quantity::bytes;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct VolumeExpansion {
    /// Claims that request less than the new size.
    pub(super) to_expand: Vec<String>,
    /// Claims that request the new size and do not have it yet.
    pub(super) expanding: Vec<String>,
    /// Whether the set's claim template has another size.
    pub(super) is_template_outdated: bool,
}

/// Compares the claims with the size `desired`. Claims never shrink.
pub(super) fn volume_expansion<'a>(
    desired: &str,
    set: Option<&StatefulSet>,
    claims: impl IntoIterator<Item = &'a PersistentVolumeClaim>,
) -> VolumeExpansion {
    let mut volume_expansion = VolumeExpansion {
        is_template_outdated: template_size(set).is_some_and(|size| bytes(&size) != bytes(desired)),
        ..VolumeExpansion::default()
    };
    let Some(desired) = bytes(desired) else {
        return volume_expansion;
    };
    for claim in claims {
        if requested(claim).is_some_and(|size| size < desired) {
            volume_expansion.to_expand.push(claim.name_any());
        } else if capacity(claim).is_some_and(|size| size < desired) {
            volume_expansion.expanding.push(claim.name_any());
        }
    }
    volume_expansion
}

/// Size of the volumes of new pods.
pub(super) fn template_size(set: Option<&StatefulSet>) -> Option<String> {
    let templates = set?.spec.volume_claim_templates.as_ref()?;
    let requests = templates.first()?.spec.as_ref()?.resources.as_ref()?;
    Some(requests.requests.as_ref()?.get("storage")?.0.clone())
}

fn requested(claim: &PersistentVolumeClaim) -> Option<u128> {
    let resources = claim.spec.as_ref()?.resources.as_ref()?;
    bytes(&resources.requests.as_ref()?.get("storage")?.0)
}

fn capacity(claim: &PersistentVolumeClaim) -> Option<u128> {
    bytes(&claim.status.as_ref()?.capacity.as_ref()?.get("storage")?.0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn claim(name: &str, requested: &str, has: &str) -> PersistentVolumeClaim {
        serde_json::from_value(json!({
            "metadata": { "name": name },
            "spec": { "resources": { "requests": { "storage": requested } } },
            "status": { "capacity": { "storage": has } },
        }))
        .expect("a claim")
    }

    fn set(size: &str) -> StatefulSet {
        let template = json!({ "spec": { "resources": { "requests": { "storage": size } } } });
        serde_json::from_value(json!({
            "spec": { "selector": {}, "template": {}, "volumeClaimTemplates": [template] },
        }))
        .expect("a set")
    }

    #[test]
    fn claims_grow_but_never_shrink() {
        let claims = [
            claim("data-0", "10Gi", "10Gi"),
            claim("data-1", "20Gi", "10Gi"),
            claim("data-2", "20480Mi", "20Gi"),
            claim("data-3", "30Gi", "30Gi"),
        ];
        let volume_expansion = volume_expansion("20Gi", Some(&set("10Gi")), &claims);
        assert_eq!(volume_expansion.to_expand, ["data-0"]);
        assert_eq!(volume_expansion.expanding, ["data-1"]);
        assert!(volume_expansion.is_template_outdated);
    }

    #[test]
    fn equal_sizes_in_different_units_match() {
        assert!(!volume_expansion("20Gi", Some(&set("20480Mi")), &[]).is_template_outdated);
        assert!(
            !volume_expansion("20Gi", None, &[]).is_template_outdated,
            "no set exists yet"
        );
    }
}
