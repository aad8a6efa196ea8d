//! Watches the pipes of a namespace and reads the Secrets that they use, and writes their status.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_crds::condition::{ConditionUpdate, record};
use anabranch_crds::{DesiredPipe, Pipe, PipeStatus, Secrets, Time};
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Patch, PatchParams};
use kube::core::DeserializeGuard;
use kube::runtime::watcher::Config;
use kube::{Resource as _, ResourceExt as _};
use serde_json::json;
use tokio::join;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::warn;

use super::follow_all;

/// How long a changed Secret may go unnoticed. Only Secrets that a pipe names are read, so a watch of all is not possible.
const SECRET_INTERVAL: Duration = Duration::from_secs(10);

/// A `Pipe` object and its validated spec.
#[derive(Clone, Debug, PartialEq)]
pub struct PipeObject {
    pub name: String,
    /// `metadata.generation`.
    pub generation: Option<i64>,
    /// The error says what to write instead.
    pub desired: Result<DesiredPipe, String>,
    pub status: PipeStatus,
}

/// Access to the pipes of one namespace.
#[derive(Clone)]
pub struct Pipes {
    objects: kube::Api<Pipe>,
    guarded: kube::Api<DeserializeGuard<Pipe>>,
    secrets: kube::Api<Secret>,
}

impl Pipes {
    pub fn new(client: &kube::Client, namespace: &str) -> Self {
        Self {
            objects: kube::Api::namespaced(client.clone(), namespace),
            guarded: kube::Api::namespaced(client.clone(), namespace),
            secrets: kube::Api::namespaced(client.clone(), namespace),
        }
    }

    /// Calls `emit` with all pipes and their Secrets when one of them may have changed, until the future is dropped.
    pub async fn follow(&self, emit: impl Fn(Vec<PipeObject>, Secrets)) {
        let (sender, receiver) = watch::channel(None);
        let watching = follow_all(
            self.guarded.clone(),
            Config::default(),
            "pipes",
            kube::ResourceExt::name_any,
            read,
            |all| {
                sender.send_replace(Some(all.values().cloned().collect::<Vec<_>>()));
            },
        );
        join!(watching, self.add_secrets(receiver, emit));
    }

    async fn add_secrets(
        &self,
        mut pipes: watch::Receiver<Option<Vec<PipeObject>>>,
        emit: impl Fn(Vec<PipeObject>, Secrets),
    ) {
        loop {
            let current = pipes.borrow_and_update().clone();
            if let Some(current) = current {
                match self.read_secrets(&current).await {
                    Ok(secrets) => emit(current, secrets),
                    Err(error) => warn!(%error, "cannot read the Secrets of the pipes, retrying"),
                }
            }
            let _ = timeout(SECRET_INTERVAL, pipes.changed()).await;
        }
    }

    async fn read_secrets(&self, pipes: &[PipeObject]) -> Result<Secrets, kube::Error> {
        let desired = pipes.iter().filter_map(|pipe| pipe.desired.as_ref().ok());
        let names: BTreeSet<&str> = desired.flat_map(DesiredPipe::secret_names).collect();
        let mut secrets = Secrets::new();
        for name in names {
            if let Some(secret) = self.secrets.get_opt(name).await? {
                secrets.insert(name.to_owned(), text_entries(secret));
            }
        }
        Ok(secrets)
    }

    /// Writes what has changed in the status of a pipe. Returns the new status. `status` has its fields without the conditions
    /// and the lag.
    pub async fn write_status(
        &self,
        pipe: &PipeObject,
        status: PipeStatus,
        conditions: [ConditionUpdate; 2],
        now: Time,
    ) -> Result<PipeStatus, String> {
        let mut status = PipeStatus {
            observed_generation: pipe.generation,
            lag: pipe.status.lag.clone(),
            conditions: pipe.status.conditions.clone(),
            ..status
        };
        for condition in conditions {
            let conditions = &mut status.conditions;
            record(conditions, condition, pipe.generation, now);
        }
        if status == pipe.status {
            return Ok(status);
        }
        // Without `lag`, which the operator writes.
        let body = json!({ "status": {
            "observedGeneration": status.observed_generation,
            "state": status.state,
            "rate": status.rate,
            "lastError": status.last_error,
            "functionReplicas": status.function_replicas,
            "conditions": status.conditions,
        } });
        let params = PatchParams::default();
        let body = Patch::Merge(&body);
        let written = self.objects.patch_status(&pipe.name, &params, &body);
        written.await.map_err(|error| error.to_string())?;
        Ok(status)
    }
}

fn read(guarded: &DeserializeGuard<Pipe>) -> PipeObject {
    let (desired, status) = match &guarded.0 {
        Ok(pipe) => {
            let desired = DesiredPipe::of(pipe).map_err(|error| error.to_string());
            (desired, pipe.status.clone().unwrap_or_default())
        }
        Err(error) => {
            let problem = format!(
                "this release cannot read the pipe, which may be that of a later one: {error}"
            );
            (Err(problem), PipeStatus::default())
        }
    };
    PipeObject {
        name: guarded.name_any(),
        generation: guarded.meta().generation,
        desired,
        status,
    }
}

/// Binary entries are left out.
fn text_entries(secret: Secret) -> BTreeMap<String, String> {
    let data = secret.data.into_iter().flatten();
    let text = data.filter_map(|(key, bytes)| Some((key, String::from_utf8(bytes.0).ok()?)));
    text.collect()
}
