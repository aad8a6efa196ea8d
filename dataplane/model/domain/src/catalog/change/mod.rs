//! All changes of the catalog: one variant for each control-plane operation of the API, and one for each internal step
//! that completes an operation. A change contains all its inputs, including new IDs, so that applying it is
//! deterministic.

mod capacity;
mod consumers;
mod create_stream;
mod delete_stream;
mod encryption;
mod handover;
mod manifest;
mod merge_shards;
mod monitoring;
mod purge_stream;
mod queues;
mod replace_shards;
mod reshard_operations;
mod resource_policy;
mod retention;
mod set_shard_boundaries;
mod shard_expired;
mod split_shard;
mod tagging;
mod update_account_settings;
mod update_shard_count;

pub use capacity::{
    UpdateMaxRecordSize, UpdateStreamMode, UpdateStreamRecordDistribution,
    UpdateStreamWarmThroughput,
};
pub use consumers::{ConsumerBecameActive, ConsumerDeleted, DeregisterConsumer, RegisterConsumer};
pub use create_stream::{CreateStream, StreamBecameActive};
pub use delete_stream::{DeleteStream, StreamDeleted};
pub use encryption::{StartStreamEncryption, StopStreamEncryption};
pub use handover::Handover;
pub use manifest::{CreateConfiguredStream, SetManifestSettings, SetManifestValues};
pub use merge_shards::MergeShards;
pub use monitoring::{DisableEnhancedMonitoring, EnableEnhancedMonitoring};
pub use purge_stream::PurgeStream;
pub use queues::{CreateQueue, DeadLetters, DeleteQueue, UpdateQueue};
pub use replace_shards::ReplaceShards;
pub use reshard_operations::{BeginOperations, FinishOperations, FinishedOperation, NewOperation};
pub use resource_policy::{DeleteResourcePolicy, PutResourcePolicy};
pub use retention::{DecreaseRetention, IncreaseRetention};
pub use set_shard_boundaries::SetShardBoundaries;
pub use shard_expired::ShardExpired;
pub use split_shard::SplitShard;
pub use tagging::{AddTags, RemoveTags};
pub use update_account_settings::UpdateAccountSettings;
pub use update_shard_count::{ScaleStream, UpdateShardCount};

use super::edit::CatalogEdit;
use super::{
    ChangeError, ObjectKey, RecentUses, Reshard, ReshardKind, ReshardStatus, Snapshot, Stream,
    StreamStatus,
};
use crate::quota::OPEN_SHARDS_MAX;
use crate::{ConsumerName, QueueId, StreamName, Timestamp};

/// A stream, consumer or queue, as the target of tags and policies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resource {
    Stream(StreamName),
    Consumer {
        stream: StreamName,
        consumer: ConsumerName,
        /// When the consumer was registered, in seconds. Part of its ARN.
        created_secs: u64,
    },
    Queue(QueueId),
}

macro_rules! changes {
    ($($(#[$doc:meta])* $variant:ident,)*) => {
        /// A change of the catalog.
        #[derive(Clone, Debug)]
        pub enum Change {
            $($(#[$doc])* $variant($variant),)*
        }

        impl Change {
            pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
                match self {
                    $(Self::$variant(change) => change.apply(edit, now),)*
                }
            }
        }

        $(impl From<$variant> for Change {
            fn from(change: $variant) -> Self {
                Self::$variant(change)
            }
        })*
    };
}

changes! {
    CreateStream,
    CreateConfiguredStream,
    SetManifestSettings,
    SetManifestValues,
    /// All shards of a new stream are ready.
    StreamBecameActive,
    DeleteStream,
    /// The data of a deleted stream is gone.
    StreamDeleted,
    PurgeStream,
    /// `IncreaseStreamRetentionPeriod`.
    IncreaseRetention,
    /// `DecreaseStreamRetentionPeriod`.
    DecreaseRetention,
    /// `AddTagsToStream` and `TagResource`.
    AddTags,
    /// `RemoveTagsFromStream` and `UntagResource`.
    RemoveTags,
    EnableEnhancedMonitoring,
    DisableEnhancedMonitoring,
    StartStreamEncryption,
    StopStreamEncryption,
    UpdateStreamMode,
    UpdateStreamWarmThroughput,
    UpdateMaxRecordSize,
    /// `UpdateStreamRecordDistributionStrategy`.
    UpdateStreamRecordDistribution,
    UpdateAccountSettings,
    PutResourcePolicy,
    DeleteResourcePolicy,
    /// `RegisterStreamConsumer`.
    RegisterConsumer,
    /// A new consumer can subscribe.
    ConsumerBecameActive,
    /// `DeregisterStreamConsumer`.
    DeregisterConsumer,
    /// A deregistered consumer can be removed.
    ConsumerDeleted,
    CreateQueue,
    UpdateQueue,
    DeleteQueue,
    SplitShard,
    MergeShards,
    UpdateShardCount,
    /// The server itself changes the number of shards.
    ScaleStream,
    /// The server itself changes the boundaries between shards.
    SetShardBoundaries,
    /// Splits and merges of a reshard start: the catalog gets their child shards.
    BeginOperations,
    /// Splits and merges of a reshard are complete: the child shards open.
    FinishOperations,
    /// The stream was restored from a backup.
    ReplaceShards,
    /// All records of a closed shard have expired.
    ShardExpired,
}

impl Snapshot {
    /// Returns the snapshot after `change`, and the objects to store or delete. The current snapshot does not change.
    pub fn apply(
        &self,
        change: &Change,
        now: Timestamp,
    ) -> Result<(Self, Vec<ObjectKey>), ChangeError> {
        let mut edit = CatalogEdit::of(self);
        change.apply(&mut edit, now)?;
        Ok(edit.finish())
    }

    /// How many more open shards the account may have.
    pub fn shards_left(&self) -> u32 {
        let ShardUsage { open, limit } = ShardUsage::of(self);
        limit.saturating_sub(u32::try_from(open).unwrap_or(u32::MAX))
    }
}

/// Adds a reshard and marks the stream as `UPDATING`. The splits and merges follow as separate changes.
fn begin_reshard(
    edit: &mut CatalogEdit,
    mut stream: Stream,
    kind: ReshardKind,
    reason: &str,
    now: Timestamp,
) -> Result<(), ChangeError> {
    // The children of a shard would not get its replicated state.
    if stream.name.is_internal() {
        return Err(ChangeError::InternalStream {
            stream: stream.name,
        });
    }
    let id = stream.next_reshard;
    stream.next_reshard = id.next();
    let mut reshard = Reshard {
        id,
        kind,
        reason: reason.to_owned(),
        created: now,
        status: ReshardStatus::Running,
        shard_count_before: stream.open_shard_count(),
        running: Vec::new(),
        operations_done: 0,
    };
    if crate::reshard::next_operations(&stream, &reshard).is_empty() {
        // The shards already have the requested form.
        reshard.status = ReshardStatus::Done { finished_at: now };
    } else {
        stream.status = StreamStatus::Updating;
    }
    edit.put_reshard(&mut stream, reshard);
    edit.put_stream(stream);
    Ok(())
}

/// Checks the account's shard limit. An account above its limit may still remove shards.
fn check_shard_limit(edit: &CatalogEdit, additional: u32) -> Result<(), ChangeError> {
    let ShardUsage { open, limit } = ShardUsage::of(&edit.snapshot);
    if additional > 0 && open + u64::from(additional) > u64::from(limit) {
        return Err(ChangeError::ShardLimit {
            open,
            limit,
            additional,
        });
    }
    Ok(())
}

/// How much of its shard limit an account uses.
struct ShardUsage {
    /// The open shards, and those that running reshards have yet to add.
    open: u64,
    limit: u32,
}

impl ShardUsage {
    fn of(snapshot: &Snapshot) -> Self {
        let account_limit = snapshot.limits.shards_per_account;
        let updating = snapshot
            .streams
            .values()
            .filter(|stream| stream.status == StreamStatus::Updating);
        let planned = updating.filter_map(|stream| {
            let reshard = stream.running_reshard()?;
            let target = match &reshard.kind {
                // AWS's limit does not count the shards that `UpdateShardCount` has yet to add. Without that limit they
                // count, because nothing else keeps several streams from growing to the maximum at the same time.
                ReshardKind::Uniform { target } if account_limit.is_none() => *target,
                ReshardKind::Boundaries { added, removed } => {
                    let after_splits = reshard.shard_count_before as usize + added.len();
                    u32::try_from(after_splits.checked_sub(removed.len())?).ok()?
                }
                _ => return None,
            };
            target.checked_sub(stream.open_shard_count())
        });
        Self {
            open: snapshot.totals().open_shards + planned.map(u64::from).sum::<u64>(),
            limit: account_limit.unwrap_or(OPEN_SHARDS_MAX),
        }
    }
}

/// How many past uses a quota requires to be stored; without a quota, none.
fn stored_uses_max(quota: Option<u32>) -> usize {
    quota.map_or(0, |limit| usize::try_from(limit).unwrap_or(usize::MAX))
}

/// A daily quota that allows no further use.
struct ExhaustedQuota {
    uses: u32,
    limit: u32,
}

/// Returns `None` if there is no quota, or if it allows another use.
fn exhausted_quota(
    recent: &RecentUses,
    quota: Option<u32>,
    now: Timestamp,
) -> Option<ExhaustedQuota> {
    let limit = quota?;
    let uses = u32::try_from(recent.count_at(now)).unwrap_or(u32::MAX);
    (uses >= limit).then_some(ExhaustedQuota { uses, limit })
}
