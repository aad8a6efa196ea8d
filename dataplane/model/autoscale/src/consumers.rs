//! Tracks the consumers of a stream: how much of one shard they can read, and whether their lag grows.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_domain::Timestamp;
use serde::{Deserialize, Serialize};

use crate::loads::shards_for;
use crate::shard_history::ShardHistory;
use crate::window_max::WindowMax;

/// Merges respect the capacity of a consumer for this long. It may have become faster since.
const CAPACITY_KEPT: Duration = Duration::from_hours(24);
/// After a split that did not help, consumers must keep up for this long before they cause another.
const NO_HELP_KEPT: Duration = Duration::from_hours(1);
/// A consumer that reads less of a child than this fraction of what it read of the parent is not limited per shard.
const HELPED_FROM: f64 = 0.7;
/// A lag counts as growing if it is higher than at any other time within this window. A comparison with the last value
/// would not do, because the lag of every consumer rises between its checkpoints.
const LAG_WINDOW: Duration = Duration::from_mins(5);
/// A lag below this is normal, and never counts as growing.
const LAG_MIN: Duration = Duration::from_secs(10);

/// The result of the last split of a shard with a slow consumer.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase")]
pub(crate) enum ConsumerLimit {
    /// The consumer keeps up with this many thousandths of a shard's write limit.
    PerShard { thousandths: u32, at: Timestamp },
    /// The consumer fell behind in the children too, and read no more than before. `at` is when it was last behind.
    Total { at: Timestamp },
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Consumers {
    pub(crate) limit: Option<ConsumerLimit>,
    /// The lags in seconds, by consumer.
    lags: BTreeMap<String, WindowMax>,
    /// A consumer whose newest lag is its highest within `LAG_WINDOW`.
    pub(crate) lagging: Option<String>,
}

impl Consumers {
    pub(crate) fn observe_lags(
        &mut self,
        lags: impl IntoIterator<Item = (String, Duration)>,
        now: Timestamp,
    ) {
        let mut before = std::mem::take(&mut self.lags);
        let start = now.minus(LAG_WINDOW);
        self.lagging = None;
        for (consumer, lag) in lags {
            let mut series = before.remove(&consumer).unwrap_or_default();
            if lag >= LAG_MIN && lag.as_secs_f64() > series.since(start) {
                self.lagging = Some(consumer.clone());
            }
            series.add(lag.as_secs_f64(), now, start);
            self.lags.insert(consumer, series);
        }
    }

    /// Records the split of a shard in which a slow consumer read `capacity`.
    pub(crate) fn observe_split(&mut self, capacity: f64, now: Timestamp) {
        if self.are_helped_by_splits() {
            self.limit = Some(ConsumerLimit::PerShard {
                thousandths: shards_for(capacity * 1_000.0),
                at: now,
            });
        }
    }

    /// Notices when splits do not help a slow consumer, and forgets a limit that is too old.
    pub(crate) fn observe<'a>(
        &mut self,
        shards: impl Iterator<Item = &'a ShardHistory>,
        now: Timestamp,
    ) {
        for shard in shards {
            let Some(capacity) = shard.read_capacity() else {
                continue;
            };
            let is_lower = |before: f64| capacity < HELPED_FROM * before;
            if !self.are_helped_by_splits() || shard.parent_read_capacity.is_some_and(is_lower) {
                self.limit = Some(ConsumerLimit::Total { at: now });
            }
        }
        self.limit = self.limit.filter(|limit| match *limit {
            ConsumerLimit::PerShard { at, .. } => now.saturating_since(at) <= CAPACITY_KEPT,
            ConsumerLimit::Total { at } => now.saturating_since(at) <= NO_HELP_KEPT,
        });
    }

    pub(crate) fn are_helped_by_splits(&self) -> bool {
        !matches!(self.limit, Some(ConsumerLimit::Total { .. }))
    }

    /// The write load of a shard that all consumers keep up with, as a fraction of its limit.
    pub(crate) fn capacity(&self) -> f64 {
        match self.limit {
            Some(ConsumerLimit::PerShard { thousandths, .. }) => {
                (f64::from(thousandths) / 1_000.0).min(1.0)
            }
            _ => 1.0,
        }
    }
}
