//! Decides how long a read goes on across the replicas of a shard, and when any replica may answer it.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::Shard;
use anabranch_domain::{Backoff, PodName};
use tokio::time::Instant;
use tonic::{Code, Status};
use tracing::debug;

use super::{READ_BACKOFF, REPLICATED_TIMEOUT, RemoteShards};
use crate::pods::leader_calls::{LeaderCall, Routed, replica_after};
use crate::pods::leaders::LeaderError;
use crate::pods::responses::{ShardResponse, within};
use crate::pods::{Connection, ShardPods};
use crate::proto::refused::Reason;
use crate::{Freshness, ReadError, messages, proto as pb};

/// Timeout of one read from a shard with one replica.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Total time for the retries of one read.
const READ_RETRIES_MAX: Duration = Duration::from_secs(8);
/// How long a read waits for a leader: longer than an election. After that, any replica responds, and the result is
/// marked as possibly behind.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(3);

/// The response of a replica to a read.
pub(super) struct Answer<T> {
    pub response: T,
    /// Whether no replica could respond with the requested freshness.
    pub may_be_behind: bool,
}

/// One call to a replica.
struct Read<'a, C> {
    pods: &'a ShardPods,
    shard: &'a Shard,
    /// Whether only a leader answers.
    is_current: bool,
    started: Instant,
    call: C,
}

impl<'a, C, T, F> LeaderCall for Read<'a, C>
where
    C: Fn(Arc<Connection>) -> F + Sync,
    T: ShardResponse + Send,
    F: Future<Output = Result<tonic::Response<T>, Status>> + Send,
{
    type Item = &'a Shard;
    type Response = T;

    fn shard(item: &Self::Item) -> &Shard {
        item
    }

    /// A read that fails or is late may only wait for the bucket, so puts keep their leader.
    fn keeps_leader(result: &Result<T, LeaderError>) -> bool {
        match result {
            Ok(response) => reason_of(response) == Some(Reason::Failed),
            Err(LeaderError::NoResponse(status)) => status.code() == Code::DeadlineExceeded,
            Err(error) => matches!(error, LeaderError::NoLeader),
        }
    }

    async fn send(
        &self,
        connection: &Arc<Connection>,
        routed: &[Routed<Self::Item>],
    ) -> Result<Vec<T>, LeaderError> {
        let time_limit = if self.shard.replicas.len() > 1 {
            REPLICATED_TIMEOUT
        } else {
            READ_TIMEOUT
        };
        let response = within(time_limit, (self.call)(Arc::clone(connection))).await;
        let response = response.map_err(LeaderError::NoResponse)?;
        // The followers go on naming a leader that is late, or that only this process cannot reach.
        if response.redirect().is_some() && self.started.elapsed() >= LEADER_WAIT_MAX {
            return Err(LeaderError::NoLeader);
        }
        if self.is_current
            && response.refused().is_none()
            && let Some(leader) = routed.first().and_then(|it| it.detour.clone())
            && let Some(former) = self.pods.leader_of(self.shard).filter(|it| *it != leader)
        {
            self.pods.note_leader(self.shard, &former, Some(leader));
        }
        Ok(vec![response])
    }
}

fn reason_of(response: &impl ShardResponse) -> Option<Reason> {
    response.refused().map(pb::Refused::reason)
}

/// What is left of the patience of one read.
struct Retries {
    started: Instant,
    backoff: Backoff,
    refusals: usize,
}

impl Retries {
    /// The pause before the next attempt. `None` if `result` is the last one.
    fn pause_after(
        &mut self,
        shard: &Shard,
        result: &Result<impl ShardResponse, LeaderError>,
    ) -> Option<Duration> {
        let waits_for_leader = self.started.elapsed() < LEADER_WAIT_MAX;
        let goes_on = match result {
            // The pod's catalog does not have the archived shard yet.
            Ok(response)
                if shard.archive.is_some()
                    && waits_for_leader
                    && reason_of(response) == Some(Reason::NoReplica) =>
            {
                true
            }
            Ok(response) if response.needs_next_replica() => {
                self.refusals += 1;
                return (self.refusals < shard.replicas.len()).then_some(Duration::ZERO);
            }
            Ok(_) | Err(LeaderError::Unassigned) => false,
            Err(LeaderError::NoLeader) => waits_for_leader,
            Err(_) => true,
        };
        let pause = goes_on.then(|| self.backoff.next_delay())?;
        (self.started.elapsed() + pause < READ_RETRIES_MAX).then_some(pause)
    }
}

impl RemoteShards {
    /// Calls the shard's leader. If no replica can respond with the requested freshness in time, or the leader cannot read, calls
    /// any replica.
    pub(super) async fn call_with_freshness<T, F>(
        &self,
        shard: &Shard,
        freshness: Freshness,
        call: impl Fn(Arc<Connection>, pb::Freshness) -> F + Sync,
    ) -> Result<Answer<T>, ReadError>
    where
        T: ShardResponse + Send,
        F: Future<Output = Result<tonic::Response<T>, Status>> + Send,
    {
        let requested = messages::freshness_to(freshness);
        let of_leader = self.call_replicas(shard, Some(freshness), |it| call(it, requested));
        match of_leader.await {
            Ok(response)
                if reason_of(&response) == Some(Reason::Failed) && shard.replicas.len() > 1 => {}
            Err((_, LeaderError::NoLeader)) => {}
            result => {
                return Ok(Answer {
                    response: result.map_err(unavailable)?,
                    may_be_behind: false,
                });
            }
        }
        debug!(shard = %shard.id, "no leader has served the read, reading from any replica");
        let any = self.call_with_retries(shard, None, |it| call(it, pb::Freshness::Applied));
        Ok(Answer {
            response: any.await?,
            may_be_behind: true,
        })
    }

    /// Calls the presumed leader, and retries until the time limit. Returns a refusal only after all replicas refused.
    pub(super) async fn call_with_retries<T, F>(
        &self,
        shard: &Shard,
        freshness: Option<Freshness>,
        call: impl Fn(Arc<Connection>) -> F + Sync,
    ) -> Result<T, ReadError>
    where
        T: ShardResponse + Send,
        F: Future<Output = Result<tonic::Response<T>, Status>> + Send,
    {
        let result = self.call_replicas(shard, freshness, call).await;
        result.map_err(unavailable)
    }

    /// An error comes with the pod that was asked last.
    async fn call_replicas<T, F>(
        &self,
        shard: &Shard,
        freshness: Option<Freshness>,
        call: impl Fn(Arc<Connection>) -> F + Sync,
    ) -> Result<T, (Option<PodName>, LeaderError)>
    where
        T: ShardResponse + Send,
        F: Future<Output = Result<tonic::Response<T>, Status>> + Send,
    {
        let read = Read {
            pods: &self.pods,
            shard,
            is_current: freshness == Some(Freshness::Current),
            started: Instant::now(),
            call,
        };
        let mut retries = Retries {
            started: read.started,
            backoff: Backoff::new(READ_BACKOFF, READ_BACKOFF * 16),
            refusals: 0,
        };
        let mut first = Routed::from(shard);
        let silent = self.pods.leader_of(shard);
        let silent = silent.filter(|leader| self.pods.is_silent(leader));
        first.detour = silent.and_then(|leader| replica_after(shard, &leader));
        let mut last = Err((None, LeaderError::Unassigned));
        let settle = |_, pod: Option<&PodName>, result: Result<T, LeaderError>| {
            if let Some(pause) = retries.pause_after(shard, &result) {
                debug!(shard = %shard.id, error = ?result.err(), "retrying read");
                let mut again = Routed::from(shard);
                again.pause = pause;
                return Some(again);
            }
            last = result.map_err(|error| (pod.cloned(), error));
            None
        };
        self.pods.call_leaders(&read, vec![first], settle).await;
        last
    }
}

fn unavailable((pod, error): (Option<PodName>, LeaderError)) -> ReadError {
    ReadError::Unavailable(match pod {
        Some(pod) => format!("pod {pod}: {error}"),
        None => error.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use anabranch_store::entry::KeyRing;

    use super::*;
    use crate::PodAddresses;
    use crate::pods::leaders::tests::shard;

    #[tokio::test(start_paused = true)]
    async fn a_follower_answers_while_its_leader_is_late() {
        let shard = shard();
        let leader = &shard.replicas[0];
        // The calls below use no connection.
        let addresses = shard
            .replicas
            .iter()
            .map(|pod| (pod.clone(), "127.0.0.1:1".to_owned()));
        let pods = ShardPods::new(PodAddresses::Listed(addresses.collect()));
        let remote = RemoteShards::new(Arc::clone(&pods), KeyRing::default());
        let to_leader = &pods.connection(leader).expect("it has an address");
        let call = |connection: Arc<Connection>, freshness| async move {
            if Arc::ptr_eq(&connection, to_leader) {
                pending::<()>().await;
            }
            let refused = pb::locate_response::Outcome::Refused(messages::not_leader(Some(leader)));
            let outcome = Some(refused).filter(|_| freshness == pb::Freshness::Current);
            Ok(tonic::Response::new(pb::LocateResponse { outcome }))
        };
        let answer = remote.call_with_freshness(&shard, Freshness::Current, call);
        let answer = answer.await.expect("a follower has answered");
        assert!(answer.may_be_behind && answer.response.refused().is_none());
        assert_eq!(pods.leader_of(&shard).as_ref(), Some(leader));
    }
}
