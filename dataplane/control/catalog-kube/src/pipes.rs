//! The pipes of a namespace as a [`PipeCatalog`], with the Secrets that they use and their status.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_catalog::pipes::{PipeCatalog, PipeCatalogError, PipeObject, PipeObserver};
use anabranch_crds::condition::{ConditionUpdate, kstatus, record};
use anabranch_crds::desired_pipe::MANAGED_MARK;
use anabranch_crds::{DesiredPipe, Pipe, PipeStatus, Secrets, Time};
use futures_util::future::BoxFuture;
use k8s_openapi::api::authentication::v1::SelfSubjectReview;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::core::DeserializeGuard;
use kube::runtime::watcher::Config;
use kube::{Resource as _, ResourceExt as _};
use serde_json::json;
use tokio::join;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::{follow_all, with_causes};
use crate::denial::denial;
use crate::owner::owner_of;

/// How long a changed Secret may go unnoticed. Only Secrets that a pipe names are read, so a watch of all is not possible.
const SECRET_INTERVAL: Duration = Duration::from_secs(10);
const BACKOFF: Duration = Duration::from_secs(1);

/// Access to the pipes of one namespace.
#[derive(Clone)]
pub struct Pipes {
    objects: kube::Api<Pipe>,
    guarded: kube::Api<DeserializeGuard<Pipe>>,
    secrets: kube::Api<Secret>,
    reviews: kube::Api<SelfSubjectReview>,
}

impl Pipes {
    pub fn new(client: &kube::Client, namespace: &str) -> Self {
        Self {
            objects: kube::Api::namespaced(client.clone(), namespace),
            guarded: kube::Api::namespaced(client.clone(), namespace),
            secrets: kube::Api::namespaced(client.clone(), namespace),
            reviews: kube::Api::all(client.clone()),
        }
    }

    /// The UID of the client's `ServiceAccount`. A restore of the namespace changes it together with the UIDs of all pipes, so
    /// that no pipe counts as created again.
    async fn scope(&self) -> Result<Option<String>, kube::Error> {
        let params = PostParams::default();
        let review = SelfSubjectReview::default();
        match self.reviews.create(&params, &review).await {
            Ok(review) => Ok(review.status.and_then(|it| it.user_info?.uid)),
            Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn watch(&self, emit: PipeObserver<'_>) {
        let scope = loop {
            match self.scope().await {
                Ok(scope) => break scope,
                Err(error) => warn!(%error, "cannot read the identity of the worker, retrying"),
            }
            sleep(BACKOFF).await;
        };
        if scope.is_none() {
            warn!("the worker has no UID: a pipe that is created again keeps its position");
        }
        let (sender, receiver) = watch::channel(None);
        let watching = follow_all(
            self.guarded.clone(),
            Config::default(),
            "pipes",
            kube::ResourceExt::name_any,
            |pipe| read(pipe, scope.as_deref()),
            |all| {
                sender.send_replace(Some(all.values().cloned().collect::<Vec<_>>()));
            },
        );
        join!(watching, self.add_secrets(receiver, emit));
    }

    async fn add_secrets(
        &self,
        mut pipes: watch::Receiver<Option<Vec<PipeObject>>>,
        emit: PipeObserver<'_>,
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
        // While the function gets new pods, the status describes the old ones.
        let observed_generation = if pipe.manifest.as_deref().is_some_and(Pipe::awaits_function) {
            pipe.status.observed_generation
        } else {
            pipe.generation
        };
        let mut status = PipeStatus {
            observed_generation,
            lag: pipe.status.lag.clone(),
            conditions: pipe.status.conditions.clone(),
            ..status
        };
        for condition in conditions {
            let conditions = &mut status.conditions;
            record(conditions, condition, observed_generation, now);
        }
        kstatus::summarize(&mut status.conditions, None, pipe.generation, now);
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
            "targetDifferences": (!status.target_differences.is_empty()).then_some(&status.target_differences),
            "conditions": status.conditions,
        } });
        let params = PatchParams::default();
        let patch = Patch::Merge(&body);
        let written = self.objects.patch_status(&pipe.name, &params, &patch);
        written.await.map_err(|error| error.to_string())?;
        Ok(status)
    }
}

impl PipeCatalog for Pipes {
    fn list(&self) -> BoxFuture<'_, Result<Vec<PipeObject>, PipeCatalogError>> {
        Box::pin(async {
            let scope = self.uid_scope().await?;
            let listed = self.guarded.list(&ListParams::default()).await;
            let pipes = listed.map_err(catalog_error)?.items;
            Ok(pipes
                .iter()
                .map(|pipe| read(pipe, scope.as_deref()))
                .collect())
        })
    }

    fn follow<'a>(&'a self, observer: PipeObserver<'a>) -> BoxFuture<'a, ()> {
        Box::pin(self.watch(observer))
    }

    fn uid_scope(&self) -> BoxFuture<'_, Result<Option<String>, PipeCatalogError>> {
        Box::pin(async { self.scope().await.map_err(catalog_error) })
    }
}

#[allow(clippy::needless_pass_by_value, reason = "for `map_err`")]
pub(crate) fn catalog_error(error: kube::Error) -> PipeCatalogError {
    if let Some(message) = denial(&error) {
        return PipeCatalogError::Denied(message);
    }
    let text = with_causes(&error);
    match error {
        // Not 401: an expired token of this process says nothing about the request.
        kube::Error::Api(status) if matches!(status.code, 400 | 403 | 404 | 422) => {
            PipeCatalogError::Rejected(text)
        }
        _ => PipeCatalogError::Unavailable(text),
    }
}

fn read(guarded: &DeserializeGuard<Pipe>, scope: Option<&str>) -> PipeObject {
    match &guarded.0 {
        Ok(pipe) => {
            let uid = pipe.uid().map(|id| match scope {
                Some(scope) if owner_of(pipe).is_some() => format!("{MANAGED_MARK}{scope}/{id}"),
                Some(scope) => format!("{scope}/{id}"),
                None => id,
            });
            let mut object = PipeObject::new(pipe.clone(), uid);
            if let Ok(desired) = &mut object.desired {
                desired.created_at = pipe
                    .creation_timestamp()
                    .map(|time| time.0.as_millisecond());
                desired.applied_at = latest_applied_at(pipe);
            }
            object
        }
        Err(error) => PipeObject {
            generation: guarded.meta().generation,
            ..PipeObject::unreadable(guarded.name_any(), error)
        },
    }
}

/// When `from` became `Latest`, in milliseconds since 1970. Kubernetes notes who owns each field, and the second of that owner's last change.
fn latest_applied_at(pipe: &Pipe) -> Option<i64> {
    let times = pipe.managed_fields().iter().filter_map(|owner| {
        owner.fields_v1.as_ref()?.0.pointer("/f:spec/f:from")?;
        Some(owner.time.as_ref()?.0.as_millisecond())
    });
    times
        .min()
        .filter(|_| pipe.spec.from.as_deref() == Some("Latest"))
}

/// Binary entries are left out.
pub(crate) fn text_entries(secret: Secret) -> BTreeMap<String, String> {
    let data = secret.data.into_iter().flatten();
    let text = data.filter_map(|(key, bytes)| Some((key, String::from_utf8(bytes.0).ok()?)));
    text.collect()
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    #[test]
    fn an_expired_token_is_no_rejection() {
        let is_rejected = |code| {
            let error = kube::Error::Api(Status::failure("", "").with_code(code).boxed());
            matches!(catalog_error(error), PipeCatalogError::Rejected(_))
        };
        assert_eq!(
            [401, 403, 404, 500].map(is_rejected),
            [false, true, true, false]
        );
    }
}
