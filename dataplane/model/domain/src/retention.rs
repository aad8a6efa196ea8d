//! Record retention: decides which records to delete, and leaves the deletion to the caller.

use std::time::Duration;

use crate::Timestamp;
use crate::catalog::Shard;
pub use crate::time::CLOCK_SKEW_MAX;

/// The arrival time of a record that is written at `now`, after one that arrived at `last`. It is earlier than `last` only if
/// `last` comes from a wrong clock.
pub fn arrival_after(last: Timestamp, now: Timestamp) -> Timestamp {
    if last > now.plus(CLOCK_SKEW_MAX) {
        now
    } else {
        now.max(last)
    }
}

/// Records that arrived before this time have expired.
pub fn trim_horizon(now: Timestamp, retention_hours: u32) -> Timestamp {
    now.minus(Duration::from_hours(u64::from(retention_hours)))
}

/// Which part of a shard's log to delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trim {
    /// No record has expired.
    Nothing,
    /// Delete the log before this time.
    Before(Timestamp),
    /// The shard is closed and all its records have expired. Delete all its data and commit
    /// [`crate::catalog::ShardExpired`].
    Everything,
}

/// Decides what to delete. `oldest` is the arrival time of the oldest remaining record; `None` if there is no record.
///
/// A closed shard is deleted only when the time of its closing has expired, even if it never had a record. Until then,
/// consumers may still read it and `ListShards` returns it.
pub fn trim(
    shard: &Shard,
    oldest: Option<Timestamp>,
    retention_hours: u32,
    now: Timestamp,
) -> Trim {
    let horizon = trim_horizon(now, retention_hours);
    if shard.closed_at().is_some_and(|closed| closed < horizon) {
        return Trim::Everything;
    }
    match oldest {
        Some(oldest) if oldest < horizon => Trim::Before(horizon),
        _ => Trim::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::ShardStatus;
    use crate::{HashKeyRange, SequenceNumber, ShardId, ShardUid};

    const DAY_HOURS: u32 = 24;

    fn at_hour(hour: u64) -> Timestamp {
        Timestamp::from_secs(hour * 3_600)
    }

    fn shard(closed_at: Option<Timestamp>) -> Shard {
        let ending = |closed_at| SequenceNumber::ending(at_hour(100), ShardId::FIRST, closed_at);
        Shard {
            id: ShardId::FIRST,
            uid: ShardUid::from_bits(1),
            created: at_hour(100),
            opened_at: Some(at_hour(100)),
            range: HashKeyRange::ALL,
            parent: None,
            adjacent_parent: None,
            status: closed_at.map_or(ShardStatus::Open, |closed_at| ShardStatus::Closed {
                ending: ending(closed_at),
                closed_at,
            }),
            epoch: 0,
            replicas: Vec::new(),
            archive: None,
        }
    }

    #[test]
    fn an_open_shard_is_trimmed_when_its_oldest_record_expires() {
        let open = shard(None);
        assert_eq!(
            trim(&open, Some(at_hour(101)), DAY_HOURS, at_hour(125)),
            Trim::Nothing
        );
        assert_eq!(
            trim(&open, Some(at_hour(101)), DAY_HOURS, at_hour(126)),
            Trim::Before(at_hour(102))
        );
        assert_eq!(trim(&open, None, DAY_HOURS, at_hour(500)), Trim::Nothing);
    }

    #[test]
    fn a_closed_shard_is_deleted_when_its_closing_time_expires() {
        let closed = shard(Some(at_hour(110)));
        assert_eq!(
            trim(&closed, Some(at_hour(101)), DAY_HOURS, at_hour(134)),
            Trim::Before(at_hour(110))
        );
        assert_eq!(trim(&closed, None, DAY_HOURS, at_hour(134)), Trim::Nothing);
        assert_eq!(
            trim(&closed, None, DAY_HOURS, at_hour(135)),
            Trim::Everything
        );
    }

    #[test]
    fn a_longer_retention_keeps_existing_records() {
        let open = shard(None);
        assert_eq!(
            trim(&open, Some(at_hour(101)), 48, at_hour(126)),
            Trim::Nothing
        );
    }
}
