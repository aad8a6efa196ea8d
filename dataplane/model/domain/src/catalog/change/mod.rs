//! All changes of the catalog: one variant for each control-plane operation of the API, and one for each internal step
//! that completes an operation. A change contains all its inputs, including new IDs, so that applying it is
//! deterministic.

mod capacity;
mod consumers;
mod create_stream;
mod delete_stream;
mod encryption;
mod handover;
mod merge_shards;
mod monitoring;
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
pub use merge_shards::MergeShards;
pub use monitoring::{DisableEnhancedMonitoring, EnableEnhancedMonitoring};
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
use super::{ChangeError, Reshard, ReshardKind, ReshardStatus, Snapshot, Stream, StreamStatus};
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
    /// All shards of a new stream are ready.
    StreamBecameActive,
    DeleteStream,
    /// The data of a deleted stream is gone.
    StreamDeleted,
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

/// Adds a reshard and marks the stream as `UPDATING`. The splits and merges follow as separate changes.
fn begin_reshard(
    edit: &mut CatalogEdit,
    mut stream: Stream,
    kind: ReshardKind,
    reason: &str,
    now: Timestamp,
) {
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
}

/// Checks the account's shard limit. An account above its limit may still remove shards.
fn check_shard_limit(edit: &CatalogEdit, additional: u32) -> Result<(), ChangeError> {
    let (open, limit) = shards_and_limit(&edit.snapshot);
    if additional > 0 && open + u64::from(additional) > u64::from(limit) {
        return Err(ChangeError::ShardLimit {
            open,
            limit,
            additional,
        });
    }
    Ok(())
}

/// The shards that count towards the account's limit, and that limit.
fn shards_and_limit(snapshot: &Snapshot) -> (u64, u32) {
    let open = snapshot.totals().open_shards;
    match snapshot.limits.shards_per_account {
        Some(limit) => (open + planned_shards(snapshot, false), limit),
        // No other limit keeps several streams from growing to the maximum at the same time.
        None => (open + planned_shards(snapshot, true), OPEN_SHARDS_MAX),
    }
}

impl Snapshot {
    /// How many more open shards the account may have.
    pub fn shards_left(&self) -> u32 {
        let (open, limit) = shards_and_limit(self);
        limit.saturating_sub(u32::try_from(open).unwrap_or(u32::MAX))
    }
}

/// The shards that running reshards have yet to add. AWS's limit does not count those of `UpdateShardCount`.
fn planned_shards(snapshot: &Snapshot, counts_uniform: bool) -> u64 {
    let streams = snapshot.streams.values();
    let updating = streams.filter(|stream| stream.status == StreamStatus::Updating);
    let planned = updating.filter_map(|stream| match &stream.running_reshard()?.kind {
        ReshardKind::Uniform { target } if counts_uniform => {
            target.checked_sub(stream.open_shard_count())
        }
        ReshardKind::Boundaries { added, removed } => {
            let before = stream.running_reshard()?.shard_count_before as usize;
            let target = (before + added.len()).checked_sub(removed.len())?;
            u32::try_from(target)
                .ok()?
                .checked_sub(stream.open_shard_count())
        }
        _ => None,
    });
    planned.map(u64::from).sum()
}

/// How many past uses a quota requires to be stored; without a quota, none.
fn stored_uses_max(quota: Option<u32>) -> usize {
    quota.map_or(0, |limit| usize::try_from(limit).unwrap_or(usize::MAX))
}

/// The uses so far and the quota, if the quota is exhausted.
fn exhausted_quota(
    uses: &super::RecentUses,
    quota: Option<u32>,
    now: Timestamp,
) -> Option<(u32, u32)> {
    let limit = quota?;
    let uses = u32::try_from(uses.count_at(now)).unwrap_or(u32::MAX);
    (uses >= limit).then_some((uses, limit))
}
