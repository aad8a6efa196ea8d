//! Record operations on shards. Standalone nodes implement them locally, and gateways forward them to shard pods.

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::health::GatewayReport;
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::quota::ShardLimits;
use anabranch_domain::shard_state::StoredRun;
use anabranch_domain::size::SizeReports;
use anabranch_domain::size_limit::Spans;
use anabranch_domain::{HighWatermark, LoadCounts, PastTraffic, Resolution, ShardUid, Timestamp};
use tokio::time::Instant;

use crate::interface::position::{ReadFrom, ReadLimits, Resume};
use crate::interface::read_batch::ReadBatch;
use crate::interface::results::{Appended, Unread};
use crate::{AppendError, CallAttempt, Put, PutPart, ReadError, ReplicaSelector};

/// Appends to and reads from any shard.
///
/// AWS's per-shard limits and the shard's metrics are kept in the process that serves the shard. Otherwise two gateways
/// would admit twice the limit.
#[tonic::async_trait]
pub trait ShardClient: fmt::Debug + Send + Sync {
    /// Appends the records of each part that are within the write limit of its shard. Returns one result for each part. If an
    /// outcome is unknown, the caller retries that part with the same token.
    async fn append_many(&self, put: Put<'_>, parts: &[PutPart]) -> Vec<AppendResult>;

    /// The records of a call that its earlier attempts have stored in each shard, which may be closed. Their appends that
    /// have not reached the leader yet are rejected from now on.
    async fn find_call(
        &self,
        stream: &Stream,
        shards: &[&Shard],
        attempt: CallAttempt,
    ) -> Vec<Result<Vec<StoredRun>, AppendError>>;

    /// Reads records as the shard's leader has them, starting at `from`. A replica in the caller's zone may supply them.
    async fn read(
        &self,
        stream: &Stream,
        shard: &Shard,
        from: ReadFrom,
        limits: ReadLimits,
        reader: Reader,
    ) -> Result<ReadBatch, ReadError>;

    /// Reads records from the replica chosen by `selector`, for an enhanced fan-out subscription or a search. The freshness
    /// applies if that is the leader.
    async fn follow(
        &self,
        selector: &mut ReplicaSelector,
        stream: &Stream,
        shard: &Shard,
        from: ReadFrom,
        limits: ReadLimits,
        mode: ReadMode,
    ) -> Result<ReadBatch, ReadError>;

    /// Charges a completed read to the shard's read limit. Only needed if the shard does not measure the size itself.
    fn charge_read(&self, _stream: &Stream, _shard: &Shard, _bytes: u64, _records: u64) {}

    /// Counts a `GetShardIterator` call. Fails if the shard's limit is reached.
    async fn admit_iterator(&self, stream: &Stream, shard: &Shard) -> Result<(), ReadError>;

    /// Resolves a starting point to a log position.
    async fn locate(
        &self,
        stream: &Stream,
        shard: &Shard,
        from: ReadFrom,
    ) -> Result<Resume, ReadError>;

    async fn high_watermark(
        &self,
        stream: &Stream,
        shard: &Shard,
    ) -> Result<HighWatermark, ReadError>;

    /// Like [`Self::high_watermark`], but fails if no leader confirms that it includes all acknowledged records, and that
    /// they survive a power loss.
    async fn confirmed_high_watermark(
        &self,
        stream: &Stream,
        shard: &Shard,
    ) -> Result<HighWatermark, ReadError> {
        self.high_watermark(stream, shard).await
    }

    /// Counts the records from `next_ordinal` on that are not trimmed.
    async fn unread(
        &self,
        stream: &Stream,
        shard: &Shard,
        next_ordinal: u64,
    ) -> Result<Unread, ReadError>;

    /// Waits until the log of the selected replica advances past `end_index`, or until `deadline`. May return early, so
    /// the caller reads again in any case.
    async fn wait_past(
        &self,
        selector: &ReplicaSelector,
        stream: &Stream,
        shard: &Shard,
        end_index: u64,
        deadline: Instant,
    );

    /// Like [`Self::wait_past`], for a subscription at `from`. Returns the new records if they have come with the end of the wait,
    /// as [`Self::follow`] would with [`Freshness::Leading`]. Their entries take about [`FEED_BYTES_MAX`](crate::FEED_BYTES_MAX) at
    /// most.
    async fn wait_for_records(
        &self,
        selector: &ReplicaSelector,
        stream: &Stream,
        shard: &Shard,
        from: Resume,
        _limits: ReadLimits,
        deadline: Instant,
    ) -> Option<ReadBatch> {
        self.wait_past(selector, stream, shard, from.log_index, deadline)
            .await;
        None
    }

    /// The traffic of `shards` since `since`.
    async fn load_history(
        &self,
        shards: &[Arc<Shard>],
        resolution: Resolution,
        since: Timestamp,
    ) -> PastTraffic;

    /// What the processes that answer within a few seconds know about the sizes of the shards of `streams`.
    async fn sizes(&self, _streams: &[Arc<Stream>]) -> SizeReports {
        SizeReports::new()
    }

    /// How the bytes of `stream` are spread over time, as far as processes answer within a few seconds.
    async fn spans(&self, _stream: &Arc<Stream>) -> Spans {
        Spans::default()
    }

    /// The distribution of the shard's load over hash keys. `None` if it had no writes lately.
    async fn load_sketch(&self, shard: &Shard, now: Timestamp) -> Option<LoadSketch>;

    /// What is wrong with the processes that store the records of `catalog`, and with their shards.
    async fn server_problems(&self, catalog: &Snapshot) -> Vec<crate::ServerProblem>;

    /// The limits that this process enforces. `None` if a shard pod does.
    fn limits(&self, _shard: &Shard) -> Option<ShardLimits> {
        None
    }

    /// The health of the shard pods, and of the shards of `catalog`. At most a few seconds old.
    async fn health(&self, _catalog: &Snapshot, _now: Timestamp) -> Arc<crate::ClusterHealth> {
        Arc::default()
    }

    /// Adds the broken links of this gateway to `report`, and makes it a part of the health that others observe. A gateway calls
    /// this every few seconds.
    async fn report_faults(&self, _report: GatewayReport) {}

    /// Shards with rate limiters or metrics in this process.
    fn tracked(&self) -> HashSet<ShardUid> {
        HashSet::new()
    }

    /// Drops the rate limiters and metrics of deleted shards.
    fn remove_deleted(&self, _deleted: &HashSet<ShardUid>) {}
}

/// Write load of one shard.
#[derive(Debug, Clone, PartialEq)]
pub struct ShardTraffic {
    pub uid: ShardUid,
    /// Accepted and refused writes since the pod started.
    pub counts: LoadCounts,
    /// Distribution of the load over hash keys, if requested and available.
    pub sketch: Option<LoadSketch>,
}

#[derive(Debug)]
pub struct AppendResult {
    /// Indexes of the records that exceeded the shard's write limit.
    pub throttled: Vec<usize>,
    /// Shared outcome of all other records. `None` if all records were throttled.
    pub outcome: Option<Result<Appended, AppendError>>,
}

/// Who reads, and how current the result must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadMode {
    pub reader: Reader,
    pub freshness: Freshness,
}

/// Which limit a read counts against.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reader {
    /// The shard's read limit, shared by all callers of `GetRecords`.
    Polling,
    /// A `GetRecords` that the leader counts, and another replica serves.
    DelegatedPoll,
    /// No limit here: each subscription is paced by its gateway.
    FanOut,
    /// A user looks into the records. No limit, and not in the metrics of the shard.
    Search,
}

/// How current a read must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Freshness {
    /// Everything that this replica has applied.
    Applied,
    /// Like `Applied`, but fails if another replica is known to lead.
    Leading,
    /// Linearizable: a read that reaches the end of the log includes everything acknowledged before the call.
    Current,
}
