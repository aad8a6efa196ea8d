//! Compares the marks of a cursor with the log of its shard, and decides how far the cursor goes back.
//!
//! A shard that loses records gives their ordinals to new ones, which a cursor past them would never deliver. Say a cursor is at 100,
//! with [marks] at 60, 90 and 100, and the shard is rolled back to 95 and filled again. The checksum at 100 now differs, and that at
//! 90 matches. So the cursor goes back to 90: five records are delivered twice, and none is skipped.
//!
//! **Invariant:** each record before a cursor is the one that the queue has seen, or has expired, or is before the newest of the
//! cursor's [unverified marks](Cursor::unverified).

mod unmarked_cursor;

use crate::api::QueueError;
use crate::log::{Log, Stored};
use crate::marks::{self, Mark};
use crate::protocol::{Cursor, Marks, Rewind};
use crate::queues::with_deadline;

/// The records of a shard that a queue need not deliver again.
struct Kept {
    end: u64,
    /// False if the records before `end` are all unreadable, so that they may still turn out to be replacements.
    is_verified: bool,
}

impl Log<'_> {
    /// The rewind that `cursor` needs before it may advance.
    pub(crate) async fn check(&self, cursor: &Cursor) -> Result<Option<Rewind>, QueueError> {
        let is_close_marked = cursor.is_closed && cursor.end_mark().is_some();
        let mut proven = self.proven_by_marks(&cursor.marks, is_close_marked).await?;
        if proven == cursor.marked_end() && proven < cursor.end {
            proven = proven.max(self.proven_by_time(cursor).await?);
        }
        let kept = self.kept(proven, cursor.end).await?;

        let mut unverified = cursor.unverified.clone();
        // Marks that were added after unverified ones prove nothing about the records before those.
        if !kept.is_verified && unverified.is_empty() {
            unverified.clone_from(&cursor.marks);
        }
        if !kept.is_verified || kept.end < marks::end(&unverified) {
            marks::move_end(&mut unverified, kept.end);
        }
        let end = (kept.end < cursor.end).then_some(kept.end);
        Ok(self.rewind(cursor, end, unverified))
    }

    /// The rewind that `cursor` needs because records before its unverified marks have become readable or have expired.
    pub(crate) async fn check_unverified(
        &self,
        cursor: &Cursor,
    ) -> Result<Option<Rewind>, QueueError> {
        let seen_end = marks::end(&cursor.unverified);
        let proven = self.proven_by_marks(&cursor.unverified, false).await?;
        let kept = self.kept(proven, seen_end).await?;

        let mut unverified = Vec::new();
        if !kept.is_verified {
            unverified.clone_from(&cursor.unverified);
            marks::move_end(&mut unverified, kept.end);
        }
        let end = (kept.end < seen_end).then_some(kept.end);
        Ok(self.rewind(cursor, end, unverified))
    }

    /// `None` if the command would change nothing.
    fn rewind(&self, cursor: &Cursor, end: Option<u64>, unverified: Vec<Mark>) -> Option<Rewind> {
        (end.is_some() || unverified != cursor.unverified).then(|| Rewind {
            shard: self.shard.id.index(),
            epoch: cursor.epoch,
            end: end.unwrap_or(Rewind::KEEP_ALL),
            unverified: Some(Marks { marks: unverified }),
        })
    }

    /// Adds to the records before `proven` those that a rewind must not reach.
    async fn kept(&self, proven: u64, seen_end: u64) -> Result<Kept, QueueError> {
        let verified = |end| Kept {
            end,
            is_verified: true,
        };
        if proven >= seen_end {
            return Ok(verified(proven));
        }
        Ok(match with_deadline(self.stored(proven)).await? {
            // These records would be counted as expired before their acknowledgement.
            Stored::Expired { first } => verified(first),
            // The shard cannot tell where it begins, so all records that have ever expired would come before the new ones.
            Stored::Damaged { start: None } if proven == 0 => Kept {
                end: self.pass_damage(0..seen_end).await?.0,
                is_verified: false,
            },
            _ => verified(proven),
        })
    }

    /// The end of the newest mark that the log still has.
    async fn proven_by_marks(
        &self,
        marks: &[Mark],
        is_close_marked: bool,
    ) -> Result<u64, QueueError> {
        for mark in marks.iter().rev() {
            // The queue has seen the close at this mark, so the records before it had their final content then.
            let is_final = is_close_marked && mark.end == marks::end(marks);
            let is_kept = match with_deadline(self.stored(mark.end.saturating_sub(1))).await? {
                Stored::Entry { checksum, .. } => {
                    mark.checksum.map_or(is_final, |seen| seen == checksum)
                }
                Stored::Damaged { .. } => is_final,
                Stored::Missing => false,
                Stored::Expired { .. } => true,
            };
            if is_kept {
                return Ok(mark.end);
            }
        }
        Ok(0)
    }
}
