//! Allows uploads once all shard pods are configured with the bucket, and runs the periodic backup rounds.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_backup::owners;
use anabranch_backup::{Backup, Claim};
use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::BucketState;
use anabranch_domain::PodName;
use anabranch_domain::backup::BackupStatus;
use anabranch_domain::catalog::StreamStatus;
use anabranch_domain::health::pods_with_replicas;
use anabranch_process::{Clock, GuardedClock};
use anabranch_shard_api::{KnownAddresses, PodBucket, RemoteBackup, ShardLogs, ShardPods};
use futures_util::future::join_all;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::controller::BackupController;
use super::installation::ClusterInstallation;
use super::restored_logs::RestoredLogs;
use crate::context::Context;

/// The interval at which the pods are asked, once all of them have the bucket.
const POD_INTERVAL: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What each pod has answered about its bucket.
type Answers = Vec<(PodName, Result<PodBucket, String>)>;

impl BackupController {
    /// The client that creates the logs of both new and restored shards. `None` without a restore.
    pub(crate) fn logs(&self, pods: &Arc<ShardPods>) -> Option<Arc<dyn ShardLogs>> {
        let plan = self.restored.clone()?;
        Some(Arc::new(RestoredLogs::new(pods, plan)))
    }

    /// Tells `clock` about the time between the restored point and the restore. Otherwise the collector would delete
    /// the points from before the restore because of that time.
    pub(crate) async fn note_restore(&self, clock: &GuardedClock) {
        if let Some((stopped_at, restored_at)) = self.state.get().await.restore_stop() {
            clock.note_restore(stopped_at, restored_at);
        }
    }

    /// Runs until dropped. `clock` must be guarded against jumps.
    pub(crate) async fn run(
        self,
        context: Arc<Context>,
        addresses: Arc<KnownAddresses>,
        clock: Arc<dyn Clock>,
    ) {
        self.metrics.show(&self.state.get().await.report.status);
        let installation = Arc::new(ClusterInstallation {
            client: self.client.clone(),
            namespace: self.namespace.clone(),
            catalog: Arc::clone(&self.catalog),
            pods: RemoteBackup::new(Arc::clone(&context.pods)),
            context,
            has_recovery_key: self.options.recovery_key.is_some(),
            keys_secret: self.keys_secret.clone(),
            observed: parking_lot::Mutex::default(),
        });

        let rounds = async {
            loop {
                let claim = self.until_ready().await;
                tokio::select! {
                    () = self.write_points(claim, &installation, &clock) => {}
                    () = self.until_replaced(claim) => {}
                }
            }
        };
        let watching = self.watch_pods(&installation, &addresses);
        tokio::join!(
            Box::pin(rounds),
            Box::pin(watching),
            installation.follow_deletions()
        );
    }

    /// Changes the state of the bucket, and logs a failed write. Returns the claim that a user asks to take over.
    async fn update(&self, change: impl FnOnce(&mut BucketState)) -> Option<Claim> {
        let updated =
            self.state.update(change).await.inspect_err(
                |failure| warn!(%failure, "state of the bucket not written, retrying"),
            );
        updated.ok().flatten()
    }

    pub(super) async fn report_error(&self, error: Option<String>) {
        self.update(|state| state.report.status.last_error = error)
            .await;
    }

    /// Waits until restore points may be written, and returns the claim for them. A point of a stream that is still
    /// being restored would lack its records.
    async fn until_ready(&self) -> Claim {
        while self.holds_back_points().await {
            sleep(POD_INTERVAL).await;
        }
        loop {
            let state = self.state.get().await;
            let catalog = self.catalog.snapshot();
            let mut restored = self
                .restored
                .iter()
                .flat_map(|plan| plan.catalog.streams.values());
            let creating = restored.find(|stream| {
                let now = catalog.streams.get(&stream.name);
                now.is_some_and(|current| {
                    current.uid == stream.uid && current.status == StreamStatus::Creating
                })
            });
            if let Some(stream) = creating {
                let text = format!("the stream {} is being restored", stream.name);
                self.report_error(Some(text)).await;
            } else if state.restore.is_some() {
                info!("restore complete");
                self.update(|state| {
                    state.restore = None;
                    state.report.status.last_error = None;
                })
                .await;
            } else if let Some(claim) = state.claim.filter(|_| state.is_on_all_pods) {
                return claim;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns when the installation has another claim than `claim`.
    async fn until_replaced(&self, claim: Claim) {
        while self.state.get().await.claim == Some(claim) {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs the rounds of the backup, and stores their status. Never returns.
    async fn write_points(
        &self,
        claim: Claim,
        installation: &Arc<ClusterInstallation>,
        clock: &Arc<dyn Clock>,
    ) {
        let bucket = self.bucket.clone();
        let options = self.options.clone();
        let backup = Backup::new(
            bucket,
            claim,
            Arc::clone(installation) as _,
            options,
            Arc::clone(clock),
        )
        .after(&self.state.get().await.report.status);
        let mut statuses = backup.status();
        let reporting = async {
            while statuses.changed().await.is_ok() {
                let status = statuses.borrow_and_update().clone();
                self.update(|state| {
                    state.report.status = after_round(&state.report.status, status);
                    self.metrics.observe(&state.report.status);
                })
                .await;
            }
        };
        // The status has the error too.
        let _ = tokio::join!(backup.run(CancellationToken::new()), reporting);
    }

    /// Keeps asking the pods about their bucket and their keys, and takes the prefix over when a user asks for that.
    async fn watch_pods(&self, installation: &ClusterInstallation, addresses: &KnownAddresses) {
        loop {
            let is_settled = self.state.get().await.is_on_all_pods;
            sleep(if is_settled {
                POD_INTERVAL
            } else {
                POLL_INTERVAL
            })
            .await;

            let catalog = self.catalog.snapshot();
            let pods: BTreeSet<_> = pods_with_replicas(&catalog)
                .cloned()
                .chain(addresses.pods())
                .collect();
            let mut questions = Vec::new();
            for pod in pods {
                questions.push(async move {
                    let answer = installation.pods.bucket_of(&pod).await;
                    (pod, answer.map_err(|error| error.to_string()))
                });
            }

            let answers = join_all(questions).await;

            let buckets = answers
                .iter()
                .filter_map(|(_, answer)| answer.as_ref().ok());
            let fingerprints: BTreeSet<_> = buckets
                .flat_map(|bucket| bucket.key_fingerprints.iter().cloned())
                .collect();
            // During a rollout, a silent pod may be the only one with keys.
            let have_all_answered =
                !answers.is_empty() && answers.iter().all(|(_, answer)| answer.is_ok());
            if !fingerprints.is_empty() || have_all_answered {
                installation.observed.lock().key_fingerprints = Some(fingerprints);
            }

            let times = answers
                .iter()
                .filter_map(|(_, answer)| answer.as_ref().ok()?.earliest);
            installation.observed.lock().earliest = times.min();
            note_unreadable(&mut installation.observed.lock().unreadable, &answers);

            let note = |state: &mut BucketState| {
                note_answers(state, &answers);
                state.has_sole_copies |= self.catalog.archives().has_archived_records();
            };
            if let Some(owner) = self.update(note).await
                && let Err(failure) = self.take_over(owner).await
            {
                warn!(%failure, "prefix not taken over, retrying");
            }
        }
    }

    /// Takes the prefix over from `owner`. That must be the newest owner, so that the annotation has no effect
    /// afterwards.
    async fn take_over(&self, owner: Claim) -> anyhow::Result<()> {
        let state = self.state.get().await;
        let is_wanted =
            state.report.status.generation.is_none() && !state.report.status.is_superseded;
        if is_wanted
            && state.claim != Some(owner)
            && owners::list(&self.bucket).await?.last() == Some(&owner)
        {
            let claim = owners::take_over(&self.bucket, fastrand::u64(..), self.owner()).await?;
            info!(%owner, %claim, "took the prefix over");
            // The user has chosen these volumes instead of a restore.
            let own = |state: &mut BucketState| {
                state.claim = Some(claim);
                state.report.refused_restore = None;
            };
            self.state.update(own).await?;
        }
        Ok(())
    }
}

/// Merges the `status` after a round with the one `before`. An operator that has not reached the bucket yet knows no
/// restore point, but those of its predecessor still exist.
fn after_round(before: &BackupStatus, status: BackupStatus) -> BackupStatus {
    let unsaved_secrets = match status.newest_point {
        Some(_) => status.unsaved_secrets,
        None => before.unsaved_secrets.clone(),
    };
    BackupStatus {
        unsaved_secrets,
        newest_point: status.newest_point.or(before.newest_point),
        newest_complete_point: status
            .newest_complete_point
            .or(before.newest_complete_point),
        is_superseded: status.is_superseded || before.is_superseded,
        newest_stream: status.newest_stream.or(before.newest_stream),
        ..status
    }
}

/// Updates why records are unreadable in the bucket. The reason is cleared only if all pods answer, because an
/// unreachable pod may be the one that has reported it.
fn note_unreadable(unreadable: &mut Option<String>, answers: &Answers) {
    let mut buckets = answers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().ok());
    let found = buckets.find_map(|bucket| bucket.unreadable.clone());
    if found.is_some() || answers.iter().all(|(_, answer)| answer.is_ok()) {
        *unreadable = found;
    }
}

/// Records whether all pods have the bucket, and whether it has the only copy of some records. A pod that does not
/// answer changes nothing.
fn note_answers(state: &mut BucketState, answers: &Answers) {
    let buckets = || {
        answers
            .iter()
            .filter_map(|(pod, answer)| Some((pod, answer.as_ref().ok()?)))
    };
    let silent = answers
        .iter()
        .find(|(_, answer)| answer.is_err())
        .map(|(pod, _)| pod);
    let is_unsure = silent.is_some() || state.restore.is_some();
    state.has_sole_copies =
        buckets().any(|(_, bucket)| bucket.has_sole_copies) || (state.has_sole_copies && is_unsure);

    let without_bucket = buckets()
        .find(|(_, bucket)| bucket.url != state.url)
        .map(|(pod, _)| pod);
    let awaited = without_bucket.or(silent.filter(|_| !state.is_on_all_pods));
    if state.restore.is_none() && (awaited.is_some() || !state.is_on_all_pods) {
        let error = awaited.map(|pod| format!("waiting until the pod {pod} runs with the bucket"));
        state.report.status.last_error = error;
    }
    state.is_on_all_pods = awaited.is_none();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_ends_only_when_all_pods_answer_without_it() {
        let mut unreadable = Some("shards/1".to_owned());
        let pod: PodName = "p-0".parse().expect("a name");
        note_unreadable(&mut unreadable, &vec![(pod.clone(), Err(String::new()))]);
        assert!(unreadable.is_some());
        note_unreadable(&mut unreadable, &vec![(pod, Ok(PodBucket::default()))]);
        assert_eq!(unreadable, None);
    }

    #[test]
    fn pods_upload_only_after_all_have_had_the_bucket() {
        let mut state = BucketState {
            url: "s3://a".to_owned(),
            ..BucketState::default()
        };
        let mut note = |second: Option<(&str, bool)>| {
            let answer = |(url, has_sole_copies): (&str, bool)| PodBucket {
                url: url.to_owned(),
                has_sole_copies,
                ..PodBucket::default()
            };
            let pod = |name: &str| name.parse().expect("a name");
            let second = second.map(answer).ok_or_else(String::new);
            note_answers(
                &mut state,
                &vec![
                    (pod("p-0"), Ok(answer(("s3://a", false)))),
                    (pod("p-1"), second),
                ],
            );
            (state.is_on_all_pods, state.has_sole_copies)
        };
        assert_eq!(note(Some(("", false))), (false, false));
        assert_eq!(note(None), (false, false));
        assert_eq!(note(Some(("s3://a", true))), (true, true));
        assert_eq!(note(None), (true, true));
        assert_eq!(note(Some(("s3://a", false))), (true, false));
        assert_eq!(note(Some(("s3://b", false))), (false, false));
    }
}
