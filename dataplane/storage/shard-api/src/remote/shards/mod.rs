//! The data path of a gateway: implements [`ShardClient`] for shards on shard pods, over gRPC.
//!
//! Appends go to the leaders (`appends`), and the caller retries them. Reads are retried here, up to a time limit
//! (`read_retries`).

mod appends;
mod cluster_health;
mod earlier_attempts;
mod fault_reports;
mod levels;
mod near_reads;
mod problems;
mod read_retries;
mod reads;
mod shared_calls;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::feature_level::PodLevels;
use anabranch_domain::health::GatewayReport;
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::shard_state::StoredRun;
use anabranch_domain::size::SizeReports;
use anabranch_domain::{HighWatermark, LoadPeriod, Resolution, ShardUid, StreamName, Timestamp};
use anabranch_store::entry::{EntryFault, KeyRing};
use arc_swap::ArcSwap;
use tokio::time::{Instant, timeout};
use tracing::debug;

use self::cluster_health::HealthObserver;
use self::fault_reports::FaultReporter;
use self::near_reads::NearReplicas;
use self::problems::MissingKeys;
use self::reads::Feeds;
use super::archives::with_serving_pods;
use super::loads::RemoteLoads;
use crate::messages::{self, BatchError};
use crate::pods::responses::ShardResponse as _;
use crate::{
    AppendError, AppendResult, CallAttempt, ClusterHealth, Freshness, Put, PutPart, ReadBatch,
    ReadError, ReadFrom, ReadLimits, ReadMode, Reader, ReplicaSelector, Resume, ServerProblem,
    ShardClient, ShardPods, Unread, proto as pb,
};

/// HTTP/2 keep-alive interval, and the timeout after which an unresponsive pod counts as lost.
const KEEP_ALIVE: Duration = Duration::from_secs(3);
/// Timeout of one append to a shard with one replica. Much longer than the fsync of a slow disk, and much shorter than
/// the time limit of a put.
const APPEND_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout of one append or read if the shard has several replicas. Shorter, because another replica may have taken
/// over.
const REPLICATED_TIMEOUT: Duration = Duration::from_millis(1_500);
/// First pause between two attempts of a read. It doubles up to 16 times this value.
const READ_BACKOFF: Duration = Duration::from_millis(20);
/// Timeout for the leader's end index. The leader responds without waiting.
const LAG_CHECK_TIMEOUT: Duration = Duration::from_millis(500);

fn append_timeout(shard: &Shard) -> Duration {
    if shard.replicas.len() > 1 {
        REPLICATED_TIMEOUT
    } else {
        APPEND_TIMEOUT
    }
}

/// Appends to and reads from shards on shard pods.
pub struct RemoteShards {
    pods: Arc<ShardPods>,
    keys: ArcSwap<KeyRing>,
    missing_keys: MissingKeys,
    loads: RemoteLoads,
    health: HealthObserver,
    faults: FaultReporter,
    near: NearReplicas,
    feeds: Feeds,
}

impl RemoteShards {
    /// `keys` decrypt records that are encrypted at rest.
    pub fn new(pods: Arc<ShardPods>, keys: KeyRing) -> Self {
        Self {
            keys: ArcSwap::from_pointee(keys),
            missing_keys: MissingKeys::default(),
            faults: FaultReporter::default(),
            near: NearReplicas::new(Arc::clone(&pods)),
            feeds: Feeds::new(),
            loads: RemoteLoads::new(Arc::clone(&pods)),
            health: HealthObserver::new(Arc::clone(&pods)),
            pods,
        }
    }

    /// Replaces the keys that decrypt records.
    pub fn reload_keys(&self, keys: KeyRing) {
        self.missing_keys.forget_those_in(&keys);
        self.keys.store(Arc::new(keys));
    }

    fn batch(&self, shard: &Shard, response: pb::ReadResponse) -> Result<ReadBatch, ReadError> {
        use pb::read_response::Outcome;
        match response.outcome {
            Some(Outcome::Batch(batch)) => {
                let keys = self.keys.load();
                messages::batch_from(shard.uid, batch, &keys, self.pods.connector()).map_err(
                    |error| {
                        if let BatchError::Entry(entry) = &error
                            && let EntryFault::MissingKey(key) = entry.fault
                        {
                            self.missing_keys.note(shard.uid, key);
                        }
                        ReadError::Unavailable(error.to_string())
                    },
                )
            }
            Some(Outcome::Throttled(_)) => Err(ReadError::Throttled),
            Some(Outcome::Refused(refused)) => Err(messages::read_error_from(refused)),
            Some(Outcome::Delegation(_)) | None => Err(empty_response()),
        }
    }

    /// The leader's end index. `None` if the leader does not respond at once: subscriptions do not wait for it.
    async fn leader_end(&self, stream: &Stream, shard: &Shard) -> Option<u64> {
        let pod = self.pods.leader_of(shard)?;
        let mut client = self.pods.client(&pod).ok()?;
        let mut request = high_watermark_request(&stream.name, shard, None, Duration::ZERO);
        request.set_freshness(pb::Freshness::Leading);
        let response = timeout(LAG_CHECK_TIMEOUT, client.high_watermark(request))
            .await
            .ok()?
            .ok()?
            .into_inner();
        if let Some(redirect) = response.redirect() {
            self.pods.note_leader(shard, &pod, redirect.leader);
        }
        Some(high_watermark_of(response).ok()?.end_index)
    }
}

impl fmt::Debug for RemoteShards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteShards")
            .field("pods", &self.pods)
            .finish_non_exhaustive()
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
        let mode = ReadMode {
            reader,
            freshness: Freshness::Current,
        };
        let served = self.read_through_leader(stream, shard, from, limits, mode);
        let batch = served.await?.batch;
        Ok((self.past_slow_bucket(stream, shard, batch, limits, reader)).await)
    }

    /// Moves on to the next replica if this one does not respond or fell behind.
    async fn follow(
        &self,
        selector: &mut ReplicaSelector,
        stream: &Stream,
        shard: &Shard,
        from: ReadFrom,
        limits: ReadLimits,
        mode: ReadMode,
    ) -> Result<ReadBatch, ReadError> {
        selector.shares_calls = mode.reader == Reader::FanOut;
        if mode.reader == Reader::FanOut && self.near.spans_zones(shard) {
            selector.select_leader();
        }
        while let Some(pod) = selector.pod().cloned() {
            let request = read_request(&stream.name, shard, from, limits, mode.reader);
            let is_due = selector
                .next_lag_check()
                .is_some_and(|at| Instant::now() >= at);
            let lag_check = async {
                if is_due {
                    self.leader_end(stream, shard).await
                } else {
                    None
                }
            };
            let (read, leader_end) = tokio::join!(self.read_once(&pod, shard, request), lag_check);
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
                    let reading = self.past_slow_bucket(stream, shard, batch, limits, mode.reader);
                    return Ok(reading.await);
                }
                Err(failed) => {
                    debug!(shard = %shard.id, %pod, %failed, "read failed, subscription moves to another replica");
                    selector.select_next();
                }
            }
        }
        let reading = self.follow_leader(selector, stream, shard, from, limits, mode);
        let batch = reading.await?;
        Ok((self.past_slow_bucket(stream, shard, batch, limits, mode.reader)).await)
    }

    async fn admit_iterator(&self, stream: &Stream, shard: &Shard) -> Result<(), ReadError> {
        let shard = &*with_serving_pods(stream, shard);
        let request = pb::AdmitIteratorRequest {
            shard: Some(messages::shard_to(&stream.name, shard)),
        };
        let call = self.call_with_retries(shard, None, |mut client| {
            let request = request.clone();
            async move { client.admit_iterator(request).await }
        });
        if call.await?.is_admitted {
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
        let call = self.call_with_freshness(shard, Freshness::Current, |mut client, freshness| {
            let mut request = request.clone();
            request.set_freshness(freshness);
            async move { client.locate(request).await }
        });
        // Without a leader, the position may be the end of a lagging replica, which is too early but skips no record.
        match call.await?.response.outcome {
            Some(Outcome::Resume(resume)) => Ok(messages::resume_from(resume)),
            Some(Outcome::Refused(refused)) => Err(messages::read_error_from(refused)),
            None => Err(empty_response()),
        }
    }

    async fn high_watermark(
        &self,
        stream: &Stream,
        shard: &Shard,
    ) -> Result<HighWatermark, ReadError> {
        let shard = &*with_serving_pods(stream, shard);
        let call = self.call_with_freshness(shard, Freshness::Current, |mut client, freshness| {
            let mut request = high_watermark_request(&stream.name, shard, None, Duration::ZERO);
            request.set_freshness(freshness);
            async move { client.high_watermark(request).await }
        });
        high_watermark_of(call.await?.response)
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
        let call = self.call_with_retries(shard, None, |mut client| {
            let request = request.clone();
            async move { client.unread(request).await }
        });
        match call.await?.outcome {
            Some(Outcome::Unread(unread)) => Ok(Unread {
                records: unread.records,
                oldest_arrival: unread.oldest_arrival_ms.map(Timestamp::from_millis),
                next_checksum: unread.next_checksum,
                entry_start: unread.entry_start,
            }),
            Some(Outcome::Refused(refused)) => Err(messages::read_error_from(refused)),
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
        self.wait_at_replica(selector, stream, shard, end_index, deadline)
            .await;
    }

    async fn load_history(
        &self,
        shards: &[Arc<Shard>],
        resolution: Resolution,
        since: Timestamp,
    ) -> HashMap<ShardUid, Vec<LoadPeriod>> {
        self.loads.history_of(shards, resolution, since).await
    }

    async fn sizes(&self, streams: &[Arc<Stream>]) -> SizeReports {
        super::sizes::reports(&self.pods, streams).await
    }

    async fn server_problems(&self, catalog: &Snapshot) -> Vec<ServerProblem> {
        let mut all = problems::of_all_pods(&self.pods, catalog).await;
        all.extend(self.missing_keys.problems());
        all
    }

    async fn feature_levels(&self, catalog: &Snapshot) -> PodLevels {
        levels::of_all_pods(&self.pods, catalog).await
    }

    async fn load_sketch(&self, shard: &Shard, now: Timestamp) -> Option<LoadSketch> {
        self.loads.sketch_of(shard, now).await
    }

    async fn report_faults(&self, report: GatewayReport) {
        self.faults.send(&self.pods, report).await;
    }

    async fn health(&self, catalog: &Snapshot, now: Timestamp) -> Arc<ClusterHealth> {
        self.health.health(catalog, now).await
    }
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
        is_search: matches!(reader, Reader::Search | Reader::DelegatedPoll),
        is_delegated_poll: reader == Reader::DelegatedPoll,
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
        Some(Outcome::Refused(refused)) => Err(messages::read_error_from(refused)),
        None => Err(empty_response()),
    }
}

fn empty_response() -> ReadError {
    ReadError::Unavailable("the pod's response has no outcome".to_owned())
}
