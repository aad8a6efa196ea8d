//! Takes the next step of a pool's rollout. It also applies the pool's disruption budget, which allows an eviction only
//! if a restart would be safe.

use std::time::{Duration, Instant};

use anabranch_crds::condition::{ConditionType, Reason, find};
use anabranch_domain::PodName;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt as _;
use tokio::time::sleep;

use super::controller::PoolController;
use super::observe::ObservedPool;
use super::plan::Plan;
use crate::resources::{Evictions, pod_disruption_budget};
use crate::rollouts::{
    Rollout, Step, is_observed, next_step, restart, rollout_pods, tolerates_eviction,
};

/// Kubernetes usually computes the revision of a new template within milliseconds.
const OBSERVE_ATTEMPTS: u32 = 10;
const OBSERVE_INTERVAL: Duration = Duration::from_millis(50);

impl PoolController {
    /// Reads the `StatefulSet` `name` after it was applied. It waits briefly until the status describes the new
    /// template.
    pub(super) async fn read_set(&self, name: &str) -> Result<StatefulSet, kube::Error> {
        let sets = self.context.api::<StatefulSet>();
        let mut set = sets.get(name).await?;
        for _ in 0..OBSERVE_ATTEMPTS {
            if is_observed(&set) {
                break;
            }
            sleep(OBSERVE_INTERVAL).await;
            set = sets.get(name).await?;
        }
        Ok(set)
    }

    /// Applies the budget, and restarts a pod if one is due and `may_restart`. Returns `None` if the state of the
    /// rollout is unknown at the moment.
    pub(super) async fn roll_out(
        &self,
        observed: &ObservedPool,
        plan: &Plan,
        set: Option<&StatefulSet>,
        may_restart: bool,
    ) -> Result<Option<Rollout>, kube::Error> {
        let pool = observed.pool.name_any();
        let now = Instant::now();
        let unchanged_since = self
            .rollouts
            .lock()
            .unchanged_since(&pool, &observed.pods, now);
        let is_replicated = observed.shards.iter().any(|shard| shard.factor > 1);
        let (Some(set), Some(health)) = (set, self.context.health.latest()) else {
            self.apply_budget(observed, plan, !is_replicated).await?;
            return Ok(None);
        };

        let is_lost = |pod: &PodName| plan.moves.lost_pods.iter().any(|lost| lost.pod == *pod);
        let mut pods = rollout_pods(set, &observed.pods, &health, is_lost);
        for pod in &mut pods {
            pod.is_spare = plan.stuck_pods.contains(&pod.name);
            pod.is_endangered = plan.replacement.endangered.contains(&pod.name);
        }
        let is_current = health.observed_since > unchanged_since;
        if !is_current {
            self.context.health.request_report();
        }
        let step = (may_restart && is_observed(set))
            .then(|| next_step(&pods, is_in_progress(observed), is_current));

        // The budget closes before a restart, so that a drain cannot take a second pod.
        let is_restarting = matches!(step, Some(Step::Restart(_)));
        let is_settled = !is_replicated || (is_current && !is_restarting);
        self.apply_budget(observed, plan, is_settled && tolerates_eviction(&pods))
            .await?;

        let Some(mut step) = step else {
            return Ok(None);
        };
        if let Step::Restart(pod) = &step {
            let context = &self.context;
            let is_deleted =
                restart(context, &self.replicas, &pool, &observed.pods, pod, &health).await?;
            if !is_deleted {
                step = Step::Wait("the pods are changing".to_owned());
            }
        }
        Ok(Some(self.rollouts.lock().record(&pool, step, now)))
    }

    async fn apply_budget(
        &self,
        observed: &ObservedPool,
        plan: &Plan,
        tolerates_eviction: bool,
    ) -> Result<(), kube::Error> {
        let pods = plan.pool.candidates.iter().take(plan.pods as usize);
        let needed = pods.filter(|candidate| !plan.is_dispensable(candidate));
        let needed: Vec<_> = needed.map(|candidate| candidate.pod.as_str()).collect();
        let only = (1..plan.pods as usize)
            .contains(&needed.len())
            .then_some(needed.as_slice());
        let evictions = if !plan.replacement.endangered.is_empty() {
            Evictions::Forbidden
        } else if tolerates_eviction {
            Evictions::OneAtATime
        } else {
            Evictions::OnlyUnready
        };
        let budget = pod_disruption_budget(&observed.pool, evictions, only);
        self.apply(&budget, None).await?;
        Ok(())
    }
}

/// Whether a rollout has begun. This is read from the status, so that the next leader knows it too.
fn is_in_progress(observed: &ObservedPool) -> bool {
    let status = observed.pool.status.as_ref();
    let progressing =
        status.and_then(|status| find(&status.conditions, ConditionType::Progressing));
    progressing.is_some_and(|condition| condition.reason == Reason::RollingOut)
}
