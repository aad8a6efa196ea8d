//! Creates the data directory of a single server from a restore point in a bucket.
//!
//! The prefix is taken over last, so that a restore that fails leaves its owner running.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anabranch_backup::owners::{self, Owner};
use anabranch_backup::restore::{self, LoadedPoint, Progress, chunk_entries};
use anabranch_backup::{BackupError, Inventory, OwnerWatch, RecoveryKey};
use anabranch_bucket::Bucket;
use anabranch_catalog::LocalCatalog;
use anabranch_catalog::pipes::LocalPipeCatalog;
use anabranch_domain::backup::{RestorePlan, StateReplay, plan_restore};
use anabranch_domain::tiering::{CHUNK_BYTES, LOCAL_RETENTION_MIN};
use anabranch_domain::{InitialState, Timestamp};
use anabranch_pipes::ConfiguredPipe;
use anabranch_process::{Clock as _, ClockHistory, Entropy as _, SystemClock, SystemEntropy};
use anabranch_shard::{LocalLogs, ShardLimits, ShardRegistry, TierSettings, Tiering};
use anabranch_shard_api::{KeyFile, ShardLogs as _, ShardTarget};
use anabranch_state::{Replay, ShardLog};
use anabranch_store::{Store, failpoints};
use anabranch_store_rocksdb::{RocksOptions, RocksStore};
use anabranch_user_files::read_text;
use anyhow::{Context as _, bail, ensure};
use futures_util::TryStreamExt as _;
use futures_util::future::try_join_all;
use tokio::runtime::Builder;

use super::staging::{self, Staging};
use super::{StoredClaim, drill, owner_name};
use crate::data_dir::{CLOCK_HISTORY_FILE, CREDENTIALS_FILE, DRILL_FOLDER, KEY_FILE};

const KEY_FILE_BYTES_MAX: u64 = 1 << 20;
/// Logs that are written together. Their writes share group commits.
const CONCURRENT_LOGS_MAX: usize = 256;
/// Fail-point: the prefix is taken over, and the directory does not know it.
const AFTER_CLAIM: &str = "restore-after-claim";
const ADVICE: &str = "choose an earlier point with --to, or add --allow-missing";

/// What the user has asked for.
#[derive(Debug)]
pub(crate) struct BucketRestore {
    pub(crate) bucket: Bucket,
    pub(crate) target: PathBuf,
    pub(crate) to: Option<Timestamp>,
    /// If no stream is named, all are restored.
    pub(crate) streams: Vec<String>,
    pub(crate) is_drill: bool,
    pub(crate) allows_missing: bool,
    pub(crate) recovery_key: Option<RecoveryKey>,
    pub(crate) key_file: Option<PathBuf>,
}

/// A point that was checked. Nothing is written yet.
#[derive(Debug)]
pub(crate) struct Prepared {
    pub(crate) found: LoadedPoint,
    pub(crate) inventory: Inventory,
    pub(crate) key_file: Option<String>,
    keys: KeyFile,
    /// What `--allow-missing` has accepted.
    pub(crate) missing: Vec<String>,
}

impl BucketRestore {
    /// Like [`Self::prepare`], but fails if the owner of the prefix still writes points.
    pub(crate) async fn prepare_if_stopped(&self) -> anyhow::Result<Prepared> {
        let watching = OwnerWatch::begin(&self.bucket, SystemClock.now()).await;
        let owner = watching.context("read the restore point")?;
        let prepared = self.prepare().await?;
        match owner.require_stopped().await {
            Err(error) if error.may_be_in_use() => bail!(
                "{error}: add --read-only to try the backup beside it. To replace it, try again when it has stopped, or add --take-over"
            ),
            stopped => stopped.context("look for new restore points")?,
        }
        Ok(prepared)
    }

    /// Finds the restore point, and checks that its objects and keys are there. Writes nothing.
    pub(crate) async fn prepare(&self) -> anyhow::Result<Prepared> {
        staging::check_target(&self.target)?;
        let mut found = match restore::find(&self.bucket, self.to, self.recovery_key.as_ref()).await
        {
            Err(error) if error.is_loss() => bail!("{error}: choose an earlier point with --to"),
            found => found.context("read the restore point")?,
        };
        self.select_streams(&mut found)?;

        let key_file = self.key_file_text(&found)?;
        let path = self.key_file.as_deref().unwrap_or(Path::new(KEY_FILE));
        let parsed_keys = key_file.as_ref().map(|text| KeyFile::parse(text, path));
        let mut inventory = Inventory::of(&self.bucket, &found.point).await?;
        let mut missing = Vec::new();
        if self.allows_missing && found.leave_out_foreign_state(&inventory) {
            let text = "the lease tables and the positions of pipes, because their log was rewound after the point";
            missing.push(text.to_owned());
            inventory = Inventory::of(&self.bucket, &found.point).await?;
        }

        let keys = parsed_keys.transpose()?.unwrap_or_else(KeyFile::none);
        let known = keys.fingerprints();
        let missing_key = restore::still_missing_key(&self.bucket, &found, &known).await;
        missing.extend(missing_key.context("check the keys of the records")?);
        let mut prepared = Prepared {
            found,
            inventory,
            key_file,
            keys,
            missing,
        };

        if let Some(problem) = prepared.missing_keys(self.is_drill) {
            let advice = if prepared.found.secrets.is_some() && self.key_file.is_none() {
                "choose an earlier point with --to, or add --encryption-keys with a copy of the key file. If it is lost, add --allow-missing"
            } else if prepared.found.has_secrets {
                "add --recovery-key, or --encryption-keys with a copy of the key file. If both are lost, add --allow-missing"
            } else {
                "the point was written without a recovery key, so choose an earlier one with --to, or add --encryption-keys with a \
                 copy of the key file"
            };
            ensure!(self.allows_missing, "{problem}: {advice}");
            prepared.missing.push(problem);
        }
        if let Err(error) = prepared.inventory.check(&prepared.found.snapshot) {
            ensure!(self.allows_missing, "{error}: {ADVICE}");
            ensure!(prepared.inventory.foreign.is_empty(), error);
            prepared.missing.push(error.to_string());
        }
        Ok(prepared)
    }

    /// The text of the file that `--encryption-keys` names, or else of the key file in the backup.
    fn key_file_text(&self, found: &LoadedPoint) -> anyhow::Result<Option<String>> {
        if let Some(path) = &self.key_file {
            return read_text(path, KEY_FILE_BYTES_MAX)
                .map(Some)
                .with_context(|| format!("read {}", path.display()));
        }
        let uploaded = found
            .secrets
            .as_ref()
            .and_then(|secrets| secrets.key_file.clone());
        // A backup may have a key file that was uploaded after a bad edit.
        Ok(uploaded.filter(|text| KeyFile::parse(text, Path::new(KEY_FILE)).is_ok()))
    }

    /// Removes the streams that the user has not named. Lease tables stay, because they belong to no stream.
    fn select_streams(&self, found: &mut LoadedPoint) -> anyhow::Result<()> {
        let all = found.snapshot.clone();
        if let Some(name) = self.streams.iter().find(|name| all.stream(name).is_none()) {
            bail!(
                "the restore point has no stream {name}: for a deleted one, choose an earlier point with --to"
            );
        }
        for (name, stream) in &all.streams {
            let is_named = self.streams.iter().any(|named| named == name.as_str());
            if !(self.streams.is_empty() || is_named || name.is_internal()) {
                found.snapshot = found.snapshot.without_stream(name);
                for shard in stream.shards.values() {
                    found.point.shards.remove(&shard.uid);
                }
            }
        }
        Ok(())
    }

    /// For a dry run: fails for the damaged objects that [`Self::perform`] would fail for.
    pub(crate) async fn rehearse(
        &self,
        prepared: &mut Prepared,
        progress: Progress<'_>,
    ) -> anyhow::Result<()> {
        let checking =
            restore::rehearse(&self.bucket, &prepared.found, &prepared.inventory, progress);
        for damage in checking.await.context("download the newest records")? {
            ensure!(self.allows_missing, "{damage}: {ADVICE}");
            prepared.missing.push(damage.to_string());
        }
        Ok(())
    }

    /// Writes the data directory, and blocks until it is complete. `progress` gets the bytes of each tail.
    pub(crate) fn perform(
        &self,
        prepared: &mut Prepared,
        progress: Progress<'_>,
    ) -> anyhow::Result<()> {
        let staging = Staging::begin(&self.target)?;
        if self.is_drill {
            let folder = self.target.join(DRILL_FOLDER);
            std::fs::create_dir(&folder).with_context(|| format!("create {}", folder.display()))?;
        }
        let secrets = prepared.found.secrets.as_ref();
        let credentials = secrets.and_then(|secrets| secrets.credentials.as_ref());
        for (name, text) in [
            (KEY_FILE, prepared.key_file.as_ref()),
            (CREDENTIALS_FILE, credentials),
        ] {
            text.map_or(Ok(()), |text| staging.write_secret(name, text))?;
        }
        // Otherwise the server would take the time of the new shards for that of its last stop.
        let history = ClockHistory::starting_at(prepared.found.point.stopped_at());
        staging.write_secret(CLOCK_HISTORY_FILE, &serde_json::to_string(&history)?)?;

        let store: Arc<dyn Store> = Arc::new(
            RocksStore::open(&staging.store(), &RocksOptions::default())
                .context("create the store")?,
        );
        // Tasks of the shards use the store until their runtime ends.
        let runtime = Builder::new_multi_thread().enable_all().build()?;
        let built = runtime.block_on(self.build(prepared, &store, progress));
        drop(runtime);
        drop(store);
        built?;
        staging.finish()
    }

    /// Fills `store` with the catalog, the pipes and the logs of the point.
    async fn build(
        &self,
        prepared: &mut Prepared,
        store: &Arc<dyn Store>,
        progress: Progress<'_>,
    ) -> anyhow::Result<()> {
        let bucket = drill::view(self.bucket.clone(), &self.target)?;
        let found = &prepared.found;
        let keys = &prepared.keys;
        if !self.is_drill {
            restore::hold(&bucket, &found.point, SystemClock.now()).await?;
        }
        let converting =
            restore::tails_to_chunks(&bucket, &found.point, &prepared.inventory, progress);
        for damage in converting.await.context("upload the newest records")? {
            ensure!(self.allows_missing, "{damage}: {ADVICE}");
            prepared.missing.push(damage);
        }

        let entropy = Arc::new(SystemEntropy::new());
        let now = SystemClock.now();
        let plan = plan_restore(&found.snapshot, &found.point.shards, now, &mut || {
            entropy.random_u128()
        })
        .context("replace the shards")?;
        LocalCatalog::import(&**store, &plan.catalog).await?;
        let pipes = LocalPipeCatalog::open(
            Arc::clone(store),
            Arc::clone(&entropy) as _,
            0,
            ConfiguredPipe::check,
        )?;
        let secrets = found.secrets.clone().unwrap_or_default().of_pipes;
        pipes.import(found.manifests.clone(), secrets).await?;

        let shards = Arc::new(ShardRegistry::new(
            Arc::clone(store),
            ShardLimits::default(),
            keys.ring(),
            Arc::new(SystemClock),
        ));
        let settings = TierSettings {
            local_retention: LOCAL_RETENTION_MIN,
            memory_bytes: 64 << 20,
            chunk_bytes: CHUNK_BYTES,
        };
        Tiering::of(&shards).set_bucket(bucket.clone(), settings);
        let writing = async {
            // The check stores the URL, so that a start without the bucket is refused.
            Tiering::of(&shards).check_bucket(&[]).await?;
            create_logs(&shards, &plan)
                .await
                .context("create the shards")?;
            for state in &plan.states {
                let replayed = replay(&bucket, &shards, keys, &plan, state).await;
                // A part of the log would give leases and positions that never existed together.
                if let Err(error) =
                    replayed.context("restore the lease tables and the positions of pipes")
                {
                    let is_loss = error.downcast_ref().is_some_and(|cause: &BackupError| {
                        cause.is_loss() || matches!(cause, BackupError::Incomplete(_))
                    });
                    if !(self.allows_missing && is_loss) {
                        return Err(error);
                    }
                    let uid = plan.catalog.streams[&state.stream].shards[&state.shard].uid;
                    shards.destroy(uid).await?;
                    prepared.missing.push(format!("{error:#}"));
                }
            }
            Ok(())
        };
        let written = writing.await;
        shards.stop().await;
        written?;

        if !self.is_drill {
            self.take_over(found, &plan, &**store).await?;
        }
        Ok(())
    }

    /// Makes the new data directory the owner of the prefix. The earlier owner then stops.
    async fn take_over(
        &self,
        found: &LoadedPoint,
        plan: &RestorePlan,
        store: &dyn Store,
    ) -> anyhow::Result<()> {
        let id = u64::try_from(SystemEntropy::new().random_u128() >> 64).expect("64 bits");
        let name = owner_name(&self.target);
        let claimed_at = SystemClock.now();
        let claim = owners::take_over(&self.bucket, id, Owner { name, claimed_at })
            .await
            .context("take the prefix over")?;
        failpoints::pass(AFTER_CLAIM)?;
        // The hold may have ended during a long restore.
        let inventory = Inventory::of(&self.bucket, &found.point).await?;
        if !self.allows_missing {
            inventory.check(&found.snapshot)?;
            ensure!(
                inventory.tails.is_empty(),
                "chunks have vanished from the bucket: run the command again"
            );
        }
        let recording = restore::record_lost_shards(&self.bucket, claim, &plan.catalog);
        recording.await.context("record the lost shards")?;
        let stored = StoredClaim::new(claim).at(self.bucket.url(), id);
        stored.write(store).await
    }
}

impl Prepared {
    /// Whether the backup's installation had keys that the restore lacks.
    pub(crate) fn lacks_keys(&self) -> bool {
        let known = self.keys.fingerprints();
        known.is_empty()
            || self
                .found
                .key_fingerprints
                .iter()
                .any(|key| !known.contains(key))
    }

    /// Why the missing keys prevent the restore, if they do.
    fn missing_keys(&self, is_drill: bool) -> Option<String> {
        let found = &self.found;
        if !self.lacks_keys() {
            return None;
        }
        if let Some(stream) = found.encrypted_stream() {
            return Some(format!(
                "the stream {stream} has encrypted records, and keys are missing"
            ));
        }
        // A stored catalog may not mark each stream that was encrypted once.
        let drops_keys = !is_drill
            && found.has_secrets
            && found.secrets.is_none()
            && !found.key_fingerprints.is_empty();
        drops_keys.then(|| "the keys for encryption at rest, which the new server would replace in the backup, are missing".to_owned())
    }
}

/// Creates the logs of the restored shards, whose records stay in the bucket, and activates the shards that replace them.
async fn create_logs(shards: &Arc<ShardRegistry>, plan: &RestorePlan) -> anyhow::Result<()> {
    let logs = &LocalLogs::new(Arc::clone(shards));
    for stream in plan.catalog.streams.values() {
        let all: Vec<_> = stream.shards.values().collect();
        for batch in all.chunks(CONCURRENT_LOGS_MAX) {
            let creations = batch.iter().map(|shard| async move {
                if let Some(end) = plan.archived.get(&shard.uid) {
                    Tiering::of(shards)
                        .adopt_archived(shard.uid, InitialState::of(shard), end)
                        .await?;
                } else if shard.parent.is_some() {
                    let floor = shard.opened_at.unwrap_or_default();
                    logs.activate(ShardTarget::of(stream, shard), shard.epoch, floor)
                        .await?;
                }
                anyhow::Ok(())
            });
            try_join_all(creations).await?;
        }
    }
    Ok(())
}

/// Rebuilds the log of a replicated state, such as the lease tables, from its entries in the bucket.
async fn replay(
    bucket: &Bucket,
    shards: &ShardRegistry,
    keys: &KeyFile,
    plan: &RestorePlan,
    state: &StateReplay,
) -> anyhow::Result<()> {
    let stream = &plan.catalog.streams[&state.stream];
    let shard = &stream.shards[&state.shard];
    let log = ShardLog::new(shards.shard(shard.uid, InitialState::of(shard)));
    log.set_encryption_key(
        stream
            .encryption
            .as_ref()
            .and_then(|id| keys.encryption_key(id)),
    );
    let ring = keys.ring();
    let mut replay = Replay::begin(&log, &ring, anabranch_tables::pipe_identities()).await?;
    let mut chunks = std::pin::pin!(chunk_entries(bucket, state.source, &state.span));
    while let Some(entries) = chunks.try_next().await? {
        for entry in &entries {
            replay.add(entry).await?;
        }
    }
    Ok(replay.finish().await?)
}
