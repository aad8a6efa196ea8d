//! Reserves the memory of records on their way to consumers: first for the read, and then for the encoded response.
//!
//! As memory gets short, reads get smaller, and responses wait. Clients that take nothing then lose their responses, so they hold up
//! the others for a second at most.

use std::time::Duration;

use anabranch_net::HeldUntilSent;
use anabranch_process::{Holder, MemoryPool, Reservation, Shortage};
use anabranch_shard_api::{FEED_BYTES_MAX, ReadBatch, ReadLimits};
use bytes::Bytes;
use tokio::time::timeout;

use crate::deliveries::Deliveries;

/// A smaller response needs no reservation, like that of any other operation.
pub(crate) const SMALL_RESPONSE_BYTES: usize = 8 << 10;
/// How long a call waits for memory before it is throttled. Stalled responses end sooner.
const WAIT_MAX: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub struct ResponseBudget {
    /// Log entries, until their records are encoded.
    reading: MemoryPool,
    /// Encoded responses, until their clients have taken them.
    unsent: MemoryPool,
    pub(crate) deliveries: Deliveries,
}

/// The memory for one read, which grows if the first log entry needs that.
pub(crate) struct ReadMemory<'a> {
    pool: &'a MemoryPool,
    holder: Holder,
    reservation: Reservation,
    wanted: ReadLimits,
}

/// The memory for one encoded response.
pub(crate) struct ResponseMemory(Option<Reservation>);

impl ResponseBudget {
    /// Reads and responses have `bytes_max` each.
    pub fn new(bytes_max: usize) -> Self {
        Self {
            reading: MemoryPool::new(bytes_max),
            unsent: MemoryPool::new(bytes_max),
            deliveries: Deliveries::default(),
        }
    }

    /// Ends the responses of clients that have taken nothing for long. Runs until dropped.
    pub async fn end_stalled(&self) {
        self.deliveries.watch().await;
    }

    /// Never waits. A socket takes the smallest read at once, so its memory is soon free again.
    pub(crate) fn begin_read(&self, holder: Holder, wanted: ReadLimits) -> ReadMemory<'_> {
        // Entries are larger than the records that are read from them.
        let bytes = wanted.bytes_max.saturating_mul(2);
        ReadMemory {
            pool: &self.reading,
            holder,
            reservation: self.reading.share(holder, bytes, FEED_BYTES_MAX),
            wanted,
        }
    }

    /// How much of `wanted` a read may return, if its caller reserves only the response.
    pub(crate) fn read_limit(&self, holder: Holder, wanted: usize) -> usize {
        self.unsent.share(holder, wanted, FEED_BYTES_MAX).bytes()
    }

    pub(crate) fn try_reserve(&self, holder: Holder, bytes: usize) -> Option<ResponseMemory> {
        if bytes <= SMALL_RESPONSE_BYTES {
            return Some(ResponseMemory(None));
        }
        let reservation = self.unsent.try_reserve(holder, bytes).ok()?;
        Some(ResponseMemory(Some(reservation)))
    }

    /// Waits without a deadline, and takes the memory of stalled clients. It spares the streams that have less than its own, so that a
    /// slow client does not pay for the hanging ones of another stream.
    pub(crate) async fn reserve(&self, holder: Holder, bytes: usize) -> ResponseMemory {
        let make_room = |shortage| {
            if shortage == Shortage::Shared {
                let own = self.unsent.bytes_of_group(holder);
                (self.deliveries).make_room(|other| self.unsent.bytes_of_group(other) >= own);
            }
        };
        ResponseMemory(Some(self.unsent.reserve(holder, bytes, make_room).await))
    }

    /// Like [`Self::admit`], for records that were read without a reservation. They may wait only if the memory for reads has room.
    pub(crate) async fn admit_unreserved(
        &self,
        holder: Holder,
        bytes: usize,
    ) -> Option<ResponseMemory> {
        if let Some(room) = self.try_reserve(holder, bytes) {
            return Some(room);
        }
        let _waiting = self.reading.try_reserve(holder, bytes).ok()?;
        self.admit(holder, bytes).await
    }

    /// `None` if the call must be throttled.
    pub(crate) async fn admit(&self, holder: Holder, bytes: usize) -> Option<ResponseMemory> {
        match self.try_reserve(holder, bytes) {
            None => Box::pin(timeout(WAIT_MAX, self.reserve(holder, bytes)))
                .await
                .ok(),
            reserved => reserved,
        }
    }
}

impl ReadMemory<'_> {
    pub(crate) fn limits(&self) -> ReadLimits {
        ReadLimits {
            entry_bytes_max: self.reservation.bytes(),
            ..self.wanted
        }
    }

    /// Whether `batch` is the result. If not, this waits for the memory of its first entry, and the caller must read again.
    pub(crate) async fn accepts(&mut self, batch: &ReadBatch) -> bool {
        self.reservation.shrink_to(batch.entry_bytes());
        let Some(entry) = batch.oversized else {
            return true;
        };
        self.reservation = Box::pin(self.pool.reserve(self.holder, entry.bytes, |_| ())).await;
        false
    }

    /// Like [`Self::accepts`], for a call that is throttled if the memory does not come in time.
    pub(crate) async fn accepts_in_time(&mut self, batch: &ReadBatch) -> Option<bool> {
        timeout(WAIT_MAX, self.accepts(batch)).await.ok()
    }
}

impl ResponseMemory {
    pub(crate) fn covers(&self, bytes: usize) -> bool {
        self.0.as_ref().is_some_and(|it| bytes <= it.bytes())
    }

    /// Keeps the reservation until the last part of `response` is dropped.
    pub(crate) fn hold(self, response: Bytes) -> Bytes {
        match self.0 {
            Some(reservation) => HeldUntilSent::new(reservation).with(response),
            None => response,
        }
    }
}
