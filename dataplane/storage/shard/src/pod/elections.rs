//! Starts elections for the replicated shards of a pod that have no leader, and transfers the pod's leaderships before it shuts
//! down.

use std::sync::{Arc, Weak};
use std::time::Duration;

use anabranch_domain::Bootstrap;
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::pod::background::in_background;
use crate::{ShardHandle, ShardRegistry};

/// The interval between two checks for shards without a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(150);
/// How often the pods that share a shard with this one are named, so that their pings go on.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct Elections {
    registry: Arc<ShardRegistry>,
}

impl Elections {
    pub fn new(registry: Arc<ShardRegistry>) -> Self {
        Self { registry }
    }

    /// Starts elections for shards that have a replica here and no leader. Runs until dropped. The replicas of a shard
    /// campaign one after the other.
    pub async fn lead_leaderless_shards(self) {
        let is_replicated = |bootstrap: &Bootstrap| *bootstrap != Bootstrap::SingleVoter;
        let mut watched_at = Instant::now();
        loop {
            let renews_watches = watched_at.elapsed() >= WATCH_INTERVAL;
            if renews_watches {
                watched_at = Instant::now();
            }
            for stored in self.registry.registered_with(is_replicated) {
                let shard = self.registry.shard(stored.uid, stored.initial_state);
                if renews_watches {
                    shard.group().watch_hosts();
                }
                self.check(shard).await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn check(&self, shard: Arc<ShardHandle>) {
        // A message that starts a group while the group stops leaves it unregistered.
        if shard.group().is_running() {
            self.registry.running_groups().add(&shard);
        }

        match shard.load().await {
            Ok(()) => {
                shard.update_leadership();
                if shard.group().leadership().is_commit_index_overdue() {
                    in_background(async move { shard.group().election().wake_leader().await });
                }
            }
            // Callers of this shard get the error. Another replica may have an intact copy of the entry.
            Err(error) => {
                if let Some(damaged) = error.damaged_entry() {
                    in_background(async move {
                        shard.group().repair().repair_log_end(damaged.index).await;
                    });
                }
            }
        }
    }

    /// Transfers all leaderships of this process to other replicas before a shutdown, so that producers do not have to
    /// discover the new leaders.
    pub async fn transfer_leadership(&self) {
        let running = self.registry.running_groups().all();
        let transfers = running
            .iter()
            .filter_map(Weak::upgrade)
            .map(|shard| async move { shard.group().leadership_transfer().to_any().await });
        join_all(transfers).await;
    }
}
