//! Handles the restore request in `objectStore.restore`: starts the restore, or reports in the status why it is rejected.
//!
//! **Invariant:** while a restore is rejected, no restore point is written or deleted. The controllers still run, because they
//! are needed to delete the streams that block the restore.

use std::collections::BTreeSet;

use anabranch_backup::owners;
use anabranch_catalog_kube::{BucketState, RestoreRequest};
use anabranch_domain::backup::BackupStatus;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use kube::api::ListParams;
use tracing::warn;

use super::controller::BackupController;
use super::options::BackupArgs;

const SHARD_PODS: &str = "app.kubernetes.io/component=shard,app.kubernetes.io/name=anabranch";
const NAMED_MAX: usize = 5;

impl BackupController {
    /// Chooses a restore point if the flags ask for a restore and the namespace is empty. Otherwise it stores why
    /// nothing is restored.
    pub(super) async fn answer_request(&self, args: &BackupArgs) -> anyhow::Result<()> {
        self.drop_stale_claim().await?;
        let state = self.state.get().await;
        if state.restore.is_some() {
            return Ok(());
        }

        let to = args.restore_to;
        let request = args.restore_if_empty.then_some(RestoreRequest { to });
        // The request may stay in the chart's values after its restore is complete.
        let is_new = request != state.restore_request || state.report.refused_restore.is_some();

        let mut running = None;
        let mut refusal = None;
        if request.is_some() && (is_new || state.claim.is_none()) {
            match self.content().await? {
                None => {
                    if state.report.refused_restore.is_some() {
                        // The cause of the refusal is gone, even if no point can be chosen. The request still counts
                        // as new.
                        let reopen = |state: &mut BucketState| {
                            state.restore_request = None;
                            state.report.refused_restore = None;
                        };
                        self.state.update(reopen).await?;
                    }
                    running = self.choose_point(args, is_new).await?;
                }
                Some(content) => refusal = is_new.then(|| refusal_text(&content)),
            }
        }

        if let Some(refusal) = &refusal {
            warn!(refusal, "nothing is restored");
        }

        let answer = |state: &mut BucketState| {
            state.restore_request = request;
            state.report.refused_restore = refusal;
            if running.is_some() {
                state.restore = running;
                state.claim = None;
                state.report.status = BackupStatus::default();
            }
        };
        self.state.update(answer).await?;
        Ok(())
    }

    /// Whether the rounds must wait, because their points would follow those that the user has asked for.
    pub(super) async fn holds_back_points(&self) -> bool {
        let state = self.state.get().await;
        if state.report.refused_restore.is_none() {
            return false;
        }
        match owners::list(&self.bucket).await {
            // There is nothing to restore.
            Ok(all) if all.is_empty() => {
                let ended = self
                    .state
                    .update(|state| state.report.refused_restore = None);
                ended.await.is_err()
            }
            // The rounds of another owner's prefix write nothing, and name that owner.
            Ok(all) => all.last() == state.claim.as_ref(),
            Err(failure) => {
                warn!(%failure, "owners of the prefix not listed, retrying");
                true
            }
        }
    }

    /// Releases the claim of an installation that has lost everything, which must not write the newest points. The
    /// `ConfigMap` with the claim outlives the Helm release.
    async fn drop_stale_claim(&self) -> anyhow::Result<()> {
        let state = self.state.get().await;
        let status = &state.report.status;
        let is_restoring = state.restore.is_some();
        let has_written = status.newest_point.is_some() && !status.is_superseded;
        if has_written && !is_restoring && self.content().await?.is_none() {
            warn!("the namespace has no shards and no volumes, so it no longer owns the prefix");
            let forget = |state: &mut BucketState| {
                state.claim = None;
                state.report.status = BackupStatus::default();
            };
            self.state.update(forget).await?;
        }
        Ok(())
    }

    /// Names the objects that keep the namespace from being empty.
    async fn content(&self) -> Result<Option<String>, kube::Error> {
        let claims =
            kube::Api::<PersistentVolumeClaim>::namespaced(self.client.clone(), &self.namespace);
        let of_shard_pods = ListParams::default().labels(SHARD_PODS);
        let claims = claims.list_metadata(&of_shard_pods).await?;
        let mut streams = self.catalog.data_streams();
        streams.retain(|stream| {
            stream
                .status
                .as_ref()
                .is_some_and(|status| status.stream_uid.is_some())
        });
        let streams: BTreeSet<_> = streams.iter().map(ResourceExt::name_any).collect();
        let shards = self.catalog.recovery().shard_origins().into_keys();
        let mut all: Vec<_> = if streams.is_empty() {
            shards.map(|name| format!("the Shards of {name}")).collect()
        } else {
            streams
                .iter()
                .map(|name| format!("the DataStream {name}"))
                .collect()
        };
        let claims = claims.iter().map(ResourceExt::name_any);
        all.extend(claims.map(|name| format!("the PersistentVolumeClaim {name}")));
        if all.len() > NAMED_MAX {
            let more = all.split_off(NAMED_MAX).len();
            all.push(format!("and {more} more"));
        }
        Ok((!all.is_empty()).then(|| all.join(", ")))
    }
}

fn refusal_text(content: &str) -> String {
    format!(
        "nothing is restored and no restore point is written, because the namespace is not empty: it has {content}. To restore, empty it \
         as docs/operate/recovery.md says, and restart the operator. To keep what it has, remove objectStore.restore"
    )
}

#[cfg(test)]
#[path = "request_test.rs"]
mod tests;
