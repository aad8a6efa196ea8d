//! The shards of this process, with AWS's per-shard limits and metrics.
//!
//! Owns the order of these steps in a request: first the limits, then the log, then the counters. Knows no catalog.
//! Used by standalone nodes and by the gRPC service of shard pods.

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anabranch_domain::load_meter::Read;
use anabranch_domain::{HighWatermark, Record, ShardPhase, ShardUid, Timestamp};
use anabranch_process::Clock;
use anabranch_shard_api::{
    Append, AppendError, AppendResult, Appended, Attempt, Freshness, ReadBatch, ReadError,
    ReadFrom, ReadLimits, Reader, Resume, Retry, ShardRef, Unread,
};
use tokio::time::{Instant, timeout_at};

use super::{ShardHandle, ShardRegistry};
use crate::load_histories::LoadHistories;
use crate::load_meters::{Meter, ShardMeters, ShardReport};
use crate::load_sketches::ShardSketches;
use crate::metrics::{Role, ShardMetrics};
use crate::throttles::Throttles;

pub struct ServedShards {
    pub registry: Arc<ShardRegistry>,
    pub throttles: Throttles,
    pub metrics: ShardMetrics,
    pub meters: ShardMeters,
    pub sketches: ShardSketches,
    pub histories: LoadHistories,
    pub clock: Arc<dyn Clock>,
}

impl ServedShards {
    pub fn handle(&self, shard_ref: ShardRef<'_>) -> Arc<ShardHandle> {
        self.registry.shard(shard_ref.uid, shard_ref.initial_state)
    }

    /// Creates the shard's metrics, if it has none.
    pub fn create_metrics(&self, shard_ref: ShardRef<'_>) {
        self.metrics
            .of(shard_ref.uid, shard_ref.stream, shard_ref.id);
    }

    /// Appends the records that are within the shard's write limit.
    pub async fn append(
        &self,
        shard_ref: ShardRef<'_>,
        mut append: Append,
        attempt: Attempt,
    ) -> AppendResult {
        let throttled = self.throttle(shard_ref, &mut append, attempt);
        if append.records.is_empty() {
            return AppendResult {
                throttled,
                outcome: None,
            };
        }
        let outcome = self.append_admitted(shard_ref, append, attempt).await;
        AppendResult {
            throttled,
            outcome: Some(outcome),
        }
    }

    /// Appends the records that [`Self::throttle`] has left.
    pub(crate) async fn append_admitted(
        &self,
        shard_ref: ShardRef<'_>,
        append: Append,
        attempt: Attempt,
    ) -> Result<Appended, AppendError> {
        let bytes: usize = append.records.iter().map(Record::counted_len).sum();
        let (bytes, records) = (bytes as u64, append.records.len() as u64);
        let outcome = self.handle(shard_ref).append(append).await;
        if outcome.is_ok() {
            let counters = self
                .metrics
                .of(shard_ref.uid, shard_ref.stream, shard_ref.id);
            counters.incoming_bytes.inc_by(bytes);
            counters.incoming_records.inc_by(records);
        }
        // The gateway sends these records again, and they must count only once.
        let is_postponed = |error: &AppendError| error.retry() == Retry::Later;
        if attempt == Attempt::First && outcome.as_ref().is_err_and(is_postponed) {
            let now = self.clock.now();
            let limiters = self.throttles.of(shard_ref.uid, now);
            let mut limiters = limiters.lock();
            limiters.write.give_back(records, bytes);
            let limits = limiters.limits;
            drop(limiters);
            if may_lead(&self.handle(shard_ref)) {
                let postpone = |meter: &mut Meter| meter.postpone(records, now);
                self.meters.with(shard_ref, &limits, postpone);
            }
        }
        outcome
    }

    /// Removes the records that exceed the shard's write limit, and the later ones with their partition keys. Returns
    /// their indexes.
    pub(crate) fn throttle(
        &self,
        shard_ref: ShardRef<'_>,
        append: &mut Append,
        attempt: Attempt,
    ) -> Vec<usize> {
        // Puts for the children of a closed shard come here again and again until the reshard is complete.
        let handle = self.handle(shard_ref);
        if attempt == Attempt::Repeated || is_closed(&handle) {
            return Vec::new();
        }
        let (records, now) = (&append.records, self.clock.now());
        self.sketches
            .offer(shard_ref.uid, shard_ref.range, records, now);
        let limiters = self.throttles.of(shard_ref.uid, now);
        let mut refused_bytes = 0;
        let mut throttled = Vec::new();
        let mut throttled_keys = HashSet::new();
        let mut limiters = limiters.lock();
        for (index, record) in records.iter().enumerate() {
            let bytes = record.counted_len() as u64;
            let key = record.partition_key.as_ref();
            let is_admitted = !key.is_some_and(|key| throttled_keys.contains(key))
                && limiters.write.take(now, bytes).is_ok();
            if !is_admitted {
                throttled_keys.extend(key.cloned());
                refused_bytes += bytes;
                throttled.push(index);
            }
        }
        let limits = limiters.limits;
        drop(limiters);
        // Throttled, the call would be retried and taken for the other one. Stored, it shows that the ID is reused.
        if let Some(&first) = throttled.first()
            && is_second_call_of_id(&handle, append, first, now)
        {
            throttled.clear();
        }
        let is_admitted = |index: usize| throttled.binary_search(&index).is_err();
        // A follower redirects the records, and the leader counts them.
        if may_lead(&handle) {
            self.meters.with(shard_ref, &limits, |meter| {
                for (index, record) in records.iter().enumerate() {
                    meter.offer(record, is_admitted(index), now);
                }
            });
        }
        if !throttled.is_empty() {
            append.remove(&throttled);
            let counters = self
                .metrics
                .of(shard_ref.uid, shard_ref.stream, shard_ref.id);
            counters.refused_bytes.inc_by(refused_bytes);
            counters.refused_records.inc_by(throttled.len() as u64);
        }
        throttled
    }

    /// Reads records, starting at `from`. A read by `GetRecords` counts against the read limit, unless this replica
    /// redirects it. The caller reports its size with [`Self::charge_read`].
    pub async fn read(
        &self,
        shard_ref: ShardRef<'_>,
        from: ReadFrom,
        limits: ReadLimits,
        (reader, freshness): (Reader, Freshness),
    ) -> Result<ReadBatch, ReadError> {
        let handle = self.handle(shard_ref);
        if freshness != Freshness::Applied {
            handle.check_leading()?;
        }
        if reader == Reader::Polling {
            let now = self.clock.now();
            let limiters = self.throttles.of(shard_ref.uid, now);
            let admitted = limiters.lock().read.admit_call(now);
            if admitted.is_err() {
                let counters = self
                    .metrics
                    .of(shard_ref.uid, shard_ref.stream, shard_ref.id);
                counters.read_throttled.inc();
                if let ReadFrom::Resume(Resume { ordinal, .. }) | ReadFrom::Ordinal(ordinal) = from
                {
                    let limits = self.throttles.limits_of(shard_ref.uid);
                    let count = |meter: &mut Meter| meter.read_throttled(ordinal, now);
                    self.meters.with(shard_ref, &limits, count);
                }
                return Err(ReadError::Throttled);
            }
        }
        let start = handle.locate(from).await?;
        let mut batch = handle.read(ReadFrom::Resume(start), limits).await?;
        if reader == Reader::Polling {
            batch = self.registry.unless_withheld(shard_ref.uid, start, batch);
        }
        if freshness == Freshness::Current && batch.is_at_end() && !batch.is_at_end_of_closed() {
            let confirmed = handle.confirm_current().await;
            if confirmed.is_err() && reader == Reader::Polling {
                let limiters = self.throttles.of(shard_ref.uid, self.clock.now());
                limiters.lock().read.give_back_call();
            }
            confirmed?;
        }
        if !batch.is_empty() {
            let role = if handle.group().leadership().is_here() {
                Role::Leader
            } else {
                Role::Follower
            };
            self.metrics.count_read(role, batch.stored_bytes() as u64);
            if reader == Reader::FanOut {
                let counters = self
                    .metrics
                    .of(shard_ref.uid, shard_ref.stream, shard_ref.id);
                let bytes = batch.stored_bytes() as u64;
                counters.fan_out_bytes.fetch_add(bytes, Ordering::Relaxed);
            }
            self.meter_read(shard_ref, &batch, reader);
        }
        Ok(batch)
    }

    /// Counts a consumer's read of an open shard.
    fn meter_read(&self, shard_ref: ShardRef<'_>, batch: &ReadBatch, reader: Reader) {
        let polled_bytes = match reader {
            _ if batch.high_watermark.phase == ShardPhase::Closed => return,
            Reader::Search => return,
            Reader::Polling => batch.stored_bytes() as u64,
            Reader::FanOut => 0,
        };
        let Some(Ok(first)) = batch.records().next() else {
            return;
        };
        let read = Read {
            first_ordinal: first.ordinal,
            next_ordinal: first.ordinal + batch.len() as u64,
            first_arrival: first.arrival,
            polled_bytes,
        };
        let (limits, now) = (self.throttles.limits_of(shard_ref.uid), self.clock.now());
        self.meters
            .with(shard_ref, &limits, |meter| meter.read(read, now));
    }

    /// The load reports of the open shards with recent traffic.
    pub(crate) fn reports(&self) -> Vec<ShardReport> {
        let mut reports = self.meters.reports(self.clock.now());
        reports.retain(|it| !self.is_closed(it.uid));
        reports
    }

    pub(crate) fn is_closed(&self, shard: ShardUid) -> bool {
        self.registry.get(shard).is_some_and(|it| is_closed(&it))
    }

    /// False if the shard is known to be closed, or to be led by another replica or by none.
    pub(crate) fn takes_puts(&self, shard: ShardUid) -> bool {
        let handle = self.registry.get(shard);
        handle.is_none_or(|it| !is_closed(&it) && may_lead(&it))
    }

    pub async fn high_watermark(
        &self,
        shard_ref: ShardRef<'_>,
        freshness: Freshness,
    ) -> Result<HighWatermark, ReadError> {
        let handle = self.handle(shard_ref);
        let high_watermark = handle.high_watermark().await?;
        match freshness {
            // A closed shard gets no more records, so every end is current.
            _ if high_watermark.phase == ShardPhase::Closed => {}
            Freshness::Applied => {}
            Freshness::Leading => handle.check_leading()?,
            Freshness::Current => handle.confirm_current().await?,
        }
        Ok(high_watermark)
    }

    /// Resolves a starting point to a log position. A lagging replica resolves all of them correctly, except `Latest`.
    pub async fn locate(
        &self,
        shard_ref: ShardRef<'_>,
        from: ReadFrom,
        freshness: Freshness,
    ) -> Result<Resume, ReadError> {
        let handle = self.handle(shard_ref);
        let resume = handle.locate(from).await?;
        if from == ReadFrom::Latest {
            self.high_watermark(shard_ref, freshness).await?;
        }
        Ok(resume)
    }

    /// Counts the records from `next_ordinal` on that are not trimmed. Fails if another replica is known
    /// to lead.
    pub async fn unread(
        &self,
        shard_ref: ShardRef<'_>,
        next_ordinal: u64,
    ) -> Result<Unread, ReadError> {
        let handle = self.handle(shard_ref);
        handle.check_leading()?;
        handle.unread(next_ordinal).await
    }

    /// Charges the size of a completed `GetRecords` to the shard's read limit.
    pub fn charge_read(&self, shard_ref: ShardRef<'_>, bytes: u64, records: u64) {
        let now = self.clock.now();
        let limiters = self.throttles.of(shard_ref.uid, now);
        limiters.lock().read.charge(now, bytes);
        let counters = self
            .metrics
            .of(shard_ref.uid, shard_ref.stream, shard_ref.id);
        counters.outgoing_bytes.inc_by(bytes);
        counters.outgoing_records.inc_by(records);
    }

    /// Waits until the log advances past `end_index`, or until `deadline`.
    pub async fn wait_past(&self, shard_ref: ShardRef<'_>, end_index: u64, deadline: Instant) {
        let handle = self.handle(shard_ref);
        // The caller reads again in any case, so the result does not matter.
        let _ = timeout_at(deadline, async {
            handle.tail().await?.past(end_index).await
        })
        .await;
    }

    /// Counts a `GetShardIterator` call against the shard's limit.
    pub fn admit_iterator(&self, shard_ref: ShardRef<'_>) -> Result<(), ReadError> {
        let now = self.clock.now();
        let limiters = self.throttles.of(shard_ref.uid, now);
        let admitted = limiters.lock().read.admit_iterator_call(now);
        admitted.map_err(|_| ReadError::Throttled)
    }

    /// Shards with rate limiters, metrics, a load sketch or a load history.
    pub fn tracked(&self) -> HashSet<ShardUid> {
        let counted = self.metrics.uids().into_iter();
        let limited = counted.chain(self.throttles.uids());
        let sketched = limited.chain(self.sketches.uids());
        sketched.chain(self.histories.uids()).collect()
    }

    /// Removes the rate limiters, metrics and load measurements of deleted shards.
    pub fn remove_deleted(&self, deleted: &HashSet<ShardUid>) {
        self.metrics.remove_deleted(deleted);
        self.throttles.remove_deleted(deleted);
        self.meters.remove_deleted(deleted);
        self.sketches.remove_deleted(deleted);
        self.histories.remove_deleted(deleted);
    }
}

/// Whether `append` is a first attempt, and exactly one other call with its ID has stored its `record`.
fn is_second_call_of_id(
    handle: &ShardHandle,
    append: &Append,
    record: usize,
    now: Timestamp,
) -> bool {
    let Some(part) = append.call.as_ref().filter(|it| it.attempt.number == 1) else {
        return false;
    };
    let journal = handle.journal();
    let found = journal.with_shard(|shard| shard.recent.calls.find(part.attempt.call, now));
    let runs = found.into_iter().flatten().map(|stored| stored.run);
    let copies = runs.filter(|run| {
        let offset = part.indexes[record].checked_sub(run.first_index);
        offset.is_some_and(|offset| offset < run.count)
    });
    copies.count() == 1
}

fn is_closed(handle: &ShardHandle) -> bool {
    let end = handle.journal().high_watermark();
    end.is_some_and(|end| end.phase == ShardPhase::Closed)
}

/// Whether this replica leads, or will with the next append: as the first replica of a new shard, or as the only one.
fn may_lead(handle: &ShardHandle) -> bool {
    let leadership = handle.group().leadership();
    if leadership.is_here() {
        return true;
    }
    leadership.other_leader().is_none() && {
        let roles = leadership.roles();
        roles.leader.is_some() || roles.voters.len() <= 1
    }
}

impl fmt::Debug for ServedShards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServedShards")
            .field("registry", &self.registry)
            .finish_non_exhaustive()
    }
}
