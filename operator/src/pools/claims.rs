//! Tells which pod a `PersistentVolumeClaim` belongs to, and what is known about its volume without asking that pod.
//! It does no I/O.
//!
//! Only its name ties a claim to a pod, as for the `StatefulSet`. A claim that was restored by hand may have no labels.

use std::collections::BTreeSet;

use anabranch_crds::{ShardPool, labels};
use anabranch_domain::PodName;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use serde_json::{Value, json};

/// Kubernetes sets this annotation if it has chosen or provisioned the volume. A claim that names its volume lacks it.
const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";
/// All annotations of an object may have 256 KiB.
const STREAMS_BYTES_MAX: usize = 128 * 1024;
/// Stands for a list that is too long.
const ANY_STREAM: &str = "*";

/// The shard pod that mounts the claim, whether that pod and its pool exist or not.
pub fn shard_pod_of(claim: &PersistentVolumeClaim) -> Option<PodName> {
    let name = claim.metadata.name.as_deref()?;
    let pod: PodName = name.strip_prefix("data-")?.parse().ok()?;
    pod.stateful_set().ends_with("-shards").then_some(pod)
}

/// The shard pod that mounts the claim, if that pod belongs to the `StatefulSet` `set`.
pub fn pod_of_claim(claim: &PersistentVolumeClaim, set: &str) -> Option<PodName> {
    shard_pod_of(claim).filter(|pod| pod.stateful_set() == set)
}

/// Whether the claim may lead to logs. The volume of a restored snapshot may be created only for its first pod.
pub fn has_volume(claim: &PersistentVolumeClaim) -> bool {
    let volume = claim
        .spec
        .as_ref()
        .and_then(|spec| spec.volume_name.as_ref());
    (volume.is_some_and(|name| !name.is_empty()) || is_copy(claim))
        && claim.metadata.deletion_timestamp.is_none()
}

/// Whether the volume is filled from a snapshot, from another volume or from a backup.
fn is_copy(claim: &PersistentVolumeClaim) -> bool {
    let has_source = claim.spec.as_ref().is_some_and(|spec| {
        spec.data_source.is_some() || spec.data_source_ref.is_some() || spec.selector.is_some()
    });
    has_source || (listed_streams(claim).is_some() && !is_read(claim))
}

/// Whether the list of streams is from this claim, and not from one in a backup.
fn is_read(claim: &PersistentVolumeClaim) -> bool {
    let read_from = claim.annotations().get(labels::STREAMS_READ_FROM);
    read_from.is_some() && read_from == claim.metadata.uid.as_ref()
}

/// Whether the claim brings a volume from elsewhere that no pod has reported yet.
pub fn is_unread_restore(claim: &PersistentVolumeClaim) -> bool {
    let is_provisioned = claim.annotations().contains_key(BOUND_BY_CONTROLLER) && !is_copy(claim);
    has_volume(claim) && !is_read(claim) && !is_provisioned
}

/// Whether the claim leads to no log. A volume that no pod has reported is blank if it was provisioned for `pool`.
pub(super) fn is_blank(claim: &PersistentVolumeClaim, pool: &ShardPool) -> bool {
    let phase = claim.status.as_ref().and_then(|it| it.phase.as_deref());
    if !has_volume(claim) && !matches!(phase, Some("Bound" | "Lost")) {
        return true;
    }
    let pool_created = &pool.metadata.creation_timestamp;
    let is_of_pool = pool_created.is_some() && claim.metadata.creation_timestamp >= *pool_created;
    !is_unread_restore(claim) && listed_streams(claim).map_or(is_of_pool, str::is_empty)
}

/// Whether the claim is from a `StatefulSet`, and waits for a new, empty volume. Velero fills a restored one afterwards.
pub(super) fn is_unprovisioned(claim: &PersistentVolumeClaim) -> bool {
    !has_volume(claim)
        && claim.metadata.deletion_timestamp.is_none()
        && claim.labels().contains_key(labels::POOL)
        && !claim.labels().contains_key("velero.io/restore-name")
}

/// The zone in which the pod of the claim has last run. A restored volume can be in another one.
pub(super) fn last_zone(claim: &PersistentVolumeClaim) -> Option<&String> {
    claim
        .annotations()
        .get(labels::ZONE)
        .filter(|_| is_read(claim))
}

/// The names of the streams on the volume, separated by commas. `None` if no pod has reported the volume.
pub fn listed_streams(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.annotations().get(labels::STREAMS).map(String::as_str)
}

/// Whether the volume had logs of `stream` when its pod last answered, or may have got some since.
pub fn lists_stream(claim: &PersistentVolumeClaim, stream: &str) -> bool {
    listed_streams(claim)
        .is_some_and(|all| all == ANY_STREAM || all.split(',').any(|listed| listed == stream))
}

/// Whether the list is that of the claim from which this one was restored. The volume can be newer.
pub fn has_list_from_backup(claim: &PersistentVolumeClaim) -> bool {
    claim.annotations().contains_key(labels::STREAMS_READ_FROM) && !is_read(claim)
}

/// The merge patch that makes the claim list the streams that were `found` on its volume, and those that are `assigned`
/// to its pod. Returns `None` if the claim lists them already. `found` is `None` if the pod has not answered, and the
/// list then only grows.
pub(super) fn streams_patch(
    claim: &PersistentVolumeClaim,
    found: Option<&BTreeSet<String>>,
    assigned: &BTreeSet<&str>,
) -> Option<Value> {
    let mut names = assigned.clone();
    match found {
        Some(found) => names.extend(found.iter().map(String::as_str)),
        None => names.extend(listed_streams(claim)?.split_terminator(',')),
    }

    let mut text = names.iter().copied().collect::<Vec<_>>().join(",");
    if text.len() > STREAMS_BYTES_MAX || names.contains(ANY_STREAM) {
        ANY_STREAM.clone_into(&mut text);
    }

    let uid = &claim.metadata.uid;
    let is_first_read = found.is_some() && !is_read(claim);
    let has_changed = listed_streams(claim) != Some(&text);
    (is_first_read || has_changed).then(|| {
        let mut annotations = json!({ labels::STREAMS: text });
        if found.is_some() {
            annotations[labels::STREAMS_READ_FROM] = json!(uid);
        }
        json!({ "metadata": { "uid": uid, "annotations": annotations } })
    })
}

#[cfg(test)]
pub(crate) mod fixture {
    use super::*;

    /// A bound claim of the class `slow`, as a `StatefulSet` has created it.
    pub(crate) fn provisioned(pod: &str) -> PersistentVolumeClaim {
        let annotations = json!({ BOUND_BY_CONTROLLER: "yes" });
        serde_json::from_value(json!({
            "metadata": { "name": format!("data-{pod}"), "uid": pod, "annotations": annotations },
            "spec": { "volumeName": pod, "storageClassName": "slow", "resources": { "requests": { "storage": "2Gi" } } },
        }))
        .expect("a claim")
    }

    pub(crate) fn made_by_hand(pod: &str) -> PersistentVolumeClaim {
        let mut claim = provisioned(pod);
        claim.annotations_mut().clear();
        claim
    }

    /// After its pod has reported `streams`.
    pub(crate) fn with_streams(pod: &str, streams: &[impl ToString]) -> PersistentVolumeClaim {
        let mut claim = provisioned(pod);
        let streams = streams.iter().map(ToString::to_string).collect();
        let patch = streams_patch(&claim, Some(&streams), &BTreeSet::new()).expect("a change");
        let added = serde_json::from_value(patch["metadata"]["annotations"].clone());
        claim
            .annotations_mut()
            .append(&mut added.expect("annotations"));
        assert_eq!(
            streams_patch(&claim, Some(&streams), &BTreeSet::new()),
            None
        );
        claim
    }
}

#[cfg(test)]
mod tests {
    use super::fixture::{provisioned, with_streams};
    use super::*;

    #[test]
    fn a_claim_lists_a_stream_before_its_pod_has_a_log_of_it() {
        let listed = |claim, found: Option<&[&str]>| {
            let found = found.map(|it| it.iter().map(ToString::to_string).collect());
            let patch = streams_patch(&claim, found.as_ref(), &["new"].into())?;
            let annotations = &patch["metadata"]["annotations"];
            assert_eq!(
                annotations[labels::STREAMS_READ_FROM].is_null(),
                found.is_none()
            );
            annotations[labels::STREAMS].as_str().map(str::to_owned)
        };
        let claim = |streams: &[&str]| with_streams("p-shards-0", streams);
        assert_eq!(
            listed(claim(&["a", "b"]), Some(&["a"])).as_deref(),
            Some("a,new")
        );
        assert_eq!(listed(claim(&["a", "b"]), None).as_deref(), Some("a,b,new"));
        assert_eq!(listed(claim(&[]), None).as_deref(), Some("new"));
        assert_eq!(listed(claim(&["new"]), Some(&[])), None);
        assert_eq!(listed(claim(&[ANY_STREAM]), None), None);
        assert_eq!(
            listed(provisioned("p-shards-0"), None),
            None,
            "nothing is known of its volume"
        );
    }

    #[test]
    fn a_claim_that_may_lead_to_records_is_not_unprovisioned() {
        let own = json!({ "labels": { labels::POOL: "p" } });
        let restored = json!({ "labels": { labels::POOL: "p", "velero.io/restore-name": "r" } });
        let snapshot = json!({ "dataSource": { "kind": "VolumeSnapshot", "name": "s" } });
        for (metadata, spec, expected) in [
            (&own, json!({}), true),
            (&own, json!({ "volumeName": "v" }), false),
            (&own, snapshot, false),
            (&restored, json!({}), false),
            (&json!({}), json!({}), false),
        ] {
            let object = json!({ "metadata": metadata, "spec": spec });
            let claim = serde_json::from_value(object).expect("a claim");
            assert_eq!(is_unprovisioned(&claim), expected, "{metadata} {spec}");
        }
    }
}
