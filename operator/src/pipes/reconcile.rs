//! Applies the objects of each function, replaces pods whose function crashes, and writes the lag of pipes. Also
//! reports a pipe without a worker, which cannot say so itself.

use std::collections::HashMap;
use std::time::Duration;

use anabranch_catalog_kube::{follow_all, with_causes};
use anabranch_crds::condition::{
    ConditionStatus, ConditionType, ConditionUpdate, Reason, find, record,
};
use anabranch_crds::desired_pipe::function_object_name;
use anabranch_crds::{Pipe, Time};
use anabranch_process::{Clock as _, SystemClock};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::core::DeserializeGuard;
use kube::runtime::watcher::Config;
use serde_json::json;
use tokio::join;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, instrument, warn};

use super::controller::PipeController;
use super::function::{FUNCTION, SIDECAR, deployment, network_policy, service};
use super::rollout::observe_rollout;

const FIELD_MANAGER: &str = "anabranch-operator-pipes";
/// Interval between reconciles without a change of a pipe. The lag changes without one.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(10);
/// A pipe that has become ready within this time may have a worker that the last measurement of lags lacks.
const READY_MILLIS_MIN: u64 = 45_000;
const NO_WORKER: &str = "no worker runs this pipe, so its records wait";
/// Labels of the pods of all functions.
const FUNCTION_PODS: &str = "app.kubernetes.io/component=function,app.kubernetes.io/name=anabranch";

impl PipeController {
    /// Runs until the future is dropped.
    pub async fn run(self) {
        let (sender, pipes) = watch::channel(Vec::new());
        let following = follow_all(
            self.context.api::<DeserializeGuard<Pipe>>(),
            Config::default(),
            "pipes",
            kube::ResourceExt::name_any,
            |guarded| guarded.0.as_ref().ok().cloned(),
            |all| {
                sender.send_replace(all.values().flatten().cloned().collect());
            },
        );
        let watching_pods = follow_all(
            self.context.api::<Pod>(),
            Config::default().labels(FUNCTION_PODS),
            "pods of functions",
            kube::ResourceExt::name_any,
            is_crashing,
            |all| {
                let crashing = all.iter().filter(|(_, is_crashing)| **is_crashing);
                crashing.for_each(|(pod, _)| self.replace(pod));
            },
        );
        join!(following, watching_pods, self.reconcile(pipes));
    }

    /// Deletes a pod, so that its Deployment starts another one at once.
    fn replace(&self, pod: &str) {
        let pods = self.context.api::<Pod>();
        let pod = pod.to_owned();
        tokio::spawn(async move {
            match pods
                .delete(&pod, &DeleteParams::default().grace_period(2))
                .await
            {
                Ok(_) => info!(pod, "replaced the pod of a function that crashes"),
                Err(error) => warn!(pod, %error, "cannot replace the pod of a function"),
            }
        });
    }

    async fn reconcile(&self, mut pipes: watch::Receiver<Vec<Pipe>>) {
        loop {
            let current = pipes.borrow_and_update().clone();
            self.count
                .set(i64::try_from(current.len()).unwrap_or(i64::MAX));
            let functions = self.list_functions(&current).await;
            for pipe in &current {
                let existing = functions
                    .as_ref()
                    .ok()
                    .and_then(|all| all.get(&function_object_name(&pipe.name_any())));
                let reconciled = self.reconcile_pipe(pipe, existing).await;
                let error = match reconciled.as_ref().and(functions.as_ref()) {
                    Ok(_) => existing.and_then(creation_failure),
                    Err(error) => Some(with_causes(error)),
                };
                let rollout = reconciled.ok().flatten();
                let status_error = self
                    .write_conditions(pipe, error.as_deref(), rollout)
                    .await
                    .err();
                if let Some(error) = error.or_else(|| status_error.map(|it| with_causes(&it))) {
                    warn!(pipe = pipe.name_any(), %error, "reconcile of pipe failed, retrying");
                }
            }
            let _ = timeout(RECONCILE_INTERVAL, pipes.changed()).await;
        }
    }

    /// Applies the objects of the pipe's function, and writes the lag of the pipe. `existing` is the function's Deployment.
    /// Returns the condition `Progressing`.
    #[instrument(skip_all, fields(namespace = self.context.namespace, pipe = pipe.name_any()))]
    async fn reconcile_pipe(
        &self,
        pipe: &Pipe,
        existing: Option<&Deployment>,
    ) -> Result<Option<ConditionUpdate>, kube::Error> {
        let function = pipe.spec.function();
        // Kubernetes deletes a function only with its pipe.
        if let Some(unused) = existing.filter(|_| function.is_none()) {
            let name = unused.name_any();
            info!(name, "deleting the function of a pipe with another target");
            let deployments = self.context.api::<Deployment>();
            deployments
                .delete(&name, &DeleteParams::background())
                .await?;
        }
        if let Some(function) = function.filter(|function| function.image.is_some()) {
            let mut objects = vec![service(pipe), deployment(pipe, function, &self.settings)];
            if self.settings.network_policies {
                objects.push(network_policy(pipe));
            }

            for object in objects {
                self.apply_cache
                    .apply(&self.context, FIELD_MANAGER, &object, None)
                    .await?;
            }
        }

        let source = pipe.spec.source.as_ref();
        let stream = source.map_or(&pipe.spec.stream, |source| &source.arn);
        let lag = self.lags.of_pipe(stream, &pipe.name_any());
        if lag.is_some() && lag != pipe.status.as_ref().and_then(|status| status.lag.clone()) {
            let body = Patch::Merge(json!({ "status": { "lag": lag } }));
            let pipes = self.context.api::<Pipe>();
            let params = PatchParams::default();
            pipes.patch_status(&pipe.name_any(), &params, &body).await?;
        }
        if self.lags.has_lost_workers(stream, &pipe.name_any()) {
            self.write_no_worker(pipe).await?;
        }
        observe_rollout(&self.context.api(), pipe).await
    }

    /// Sets `Ready` to false if it has been true for a while. Any other state stays. The next worker writes its own
    /// state.
    async fn write_no_worker(&self, pipe: &Pipe) -> Result<(), kube::Error> {
        let Some(status) = &pipe.status else {
            return Ok(());
        };
        let Ok(now) = Time::from_millis(SystemClock.now().as_millis()) else {
            return Ok(());
        };

        let is_outdated = find(&status.conditions, ConditionType::Ready).is_some_and(|ready| {
            ready.status == ConditionStatus::True
                && ready.last_transition_time.as_millis() + READY_MILLIS_MIN < now.as_millis()
        });
        if !is_outdated {
            return Ok(());
        }

        let mut conditions = status.conditions.clone();
        let update =
            ConditionUpdate::does_not_hold(ConditionType::Ready, Reason::NotRunning, NO_WORKER);
        record(&mut conditions, update, pipe.metadata.generation, now);
        let body = Patch::Merge(json!({
            "metadata": { "resourceVersion": pipe.resource_version() },
            "status": { "state": NO_WORKER, "rate": null, "conditions": conditions },
        }));
        let pipes = self.context.api::<Pipe>();
        let params = PatchParams::default();
        match pipes.patch_status(&pipe.name_any(), &params, &body).await {
            // The change starts the next reconcile.
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
            patched => patched.map(drop),
        }
    }

    /// Writes `rollout` and the condition `Reconciled`, which a pipe gets with its first error. The worker writes the other
    /// conditions.
    async fn write_conditions(
        &self,
        pipe: &Pipe,
        error: Option<&str>,
        rollout: Option<ConditionUpdate>,
    ) -> Result<(), kube::Error> {
        let kind = ConditionType::Reconciled;
        let previous = pipe
            .status
            .as_ref()
            .map_or(&[][..], |status| &status.conditions);
        let update = match error {
            Some(error) => ConditionUpdate::does_not_hold(kind, Reason::ReconcileFailed, error),
            None => {
                ConditionUpdate::holds(kind, Reason::AsExpected, "no step of the operator fails")
            }
        };
        let Ok(now) = Time::from_millis(SystemClock.now().as_millis()) else {
            return Ok(());
        };

        let mut conditions = previous.to_vec();
        let has_failed = error.is_some() || find(previous, kind).is_some();
        for update in rollout.into_iter().chain(has_failed.then_some(update)) {
            record(&mut conditions, update, pipe.metadata.generation, now);
        }
        if conditions != previous {
            let body = Patch::Merge(json!({
                "metadata": { "resourceVersion": pipe.resource_version() },
                "status": { "conditions": conditions },
            }));
            let pipes = self.context.api::<Pipe>();
            let params = PatchParams::default();
            pipes.patch_status(&pipe.name_any(), &params, &body).await?;
        }
        Ok(())
    }

    /// The Deployments of all functions, by name.
    async fn list_functions(&self, pipes: &[Pipe]) -> kube::Result<HashMap<String, Deployment>> {
        if pipes.is_empty() {
            return Ok(HashMap::new());
        }
        let functions = ListParams::default().labels(FUNCTION_PODS);
        let listed = self.context.api::<Deployment>().list(&functions).await?;
        Ok(listed.into_iter().map(|it| (it.name_any(), it)).collect())
    }
}

/// Why Kubernetes creates no pod for a function, in the words of the quota or the policy.
fn creation_failure(function: &Deployment) -> Option<String> {
    let conditions = function.status.as_ref()?.conditions.as_ref()?;
    let failure = conditions.iter().find(|condition| {
        matches!(
            condition.reason.as_deref(),
            Some("FailedCreate" | "ReplicaSetCreateError")
        )
    })?;
    let reason = failure.message.as_ref()?;
    Some(format!("a pod of the function is not created: {reason}"))
}

/// Whether the kubelet delays the next start of a function that has worked before. A new pod starts without a delay. A function
/// that has never started keeps its pod, because a new one would not help.
fn is_crashing(pod: &Pod) -> bool {
    let Some(status) = &pod.status else {
        return false;
    };
    let find = |all: &Option<Vec<ContainerStatus>>, name: &str| {
        all.iter()
            .flatten()
            .find(|container| container.name == name)
            .cloned()
    };
    let is_backing_off = find(&status.container_statuses, FUNCTION)
        .and_then(|function| function.state?.waiting?.reason)
        .is_some_and(|reason| reason == "CrashLoopBackOff");
    let sidecar = find(&status.init_container_statuses, SIDECAR);
    let has_worked = sidecar.is_some_and(|sidecar| sidecar.ready);
    is_backing_off && has_worked && pod.metadata.deletion_timestamp.is_none()
}
