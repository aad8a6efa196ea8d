//! Serves archived shards (ADR 31). A reader gets a closed log in memory, without entries, whose cold range has all records.
//!
//! **Invariant:** such a log is never in the registry or on the disk, so no task and no other replica takes it for a replica.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use anabranch_domain::tiering::Archive;
use anabranch_domain::{ShardUid, Timestamp};
use anabranch_shard_api::{OwnedShardRef, ReadError};
use anabranch_store::LogError;
use tokio::time::Instant;
use tracing::info;

use crate::{ServedShards, ShardHandle, ShardManifest, ShardRegistry};

/// A shard without a reader for this long leaves the memory.
const IDLE_MAX: Duration = Duration::from_mins(1);

/// A search or a replay opens every shard of its stream.
const OPEN_MAX: usize = 1_024;

/// An archived shard according to the catalog.
#[derive(Clone, Copy, Debug)]
pub struct ListedArchive {
    pub archive: Archive,
    pub horizon: Timestamp,
    pub retention_hours: u32,
}

type Lookup = dyn Fn(&OwnedShardRef) -> Option<ListedArchive> + Send + Sync;

#[derive(Default)]
pub(crate) struct Archives {
    lookup: OnceLock<Box<Lookup>>,
    /// With the time of the last use.
    open: Mutex<HashMap<ShardUid, (Arc<ShardHandle>, Instant)>>,
    /// Those that had to make room. Their limiters and metrics are still to be removed.
    evicted: Mutex<HashSet<ShardUid>>,
}

impl Archives {
    fn lock(&self) -> MutexGuard<'_, HashMap<ShardUid, (Arc<ShardHandle>, Instant)>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn evicted(&self) -> MutexGuard<'_, HashSet<ShardUid>> {
        self.evicted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn listed(&self, shard: &OwnedShardRef) -> Option<ListedArchive> {
        self.lookup.get()?(shard)
    }

    fn note_use(&self, shard: &Arc<ShardHandle>) {
        let mut open = self.lock();
        open.insert(shard.uid(), (Arc::clone(shard), Instant::now()));
        if open.len() > OPEN_MAX
            && let Some((&oldest, _)) = open.iter().min_by_key(|(_, (_, used))| *used)
        {
            open.remove(&oldest);
            self.evicted().insert(oldest);
        }
    }

    /// The shard, if it has had a reader recently.
    pub(crate) fn get(&self, shard: ShardUid) -> Option<Arc<ShardHandle>> {
        self.lock().get(&shard).map(|(it, _)| Arc::clone(it))
    }
}

impl ShardRegistry {
    /// Lets `lookup` say which shards are archived, with their trim horizons. Only the first call counts.
    pub fn find_archives_with(
        &self,
        lookup: impl Fn(&OwnedShardRef) -> Option<ListedArchive> + Send + Sync + 'static,
    ) {
        self.archives.lookup.get_or_init(|| Box::new(lookup));
    }

    /// `None` if the shard is not known to be archived. The volume's copy serves while the catalog is missing or outdated.
    pub(crate) async fn archived(
        &self,
        manifest: &ShardManifest,
        shard: &OwnedShardRef,
    ) -> Result<Option<Arc<ShardHandle>>, LogError> {
        // A log that this pod has without a bucket has all records.
        if self.tier().is_none() && manifest.has(shard.uid) {
            return Ok(None);
        }
        let listed = self
            .archives
            .listed(shard)
            .map(|it| (it.archive, it.horizon));
        let stored = || {
            Some((
                manifest.archive_copy().get(shard.uid)?.archive,
                Timestamp::EPOCH,
            ))
        };
        match listed.or_else(stored) {
            Some((archive, horizon)) => {
                let opened = self.open_archive(shard.uid, archive, horizon);
                Box::pin(opened).await.map(Some)
            }
            None => Ok(None),
        }
    }

    pub(crate) async fn open_archive(
        &self,
        uid: ShardUid,
        archive: Archive,
        horizon: Timestamp,
    ) -> Result<Arc<ShardHandle>, LogError> {
        let shard = if let Some(known) = self.archives.get(uid) {
            known
        } else {
            let new = self.in_memory(uid);
            new.group().adopt_archived(&archive.to_end()).await?;
            new
        };
        let journal = shard.journal();
        journal.advance_cold_start(archive.start_index);
        journal.expire_cold(horizon.max(archive.expired_before));
        self.archives.note_use(&shard);
        Ok(shard)
    }

    /// Whether the log of an archived shard has no record that the bucket lacks. A replica that was away may have local records.
    async fn is_redundant(&self, uid: ShardUid, archive: Archive) -> Result<bool, ReadError> {
        let Some(log) = self.known(uid) else {
            return Ok(true);
        };
        match log.has_local_records().await {
            Ok(false) => return Ok(true),
            Err(error) if !error.is_damage() => return Err(error),
            _ => {}
        }
        let stored = log.journal().entry_position();
        if stored.is_some_and(|it| it.first_ordinal > archive.next_ordinal) {
            return Ok(false);
        }
        let archived = self.open_archive(uid, archive, Timestamp::EPOCH).await?;
        archived.has_all_chunks().await
    }
}

impl ServedShards {
    /// Deletes the log of a shard that the volume's copy lists as archived, if the bucket has its records.
    pub async fn drop_archived_log(
        &self,
        manifest: &ShardManifest,
        uid: ShardUid,
    ) -> Result<(), ReadError> {
        let Some(stored) = manifest.archive_copy().get(uid) else {
            return Ok(());
        };
        if self.registry.is_redundant(uid, stored.archive).await? {
            self.registry.destroy(uid).await?;
            manifest.remove(uid).await.map_err(LogError::from)?;
            self.remove_deleted(&HashSet::from([uid]));
            info!(shard = %uid, "deleted the log of an archived shard");
        }
        Ok(())
    }

    /// Frees the memory of archived shards without readers. One with unreadable records stays, so that the status names it.
    pub fn close_idle_archives(&self, manifest: &ShardManifest) {
        let open = self.registry.archives.lock().clone();
        let mut closed = std::mem::take(&mut *self.registry.archives.evicted());
        for (uid, (shard, used)) in open {
            let is_listed = manifest.archive_copy().get(uid).is_some();
            if used.elapsed() >= IDLE_MAX && !(is_listed && shard.has_unreadable_chunks()) {
                self.registry.archives.lock().remove(&uid);
                closed.insert(uid);
            }
        }
        self.remove_deleted(&closed);
    }
}

#[cfg(test)]
#[path = "archives_test.rs"]
mod tests;
