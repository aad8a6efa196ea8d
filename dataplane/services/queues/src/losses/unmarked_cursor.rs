//! Checks a cursor that was stored without a mark at its end.

use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_shard_api::ReadFrom;

use crate::api::QueueError;
use crate::log::{Log, Stored};
use crate::protocol::Cursor;
use crate::queues::with_deadline;

impl Log<'_> {
    /// Compares arrival times, so a wrong clock can mislead it.
    pub(super) async fn proven_by_time(&self, cursor: &Cursor) -> Result<u64, QueueError> {
        let known = Timestamp::from_millis(cursor.arrival);
        match self.last_undamaged(cursor.marked_end()..cursor.end).await? {
            Some((_, Stored::Entry { arrival, .. })) if arrival > known => {}
            Some((_, Stored::Missing)) => {}
            _ if cursor.is_closed => return Ok(cursor.end),
            last => return Ok(last.map_or(0, |(mark, _)| mark.end)),
        }
        let later = known.plus(Duration::from_millis(1));
        with_deadline(self.locate(ReadFrom::Timestamp(later))).await
    }
}
