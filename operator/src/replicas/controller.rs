//! The state of the replica controller.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog::Catalog as _;
use anabranch_domain::catalog::Shard;
use anabranch_domain::{ShardUid, StreamName};
use anabranch_shard_api::{RemoteHealth, RemoteReplicas};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::plan::{Goal, Group, ReplicaAction, next_action};
use super::pod_disks::PodDisks;
use super::transfer_cooldown::TransferCooldown;
use super::voters::VoterWriter;
use super::work_queue::STEPS_PER_POD_MAX;
use crate::context::Context;

pub struct ReplicaController {
    pub(super) context: Arc<Context>,
    pub(super) remote: RemoteReplicas,
    pub(super) disks: PodDisks,
    pub(super) voters: VoterWriter,
    pub(super) transfer_cooldown: Mutex<TransferCooldown>,
    /// The replication factor of each stream.
    pub(super) factors: Mutex<HashMap<StreamName, u32>>,
    /// The shards whose leader has not confirmed the end of a change. They may have a learner, which no report shows.
    pub(super) unconfirmed: Mutex<HashSet<ShardUid>>,
    /// Limits the removals of logs. They can wait for the bucket, and must leave room for the other steps of a pod.
    pub(super) removals: Semaphore,
}

impl ReplicaController {
    /// A pod receives leaderships after it has been reachable for `lead_after`.
    pub fn new(context: Arc<Context>, lead_after: Duration) -> Self {
        // The previous operator may have begun these moves.
        let snapshot = context.catalog.snapshot();
        let moving = snapshot
            .streams
            .values()
            .flat_map(|stream| stream.shards.values())
            .filter(|shard| !shard.replicas.is_empty() && shard.replicas.len().is_multiple_of(2));
        Self {
            remote: RemoteReplicas::new(Arc::clone(&context.pods)),
            disks: PodDisks::new(RemoteHealth::new(Arc::clone(&context.pods))),
            voters: VoterWriter::new(Arc::clone(&context)),
            transfer_cooldown: Mutex::new(TransferCooldown::new(lead_after)),
            factors: Mutex::default(),
            unconfirmed: Mutex::new(moving.map(|shard| shard.uid).collect()),
            removals: Semaphore::new(STEPS_PER_POD_MAX / 2),
            context,
        }
    }

    /// The next action for `shard`, whose Raft group is in the state `group`.
    pub(super) fn plan(
        &self,
        stream: &StreamName,
        shard: &Shard,
        group: &Group<'_>,
    ) -> ReplicaAction {
        let Some(factor) = self.factors.lock().get(stream).copied() else {
            return ReplicaAction::None;
        };
        let goal = Goal {
            pods: &shard.replicas,
            factor,
            needs_confirmation: self.unconfirmed.lock().contains(&shard.uid),
        };
        next_action(&goal, group, |pod| {
            self.transfer_cooldown.lock().may_lead(shard.uid, pod)
        })
    }
}
