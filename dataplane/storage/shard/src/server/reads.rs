//! Serves a read, and both sides of a delegated read: the leader decides about it, and a replica in the reader's zone supplies the
//! records. See `docs/internals/reads.md`.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::load_meter::Read;
use anabranch_domain::{ShardPhase, ShardUid, Timestamp};
use anabranch_net::MESSAGE_BYTES_MAX;
use anabranch_process::Reservation;
use anabranch_raft::Journal;
use anabranch_shard_api::proto::read_response::Outcome;
use anabranch_shard_api::{
    FEED_BYTES_MAX, Freshness, ReadBatch, ReadError, ReadFrom, ReadLimits, ReadMode, Reader,
    messages, proto as pb,
};
use anabranch_store::LogError;
use anabranch_store::entry::HEADER_LEN;
use tokio::time::Instant;
use tonic::Status;

use super::{ShardServer, malformed};
use crate::ShardHandle;
use crate::local::shards::{self, ServedShards};
use crate::local::slots::Slot;
use crate::read::past_trimmed;

/// A healthy follower learns of a commit within a few milliseconds, or within 100 before its first read, plus half a round trip.
const LEADER_END_WAIT_MAX: Duration = Duration::from_millis(500);
/// Leaves room for the other fields of a response.
const BATCH_BYTES_MAX: usize = MESSAGE_BYTES_MAX - (64 << 10);
/// The leader answers a poll of this size itself. A delegation would send a good part of that between zones too.
const UNDELEGATED_BYTES_MAX: usize = 4 << 10;

/// What takes the response to the gateway.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Carrier {
    Call,
    Feed,
}

impl ShardServer {
    /// The inner error is the response if this pod cannot serve the shard.
    pub(super) async fn begin_read(
        &self,
        request: &pb::ReadRequest,
    ) -> Result<Result<ReadCall<'_>, Outcome>, Status> {
        let from = messages::position_from(request.from).map_err(malformed)?;
        Ok(match self.readable(request.shard.as_ref()).await {
            Ok((shard_ref, handle)) => Ok(ReadCall {
                served: &self.served,
                slot: self.served.slots.of(shard_ref.borrowed()),
                handle,
                from,
                memory: None,
            }),
            Err(error) => Err(Outcome::Refused(error.into_refused()?)),
        })
    }
}

pub(super) fn outcome_of(error: &ReadError) -> Outcome {
    match error {
        ReadError::Throttled => Outcome::Throttled(true),
        failed => Outcome::Refused(messages::read_error_to(failed)),
    }
}

/// One read at one replica.
pub(super) struct ReadCall<'a> {
    served: &'a ServedShards,
    slot: Arc<Slot>,
    pub handle: Arc<ShardHandle>,
    pub from: ReadFrom,
    /// The memory of the records in the response.
    pub memory: Option<Reservation>,
}

impl ReadCall<'_> {
    /// `None` only if the read does not fit the feed.
    pub(super) async fn respond(
        &mut self,
        request: &pb::ReadRequest,
        carrier: Carrier,
    ) -> Option<Outcome> {
        let result = self.execute(request, carrier).await;
        result.unwrap_or_else(|error| Some(outcome_of(&error)))
    }

    async fn execute(
        &mut self,
        request: &pb::ReadRequest,
        carrier: Carrier,
    ) -> Result<Option<Outcome>, ReadError> {
        let mode = mode_of(request);
        let is_poll = mode.reader == Reader::Polling;
        let mut limits = messages::limits_from(request);
        limits.entry_bytes_max = limits.entry_bytes_max.min(BATCH_BYTES_MAX);
        if request.may_delegate
            && !(is_poll && self.ends_within(UNDELEGATED_BYTES_MAX))
            && let Some(mut delegation) = self.delegate(mode).await?
        {
            if is_poll && carrier == Carrier::Feed && self.ends_within(FEED_BYTES_MAX) {
                self.charge_in_advance(&mut delegation, limits).await;
            }
            return Ok(Some(Outcome::Delegation(delegation)));
        }
        if let Some(end) = request.leader_end {
            self.wait_for(end).await?;
        }
        if carrier == Carrier::Feed && !self.ends_within(FEED_BYTES_MAX) {
            return Ok(None);
        }
        if request.is_only_from_volume {
            self.check_on_volume().await?;
        }
        let (batch, memory) = self
            .served
            .read_from(&self.slot, &self.handle, self.from, limits, mode)
            .await?;
        self.memory = Some(memory);
        if is_poll {
            let shard = self.slot.shard.borrowed();
            self.served
                .charge_read(shard, batch.counted_bytes(), batch.len() as u64);
        }
        Ok(Some(Outcome::Batch(messages::batch_to(&batch))))
    }

    /// Whether all entries from the start of the read on are in memory, and take at most `bytes_max`.
    fn ends_within(&self, bytes_max: usize) -> bool {
        let journal = self.handle.journal();
        let (ReadFrom::Resume(start), Some(end)) = (self.from, journal.high_watermark()) else {
            return false;
        };
        let mut next = start.log_index;
        let mut bytes = 0;
        journal.visit_tail(next, end.end_index, |entry| {
            next += 1;
            bytes += HEADER_LEN + entry.payload().len();
            bytes <= bytes_max
        });
        next >= end.end_index && bytes <= bytes_max
    }

    /// Measures a delegated poll in memory, which saves the gateway its report.
    async fn charge_in_advance(&self, delegation: &mut pb::Delegation, limits: ReadLimits) {
        let (Some(start), Some(end)) = (delegation.start, delegation.high_watermark) else {
            return;
        };
        let left = end.next_ordinal.saturating_sub(start.ordinal);
        let limits = ReadLimits {
            records_max: usize::try_from(left).map_or(0, |left| left.min(limits.records_max)),
            ..limits
        };
        let from = ReadFrom::Resume(messages::resume_from(start));
        if let Ok(batch) = self.handle.read(from, limits).await
            && let Ok(records @ 1..) = u32::try_from(batch.len())
        {
            let request = messages::charge_to(self.handle.uid(), Some(&batch));
            charge(self.served, &request);
            delegation.charged_records = records;
        }
    }

    /// Fails if the read would begin in the bucket.
    async fn check_on_volume(&self) -> Result<(), ReadError> {
        let journal = self.handle.journal();
        let start = self.handle.locate(self.from).await?;
        let on_volume = past_trimmed(journal, start).await?;
        if start.ordinal < on_volume.ordinal && journal.cold_range().is_some() {
            let text = "only the bucket has these records";
            return Err(ReadError::Unavailable(text.to_owned()));
        }
        Ok(())
    }

    /// `None` leaves the read to this replica, which then also reports any error.
    async fn delegate(&self, mode: ReadMode) -> Result<Option<pb::Delegation>, ReadError> {
        if mode.freshness == Freshness::Applied {
            return Ok(None);
        }
        self.handle.check_leading()?;
        if mode.reader == Reader::Polling {
            self.served.admit_poll(&self.slot, self.from)?;
        }
        let delegation = self.decide(mode.freshness).await.ok().flatten();
        if delegation.is_none() && mode.reader == Reader::Polling {
            self.served.give_back_poll(&self.slot);
        }
        Ok(delegation)
    }

    /// `None` if the read has no records.
    async fn decide(&self, freshness: Freshness) -> Result<Option<pb::Delegation>, ReadError> {
        let journal = self.handle.journal();
        let located = self.handle.locate(self.from).await?;
        let on_volume = past_trimmed(journal, located).await?;
        // In this order, because entries move from the volume to the cold range.
        let cold = journal.cold_range().filter(|_| located != on_volume);
        let start = if cold.is_some() { located } else { on_volume };

        let seen = self.handle.high_watermark().await?;
        let retention = self.served.registry.retention();
        let visible =
            retention.unless_withheld(self.handle.uid(), start, ReadBatch::new(start, seen));
        if start.ordinal >= seen.next_ordinal || visible.is_at_end() {
            return Ok(None);
        }
        if freshness == Freshness::Current && seen.phase != ShardPhase::Closed {
            self.handle.confirm_current().await?;
        }
        // This replica may have won an election, and caught up, only since `seen`.
        let end = self.handle.high_watermark().await?;
        Ok(Some(pb::Delegation {
            start: Some(messages::resume_to(start)),
            high_watermark: Some(messages::high_watermark_to(end)),
            end: Some(pb::LogEnd {
                end_index: end.end_index,
                checksum: checksum(journal, end.end_index.saturating_sub(1)).await?,
            }),
            expired_before_ms: cold.map_or(0, |cold| cold.expired_before.as_millis()),
            charged_records: 0,
        }))
    }

    /// Fails unless this replica has the leader's last entry in time, and so all before it (Raft's log matching property).
    async fn wait_for(&self, end: pb::LogEnd) -> Result<(), ReadError> {
        let last = end.end_index.saturating_sub(1);
        shards::wait_past(&self.handle, last, Instant::now() + LEADER_END_WAIT_MAX).await;
        if self.handle.high_watermark().await?.end_index < end.end_index {
            return Err(ReadError::Unavailable(
                "the replica lags behind its leader".to_owned(),
            ));
        }
        let both = checksum(self.handle.journal(), last)
            .await?
            .zip(end.checksum);
        if both.is_some_and(|(own, of_leader)| own != of_leader) {
            return Err(ReadError::Unavailable(
                "the replica has other entries than its leader".to_owned(),
            ));
        }
        Ok(())
    }
}

fn mode_of(request: &pb::ReadRequest) -> ReadMode {
    let reader = if request.is_polling {
        Reader::Polling
    } else if request.is_delegated_poll {
        Reader::DelegatedPoll
    } else if request.is_search {
        Reader::Search
    } else {
        Reader::FanOut
    };
    ReadMode {
        reader,
        freshness: messages::freshness_from(request.freshness()),
    }
}

/// The checksum of the header of entry `index`. `None` if the entry has left the volume.
async fn checksum(journal: &Arc<Journal>, index: u64) -> Result<Option<u32>, LogError> {
    let mut header = None;
    journal.visit_tail(index, index + 1, |entry| {
        header = Some(*entry.envelope());
        false
    });
    if header.is_none() {
        let log = Arc::clone(journal);
        header = journal.read_blocking(move || log.envelope(index)).await?;
    }
    Ok(header.map(|header| header.checksum(journal.shard())))
}

/// Counts a delegated `GetRecords` as if this replica had served it.
pub(super) fn charge(served: &ServedShards, request: &pb::ChargeReadRequest) {
    let uid = request.shard_uid[..].try_into().map(ShardUid::from_bytes);
    let Some(slot) = uid.ok().and_then(|uid| served.slots.get(uid)) else {
        return;
    };
    if request.records == 0 {
        return served.give_back_poll(&slot);
    }
    served.charge_read(slot.shard.borrowed(), request.bytes, request.records);
    if !served.is_closed(slot.shard.uid) {
        let read = Read {
            first_ordinal: request.first_ordinal,
            next_ordinal: request.first_ordinal.saturating_add(request.records),
            first_arrival: Timestamp::from_millis(request.first_arrival_ms),
            polled_bytes: request.bytes,
        };
        served.meter(&slot, read);
    }
}
