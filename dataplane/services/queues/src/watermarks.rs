//! Reads the high watermark of a shard, and checks that the shard still has the records that a cursor has seen.
//!
//! **Invariant:** a cursor advances only from a mark that its shard still has, and in an open shard only to a readable one.
//! Otherwise the cursor [goes back](crate::losses) first. A mark that has become unreadable proves nothing, because its entry may
//! be a replacement.

use anabranch_domain::ShardPhase;
use anabranch_domain::catalog::{Queue, Shard, Stream};
use tracing::warn;

use crate::api::QueueError;
use crate::log::{EndMarks, Log};
use crate::protocol::{Command, Cursor, Extension, Rewind, Watermark};
use crate::queues::{Queues, with_deadline};

/// The next records of a shard.
pub(crate) struct ShardEnd {
    pub watermark: Watermark,
    /// The end of the log, for waiting until the log grows. `None` if readable records may follow the watermark already.
    pub end_index: Option<u64>,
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
        cursor: &Cursor,
    ) -> Result<Observed, QueueError> {
        let end = with_deadline(self.shards.high_watermark(stream, shard)).await?;
        // Until the catalog has the close, a log that loses it takes records again.
        let is_closed = end.phase == ShardPhase::Closed && shard.status.is_closed();

        // The marks are read from the newest to the oldest, so a loss between two reads invalidates the newest.
        let log = self.log_of(stream, shard);
        let new = if is_closed {
            let last = log.mark(end.next_ordinal).await?;
            Some(EndMarks { before: None, last })
        } else {
            log.next_step(cursor, end.next_ordinal).await?
        };
        let new = new.filter(|new| new.last.end >= cursor.end);
        let from = match cursor.end_mark() {
            Some(mark) => mark,
            None => log.mark(cursor.end).await?,
        };
        if let Some(rewound) = self.rewind_if_lost(stream, queue, shard, cursor).await? {
            return Ok(Observed::Rewound(rewound));
        }

        let to = new.map_or(from, |new| new.last);
        let extension = Extension {
            epoch: cursor.epoch,
            from,
            to,
            before: new.and_then(|new| new.before),
        };
        // An unmarked cursor stays so until a readable mark is found.
        let is_marked = new.is_some() || cursor.end_mark().is_some();
        let is_last_step = to.end >= end.next_ordinal || to.end == cursor.end;
        Ok(Observed::End(ShardEnd {
            watermark: Watermark {
                shard: shard.id.index(),
                end: to.end,
                arrival: end.last_arrival.as_millis(),
                is_closed,
                checked_end: cursor.end,
                extension: is_marked.then_some(extension),
            },
            end_index: is_last_step.then_some(end.end_index),
        }))
    }

    /// Returns the new cursor, or `None` if the shard has all records that `cursor` has seen.
    pub(crate) async fn rewind_if_lost(
        &self,
        stream: &Stream,
        queue: &Queue,
        shard: &Shard,
        cursor: &Cursor,
    ) -> Result<Option<Cursor>, QueueError> {
        let Some(rewind) = self.log_of(stream, shard).check(cursor).await? else {
            return Ok(None);
        };
        let reported = self.rewind(stream, queue, shard, rewind).await?;
        Ok(Some(reported.unwrap_or_else(|| cursor.clone())))
    }

    /// Returns the new cursor.
    pub(crate) async fn rewind(
        &self,
        stream: &Stream,
        queue: &Queue,
        shard: &Shard,
        rewind: Rewind,
    ) -> Result<Option<Cursor>, QueueError> {
        if rewind.end != Rewind::KEEP_ALL {
            warn!(queue = %queue.name, shard = %shard.id, end = rewind.end, "shard has lost or damaged records, rewinding the queue");
        }
        let mut response = self.command(stream, queue, Command::Rewind(rewind)).await?;
        Ok(response.cursors.pop().map(|reported| reported.cursor))
    }

    pub(crate) fn log_of<'a>(&'a self, stream: &'a Stream, shard: &'a Shard) -> Log<'a> {
        Log {
            shards: &*self.shards,
            stream,
            shard,
        }
    }
}
