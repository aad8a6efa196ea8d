//! Implements [`ShardLogs`] for shards on shard pods, for reshards and for the operator. Commands are idempotent.

mod creation;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::ShardStatus;
use anabranch_domain::reshard::ShardFacts;
use anabranch_domain::{PodName, ReplicaId, ShardId, ShardPhase, Timestamp};
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};
use tonic::Status;

use self::creation::History;
use super::logs_error::{call_error, call_pod, check_refused, pod_error, status_error, unassigned};
use crate::pods::command_queue::COMMAND_TIMEOUT;
use crate::pods::commands::{SILENT, describe_failures, majority_of};
use crate::pods::responses::{ShardResponse, describe, within};
use crate::proto::command::Kind;
use crate::proto::high_watermark_response::Outcome;
use crate::{LogsError, ShardLogs, ShardPods, ShardTarget, messages, proto as pb};

/// Long enough for the replicas to find their leader silent, and to elect another.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(4);
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The first of the replica numbers that stand for lost disks. They are not placeholders, which have never acknowledged a record.
const FIRST_LOST_NODE: u64 = u64::MAX / 2;
/// This many lost disks are a majority beside one that is left.
const LOST_NODES_MIN: usize = 2;

/// Creates, activates, closes and deletes the logs of shards on shard pods.
#[derive(Clone, Debug)]
pub struct RemoteLogs {
    pods: Arc<ShardPods>,
}

/// Why a log is deleted from a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deletion {
    /// The shard has expired, or was deleted with its stream.
    Shard,
    /// The shard lives on, but the pod is no longer one of its replicas.
    Replica,
}

impl ShardLogs for RemoteLogs {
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
            let answers = self.pods.command_all(pods, &kind, majority).await;
            // Any replica may lag or have lost its disk, so one with records decides.
            let mut facts = answers
                .results
                .values()
                .filter_map(|result| result.facts.as_ref());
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

    fn confirm_not_closed<'a>(
        &'a self,
        target: ShardTarget<'a>,
    ) -> BoxFuture<'a, Result<(), LogsError>> {
        Box::pin(async move {
            let request = &pb::HighWatermarkRequest {
                shard: Some(messages::shard_to(target.stream, target.shard)),
                freshness: pb::Freshness::Current.into(),
                ..pb::HighWatermarkRequest::default()
            };
            let call = move |pod: PodName| async move {
                let mut client = self.pods.client(&pod)?;
                within(COMMAND_TIMEOUT, client.high_watermark(request.clone())).await
            };
            match self.call_leader(target, call).await?.outcome {
                Some(Outcome::HighWatermark(end)) if end.phase() == pb::Phase::Closed => {
                    Err(LogsError::StaleEpoch)
                }
                Some(Outcome::HighWatermark(_)) => Ok(()),
                Some(Outcome::Refused(refused)) => Err(pod_error(target, refused.text)),
                None => Err(pod_error(
                    target,
                    "the pod's response has no outcome".to_owned(),
                )),
            }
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
                self.destroy_on(target, pod, Deletion::Shard).await?;
            }
            Ok(())
        })
    }
}

impl RemoteLogs {
    pub fn new(pods: Arc<ShardPods>) -> Self {
        Self { pods }
    }

    /// Creates an empty log of a shard on `holder`, whose other members are disks that do not exist. The shard has then lost its
    /// majority: it accepts no record, and only a forced recovery closes it.
    pub async fn create_without_majority(
        &self,
        target: ShardTarget<'_>,
        holder: &ReplicaId,
    ) -> Result<(), LogsError> {
        let mut pods = target.shard.replicas.clone();
        pods.retain(|pod| *pod != holder.pod);
        // A shard with too few pods gets earlier disks of the holder's pod as members.
        pods.resize(pods.len().max(LOST_NODES_MIN), holder.pod.clone());
        let lost = pods.into_iter().zip(FIRST_LOST_NODE..);
        let mut members: Vec<_> = lost.map(|(pod, node)| ReplicaId { node, pod }).collect();
        // The holder comes last, because the first member leads without an election.
        members.push(holder.clone());
        let shard = pb::Shard {
            initial_members: members.iter().map(messages::replica_to).collect(),
            ..messages::shard_to(target.stream, target.shard)
        };
        self.create_on(target, &holder.pod, shard).await
    }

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

    pub(super) async fn create_on(
        &self,
        target: ShardTarget<'_>,
        pod: &PodName,
        shard: pb::Shard,
    ) -> Result<(), LogsError> {
        let kind = Kind::Create(pb::CreateRequest { shard: Some(shard) });
        let result = self.pods.command(pod, &kind).await;
        check_refused(target, result.map_err(call_error(target, pod))?.refused)
    }

    pub(super) async fn destroy_on(
        &self,
        target: ShardTarget<'_>,
        pod: &PodName,
        deletion: Deletion,
    ) -> Result<(), LogsError> {
        let mut client = self.pods.client(pod).map_err(status_error(target))?;
        let request = pb::DestroyRequest {
            uid: target.shard.uid.to_bytes().to_vec().into(),
            is_final: deletion == Deletion::Shard,
        };
        let response = call_pod(target, pod, client.destroy(request)).await?;
        check_refused(target, response.refused)
    }

    async fn command_leader(&self, target: ShardTarget<'_>, kind: &Kind) -> Result<(), LogsError> {
        let call = move |pod: PodName| async move { self.pods.command(&pod, kind).await };
        check_refused(target, self.call_leader(target, call).await?.refused)
    }

    /// Makes an idempotent call to the shard's leader. While the replicas elect one, it tries each in turn.
    async fn call_leader<T, F>(
        &self,
        target: ShardTarget<'_>,
        call: impl Fn(PodName) -> F,
    ) -> Result<T, LogsError>
    where
        T: ShardResponse,
        F: Future<Output = Result<T, Status>>,
    {
        let shard = target.shard;
        let deadline = Instant::now() + ELECTION_WAIT_MAX;
        let mut failures = BTreeMap::new();
        loop {
            let mut may_be_electing = false;
            let mut is_log_missing = false;
            for _ in 0..=shard.replicas.len() {
                let pod = self
                    .pods
                    .leader_of(shard)
                    .ok_or_else(|| unassigned(target))?;
                let result = tokio::select! {
                    biased;
                    result = call(pod.clone()) => result.map_err(|status| describe(&status)),
                    () = self.pods.until_silent(&pod), if shard.replicas.len() > 1 => Err(SILENT.to_owned()),
                };
                let why = match result {
                    Ok(result) => {
                        self.pods.note_response(shard, &pod, &result);
                        let is_redirect = result.redirect().is_some();
                        if !is_redirect && !result.needs_next_replica() {
                            return Ok(result);
                        }
                        may_be_electing |= is_redirect;
                        is_log_missing |= !is_redirect;
                        result
                            .refused()
                            .map(|refused| refused.text.clone())
                            .unwrap_or_default()
                    }
                    Err(why) => {
                        self.pods.note_leader(shard, &pod, None);
                        why
                    }
                };
                failures.insert(pod, why);
                if Instant::now() >= deadline {
                    break;
                }
            }
            if !may_be_electing || Instant::now() >= deadline {
                return Err(pod_error(target, describe_failures(&failures)));
            }
            if is_log_missing {
                // After a failure, an election may still succeed.
                let _ = self.complete_creation(target).await;
            }
            sleep(ELECTION_POLL_INTERVAL).await;
        }
    }
}

/// Whether an open log has ever had a record. Its sequence numbers are then in use, even if the records are trimmed.
fn is_written(facts: &pb::Facts) -> bool {
    facts.next_ordinal > 0
        && messages::phase_from(facts.phase).is_ok_and(|phase| phase == ShardPhase::Open)
}
