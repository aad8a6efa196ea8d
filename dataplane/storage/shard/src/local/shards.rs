//! Serves the shards of this process, and applies AWS's per-shard limits and metrics.
//!
//! Owns the order of these steps in a request: first the limits, then the log, then the counters. Knows no catalog.
//! Used by standalone nodes and by the gRPC service of shard pods.

mod appends;
mod client;
mod reserved_read;
mod scrape;
mod tuning;

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anabranch_domain::load_meter::{LoadReport, Read};
use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::throttle::ReadThrottle;
use anabranch_domain::{HighWatermark, ShardPhase, ShardUid};
use anabranch_process::{Clock, Holder, Reservation};
use anabranch_shard_api::{
    Freshness, ReadBatch, ReadError, ReadFrom, ReadLimits, ReadMode, Reader, Resume, ShardRef,
    Unread,
};
use tokio::time::{Instant, timeout_at};

use crate::load::histories::LoadHistories;
use crate::local::slots::{Slot, Slots};
use crate::local::throttles::Throttles;
use crate::metrics::{Role, ShardMetrics};
use crate::tier::SlowRead;
use crate::{ShardHandle, ShardRegistry};

/// The client of the shards of this process: it adds rate limits, load measurements and metrics to their handles.
pub struct ServedShards {
    pub registry: Arc<ShardRegistry>,
    pub(crate) slots: Slots,
    pub(crate) throttles: Throttles,
    pub(crate) metrics: ShardMetrics,
    pub(crate) histories: LoadHistories,
    /// Names this process in its load reports.
    pub(crate) reporter: String,
    pub clock: Arc<dyn Clock>,
}

impl ServedShards {
    pub fn new(
        registry: Arc<ShardRegistry>,
        throttles: Throttles,
        metrics: ShardMetrics,
        reporter: String,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            registry,
            slots: Slots::default(),
            throttles,
            metrics,
            histories: LoadHistories::default(),
            reporter,
            clock,
        }
    }

    pub fn handle(&self, shard_ref: ShardRef<'_>) -> Arc<ShardHandle> {
        self.registry.shard(shard_ref.uid, shard_ref.initial_state)
    }

    /// Creates the shard's metrics, if it has none.
    pub fn create_metrics(&self, shard_ref: ShardRef<'_>) {
        self.slots.of(shard_ref).counters(&self.metrics);
    }

    /// Reads records, starting at `from`. A read by `GetRecords` counts against the read limit, unless this replica
    /// redirects it. The caller reports its size with [`Self::charge_read`].
    pub async fn read(
        &self,
        shard_ref: ShardRef<'_>,
        from: ReadFrom,
        limits: ReadLimits,
        mode: ReadMode,
    ) -> Result<ReadBatch, ReadError> {
        let slot = self.slots.of(shard_ref);
        let handle = self.handle(shard_ref);
        let (batch, _) = self.read_from(&slot, &handle, from, limits, mode).await?;
        Ok(batch)
    }

    /// Like [`Self::read`], from a replica or an archived shard. Also returns the memory of the batch.
    pub(crate) async fn read_from(
        &self,
        slot: &Slot,
        handle: &ShardHandle,
        from: ReadFrom,
        limits: ReadLimits,
        ReadMode { reader, freshness }: ReadMode,
    ) -> Result<(ReadBatch, Reservation), ReadError> {
        let uid = slot.shard.uid;
        if freshness != Freshness::Applied {
            handle.check_leading()?;
        }
        if reader == Reader::Polling {
            self.admit_poll(slot, from)?;
        }
        let start = handle.locate(from).await?;
        let if_slow = match reader {
            Reader::Polling | Reader::DelegatedPoll | Reader::FanOut => SlowRead::Poll,
            Reader::Search => SlowRead::Wait,
        };
        let stream = Holder::group(&slot.shard.stream);
        let reading = reserved_read::read(handle, stream, start, limits, if_slow);
        let (mut batch, memory) = reading.await?;
        if reader == Reader::Polling {
            batch = self.registry.retention().unless_withheld(uid, start, batch);
            if batch.oversized.is_some() {
                self.give_back_poll(slot);
            }
        }
        if freshness == Freshness::Current && batch.is_at_end() && !batch.is_at_end_of_closed() {
            let confirmed = confirm_batch(handle, batch, limits, reader).await;
            if confirmed.is_err() && reader == Reader::Polling {
                self.give_back_poll(slot);
            }
            batch = confirmed?;
        }
        if !batch.is_empty() {
            let role = if handle.group().leadership().is_here() {
                Role::Leader
            } else {
                Role::Follower
            };
            self.metrics.count_read(role, batch.stored_bytes() as u64);
            if reader == Reader::FanOut {
                let counters = slot.counters(&self.metrics);
                let bytes = batch.stored_bytes() as u64;
                counters.fan_out_bytes.fetch_add(bytes, Ordering::Relaxed);
            }
            self.meter_read(slot, &batch, reader);
        }
        Ok((batch, memory))
    }

    /// Counts a `GetRecords` call against the shard's limit.
    pub(crate) fn admit_poll(&self, slot: &Slot, from: ReadFrom) -> Result<(), ReadError> {
        let now = self.clock.now();
        if slot.limit_read(&self.throttles, now, |reads| reads.admit_call(now).is_ok()) {
            return Ok(());
        }
        if let ReadFrom::Resume(Resume { ordinal, .. }) | ReadFrom::Ordinal(ordinal) = from
            && let Some(handle) = self.registry.get(slot.shard.uid)
        {
            self.change_intake(slot, &handle, |it| it.measure_throttled_read(ordinal, now));
        }
        slot.counters(&self.metrics).read_throttled.inc();
        Err(ReadError::Throttled)
    }

    /// Undoes [`Self::admit_poll`] for a call that will be made again.
    pub(crate) fn give_back_poll(&self, slot: &Slot) {
        slot.limit_read(
            &self.throttles,
            self.clock.now(),
            ReadThrottle::give_back_call,
        );
    }

    /// Counts a consumer's read of an open shard.
    fn meter_read(&self, slot: &Slot, batch: &ReadBatch, reader: Reader) {
        let polled_bytes = match reader {
            _ if batch.high_watermark.phase == ShardPhase::Closed => return,
            Reader::Search | Reader::DelegatedPoll => return,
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
        self.meter(slot, read);
    }

    pub(crate) fn meter(&self, slot: &Slot, read: Read) {
        let now = self.clock.now();
        if let Some(handle) = self.registry.get(slot.shard.uid) {
            self.change_intake(slot, &handle, |intake| intake.measure_read(read, now));
        }
    }

    /// `None` if the shard is idle or closed.
    pub(crate) fn report_of(&self, shard: ShardUid) -> Option<LoadReport> {
        let now = self.clock.now();
        let report = self.with_intake(shard, |intake| intake.report(now))?;
        report.filter(|_| !self.is_closed(shard))
    }

    /// `None` if the shard had no writes.
    pub(crate) fn sketch_of(&self, shard: ShardUid) -> Option<LoadSketch> {
        self.with_intake(shard, |intake| intake.sketch())?
    }

    /// The load reports of the open shards with recent traffic.
    pub(crate) fn reports(&self) -> Vec<(Arc<Slot>, LoadReport)> {
        let with_report =
            |slot: Arc<Slot>| self.report_of(slot.shard.uid).map(|report| (slot, report));
        self.slots
            .all()
            .into_iter()
            .filter_map(with_report)
            .collect()
    }

    pub(crate) fn is_closed(&self, shard: ShardUid) -> bool {
        self.registry.get(shard).is_some_and(|it| is_closed(&it))
    }

    /// False if the shard is known to be closed, or to be led by another replica or by none.
    pub(crate) fn takes_puts(&self, shard: ShardUid) -> bool {
        let handle = self.registry.get(shard);
        handle.is_none_or(|handle| !is_closed(&handle) && handle.may_lead())
    }

    pub async fn high_watermark(
        &self,
        shard_ref: ShardRef<'_>,
        freshness: Freshness,
    ) -> Result<HighWatermark, ReadError> {
        high_watermark(&self.handle(shard_ref), freshness).await
    }

    /// Resolves a starting point to a log position. The freshness applies if that is the end of the log.
    pub async fn locate(
        &self,
        shard_ref: ShardRef<'_>,
        from: ReadFrom,
        freshness: Freshness,
    ) -> Result<Resume, ReadError> {
        locate(&self.handle(shard_ref), from, freshness).await
    }

    /// Counts the records from `next_ordinal` on that are not trimmed. Fails if another replica is known
    /// to lead.
    pub async fn unread(
        &self,
        shard_ref: ShardRef<'_>,
        next_ordinal: u64,
    ) -> Result<Unread, ReadError> {
        unread(&self.handle(shard_ref), next_ordinal).await
    }

    /// Charges the size of a completed `GetRecords` to the shard's read limit.
    pub fn charge_read(&self, shard_ref: ShardRef<'_>, bytes: u64, records: u64) {
        let now = self.clock.now();
        let slot = self.slots.of(shard_ref);
        slot.limit_read(&self.throttles, now, |reads| reads.charge(now, bytes));
        let counters = slot.counters(&self.metrics);
        counters.outgoing_bytes.inc_by(bytes);
        counters.outgoing_records.inc_by(records);
    }

    /// Waits until the log advances past `end_index`, or until `deadline`.
    pub async fn wait_past(&self, shard_ref: ShardRef<'_>, end_index: u64, deadline: Instant) {
        wait_past(&self.handle(shard_ref), end_index, deadline).await;
    }

    /// Counts a `GetShardIterator` call against the shard's limit.
    pub fn admit_iterator(&self, shard_ref: ShardRef<'_>) -> Result<(), ReadError> {
        let now = self.clock.now();
        let slot = self.slots.of(shard_ref);
        let admitted =
            slot.limit_read(&self.throttles, now, |reads| reads.admit_iterator_call(now));
        admitted.map_err(|_| ReadError::Throttled)
    }

    /// Shards with rate limiters, metrics, a load sketch or a load history.
    pub fn tracked(&self) -> HashSet<ShardUid> {
        let slots = self.slots.all().into_iter().map(|slot| slot.shard.uid);
        // A request that began before a deletion can create the metrics of a removed slot.
        let counted = slots.chain(self.metrics.uids());
        counted.chain(self.histories.uids()).collect()
    }

    /// Removes the rate limiters, metrics and load measurements of deleted shards.
    pub fn remove_deleted(&self, deleted: &HashSet<ShardUid>) {
        self.slots.remove(deleted);
        for handle in deleted.iter().filter_map(|uid| self.registry.get(*uid)) {
            handle.group().with_intake(Option::take);
        }
        self.metrics.remove_deleted(deleted);
        self.histories.remove_deleted(deleted);
    }
}

/// Confirms the end of the log, which `batch` has reached.
///
/// A search takes an empty batch as proof that the shard lacks a record. So it reads again after the confirmation, because the
/// replica may have won an election, and caught up, only after the first read.
pub(crate) async fn confirm_batch(
    handle: &ShardHandle,
    batch: ReadBatch,
    limits: ReadLimits,
    reader: Reader,
) -> Result<ReadBatch, ReadError> {
    handle.confirm_current().await?;
    if reader == Reader::Search
        && batch.is_empty()
        && handle.high_watermark().await?.end_index > batch.high_watermark.end_index
    {
        // The allocation keeps this rare case out of the future of every read.
        return Box::pin(handle.read(ReadFrom::Resume(batch.next), limits)).await;
    }
    Ok(batch)
}

pub(crate) async fn high_watermark(
    handle: &ShardHandle,
    freshness: Freshness,
) -> Result<HighWatermark, ReadError> {
    let end = handle.high_watermark().await?;
    confirm_end(handle, end, freshness).await?;
    Ok(end)
}

/// The current end, once no power loss can give its position to other records.
pub(crate) async fn synced_high_watermark(
    handle: &ShardHandle,
) -> Result<HighWatermark, ReadError> {
    let end = high_watermark(handle, Freshness::Current).await?;
    handle.group().sync_through(end.end_index).await?;
    Ok(end)
}

/// Fails unless `end`, which was read from this replica, has the freshness.
async fn confirm_end(
    handle: &ShardHandle,
    end: HighWatermark,
    freshness: Freshness,
) -> Result<(), ReadError> {
    match freshness {
        // A closed shard gets no more records, so every end is current.
        _ if end.phase == ShardPhase::Closed => Ok(()),
        Freshness::Applied => Ok(()),
        Freshness::Leading => handle.check_leading(),
        Freshness::Current => handle.confirm_current().await,
    }
}

pub(crate) async fn locate(
    handle: &ShardHandle,
    from: ReadFrom,
    freshness: Freshness,
) -> Result<Resume, ReadError> {
    let end = handle.high_watermark().await?;
    let resume = handle.locate(from).await?;
    // A lagging replica resolves every time after its last record to its own end.
    let depends_on_end = matches!(from, ReadFrom::Latest | ReadFrom::Timestamp(_));
    if depends_on_end && resume.ordinal >= end.next_ordinal {
        confirm_end(handle, end, freshness).await?;
    }
    Ok(resume)
}

pub(crate) async fn unread(handle: &ShardHandle, next_ordinal: u64) -> Result<Unread, ReadError> {
    handle.check_leading()?;
    handle.unread(next_ordinal).await
}

pub(crate) async fn wait_past(handle: &Arc<ShardHandle>, end_index: u64, deadline: Instant) {
    // The caller reads again in any case, so the result does not matter.
    let _ = timeout_at(deadline, async {
        handle.tail().await?.past(end_index).await
    })
    .await;
}

pub(crate) fn is_closed(handle: &ShardHandle) -> bool {
    let end = handle.journal().high_watermark();
    end.is_some_and(|end| end.phase == ShardPhase::Closed)
}

impl fmt::Debug for ServedShards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServedShards")
            .field("registry", &self.registry)
            .finish_non_exhaustive()
    }
}
