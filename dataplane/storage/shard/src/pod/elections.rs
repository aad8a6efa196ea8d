//! Starts elections for the replicated shards of a pod that have no leader, and transfers the pod's leaderships before it shuts
//! down.
//!
//! A shard is checked when its replica has changed, when one of its pods has, and while it waits for an election. So a pod whose
//! shards all have a leader looks only at the other pods.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::{PodName, ShardUid};
use anabranch_raft::{Directory as _, Peers, PodView};
use anabranch_store::LogError;
use futures_util::future::join_all;

use crate::pod::background::in_background;
use crate::{ShardHandle, ShardRegistry};

/// The interval between two checks for shards without a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(150);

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
        let Some(peers) = self.registry.peers() else {
            return std::future::pending().await;
        };
        let replicas = self.registry.replicas();
        let mut watch = Watch {
            peers,
            pods: BTreeMap::new(),
            due: BTreeSet::new(),
        };
        loop {
            watch.due.extend(replicas.take_unsettled());
            watch.look_at_pods();
            for uid in std::mem::take(&mut watch.due) {
                let mut pods = Vec::new();
                if let Some(shard) = self.registry.replicated_shard(uid) {
                    if !load(&shard).await {
                        watch.due.insert(uid);
                        continue;
                    }
                    pods = shard.group().pods();
                    pods.push(peers.pod().clone());
                    watch.set_pods(uid, &pods);
                    if !shard.group().update_leadership() {
                        watch.due.insert(uid);
                    }
                }
                // Also after the check, which may have seen a state of a pod that is over by the next look.
                watch.set_pods(uid, &pods);
            }
            for uid in replicas.take_overdue() {
                let shard = self.registry.replicated_shard(uid);
                if let Some(shard) =
                    shard.filter(|it| it.group().leadership().other_leader().is_some())
                {
                    in_background(async move { shard.group().election().wake_leader().await });
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Transfers all leaderships of this process to other replicas before a shutdown, so that producers do not have to
    /// discover the new leaders.
    pub async fn transfer_leadership(&self) {
        let running = self.registry.replicas().running();
        let transfers = running.iter().map(|it| it.leadership_transfer().to_any());
        join_all(transfers).await;
    }
}

/// Whether the log is loaded. If not, callers of the shard get the error.
async fn load(shard: &Arc<ShardHandle>) -> bool {
    let loaded = shard.load().await;
    // Another replica may have an intact copy of the entry.
    if let Some(damaged) = loaded.as_ref().err().and_then(LogError::damaged_entry) {
        let shard = Arc::clone(shard);
        in_background(async move {
            shard.group().repair().repair_log_end(damaged.index).await;
        });
    }
    loaded.is_ok()
}

/// Finds the shards whose pods have changed.
struct Watch<'a> {
    peers: &'a Peers,
    pods: BTreeMap<PodName, WatchedPod>,
    /// The shards of the next check.
    due: BTreeSet<ShardUid>,
}

struct WatchedPod {
    view: PodView,
    /// The shards that have a replica there.
    shards: BTreeSet<ShardUid>,
}

impl WatchedPod {
    fn update(&mut self, view: PodView, due: &mut BTreeSet<ShardUid>) {
        if view != self.view {
            self.view = view;
            due.extend(&self.shards);
        }
    }
}

impl Watch<'_> {
    /// Also keeps the pings to these pods going.
    fn look_at_pods(&mut self) {
        for (name, pod) in &mut self.pods {
            pod.update(self.peers.view(name), &mut self.due);
        }
    }

    /// Notes that only `pods` have a replica of `shard`, and looks at them.
    fn set_pods(&mut self, shard: ShardUid, pods: &[PodName]) {
        self.pods.retain(|name, pod| {
            if !pods.contains(name) {
                pod.shards.remove(&shard);
            }
            !pod.shards.is_empty()
        });
        for name in pods {
            let view = self.peers.view(name);
            let pod = self.pods.entry(name.clone()).or_insert_with(|| WatchedPod {
                view: view.clone(),
                shards: BTreeSet::new(),
            });
            pod.update(view, &mut self.due);
            pod.shards.insert(shard);
        }
    }
}
