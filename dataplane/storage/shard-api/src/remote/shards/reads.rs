//! Reads from the replica that `replica_choice` names, and chooses again if that replica fails.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::PodName;
use anabranch_domain::catalog::{PurgeEnd, Shard};
use futures_util::FutureExt as _;
use prost::Message as _;
use tokio::time::Instant;
use tonic::{Response, Status};
use tracing::debug;

use super::near_reads::Delegation;
use super::read::Read;
use super::replica_choice::{Source, choose};
use super::{REPLICATED_TIMEOUT, RemoteShards};
use crate::pods::Connection;
use crate::pods::responses::{describe, within};
use crate::remote::archives::with_serving_pods;
use crate::{
    Freshness, ReadBatch, ReadError, ReadFrom, Reader, ReplicaSelector, Resume, ShardClient as _,
    proto as pb,
};

/// How a request reaches a pod.
#[derive(Clone, Copy)]
enum Via {
    /// The feed, unless the response is too large for it.
    FeedFirst,
    /// A call of its own. A subscription reads only what the feed has not pushed.
    Call,
}

impl RemoteShards {
    pub(super) async fn read_records(
        &self,
        selector: &mut ReplicaSelector,
        read: Read<'_>,
    ) -> Result<ReadBatch, ReadError> {
        let shard = &*with_serving_pods(read.stream, read.shard);
        let batch = self.read_at_source(selector, Read { shard, ..read });
        let mut batch = batch.await?;
        let is_waiting = batch.is_empty()
            && !batch.is_at_end()
            && batch.oversized.is_none()
            && read.limits.records_max > 0;
        if is_waiting && read.shard.replicas.len() > 1 {
            let found = Box::pin(self.past_slow_bucket(read, &batch)).await;
            batch = found.unwrap_or(batch);
        }
        match read.missed_purge(&batch) {
            Some(end) => Box::pin(self.past_purge(selector, Read { shard, ..read }, end)).await,
            None => Ok(batch),
        }
    }

    /// Repeats `read` from the first record that the purge with `end` does not cover.
    async fn past_purge(
        &self,
        selector: &mut ReplicaSelector,
        read: Read<'_>,
        end: PurgeEnd,
    ) -> Result<ReadBatch, ReadError> {
        let later = ReadFrom::Timestamp(end.last_arrival.plus(Duration::from_millis(1)));
        let later = self.locate(read.stream, read.shard, later).await?;
        let from = ReadFrom::Resume(later.min(Resume {
            log_index: end.log_index,
            ordinal: end.ordinal,
        }));
        // The purged records may have used up the read limit of the shard.
        let read = Read { from, ..read }.admitted();
        let batch = self.read_at_source(selector, read).await?;
        if read.missed_purge(&batch).is_some() {
            let text = "the replica has not carried out the purge of the stream yet";
            return Err(ReadError::Unavailable(text.to_owned()));
        }
        Ok(batch)
    }

    async fn read_at_source(
        &self,
        selector: &mut ReplicaSelector,
        read: Read<'_>,
    ) -> Result<ReadBatch, ReadError> {
        let shard = read.shard;
        let mut may_go_directly =
            matches!(read.from, ReadFrom::Resume(_)) && shard.archive.is_none();
        // Each failure rules its source out, and the last source returns in any case.
        let near = loop {
            let leader = self.pods.leader_of(shard);
            let replicas = self.near.replicas_of(shard, leader.as_ref());
            match choose(
                replicas,
                selector,
                read.mode,
                may_go_directly,
                Instant::now(),
            ) {
                Source::Selected(pod) => {
                    let pod = pod.clone();
                    match Box::pin(self.read_selected(selector, &pod, read)).await {
                        Ok(batch) => return Ok(batch),
                        Err(failed) => {
                            debug!(shard = %shard.id, %pod, %failed, "read failed, subscription moves to another replica");
                            selector.select_next();
                        }
                    }
                }
                Source::Trusted(pod) => {
                    let result = self.read_at(pod, shard, read.request(), Via::Call);
                    let batch = self.near.observe(pod, shard, result.await);
                    if let Some(batch) = batch.filter(|batch| read.is_continued_by(batch)) {
                        return Ok(batch);
                    }
                    selector.trust(None, Instant::now());
                }
                Source::Leader(pod) => {
                    let mut request = read.request();
                    request.set_freshness(pb::Freshness::Leading);
                    if let Ok(batch) = self.read_at(pod, shard, request, Via::Call).await {
                        selector.trust(None, Instant::now());
                        return Ok(batch);
                    }
                    may_go_directly = false;
                }
                Source::ThroughLeader { near } => break near.cloned(),
            }
        };

        let (batch, supplier) = self.read_through_leader(read, near).await?;
        // The leader has nothing that the subscriber lacks. After a heartbeat the shard is idle, and a wait at the leader is cheaper.
        let is_between_puts =
            batch.is_empty() && !batch.may_be_behind && read.mode.freshness == Freshness::Leading;
        let renewed = selector.trusted().filter(|_| is_between_puts);
        let trusted = supplier.or_else(|| renewed.map(|trusted| trusted.pod.clone()));
        selector.trust(trusted.filter(|_| batch.is_at_end()), Instant::now());
        Ok(batch)
    }

    /// Also compares the replica with the leader, if that is due.
    async fn read_selected(
        &self,
        selector: &mut ReplicaSelector,
        pod: &PodName,
        read: Read<'_>,
    ) -> Result<ReadBatch, ReadError> {
        let reading = self.read_at(pod, read.shard, read.request(), Via::Call);
        if selector.next_lag_check() > Some(Instant::now()) {
            return reading.await;
        }
        let (batch, leader_end) = tokio::join!(reading, self.leader_end(read.stream, read.shard));
        let batch = batch?;
        if selector.check_lag(batch.high_watermark.end_index, leader_end, Instant::now()) {
            debug!(shard = %read.shard.id, %pod, "replica fell behind, subscription moves to another one");
        }
        Ok(batch)
    }

    /// Also returns the `near` replica, if it has supplied the records. If there is no leader, reads from any replica and marks the
    /// batch as possibly behind.
    async fn read_through_leader(
        &self,
        mut read: Read<'_>,
        mut near: Option<PodName>,
    ) -> Result<(ReadBatch, Option<PodName>), ReadError> {
        let shard = read.shard;
        // The second pass has no near replica, and so it is the last.
        loop {
            let may_delegate = near.is_some();
            let ask = move |connection: Arc<Connection>, freshness| {
                let mut request = read.request();
                request.may_delegate = may_delegate;
                request.set_freshness(freshness);
                async move { connection.feed.read(request).await.map(Response::new) }
            };
            let answer = self.call_with_freshness(shard, read.mode.freshness, ask);
            let answer = answer.await?;
            let Some((pod, delegation)) = near.take().zip(Delegation::of(&answer.response)) else {
                let mut batch = self.batch(shard, answer.response)?;
                batch.may_be_behind = answer.may_be_behind;
                return Ok((batch, None));
            };

            read = delegation.limit_to_charge(read);
            let result = self.read_at(&pod, shard, delegation.request(read), Via::FeedFirst);
            let batch = self.near.observe(&pod, shard, result.await);
            let batch = batch.and_then(|batch| delegation.complete(batch));
            if read.mode.reader == Reader::Polling {
                Box::pin(self.near.charge(shard, batch.as_ref())).await;
            }
            if let Some(batch) = batch {
                return Ok((batch, Some(pod)));
            }
        }
    }

    /// The records after the `empty` batch of a replica that waits for the bucket, if another replica has them on its volume.
    /// After a move, only the new replica lacks them.
    async fn past_slow_bucket(&self, read: Read<'_>, empty: &ReadBatch) -> Option<ReadBatch> {
        let from = ReadFrom::Resume(empty.next);
        let request = pb::ReadRequest {
            is_only_from_volume: true,
            ..Read { from, ..read }.admitted().request()
        };
        for pod in &read.shard.replicas {
            let result = self.read_at(pod, read.shard, request.clone(), Via::FeedFirst);
            if let Some(mut found) = result.await.ok().filter(|found| found.first().is_some()) {
                found.may_be_behind = true;
                if read.mode.reader == Reader::Polling {
                    self.near.charge(read.shard, Some(&found)).await;
                }
                return Some(found);
            }
        }
        None
    }

    /// Reads from one replica, without a retry. Subscribers with the same request share it.
    async fn read_at(
        &self,
        pod: &PodName,
        shard: &Shard,
        request: pb::ReadRequest,
        via: Via,
    ) -> Result<ReadBatch, ReadError> {
        assert_ne!(
            request.freshness(),
            pb::Freshness::Current,
            "a shared answer can be older than its question"
        );
        let connection = self.pods.connection(pod).map_err(unavailable)?;
        let is_shared = !request.is_search && !request.is_delegated_poll;
        let question = is_shared.then(|| (pod.clone(), request.encode_to_vec()));
        let reading = async move {
            let response = match via {
                Via::FeedFirst => connection.feed.read(request).await,
                Via::Call => connection.feed.read_large(request).await,
            };
            response.map(Response::new)
        };
        let call = within(REPLICATED_TIMEOUT, reading).boxed();
        let response = match question {
            Some(question) => self.shared_reads.ask(question, call).await,
            None => call.await,
        };
        self.batch(shard, response.map_err(unavailable)?)
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
pub(super) fn unavailable(status: Status) -> ReadError {
    ReadError::Unavailable(describe(&status))
}
