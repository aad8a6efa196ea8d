//! Reads the high watermark of a shard, and checks that the shard still has the records that a cursor has seen.

use std::time::Duration;

use anabranch_domain::catalog::{Queue, Shard, Stream};
use anabranch_domain::{ShardPhase, Timestamp};
use anabranch_shard_api::{ReadBatch, ReadFrom, ReadLimits, Reader, ShardClient};
use tracing::warn;

use crate::api::QueueError;
use crate::protocol::{Command, Cursor, Rewind, Watermark};
use crate::queues::{Queues, with_deadline};

/// The end of a shard.
pub(crate) struct ShardEnd {
    pub watermark: Watermark,
    /// The end of the log, for waiting until the log grows.
    pub end_index: u64,
}

pub(crate) enum Observed {
    End(ShardEnd),
    /// The shard has lost records, and the state has moved its cursor back to this one.
    Rewound(Cursor),
}

impl Queues {
    /// Reads the end of `shard`, and rewinds the queue if the shard has lost records. `cursor` must have been read before
    /// this call.
    pub(crate) async fn observe(
        &self,
        stream: &Stream,
        queue: &Queue,
        shard: &Shard,
        cursor: Cursor,
    ) -> Result<Observed, QueueError> {
        let end = with_deadline(self.shards.high_watermark(stream, shard)).await?;
        let mut watermark = Watermark {
            shard: shard.id.index(),
            end: end.next_ordinal,
            arrival: end.last_arrival.as_millis(),
            is_closed: end.phase == ShardPhase::Closed,
            checked_end: 0,
        };
        if watermark.end < cursor.end || !watermark.continues(&cursor) {
            let comparison = Comparison {
                shards: &*self.shards,
                stream,
                shard,
                cursor,
            };
            if let Some(end) = comparison.first_lost().await? {
                warn!(queue = %queue.name, shard = %shard.id, end, "shard has lost records, rewinding the queue");
                let rewind = Command::Rewind(Rewind {
                    shard: watermark.shard,
                    epoch: cursor.epoch,
                    end,
                });
                let cursors = self.command(stream, queue, rewind).await?.cursors;
                return Ok(Observed::Rewound(
                    cursors.first().map_or(cursor, |reported| reported.cursor),
                ));
            }
            watermark.checked_end = cursor.end;
        }
        Ok(Observed::End(ShardEnd {
            watermark,
            end_index: end.end_index,
        }))
    }
}

/// Compares a shard with the records that a cursor has seen, by their stored arrival times.
struct Comparison<'a> {
    shards: &'a dyn ShardClient,
    stream: &'a Stream,
    shard: &'a Shard,
    cursor: Cursor,
}

impl Comparison<'_> {
    /// The first of the records before `cursor.end` that the shard has lost. `None` if the shard has them all.
    async fn first_lost(&self) -> Result<Option<u64>, QueueError> {
        // A search by time only saves the read in the usual case. It proves no loss, because a lagging replica or a corrected
        // clock makes its result too low.
        let later = ReadFrom::Timestamp(self.known().plus(Duration::from_millis(1)));
        let located = with_deadline(self.shards.locate(self.stream, self.shard, later)).await;
        if located.is_ok_and(|first_later| first_later.ordinal >= self.cursor.end) {
            return Ok(None);
        }

        // The last record that the cursor has seen decides: the shard has lost it if it is missing or has been replaced.
        let last = self.cursor.end - 1;
        let batch = match self.read(last).await {
            // A damaged record is no sign of a loss, and must not block the records after it.
            Err(QueueError::Failed(_)) => return Ok(None),
            read => read?,
        };
        if batch.may_be_behind {
            let text = "the shard has no leader".to_owned();
            return Err(QueueError::Unavailable(text));
        }
        let end = batch.high_watermark;
        // A time after the end of the shard comes from a clock that has been corrected since.
        let is_replaced = arrival_of(&batch, last)
            .is_some_and(|arrival| arrival > self.known() && arrival <= end.last_arrival);
        if end.next_ordinal > last && !is_replaced {
            return Ok(None);
        }
        self.search_back(end.next_ordinal.min(last)).await.map(Some)
    }

    /// The first record of the loss that includes the ordinal `lost`.
    ///
    /// The search goes back in growing steps, and then bisects. So it stays near the loss, and does not meet older records
    /// from a clock that was ahead, which would pass for replacements.
    async fn search_back(&self, mut lost: u64) -> Result<u64, QueueError> {
        let mut kept_end = 0_u64;
        let mut step = 1_u64;
        while kept_end < lost {
            let ordinal = lost.saturating_sub(step).max(kept_end.midpoint(lost));
            if self.may_be_replaced(ordinal).await? {
                lost = ordinal;
                step = step.saturating_mul(2);
            } else {
                kept_end = ordinal + 1;
            }
        }
        Ok(lost)
    }

    /// Any replica that has the record gives the same result, because replicas return only committed records.
    async fn may_be_replaced(&self, ordinal: u64) -> Result<bool, QueueError> {
        match self.read(ordinal).await {
            Ok(batch) if batch.next.ordinal <= ordinal => {
                let text = "no replica has returned the record".to_owned();
                Err(QueueError::Unavailable(text))
            }
            Ok(batch) => Ok(arrival_of(&batch, ordinal).is_some_and(|time| time > self.known())),
            // A damaged record must not hide the replacements before it.
            Err(QueueError::Failed(_)) => Ok(true),
            Err(failure) => Err(failure),
        }
    }

    /// The last record that the cursor has seen arrived at this time or earlier.
    fn known(&self) -> Timestamp {
        Timestamp::from_millis(self.cursor.arrival)
    }

    async fn read(&self, ordinal: u64) -> Result<ReadBatch, QueueError> {
        let one = ReadLimits {
            records_max: 1,
            bytes_max: 1,
        };
        let from = ReadFrom::Ordinal(ordinal);
        let shards = self.shards;
        with_deadline(shards.read(self.stream, self.shard, from, one, Reader::Search)).await
    }
}

/// The arrival of the one record in `batch`, if it has this ordinal. The read of an expired record returns a later one.
fn arrival_of(batch: &ReadBatch, ordinal: u64) -> Option<Timestamp> {
    let has_record = batch.next.ordinal == ordinal + 1;
    batch.last_arrival().filter(|_| has_record)
}
