//! The next task of a stream. Pure: computed from the catalog and the time.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{ConsumerStatus, Shard, Stream, StreamStatus};
use anabranch_domain::retention::{Trim, trim};
use anabranch_domain::{ConsumerName, Timestamp};

/// Work that brings a stream closer to its desired state. After a task, [`Task::of`] returns the next one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Task {
    /// Create the logs of a new stream, then mark it as active.
    Activate {
        shards: Vec<Arc<Shard>>,
    },
    /// Delete the records of a deleted stream, then remove it from the catalog.
    Destroy {
        shards: Vec<Arc<Shard>>,
    },
    Reshard,
    /// Activate new consumers, and remove deregistered ones.
    UpdateConsumers {
        new: Vec<ConsumerName>,
        deregistered: Vec<ConsumerName>,
    },
    /// Delete closed shards whose last record has expired.
    Expire {
        shards: Vec<Arc<Shard>>,
    },
}

impl Task {
    /// The most urgent task of a stream, if it has one at this time.
    pub fn of(stream: &Stream, now: Timestamp) -> Option<Self> {
        match stream.status {
            StreamStatus::Deleting => {
                return Some(Self::Destroy {
                    shards: stream.shards.values().cloned().collect(),
                });
            }
            StreamStatus::Creating => {
                // The archived shards of a restored stream get no logs.
                let with_logs = stream.shards.values().filter(|it| it.archive.is_none());
                return Some(Self::Activate {
                    shards: with_logs.cloned().collect(),
                });
            }
            StreamStatus::Active | StreamStatus::Updating => {}
        }
        let reshard = stream.running_reshard();
        if reshard.is_some_and(|it| !it.running.is_empty()) {
            return Some(Self::Reshard);
        }
        let new = consumers(stream, ConsumerStatus::Creating);
        let deregistered = consumers(stream, ConsumerStatus::Deleting);
        if !(new.is_empty() && deregistered.is_empty()) {
            return Some(Self::UpdateConsumers { new, deregistered });
        }
        // A reshard without running operations may wait long for pods, so it comes after the consumers.
        if reshard.is_some() {
            return Some(Self::Reshard);
        }
        Self::expiry(stream, now)
    }

    /// The deletion of the expired shards, if there are any.
    pub fn expiry(stream: &Stream, now: Timestamp) -> Option<Self> {
        // A shard that was closed longer ago than the retention period has no unexpired record.
        let expired = stream
            .shards
            .values()
            .filter(|shard| trim(shard, None, stream.retention_hours, now) == Trim::Everything);
        let shards: Vec<_> = expired.cloned().collect();
        (!shards.is_empty()).then_some(Self::Expire { shards })
    }

    /// When the next closed shard expires.
    pub fn due_at(stream: &Stream) -> Option<Timestamp> {
        let retention = Duration::from_hours(u64::from(stream.retention_hours));
        let closed_at = stream
            .shards
            .values()
            .filter_map(|shard| shard.closed_at())
            .min();
        // Records expire only when they are older than the retention period, hence the extra millisecond.
        closed_at.map(|closed_at| closed_at.plus(retention + Duration::from_millis(1)))
    }
}

fn consumers(stream: &Stream, status: ConsumerStatus) -> Vec<ConsumerName> {
    let consumers = stream
        .consumers
        .values()
        .filter(|consumer| consumer.status == status);
    consumers.map(|consumer| consumer.name.clone()).collect()
}

#[cfg(test)]
#[path = "task_test.rs"]
mod tests;
