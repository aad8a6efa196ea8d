//! Takes one step for one shard: asks its pods, decides, and carries the action out.

use std::sync::Arc;
use std::time::Instant;

use anabranch_catalog::Catalog as _;
use anabranch_domain::ReplicaId;
use anabranch_domain::catalog::Stream;
use anabranch_domain::health::has_logs;
use anabranch_shard_api::{LogsError, ShardTarget};
use tracing::{info, instrument};

use super::controller::ReplicaController;
use super::observe::lagging_voters;
use super::plan::{Group, ReplicaAction};
use super::voters::voters_with_disk;
use super::work_queue::{StepOutcome, Work};

impl ReplicaController {
    #[instrument(skip_all, fields(namespace = self.context.namespace, stream = %work.stream, shard = %work.shard.id))]
    pub(super) async fn step(&self, work: &mut Work) -> Result<StepOutcome, LogsError> {
        let Some(stream) = self.current_stream(work) else {
            return Ok(StepOutcome::Idle);
        };
        let shard = &stream.shards[&work.shard.id];
        let target = ShardTarget::of(&stream, shard);
        work.follow(shard);

        let mut pods: Vec<_> = work.pods.iter().cloned().collect();
        let mut lagging = Vec::new();
        if let Some(report) = self.context.health.latest() {
            pods.retain(|pod| !report.unreachable.contains(pod));
            lagging = lagging_voters(shard.uid, &report);
        }
        // An answer from before the previous step could lack the log of a new voter, which would then be removed.
        let disks = self.disks.read(shard.uid, &pods, work.since).await;
        pods.retain(|pod| disks.get(pod).is_some_and(|disk| disk.has_log));
        let mut roles = self.remote.roles(target, &pods).await?;
        if roles.is_none() {
            // The first pod may have named the leader.
            roles = self.remote.roles(target, &pods).await?;
        }
        let Some(roles) = roles else {
            return Ok(StepOutcome::Idle);
        };

        // The pod of a voter can have a new disk, and only its answer tells.
        let known_pods = work.pods.len();
        work.note_voters(&roles.voters);
        let has_same_pods = self
            .current_stream(work)
            .is_some_and(|current| current.shards[&shard.id].replicas == shard.replicas);
        if work.pods.len() > known_pods || !has_same_pods {
            return Ok(StepOutcome::Changing);
        }

        let voters = voters_with_disk(&roles.voters, &disks);
        self.voters.report(target, Some(&roles.leader), voters);
        let group = Group {
            leader: &roles.leader,
            voters: &roles.voters,
            lagging: &lagging,
            disks: &disks,
        };
        let action = self.plan(&stream.name, shard, &group);
        let applied = self.apply(target, action).await;
        if roles.awaits_activation {
            self.remote.activate_late(&stream, shard).await?;
        }
        applied
    }

    /// The stream of `work`, if it is serving and its shard still has logs.
    fn current_stream(&self, work: &Work) -> Option<Arc<Stream>> {
        let snapshot = self.context.catalog.snapshot();
        let stream = snapshot.streams.get(&work.stream)?;
        let shard = stream.shards.get(&work.shard.id)?;
        (stream.is_serving() && shard.uid == work.shard.uid && has_logs(shard))
            .then(|| Arc::clone(stream))
    }

    async fn apply(
        &self,
        target: ShardTarget<'_>,
        action: ReplicaAction,
    ) -> Result<StepOutcome, LogsError> {
        let stream = target.stream;
        let shard = target.shard.id;
        match action {
            ReplicaAction::None => return Ok(StepOutcome::Idle),
            ReplicaAction::ChangeReplicas { join, desired } => {
                for pod in &join {
                    self.remote.join(target, pod).await?;
                    info!(%stream, %shard, %pod, "adding replica");
                }
                if self.change_replicas(target, &desired).await? {
                    let pods: Vec<_> = desired.iter().map(|replica| replica.pod.as_str()).collect();
                    info!(%stream, %shard, ?pods, "replicas match the spec");
                }
            }
            ReplicaAction::RemoveLogs { pods, voters } => {
                if self.change_replicas(target, &voters).await? {
                    let Ok(_permit) = self.removals.try_acquire() else {
                        return Ok(StepOutcome::Idle);
                    };
                    for pod in &pods {
                        self.remote.remove(target, pod).await?;
                        info!(%stream, %shard, %pod, "removed replica");
                    }
                }
            }
            ReplicaAction::TransferLeadership(successor) => {
                let uid = target.shard.uid;
                let pod = &successor.pod;
                self.transfer_cooldown
                    .lock()
                    .note_attempt(uid, pod, Instant::now());
                self.remote.transfer_leadership(target, &successor).await?;
                self.transfer_cooldown
                    .lock()
                    .note_success(uid, Instant::now());
                self.remote.presume_leader(target.shard, pod);
                info!(%stream, %shard, %pod, "transferred leadership");
            }
        }
        Ok(StepOutcome::Changing)
    }

    /// Returns whether the leader confirms that the group has the voters `desired`, and no other member.
    async fn change_replicas(
        &self,
        target: ShardTarget<'_>,
        desired: &[ReplicaId],
    ) -> Result<bool, LogsError> {
        self.unconfirmed.lock().insert(target.shard.uid);
        let is_done = self.remote.change_replicas(target, desired).await?;
        if is_done {
            self.unconfirmed.lock().remove(&target.shard.uid);
        }
        Ok(is_done)
    }
}
