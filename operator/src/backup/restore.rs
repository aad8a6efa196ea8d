//! Restores the objects of a backup into an empty namespace. The controllers then create the pods and the logs.
//!
//! **Invariant:** the inputs of the plan are stored before the prefix is taken over. So the next operator repeats the same steps.

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_backup::restore::{self, Found};
use anabranch_backup::{Survey, owners, read_point};
use anabranch_catalog::Catalog as _;
use anabranch_catalog_kube::{BucketState, NewStreamDefaults, RunningRestore};
use anabranch_domain::backup::{RestorePlan, plan_restore};
use anabranch_process::{Clock as _, SystemClock};
use anyhow::{Context as _, ensure};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::ListParams;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::options::BackupArgs;
use super::reconcile::BackupController;
use super::{manifests, secrets};

const WATCH_TIMEOUT: Duration = Duration::from_secs(10);
const SHARD_PODS: &str = "app.kubernetes.io/component=shard,app.kubernetes.io/name=anabranch";

impl BackupController {
    /// Chooses the point, unless there is nothing to restore. The owner of the prefix notices nothing yet.
    pub(super) async fn begin_restore(&self, args: &BackupArgs) -> anyhow::Result<()> {
        if self.state.get().await.restore.is_some() {
            return Ok(());
        }
        if !self.is_empty().await? {
            warn!("nothing is restored, because the namespace has shards or their volumes");
            return Ok(());
        }
        let bucket = &self.bucket;
        if args.restore_to.is_none() && owners::list(bucket).await?.is_empty() {
            warn!(
                url = bucket.url(),
                "nothing is restored, because no installation has used the prefix"
            );
            return Ok(());
        }
        let key = self.options.recovery_key.as_ref();
        let found = restore::find(bucket, args.restore_to, key).await?;
        self.check_settings(&found)?;
        info!(point = %found.point.name, "restoring");
        let survey = Survey::of(bucket, &found.point).await?;
        let advice = "the point is incomplete, and restoreTo chooses an earlier one";
        survey.check(&found.snapshot).context(advice)?;
        let damage = restore::tails_to_chunks(bucket, &found.point, &survey, &|_| {}).await?;
        ensure!(damage.is_empty(), "{advice}: {}", damage.join(", "));
        let restore = RunningRestore {
            point: found.point.name,
            started_at: SystemClock.now(),
            seed: fastrand::u64(..),
            has_objects: false,
        };
        self.state.update(|it| it.restore = Some(restore)).await?;
        Ok(())
    }

    async fn is_empty(&self) -> Result<bool, kube::Error> {
        let claims =
            kube::Api::<PersistentVolumeClaim>::namespaced(self.client.clone(), &self.namespace);
        let claims = claims
            .list_metadata(&ListParams::default().labels(SHARD_PODS))
            .await?;
        Ok(claims.items.is_empty() && self.catalog.shard_origins().is_empty())
    }

    fn check_settings(&self, found: &Found) -> anyhow::Result<()> {
        let (own, theirs) = (&self.catalog.snapshot().account, &found.snapshot.account);
        ensure!(
            (own.id, &own.region) == (theirs.id, &theirs.region),
            "the ARNs of the backup need the values accountId \"{}\" and region {}",
            theirs.id,
            theirs.region
        );
        let mut streams = found.snapshot.streams.values();
        let encrypted = streams.find(|it| it.encryption.is_some());
        if let Some(stream) = encrypted.filter(|_| self.keys_secret.is_none()) {
            anyhow::bail!(
                "the stream {} is encrypted: set encryption.keysSecretName",
                stream.name
            );
        }
        Ok(())
    }

    /// Writes the objects of the chosen point, and returns what their logs need. `None` if no restore is running.
    pub(super) async fn continue_restore(
        &self,
        args: &BackupArgs,
    ) -> anyhow::Result<Option<RestorePlan>> {
        let Some(running) = self.state.get().await.restore else {
            return Ok(None);
        };
        let point = read_point(&self.bucket, running.point).await?;
        let found = restore::open(&self.bucket, point, self.options.recovery_key.as_ref()).await?;
        let mut random = fastrand::Rng::with_seed(running.seed);
        let (ends, now) = (&found.point.shards, running.started_at);
        let plan = plan_restore(&found.snapshot, ends, now, &mut || random.u128(..))?;
        if running.has_objects {
            return Ok(Some(plan));
        }
        // The write that stored `running` may have failed.
        self.state.update(|_| {}).await?;
        let claim = owners::take_over(&self.bucket, running.seed, self.owner()).await?;
        let own =
            |state: &mut BucketState| (state.claim, state.has_sole_copies) = (Some(claim), true);
        self.state.update(own).await?;
        let (client, namespace) = (&self.client, &self.namespace);
        if let Some(found) = &found.secrets {
            let all = secrets::to_objects(found, self.keys_secret.as_deref())?;
            let created = secrets::create(client, namespace, all, claim.generation).await;
            created.context("create the Secrets of the backup")?;
        } else {
            warn!("no Secrets are restored: that needs a recovery key, during the backup and now");
        }
        let objects = self.catalog.data_streams();
        let applied: BTreeSet<_> = objects.iter().map(manifests::stream_name).collect();
        let created = manifests::create(client, namespace, &found.manifests, &applied).await;
        let created = created.context("create the objects of the backup")?;
        self.wait_for_streams(&created).await?;
        let defaults = NewStreamDefaults {
            pool: args.restore_pool.clone(),
            replication_factor: args.restore_factor,
        };
        for stream in plan.catalog.streams.values() {
            self.catalog.import_stream(stream, &defaults).await?;
        }
        let running = RunningRestore {
            has_objects: true,
            ..running
        };
        self.state.update(|it| it.restore = Some(running)).await?;
        info!(
            streams = plan.catalog.streams.len(),
            "restored the objects, creating the logs"
        );
        Ok(Some(plan))
    }

    /// Until the watch has these `DataStream` objects. The import would otherwise create others.
    async fn wait_for_streams(&self, objects: &[String]) -> anyhow::Result<()> {
        let seen = async {
            while objects.iter().any(|it| self.catalog.object(it).is_none()) {
                sleep(WATCH_TIMEOUT / 100).await;
            }
        };
        timeout(WATCH_TIMEOUT, seen)
            .await
            .context("wait for the new DataStream objects")
    }
}
