//! Implements [`ShardClient`] for shards on shard pods, over gRPC. Reads are retried here, up to a time limit.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::feature_level::PodLevels;
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::shard_state::StoredRun;
use anabranch_domain::{
    HighWatermark, LoadPeriod, PodName, Resolution, ShardUid, StreamName, Timestamp,
};
use anabranch_store::entry::EntryFault;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use tracing::debug;

use super::{
    AppendError, AppendResult, Freshness, Put, PutPart, ReadError, Reader, ReplicaSelector,
    ShardClient, Unread, messages,
};
use crate::archived_shards::with_serving_pods;
use crate::calls::CallAttempt;
use crate::messages::BatchError;
use crate::position::{ReadFrom, ReadLimits, Resume};
use crate::proto as pb;
use crate::proto::refused::Reason;
use crate::read_batch::ReadBatch;
use crate::redirects::REDIRECTS_MAX;
use crate::remote::{Client, RemoteShards};
use crate::responses::{Redirect, ShardResponse, describe};

/// HTTP/2 keep-alive interval, and the timeout after which an unresponsive pod counts as lost.
const KEEP_ALIVE: Duration = Duration::from_secs(3);
/// Timeout of one append to a shard with one replica. Much longer than the fsync of a slow disk, and much shorter than
/// the time limit of a put.
const APPEND_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout of one append or read if the shard has several replicas. Shorter, because another replica may have taken
/// over.
const REPLICATED_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Timeout of one read from a shard with one replica.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Total time for the retries of one read.
const READ_RETRIES_MAX: Duration = Duration::from_secs(8);
/// How long a read waits for a leader: longer than an election. After that, any replica responds, and the result is
/// marked as possibly behind.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(3);
/// First pause between two attempts of a read. It doubles up to 16 times this value.
const READ_BACKOFF: Duration = Duration::from_millis(20);
/// Timeout for the leader's end index. The leader responds without waiting.
const LAG_CHECK_TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) fn append_timeout(shard: &Shard) -> Duration {
    if shard.replicas.len() > 1 {
        REPLICATED_TIMEOUT
    } else {
        APPEND_TIMEOUT
    }
}

impl RemoteShards {
    /// Reads from the shard's leader. If there is none, reads from any replica and marks the batch as possibly behind.
    async fn read_from_leader(
        &self,
        stream: &Stream,
        shard: &Shard,
        from: ReadFrom,
        limits: ReadLimits,
        (reader, freshness): (Reader, Freshness),
    ) -> Result<ReadBatch, ReadError> {
        let shard = &*with_serving_pods(stream, shard);
        let request = read_request(&stream.name, shard, from, limits, reader);
        let response = self.call_with_freshness(shard, freshness, |mut client, freshness| {
            let mut request = request.clone();
            request.set_freshness(freshness);
            async move { client.read(request).await }
        });
        let (response, is_fresh) = response.await?;
        let mut batch = self.batch(shard, response)?;
        batch.may_be_behind = !is_fresh;
        Ok(batch)
    }

    fn batch(&self, shard: &Shard, response: pb::ReadResponse) -> Result<ReadBatch, ReadError> {
        use pb::read_response::Outcome;
        match response.outcome {
            Some(Outcome::Batch(batch)) => {
                messages::batch_from(shard.uid, batch, &self.keys.load()).map_err(|error| {
                    if let BatchError::Entry(entry) = &error
                        && let EntryFault::MissingKey(key) = entry.fault
                    {
                        self.missing_keys.note(shard.uid, key);
                    }
                    ReadError::Unavailable(error.to_string())
                })
            }
            Some(Outcome::Throttled(_)) => Err(ReadError::Throttled),
            Some(Outcome::Refused(refused)) => Err(messages::read_error_from(refused)),
            None => Err(empty_response()),
        }
    }

    /// Reads from one replica, without a retry.
    async fn read_once(
        &self,
        pod: &PodName,
        shard: &Shard,
        request: pb::ReadRequest,
    ) -> Result<ReadBatch, ReadError> {
        let remote = |status: Status| ReadError::Unavailable(describe(&status));
        let mut client = self.client(pod).map_err(remote)?;
        let response = timeout(REPLICATED_TIMEOUT, client.read(request)).await;
        let response =
            response.map_err(|_| ReadError::Unavailable("no response from the pod".to_owned()))?;
        self.batch(shard, response.map_err(remote)?.into_inner())
    }

    /// The leader's end index. `None` if no check `is_due`, or if the leader does not respond at once: subscriptions do
    /// not wait for it.
    async fn leader_end_if(&self, is_due: bool, stream: &Stream, shard: &Shard) -> Option<u64> {
        if !is_due {
            return None;
        }
        let pod = self.leader_of(shard)?;
        let mut client = self.client(&pod).ok()?;
        let mut request = high_watermark_request(&stream.name, shard, None, Duration::ZERO);
        request.set_freshness(pb::Freshness::Leading);
        let response = timeout(LAG_CHECK_TIMEOUT, client.high_watermark(request))
            .await
            .ok()?
            .ok()?;
        let response = response.into_inner();
        if let Some(redirect) = response.redirect() {
            self.note_leader(shard, &pod, redirect.leader);
        }
        Some(high_watermark_of(response).ok()?.end_index)
    }

    /// Calls the shard's leader. If no replica can respond with the requested freshness in time, calls any replica.
    /// Returns whether the response has the requested freshness.
    async fn call_with_freshness<T, F>(
        &self,
        shard: &Shard,
        freshness: Freshness,
        call: impl Fn(Client, pb::Freshness) -> F,
    ) -> Result<(T, bool), ReadError>
    where
        T: ShardResponse,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let requested = messages::freshness_to(freshness);
        let response = self
            .call_with_retries(shard, Some(freshness), |client| call(client, requested))
            .await?;
        if response.redirect().is_none() {
            return Ok((response, true));
        }
        debug!(shard = %shard.id, "no leader found, reading from any replica");
        let any =
            self.call_with_retries(shard, None, |client| call(client, pb::Freshness::Applied));
        Ok((any.await?, false))
    }

    /// Calls the presumed leader, and retries until the time limit. Returns a refusal only after all replicas refused,
    /// or after no leader was found for [`LEADER_WAIT_MAX`].
    ///
    /// A read that fails or is late may only wait for the bucket. It tries the other replicas, but puts keep their leader.
    async fn call_with_retries<T, F>(
        &self,
        shard: &Shard,
        freshness: Option<Freshness>,
        call: impl Fn(Client) -> F,
    ) -> Result<T, ReadError>
    where
        T: ShardResponse,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let mut refusals = 0;
        let mut redirects = 0;
        let started = Instant::now();
        let deadline = started + READ_RETRIES_MAX;
        let mut pause = READ_BACKOFF;
        let mut detour: Option<PodName> = None;
        loop {
            let is_detour = detour.is_some();
            let presumed = self.leader_of(shard);
            let pod = detour.take().or_else(|| presumed.clone());
            let unassigned = || "the shard is not assigned to pods yet".to_owned();
            let pod = pod.ok_or_else(|| ReadError::Unavailable(unassigned()))?;
            let attempt = async { call(self.client(&pod)?).await };
            let time_limit = if shard.replicas.len() > 1 {
                REPLICATED_TIMEOUT
            } else {
                READ_TIMEOUT
            };
            // Returns the next detour.
            let try_next = |keeps_leader: bool| {
                if keeps_leader || is_detour {
                    return replica_after(shard, &pod);
                }
                self.note_leader(shard, &pod, None);
                None
            };
            let failure = match timeout(time_limit, attempt).await {
                Ok(Ok(response)) => {
                    let response = response.into_inner();
                    if let Some(Redirect { leader }) = response.redirect() {
                        // No leader was found. The caller can still read from this replica.
                        if started.elapsed() >= LEADER_WAIT_MAX {
                            return Ok(response);
                        }
                        let is_named = leader.is_some();
                        self.note_leader(shard, &pod, leader);
                        redirects += 1;
                        if is_named && redirects % REDIRECTS_MAX != 0 {
                            continue;
                        }
                        "no known leader".to_owned()
                    } else if shard.archive.is_some()
                        && started.elapsed() < LEADER_WAIT_MAX
                        && response
                            .refused()
                            .is_some_and(|refused| refused.reason() == Reason::NoReplica)
                    {
                        detour = try_next(false);
                        "the pod's catalog does not have the archived shard yet".to_owned()
                    } else if response.needs_next_replica() {
                        let reason = response.refused().map(pb::Refused::reason);
                        detour = try_next(reason == Some(Reason::Failed));
                        refusals += 1;
                        if refusals >= shard.replicas.len() {
                            return Ok(response);
                        }
                        continue;
                    } else {
                        let has_led =
                            freshness == Some(Freshness::Current) && response.refused().is_none();
                        if let Some(former) = presumed.filter(|former| has_led && *former != pod) {
                            self.note_leader(shard, &former, Some(pod));
                        }
                        return Ok(response);
                    }
                }
                Ok(Err(status)) => {
                    detour = try_next(false);
                    describe(&status)
                }
                Err(_) => {
                    detour = try_next(true);
                    format!("no response within {time_limit:?}")
                }
            };
            if Instant::now() + pause >= deadline {
                return Err(ReadError::Unavailable(failure));
            }
            debug!(shard = %shard.id, failure, "retrying read");
            sleep(pause).await;
            pause = (pause * 2).min(READ_BACKOFF * 16);
        }
    }
}

#[tonic::async_trait]
impl ShardClient for RemoteShards {
    async fn append_many(&self, put: Put<'_>, parts: &[PutPart]) -> Vec<AppendResult> {
        self.append_at_leaders(put, parts).await
    }

    async fn find_call(
        &self,
        _: &Stream,
        shards: &[&Shard],
        attempt: CallAttempt,
    ) -> Vec<Result<Vec<StoredRun>, AppendError>> {
        self.find_call_at_leaders(shards, attempt).await
    }

    async fn read(
        &self,
        stream: &Stream,
        shard: &Shard,
        from: ReadFrom,
        limits: ReadLimits,
        reader: Reader,
    ) -> Result<ReadBatch, ReadError> {
        let mode = (reader, Freshness::Current);
        self.read_from_leader(stream, shard, from, limits, mode)
            .await
    }

    /// Moves on to the next replica if this one does not respond or fell behind.
    async fn follow(
        &self,
        selector: &mut ReplicaSelector,
        stream: &Stream,
        shard: &Shard,
        from: ReadFrom,
        limits: ReadLimits,
        mode: (Reader, Freshness),
    ) -> Result<ReadBatch, ReadError> {
        let request = read_request(&stream.name, shard, from, limits, mode.0);
        while let Some(pod) = selector.pod().cloned() {
            let is_due = selector
                .next_lag_check()
                .is_some_and(|at| Instant::now() >= at);
            let (read, leader_end) = tokio::join!(
                self.read_once(&pod, shard, request.clone()),
                self.leader_end_if(is_due, stream, shard),
            );
            match read {
                Ok(batch) => {
                    if is_due
                        && selector.check_lag(
                            batch.high_watermark.end_index,
                            leader_end,
                            Instant::now(),
                        )
                    {
                        debug!(shard = %shard.id, %pod, "replica fell behind, subscription moves to another one");
                    }
                    return Ok(batch);
                }
                Err(failed) => {
                    debug!(shard = %shard.id, %pod, %failed, "read failed, subscription moves to another replica");
                    selector.select_next();
                }
            }
        }
        self.read_from_leader(stream, shard, from, limits, mode)
            .await
    }

    async fn admit_iterator(&self, stream: &Stream, shard: &Shard) -> Result<(), ReadError> {
        let shard = &*with_serving_pods(stream, shard);
        let request = pb::AdmitIteratorRequest {
            shard: Some(messages::shard_to(&stream.name, shard)),
        };
        let response = self.call_with_retries(shard, None, |mut client| {
            let request = request.clone();
            async move { client.admit_iterator(request).await }
        });
        if response.await?.is_admitted {
            Ok(())
        } else {
            Err(ReadError::Throttled)
        }
    }

    async fn locate(
        &self,
        stream: &Stream,
        shard: &Shard,
        from: ReadFrom,
    ) -> Result<Resume, ReadError> {
        use pb::locate_response::Outcome;
        let shard = &*with_serving_pods(stream, shard);
        let request = pb::LocateRequest {
            shard: Some(messages::shard_to(&stream.name, shard)),
            from: Some(messages::position_to(from)),
            horizon_ms: 0,
            ..pb::LocateRequest::default()
        };
        let response =
            self.call_with_freshness(shard, Freshness::Current, |mut client, freshness| {
                let mut request = request.clone();
                request.set_freshness(freshness);
                async move { client.locate(request).await }
            });
        // Positions before the end of the log are the same on every replica, so freshness does not matter.
        match response.await?.0.outcome {
            Some(Outcome::Resume(resume)) => Ok(messages::resume_from(resume)),
            Some(Outcome::Refused(refused)) => Err(ReadError::Unavailable(refused.text)),
            None => Err(empty_response()),
        }
    }

    async fn high_watermark(
        &self,
        stream: &Stream,
        shard: &Shard,
    ) -> Result<HighWatermark, ReadError> {
        let shard = &*with_serving_pods(stream, shard);
        let response =
            self.call_with_freshness(shard, Freshness::Current, |mut client, freshness| {
                let mut request = high_watermark_request(&stream.name, shard, None, Duration::ZERO);
                request.set_freshness(freshness);
                async move { client.high_watermark(request).await }
            });
        high_watermark_of(response.await?.0)
    }

    async fn unread(
        &self,
        stream: &Stream,
        shard: &Shard,
        next_ordinal: u64,
    ) -> Result<Unread, ReadError> {
        use pb::unread_response::Outcome;
        let shard = &*with_serving_pods(stream, shard);
        let request = pb::UnreadRequest {
            shard: Some(messages::shard_to(&stream.name, shard)),
            next_ordinal,
            horizon_ms: 0,
        };
        let response = self.call_with_retries(shard, None, |mut client| {
            let request = request.clone();
            async move { client.unread(request).await }
        });
        match response.await?.outcome {
            Some(Outcome::Unread(unread)) => Ok(Unread {
                records: unread.records,
                oldest_arrival: unread.oldest_arrival_ms.map(Timestamp::from_millis),
            }),
            Some(Outcome::Refused(refused)) => Err(ReadError::Unavailable(refused.text)),
            None => Err(empty_response()),
        }
    }

    async fn wait_past(
        &self,
        selector: &ReplicaSelector,
        stream: &Stream,
        shard: &Shard,
        end_index: u64,
        deadline: Instant,
    ) {
        let shard = &*with_serving_pods(stream, shard);
        let deadline = selector
            .next_lag_check()
            .map_or(deadline, |at| deadline.min(at));
        let wait = deadline.saturating_duration_since(Instant::now());
        let request = high_watermark_request(&stream.name, shard, Some(end_index), wait);
        let response = async {
            let mut client = match selector.pod() {
                Some(pod) => self.client(pod)?,
                None => self.leader_client(shard)?,
            };
            client.high_watermark(request).await
        };
        // If the pod does not respond, pause before the caller's next read.
        match timeout(wait + KEEP_ALIVE, response).await {
            Ok(Ok(response)) if has_high_watermark(response.get_ref()) => {}
            _ => sleep(READ_BACKOFF.min(wait)).await,
        }
    }

    async fn load_history(
        &self,
        shards: &[Arc<Shard>],
        resolution: Resolution,
        since: Timestamp,
    ) -> HashMap<ShardUid, Vec<LoadPeriod>> {
        self.history_of(shards, resolution, since).await
    }

    async fn server_problems(&self, catalog: &Snapshot) -> Vec<crate::ServerProblem> {
        self.pod_problems(catalog).await
    }

    async fn feature_levels(&self, catalog: &Snapshot) -> PodLevels {
        self.pod_levels(catalog).await
    }

    async fn load_sketch(&self, shard: &Shard, now: Timestamp) -> Option<LoadSketch> {
        self.sketch_of(shard, now).await
    }

    async fn health(&self, catalog: &Snapshot, now: Timestamp) -> Arc<crate::ClusterHealth> {
        self.cluster_health(catalog, now).await
    }
}

fn replica_after(shard: &Shard, pod: &PodName) -> Option<PodName> {
    let mut later = shard.replicas.iter().skip_while(|it| *it != pod);
    later.nth(1).or(shard.replicas.first()).cloned()
}

fn read_request(
    stream: &StreamName,
    shard: &Shard,
    from: ReadFrom,
    limits: ReadLimits,
    reader: Reader,
) -> pb::ReadRequest {
    pb::ReadRequest {
        shard: Some(messages::shard_to(stream, shard)),
        from: Some(messages::position_to(from)),
        records_max: u32::try_from(limits.records_max).unwrap_or(u32::MAX),
        bytes_max: limits.bytes_max as u64,
        horizon_ms: 0,
        is_polling: reader == Reader::Polling,
        is_search: reader == Reader::Search,
        ..pb::ReadRequest::default()
    }
}

fn high_watermark_request(
    stream: &StreamName,
    shard: &Shard,
    past: Option<u64>,
    wait: Duration,
) -> pb::HighWatermarkRequest {
    pb::HighWatermarkRequest {
        shard: Some(messages::shard_to(stream, shard)),
        past,
        wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
        ..pb::HighWatermarkRequest::default()
    }
}

fn has_high_watermark(response: &pb::HighWatermarkResponse) -> bool {
    matches!(
        response.outcome,
        Some(pb::high_watermark_response::Outcome::HighWatermark(_))
    )
}

fn high_watermark_of(response: pb::HighWatermarkResponse) -> Result<HighWatermark, ReadError> {
    use pb::high_watermark_response::Outcome;
    match response.outcome {
        Some(Outcome::HighWatermark(high_watermark)) => {
            let high_watermark = messages::high_watermark_from(Some(high_watermark));
            high_watermark.map_err(|malformed| ReadError::Unavailable(malformed.to_string()))
        }
        Some(Outcome::Refused(refused)) => Err(ReadError::Unavailable(refused.text)),
        None => Err(empty_response()),
    }
}

fn empty_response() -> ReadError {
    ReadError::Unavailable("the pod's response has no outcome".to_owned())
}
