//! Tiered storage: moves committed entries to the bucket, and reads them from there (ADR 29).
//!
//! ```text
//!  leader:       upload ─► chunk
//!  each replica: list ─► download and verify ─► offload: the local log starts later, the cold range grows
//!  reader:       cold ─► downloads ─► listing, footer, block
//! ```
//!
//! **Invariants:** no put waits for the bucket. A replica trims an unexpired entry only after it has itself read it back from
//! the bucket. Nothing here deletes an object. A listing never shows two histories of a shard's cold range.

mod archived;
mod audit;
mod backup;
mod cold;
mod downloads;
mod findings;
mod local;
mod lost;
mod metrics;
mod offload;
mod reads;
mod rounds;
mod upload;

#[cfg(test)]
mod gateway_test;
#[cfg(test)]
mod lost_test;
#[cfg(test)]
mod rollback_test;
#[cfg(test)]
mod tail_test;
#[cfg(test)]
mod tier_test;

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anabranch_backup::Activity;
use anabranch_bucket::{Bucket, BucketError};
use anabranch_domain::{ShardUid, Timestamp};
use anabranch_shard_api::{ReadError, ServerProblem};
use anabranch_store::LogError;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::Instant;

pub use self::audit::BucketMismatch;
use self::downloads::Downloads;
use self::findings::Finding;
pub use self::findings::ServedFrom;
use self::lost::Evidence;
use self::metrics::TierMetrics;
pub(crate) use self::reads::{SlowRead, locate, read, unread};
use self::rounds::Progress;
pub use self::rounds::{Round, TierTarget};
use crate::ShardRegistry;

#[derive(Clone, Copy, Debug)]
pub struct TierSettings {
    /// For shards without their own.
    pub local_retention: Duration,
    /// Half of it is for readers, and half for uploads and their verification.
    pub memory_bytes: usize,
    /// A chunk is full at this size.
    pub chunk_bytes: u64,
}

/// The bucket of a process, and what its shards have there.
pub struct Tier {
    bucket: Bucket,
    settings: TierSettings,
    downloads: Arc<Downloads>,
    /// A permit for each KiB.
    transfers: Semaphore,
    metrics: TierMetrics,
    state: Mutex<State>,
    /// Until a shard has lost entries, puts need no lock.
    had_loss: AtomicBool,
    findings_changed: Notify,
    backup_activity: Activity,
}

#[derive(Default)]
struct State {
    paused: Option<String>,
    local_retentions: HashMap<ShardUid, Duration>,
    progress: HashMap<ShardUid, Progress>,
    /// The open shards whose logs have lost entries that the bucket has.
    losses: HashMap<ShardUid, Evidence>,
    /// The shards that a round has rewound, with the leader's term. The newest restore point shows that only later.
    rewound: HashMap<ShardUid, Option<u64>>,
    /// No list is empty.
    unreadable: HashMap<ShardUid, Vec<Finding>>,
    /// When the next audit of a shard is due.
    audits: HashMap<ShardUid, Timestamp>,
    /// The shards whose finding or audit time the store lacks.
    unsaved: HashSet<ShardUid>,
    /// With the last of its shards.
    last_recheck: Option<(Instant, ShardUid)>,
}

#[derive(Clone, Debug, thiserror::Error)]
enum TierError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("the bucket has other entries than this replica, in {0}")]
    Diverged(String),
}

impl From<TierError> for ReadError {
    fn from(error: TierError) -> Self {
        match error {
            TierError::Log(error) => error.into(),
            TierError::Bucket(error) if error.is_damage() => Self::Damaged(error.to_string()),
            other => Self::Unavailable(other.to_string()),
        }
    }
}

impl ShardRegistry {
    /// Gives the shards a bucket. Only the first call counts.
    pub fn set_bucket(&self, bucket: Bucket, settings: TierSettings) -> &Arc<Tier> {
        self.shared().tier.get_or_init(|| {
            let half = settings.memory_bytes / 2;
            let tier = Arc::new(Tier {
                downloads: Downloads::new(bucket.clone(), Arc::clone(self.store()), half),
                bucket,
                settings,
                transfers: Semaphore::new(half.div_ceil(1_024).max(1)),
                metrics: TierMetrics::new(),
                state: Mutex::new(State::recalled(&**self.store())),
                findings_changed: Notify::new(),
                had_loss: AtomicBool::new(false),
                backup_activity: Activity::default(),
            });
            let archive = Arc::clone(&tier);
            self.damage().set_archive(Box::new(move |journal, index| {
                let tier = Arc::clone(&archive);
                Box::pin(async move { tier.copy_of(&journal, index).await })
            }));
            tier
        })
    }

    pub fn tier(&self) -> Option<&Arc<Tier>> {
        self.shared().tier.get()
    }

    /// Sets how long shards keep uploaded entries on the volume. All others follow [`TierSettings::local_retention`].
    pub fn set_local_retentions(&self, retentions: HashMap<ShardUid, Duration>) {
        if let Some(tier) = self.tier() {
            tier.lock().local_retentions = retentions;
        }
    }
}

impl Tier {
    pub fn bucket(&self) -> &Bucket {
        &self.bucket
    }

    /// Of the uploads for restore points, and of the downloads for a restore.
    pub fn backup_activity(&self) -> &Activity {
        &self.backup_activity
    }

    /// With a reason, nothing is uploaded and nothing leaves the volume for the bucket. Reads continue.
    pub fn pause(&self, reason: Option<String>) {
        self.lock().paused = reason;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for memory for a transfer. One that is larger than the budget runs alone.
    async fn reserve(&self, bytes: u64) -> SemaphorePermit<'_> {
        let kib = bytes.min(self.settings.memory_bytes as u64 / 2) / 1_024;
        let permits = self
            .transfers
            .acquire_many(u32::try_from(kib).unwrap_or(u32::MAX));
        permits.await.expect("the semaphore is never closed")
    }

    pub(crate) fn problems(&self, registry: &ShardRegistry) -> Vec<ServerProblem> {
        let state = self.lock();
        let lost = state.losses.keys().map(|shard| {
            ServerProblem::error(
                "Puts fail, because the bucket has other entries than the volume.".to_owned(),
                "The volume is an older copy. Restore from the bucket, or split the shard to continue without the lost records.",
            )
            .in_shard(*shard)
        });
        let mut problems: Vec<_> = lost.collect();
        let others = state.progress.iter();
        let mut others = others.filter(|(shard, _)| !state.losses.contains_key(shard));
        let of_bucket = others.find_map(|(_, progress)| progress.lasting_failure());
        problems.extend(of_bucket.map(|error| {
            ServerProblem::warning(
                format!("Records cannot be moved to the bucket: {error}."),
                "They stay on the volume, and puts fail when it is full.",
            )
        }));
        drop(state);
        problems.extend(self.downloads.refusal().map(|error| {
            ServerProblem::error(
                format!("Old records cannot be read: {error}."),
                "Consumers that need them fail, and skip nothing. They continue when the bucket serves the objects.",
            )
        }));
        for (shard, (_, error)) in self.findings(registry) {
            let advice =
                "Put the object back, from a copy of the bucket or from its object versioning.";
            let problem = ServerProblem::error(format!("Records cannot be read: {error}."), advice);
            problems.push(problem.in_shard(shard));
        }
        problems
    }
}

impl fmt::Debug for Tier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tier").field(&self.bucket).finish()
    }
}
