//! Measures the volume, and tells the shards, the status and the metrics how much room is left.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_store::StoreError;
use tokio::time::Instant;

use super::shares::{Shares, Trend, bytes_until_low};
use super::space::Space;
use crate::{ShardRegistry, StoreMetrics};

/// No volume fills faster, in bytes per millisecond. It says how long the next measurement can wait.
const FILL_RATE_MAX: u64 = 2 << 20;
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
const NAMED_STREAMS: usize = 3;

/// Measures the volume of one process.
pub struct SpaceWatch {
    registry: Arc<ShardRegistry>,
    metrics: StoreMetrics,
    shares: Shares,
    trend: Trend,
}

impl SpaceWatch {
    pub fn new(registry: Arc<ShardRegistry>, metrics: StoreMetrics) -> Self {
        Self {
            shares: Shares::load(&**registry.store()),
            registry,
            metrics,
            trend: Trend::default(),
        }
    }

    /// Returns the time until the next measurement is due. It decides on all shards of `catalog`, so that a replica that is yet to
    /// come to this volume has its answer.
    pub fn measure(&mut self, catalog: &Snapshot) -> Result<Duration, StoreError> {
        let store = self.registry.store();
        let usage = store.usage()?;
        let size_of = |stream: &Stream| -> u64 {
            let shards = stream.shards.values();
            shards.map(|shard| store.log_bytes(shard.uid)).sum()
        };
        let streams = || catalog.streams.values();
        let mut users: Vec<_> = streams().filter(|it| !it.name.is_internal()).collect();
        let sizes: HashMap<_, _> = users.iter().map(|it| (it.uid, size_of(it))).collect();
        let was_low = self.shares.are_in_force();
        let throttled = self.shares.throttled(&usage, &sizes);
        if self.shares.are_in_force() != was_low {
            self.shares.save(&**store);
        }

        let denied = streams().filter(|stream| {
            // The state of consumers goes on longer, because they must still be able to read what fills the volume.
            if stream.name.is_internal() {
                usage.room_bytes == 0 && !usage.has_room_for_state
            } else {
                usage.room_bytes == 0 || throttled.contains(&stream.uid)
            }
        });
        let denied = denied.flat_map(|it| it.shards.values()).map(|it| it.uid);
        self.registry.room().deny_only(denied.collect());

        users.retain(|stream| sizes[&stream.uid] > 0);
        users.sort_by_key(|it| std::cmp::Reverse((throttled.contains(&it.uid), sizes[&it.uid])));
        let users = users.iter().map(|it| (it.name.clone(), sizes[&it.uid]));
        let space = Space {
            usage,
            full_in: self.trend.full_in(&usage, Instant::now()),
            users: users.take(NAMED_STREAMS).collect(),
        };
        self.metrics.set_outlook(space.full_in, &space.users);
        *self.registry.shared().space.lock() = Some(space);
        let pause = Duration::from_millis(bytes_until_low(&usage) / FILL_RATE_MAX);
        Ok(pause.clamp(PAUSE_MIN, PAUSE_MAX))
    }
}
