//! Observes whether the pods of a function have the spec of their pipe, for the condition `Progressing`.
//!
//! The worker cannot tell, because the old pods keep answering it while the new ones fail to start.

use anabranch_crds::Pipe;
use anabranch_crds::condition::{ConditionType, ConditionUpdate, Reason, holds};
use anabranch_crds::desired_pipe::function_object_name;
use k8s_openapi::api::apps::v1::Deployment;
use kube::ResourceExt as _;

const KIND: ConditionType = ConditionType::Progressing;

/// The caller has applied the Deployment. `None` leaves the condition as it is.
pub(super) async fn observe_rollout(
    deployments: &kube::Api<Deployment>,
    pipe: &Pipe,
) -> kube::Result<Option<ConditionUpdate>> {
    let complete =
        ConditionUpdate::does_not_hold(KIND, Reason::NotDetected, "no change is in progress");
    if !pipe.awaits_function() {
        let was_running = pipe.status.iter().any(|it| holds(&it.conditions, KIND));
        return Ok(was_running.then_some(complete));
    }
    let name = function_object_name(&pipe.name_any());
    if is_rolled_out(&deployments.get(&name).await?) {
        return Ok(Some(complete));
    }
    let text =
        format!("waiting for the new pods of the function: kubectl describe deployment {name}");
    Ok(Some(ConditionUpdate::holds(KIND, Reason::RollingOut, text)))
}

/// One available pod proves the template. The load decides on the others.
fn is_rolled_out(function: &Deployment) -> bool {
    function.status.as_ref().is_some_and(|status| {
        status.observed_generation == function.metadata.generation
            && status.replicas == status.updated_replicas
            && (status.available_replicas > Some(0) || function.spec.replicas == Some(0))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn old_pods_do_not_complete_a_rollout() {
        for (observed, desired, [all, updated, available], expected) in [
            (1, 1, [1, 1, 1], false),
            (2, 1, [2, 1, 1], false),
            (2, 1, [1, 1, 0], false),
            (2, 3, [3, 3, 1], true),
            (2, 0, [0, 0, 0], true),
        ] {
            let object = json!({
                "metadata": { "generation": 2 },
                "spec": { "replicas": desired, "selector": {}, "template": {} },
                "status": { "observedGeneration": observed, "replicas": all, "updatedReplicas": updated, "availableReplicas": available },
            });
            let function = serde_json::from_value(object.clone()).expect("a Deployment");
            assert_eq!(is_rolled_out(&function), expected, "{object}");
        }
    }
}
