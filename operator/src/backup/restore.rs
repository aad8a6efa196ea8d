//! Restores the objects of a backup into an empty namespace. The controllers then create the pods and the logs.
//!
//! **Invariant:** the inputs of the plan are stored before the prefix is taken over. So the next operator repeats the same steps.

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_backup::restore::{self, LoadedPoint};
use anabranch_backup::{BackupError, Inventory, OwnerWatch, owners};
use anabranch_catalog::{Catalog as _, PartialRestore};
use anabranch_catalog_kube::{BucketState, KnownQueue, NewStreamDefaults, RunningRestore};
use anabranch_crds::{DesiredStream, Time};
use anabranch_domain::Timestamp;
use anabranch_domain::backup::{Point, RestorePlan, plan_restore};
use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::tiering::Archive;
use anabranch_process::{Clock as _, SystemClock};
use anabranch_shard_api::KeyFile;
use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use kube::ResourceExt as _;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::controller::BackupController;
use super::options::BackupArgs;
use super::{manifests, secrets};

const WATCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Streams are imported concurrently up to this total number of shards, because each needs several writes in a row. A
/// larger stream is imported alone.
const CONCURRENT_SHARDS: u16 = 48;

fn time_text(time: Timestamp) -> String {
    Time::from_millis(time.as_millis())
        .map_or_else(|_| "an invalid time".to_owned(), |time| time.to_string())
}

/// Returns `stream` with an archive for each closed shard, so that those shards get no logs (ADR 31).
fn with_archives(stream: &Stream, plan: &RestorePlan) -> Stream {
    let mut restored = stream.clone();
    for shard in stream.shards.values() {
        let archived = Shard {
            archive: plan.archived.get(&shard.uid).map(Archive::of),
            ..Shard::clone(shard)
        };
        restored.shards.insert(shard.id, archived.into());
    }
    restored
}

impl BackupController {
    /// Chooses and checks the point to restore, and holds it. Returns `None` if there is nothing to restore. The owner
    /// of the prefix notices nothing yet. `is_new` says that no earlier start has answered the request.
    pub(super) async fn choose_point(
        &self,
        args: &BackupArgs,
        is_new: bool,
    ) -> anyhow::Result<Option<RunningRestore>> {
        let bucket = &self.bucket;
        if args.restore_to.is_none() && owners::list(bucket).await?.is_empty() {
            warn!(
                url = bucket.url(),
                "nothing is restored, because no installation has used the prefix"
            );
            return Ok(None);
        }

        let owner = OwnerWatch::begin(bucket, SystemClock.now()).await?;
        let key = self.options.recovery_key.as_ref();
        let found = restore::find(bucket, args.restore_to, key).await?;
        let has_streams = found
            .snapshot
            .streams
            .keys()
            .any(|name| !name.is_internal());
        ensure!(
            has_streams || args.restore_to.is_some() || !is_new,
            "the newest point has no streams, and may be from after their deletion: choose a point with restoreTo, or remove restore"
        );
        self.check_settings(&found)?;
        self.check_keys(&found).await?;
        for stream in found.snapshot.streams.values() {
            self.check_applied(stream)?;
        }

        if !found.point.behind.is_empty() {
            let shards = found.point.behind.len();
            ensure!(
                found.point.complete_at.is_some() || args.restore_to.is_some(),
                "the newest point lacks {shards} shards, and its owner has written no complete one: choose a point with restoreTo"
            );
        }

        let stopped = owner.require_stopped().await;
        stopped.context("the restore waits until the old installation has stopped")?;

        info!(point = %found.point.name, "restoring");
        restore::hold(bucket, &found.point, SystemClock.now()).await?;
        let inventory =
            Inventory::without_old_archives(bucket, &found.point, &found.snapshot).await?;
        let advice = "the point is incomplete, and restoreTo chooses an earlier one";
        inventory.check(&found.snapshot).context(advice)?;
        let damage = restore::tails_to_chunks(bucket, &found.point, &inventory, &|_| {}).await?;
        ensure!(damage.is_empty(), "{advice}: {}", damage.join(", "));
        Ok(Some(RunningRestore {
            point: found.point.name,
            started_at: SystemClock.now(),
            seed: fastrand::u64(..),
            has_objects: false,
        }))
    }

    /// Checks that an existing `DataStream` fits `stream` in the backup. An application may create its stream again
    /// before the restore does, and the default retention would then expire the records.
    fn check_applied(&self, stream: &Stream) -> anyhow::Result<()> {
        for object in self.catalog.data_streams() {
            if stream.name.is_internal() || manifests::stream_name(&object) != stream.name.as_str()
            {
                continue;
            }
            let name = object.name_any();
            let spec = DesiredStream::of(&object)?;
            ensure!(
                spec.retention_hours >= stream.retention_hours,
                "the DataStream {name} has a shorter retention than in the backup: set it to {}h, or delete the object",
                stream.retention_hours
            );
            ensure!(
                spec.encryption_key.is_some() || stream.encryption.is_none(),
                "the DataStream {name} is encrypted in the backup: set its encryption, or delete the object"
            );
        }
        self.check_applied_queues(stream)
    }

    /// Checks that existing `Queue` objects fit those of `stream`. With another ID or another stream, a queue would
    /// start afresh and skip the records that wait in it.
    fn check_applied_queues(&self, stream: &Stream) -> anyhow::Result<()> {
        for queue in stream.queues.values() {
            self.catalog.queues().check_queues_are_listed()?;
            let Some(KnownQueue { object, id }) = self.catalog.queues().object_of_queue(queue)
            else {
                continue;
            };
            let source = self.catalog.object(&object.spec.stream);
            ensure!(
                id == queue.id
                    && source.is_none_or(|it| manifests::stream_name(&it) == stream.name.as_str()),
                "the Queue {} has the queueId {} and the stream {} in the backup: delete the object",
                object.name_any(),
                queue.id,
                stream.name
            );
        }
        Ok(())
    }

    /// Creates the `Queue` objects of the backup, and waits until the watch has them. The import would otherwise create
    /// others.
    async fn create_queues(&self, manifests: &[serde_json::Value]) -> anyhow::Result<()> {
        let client = &self.client;
        let streams = self.catalog.data_streams();
        let created = manifests::create_queues(client, &self.namespace, manifests, &streams).await;
        let mut missing = created.context("create the Queue objects of the backup")?;
        let seen = async {
            while !missing.is_empty() {
                sleep(WATCH_TIMEOUT / 100).await;
                let known = self.catalog.queues().queue_objects();
                missing.retain(|name| known.iter().all(|queue| queue.object.name_any() != *name));
            }
        };
        timeout(WATCH_TIMEOUT, seen)
            .await
            .context("wait for the new Queue objects")
    }

    /// Checks that the encryption keys will be there. A restore changes no Secret, so an existing Secret must have the
    /// keys. The operator may read it only if it has a recovery key.
    async fn check_keys(&self, found: &LoadedPoint) -> anyhow::Result<()> {
        let (Some(name), Some(_)) = (&self.keys_secret, &self.options.recovery_key) else {
            return Ok(());
        };
        let Some(text) = secrets::key_file(&self.client, &self.namespace, name).await? else {
            let is_restored = found
                .secrets
                .as_ref()
                .is_some_and(|secrets| secrets.key_file.is_some());
            ensure!(
                is_restored,
                "the backup has no encryption keys: create the Secret {name}"
            );
            return Ok(());
        };

        let known = KeyFile::parse(&text, name.as_ref())?.fingerprints();
        ensure!(
            found.encrypted_stream().is_none()
                || found.key_fingerprints.iter().all(|it| known.contains(it)),
            "the Secret {name} lacks encryption keys of the backup: add them, or delete it"
        );
        Ok(())
    }

    /// Describes a key that was removed too early, unless the Secret has it again. Only a recovery key lets the operator see that.
    async fn missing_key(&self, found: &LoadedPoint) -> anyhow::Result<Option<String>> {
        let mut known = Vec::new();
        if found.missing_key.is_some()
            && self.options.recovery_key.is_some()
            && let Some(name) = &self.keys_secret
            && let Some(text) = secrets::key_file(&self.client, &self.namespace, name).await?
            && let Ok(keys) = KeyFile::parse(&text, name.as_ref())
        {
            known = keys.fingerprints();
        }
        Ok(restore::still_missing_key(&self.bucket, found, &known).await?)
    }

    /// Checks that the installation has the account, the region and the encryption that the backup needs.
    fn check_settings(&self, found: &LoadedPoint) -> anyhow::Result<()> {
        let own = &self.catalog.snapshot().account;
        let theirs = &found.snapshot.account;
        ensure!(
            (own.id, &own.region) == (theirs.id, &theirs.region),
            "the ARNs of the backup need the values accountId \"{}\" and region {}",
            theirs.id,
            theirs.region
        );
        let encrypted = found.encrypted_stream();
        if let Some(stream) = encrypted.filter(|_| self.keys_secret.is_none()) {
            anyhow::bail!(
                "the stream {stream} is encrypted, or was so: set encryption.keysSecretName"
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

        let point = self.held_point(running).await?;
        let found = restore::open(&self.bucket, point, self.options.recovery_key.as_ref()).await?;
        let mut random = fastrand::Rng::with_seed(running.seed);
        let ends = &found.point.shards;
        let now = running.started_at;
        let plan = plan_restore(&found.snapshot, ends, now, &mut || random.u128(..))?;
        if running.has_objects {
            return Ok(Some(plan));
        }

        // The pods need this before the shards exist. Also, the write that stored `running` may have failed.
        let stop = Some((found.point.stopped_at(), now));
        self.state
            .update(|state| state.last_restore_stop = stop)
            .await?;
        let claim = owners::take_over(&self.bucket, running.seed, self.owner()).await?;
        let own = |state: &mut BucketState| {
            state.claim = Some(claim);
            state.has_sole_copies = true;
        };
        self.state.update(own).await?;
        restore::record_lost_shards(&self.bucket, claim, &plan.catalog).await?;

        let client = &self.client;
        let namespace = &self.namespace;
        if let Some(found) = &found.secrets {
            let all = secrets::to_objects(found, self.keys_secret.as_deref())?;
            let created = secrets::create(client, namespace, all, claim.generation).await;
            created.context("create the Secrets of the backup")?;
        } else {
            warn!("no Secrets are restored: that needs a recovery key, during the backup and now");
        }

        let objects = self.catalog.data_streams();
        let applied: BTreeSet<_> = objects.iter().map(manifests::stream_name).collect();
        let created = manifests::create(client, namespace, &found.manifests, &applied)
            .await
            .context("create the objects of the backup")?;
        self.wait_for_streams(&created).await?;
        self.create_queues(&found.manifests).await?;

        let defaults = NewStreamDefaults {
            pool: args.restore_pool.clone(),
            replication_factor: args.restore_factor,
        };
        self.import_streams(&plan, &defaults).await?;

        let running = RunningRestore {
            has_objects: true,
            ..running
        };
        let mut missing = found.missing(time_text);
        missing.extend(self.missing_key(&found).await?);
        for missing in &missing {
            warn!(missing, "the restore is partial");
        }

        let partial = (!missing.is_empty()).then_some(PartialRestore { time: now, missing });
        let note = |state: &mut BucketState| {
            state.restore = Some(running);
            state.report.partial_restore = partial;
        };
        self.state.update(note).await?;
        info!(
            streams = plan.catalog.streams.len(),
            "restored the objects, creating the logs"
        );
        Ok(Some(plan))
    }

    async fn import_streams(
        &self,
        plan: &RestorePlan,
        defaults: &NewStreamDefaults,
    ) -> anyhow::Result<()> {
        let room = &Semaphore::new(CONCURRENT_SHARDS.into());
        let mut imports = Vec::new();
        for stream in plan.catalog.streams.values() {
            imports.push(async move {
                let shards = u16::try_from(stream.shards.len())
                    .unwrap_or(u16::MAX)
                    .clamp(1, CONCURRENT_SHARDS);
                let _permit = room.acquire_many(shards.into()).await?;
                self.check_applied(stream)?;
                let stream = with_archives(stream, plan);
                anyhow::Ok(
                    self.catalog
                        .import()
                        .import_stream(&stream, defaults)
                        .await?,
                )
            });
        }
        try_join_all(imports).await.map(drop)
    }

    /// Drops the shards that need no log. The operator keeps the plan until it stops.
    pub(super) fn without_archives(&self, mut plan: RestorePlan) -> RestorePlan {
        let catalog = self.catalog.snapshot();
        for (name, stream) in plan.catalog.streams.clone() {
            let mut stream = Stream::clone(&stream);
            let imported = catalog.streams.get(&name).into_iter();
            for shard in imported.flat_map(|stream| stream.shards.values()) {
                if shard.archive.is_some() && plan.archived.remove(&shard.uid).is_some() {
                    stream.shards.remove(&shard.id);
                }
            }
            plan.catalog.streams.insert(name, stream.into());
        }
        plan
    }

    /// Reads the point of the `running` restore, and renews its hold. Until the prefix is taken over, only the hold
    /// keeps the point. If the point has expired, the restore chooses again.
    async fn held_point(&self, running: RunningRestore) -> anyhow::Result<Point> {
        let point = restore::held_point(&self.bucket, running.point).await;
        if self.state.get().await.claim.is_some() {
            return Ok(point?);
        }
        let renewal = async {
            let point = point?;
            restore::hold(&self.bucket, &point, SystemClock.now()).await?;
            Ok(point)
        };
        let renewed = renewal.await;
        if let Err(BackupError::PointExpired) = renewed {
            self.state.update(|state| state.restore = None).await?;
        }
        Ok(renewed?)
    }

    /// Waits until the watch has these `DataStream` objects. The import would otherwise create others.
    async fn wait_for_streams(&self, objects: &[String]) -> anyhow::Result<()> {
        let seen = async {
            while objects
                .iter()
                .any(|name| self.catalog.object(name).is_none())
            {
                sleep(WATCH_TIMEOUT / 100).await;
            }
        };
        timeout(WATCH_TIMEOUT, seen)
            .await
            .context("wait for the new DataStream objects")
    }
}
