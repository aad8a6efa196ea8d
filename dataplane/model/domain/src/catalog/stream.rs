//! A stream with its settings, shards and consumers. The module `change` has the rules for changing it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use strum::{AsRefStr, Display, EnumString};

use super::{
    Consumer, ConsumerStatus, Purge, PurgeEnd, Queue, RecentUses, Reshard, ReshardId,
    ReshardStatus, Shard, ShardLevelMetric, ShardStatus, Tags,
};
use crate::lineage::{InvalidShardRanges, OpenShards};
use crate::retention::{CLOCK_SKEW_MAX, trim_horizon};
use crate::tiering::Archive;
use crate::{ConsumerName, KeyId, QueueName, ShardId, StreamName, StreamUid, Timestamp, quota};

/// The status of a stream in AWS's API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, Display)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE")]
pub enum StreamStatus {
    /// The shards are being created.
    Creating,
    Active,
    /// A reshard is running. The stream serves reads and writes.
    Updating,
    Deleting,
}

/// The capacity mode of a stream: determines whether the user or the server selects the number of shards.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, Display, EnumString,
)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE")]
pub enum StreamMode {
    /// The user selects the number of shards.
    #[default]
    Provisioned,
    /// The server adapts the number of shards to the load.
    OnDemand,
}

/// How records are distributed over the shards.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, AsRefStr, EnumString,
)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE")]
pub enum RecordDistribution {
    /// By partition key or explicit hash key.
    #[default]
    UserPartitionKey,
    /// Evenly; the server ignores the keys.
    Auto,
}

/// The replicas that serve enhanced fan-out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum FanOutSource {
    /// The leader of each shard.
    #[default]
    Leader,
    /// All replicas, in rotation.
    AnyReplica,
}

/// The shard IDs that a restore from a backup has skipped. The stream may have used them after the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostShards {
    /// The random ID of the restore.
    pub restore: u64,
    pub start: ShardId,
    /// The first ID that is not skipped.
    pub end: ShardId,
}

/// What the last applied manifest has stated. A manifest that repeats a value does not undo what the API has done since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestValues {
    /// `None` also if the number of shards follows the traffic.
    pub shards: Option<u32>,
    pub retention_hours: Option<u32>,
}

impl ManifestValues {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A stream. Its shards, consumers and reshards are stored as separate objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stream {
    pub name: StreamName,
    /// Distinguishes the stream from earlier and later ones with the same name.
    pub uid: StreamUid,
    /// When `CreateStream` was accepted.
    pub created: Timestamp,
    pub status: StreamStatus,
    #[serde(default)]
    pub mode: StreamMode,
    pub retention_hours: u32,
    /// The key that encrypts new records; `None`: no encryption.
    #[serde(default)]
    pub encryption: Option<KeyId>,
    #[serde(default)]
    pub shard_level_metrics: BTreeSet<ShardLevelMetric>,
    #[serde(default)]
    pub tags: Tags,
    /// The policy document as the user sent it. It grants access to other users and accounts.
    #[serde(default)]
    pub resource_policy: Option<String>,
    /// Maximum size of a record's data, in KiB. The partition key does not count.
    #[serde(default = "default_max_record_size_kib")]
    pub max_record_size_kib: u32,
    /// The write throughput that an on-demand stream can serve at once, in MiB/s.
    #[serde(default)]
    pub warm_throughput_mibps: Option<u32>,
    #[serde(default)]
    pub record_distribution: RecordDistribution,
    /// The settings of an applied manifest that the Kinesis API lacks, such as autoscaling. The crate `catalog` reads them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest_settings: Option<serde_json::Value>,
    #[serde(default, skip_serializing_if = "ManifestValues::is_empty")]
    pub manifest_values: ManifestValues,
    /// The replicas that serve enhanced fan-out. Only the catalog of a cluster sets this, so it is not stored here.
    #[serde(skip)]
    pub fan_out_source: FanOutSource,
    /// The ID of the next shard. It only increases, so shard IDs are never reused.
    pub next_shard: ShardId,
    /// One entry for each restore, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_shards: Vec<LostShards>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purge: Option<Purge>,
    /// The number of the next reshard.
    #[serde(default)]
    pub next_reshard: ReshardId,
    /// The epoch of the last started reshard operation. Each operation gets a greater one.
    #[serde(default)]
    pub epoch: u64,
    /// Past calls of `UpdateShardCount`.
    #[serde(default)]
    pub shard_count_updates: RecentUses,
    /// Past mode switches.
    #[serde(default)]
    pub mode_switches: RecentUses,
    /// Past calls of `StartStreamEncryption`.
    #[serde(default)]
    pub encryption_starts: RecentUses,
    /// Past calls of `StopStreamEncryption`. The last one stays, however old it is.
    #[serde(default)]
    pub encryption_stops: RecentUses,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub queues: BTreeMap<QueueName, Queue>,
    /// All shards that may still have records, open or closed.
    #[serde(skip)]
    pub shards: OrdMap<ShardId, Arc<Shard>>,
    /// The registered consumers (enhanced fan-out).
    #[serde(skip)]
    pub consumers: OrdMap<ConsumerName, Arc<Consumer>>,
    /// The running reshard and the last completed ones.
    #[serde(skip)]
    pub reshards: OrdMap<ReshardId, Arc<Reshard>>,
    /// The routing table, derived from `shards`.
    #[serde(skip)]
    pub open_shards: Arc<OpenShards>,
}

const fn default_max_record_size_kib() -> u32 {
    quota::RECORD_SIZE_KIB_DEFAULT
}

impl Stream {
    /// Whether the stream serves reads and writes.
    pub const fn is_serving(&self) -> bool {
        matches!(self.status, StreamStatus::Active | StreamStatus::Updating)
    }

    /// Whether the stream is encrypted, or was so within its retention period before `now`.
    pub fn may_have_encrypted_records(&self, now: Timestamp) -> bool {
        let last_start = self.encryption_starts.times().iter().max();
        let last_stop = self.encryption_stops.times().iter().max();
        let horizon = trim_horizon(now, self.retention_hours);
        // In a cluster, the operator notes the stop only after the spec has changed.
        self.encryption.is_some()
            || last_start > last_stop
            || last_stop.is_some_and(|stop| stop.plus(CLOCK_SKEW_MAX) >= horizon)
    }

    pub fn open_shard_count(&self) -> u32 {
        self.open_shards.len()
    }

    /// Whether `shard` may have been created after a backup, and lost when that backup was restored.
    pub fn has_lost(&self, shard: ShardId) -> bool {
        // An earlier restore of the same backup may have chosen greater IDs.
        let is_unused = shard >= self.next_shard;
        let mut lost = self.lost_shards.iter();
        lost.any(|lost| is_unused || (lost.start..lost.end).contains(&shard))
    }

    /// The purge of all records before `ends`, which must have every shard that is not closed.
    pub fn purge_until(
        &self,
        ends: impl IntoIterator<Item = (ShardId, PurgeEnd)>,
        now: Timestamp,
    ) -> Purge {
        let last_closing = self.shards.values().filter_map(|it| it.closed_at()).max();
        self.purge_with(ends, last_closing, now)
    }

    fn purge_with(
        &self,
        ends: impl IntoIterator<Item = (ShardId, PurgeEnd)>,
        last_closing: Option<Timestamp>,
        time: Timestamp,
    ) -> Purge {
        // `self.next_shard` also counts the children of a reshard that `self.shards` does not show yet.
        let newest = self.shards.get_max().map(|(id, _)| *id);
        let next_shard = newest.and_then(|id| id.checked_add(1));
        let next_shard = next_shard.unwrap_or(ShardId::FIRST);
        let restore = self.last_restore();
        Purge::new(self.uid, restore, next_shard, ends, last_closing, time)
    }

    /// The purge of the records that arrived before `time`. `ends` must have the log index and the ordinal at which they end,
    /// for all shards that reach that time. It covers a shard that has closed earlier as a whole, and keeps what the last purge covers.
    pub fn purge_before(
        &self,
        ends: impl IntoIterator<Item = (ShardId, (u64, u64))>,
        time: Timestamp,
    ) -> Purge {
        let last_arrival = time.minus(Duration::from_millis(1));
        let ends = ends.into_iter().map(|(shard, (log_index, ordinal))| {
            let end = PurgeEnd {
                log_index,
                ordinal,
                last_arrival,
            };
            (shard, end)
        });
        let mut purge = self.purge_with(ends, Some(last_arrival), time);
        purge.before = Some(time);
        (self.purge.as_ref()).map_or(purge.clone(), |last| purge.merge(last))
    }

    /// Like [`Self::removed_before`], but after a purge of all records it is the time of that purge, and not of its last record.
    pub fn complete_since(&self, now: Timestamp) -> Timestamp {
        let emptied_at = self.purge.as_ref().and_then(Purge::emptied_at);
        (self.removed_before(now)).max(emptied_at.unwrap_or(Timestamp::EPOCH))
    }

    /// The last purge, and the drop of the records that arrived before `time`.
    pub fn drop_before(&self, time: Timestamp) -> Purge {
        let drop = Purge::dropping(self.uid, self.last_restore(), time);
        self.purge.as_ref().unwrap_or(&drop).merge(&drop)
    }

    /// Records that arrived before this time have expired, because the stream had its maximum size.
    pub fn dropped_before(&self) -> Timestamp {
        let time = self.purge.as_ref().and_then(|it| it.dropped_before);
        time.unwrap_or(Timestamp::EPOCH)
    }

    /// No purged record arrived at this time or later. Each purge that removes records moves it on.
    pub fn purged_before(&self) -> Timestamp {
        let last = self.purge.as_ref().map(Purge::last_arrival);
        last.filter(|time| *time > Timestamp::EPOCH)
            .map_or(Timestamp::EPOCH, |time| time.plus(Duration::from_millis(1)))
    }

    /// Records that arrived before this time are gone: they have expired, were dropped for the maximum size, or were purged.
    pub fn removed_before(&self, now: Timestamp) -> Timestamp {
        let retention = Duration::from_hours(self.retention_hours.into());
        (now.minus(retention))
            .max(self.dropped_before())
            .max(self.purged_before())
    }

    fn last_restore(&self) -> Option<u64> {
        self.lost_shards.last().map(|it| it.restore)
    }

    /// Where the purged records of `shard` end. `None` if it has none.
    pub fn purge_end(&self, shard: &Shard) -> Option<PurgeEnd> {
        self.purge.as_ref()?.end_in(shard)
    }

    /// The archive of `shard` without its purged and dropped records.
    pub fn unpurged_archive(&self, shard: &Shard) -> Option<Archive> {
        let mut archive = shard.archive?;
        // An archive with later records was made after the purge, from a log that had carried it out.
        if let Some(end) = self.purge_end(shard)
            && archive.last_arrival <= end.last_arrival
        {
            let purged_until = end.log_index.min(archive.end_index);
            archive.start_index = archive.start_index.max(purged_until);
        }
        let before = self.purge.as_ref().and_then(|it| it.before);
        archive.expired_before = (archive.expired_before)
            .max(self.dropped_before())
            .max(before.unwrap_or(Timestamp::EPOCH));
        if archive.last_arrival < archive.expired_before {
            archive.start_index = archive.end_index;
        }
        Some(archive)
    }

    pub fn running_reshard(&self) -> Option<&Arc<Reshard>> {
        self.reshards
            .values()
            .rev()
            .find(|reshard| reshard.status == ReshardStatus::Running)
    }

    /// Maximum size of a record's data, in bytes.
    pub const fn max_record_size_bytes(&self) -> u64 {
        self.max_record_size_kib as u64 * 1024
    }

    pub(super) fn creating_consumer_count(&self) -> u32 {
        count(
            self.consumers
                .values()
                .filter(|consumer| consumer.status == ConsumerStatus::Creating),
        )
    }

    /// Derives `open_shards` from `shards`. Fails if the ranges have gaps or overlaps.
    pub(super) fn rebuild_open_shards(&mut self) -> Result<(), InvalidShardRanges> {
        let is_being_created = self
            .shards
            .values()
            .all(|shard| shard.status == ShardStatus::Creating);
        self.open_shards = if is_being_created {
            Arc::default()
        } else {
            let routable = self
                .shards
                .values()
                .filter(|shard| shard.status.is_routable());
            Arc::new(OpenShards::new(
                routable.map(|shard| (shard.range, shard.id)),
            )?)
        };
        Ok(())
    }
}

/// Counts items whose number a quota keeps far below 2^32.
pub(super) fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}
