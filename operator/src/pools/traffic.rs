//! Estimates the traffic of shards that are too young for an average. It does no I/O.
//!
//! Without this, the children of a busy shard would weigh nothing for a minute, and would all go to the same pods.

use std::collections::HashMap;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::{ShardUid, Timestamp};

use super::placement::Traffic;
use crate::disks::DiskMonitor;

/// The measured rates of a shard have reached its real ones by then.
const MEASURED_AFTER: Duration = Duration::from_secs(75);

pub(super) fn measured_traffic(disks: &DiskMonitor) -> impl Fn(ShardUid) -> Traffic {
    |shard| Traffic {
        written: disks.write_rate(shard),
        read: disks.read_rate(shard),
    }
}

/// For how long the shard has been open.
pub(super) fn age(shard: &Shard, now: Timestamp) -> Duration {
    now.saturating_since(shard.opened_at.unwrap_or(now))
}

/// The traffic of each shard of `stream`. A young shard has at least the share of its parents' traffic that belongs to
/// its hash keys.
pub(super) fn stream_traffic(
    stream: &Stream,
    measured: impl Fn(ShardUid) -> Traffic,
    now: Timestamp,
) -> HashMap<ShardUid, Traffic> {
    let mut all = HashMap::<ShardUid, Traffic>::new();
    // Parents have lower IDs than their children.
    for shard in stream.shards.values() {
        let mut inherited = Traffic::default();
        let parents = shard.parents().filter(|_| age(shard, now) < MEASURED_AFTER);
        for parent in parents.filter_map(|id| stream.shards.get(&id)) {
            let whole = all.get(&parent.uid).copied().unwrap_or_default();
            inherited.written += share(whole.written, shard, parent);
            inherited.read += share(whole.read, shard, parent);
        }
        let own = measured(shard.uid);
        let traffic = Traffic {
            written: own.written.max(inherited.written),
            read: own.read.max(inherited.read),
        };
        all.insert(shard.uid, traffic);
    }
    all
}

/// The part of a parent's `rate` that goes to `child`, if all hash keys have the same load.
fn share(rate: u64, child: &Shard, parent: &Shard) -> u64 {
    let width = |shard: &Shard| (shard.range.span() >> 64) + 1;
    let part = u128::from(rate) * width(child).min(width(parent)) / width(parent);
    u64::try_from(part).unwrap_or(rate)
}
