//! The data path of a gateway: implements [`ShardClient`] for shards on shard pods, over gRPC.
//!
//! Appends go to the leaders (`appends`), and the caller retries them. Reads are retried here, up to a time limit
//! (`read_retries`).

mod appends;
mod cluster_health;
mod earlier_attempts;
mod fault_reports;
mod near_reads;
mod problems;
mod read;
mod read_retries;
mod reads;
mod replica_choice;
mod shared_calls;
mod waits;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::health::GatewayReport;
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::shard_state::StoredRun;
use anabranch_domain::size::SizeReports;
use anabranch_domain::size_limit::Spans;
use anabranch_domain::{HighWatermark, PastTraffic, PodName, Resolution, StreamName, Timestamp};
use anabranch_store::entry::{EntryFault, KeyRing};
use arc_swap::ArcSwap;
use tokio::time::{Instant, timeout};
use tonic::Status;

use self::cluster_health::HealthObserver;
use self::fault_reports::FaultReporter;
use self::near_reads::NearReplicas;
use self::problems::MissingKeys;
use self::read::Read;
use self::shared_calls::SharedCalls;
use self::waits::{NO_CREDIT, Wait};
use super::archives::with_serving_pods;
use super::loads::RemoteLoads;
use crate::messages::{self, BatchError};
use crate::pods::responses::ShardResponse as _;
use crate::{
    AppendError, AppendResult, CallAttempt, ClusterHealth, Freshness, Put, PutPart, ReadBatch,
    ReadError, ReadFrom, ReadLimits, ReadMode, Reader, ReplicaSelector, Resume, ServerProblem,
    ShardClient, ShardPods, Unread, proto as pb,
};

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
    /// The reads of subscribers, by pod and encoded request.
    shared_reads: SharedCalls<(PodName, Vec<u8>), Result<pb::ReadResponse, Status>>,
    shared_waits: SharedCalls<Wait, Result<Option<pb::ReadResponse>, Status>>,
}

impl RemoteShards {
    /// `keys` decrypt records that are encrypted at rest.
    pub fn new(pods: Arc<ShardPods>, keys: KeyRing) -> Self {
        Self {
            keys: ArcSwap::from_pointee(keys),
            missing_keys: MissingKeys::default(),
            faults: FaultReporter::default(),
            near: NearReplicas::new(Arc::clone(&pods)),
            shared_reads: SharedCalls::new(),
            shared_waits: SharedCalls::new(),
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
        let request = high_watermark_request(&stream.name, shard, pb::Freshness::Leading);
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
        let mut leader = ReplicaSelector::from_replicas(&[], 0, 0, Instant::now());
        let read = Read {
            stream,
            shard,
            from,
            limits,
            mode,
        };
        self.read_records(&mut leader, read).await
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
        let read = Read {
            stream,
            shard,
            from,
            limits,
            mode,
        };
        self.read_records(selector, read).await
    }

    async fn admit_iterator(&self, stream: &Stream, shard: &Shard) -> Result<(), ReadError> {
        let shard = &*with_serving_pods(stream, shard);
        let request = pb::AdmitIteratorRequest {
            shard: Some(messages::shard_to(&stream.name, shard)),
        };
        let call = self.call_with_retries(shard, None, |connection| {
            let request = request.clone();
            async move { connection.client().admit_iterator(request).await }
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
            ..pb::LocateRequest::default()
        };
        let call = self.call_with_freshness(shard, Freshness::Current, |connection, freshness| {
            let mut request = request.clone();
            request.set_freshness(freshness);
            async move { connection.client().locate(request).await }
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
        let call = self.call_with_freshness(shard, Freshness::Current, |connection, freshness| {
            let request = high_watermark_request(&stream.name, shard, freshness);
            async move { connection.client().high_watermark(request).await }
        });
        high_watermark_of(call.await?.response)
    }

    async fn confirmed_high_watermark(
        &self,
        stream: &Stream,
        shard: &Shard,
    ) -> Result<HighWatermark, ReadError> {
        let call = self.call_with_retries(shard, Some(Freshness::Current), |connection| {
            let request = pb::HighWatermarkRequest {
                sync: true,
                ..high_watermark_request(&stream.name, shard, pb::Freshness::Current)
            };
            async move { connection.client().high_watermark(request).await }
        });
        high_watermark_of(call.await?)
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
        };
        let call = self.call_with_retries(shard, None, |connection| {
            let request = request.clone();
            async move { connection.client().unread(request).await }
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
        let from = Resume {
            log_index: end_index,
            ordinal: 0,
        };
        self.wait_on_feed(selector, stream, shard, from, NO_CREDIT, deadline)
            .await;
    }

    async fn wait_for_records(
        &self,
        selector: &ReplicaSelector,
        stream: &Stream,
        shard: &Shard,
        from: Resume,
        limits: ReadLimits,
        deadline: Instant,
    ) -> Option<ReadBatch> {
        self.wait_on_feed(selector, stream, shard, from, limits, deadline)
            .await
    }

    async fn load_history(
        &self,
        shards: &[Arc<Shard>],
        resolution: Resolution,
        since: Timestamp,
    ) -> PastTraffic {
        self.loads.history_of(shards, resolution, since).await
    }

    async fn sizes(&self, streams: &[Arc<Stream>]) -> SizeReports {
        super::sizes::reports(&self.pods, streams).await
    }

    async fn spans(&self, stream: &Arc<Stream>) -> Spans {
        super::sizes::spans(&self.pods, stream).await
    }

    async fn server_problems(&self, catalog: &Snapshot) -> Vec<ServerProblem> {
        let mut all = problems::of_all_pods(&self.pods, catalog).await;
        all.extend(self.missing_keys.problems());
        all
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

fn high_watermark_request(
    stream: &StreamName,
    shard: &Shard,
    freshness: pb::Freshness,
) -> pb::HighWatermarkRequest {
    pb::HighWatermarkRequest {
        shard: Some(messages::shard_to(stream, shard)),
        freshness: freshness.into(),
        ..pb::HighWatermarkRequest::default()
    }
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
