//! Implements [`ShardLogs`] for shards on shard pods, for reshards and for the operator. Commands are idempotent.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use anabranch_domain::catalog::ShardStatus;
use anabranch_domain::reshard::ShardFacts;
use anabranch_domain::{PodName, ReplicaId, ShardId, ShardPhase, ShardUid, Timestamp};
use futures_util::future::BoxFuture;
use tonic::{Response, Status};

use super::{RemoteShards, messages};
use crate::creation::History;
use crate::pod_commands::COMMAND_TIMEOUT;
use crate::proto as pb;
use crate::proto::command::Kind;
use crate::proto::refused::Reason;
use crate::remote::Client;
use crate::remote_commands::{SILENT, describe_failures, majority_of};
use crate::responses::{ShardResponse, describe, within};
use crate::shard_logs::{LogsError, ShardLogs, ShardTarget};

/// A pod answers from memory. One that takes longer counts as unreachable.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Disk {
    /// The disk's replica number.
    pub node: u64,
    /// Shards in the disk's manifest.
    pub shards: HashSet<ShardUid>,
    /// Names of the streams of those shards.
    pub streams: BTreeSet<String>,
    /// True if free space is below the reserve. The pod then refuses records.
    pub is_storage_low: bool,
    /// Size of the pod's store.
    pub used_bytes: u64,
    pub free_bytes: u64,
    /// For how long the pod has been overloaded.
    pub overloaded_secs: u64,
}

/// A refused or failed call to a shard pod.
#[derive(Debug, thiserror::Error)]
#[error("shard {shard}: {text}")]
struct PodError {
    shard: ShardId,
    text: String,
}

impl ShardLogs for RemoteShards {
    fn facts<'a>(
        &'a self,
        target: ShardTarget<'a>,
    ) -> BoxFuture<'a, Result<Option<ShardFacts>, LogsError>> {
        Box::pin(async move {
            if let Some(archive) = target.shard.archive {
                let phase = ShardPhase::Closed;
                let last_arrival = archive.last_arrival;
                return Ok(Some(ShardFacts {
                    phase,
                    last_arrival,
                }));
            }
            self.inspect(target).await
        })
    }

    fn has_records<'a>(
        &'a self,
        target: ShardTarget<'a>,
    ) -> BoxFuture<'a, Result<bool, LogsError>> {
        Box::pin(async move {
            if let Some(archive) = target.shard.archive {
                return Ok(archive.has_records());
            }
            let kind = Kind::Facts(pb::FactsRequest {
                shard: Some(messages::shard_to(target.stream, target.shard)),
                needs_leader: false,
            });
            let pods = &target.shard.replicas;
            let majority = majority_of(pods);
            let answers = self.command_all(pods, &kind, majority).await;
            // Any replica may lag or have lost its disk, so one with records decides.
            let mut facts = answers.results.values().filter_map(|it| it.facts.as_ref());
            let has_records = facts.any(|facts| facts.has_records || is_written(facts));
            // For other shards, the answer decides about their deletion.
            let is_enough =
                target.shard.status == ShardStatus::Creating && answers.results.len() >= majority;
            if has_records || is_enough || answers.failures.is_empty() {
                Ok(has_records)
            } else {
                Err(pod_error(target, describe_failures(&answers.failures)))
            }
        })
    }

    fn create<'a>(&'a self, target: ShardTarget<'a>) -> BoxFuture<'a, Result<(), LogsError>> {
        Box::pin(self.create_log(target, History::NoRecords))
    }

    fn create_again<'a>(&'a self, target: ShardTarget<'a>) -> BoxFuture<'a, Result<(), LogsError>> {
        Box::pin(async move {
            // Gateways may have opened such a child. An empty log would issue its sequence numbers again.
            if target.shard.has_final_creation_time() && !target.shard.replicas.is_empty() {
                self.require_log(target).await?;
            }
            self.create_log(target, History::MayHaveRecords).await
        })
    }

    fn close<'a>(
        &'a self,
        target: ShardTarget<'a>,
        epoch: u64,
        children: &'a [ShardId],
    ) -> BoxFuture<'a, Result<(), LogsError>> {
        Box::pin(async move {
            let kind = Kind::Close(pb::CloseRequest {
                shard: Some(messages::shard_to(target.stream, target.shard)),
                epoch,
                children: children.iter().map(|child| child.index()).collect(),
            });
            self.command_leader(target, &kind).await
        })
    }

    fn activate<'a>(
        &'a self,
        target: ShardTarget<'a>,
        epoch: u64,
        floor: Timestamp,
    ) -> BoxFuture<'a, Result<(), LogsError>> {
        Box::pin(async move {
            let kind = Kind::Activate(pb::ActivateRequest {
                shard: Some(messages::shard_to(target.stream, target.shard)),
                epoch,
                floor_ms: floor.as_millis(),
            });
            self.command_leader(target, &kind).await
        })
    }

    fn destroy<'a>(&'a self, target: ShardTarget<'a>) -> BoxFuture<'a, Result<(), LogsError>> {
        Box::pin(async move {
            // A shard without assigned pods has no log to delete.
            for pod in &target.shard.replicas {
                self.destroy_on(target, pod, true).await?;
            }
            Ok(())
        })
    }
}

impl RemoteShards {
    async fn create_log(&self, target: ShardTarget<'_>, history: History) -> Result<(), LogsError> {
        match target.shard.replicas.as_slice() {
            _ if target.shard.archive.is_some() => Ok(()),
            [] => Err(unassigned(target)),
            [pod] => {
                let shard = messages::shard_to(target.stream, target.shard);
                self.create_on(target, pod, shard).await
            }
            _ => self.create_replicated(target, history).await,
        }
    }

    async fn create_on(
        &self,
        target: ShardTarget<'_>,
        pod: &PodName,
        shard: pb::Shard,
    ) -> Result<(), LogsError> {
        let kind = Kind::Create(pb::CreateRequest { shard: Some(shard) });
        let result = self.command(pod, &kind).await;
        check_refused(target, result.map_err(call_error(target, pod))?.refused)
    }

    pub(crate) async fn describe_pod(&self, pod: &PodName) -> Result<pb::DescribeResponse, String> {
        self.describe_with(pod, pb::DescribeRequest::default())
            .await
    }

    pub(crate) async fn describe_with(
        &self,
        pod: &PodName,
        request: pb::DescribeRequest,
    ) -> Result<pb::DescribeResponse, String> {
        let connection = self.connection(pod).map_err(|status| describe(&status))?;
        let call = async { self.client(pod)?.describe(request).await };
        let response = within(DESCRIBE_TIMEOUT, call);
        let response = connection.commands.observe(response).await;
        response.map_err(|status| describe(&status))
    }

    /// Like [`Self::disk`], but does not wait for a pod that is known to be silent. Only other calls notice its return.
    pub async fn disk_unless_silent(&self, pod: &PodName) -> Result<Disk, String> {
        tokio::select! {
            biased;
            disk = self.disk(pod) => disk,
            () = self.until_silent(pod) => Err(SILENT.to_owned()),
        }
    }

    /// Returns the state of a pod's disk.
    pub async fn disk(&self, pod: &PodName) -> Result<Disk, String> {
        let response = self.describe_pod(pod).await?;
        let shards = response
            .shards
            .iter()
            .map(|shard| messages::uid_from(&shard.uid));
        Ok(Disk {
            node: messages::node_of(&response.disk_uid).ok_or("the pod reported no disk")?,
            shards: shards.map_while(Result::ok).collect(),
            streams: response.shards.into_iter().map(|it| it.stream).collect(),
            is_storage_low: response.is_storage_low,
            used_bytes: response.disk_used_bytes,
            free_bytes: response.disk_free_bytes,
            overloaded_secs: response.overloaded_seconds,
        })
    }

    /// Returns the shard's leader and voters, as reported by the leader. `None` while no leader is known. `holders` are
    /// the pods that have a log of the shard, desired or not. The shard's creation must be complete.
    pub async fn roles(
        &self,
        target: ShardTarget<'_>,
        holders: &[PodName],
    ) -> Result<Option<(PodName, Vec<ReplicaId>)>, LogsError> {
        let shard = target.shard;
        let desired = shard.replicas.iter().filter(|pod| holders.contains(pod));
        let surplus = holders.iter().filter(|pod| !shard.replicas.contains(pod));
        let candidates: Vec<PodName> = desired.chain(surplus).cloned().collect();
        if let Some(pod) = self
            .leader_of(shard)
            .filter(|pod| !candidates.contains(pod))
        {
            self.note_leader_among(shard, &candidates, &pod, None);
        }
        let Some(presumed_leader) = self.leader_of(shard) else {
            return Ok(None);
        };
        let request = pb::FactsRequest {
            shard: Some(messages::shard_to(target.stream, shard)),
            needs_leader: true,
        };
        let response = self.call_replica(target, |mut client| {
            let request = request.clone();
            async move { client.facts(request).await }
        });
        let response = response.await;
        let Ok(Some(pb::facts_response::Outcome::Facts(facts))) =
            response.as_ref().map(|response| &response.outcome)
        else {
            self.note_leader_among(shard, &candidates, &presumed_leader, None);
            return response.map(|_| None);
        };
        let leader: Option<PodName> = facts.leader.parse().ok();
        if leader.as_ref() == Some(&presumed_leader) {
            let voters = facts.voters.iter().map(messages::replica_from);
            return Ok(Some((
                presumed_leader,
                voters.map_while(Result::ok).collect(),
            )));
        }
        self.note_leader_among(shard, &candidates, &presumed_leader, leader);
        if facts.next_ordinal == 0 && shard.replicas.iter().any(|pod| !holders.contains(pod)) {
            self.complete_creation(target).await?;
        }
        Ok(None)
    }

    /// Prepares `pod`, whose disk lacks the shard, to receive its log.
    pub async fn join(&self, target: ShardTarget<'_>, pod: &PodName) -> Result<(), LogsError> {
        let mut shard = messages::shard_to(target.stream, target.shard);
        shard.is_joining = true;
        self.create_on(target, pod, shard).await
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
        let response = self.call_replica(target, |mut client| {
            let request = request.clone();
            async move { client.change_replicas(request).await }
        });
        let response = response.await?;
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
        self.destroy_on(target, pod, false).await
    }

    async fn destroy_on(
        &self,
        target: ShardTarget<'_>,
        pod: &PodName,
        is_final: bool,
    ) -> Result<(), LogsError> {
        let mut client = self.client(pod).map_err(status_error(target))?;
        let request = pb::DestroyRequest {
            uid: target.shard.uid.to_bytes().to_vec().into(),
            is_final,
        };
        check_refused(
            target,
            call_pod(target, pod, client.destroy(request))
                .await?
                .refused,
        )
    }

    /// Calls the presumed leader once. If it does not respond, has no log or does not lead, the next call goes to another replica.
    async fn call_replica<T, F>(
        &self,
        target: ShardTarget<'_>,
        call: impl Fn(Client) -> F,
    ) -> Result<T, LogsError>
    where
        T: ShardResponse,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let pod = self.leader_of(target.shard);
        let pod = pod.ok_or_else(|| unassigned(target))?;
        let response = match self.client(&pod) {
            Ok(client) => call_pod(target, &pod, call(client)).await,
            Err(no_address) => Err(status_error(target)(no_address)),
        };
        match &response {
            Ok(response) => {
                self.note_response(target.shard, &pod, response);
            }
            Err(_) => self.note_leader(target.shard, &pod, None),
        }
        response
    }
}

async fn call_pod<T>(
    target: ShardTarget<'_>,
    pod: &PodName,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, LogsError> {
    let response = within(COMMAND_TIMEOUT, call).await;
    response.map_err(call_error(target, pod))
}

fn call_error(target: ShardTarget<'_>, pod: &PodName) -> impl FnOnce(Status) -> LogsError {
    move |status| pod_error(target, format!("pod {pod}: {}", describe(&status)))
}

/// Whether an open log has ever had a record. Earlier releases tell only this.
fn is_written(facts: &pb::Facts) -> bool {
    facts.next_ordinal > 0
        && messages::phase_from(facts.phase).is_ok_and(|it| it == ShardPhase::Open)
}

pub(crate) fn check_refused(
    target: ShardTarget<'_>,
    refused: Option<pb::Refused>,
) -> Result<(), LogsError> {
    match refused {
        None => Ok(()),
        Some(refused) if refused.reason() == Reason::StaleEpoch => Err(LogsError::StaleEpoch),
        Some(refused) => Err(pod_error(target, refused.text)),
    }
}

fn status_error(target: ShardTarget<'_>) -> impl FnOnce(Status) -> LogsError {
    let shard = target.shard.id;
    move |status| {
        LogsError::Failed(Box::new(PodError {
            shard,
            text: describe(&status),
        }))
    }
}

pub(crate) fn unassigned(target: ShardTarget<'_>) -> LogsError {
    pod_error(target, "the shard is not assigned to pods yet".to_owned())
}

pub(crate) fn pod_error(target: ShardTarget<'_>, text: String) -> LogsError {
    LogsError::Failed(Box::new(PodError {
        shard: target.shard.id,
        text,
    }))
}
