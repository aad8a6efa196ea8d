//! Checks that the bucket still has the cold ranges: when the process starts with another bucket, and once a day.

use std::sync::Arc;
use std::time::Duration;

use anabranch_bucket::CHUNKS_PAGE;
use anabranch_domain::tiering::covered_end;
use anabranch_domain::{InitialState, ShardUid, Timestamp};
use anabranch_raft::Journal;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, LogError, StoreError, WriteSet, commit};

use super::cold::{Boundary, Cold, missing};
use super::{Tier, TierError};
use crate::ShardRegistry;

/// The location of the bucket that the volume last used, as text.
pub(super) const BUCKET_KEY: &str = "object-store";
/// In place of a location, until the first start after a restore.
const RESTORED_FROM: &str = "of the restore";
/// Each listing costs money. Readers find the start of a range themselves, and restore points take the leader's.
const EXPIRY_INTERVAL: Duration = Duration::from_hours(6);
const AUDIT_INTERVAL: Duration = Duration::from_hours(24);
/// The time of an audit that is due at once, also on a follower.
pub(super) const OWED: Timestamp = Timestamp::EPOCH;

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

/// When the checks of a shard last ran.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Audit {
    /// The trim horizon at the last scan for expired chunks.
    expired_before: Timestamp,
    /// Where the running audit continues.
    next_index: Option<u64>,
}

impl Audit {
    pub(super) const fn is_running(&self) -> bool {
        self.next_index.is_some()
    }
}

/// Each shard has its time of day, so that restarts do not postpone its audit.
fn next_audit(shard: ShardUid, now: Timestamp) -> Timestamp {
    let day = AUDIT_INTERVAL.as_millis();
    let passed = (shard.to_bits() % day + u128::from(now.as_millis())) % day;
    let left = u64::try_from(day - passed).expect("at most a day");
    now.plus(Duration::from_millis(left))
}

impl Tier {
    /// Takes the next step of the checks that are due.
    pub(super) async fn audit(
        &self,
        journal: &Arc<Journal>,
        (now, is_leader): (Timestamp, bool),
        audit: &mut Audit,
    ) -> Result<(), TierError> {
        let Some(range) = journal.cold_range() else {
            return Ok(());
        };
        let next = next_audit(journal.shard(), now);
        let entries =
            (journal.visible()).map_or(0, |it| it.start.saturating_sub(range.start_index));
        // The last leader may have known of a gap. The checks of the backup find one among fewer chunks.
        let first = if entries > CHUNKS_PAGE as u64 {
            now
        } else {
            next
        };
        let due_at = {
            let mut state = self.lock();
            let known = state.audits.get(&journal.shard()).copied();
            if is_leader {
                // A clock that was ahead must not postpone it.
                let due_at = known.unwrap_or(first).min(next);
                state.schedule_audit(journal.shard(), due_at);
                Some(due_at)
            } else {
                known.filter(|it| *it == OWED)
            }
        };
        if audit.is_running() || due_at.is_some_and(|it| it <= now) {
            audit.next_index = match self
                .check_listing(journal, audit.next_index.unwrap_or(0))
                .await?
            {
                Listing::ContinuesAt(index) => Some(index),
                Listing::Complete => None,
                Listing::Lacks(index) => {
                    self.note_unreadable(journal.shard(), index, &missing(journal.shard(), index));
                    None
                }
            };
            if audit.next_index.is_none() {
                self.lock().schedule_audit(journal.shard(), next);
            }
        } else if is_leader && audit.expired_before.plus(EXPIRY_INTERVAL) <= range.expired_before {
            self.pass_expired(journal).await?;
            audit.expired_before = range.expired_before;
        }
        Ok(())
    }

    pub(super) async fn pass_expired(
        &self,
        journal: &Arc<Journal>,
    ) -> Result<Option<Boundary>, TierError> {
        if let Some(boundary) = Boundary::of(journal).await? {
            let cold = Cold {
                tier: self,
                journal,
                boundary,
            };
            cold.pass_expired_chunks().await?;
        }
        Ok(Boundary::of(journal).await?)
    }

    /// Checks one listing of the cold range, from `index` or from its start.
    pub(super) async fn check_listing(
        &self,
        journal: &Arc<Journal>,
        index: u64,
    ) -> Result<Listing, TierError> {
        let Some(boundary) = self.pass_expired(journal).await? else {
            return Ok(Listing::Complete);
        };
        let Boundary { range, local, .. } = boundary;
        let cold = Cold {
            tier: self,
            journal,
            boundary,
        };
        let from = index.max(range.start_index);
        let chunks = self
            .bucket
            .whole_chunks(journal.shard(), from, CHUNKS_PAGE)
            .await?;
        let end = covered_end(&chunks, from);
        self.note_listed(journal.shard(), from..end);
        let has_all_records = chunks
            .iter()
            .any(|it| it.end_index == end && it.next_ordinal >= local.ordinal);
        Ok(if end >= local.log_index || has_all_records {
            Listing::Complete
        } else if end > from || cold.pass_deleted(end).await? {
            Listing::ContinuesAt(end)
        } else {
            Listing::Lacks(end)
        })
    }

    pub(super) async fn check_whole_listing(
        &self,
        journal: &Arc<Journal>,
    ) -> Result<(), TierError> {
        let mut index = 0;
        loop {
            match self.check_listing(journal, index).await? {
                Listing::ContinuesAt(next) => index = next,
                Listing::Complete => return Ok(()),
                Listing::Lacks(index) => {
                    let error = missing(journal.shard(), index);
                    self.note_unreadable(journal.shard(), index, &error);
                    return Err(error.into());
                }
            }
        }
    }
}

pub(super) enum Listing {
    Complete,
    ContinuesAt(u64),
    Lacks(u64),
}

impl ShardRegistry {
    /// Fails if `shards` have records that the bucket of this process lacks. Asks the bucket only if it is another than at the
    /// last start, so that a restart does not depend on it.
    pub async fn check_bucket(
        &self,
        shards: &[(ShardUid, InitialState)],
    ) -> Result<(), BucketMismatch> {
        let key = CatalogKey::Installation(BUCKET_KEY.to_owned()).encode();
        let earlier = self.store().get(Family::Catalog, &key)?;
        let earlier = earlier.map(|it| String::from_utf8_lossy(&it).into_owned());
        let now = self.tier().map(|it| it.bucket.url());
        if earlier.as_deref() == now {
            return Ok(());
        }
        for (uid, initial_state) in earlier.iter().flat_map(|_| shards) {
            let shard = self.shard(*uid, *initial_state);
            // A log that cannot be loaded serves nothing.
            if shard.load().await.is_err() || shard.journal().cold_range().is_none() {
                continue;
            }
            let earlier = earlier.clone().unwrap_or_default();
            let Some(tier) = self.tier() else {
                return Err(BucketMismatch::NoBucket(earlier));
            };
            if earlier == RESTORED_FROM {
                break;
            }
            let checked = tier.check_whole_listing(shard.journal()).await;
            checked.map_err(|cause| BucketMismatch::OtherBucket {
                earlier,
                now: tier.bucket.url().to_owned(),
                cause: cause.to_string(),
            })?;
        }
        let mut set = WriteSet::new();
        match now {
            Some(url) => set.put_critical(Family::Catalog, key, url.as_bytes().to_vec()),
            None => set.delete(Family::Catalog, key),
        };
        Ok(commit(&**self.store(), set).await?)
    }

    /// Makes a start without a bucket fail, also if this process has none.
    pub(super) async fn note_bucket_needed(&self) -> Result<(), StoreError> {
        let key = CatalogKey::Installation(BUCKET_KEY.to_owned()).encode();
        if self.store().get(Family::Catalog, &key)?.is_some() {
            return Ok(());
        }
        let mut set = WriteSet::new();
        set.put_critical(Family::Catalog, key, RESTORED_FROM.as_bytes());
        commit(&**self.store(), set).await
    }

    /// Whether a shard in the manifest of this disk has a cold range.
    pub async fn has_records_only_in_bucket(&self) -> Result<bool, LogError> {
        for (uid, initial_state) in self.registered() {
            let shard = self.shard(uid, initial_state);
            shard.load().await?;
            if shard.journal().cold_range().is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
