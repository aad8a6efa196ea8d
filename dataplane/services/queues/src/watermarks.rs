//! Reads the high watermark of a shard, and checks that the shard still has the records that a cursor has seen.

use std::time::Duration;

use anabranch_domain::catalog::{Queue, Shard, Stream};
use anabranch_domain::{ShardPhase, Timestamp};
use anabranch_shard_api::{ReadFrom, ReadLimits, Reader};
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
            let lost_from = match self.lost_from(stream, shard, cursor).await {
                // A damaged record at the cursor is no sign of a loss, and must not block the records after it.
                Err(QueueError::Failed(_)) => None,
                checked => checked?,
            };
            if let Some(end) = lost_from {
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

    /// The first of the records before `cursor.end` that the shard has lost. `None` if the shard has them all.
    async fn lost_from(
        &self,
        stream: &Stream,
        shard: &Shard,
        cursor: Cursor,
    ) -> Result<Option<u64>, QueueError> {
        let shards = &self.shards;
        let known = Timestamp::from_millis(cursor.arrival);
        let later = ReadFrom::Timestamp(known.plus(Duration::from_millis(1)));
        // The cursor has seen no record that arrived later than `known`. If one has an ordinal before its end, it is a new one.
        let first_later = || with_deadline(shards.locate(stream, shard, later));
        if first_later().await?.ordinal >= cursor.end {
            return Ok(None);
        }

        // A replica that lags, or a corrected clock, gives the same result. A needless rewind would deliver acknowledged
        // records again, so the last record that the cursor has seen decides.
        let one = ReadLimits {
            records_max: 1,
            bytes_max: 1,
        };
        let last = ReadFrom::Ordinal(cursor.end - 1);
        let batch = with_deadline(shards.read(stream, shard, last, one, Reader::Search)).await?;
        if batch.may_be_behind {
            let text = "the shard has no leader".to_owned();
            return Err(QueueError::Unavailable(text));
        }

        let end = batch.high_watermark;
        // If that record has expired, the read returns a later one, whose arrival says nothing about a loss.
        let has_last = batch.next.ordinal == cursor.end;
        let is_new = |arrival: Timestamp| arrival > known && arrival <= end.last_arrival;
        let is_replaced = has_last && batch.last_arrival().is_some_and(is_new);
        if end.next_ordinal >= cursor.end && !is_replaced {
            return Ok(None);
        }

        // The first result may be the end of a lagging replica. The read has found the leader since.
        let first_lost = first_later().await?.ordinal;
        Ok((first_lost < cursor.end).then_some(first_lost))
    }
}
