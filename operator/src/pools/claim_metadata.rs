//! Decides how the claims of a pool get the labels and annotations of the installation and the pool. It does no I/O.
//!
//! The claim template of the `StatefulSet` cannot have them. It is immutable, and they can change.
//! The operator therefore patches the claims. It also creates the missing ones,
//! because a policy that demands a label denies those of the `StatefulSet`.

use anabranch_catalog_kube::CommonMetadata;
use anabranch_crds::ShardPool;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::resources::selector;

/// The merge patch that gives a claim of `pool` its metadata. `None` if the template has all of it.
pub(super) fn metadata_patch(pool: &ShardPool, common: &CommonMetadata) -> Option<Value> {
    let of_template = json!({ "metadata": { "labels": selector(&pool.name_any()) } });
    let mut patch = of_template.clone();
    CommonMetadata::from_labels(&pool.spec.pods.settings.labels).add_to(&mut patch);
    common.add_to(&mut patch);
    (patch != of_template).then_some(patch)
}

/// Whether `patch` would change the claim.
pub(super) fn needs_patch(claim: &PersistentVolumeClaim, patch: &Value) -> bool {
    let fields = [
        ("labels", claim.labels()),
        ("annotations", claim.annotations()),
    ];
    fields.into_iter().any(|(field, current)| {
        let mut desired = patch["metadata"][field].as_object().into_iter().flatten();
        desired.any(|(key, value)| current.get(key).map(String::as_str) != value.as_str())
    })
}

/// The claims that `set` is about to create, with the metadata of `patch`.
pub(super) fn missing_claims(
    set: &StatefulSet,
    existing: &[PersistentVolumeClaim],
    patch: &Value,
) -> serde_json::Result<Vec<PersistentVolumeClaim>> {
    let Some(template) = set.spec.volume_claim_templates.iter().flatten().next() else {
        return Ok(Vec::new());
    };
    let mut missing = Vec::new();
    for ordinal in 0..set.spec.replicas.unwrap_or(0) {
        let name = Some(format!("data-{}-{ordinal}", set.name_any()));
        if existing.iter().all(|claim| claim.metadata.name != name) {
            let mut claim: PersistentVolumeClaim = serde_json::from_value(patch.clone())?;
            claim.metadata.name = name;
            claim.spec.clone_from(&template.spec);
            missing.push(claim);
        }
    }
    Ok(missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patch_of(pool_labels: &Value, common: &str) -> Option<Value> {
        let spec = serde_json::from_value(json!({ "labels": pool_labels })).unwrap();
        metadata_patch(&ShardPool::new("p", spec), &common.parse().unwrap())
    }

    #[test]
    fn claims_are_left_to_the_set_if_there_is_nothing_to_add() {
        let tracking = json!({ "app.kubernetes.io/instance": "shop" });
        let reserved = r#"{"labels":{"app.kubernetes.io/name":"other"}}"#;
        assert_eq!(patch_of(&tracking, reserved), None);
    }

    #[test]
    fn a_missing_claim_is_created_from_the_template_and_needs_no_patch() {
        let common = r#"{"labels":{"team":"all"},"annotations":{"owner":"ann"}}"#;
        let patch = patch_of(&json!({ "team": "shop" }), common).unwrap();
        let spec = json!({ "storageClassName": "fast" });
        let set: StatefulSet = serde_json::from_value(json!({
            "metadata": { "name": "p-shards" },
            "spec": { "replicas": 2, "selector": {}, "template": {}, "volumeClaimTemplates": [{ "spec": spec }] },
        }))
        .unwrap();
        let mut existing = PersistentVolumeClaim::default();
        existing.metadata.name = Some("data-p-shards-0".to_owned());
        assert!(needs_patch(&existing, &patch));

        let missing = missing_claims(&set, &[existing], &patch).unwrap();
        assert_eq!(missing.len(), 1);
        let claim = &missing[0];
        assert_eq!(claim.name_any(), "data-p-shards-1");
        assert_eq!(json!(claim.spec), spec);
        assert_eq!(claim.labels()["team"], "shop");
        assert_eq!(claim.annotations()["owner"], "ann");
        assert!(!needs_patch(claim, &patch));
        assert!(needs_patch(claim, &patch_of(&json!({}), common).unwrap()));
    }
}
