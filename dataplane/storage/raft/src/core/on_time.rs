//! What the passing of time does to replicas. Each function visits only the replicas on its list.

use std::time::{Duration, Instant};

use anabranch_domain::ShardUid;
use anabranch_domain::shard_state::BytesByAge;

use super::Core;
use super::log_state::LogState;
use super::puts::event::Event;
use super::puts::shared::Time;

/// How long entries may wait for their commit index before their replica asks for it.
const COMMIT_INDEX_TIMEOUT: Duration = Duration::from_secs(2);

/// A replica had entries up to `end` that were not applied.
pub(super) struct Behind {
    slot: usize,
    shard: ShardUid,
    end: u64,
    since: Instant,
}

impl Core {
    pub(super) fn note_behind(&mut self, slot: usize) {
        // Without peers, nothing takes them from the list.
        if self.unsettled.is_none() {
            return;
        }
        let replica = &mut self.replicas[slot];
        replica.listed.is_behind = true;
        self.behind.push_back(Behind {
            slot,
            shard: replica.shard,
            end: replica.log().map_or(0, LogState::next_index),
            since: self.shared.time.monotonic,
        });
    }

    /// The shards with entries that have waited for their commit index for [`COMMIT_INDEX_TIMEOUT`]. The group of their leader may be
    /// stopped.
    pub(crate) fn take_overdue(&mut self, time: Time) -> Vec<ShardUid> {
        self.shared.time = time;
        let is_old = |behind: &mut Behind| behind.since + COMMIT_INDEX_TIMEOUT <= time.monotonic;
        let mut overdue = Vec::new();
        while let Some(behind) = self.behind.pop_front_if(is_old) {
            let replica = self.replicas.get_mut(behind.slot);
            let Some(replica) = replica.filter(|replica| replica.shard == behind.shard) else {
                continue;
            };
            replica.listed.is_behind = false;
            let Some(log) = replica.log().filter(|log| log.is_behind()) else {
                continue;
            };
            if log.visible_end() < behind.end {
                overdue.push(behind.shard);
            }
            self.note_behind(behind.slot);
        }
        overdue
    }

    /// Stops the groups that have had nothing to do for a while, to free their memory.
    pub(crate) fn stop_idle(&mut self, time: Time) {
        self.shared.time = time;
        let running = self.running.values().copied();
        let idle = running.filter(|slot| self.replicas[*slot].is_idle(&self.shared));
        for slot in idle.collect::<Vec<_>>() {
            self.post(slot, Event::Idle, time);
        }
    }

    /// Counts a second, drops the tokens and calls that are older than `window`, and adds the others to `ages`. Returns their memory.
    pub(crate) fn expire_tokens(&mut self, window: Duration, ages: &mut BytesByAge) -> usize {
        let mut total = 0;
        self.with_tokens.retain(|slot| {
            let replica = &mut self.replicas[*slot];
            let bytes = replica.log_mut().map_or(0, |log| {
                log.shard.recent.tick(window, ages);
                log.shard.recent.bytes()
            });
            total += bytes;
            replica.listed.has_tokens = bytes > 0;
            bytes > 0
        });
        total
    }
}
