//! Combines what Kubernetes and the shard pods say about each pod of a `StatefulSet`. It does no I/O.

use std::collections::HashMap;

use anabranch_crds::labels::TEMPLATE_CHECKSUM;
use anabranch_domain::PodName;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, PodSpec, PodStatus};
use kube::ResourceExt as _;

use super::plan::{PodState, RolloutPod};
use crate::health::HealthReport;

/// Label with the revision of the template from which a pod was created.
const REVISION: &str = "controller-revision-hash";

/// Whether the status of the set describes its current template.
pub(crate) fn is_observed(set: &StatefulSet) -> bool {
    let observed = set
        .status
        .as_ref()
        .and_then(|status| status.observed_generation);
    observed >= set.metadata.generation
}

/// The pods that `set` should have.
pub(crate) fn rollout_pods(
    set: &StatefulSet,
    pods: &[Pod],
    health: &HealthReport,
    is_lost: impl Fn(&PodName) -> bool,
) -> Vec<RolloutPod> {
    let current = set
        .status
        .as_ref()
        .and_then(|status| status.update_revision.as_ref());
    let ordinals = 0..set.spec.replicas.unwrap_or(0);
    let names = ordinals.map_while(|ordinal| format!("{}-{ordinal}", set.name_any()).parse().ok());
    let by_name: HashMap<_, _> = pods.iter().map(|pod| (pod.name_any(), pod)).collect();
    let faulty = health.faulty_pods();
    let observe = |name: PodName| {
        let pod = by_name.get(name.as_str()).copied();
        let is_outdated = |pod: &Pod| {
            current.is_some()
                && pod.labels().get(REVISION) != current
                && !differs_only_in_zone_limit(pod, set)
        };
        RolloutPod {
            state: match pod.map_or(PodState::Missing, state) {
                // The pod has restarted earlier, and is catching up now.
                PodState::Stuck(_)
                    if health.is_reachable(&name) && pod.is_some_and(has_started) =>
                {
                    PodState::NotReady
                }
                state => state,
            },
            is_outdated: pod.is_some_and(is_outdated),
            is_reachable: health.is_reachable(&name),
            fault: faulty.get(&name).copied(),
            is_incompatible: is_incompatible(
                pod.and_then(|pod| pod.spec.as_ref()),
                set.spec.template.spec.as_ref(),
            ),
            is_unsupported: health.unsupported.contains(&name),
            is_lost: is_lost(&name),
            is_spare: false,
            is_endangered: false,
            has_node: pod.is_some_and(|pod| {
                pod.spec
                    .as_ref()
                    .is_some_and(|spec| spec.node_name.is_some())
            }),
            blockers: health.blockers(&name),
            name,
        }
    };
    names.map(observe).collect()
}

/// The limit of a zone changes with the size of the pool, and matters only until a pod has a node. The other annotations count
/// too, because `kubectl rollout restart` adds one.
fn differs_only_in_zone_limit(pod: &Pod, set: &StatefulSet) -> bool {
    let metadata = set.spec.template.metadata.as_ref();
    let Some(wanted) = metadata.and_then(|it| it.annotations.as_ref()) else {
        return false;
    };
    let has_node = pod.spec.as_ref().is_some_and(|it| it.node_name.is_some());
    has_node
        && wanted.contains_key(TEMPLATE_CHECKSUM)
        && (wanted.iter()).all(|(name, value)| pod.annotations().get(name) == Some(value))
}

/// Whether one side requires TLS between pods, and the other has none. A pod with `auto` may require it.
fn is_incompatible(pod: Option<&PodSpec>, template: Option<&PodSpec>) -> bool {
    fn mode(spec: &PodSpec) -> Option<&str> {
        spec.containers
            .iter()
            .flat_map(|container| &container.args)
            .flatten()
            .find_map(|arg| arg.strip_prefix("--internal-tls-mode="))
    }
    let modes = pod.map(mode).zip(template.map(mode));
    matches!(
        modes,
        Some((None, Some("strict")) | (Some("strict" | "auto"), None))
    )
}

pub(crate) fn is_ready(pod: &Pod) -> bool {
    state(pod) == PodState::Ready
}

/// Why the pod cannot start, in the words of the scheduler or the kubelet.
pub(crate) fn start_failure(pod: &Pod) -> Option<String> {
    match state(pod) {
        PodState::Stuck(reason) => Some(reason),
        _ => None,
    }
}

pub(super) fn state(pod: &Pod) -> PodState {
    if pod.metadata.deletion_timestamp.is_some() {
        return PodState::Terminating;
    }
    let Some(status) = &pod.status else {
        return PodState::NotReady;
    };
    let mut conditions = status.conditions.iter().flatten();
    if conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True") {
        return PodState::Ready;
    }
    failure(status).map_or(PodState::NotReady, PodState::Stuck)
}

/// Whether all containers run and have passed their startup probes.
fn has_started(pod: &Pod) -> bool {
    let containers = pod
        .status
        .as_ref()
        .and_then(|status| status.container_statuses.as_ref());
    containers.is_some_and(|all| all.iter().all(|container| container.started == Some(true)))
}

/// Why a pod that is not ready cannot start.
fn failure(status: &PodStatus) -> Option<String> {
    let describe = |reason: &String, message: Option<&String>| {
        message.map_or_else(|| reason.clone(), |message| format!("{reason}: {message}"))
    };
    let mut conditions = status.conditions.iter().flatten();
    if let Some(unscheduled) = conditions
        .find(|condition| condition.type_ == "PodScheduled" && condition.status == "False")
    {
        return Some(describe(
            unscheduled.reason.as_ref()?,
            unscheduled.message.as_ref(),
        ));
    }

    status
        .init_container_statuses
        .iter()
        .chain(&status.container_statuses)
        .flatten()
        .find_map(|container| {
            // Between two backoffs, the container runs or has just ended.
            if container.restart_count >= 2 && !container.ready {
                return Some(format!("container {} keeps exiting", container.name));
            }
            let waiting = container.state.as_ref()?.waiting.as_ref()?;
            let reason = waiting.reason.as_ref()?;
            let is_starting = ["ContainerCreating", "PodInitializing"].contains(&reason.as_str());
            (!is_starting).then(|| describe(reason, waiting.message.as_ref()))
        })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::health::fixture::{Observer, pod};

    fn state_of(status: &Value) -> PodState {
        state(&serde_json::from_value(json!({ "metadata": {}, "status": status })).expect("a pod"))
    }

    fn container(restarts: u32, state: &Value) -> Value {
        json!({ "containerStatuses": [{
            "name": "shard", "image": "", "imageID": "", "ready": false, "restartCount": restarts, "state": state,
        }] })
    }

    #[test]
    fn only_a_running_pod_with_all_annotations_needs_no_new_zone_limit() {
        let is_excused = |wanted: Value, own: Value, node: Option<&str>| {
            let template = json!({ "metadata": { "annotations": wanted } });
            let set = json!({ "metadata": {}, "spec": { "selector": {}, "template": template } });
            let spec = json!({ "containers": [], "nodeName": node });
            let pod = json!({ "metadata": { "annotations": own }, "spec": spec });
            let pod = serde_json::from_value(pod).expect("a pod");
            differs_only_in_zone_limit(&pod, &serde_json::from_value(set).expect("a set"))
        };
        let checksum = |value: &str| json!({ TEMPLATE_CHECKSUM: value });
        assert!(is_excused(checksum("a"), checksum("a"), Some("node")));
        assert!(!is_excused(checksum("a"), checksum("a"), None));
        assert!(!is_excused(checksum("b"), checksum("a"), Some("node")));
        assert!(!is_excused(json!({}), json!({}), Some("node")));
        let restarted =
            json!({ TEMPLATE_CHECKSUM: "a", "kubectl.kubernetes.io/restartedAt": "now" });
        assert!(!is_excused(restarted, checksum("a"), Some("node")));
    }

    #[test]
    fn a_pod_that_cannot_start_differs_from_one_that_is_starting() {
        let stuck = |text: &str| PodState::Stuck(text.to_owned());
        let waiting = |reason| container(0, &json!({ "waiting": { "reason": reason } }));
        let unschedulable = json!({ "conditions": [
            { "type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "0/3 nodes" },
        ] });
        let running = json!({ "running": {} });
        for (status, state) in [
            (unschedulable, stuck("Unschedulable: 0/3 nodes")),
            (waiting("ErrImagePull"), stuck("ErrImagePull")),
            (
                container(2, &running),
                stuck("container shard keeps exiting"),
            ),
            (container(0, &running), PodState::NotReady),
            (waiting("ContainerCreating"), PodState::NotReady),
        ] {
            assert_eq!(state_of(&status), state);
        }
    }

    #[test]
    fn a_pod_that_answers_after_earlier_restarts_is_only_catching_up() {
        let spec = json!({ "replicas": 1, "selector": {}, "template": {} });
        let set = json!({ "metadata": { "name": "p" }, "spec": spec });
        let set = serde_json::from_value(set).expect("a set");
        let mut status = container(2, &json!({ "running": {} }));
        status["containerStatuses"][0]["started"] = json!(true);
        let running = json!({ "metadata": { "name": "p-0" }, "status": status });
        let pods = [serde_json::from_value(running).expect("a pod")];
        let state = |health| {
            rollout_pods(&set, &pods, &health, |_| false)
                .remove(0)
                .state
        };
        let mut observer = Observer::new();
        assert_eq!(state(observer.rounds(1)), PodState::NotReady);
        observer.pods.remove(&pod(0));
        assert!(matches!(state(observer.rounds(1)), PodState::Stuck(_)));
    }
}
