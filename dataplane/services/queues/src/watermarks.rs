//! Reads the high watermark of a shard, and checks that the shard still has the records that a cursor has seen.
//!
//! **Invariant:** a record is marked before it is delivered, and a cursor advances only from a mark that its shard still has.
//! Otherwise the cursor goes back to the newest such mark. Damage is no evidence of a loss, so the older marks and the arrival
//! times decide about a mark that has become unreadable.

use std::ops::Range;
use std::time::Duration;

use anabranch_domain::catalog::{Queue, Shard, Stream};
use anabranch_domain::{ShardPhase, Timestamp};
use anabranch_shard_api::{ReadError, ReadFrom, ReadLimits, Reader, ShardClient};
use tracing::warn;

use crate::api::QueueError;
use crate::protocol::{Command, Cursor, Extension, Mark, Rewind, Watermark};
use crate::queues::{Queues, with_deadline};

/// The backlog of an open shard is offered in steps of this many records, so that it has marks to go back to.
const STEP_RECORDS: u64 = 1000;

/// The next records of a shard.
pub(crate) struct ShardEnd {
    pub watermark: Watermark,
    /// The end of the log, for waiting until the log grows. `None` if records follow the watermark already.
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
        let step = if is_closed { u64::MAX } else { STEP_RECORDS };
        let offered_end = end.next_ordinal.min(cursor.end.saturating_add(step));

        // The marks are read from the newest to the oldest, so a loss between two reads invalidates the newest.
        let log = self.log_of(stream, shard);
        let new = if offered_end > cursor.end {
            Some(log.mark(offered_end).await?)
        } else {
            None
        };
        let from = match cursor.end_mark() {
            Some(mark) => mark,
            None => log.mark(cursor.end).await?,
        };
        if let Some(rewound) = self.rewind_if_lost(stream, queue, shard, cursor).await? {
            return Ok(Observed::Rewound(rewound));
        }

        let to = new.unwrap_or(from);
        Ok(Observed::End(ShardEnd {
            watermark: Watermark {
                shard: shard.id.index(),
                end: to.end,
                arrival: end.last_arrival.as_millis(),
                is_closed,
                checked_end: cursor.end,
                extension: Some(Extension {
                    epoch: cursor.epoch,
                    from,
                    to,
                }),
            },
            end_index: (to.end >= end.next_ordinal).then_some(end.end_index),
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
        let end = self.log_of(stream, shard).kept_end(cursor).await?;
        if end >= cursor.end {
            return Ok(None);
        }
        warn!(queue = %queue.name, shard = %shard.id, end, "shard has lost records, rewinding the queue");
        let rewind = Command::Rewind(Rewind {
            shard: shard.id.index(),
            epoch: cursor.epoch,
            end,
        });
        let reported = self.command(stream, queue, rewind).await?.cursors.pop();
        Ok(Some(
            reported.map_or_else(|| cursor.clone(), |it| it.cursor),
        ))
    }

    pub(crate) fn log_of<'a>(&'a self, stream: &'a Stream, shard: &'a Shard) -> Log<'a> {
        Log {
            shards: &*self.shards,
            stream,
            shard,
        }
    }
}

/// What a shard has at one ordinal.
enum Stored {
    Entry {
        checksum: u32,
        arrival: Timestamp,
    },
    /// The shard now begins with the ordinal `first`.
    Expired {
        first: u64,
    },
    /// The header of the entry is unreadable. On a volume, one damaged byte of its records is enough.
    Damaged,
    /// A confirmed leader ends before the ordinal.
    Missing,
}

/// Whether a shard still has the entry of a mark.
enum MarkStatus {
    Kept,
    Lost,
    Unreadable,
}

/// Compares the log of one shard with marks.
pub(crate) struct Log<'a> {
    shards: &'a dyn ShardClient,
    stream: &'a Stream,
    shard: &'a Shard,
}

impl Log<'_> {
    /// Identifies the records that the shard now has before `end`.
    pub(crate) async fn mark(&self, end: u64) -> Result<Mark, QueueError> {
        let Some(last) = end.checked_sub(1) else {
            return Ok(Mark::default());
        };
        let checksum = match with_deadline(self.stored(last)).await? {
            Stored::Entry { checksum, .. } => Some(checksum),
            Stored::Expired { .. } | Stored::Damaged | Stored::Missing => None,
        };
        Ok(Mark { end, checksum })
    }

    /// The ordinal before which no record that `cursor` has seen is missing or replaced.
    async fn kept_end(&self, cursor: &Cursor) -> Result<u64, QueueError> {
        let mut end = 0;
        let mut is_any_lost = false;
        for mark in cursor.marks.iter().rev() {
            match self.status_of(*mark).await? {
                MarkStatus::Kept => {
                    end = mark.end;
                    break;
                }
                MarkStatus::Lost => is_any_lost = true,
                MarkStatus::Unreadable => {}
            }
        }
        let marked_end = cursor.marks.last().map_or(0, |mark| mark.end);
        if !is_any_lost && !self.has_replacement(cursor, end..marked_end).await? {
            end = marked_end;
        }
        if end == marked_end && end < cursor.end {
            end = end.max(self.kept_end_by_time(cursor).await?);
        }

        // A rewind to expired records would count them as expired before their acknowledgement.
        if end < cursor.end
            && let Stored::Expired { first } = with_deadline(self.stored(end)).await?
        {
            return Ok(first);
        }
        Ok(end)
    }

    async fn status_of(&self, mark: Mark) -> Result<MarkStatus, QueueError> {
        let stored = with_deadline(self.stored(mark.end.saturating_sub(1))).await?;
        Ok(match stored {
            Stored::Entry { checksum, .. } if mark.checksum == Some(checksum) => MarkStatus::Kept,
            Stored::Entry { .. } | Stored::Missing => MarkStatus::Lost,
            Stored::Damaged if mark.checksum.is_some() => MarkStatus::Unreadable,
            // The entry was already unreadable when it was marked, or no record is left that the cursor could skip.
            Stored::Damaged | Stored::Expired { .. } => MarkStatus::Kept,
        })
    }

    /// Whether a record of `ordinals` arrived after those that `cursor` has seen. The range is empty or ends with damaged records,
    /// so a binary search looks for the last readable one.
    async fn has_replacement(
        &self,
        cursor: &Cursor,
        mut ordinals: Range<u64>,
    ) -> Result<bool, QueueError> {
        let known = Timestamp::from_millis(cursor.arrival);
        while !ordinals.is_empty() {
            let middle = ordinals.start.midpoint(ordinals.end);
            match with_deadline(self.stored(middle)).await? {
                Stored::Entry { arrival, .. } if arrival > known => return Ok(true),
                Stored::Entry { .. } | Stored::Expired { .. } => ordinals.start = middle + 1,
                Stored::Damaged => ordinals.end = middle,
                Stored::Missing => return Ok(true),
            }
        }
        Ok(false)
    }

    /// The check of release 0.3, for a cursor that it has advanced without a mark. A wrong clock can mislead it.
    async fn kept_end_by_time(&self, cursor: &Cursor) -> Result<u64, QueueError> {
        let known = Timestamp::from_millis(cursor.arrival);
        match with_deadline(self.stored(cursor.end - 1)).await? {
            Stored::Entry { arrival, .. } if arrival > known => {}
            Stored::Missing => {}
            _ => return Ok(cursor.end),
        }
        let later = ReadFrom::Timestamp(known.plus(Duration::from_millis(1)));
        let first_later = with_deadline(self.shards.locate(self.stream, self.shard, later)).await?;
        Ok(first_later.ordinal)
    }

    async fn stored(&self, ordinal: u64) -> Result<Stored, ReadError> {
        // The header is enough in the usual case. It needs neither an intact record nor its key.
        if let Ok(unread) = self.shards.unread(self.stream, self.shard, ordinal).await
            && let Some((checksum, arrival)) = unread.next_checksum.zip(unread.oldest_arrival)
        {
            return Ok(Stored::Entry { checksum, arrival });
        }

        // A read also repairs the entry, confirms the end of the log, and works with a pod of release 0.3.
        let one = ReadLimits {
            records_max: 1,
            bytes_max: 1,
        };
        let from = ReadFrom::Ordinal(ordinal);
        let reading = self
            .shards
            .read(self.stream, self.shard, from, one, Reader::Search);
        let batch = match reading.await {
            Err(error) if error.is_damage() && !error.may_be_missing_key() => {
                return Ok(Stored::Damaged);
            }
            read => read?,
        };
        let header = batch.slices().next().map(|slice| *slice.entry.envelope());
        let first = header.map_or(batch.next.ordinal, |header| header.first_ordinal);
        if first > ordinal {
            Ok(Stored::Expired { first })
        } else if let Some(header) = header {
            Ok(Stored::Entry {
                checksum: header.checksum(self.shard.uid),
                arrival: header.time,
            })
        } else if batch.high_watermark.next_ordinal <= ordinal && !batch.may_be_behind {
            Ok(Stored::Missing)
        } else {
            let text = "no replica has returned the record".to_owned();
            Err(ReadError::Unavailable(text))
        }
    }
}
