//! Finds the leader of a shard by following the redirects of its replicas. Other retries are left to the caller.

use std::time::Duration;

use anabranch_domain::PodName;
use anabranch_domain::catalog::Shard;
use tonic::{Response, Status};

use crate::proto::refused::Reason;
use crate::remote::{Client, RemoteShards};
use crate::responses::{ShardResponse, describe, within};

/// Pods that one attempt calls before it gives up, or pauses.
pub(crate) const REDIRECTS_MAX: usize = 3;

/// What a replica's response means for the search of the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hop {
    /// The response is the result of this attempt, even if it is a refusal.
    Answered,
    /// Nothing was done. The replica has named the leader.
    Redirected,
    /// Nothing was done. The replica knows no leader.
    NoLeader,
}

/// Why no leader has responded. Only with [`Self::NoResponse`] may one have executed the request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LeaderError {
    #[error("the shard is not assigned to pods yet")]
    Unassigned,
    #[error("{}", .0.message())]
    NoAddress(Status),
    #[error("the shard has no leader yet")]
    NoLeader,
    #[error("the pod has not completed its earlier appends")]
    Stalled,
    #[error("{}", describe(.0))]
    NoResponse(Status),
}

impl RemoteShards {
    /// Updates the presumed leader from the response of `pod`.
    pub(crate) fn note_response(
        &self,
        shard: &Shard,
        pod: &PodName,
        response: &impl ShardResponse,
    ) -> Hop {
        let Some(redirect) = response.redirect() else {
            if response.needs_next_replica() {
                self.note_leader(shard, pod, None);
            }
            return Hop::Answered;
        };
        let hop = match redirect.leader {
            Some(_) => Hop::Redirected,
            None => Hop::NoLeader,
        };
        self.note_leader(shard, pod, redirect.leader);
        hop
    }

    /// Calls the shard's leader. Each call to a pod has `time_limit`.
    pub(crate) async fn ask_leader<T, F>(
        &self,
        shard: &Shard,
        time_limit: Duration,
        call: impl Fn(Client) -> F,
    ) -> Result<T, LeaderError>
    where
        T: ShardResponse,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        for _ in 0..REDIRECTS_MAX {
            let pod = self.leader_of(shard).ok_or(LeaderError::Unassigned)?;
            // The pod may be down for long while another replica leads.
            let try_next = |_: &Status| self.note_leader(shard, &pod, None);
            let client = self.client(&pod).inspect_err(try_next);
            let client = client.map_err(LeaderError::NoAddress)?;
            let response = within(time_limit, call(client)).await.inspect_err(try_next);
            let response = response.map_err(LeaderError::NoResponse)?;
            let has_no_replica = response
                .refused()
                .is_some_and(|it| it.reason() == Reason::NoReplica);
            match self.note_response(shard, &pod, &response) {
                Hop::Answered if !has_no_replica => return Ok(response),
                Hop::Answered | Hop::Redirected => {}
                Hop::NoLeader => break,
            }
        }
        Err(LeaderError::NoLeader)
    }
}
