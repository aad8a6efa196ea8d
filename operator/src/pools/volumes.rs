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
    /// Claims that must request the new size.
    pub(super) to_expand: Vec<String>,
    /// Claims that request the new size and do not have it yet, each with what it waits for.
    pub(super) expanding: Vec<String>,
    /// The error of the storage driver for one of them.
    pub(super) failure: Option<String>,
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
        let name = claim.name_any();
        let is_small = capacity(claim).is_some_and(|size| size < desired);
        let error = message_of(claim, "ControllerResizeError")
            .or_else(|| message_of(claim, "NodeResizeError"))
            .filter(|_| is_small);
        // After a failed expansion, Kubernetes accepts a lower request.
        if requested(claim)
            .is_some_and(|size| size < desired || (size > desired && error.is_some()))
        {
            volume_expansion.to_expand.push(name);
        } else if let Some(error) = error {
            volume_expansion.failure = Some(format!("{name}: {error}"));
        } else if is_small {
            volume_expansion
                .expanding
                .push(format!("{name} ({})", awaited_step(claim)));
        }
    }
    volume_expansion
}

fn awaited_step(claim: &PersistentVolumeClaim) -> &'static str {
    if message_of(claim, "FileSystemResizePending").is_some() {
        "the file system has yet to grow: if this lasts, restart the pod"
    } else if message_of(claim, "Resizing").is_some() {
        "the storage driver is at work: if this lasts, see the events of the claim"
    } else {
        "no storage driver has begun: if this lasts, check that it can expand volumes"
    }
}

/// The message of a condition of the claim, if that condition holds.
fn message_of<'a>(claim: &'a PersistentVolumeClaim, kind: &str) -> Option<&'a str> {
    let conditions = claim.status.as_ref()?.conditions.as_ref()?;
    let found = conditions
        .iter()
        .find(|condition| condition.type_ == kind && condition.status == "True")?;
    Some(found.message.as_deref().unwrap_or_default())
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
        assert_eq!(volume_expansion.expanding.len(), 1);
        assert!(volume_expansion.expanding[0].starts_with("data-1 (no storage driver"));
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

    #[test]
    fn a_volume_that_does_not_grow_says_why_and_follows_a_correction() {
        let expansion = |desired: &str, kind: &str| {
            let mut claim = claim("data-0", "1Ti", "10Gi");
            let conditions = json!([{ "type": kind, "status": "True", "message": "too large" }]);
            claim.status.get_or_insert_default().conditions =
                serde_json::from_value(conditions).expect("conditions");
            volume_expansion(desired, None, [&claim])
        };
        assert!(
            expansion("1Ti", "FileSystemResizePending").expanding[0].contains("restart the pod")
        );
        assert_eq!(expansion("20Gi", "Resizing").to_expand.len(), 0);
        for kind in ["ControllerResizeError", "NodeResizeError"] {
            assert_eq!(
                expansion("1Ti", kind).failure.as_deref(),
                Some("data-0: too large")
            );
            assert_eq!(expansion("20Gi", kind).to_expand, ["data-0"]);
            assert_eq!(expansion("10Gi", kind), VolumeExpansion::default());
        }
    }
}
