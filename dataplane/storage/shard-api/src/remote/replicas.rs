//! The operator's calls that add and remove the replicas of a shard, and move its leadership.

use std::sync::Arc;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::{PodName, ReplicaId, ShardPhase, Timestamp};
use tonic::{Response, Status};

use super::logs::{Deletion, RemoteLogs};
use super::logs_error::{call_pod, check_refused, pod_error, status_error, unassigned};
use crate::pods::Client;
use crate::pods::responses::ShardResponse;
use crate::{LogsError, ShardLogs as _, ShardPods, ShardTarget, messages, proto as pb};

/// The leader and the voters of a shard, as the leader reports them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roles {
    pub leader: PodName,
    pub voters: Vec<ReplicaId>,
    /// Whether the leader's log is that of a child which takes no records yet.
    pub awaits_activation: bool,
}

/// Administers the replicas of shards.
#[derive(Clone, Debug)]
pub struct RemoteReplicas {
    pods: Arc<ShardPods>,
    logs: RemoteLogs,
}

impl RemoteReplicas {
    pub fn new(pods: Arc<ShardPods>) -> Self {
        let logs = RemoteLogs::new(Arc::clone(&pods));
        Self { pods, logs }
    }

    /// Sends the next call for `shard` to `leader`.
    pub fn presume_leader(&self, shard: &Shard, leader: &PodName) {
        let only_candidate = std::slice::from_ref(leader);
        self.pods
            .note_leader_among(shard, only_candidate, leader, None);
    }

    /// Returns the shard's leader and voters, as reported by the leader. `None` while no leader is known. `holders` are
    /// the pods that have a log of the shard, desired or not. The shard's creation must be complete.
    pub async fn roles(
        &self,
        target: ShardTarget<'_>,
        holders: &[PodName],
    ) -> Result<Option<Roles>, LogsError> {
        let shard = target.shard;
        let desired = shard.replicas.iter().filter(|pod| holders.contains(pod));
        let surplus = holders.iter().filter(|pod| !shard.replicas.contains(pod));
        let candidates: Vec<PodName> = desired.chain(surplus).cloned().collect();
        if let Some(pod) = self
            .pods
            .leader_of(shard)
            .filter(|pod| !candidates.contains(pod))
        {
            self.pods.note_leader_among(shard, &candidates, &pod, None);
        }
        let Some(presumed_leader) = self.pods.leader_of(shard) else {
            return Ok(None);
        };

        let request = pb::FactsRequest {
            shard: Some(messages::shard_to(target.stream, shard)),
            needs_leader: true,
        };
        let response = self
            .call_replica(target, |mut client| {
                let request = request.clone();
                async move { client.facts(request).await }
            })
            .await;
        let Ok(Some(pb::facts_response::Outcome::Facts(facts))) =
            response.as_ref().map(|response| &response.outcome)
        else {
            self.pods
                .note_leader_among(shard, &candidates, &presumed_leader, None);
            return response.map(|_| None);
        };

        let leader: Option<PodName> = facts.leader.parse().ok();
        if leader.as_ref() == Some(&presumed_leader) {
            let voters = facts.voters.iter().map(messages::replica_from);
            return Ok(Some(Roles {
                leader: presumed_leader,
                voters: voters.map_while(Result::ok).collect(),
                awaits_activation: facts.phase() == pb::Phase::AwaitingActivation,
            }));
        }
        self.pods
            .note_leader_among(shard, &candidates, &presumed_leader, leader);
        if facts.next_ordinal == 0 && shard.replicas.iter().any(|pod| !holders.contains(pod)) {
            self.logs.complete_creation(target).await?;
        }
        Ok(None)
    }

    /// Activates a child that the catalog has opened while most of its volumes were away. Its reshard is over, so nothing else
    /// does. Does nothing unless the catalog routes puts to `child`.
    pub async fn activate_late(&self, stream: &Stream, child: &Shard) -> Result<(), LogsError> {
        if !child.status.is_routable() {
            return Ok(());
        }
        let target = ShardTarget::of(stream, child);
        for parent in child.parents().filter_map(|id| stream.shards.get(&id)) {
            let facts = self.logs.facts(ShardTarget::of(stream, parent)).await?;
            // The volumes were rolled back to before the handover. The child would issue its sequence numbers again.
            if facts.is_some_and(|it| it.phase != ShardPhase::Closed) {
                let text = format!(
                    "its log is not activated, and that of its parent {} is not closed: restore newer volumes or a backup",
                    parent.id
                );
                return Err(pod_error(target, text));
            }
        }
        // A shard opens no earlier than the last arrival in its parents.
        let floor = child.opened_at.unwrap_or(Timestamp::EPOCH);
        self.logs.activate(target, child.epoch, floor).await
    }

    /// Prepares `pod`, whose disk lacks the shard, to receive its log.
    pub async fn join(&self, target: ShardTarget<'_>, pod: &PodName) -> Result<(), LogsError> {
        let mut shard = messages::shard_to(target.stream, target.shard);
        shard.is_joining = true;
        self.logs.create_on(target, pod, shard).await
    }

    /// Asks the shard's leader for the next step towards the desired replicas. Returns whether the change is complete.
    pub async fn change_replicas(
        &self,
        target: ShardTarget<'_>,
        desired: &[ReplicaId],
    ) -> Result<bool, LogsError> {
        let request = pb::ChangeReplicasRequest {
            shard: Some(messages::shard_to(target.stream, target.shard)),
            desired: desired.iter().map(messages::replica_to).collect(),
        };
        let response = self
            .call_replica(target, |mut client| {
                let request = request.clone();
                async move { client.change_replicas(request).await }
            })
            .await?;
        check_refused(target, response.refused)?;
        Ok(response.is_done)
    }

    /// Asks the shard's leader to transfer leadership to `transfer_target`.
    pub async fn transfer_leadership(
        &self,
        target: ShardTarget<'_>,
        transfer_target: &ReplicaId,
    ) -> Result<(), LogsError> {
        let request = pb::TransferLeadershipRequest {
            shard: Some(messages::shard_to(target.stream, target.shard)),
            transfer_target: Some(messages::replica_to(transfer_target)),
        };
        let response = self.call_replica(target, |mut client| {
            let request = request.clone();
            async move { client.transfer_leadership(request).await }
        });
        check_refused(target, response.await?.refused)
    }

    /// Deletes the shard's log from `pod`, which is no longer a replica.
    pub async fn remove(&self, target: ShardTarget<'_>, pod: &PodName) -> Result<(), LogsError> {
        self.logs.destroy_on(target, pod, Deletion::Replica).await
    }

    /// Calls the presumed leader once. If it does not respond, has no log or does not lead, the next call goes to another
    /// replica.
    async fn call_replica<T, F>(
        &self,
        target: ShardTarget<'_>,
        call: impl Fn(Client) -> F,
    ) -> Result<T, LogsError>
    where
        T: ShardResponse,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let pod = self
            .pods
            .leader_of(target.shard)
            .ok_or_else(|| unassigned(target))?;
        let response = match self.pods.client(&pod) {
            Ok(client) => call_pod(target, &pod, call(client)).await,
            Err(no_address) => Err(status_error(target)(no_address)),
        };
        match &response {
            Ok(response) => {
                self.pods.note_response(target.shard, &pod, response);
            }
            Err(_) => self.pods.note_leader(target.shard, &pod, None),
        }
        response
    }
}
