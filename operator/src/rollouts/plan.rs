//! Decides which pod of a pool to restart next, and whether a pod may be evicted. It does no I/O.

use std::cmp::Reverse;

use anabranch_domain::PodName;
use anabranch_domain::health::VoterState;
use anabranch_shard_api::feature_level::UnsupportedRelease;

/// The state of a pod according to Kubernetes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PodState {
    Missing,
    Terminating,
    /// The pod cannot start, for this reason.
    Stuck(String),
    NotReady,
    Ready,
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(crate) struct RolloutPod {
    pub(crate) name: PodName,
    pub(crate) state: PodState,
    /// The pod has an earlier template than its `StatefulSet`.
    pub(crate) is_outdated: bool,
    /// The pod answers the operator.
    pub(crate) is_reachable: bool,
    /// Why the pod does not work although it answers.
    pub(crate) fault: Option<VoterState>,
    /// The pod requires TLS and the template has none, or the reverse. Gateways cannot reach such a pod either.
    pub(crate) is_incompatible: bool,
    /// The pod is older than the previous release.
    pub(crate) is_unsupported: bool,
    /// Its replicas are replaced on other pods.
    pub(crate) is_lost: bool,
    /// The pod has no data, and has not started in time.
    pub(crate) is_spare: bool,
    /// The pod has logs on the volume of a deleted claim, which a restart would destroy.
    pub(crate) is_endangered: bool,
    pub(crate) has_node: bool,
    /// The shards that have no caught-up majority without the pod.
    pub(crate) blockers: Vec<String>,
}

impl RolloutPod {
    fn is_healthy(&self) -> bool {
        self.state == PodState::Ready && self.is_reachable && self.fault.is_none()
    }

    /// Whether the pod still needs a restart.
    fn is_due(&self) -> bool {
        self.is_outdated && self.state != PodState::Terminating
    }

    /// A ready pod that does not answer is not broken: the operator may be the one that is cut off.
    fn is_broken(&self) -> bool {
        !self.is_reachable && (self.state != PodState::Ready || self.is_incompatible)
    }

    /// The step of a rollout that has to wait for this pod.
    fn wait(&self) -> Step {
        let pod = &self.name;
        let text = match &self.state {
            PodState::Stuck(reason) => {
                return Step::Blocked(format!(
                    "pod {pod} cannot start ({reason}): remove the cause, or revert the change"
                ));
            }
            PodState::Missing => return Step::AwaitCreation(pod.clone()),
            PodState::Terminating => format!("pod {pod} is terminating"),
            PodState::NotReady => format!("pod {pod} is not ready"),
            PodState::Ready => match self.fault {
                Some(fault) => format!("pod {pod} {fault}"),
                None => format!("pod {pod} does not answer the operator"),
            },
        };
        Step::Wait(text)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// All pods have the current template.
    Complete,
    Restart(PodName),
    /// The text says what the rollout waits for.
    Wait(String),
    /// The `StatefulSet` has not created the pod yet.
    AwaitCreation(PodName),
    /// Waiting is unlikely to help, for this reason.
    Blocked(String),
}

/// The next step. `is_in_progress` says that a rollout has begun: it lasts until its last pod is healthy.
/// `is_health_current` says that the pods were asked after the last change of any of them.
pub(crate) fn next_step(
    pods: &[RolloutPod],
    is_in_progress: bool,
    is_health_current: bool,
) -> Step {
    // A restart would put replicas of the two releases into one Raft group.
    if let Some(pod) = pods.iter().find(|pod| pod.is_unsupported) {
        return Step::Blocked(format!("pod {} {UnsupportedRelease}", pod.name));
    }
    if !is_in_progress && !pods.iter().any(|pod| pod.is_outdated) {
        return Step::Complete;
    }

    let is_template_proven = pods.iter().any(|pod| !pod.is_outdated && pod.is_healthy());
    // A template that cannot be scheduled makes its first pod seem lost, so that pod is still awaited.
    let is_skipped = |pod: &RolloutPod| {
        if pod.is_spare {
            // Only a container that fails says something about the template.
            return is_template_proven || !pod.has_node || !matches!(pod.state, PodState::Stuck(_));
        }
        pod.is_lost && (is_template_proven || pod.state == PodState::Terminating)
    };
    let awaited = pods
        .iter()
        .filter(|pod| !pod.is_due() && !pod.is_healthy() && !is_skipped(pod))
        .min_by_key(|pod| !matches!(pod.state, PodState::Stuck(_)));

    let (endangered, mut due): (Vec<_>, Vec<_>) =
        (pods.iter().filter(|pod| pod.is_due())).partition(|pod| pod.is_endangered);
    due.sort_by_key(|pod| (pod.is_healthy(), Reverse(pod.name.ordinal())));
    // A pod that is down for a moment must not get a template that may be bad, because it would not come back. A pod
    // that cannot start does get a template that runs, because a pod with that template may need it to become ready.
    let does_template_run = pods.iter().any(|pod| !pod.is_outdated && pod.is_reachable);
    let may_restart = |pod: &RolloutPod| {
        let is_stuck = matches!(pod.state, PodState::Stuck(_));
        is_template_proven || awaited.is_none() || (is_stuck && does_template_run)
    };

    if let Some(broken) = due.iter().find(|pod| pod.is_broken() && may_restart(pod)) {
        return Step::Restart(broken.name.clone());
    }
    if let Some(awaited) = awaited {
        return awaited.wait();
    }
    let Some(first) = due.first() else {
        return endangered.first().map_or(Step::Complete, |pod| {
            let pod = &pod.name;
            Step::Wait(format!(
                "the claim data-{pod} is being deleted, so pod {pod} restarts when its replicas have moved"
            ))
        });
    };
    if !is_health_current {
        return Step::Wait("the replicas are being checked".to_owned());
    }

    if let Some(pod) = due.iter().find(|pod| pod.blockers.is_empty()) {
        return Step::Restart(pod.name.clone());
    }
    let examples = &first.blockers[..first.blockers.len().min(3)];
    Step::Wait(format!(
        "without pod {}, {} shards have no caught-up majority ({})",
        first.name,
        first.blockers.len(),
        examples.join("; ")
    ))
}

/// Whether any one pod may be evicted. A disruption budget cannot name pods.
pub(crate) fn tolerates_eviction(pods: &[RolloutPod]) -> bool {
    pods.iter().all(|pod| pod.blockers.is_empty())
}

#[cfg(test)]
#[path = "plan_test.rs"]
mod tests;
