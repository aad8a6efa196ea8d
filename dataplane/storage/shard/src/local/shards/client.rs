//! Implements [`ShardClient`] for the shards of this process.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::quota::ShardLimits;
use anabranch_domain::shard_state::StoredRun;
use anabranch_domain::size::{LogStart, ReplicaSize, SizeReports, shards_to_measure};
use anabranch_domain::size_limit::Spans;
use anabranch_domain::{HighWatermark, InitialState, PastTraffic, Resolution, ShardUid, Timestamp};
use anabranch_raft::{IfThrottled, ShardAppend};
use anabranch_shard_api::{
    AppendError, AppendResult, CallAttempt, Freshness, Put, PutPart, ReadBatch, ReadError,
    ReadFrom, ReadLimits, ReadMode, Reader, ReplicaSelector, Resume, ServerProblem, ShardClient,
    ShardRef, Unread,
};
use futures_util::future::join_all;
use tokio::time::Instant;

use super::{ServedShards, synced_high_watermark};
use crate::health::problems::problems_of;
use crate::local::sizes::{sizes_of, spans_of};

#[tonic::async_trait]
impl ShardClient for ServedShards {
    async fn append_many(&self, put: Put<'_>, parts: &[PutPart]) -> Vec<AppendResult> {
        let appends = parts.iter().zip(put.appends_of(parts));
        let appends = appends.map(|(part, append)| ShardAppend {
            shard: part.shard.uid,
            append,
            attempt: part.attempt,
        });
        let slot_of = |uid| {
            self.slots.get(uid).or_else(|| {
                let part = parts.iter().find(|part| part.shard.uid == uid)?;
                Some(self.slots.of(ShardRef::of(put.stream, &part.shard)))
            })
        };
        let results = self.append_all(appends.collect(), IfThrottled::AppendOthers, None, slot_of);
        let results = results.await.into_iter();
        results
            .map(|it| it.expect("each part has a slot"))
            .collect()
    }

    async fn find_call(
        &self,
        stream: &Stream,
        shards: &[&Shard],
        attempt: CallAttempt,
    ) -> Vec<Result<Vec<StoredRun>, AppendError>> {
        let mut lookups = Vec::with_capacity(shards.len());
        for shard in shards {
            let handle = self.handle(ShardRef::of(stream, shard));
            lookups.push(async move { handle.find_call(attempt).await });
        }
        join_all(lookups).await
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
        Self::read(self, ShardRef::of(stream, shard), from, limits, mode).await
    }

    /// Reads locally: a standalone node has one replica.
    async fn follow(
        &self,
        _selector: &mut ReplicaSelector,
        stream: &Stream,
        shard: &Shard,
        from: ReadFrom,
        limits: ReadLimits,
        mode: ReadMode,
    ) -> Result<ReadBatch, ReadError> {
        Self::read(self, ShardRef::of(stream, shard), from, limits, mode).await
    }

    fn charge_read(&self, stream: &Stream, shard: &Shard, bytes: u64, records: u64) {
        Self::charge_read(self, ShardRef::of(stream, shard), bytes, records);
    }

    async fn admit_iterator(&self, stream: &Stream, shard: &Shard) -> Result<(), ReadError> {
        Self::admit_iterator(self, ShardRef::of(stream, shard))
    }

    async fn locate(
        &self,
        stream: &Stream,
        shard: &Shard,
        from: ReadFrom,
    ) -> Result<Resume, ReadError> {
        let shard_ref = ShardRef::of(stream, shard);
        Self::locate(self, shard_ref, from, Freshness::Current).await
    }

    async fn high_watermark(
        &self,
        stream: &Stream,
        shard: &Shard,
    ) -> Result<HighWatermark, ReadError> {
        Self::high_watermark(self, ShardRef::of(stream, shard), Freshness::Current).await
    }

    async fn confirmed_high_watermark(
        &self,
        stream: &Stream,
        shard: &Shard,
    ) -> Result<HighWatermark, ReadError> {
        synced_high_watermark(&self.handle(ShardRef::of(stream, shard))).await
    }

    async fn unread(
        &self,
        stream: &Stream,
        shard: &Shard,
        next_ordinal: u64,
    ) -> Result<Unread, ReadError> {
        Self::unread(self, ShardRef::of(stream, shard), next_ordinal).await
    }

    async fn wait_past(
        &self,
        _selector: &ReplicaSelector,
        stream: &Stream,
        shard: &Shard,
        end_index: u64,
        deadline: Instant,
    ) {
        Self::wait_past(self, ShardRef::of(stream, shard), end_index, deadline).await;
    }

    async fn load_history(
        &self,
        shards: &[Arc<Shard>],
        resolution: Resolution,
        since: Timestamp,
    ) -> PastTraffic {
        let gaps = self.histories.gaps.since(since);
        let mut traffic = PastTraffic::default();
        for shard in shards {
            let periods = self.histories.periods(shard.uid, resolution, since);
            traffic.periods.insert(shard.uid, periods);
            traffic.add_gaps(shard.uid, &gaps);
        }
        traffic
    }

    async fn sizes(&self, streams: &[Arc<Stream>]) -> SizeReports {
        let states: BTreeMap<_, _> = streams
            .iter()
            .flat_map(|stream| shards_to_measure(stream))
            .map(|shard| (shard.uid, InitialState::of(shard)))
            .collect();
        // A shard that nobody has used gets no handle.
        let (unused, uids): (Vec<ShardUid>, Vec<ShardUid>) =
            states.keys().copied().partition(|uid| {
                self.registry.tier().is_none() && self.registry.store().log_bytes(*uid) == 0
            });
        let empty = ReplicaSize {
            start: Some(LogStart::default()),
            bucket_bytes: Some(0),
            ..ReplicaSize::default()
        };
        let log_of = |uid: ShardUid| Some(self.registry.shard(uid, *states.get(&uid)?));
        let sizes = sizes_of(&self.registry, uids, log_of).await;
        sizes
            .into_iter()
            .chain(unused.into_iter().map(|uid| (uid, empty)))
            .map(|(uid, size)| (uid, vec![size]))
            .collect()
    }

    async fn spans(&self, stream: &Arc<Stream>) -> Spans {
        let states: BTreeMap<_, _> = shards_to_measure(stream)
            .map(|shard| (shard.uid, InitialState::of(shard)))
            .collect();
        let log_of = |uid: ShardUid| Some(self.registry.shard(uid, *states.get(&uid)?));
        let uids = states.keys().copied().collect();
        let mut all = Spans::default();
        for (uid, spans) in spans_of(&self.registry, uids, log_of).await {
            all.add(uid, spans);
        }
        all
    }

    async fn server_problems(&self, _: &Snapshot) -> Vec<ServerProblem> {
        let doubt = self.registry.clock().doubt();
        let clock = doubt.map(|doubt| ServerProblem::warning(doubt.to_string(), doubt.advice()));
        let disk = self.registry.store().usage().err().map(|error| {
            ServerProblem::warning(
                format!("The state of the disk is unknown ({error})."),
                "Check that the data directory is still mounted and readable.",
            )
        });
        let others = problems_of(&self.registry);
        clock.into_iter().chain(disk).chain(others).collect()
    }

    async fn load_sketch(&self, shard: &Shard, _: Timestamp) -> Option<LoadSketch> {
        self.sketch_of(shard.uid)
    }

    fn limits(&self, shard: &Shard) -> Option<ShardLimits> {
        Some(self.throttles.limits_of(shard.uid))
    }

    fn tracked(&self) -> HashSet<ShardUid> {
        Self::tracked(self)
    }

    fn remove_deleted(&self, deleted: &HashSet<ShardUid>) {
        Self::remove_deleted(self, deleted);
    }
}
