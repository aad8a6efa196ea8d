//! Combines the shards of a stream with their readings.

use anabranch_autoscale::{Headroom, Policy, Reading, ShardLoad, StreamLoads, WriteLimits};
use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Shard, Snapshot, Stream, StreamStatus};
use anabranch_domain::load_meter::RATE_WINDOW;
use anabranch_domain::quota::{
    ON_DEMAND_SHARD_COUNT_DEFAULT, ON_DEMAND_SHARD_COUNT_MAX, cap_shards,
};

/// How many more open shards `stream` may have. `account` is [`Snapshot::shards_left`], which the caller computes once because
/// it reads all streams. `pool` is how many more shards the pods of the stream can take, if that is known.
pub fn headroom(snapshot: &Snapshot, stream: &Stream, account: u32, pool: Option<u32>) -> Headroom {
    let per_stream = cap_shards(snapshot.limits.shards_per_stream);
    Headroom {
        stream: Some(per_stream.saturating_sub(stream.open_shard_count())),
        account: Some(account),
        pool,
    }
}

/// Since when a shard accepts writes. A time in the future is that of a wrong clock, and must not hide the shard's readings.
pub fn opened_at(shard: &Shard, now: Timestamp) -> Timestamp {
    let opened_at = shard.opened_at.unwrap_or(shard.created);
    if opened_at > now.plus(RATE_WINDOW) {
        Timestamp::EPOCH
    } else {
        opened_at
    }
}

/// The open shards of a stream, with their readings.
pub(super) fn stream_loads(
    stream: &Stream,
    limits: WriteLimits,
    headroom: Headroom,
    now: Timestamp,
    mut reading: impl FnMut(&Shard) -> Option<Reading>,
) -> StreamLoads {
    let open = stream.open_shards.iter().filter_map(|(range, id)| {
        let shard = stream.shards.get(&id)?;
        Some(ShardLoad {
            id,
            range,
            opened_at: opened_at(shard, now),
            reading: reading(shard),
        })
    });
    StreamLoads {
        shards: open.collect(),
        limits,
        is_resharding: stream.status != StreamStatus::Active || stream.running_reshard().is_some(),
        headroom,
    }
}

/// The policy of an on-demand stream without an `autoscaling` section. The shard counts are those of AWS, but the
/// maximum never takes away shards that the stream has or that its warm throughput needs.
pub(crate) fn on_demand_policy(stream: &Stream, warm_shards: u32) -> Policy {
    let max_shards = ON_DEMAND_SHARD_COUNT_MAX
        .max(warm_shards)
        .max(stream.open_shard_count());
    Policy::new(ON_DEMAND_SHARD_COUNT_DEFAULT, max_shards)
}

/// The number of shards that a warm throughput requires.
pub(crate) fn warm_shards(mibps: u32, limits: &WriteLimits) -> u32 {
    let bytes = u64::from(mibps) << 20;
    let shards = limits
        .bytes_per_sec
        .map_or(0, |limit| bytes.div_ceil(limit.max(1)));
    u32::try_from(shards).unwrap_or(u32::MAX)
}
