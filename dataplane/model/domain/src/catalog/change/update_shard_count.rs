//! Changes of a stream's number of shards: `UpdateShardCount` by users, and `ScaleStream` by the server itself, to
//! which AWS's rules for users do not apply.

use super::{
    CatalogEdit, ExhaustedQuota, begin_reshard, check_shard_limit, exhausted_quota, stored_uses_max,
};
use crate::catalog::{ChangeError, ReshardKind, Stream, StreamMode};
use crate::{StreamName, Timestamp, quota};

/// Scales a stream to a number of shards of equal size.
#[derive(Clone, Debug)]
pub struct UpdateShardCount {
    pub stream: StreamName,
    pub target: u32,
    /// What triggered the update; see [`Reshard::reason`](crate::catalog::Reshard::reason).
    pub reason: String,
}

impl UpdateShardCount {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let before = edit.stream(&self.stream)?;
        if before.mode == StreamMode::OnDemand {
            return Err(ChangeError::StreamIsOnDemand {
                stream: self.stream.clone(),
            });
        }
        let before = edit.active_stream(&self.stream)?;
        self.check_target(edit, before)?;
        let quota = edit.limits().shard_count_updates_per_day;
        if let Some(ExhaustedQuota { uses, limit }) =
            exhausted_quota(&before.shard_count_updates, quota, now)
        {
            return Err(ChangeError::TooManyShardCountUpdates { uses, limit });
        }
        let mut stream = Stream::clone(before);
        stream.shard_count_updates = stream
            .shard_count_updates
            .with_use_at(now, stored_uses_max(quota));
        begin_reshard(
            edit,
            stream,
            ReshardKind::Uniform {
                target: self.target,
            },
            &self.reason,
            now,
        )
    }

    fn check_target(&self, edit: &CatalogEdit, stream: &Stream) -> Result<(), ChangeError> {
        let current = stream.open_shard_count();
        let target = self.target;
        if let Some(factor) = edit.limits().shard_count_update_factor {
            let highest = current.saturating_mul(factor);
            let lowest = current.div_ceil(factor);
            if target > highest {
                return Err(ChangeError::TargetTooHigh {
                    current,
                    target,
                    limit: highest,
                });
            }
            if target < lowest {
                return Err(ChangeError::TargetTooLow {
                    current,
                    target,
                    limit: lowest,
                });
            }
        }
        check_stream_limit(edit, target)?;
        check_shard_limit(edit, target.saturating_sub(current))
    }
}

/// Scales a stream to a number of shards of equal size, for its warm throughput or its load.
#[derive(Clone, Debug)]
pub struct ScaleStream {
    pub stream: StreamName,
    pub target: u32,
    /// Why, with the measured values.
    pub reason: String,
}

impl ScaleStream {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let stream = Stream::clone(edit.active_stream(&self.stream)?);
        check_stream_limit(edit, self.target)?;
        check_shard_limit(edit, self.target.saturating_sub(stream.open_shard_count()))?;
        begin_reshard(
            edit,
            stream,
            ReshardKind::Uniform {
                target: self.target,
            },
            &self.reason,
            now,
        )
    }
}

fn check_stream_limit(edit: &CatalogEdit, target: u32) -> Result<(), ChangeError> {
    if target == 0 {
        return Err(ChangeError::ShardCountRequired);
    }
    let limit = quota::cap_shards(edit.limits().shards_per_stream);
    if target > limit {
        return Err(ChangeError::TargetAboveStreamLimit { target, limit });
    }
    Ok(())
}
