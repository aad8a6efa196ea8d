//! Asks a shard for its end, and checks that it still has the records that a cursor has seen.

use std::time::Duration;

use anabranch_domain::catalog::{Queue, Shard, Stream};
use anabranch_domain::{ShardPhase, Timestamp};
use anabranch_shard_api::{ReadFrom, ReadLimits, Reader};
use tracing::warn;

use crate::api::QueueError;
use crate::protocol::{Command, Cursor, Offer, Rewind};
use crate::queues::{Queues, ask};

pub(crate) enum Observed {
    Offer {
        offer: Offer,
        end_index: u64,
    },
    /// The shard has lost records. This is the cursor now.
    Rewound(Cursor),
}

impl Queues {
    /// `cursor` must be from before this call.
    pub(crate) async fn observe(
        &self,
        stream: &Stream,
        queue: &Queue,
        shard: &Shard,
        cursor: Cursor,
    ) -> Result<Observed, QueueError> {
        let end = ask(self.shards.high_watermark(stream, shard)).await?;
        let mut offer = Offer {
            shard: shard.id.index(),
            end: end.next_ordinal,
            arrival: end.last_arrival.as_millis(),
            is_closed: end.phase == ShardPhase::Closed,
            checked_end: 0,
        };
        if offer.end < cursor.end || !offer.continues(&cursor) {
            let lost_from = match self.lost_from(stream, shard, cursor).await {
                // A damaged record at the cursor is no sign of a loss, and must not block the records after it.
                Err(QueueError::Failed(_)) => None,
                checked => checked?,
            };
            if let Some(end) = lost_from {
                warn!(queue = %queue.name, shard = %shard.id, end, "shard has lost records, rewinding the queue");
                let shard = offer.shard;
                let epoch = cursor.epoch;
                let rewind = Command::Rewind(Rewind { shard, epoch, end });
                let cursors = self.command(stream, queue, rewind).await?.cursors;
                return Ok(Observed::Rewound(
                    cursors.first().map_or(cursor, |it| it.cursor),
                ));
            }
            offer.checked_end = cursor.end;
        }
        let end_index = end.end_index;
        Ok(Observed::Offer { offer, end_index })
    }

    /// The first of the records before `cursor.end` that the shard has lost.
    async fn lost_from(
        &self,
        stream: &Stream,
        shard: &Shard,
        cursor: Cursor,
    ) -> Result<Option<u64>, QueueError> {
        let shards = &self.shards;
        let known = Timestamp::from_millis(cursor.arrival);
        let later = ReadFrom::Timestamp(known.plus(Duration::from_millis(1)));
        let first_later = ask(shards.locate(stream, shard, later)).await?.ordinal;
        if first_later >= cursor.end {
            return Ok(None);
        }
        // A replica that lags, or a corrected clock, looks the same so far. A needless rewind delivers acknowledged records.
        let one = ReadLimits {
            records_max: 1,
            bytes_max: 1,
        };
        let last = ReadFrom::Ordinal(cursor.end - 1);
        let batch = ask(shards.read(stream, shard, last, one, Reader::Search)).await?;
        if batch.may_be_behind {
            let text = "the shard has no leader".to_owned();
            return Err(QueueError::Unavailable(text));
        }
        let end = batch.high_watermark;
        let is_replaced = |arrival: Timestamp| arrival > known && arrival <= end.last_arrival;
        let is_lost =
            end.next_ordinal < cursor.end || batch.last_arrival().is_some_and(is_replaced);
        Ok(is_lost.then_some(first_later))
    }
}
