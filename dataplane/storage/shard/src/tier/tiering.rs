//! Connects the shards of a registry to a bucket, and checks at the start that the bucket has their records.
//!
//! ```text
//! key     CatalogKey::Installation("object-store")
//! value   the URL of the bucket that the volume last used, or the text "of the restore"
//! ```

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anabranch_bucket::Bucket;
use anabranch_domain::tiering::{Archive, ShardEnd};
use anabranch_domain::{InitialState, ShardUid, Timestamp};
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, LogError, Store, StoreError, WriteSet, commit};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};

use super::{Tier, TierError, TierSettings};
use crate::{ShardManifest, ShardRegistry, StoredShard};

const CONCURRENT_LISTINGS: usize = 32;

/// Why a process must not start with its bucket, or without one.
#[derive(Debug, thiserror::Error)]
pub enum BucketMismatch {
    #[error(
        "only the bucket {0} has some records of this volume: start with --object-store. To do without a bucket, first wait until they have expired, or delete their streams"
    )]
    NoBucket(String),
    #[error(
        "only the bucket {earlier} has some records of this volume, and {now} cannot replace it: {cause}. Start with the earlier bucket, or copy all its objects"
    )]
    OtherBucket {
        earlier: String,
        now: String,
        cause: String,
    },
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The bucket that a volume last used.
#[derive(Clone, Debug, PartialEq, Eq)]
enum LastBucket {
    Url(String),
    /// A restore has written the volume, and no process has started on it since. The next start needs a bucket, and takes it
    /// for that of the restore.
    OfRestore,
}

impl LastBucket {
    /// The stored text of [`Self::OfRestore`]. Messages show it after the words "the bucket".
    const OF_RESTORE: &str = "of the restore";

    fn of(tier: &Tier) -> Self {
        Self::Url(tier.bucket.url().to_owned())
    }

    fn key() -> Vec<u8> {
        CatalogKey::Installation("object-store".to_owned()).encode()
    }

    /// `None` if the last process had no bucket.
    fn read(store: &dyn Store) -> Result<Option<Self>, StoreError> {
        let Some(stored) = store.get(Family::Catalog, &Self::key())? else {
            return Ok(None);
        };
        Ok(Some(match &*String::from_utf8_lossy(&stored) {
            Self::OF_RESTORE => Self::OfRestore,
            url => Self::Url(url.to_owned()),
        }))
    }

    async fn write(store: &dyn Store, bucket: Option<Self>) -> Result<(), StoreError> {
        let mut set = WriteSet::new();
        match bucket {
            Some(bucket) => set.put_critical(Family::Catalog, Self::key(), bucket.to_string()),
            None => set.delete(Family::Catalog, Self::key()),
        };
        commit(store, set).await
    }
}

impl fmt::Display for LastBucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Url(url) => url,
            Self::OfRestore => Self::OF_RESTORE,
        })
    }
}

/// The tiered storage of the shards in one registry.
#[derive(Clone, Copy, Debug)]
pub struct Tiering<'a> {
    registry: &'a ShardRegistry,
}

impl<'a> Tiering<'a> {
    pub fn of(registry: &'a ShardRegistry) -> Self {
        Self { registry }
    }

    fn store(self) -> &'a dyn Store {
        &**self.registry.store()
    }

    /// Gives the shards a bucket. Only the first call counts.
    pub fn set_bucket(self, bucket: Bucket, settings: TierSettings) -> &'a Arc<Tier> {
        self.registry.shared().tier.get_or_init(|| {
            let tier = Arc::new(Tier::new(bucket, settings, self.registry.store()));

            // A damaged entry that no other replica has is repaired from the bucket.
            let repair_source = Arc::clone(&tier);
            self.registry
                .damage()
                .set_archive(Box::new(move |journal, index| {
                    let tier = Arc::clone(&repair_source);
                    Box::pin(async move { tier.copy_of(&journal, index).await })
                }));
            tier
        })
    }

    /// Sets how long shards keep uploaded entries on the volume. All others follow [`TierSettings::local_retention`].
    pub fn set_local_retentions(self, retentions: HashMap<ShardUid, Duration>) {
        if let Some(tier) = self.registry.tier() {
            tier.state.lock().local_retentions = retentions;
        }
    }

    /// Fails if `shards` have records that the bucket of this process lacks. Otherwise remembers the bucket for the next start.
    ///
    /// Sends requests only if the bucket differs from that of the last start, so that a restart does not depend on the bucket.
    pub async fn check_bucket(self, shards: &[StoredShard]) -> Result<(), BucketMismatch> {
        let earlier = LastBucket::read(self.store())?;
        let current = self.registry.tier().map(|tier| LastBucket::of(tier));
        if earlier == current {
            return Ok(());
        }

        if let Some(earlier) = earlier {
            self.check_cold_ranges(shards, &earlier).await?;
        }
        Ok(LastBucket::write(self.store(), current).await?)
    }

    /// Fails unless the bucket of this process has the cold ranges that `shards` had in the bucket `earlier`.
    async fn check_cold_ranges(
        self,
        shards: &[StoredShard],
        earlier: &LastBucket,
    ) -> Result<(), BucketMismatch> {
        for stored in shards {
            let shard = self.registry.shard(stored.uid, stored.initial_state);
            // A log that cannot be loaded serves nothing.
            if shard.load().await.is_err() || shard.journal().cold_range().is_none() {
                continue;
            }

            let Some(tier) = self.registry.tier() else {
                return Err(BucketMismatch::NoBucket(earlier.to_string()));
            };
            if *earlier == LastBucket::OfRestore {
                break;
            }
            let checked = tier.check_whole_listing(shard.journal()).await;
            checked.map_err(|cause| other_bucket(earlier, tier, &cause))?;
        }
        Ok(())
    }

    /// Like [`Self::check_bucket`], for archived shards. Call it first, because that check replaces the remembered bucket.
    ///
    /// Checks only the streams with a log on this volume: the volume's copy may still list the archived shards of a deleted
    /// stream, whose chunks are gone.
    pub async fn check_bucket_of_archives(
        self,
        manifest: &ShardManifest,
    ) -> Result<(), BucketMismatch> {
        let Some(earlier) = LastBucket::read(self.store())? else {
            return Ok(());
        };
        if self
            .registry
            .tier()
            .is_some_and(|tier| LastBucket::of(tier) == earlier)
        {
            return Ok(());
        }

        let entries = manifest.catalog_copy().entries().await;
        let streams: HashSet<_> = entries
            .iter()
            .filter(|(uid, _)| manifest.has(**uid))
            .map(|(_, entry)| entry.stream_uid)
            .collect();
        let mut needed = manifest.archive_copy().all().clone();
        needed.retain(|_, stored| streams.contains(&stored.stream) && stored.archive.has_records());
        if needed.is_empty() {
            return Ok(());
        }

        let Some(tier) = self.registry.tier() else {
            return Err(BucketMismatch::NoBucket(earlier.to_string()));
        };
        let mut checks = Vec::new();
        for (uid, stored) in needed {
            checks.push(self.check_archive(tier, uid, stored.archive));
        }
        stream::iter(checks)
            .buffer_unordered(CONCURRENT_LISTINGS)
            .try_collect::<()>()
            .await
            .map_err(|cause| other_bucket(&earlier, tier, &cause))
    }

    async fn check_archive(
        self,
        tier: &Tier,
        uid: ShardUid,
        archive: Archive,
    ) -> Result<(), TierError> {
        let archives = self.registry.archives();
        let shard = Box::pin(archives.open(uid, archive, Timestamp::EPOCH)).await?;
        Box::pin(tier.check_whole_listing(shard.journal())).await
    }

    /// Stores a closed shard without a log, which the bucket serves up to `end`. Call it before the first use of the shard.
    /// Idempotent.
    pub async fn adopt_archived(
        self,
        uid: ShardUid,
        initial_state: InitialState,
        end: &ShardEnd,
    ) -> Result<(), LogError> {
        // From now on, a start without a bucket must fail, also if this process has none.
        if LastBucket::read(self.store())?.is_none() {
            LastBucket::write(self.store(), Some(LastBucket::OfRestore)).await?;
        }

        let shard = self.registry.shard(uid, initial_state);
        shard.group().adopt_archived(end).await
    }

    /// Whether a shard in the manifest of this disk has a cold range.
    pub async fn has_records_only_in_bucket(self) -> Result<bool, LogError> {
        for stored in self.registry.registered() {
            let shard = self.registry.shard(stored.uid, stored.initial_state);
            shard.load().await?;
            if shard.journal().cold_range().is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Why a read or an audit has not found unexpired records in the bucket.
    pub fn unreadable_in_bucket(self) -> Option<String> {
        let findings = self.registry.tier()?.findings(self.registry);
        findings
            .into_values()
            .map(|finding| finding.error.to_string())
            .min()
    }
}

fn other_bucket(earlier: &LastBucket, tier: &Tier, cause: &TierError) -> BucketMismatch {
    BucketMismatch::OtherBucket {
        earlier: earlier.to_string(),
        now: tier.bucket.url().to_owned(),
        cause: cause.to_string(),
    }
}
