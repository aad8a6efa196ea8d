//! Reads [marks](crate::marks) from the log of a shard, and finds the readable records beside damage.

use std::ops::Range;

use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Shard, Stream};
use anabranch_shard_api::{ReadError, ReadFrom, ReadLimits, Reader, ShardClient, Unread};

use crate::api::QueueError;
use crate::protocol::{Cursor, Mark};
use crate::queues::with_deadline;

/// The backlog of an open shard is offered in steps of this many records, so that it has marks to go back to.
const STEP_RECORDS: u64 = 1000;
/// Bounds the downloads of a search through damage. A step passes one damaged block of a chunk, or any other run of damage.
const DAMAGE_STEPS_MAX: usize = 64;

/// What a shard has at one ordinal.
pub(crate) enum Stored {
    Entry {
        checksum: u32,
        arrival: Timestamp,
        /// The first ordinal of the entry.
        start: u64,
    },
    /// The shard now begins with the ordinal `first`.
    Expired { first: u64 },
    /// The header of the entry is unreadable.
    Damaged {
        /// Where the damage begins, if the shard can tell.
        start: Option<u64>,
    },
    /// A confirmed leader ends before the ordinal.
    Missing,
}

impl Stored {
    fn mark(&self, end: u64) -> Mark {
        let checksum = match self {
            Self::Entry { checksum, .. } => Some(*checksum),
            Self::Expired { .. } | Self::Damaged { .. } | Self::Missing => None,
        };
        Mark { end, checksum }
    }
}

/// The marks of two neighbouring entries. With both, damage to the last entry repeats only its own records.
#[derive(Clone, Copy)]
pub(crate) struct EndMarks {
    pub before: Option<Mark>,
    pub last: Mark,
}

/// The log of one shard.
pub(crate) struct Log<'a> {
    pub shards: &'a dyn ShardClient,
    pub stream: &'a Stream,
    pub shard: &'a Shard,
}

impl Log<'_> {
    /// Identifies the records that the shard now has before `end`.
    pub(crate) async fn mark(&self, end: u64) -> Result<Mark, QueueError> {
        let Some(last) = end.checked_sub(1) else {
            return Ok(Mark::default());
        };
        Ok(with_deadline(self.stored(last)).await?.mark(end))
    }

    /// The marks for the next records of an open shard that ends at `end`. Damaged records at that end are left out.
    pub(crate) async fn next_step(
        &self,
        cursor: &Cursor,
        end: u64,
    ) -> Result<Option<EndMarks>, QueueError> {
        let step_end = end.min(cursor.end.saturating_add(STEP_RECORDS));
        let marks = self.end_marks(cursor.marked_end()..step_end).await?;
        if step_end == end || marks.is_some_and(|it| it.last.end > cursor.end) {
            return Ok(marks);
        }
        self.end_marks(step_end..end).await
    }

    /// Marks the last two entries of `ordinals` that are not damaged.
    pub(crate) async fn end_marks(
        &self,
        ordinals: Range<u64>,
    ) -> Result<Option<EndMarks>, QueueError> {
        let Some((last, stored)) = self.last_undamaged(ordinals.clone()).await? else {
            return Ok(None);
        };
        let before = match stored {
            Stored::Entry { start, .. } => self.last_undamaged(ordinals.start..start).await?,
            _ => None,
        };
        let before = before.map(|(mark, _)| mark);
        Ok(Some(EndMarks { before, last }))
    }

    /// Searches `ordinals` from their end. Where the extent of a damage is unknown, the search is binary.
    pub(crate) async fn last_undamaged(
        &self,
        mut ordinals: Range<u64>,
    ) -> Result<Option<(Mark, Stored)>, QueueError> {
        let mut found = None;
        let mut is_binary = false;
        while !ordinals.is_empty() {
            let ordinal = if is_binary {
                ordinals.start.midpoint(ordinals.end)
            } else {
                ordinals.end - 1
            };
            match with_deadline(self.stored(ordinal)).await? {
                Stored::Damaged { start: Some(start) } => ordinals.end = start.min(ordinal),
                Stored::Damaged { start: None } => {
                    is_binary = true;
                    match self.pass_damage(ordinal..ordinals.end).await? {
                        (next, Some(stored)) => {
                            ordinals.start = next + 1;
                            found = Some((stored.mark(ordinals.start), stored));
                        }
                        (_, None) => ordinals.end = ordinal,
                    }
                }
                stored => {
                    ordinals.start = ordinal + 1;
                    found = Some((stored.mark(ordinals.start), stored));
                }
            }
        }
        Ok(found)
    }

    /// Passes the damage at the start of `ordinals`. Returns the ordinal that the search has reached, and what is stored there if
    /// that is undamaged and within `ordinals`.
    pub(crate) async fn pass_damage(
        &self,
        ordinals: Range<u64>,
    ) -> Result<(u64, Option<Stored>), QueueError> {
        let mut ordinal = ordinals.start;
        for _ in 0..DAMAGE_STEPS_MAX {
            let next = with_deadline(self.locate(ReadFrom::AfterDamage(ordinal))).await?;
            // A lagging replica names no later record.
            if next <= ordinal || next >= ordinals.end {
                return Ok((ordinals.end, None));
            }
            ordinal = next;
            match with_deadline(self.stored(ordinal)).await? {
                Stored::Damaged { .. } => {}
                stored => return Ok((ordinal, Some(stored))),
            }
        }
        Ok((ordinal, None))
    }

    /// The ordinal of a position. If damage hides it, 0, which skips no record.
    pub(crate) async fn locate(&self, from: ReadFrom) -> Result<u64, ReadError> {
        match self.shards.locate(self.stream, self.shard, from).await {
            Err(error) if error.is_damage() => Ok(0),
            located => Ok(located?.ordinal),
        }
    }

    pub(crate) async fn stored(&self, ordinal: u64) -> Result<Stored, ReadError> {
        // The header is enough in the usual case. It needs neither an intact record nor its key.
        let unread = self.shards.unread(self.stream, self.shard, ordinal).await;
        if let Ok(Unread {
            next_checksum: Some(checksum),
            oldest_arrival: Some(arrival),
            entry_start: Some(start),
            ..
        }) = unread
        {
            return Ok(Stored::Entry {
                checksum,
                arrival,
                start,
            });
        }

        // A read also repairs the entry, and confirms the end of the log.
        let one = ReadLimits::new(1, 1);
        let from = ReadFrom::Ordinal(ordinal);
        let reading = self
            .shards
            .read(self.stream, self.shard, from, one, Reader::Search);
        let batch = match reading.await {
            Err(error) if error.is_damage() && !error.is_missing_key() => {
                let start = match unread {
                    Err(error) if error.is_damage() => None,
                    unread => unread?.entry_start,
                };
                return Ok(Stored::Damaged { start });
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
                start: header.first_ordinal,
            })
        } else if batch.high_watermark.next_ordinal <= ordinal && !batch.may_be_behind {
            Ok(Stored::Missing)
        } else {
            let text = "no replica has returned the record".to_owned();
            Err(ReadError::Unavailable(text))
        }
    }
}
