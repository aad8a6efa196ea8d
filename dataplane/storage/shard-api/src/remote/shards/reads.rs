//! Decides which replica serves a read, and replaces one that lags or fails.
//!
//! A read goes to the leader, which may delegate it (`near_reads`). For a subscription at the end of its shard, that would be a call
//! between zones for each event. So after a delegated read has reached the end, the subscription trusts the near replica for
//! [`TRUST_FOR`]. An event without records always asks the leader.

use std::time::Duration;

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::{PodName, ShardUid};
use futures_util::FutureExt as _;
use prost::Message as _;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;

use super::near_reads::Delegation;
use super::shared_calls::SharedCalls;
use super::{
    KEEP_ALIVE, READ_BACKOFF, REPLICATED_TIMEOUT, RemoteShards, has_high_watermark,
    high_watermark_request, read_request,
};
use crate::interface::replica_selector::TrustedReplica;
use crate::pods::channel::LongPoll;
use crate::pods::responses::{describe, within};
use crate::remote::archives::with_serving_pods;
use crate::{
    Freshness, ReadBatch, ReadError, ReadFrom, ReadLimits, ReadMode, Reader, ReplicaSelector,
    proto as pb,
};

/// A near replica that stalls delays its subscribers by this time, and by its own wait for the leader's end.
const TRUST_FOR: Duration = Duration::from_secs(2);
/// Records that arrive this long before the trust ends renew it, so a busy subscription needs no read without records for that.
const RENEW_BEFORE: Duration = Duration::from_millis(500);
/// A subscriber leaves a shared wait this long after its own deadline, so a wait that it has started usually ends by itself.
const WAIT_GRACE: Duration = Duration::from_millis(20);

/// The calls that the subscribers of a shard share.
pub(super) struct Feeds {
    /// By pod and encoded request.
    reads: SharedCalls<(PodName, Vec<u8>), Result<pb::ReadResponse, Status>>,
    /// By pod, shard and end index.
    waits: SharedCalls<(PodName, ShardUid, u64), ()>,
}

impl Feeds {
    pub(super) fn new() -> Self {
        Self {
            reads: SharedCalls::new(),
            waits: SharedCalls::new(),
        }
    }
}

/// The result of a read that the leader has decided.
pub(super) struct Served {
    pub batch: ReadBatch,
    /// The near replica, if it has supplied the records.
    near: Option<PodName>,
}

impl RemoteShards {
    /// Reads through the shard's leader. If there is none, reads from any replica and marks the batch as possibly behind.
    pub(super) async fn read_through_leader(
        &self,
        stream: &Stream,
        shard: &Shard,
        from: ReadFrom,
        limits: ReadLimits,
        mode: ReadMode,
    ) -> Result<Served, ReadError> {
        let shard = &*with_serving_pods(stream, shard);
        let mut request = read_request(&stream.name, shard, from, limits, mode.reader);
        let mut near = self.near.of(shard);
        // The second pass has no near replica, and so it is the last.
        loop {
            request.may_delegate = near.is_some();
            let call = self.call_with_freshness(shard, mode.freshness, |mut client, freshness| {
                let mut request = request.clone();
                request.set_freshness(freshness);
                async move { client.read(request).await }
            });
            let answer = call.await?;
            let Some((pod, delegation)) = near.take().zip(Delegation::of(&answer.response)) else {
                let mut batch = self.batch(shard, answer.response)?;
                batch.may_be_behind = answer.may_be_behind;
                return Ok(Served { batch, near: None });
            };

            let delegated = delegation.request(stream, shard, limits, mode.reader);
            let read = self.read_once(&pod, shard, delegated).await;
            let batch = self
                .near
                .observe(&pod, shard, read)
                .and_then(|batch| delegation.complete(batch));
            if mode.reader == Reader::Polling {
                self.near.charge(shard, batch.as_ref()).await;
            }
            if let Some(batch) = batch {
                return Ok(Served {
                    batch,
                    near: Some(pod),
                });
            }
        }
    }

    /// Replaces an empty `batch` of a replica that waits for the bucket, if another replica has the records on its volume. After a
    /// move, only the new replica lacks them.
    pub(super) async fn past_slow_bucket(
        &self,
        stream: &Stream,
        shard: &Shard,
        batch: ReadBatch,
        limits: ReadLimits,
        reader: Reader,
    ) -> ReadBatch {
        let is_waiting = batch.is_empty() && !batch.is_at_end() && limits.records_max > 0;
        if !is_waiting || shard.replicas.len() < 2 {
            return batch;
        }
        // The leader has admitted the poll already.
        let is_poll = reader == Reader::Polling;
        let reader = if is_poll {
            Reader::DelegatedPoll
        } else {
            reader
        };
        let from = ReadFrom::Resume(batch.next);
        let request = pb::ReadRequest {
            is_only_from_volume: true,
            ..read_request(&stream.name, shard, from, limits, reader)
        };
        for pod in &shard.replicas {
            let read = self.read_once(pod, shard, request.clone()).await;
            if let Some(mut found) = read.ok().filter(|found| !found.is_empty()) {
                found.may_be_behind = true;
                if is_poll {
                    self.near.charge(shard, Some(&found)).await;
                }
                return found;
            }
        }
        batch
    }

    /// The next read of a subscription or a search for which `selector` has no replica.
    pub(super) async fn follow_leader(
        &self,
        selector: &mut ReplicaSelector,
        stream: &Stream,
        shard: &Shard,
        from: ReadFrom,
        limits: ReadLimits,
        mode: ReadMode,
    ) -> Result<ReadBatch, ReadError> {
        let ended = selector
            .trusted
            .take_if(|trusted| trusted.until <= Instant::now() + RENEW_BEFORE);
        if let (Freshness::Leading, ReadFrom::Resume(start)) = (mode.freshness, from) {
            let mut request = read_request(&stream.name, shard, from, limits, mode.reader);
            if let Some(trusted) = &selector.trusted {
                let read = self.read_once(&trusted.pod, shard, request).await;
                // Only the leader may skip expired records.
                if let Some(batch) = self.near.observe(&trusted.pod, shard, read)
                    && batch.continues(start)
                {
                    return Ok(batch);
                }
            } else if self.near.of(shard).is_none()
                && shard.archive.is_none()
                && let Some(leader) = self.pods.leader_of(shard)
            {
                // Subscribers share this attempt, but not the search for another leader.
                request.set_freshness(pb::Freshness::Leading);
                if let Ok(batch) = self.read_once(&leader, shard, request).await {
                    return Ok(batch);
                }
            }
        }

        let Served { batch, near } = self
            .read_through_leader(stream, shard, from, limits, mode)
            .await?;
        let until = Instant::now() + TRUST_FOR;
        // The leader has nothing that the subscriber lacks. After a heartbeat the shard is idle, and a wait at the leader is cheaper.
        let is_between_puts =
            batch.is_empty() && !batch.may_be_behind && mode.freshness == Freshness::Leading;
        let renewed = ended.filter(|_| is_between_puts).map(|it| it.pod);
        selector.trusted = near
            .or(renewed)
            .filter(|_| batch.is_at_end())
            .map(|pod| TrustedReplica { pod, until });
        Ok(batch)
    }

    /// Reads from one replica, without a retry.
    pub(super) async fn read_once(
        &self,
        pod: &PodName,
        shard: &Shard,
        request: pb::ReadRequest,
    ) -> Result<ReadBatch, ReadError> {
        assert_ne!(
            request.freshness(),
            pb::Freshness::Current,
            "a shared answer can be older than its question"
        );
        let remote = |status: Status| ReadError::Unavailable(describe(&status));
        let mut client = self.pods.client(pod).map_err(remote)?;
        let question = (!request.is_search).then(|| (pod.clone(), request.encode_to_vec()));
        let call = async move { within(REPLICATED_TIMEOUT, client.read(request)).await }.boxed();
        let response = match question {
            Some(question) => self.feeds.reads.ask(question, call).await,
            None => call.await,
        };
        self.batch(shard, response.map_err(remote)?)
    }

    /// Waits at the replica that the next read asks first, until its log is past `end_index` or its time is over.
    pub(super) async fn wait_at_replica(
        &self,
        selector: &ReplicaSelector,
        stream: &Stream,
        shard: &Shard,
        end_index: u64,
        deadline: Instant,
    ) {
        let shard = &*with_serving_pods(stream, shard);
        let (replica, next_check) = match &selector.trusted {
            Some(trusted) => (Some(&trusted.pod), Some(trusted.until)),
            None => (selector.pod(), selector.next_lag_check()),
        };
        let deadline = next_check.map_or(deadline, |at| deadline.min(at));
        let wait = deadline.saturating_duration_since(Instant::now());
        // If the pod does not respond, the caller's next read comes after this pause.
        let pause = READ_BACKOFF.min(wait);
        let Some(pod) = replica.cloned().or_else(|| self.pods.leader_of(shard)) else {
            return sleep(pause).await;
        };

        let message = high_watermark_request(&stream.name, shard, Some(end_index), wait);
        let mut request = tonic::Request::new(message);
        request.extensions_mut().insert(LongPoll);
        let client = self.pods.client(&pod);
        let call = Box::pin(async move {
            let asking = async move { client?.high_watermark(request).await };
            let response = within(wait + KEEP_ALIVE, asking).await;
            if !response.as_ref().is_ok_and(has_high_watermark) {
                sleep(pause).await;
            }
        });
        if selector.shares_calls {
            let joined = self.feeds.waits.ask((pod, shard.uid, end_index), call);
            let _ = timeout_at(deadline + WAIT_GRACE, joined).await;
        } else {
            call.await;
        }
    }
}
