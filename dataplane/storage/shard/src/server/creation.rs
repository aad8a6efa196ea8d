//! Creates logs on this pod, and takes part in the agreement on their initial members.
//!
//! A step that writes runs in a task of its own. If it ended with its caller, the disk could have a promise or a log
//! that the pod does not know of.

use std::fmt::Display;
use std::sync::Arc;

use anabranch_domain::ShardPhase;
use anabranch_shard_api::proto::creation_request::Step;
use anabranch_shard_api::proto::refused::Reason;
use anabranch_shard_api::{OwnedShardRef, messages, proto as pb, refused};
use tonic::Status;
use tracing::info;

use super::refusals::RequestError;
use super::replica_facts::facts_of;
use super::{ShardServer, malformed};

fn failed(error: impl Display) -> pb::Refused {
    refused(Reason::Failed, error)
}

async fn uncancelled<T: Send + 'static>(
    step: impl Future<Output = Result<T, pb::Refused>> + Send + 'static,
) -> Result<T, pb::Refused> {
    tokio::spawn(step).await.map_err(failed)?
}

impl ShardServer {
    /// Creates a log that needs no agreement: that of a single or joining replica.
    pub(super) async fn create_directly(
        &self,
        shard: Option<pb::Shard>,
    ) -> Result<Option<pb::Refused>, Status> {
        let shard_ref = messages::shard_from(shard.as_ref()).map_err(malformed)?;
        let shard = shard.unwrap_or_default();
        messages::bootstrap_from(&shard, &self.own).map_err(malformed)?;
        let server = self.clone();
        let created = uncancelled(async move { server.create_replica(&shard_ref, shard).await });
        Ok(created.await.err())
    }

    pub(super) async fn creation_step(
        self: Arc<Self>,
        request: pb::CreationRequest,
    ) -> Result<pb::CommandResult, Status> {
        let shard_ref = messages::shard_from(request.shard.as_ref()).map_err(malformed)?;
        let result = if request.step() == Step::Inspect {
            self.replica_state(&shard_ref, request.shard.as_ref(), false)
                .await
        } else {
            uncancelled(async move {
                let _lock = self.manifest.agreements().lock(shard_ref.uid).await;
                let is_granted = self.take_step(&shard_ref, &request).await?;
                self.replica_state(&shard_ref, request.shard.as_ref(), is_granted)
                    .await
            })
            .await
        };
        Ok(result.unwrap_or_else(|refused| Some(refused).into()))
    }

    /// Returns whether the step was granted. The caller holds the shard's lock.
    async fn take_step(
        &self,
        shard_ref: &OwnedShardRef,
        request: &pb::CreationRequest,
    ) -> Result<bool, pb::Refused> {
        self.check_not_archived(shard_ref)?;
        let uid = shard_ref.uid;
        let ballot = request.ballot;
        let shard = request.shard.clone().unwrap_or_default();
        if let Some(known) = self.manifest.get(uid) {
            let is_meant = !known.is_joining && known.initial_members == shard.initial_members;
            return Ok(request.step() == Step::Discard
                && is_meant
                && self.discard_if_unused(shard_ref).await?);
        }
        let agreements = self.manifest.agreements();
        let before = agreements.get(uid);
        let is_member =
            |members: &[pb::Replica]| members.iter().any(|member| member.node == self.own.node);
        let after = match request.step() {
            Step::Promise if ballot > before.promised => pb::Agreement {
                promised: ballot,
                ..before
            },
            // Without a promise, the request is older than the removal of this replica, or is for an earlier disk.
            Step::Accept if before.promised > 0 && ballot >= before.promised => pb::Agreement {
                promised: ballot,
                accepted: ballot,
                members: shard.initial_members,
            },
            Step::Create
                if before.members == shard.initial_members && is_member(&before.members) =>
            {
                self.add_log(shard_ref, shard).await?;
                return Ok(true);
            }
            _ => return Ok(false),
        };
        agreements.put(uid, after).await.map_err(failed)?;
        Ok(true)
    }

    async fn replica_state(
        &self,
        shard_ref: &OwnedShardRef,
        shard: Option<&pb::Shard>,
        is_granted: bool,
    ) -> Result<pb::CommandResult, pb::Refused> {
        let mut state = pb::ReplicaState {
            node: self.own.node,
            agreement: Some(self.manifest.agreements().get(shard_ref.uid)),
            is_granted,
            ..pb::ReplicaState::default()
        };
        let facts = match self.readable(shard).await {
            Ok((_, handle)) => {
                let summary = handle.summary().await.map_err(failed)?;
                let is_unused = handle.is_unused().await.map_err(failed)?;
                let known = self.manifest.get(shard_ref.uid);
                // Without an entry, the shard is archived or was discarded a moment ago.
                let exists = known.is_some() || summary.phase == ShardPhase::Closed;
                state.is_used = !is_unused || known.as_ref().is_some_and(|it| it.is_joining);
                state.initial_members = known.map(|it| it.initial_members).unwrap_or_default();
                exists.then(|| facts_of(&handle, &summary))
            }
            Err(RequestError::NoReplica(_)) => None,
            Err(error) => {
                let refused = error.into_refused();
                return Err(refused.unwrap_or_else(|status| failed(status.message())));
            }
        };
        Ok(pb::CommandResult {
            replica: Some(state),
            facts,
            ..pb::CommandResult::default()
        })
    }

    /// Adds the shard to the manifest, if it is missing, and checks that its log is readable.
    async fn create_replica(
        &self,
        shard_ref: &OwnedShardRef,
        shard: pb::Shard,
    ) -> Result<(), pb::Refused> {
        let _lock = self.manifest.agreements().lock(shard_ref.uid).await;
        self.check_not_archived(shard_ref)?;
        let known = self.manifest.get(shard_ref.uid);
        // A joining replica that already has the log needs nothing more. An unused log with other members is from an interrupted
        // creation, and is replaced.
        if let Some(known) = known.filter(|_| !shard.is_joining)
            && known.initial_members != shard.initial_members
            && !self.discard_if_unused(shard_ref).await?
        {
            let text = "the shard may have records and was created with different replicas";
            return Err(refused(Reason::StaleEpoch, text));
        }
        if !self.manifest.has(shard_ref.uid) {
            self.add_log(shard_ref, shard).await?;
        }
        let handle = self.served.handle(shard_ref.borrowed());
        handle.high_watermark().await.map(drop).map_err(failed)
    }

    /// If the catalog is from an older backup, an empty log would take the place of the records.
    fn check_not_archived(&self, shard_ref: &OwnedShardRef) -> Result<(), pb::Refused> {
        match self.manifest.archive_copy().get(shard_ref.uid) {
            Some(_) => Err(failed("the shard is archived")),
            None => Ok(()),
        }
    }

    async fn add_log(
        &self,
        shard_ref: &OwnedShardRef,
        shard: pb::Shard,
    ) -> Result<(), pb::Refused> {
        let bootstrap = messages::bootstrap_from(&shard, &self.own).map_err(failed)?;
        info!(stream = shard.stream, shard = shard.id, uid = %shard_ref.uid, replicas = shard.initial_members.len(), "created shard");
        let registry = &self.served.registry;
        // Register before the manifest entry is visible. Otherwise a concurrent request would start the shard with a single
        // voter.
        let register = || registry.register(shard_ref.uid, shard_ref.initial_state(), bootstrap);
        let added = self.manifest.add_after(shard_ref.uid, shard, register);
        added.await.map_err(failed)?;
        // The leader of a shard without load must report zero, not nothing.
        self.served.create_metrics(shard_ref.borrowed());
        Ok(())
    }

    /// Returns whether the log was unused.
    async fn discard_if_unused(&self, shard_ref: &OwnedShardRef) -> Result<bool, pb::Refused> {
        let handle = self.served.handle(shard_ref.borrowed());
        if !handle.is_unused().await.map_err(failed)? {
            return Ok(false);
        }
        let destroyed = self.served.registry.destroy(shard_ref.uid).await;
        destroyed.map_err(failed)?;
        self.manifest.remove(shard_ref.uid).await.map_err(failed)?;
        Ok(true)
    }
}
