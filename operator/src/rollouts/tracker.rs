//! Remembers when the pods of each pool last changed, and how long its rollout has waited. It does no I/O.
//!
//! Kept in memory only: a new leader asks the pods again before it restarts one.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;

use super::observe::state;
use super::plan::{PodState, Step};

/// A rollout that has restarted no pod for this long is reported as blocked.
const WAIT_MAX: Duration = Duration::from_mins(2);
/// Kubernetes creates a pod within moments, unless admission rejects it.
const CREATION_WAIT_MAX: Duration = Duration::from_secs(10);

/// The state of a pool's rollout, with the texts for its conditions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Rollout {
    Complete,
    Running(String),
    Blocked(String),
}

/// The UID, readiness and container restarts of each pod. While they are the same, no process has stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Processes(BTreeMap<Option<String>, Process>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Process {
    is_ready: bool,
    restarts: i32,
}

impl Processes {
    pub(super) fn of(pods: &[Pod]) -> Self {
        let process = |pod: &Pod| {
            let containers = pod
                .status
                .iter()
                .flat_map(|status| &status.container_statuses);
            let restarts = containers
                .flatten()
                .map(|container| container.restart_count)
                .sum();
            (
                pod.uid(),
                Process {
                    is_ready: state(pod) == PodState::Ready,
                    restarts,
                },
            )
        };
        Self(pods.iter().map(process).collect())
    }
}

/// The processes of a pool, and since when they have been the same.
#[derive(Debug)]
struct SeenProcesses {
    processes: Processes,
    since: Instant,
}

/// Tracks the pod changes and the rollout waiting time of each pool. All maps are keyed by pool name.
#[derive(Debug, Default)]
pub(crate) struct RolloutTracker {
    unchanged_since: BTreeMap<String, SeenProcesses>,
    /// The start of each rollout, or its last restart of a pod.
    progressed_at: BTreeMap<String, Instant>,
    /// Since when a rollout has waited for the creation of a pod.
    missing_since: BTreeMap<String, Instant>,
}

impl RolloutTracker {
    /// Since when the pool has had these pods. Earlier answers can come from a process that has stopped since.
    pub(crate) fn unchanged_since(&mut self, pool: &str, pods: &[Pod], now: Instant) -> Instant {
        let processes = Processes::of(pods);
        match self.unchanged_since.get(pool) {
            Some(seen) if seen.processes == processes => seen.since,
            _ => {
                self.unchanged_since.insert(
                    pool.to_owned(),
                    SeenProcesses {
                        processes,
                        since: now,
                    },
                );
                now
            }
        }
    }

    /// Records the step that was taken.
    pub(crate) fn record(&mut self, pool: &str, step: Step, now: Instant) -> Rollout {
        let progressed_at = self.progressed_at.entry(pool.to_owned()).or_insert(now);
        let missing_since = self.missing_since.remove(pool).unwrap_or(now);
        match step {
            Step::AwaitCreation(pod) => {
                self.missing_since.insert(pool.to_owned(), missing_since);
                if now < missing_since + CREATION_WAIT_MAX {
                    return Rollout::Running(format!("pod {pod} is not created yet"));
                }
                Rollout::Blocked(format!(
                    "pod {pod} cannot be created, for example because of a quota, a priority class or Pod Security: \
                     kubectl describe statefulset {} shows the cause",
                    pod.stateful_set()
                ))
            }
            Step::Complete => {
                self.progressed_at.remove(pool);
                Rollout::Complete
            }
            Step::Restart(pod) => {
                *progressed_at = now;
                Rollout::Running(format!("restarting pod {pod}"))
            }
            Step::Wait(text) if now.saturating_duration_since(*progressed_at) < WAIT_MAX => {
                Rollout::Running(text)
            }
            Step::Wait(text) | Step::Blocked(text) => Rollout::Blocked(text),
        }
    }

    /// Whether a rollout has begun or restarted a pod recently.
    pub(crate) fn is_busy(&self, now: Instant) -> bool {
        self.progressed_at
            .values()
            .any(|at| now.saturating_duration_since(*at) < WAIT_MAX)
    }

    pub(crate) fn retain_pools(&mut self, exists: impl Fn(&str) -> bool) {
        self.unchanged_since.retain(|pool, _| exists(pool));
        self.missing_since.retain(|pool, _| exists(pool));
        self.progressed_at.retain(|pool, _| exists(pool));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_long_wait_is_reported_until_the_next_restart() {
        let mut tracker = RolloutTracker::default();
        let start = Instant::now();
        let mut is_blocked = |step, waits| {
            let rollout = tracker.record("p", step, start + WAIT_MAX * waits);
            matches!(rollout, Rollout::Blocked(_))
        };
        let wait = || Step::Wait("not ready".to_owned());
        assert!(!is_blocked(wait(), 0));
        assert!(is_blocked(wait(), 1));
        assert!(!is_blocked(
            Step::Restart("p-0".parse().expect("a name")),
            1
        ));
        assert!(!is_blocked(wait(), 1));
        assert!(!is_blocked(Step::Complete, 2));
        assert!(!is_blocked(wait(), 3), "another rollout");
    }

    #[test]
    fn a_pod_that_is_not_created_soon_blocks_the_rollout() {
        let mut tracker = RolloutTracker::default();
        let start = Instant::now();
        let mut is_blocked = |step, waits| {
            let rollout = tracker.record("p", step, start + CREATION_WAIT_MAX * waits);
            matches!(rollout, Rollout::Blocked(_))
        };
        let missing = || Step::AwaitCreation("p-0".parse().expect("a name"));
        assert!(!is_blocked(missing(), 0));
        assert!(is_blocked(missing(), 1));
        assert!(!is_blocked(Step::Wait("not ready".to_owned()), 2));
        assert!(!is_blocked(missing(), 3), "the next pod");
    }

    #[test]
    fn a_replaced_pod_outdates_earlier_answers() {
        let mut tracker = RolloutTracker::default();
        let start = Instant::now();
        let pods = |uid| -> [Pod; 1] {
            [serde_json::from_value(json!({ "metadata": { "uid": uid } })).expect("a pod")]
        };
        let later = start + Duration::from_secs(5);
        assert_eq!(tracker.unchanged_since("p", &pods("a"), start), start);
        assert_eq!(tracker.unchanged_since("p", &pods("a"), later), start);
        assert_eq!(tracker.unchanged_since("p", &pods("b"), later), later);
    }
}
