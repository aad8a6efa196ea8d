//! Stores what an installation knows about its bucket in a `ConfigMap`. The operator writes it, and pods and gateways watch it.
//!
//! **Invariant:** the ownership of the bucket's prefix is valid only in the object that it was written to. A copy of the
//! namespace has other UIDs, so it does not write to the bucket of the original.

use anabranch_catalog::BackupReport;
use anabranch_domain::Timestamp;
use anabranch_domain::backup::{Claim, PointName};
use futures_util::future::BoxFuture;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use kube::runtime::watcher::Config;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{follow_all, with_causes};

const BUCKET_STATE: &str = "anabranch-backup";
/// Annotation of that `ConfigMap`: the claim whose successor the installation is to become.
const TAKE_OVER: &str = "anabranch.dev/take-over";
/// Annotation of that `ConfigMap`: `true` discards the records that the backup has and the volumes have lost.
const ACCEPT_LOSS: &str = "anabranch.dev/accept-loss";
const FIELD: &str = "state";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BucketState {
    /// The URL of the bucket. The chart reads it.
    pub url: String,
    pub claim: Option<Claim>,
    /// Whether all shard pods have the bucket. Until then, none may upload or trim: the others could not read its records.
    pub is_on_all_pods: bool,
    /// Whether a pod has reported records that exist only in the bucket. The chart reads it.
    pub has_sole_copies: bool,
    /// Present until all restored streams are active.
    pub restore: Option<RunningRestore>,
    /// The start and the end of the time in which the records of the last restore have not aged.
    pub last_restore_stop: Option<(Timestamp, Timestamp)>,
    /// What the last start was asked to restore. If the request was rejected, `report.refused_restore` says why.
    pub restore_request: Option<RestoreRequest>,
    pub report: BackupReport,
    /// The UID of the `ConfigMap`.
    pub written_to: Option<String>,
}

impl BucketState {
    /// The period in which records do not age, for a process without a history of its clock. While the restore runs, the period
    /// lasts until that process starts, whatever the operator's clock has shown.
    pub fn restore_stop(&self) -> Option<(Timestamp, Timestamp)> {
        let (from, to) = self.last_restore_stop?;
        Some((from, self.restore.map_or(to, |_| Timestamp::MAX)))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRequest {
    /// `None`: the newest point.
    pub to: Option<Timestamp>,
}

/// A restore in progress. It stores all inputs of the restore plan, so that the next operator process computes the same plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunningRestore {
    pub point: PointName,
    pub started_at: Timestamp,
    pub seed: u64,
    /// Whether all objects are written, so that only logs are missing.
    pub has_objects: bool,
}

/// Reads and writes the state of one namespace.
#[derive(Clone)]
pub struct BucketStates(kube::Api<ConfigMap>);

/// The state with the annotations and the version of its `ConfigMap`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredBucketState {
    pub state: BucketState,
    /// The value of the annotation `anabranch.dev/take-over`.
    pub take_over: Option<Claim>,
    pub is_loss_accepted: bool,
    version: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum BucketStateError {
    #[error("no permission to use the ConfigMap {BUCKET_STATE}")]
    Forbidden,
    #[error("ConfigMap {BUCKET_STATE}: {0}")]
    Failed(String),
}

impl From<kube::Error> for BucketStateError {
    fn from(error: kube::Error) -> Self {
        match error {
            kube::Error::Api(status) if status.code == 403 => Self::Forbidden,
            error => Self::Failed(with_causes(&error)),
        }
    }
}

impl BucketStates {
    pub fn new(client: kube::Client, namespace: &str) -> Self {
        Self(kube::Api::namespaced(client, namespace))
    }

    /// Returns the default if the object does not exist.
    pub async fn read(&self) -> Result<StoredBucketState, BucketStateError> {
        let object = self.0.get_opt(BUCKET_STATE).await?;
        object
            .as_ref()
            .map(parse)
            .transpose()
            .map(Option::unwrap_or_default)
    }

    /// Fails if the object has changed since `before`.
    pub async fn write(
        &self,
        before: &StoredBucketState,
        state: &BucketState,
    ) -> Result<StoredBucketState, BucketStateError> {
        let mut before = before.clone();
        if before.version.is_none() {
            // Only an object that exists has a UID.
            before = self.apply(None, &BucketState::default()).await?;
        }
        let state = BucketState {
            written_to: before.state.written_to,
            ..state.clone()
        };
        self.apply(before.version, &state).await
    }

    /// Removes the annotation `anabranch.dev/accept-loss`.
    pub async fn end_acceptance(&self) -> Result<(), BucketStateError> {
        let patch = Patch::Merge(json!({ "metadata": { "annotations": { ACCEPT_LOSS: null } } }));
        let params = PatchParams::default();
        self.0.patch(BUCKET_STATE, &params, &patch).await?;
        Ok(())
    }

    async fn apply(
        &self,
        version: Option<String>,
        state: &BucketState,
    ) -> Result<StoredBucketState, BucketStateError> {
        let object = json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {
                "name": BUCKET_STATE,
                "resourceVersion": version,
                "labels": { "app.kubernetes.io/name": "anabranch" },
            },
            "data": { FIELD: json!(state).to_string() },
        });
        let params = PatchParams::apply("anabranch").force();
        let written = self
            .0
            .patch(BUCKET_STATE, &params, &Patch::Apply(object))
            .await?;
        parse(&written)
    }

    /// Calls `emit` after each change, until the future is dropped. A missing or invalid object gives the default.
    pub fn follow<'a>(&'a self, emit: &'a (dyn Fn(BucketState) + Sync)) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let filter = Config::default().fields(&format!("metadata.name={BUCKET_STATE}"));
            let read = |object: &ConfigMap| parse(object).unwrap_or_default().state;
            let what = "the state of the bucket";
            follow_all(
                self.0.clone(),
                filter,
                what,
                ConfigMap::name_any,
                read,
                |all| {
                    emit(all.get(BUCKET_STATE).cloned().unwrap_or_default());
                },
            )
            .await;
        })
    }
}

fn parse(object: &ConfigMap) -> Result<StoredBucketState, BucketStateError> {
    let text = object.data.as_ref().and_then(|data| data.get(FIELD));
    let mut state: BucketState = serde_json::from_str(text.map_or("{}", String::as_str))
        .map_err(|invalid| BucketStateError::Failed(invalid.to_string()))?;
    // A copy of the object keeps the facts about the bucket, but not the claim.
    if state.written_to != object.uid() {
        state = BucketState {
            url: state.url,
            has_sole_copies: state.has_sole_copies,
            last_restore_stop: state.last_restore_stop,
            written_to: object.uid(),
            ..BucketState::default()
        };
    }
    Ok(StoredBucketState {
        state,
        take_over: object
            .annotations()
            .get(TAKE_OVER)
            .and_then(|claim| claim.parse().ok()),
        is_loss_accepted: object
            .annotations()
            .get(ACCEPT_LOSS)
            .is_some_and(|it| it == "true"),
        version: object.resource_version(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Never change this text: operators and pods of later releases read it.
    const STORED: &str = r#"{"url":"s3://streams/a","claim":"0000000002-00000000000000ff","isOnAllPods":true,"hasSoleCopies":true,"writtenTo":"one"}"#;

    #[test]
    fn a_copy_of_the_object_has_no_claim() {
        let read = |uid: &str| {
            let object = json!({ "metadata": { "uid": uid }, "data": { FIELD: STORED } });
            let object = serde_json::from_value(object).expect("a ConfigMap");
            parse(&object).expect("a state").state
        };
        let own = read("one");
        let copy = read("other");
        assert_eq!(own.claim.map(|it| (it.generation, it.id)), Some((2, 255)));
        assert!(own.is_on_all_pods);
        assert_eq!((copy.claim, copy.is_on_all_pods), (None, false));
        assert_eq!(
            (copy.url.as_str(), copy.has_sole_copies),
            ("s3://streams/a", true)
        );
    }
}
