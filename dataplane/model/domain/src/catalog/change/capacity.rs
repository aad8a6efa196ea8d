//! Changes of a stream's mode, warm throughput, maximum record size and record distribution. They take effect at once,
//! so the stream does not become `UPDATING`. If the number of shards must change, a separate reshard follows.

use super::{CatalogEdit, ExhaustedQuota, exhausted_quota, stored_uses_max};
use crate::catalog::{ChangeError, RecordDistribution, Stream, StreamMode};
use crate::quota::{RECORD_SIZE_KIB_MAX, RECORD_SIZE_KIB_MIN, cap_shards};
use crate::{StreamName, Timestamp};

/// Switches a stream between on-demand and provisioned mode. The shards do not change.
#[derive(Clone, Debug)]
pub struct UpdateStreamMode {
    pub stream: StreamName,
    pub mode: StreamMode,
    /// Only for on-demand mode, in MiB/s.
    pub warm_throughput_mibps: Option<u32>,
}

impl UpdateStreamMode {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let mut stream = Stream::clone(edit.active_stream(&self.stream)?);
        if let Some(requested) = self.warm_throughput_mibps {
            if self.mode == StreamMode::Provisioned {
                return Err(ChangeError::StreamIsProvisioned {
                    stream: self.stream.clone(),
                });
            }
            check_warm_throughput(edit, requested, now)?;
        }
        if stream.mode != self.mode {
            self.switch(edit, &mut stream, now)?;
        }
        if self.warm_throughput_mibps.is_some() {
            stream.warm_throughput_mibps = self.warm_throughput_mibps;
        }
        edit.put_stream(stream);
        Ok(())
    }

    fn switch(
        &self,
        edit: &CatalogEdit,
        stream: &mut Stream,
        now: Timestamp,
    ) -> Result<(), ChangeError> {
        let quota = edit.limits().mode_switches_per_day;
        if let Some(ExhaustedQuota { uses, limit }) =
            exhausted_quota(&stream.mode_switches, quota, now)
        {
            return Err(ChangeError::TooManyModeSwitches { uses, limit });
        }
        let count = edit.snapshot.totals().on_demand_streams;
        match (self.mode, edit.limits().on_demand_streams_per_account) {
            (StreamMode::OnDemand, Some(limit)) if count >= limit => {
                return Err(ChangeError::TooManyOnDemandStreams { count, limit });
            }
            (StreamMode::OnDemand, _) => {}
            (StreamMode::Provisioned, _) if !stream.queues.is_empty() => {
                let stream = self.stream.clone();
                return Err(ChangeError::StreamHasQueues { stream });
            }
            (StreamMode::Provisioned, _) => {
                // Both settings exist for on-demand streams only.
                stream.warm_throughput_mibps = None;
                stream.record_distribution = RecordDistribution::UserPartitionKey;
            }
        }
        stream.mode_switches = stream
            .mode_switches
            .with_use_at(now, stored_uses_max(quota));
        stream.mode = self.mode;
        Ok(())
    }
}

/// Changes the write throughput that a stream can serve at once.
#[derive(Clone, Debug)]
pub struct UpdateStreamWarmThroughput {
    pub stream: StreamName,
    pub mibps: u32,
}

impl UpdateStreamWarmThroughput {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let before = edit.active_stream(&self.stream)?;
        if before.mode == StreamMode::Provisioned {
            return Err(ChangeError::StreamIsProvisioned {
                stream: self.stream.clone(),
            });
        }
        check_warm_throughput(edit, self.mibps, now)?;
        let stream = Stream {
            warm_throughput_mibps: Some(self.mibps),
            ..Stream::clone(before)
        };
        edit.put_stream(stream);
        Ok(())
    }
}

/// Changes the maximum record size of a stream.
#[derive(Clone, Debug)]
pub struct UpdateMaxRecordSize {
    pub stream: StreamName,
    /// Maximum size of a record's data, in KiB.
    pub kib: u32,
}

impl UpdateMaxRecordSize {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        let before = edit.active_stream(&self.stream)?;
        check_record_size(self.kib)?;
        let stream = Stream {
            max_record_size_kib: self.kib,
            ..Stream::clone(before)
        };
        edit.put_stream(stream);
        Ok(())
    }
}

/// Changes how new records are distributed over the shards. Existing records stay where they are.
#[derive(Clone, Debug)]
pub struct UpdateStreamRecordDistribution {
    pub stream: StreamName,
    pub distribution: RecordDistribution,
}

impl UpdateStreamRecordDistribution {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        let before = edit.active_stream(&self.stream)?;
        if before.mode == StreamMode::Provisioned {
            return Err(ChangeError::StreamIsProvisioned {
                stream: self.stream.clone(),
            });
        }
        let stream = Stream {
            record_distribution: self.distribution,
            ..Stream::clone(before)
        };
        edit.put_stream(stream);
        Ok(())
    }
}

pub(super) fn check_record_size(requested: u32) -> Result<(), ChangeError> {
    if (RECORD_SIZE_KIB_MIN..=RECORD_SIZE_KIB_MAX).contains(&requested) {
        Ok(())
    } else {
        Err(ChangeError::RecordSizeOutOfRange {
            requested,
            min: RECORD_SIZE_KIB_MIN,
            max: RECORD_SIZE_KIB_MAX,
        })
    }
}

/// Checks that the account may reserve this warm throughput. Releasing it (0) needs the billing commitment too.
pub(super) fn check_warm_throughput(
    edit: &CatalogEdit,
    requested: u32,
    now: Timestamp,
) -> Result<(), ChangeError> {
    if !edit.snapshot.account.billing_commitment.is_enabled_at(now) {
        return Err(ChangeError::WarmThroughputNeedsCommitment);
    }
    // Each MiB/s needs a shard.
    let limit = cap_shards(edit.limits().warm_throughput_mibps);
    if requested > limit {
        return Err(ChangeError::WarmThroughputTooHigh { requested, limit });
    }
    Ok(())
}
