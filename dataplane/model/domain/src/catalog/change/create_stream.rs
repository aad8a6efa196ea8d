//! `CreateStream`, and the change that follows when all shards are ready.

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use imbl::OrdMap;

use super::capacity::{check_record_size, check_warm_throughput};
use super::{CatalogEdit, check_shard_limit};
use crate::catalog::{
    ChangeError, FanOutSource, ManifestValues, RecentUses, RecordDistribution, ReshardId, Shard,
    ShardStatus, Stream, StreamMode, StreamStatus, Tags, tags,
};
use crate::quota::{self, Limits};
use crate::{HashKeyRange, ShardId, ShardUid, StreamName, StreamUid, Timestamp};

/// How long before its stream a new shard is created, as on AWS. The first record's sequence number must be greater
/// than the shard's starting number, and with this margin its time need not be in the future.
const SHARD_HEAD_START: Duration = Duration::from_secs(2);

/// Creates a stream.
#[derive(Clone, Debug)]
pub struct CreateStream {
    pub name: StreamName,
    pub uid: StreamUid,
    pub mode: StreamMode,
    /// One ID per shard; [`Self::shard_count`] returns the number.
    pub shard_uids: Vec<ShardUid>,
    pub tags: Tags,
    /// `None`: the default.
    pub max_record_size_kib: Option<u32>,
    /// In MiB/s, for on-demand streams only.
    pub warm_throughput_mibps: Option<u32>,
    /// `None`: by partition key.
    pub record_distribution: Option<RecordDistribution>,
}

impl CreateStream {
    /// A provisioned stream with the default settings.
    pub fn new(name: StreamName, uid: StreamUid, shard_uids: Vec<ShardUid>) -> Self {
        Self {
            name,
            uid,
            mode: StreamMode::Provisioned,
            shard_uids,
            tags: Tags::new(),
            max_record_size_kib: None,
            warm_throughput_mibps: None,
            record_distribution: None,
        }
    }

    /// The number of shards of a new stream. An on-demand stream gets one shard per MiB/s of warm throughput, and at
    /// least four.
    pub fn shard_count(
        mode: StreamMode,
        requested: Option<u32>,
        warm_throughput_mibps: Option<u32>,
    ) -> Result<NonZeroU32, ChangeError> {
        let count = match mode {
            StreamMode::Provisioned => requested.ok_or(ChangeError::ShardCountRequired)?,
            StreamMode::OnDemand => {
                quota::ON_DEMAND_SHARD_COUNT_DEFAULT.max(warm_throughput_mibps.unwrap_or(0))
            }
        };
        NonZeroU32::new(count).ok_or(ChangeError::ShardCountRequired)
    }

    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let stream = self.create(edit, now)?;
        edit.put_stream(stream);
        Ok(())
    }

    /// Adds the shards, and returns their stream for the caller to add.
    pub(super) fn create(
        &self,
        edit: &mut CatalogEdit,
        now: Timestamp,
    ) -> Result<Stream, ChangeError> {
        if edit.snapshot.streams.contains_key(&self.name) {
            return Err(ChangeError::StreamExists {
                stream: self.name.clone(),
            });
        }
        self.check_settings(edit, now)?;
        // Internal streams are exempt from quotas, so that consumers can use their lease tables even if the account is at its
        // limit.
        if !self.name.is_internal() {
            self.check_quotas(edit)?;
        }
        let mut stream = self.stream(edit.limits(), now);
        let deleted = &edit.snapshot.deleted;
        let created = deleted.unused_time(&self.name, now.minus(SHARD_HEAD_START));
        for shard in self.shards(created)? {
            stream.next_shard = shard.id.checked_add(1).expect("far fewer than 2^31 shards");
            edit.put_shard(&mut stream, shard);
        }
        stream.rebuild_open_shards()?;
        Ok(stream)
    }

    fn check_settings(&self, edit: &CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        tags::check(&self.tags)?;
        if self.tags.len() > quota::TAGS_PER_RESOURCE_MAX {
            return Err(ChangeError::TooManyTags {
                limit: quota::TAGS_PER_RESOURCE_MAX,
            });
        }
        if let Some(requested) = self.max_record_size_kib {
            check_record_size(requested)?;
        }
        let is_provisioned = || ChangeError::StreamIsProvisioned {
            stream: self.name.clone(),
        };
        if let Some(requested) = self.warm_throughput_mibps {
            if self.mode == StreamMode::Provisioned {
                return Err(is_provisioned());
            }
            check_warm_throughput(edit, requested, now)?;
        }
        if self.record_distribution == Some(RecordDistribution::Auto)
            && self.mode == StreamMode::Provisioned
        {
            return Err(is_provisioned());
        }
        Ok(())
    }

    fn check_quotas(&self, edit: &CatalogEdit) -> Result<(), ChangeError> {
        let totals = edit.snapshot.totals();
        if let Some(limit) = edit.limits().creating_streams
            && totals.creating_streams >= limit
        {
            return Err(ChangeError::TooManyCreatingStreams {
                creating: totals.creating_streams,
                limit,
            });
        }
        if let Some(limit) = edit.limits().on_demand_streams_per_account
            && self.mode == StreamMode::OnDemand
            && totals.on_demand_streams >= limit
        {
            return Err(ChangeError::TooManyOnDemandStreams {
                count: totals.on_demand_streams,
                limit,
            });
        }
        check_shard_limit(
            edit,
            u32::try_from(self.shard_uids.len()).unwrap_or(u32::MAX),
        )
    }

    fn stream(&self, limits: &Limits, now: Timestamp) -> Stream {
        let record_kib = limits.request.new_stream_record_kib;
        Stream {
            name: self.name.clone(),
            uid: self.uid,
            created: now,
            status: StreamStatus::Creating,
            mode: self.mode,
            // No retention applies to an internal stream, so it states the longest.
            retention_hours: if self.name.is_internal() {
                quota::RETENTION_HOURS_MAX
            } else {
                quota::RETENTION_HOURS_MIN
            },
            encryption: None,
            shard_level_metrics: BTreeSet::new(),
            tags: self.tags.clone(),
            resource_policy: None,
            max_record_size_kib: self
                .max_record_size_kib
                .or(record_kib)
                .unwrap_or(quota::RECORD_SIZE_KIB_MAX),
            warm_throughput_mibps: self.warm_throughput_mibps,
            record_distribution: self.record_distribution.unwrap_or_default(),
            manifest_settings: None,
            manifest_values: ManifestValues::default(),
            fan_out_source: FanOutSource::default(),
            next_shard: ShardId::FIRST,
            lost_shards: Vec::new(),
            purge: None,
            next_reshard: ReshardId::default(),
            epoch: 0,
            shard_count_updates: RecentUses::default(),
            mode_switches: RecentUses::default(),
            encryption_starts: RecentUses::default(),
            encryption_stops: RecentUses::default(),
            shards: OrdMap::new(),
            queues: std::collections::BTreeMap::new(),
            consumers: OrdMap::new(),
            reshards: OrdMap::new(),
            open_shards: Arc::default(),
        }
    }

    fn shards(&self, created: Timestamp) -> Result<Vec<Shard>, ChangeError> {
        let given = self.shard_uids.len();
        let count = u32::try_from(given).ok().and_then(NonZeroU32::new);
        let ranges = count
            .and_then(|count| HashKeyRange::ALL.even_split(count))
            .unwrap_or_default();
        if ranges.is_empty() {
            return Err(ChangeError::WrongUidCount { given, needed: 1 });
        }
        let ids = (0..).map_while(|index| ShardId::new(index).ok());
        let shards = ids
            .zip(&self.shard_uids)
            .zip(ranges)
            .map(|((id, uid), range)| Shard {
                id,
                uid: *uid,
                created,
                opened_at: None,
                range,
                parent: None,
                adjacent_parent: None,
                status: ShardStatus::Creating,
                epoch: 0,
                replicas: Vec::new(),
                archive: None,
            });
        Ok(shards.collect())
    }
}

/// All shards of a new stream are ready.
#[derive(Clone, Debug)]
pub struct StreamBecameActive {
    pub name: StreamName,
    pub uid: StreamUid,
}

impl StreamBecameActive {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let before = edit.stream_of_uid(&self.name, self.uid)?;
        if before.status != StreamStatus::Creating {
            // Repeated, or the stream was deleted meanwhile: nothing to do.
            return Ok(());
        }
        let mut stream = Stream::clone(before);
        stream.status = StreamStatus::Active;
        // A restored stream has closed shards, and their children are open already.
        let shards = stream.shards.clone();
        for shard in shards
            .values()
            .filter(|shard| shard.status == ShardStatus::Creating)
        {
            let open = Shard {
                status: ShardStatus::Open,
                opened_at: Some(now),
                ..Shard::clone(shard)
            };
            edit.put_shard(&mut stream, open);
        }
        stream.rebuild_open_shards()?;
        edit.put_stream(stream);
        Ok(())
    }
}
