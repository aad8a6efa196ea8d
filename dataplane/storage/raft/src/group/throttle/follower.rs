//! Tracks one lagging follower for the throttle: which bytes are exempt, and whether a put may be waiting for it. It does no I/O.

use std::time::Duration;

use tokio::time::Instant;

use crate::values::message_size::MESSAGE_TARGET_BYTES;

/// An entry that is uncommitted for this long may be waiting for a lagging follower.
const COMMIT_STALL_TIMEOUT: Duration = Duration::from_millis(300);

/// The state of the log from which a follower is sent entries.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogProgress {
    /// Whether the leader has committed an entry of its own term.
    pub has_quorum: bool,
    /// Size of all entries that were appended since the log was loaded.
    pub appended_bytes: u64,
    /// The index after the last applied entry.
    pub applied_end: u64,
    /// The index after the last entry.
    pub end: u64,
}

/// One lagging follower.
///
/// It is charged only for what it gains on the log, not for the log's growth. A follower that keeps up is sent the
/// growth anyway. If it were charged, a follower could never catch up with producers that write faster than the rate
/// limit.
#[derive(Clone, Debug, Default)]
pub(super) struct FollowerLag {
    /// [`LogProgress::appended_bytes`] at the last update.
    appended_bytes: Option<u64>,
    /// The growth of the log that was not sent to this follower yet.
    free_bytes: u64,
    uncommitted: Option<Uncommitted>,
}

/// An entry that waits for a majority.
#[derive(Clone, Copy, Debug)]
struct Uncommitted {
    index: u64,
    since: Instant,
}

impl FollowerLag {
    fn update_growth(&mut self, progress: &LogProgress) {
        let before = self.appended_bytes.replace(progress.appended_bytes);
        let grown = before.map_or(0, |before| progress.appended_bytes.saturating_sub(before));
        self.free_bytes = self.free_bytes.saturating_add(grown);
    }

    /// Whether this follower is sent the next entries at once: they are free because of the log's growth, or an entry
    /// has been uncommitted for so long that it may be waiting for this follower.
    pub(super) fn is_exempt(&mut self, progress: &LogProgress, now: Instant) -> bool {
        self.update_growth(progress);
        if progress.applied_end >= progress.end {
            self.uncommitted = None;
        } else if self
            .uncommitted
            .is_none_or(|entry| entry.index != progress.applied_end)
        {
            self.uncommitted = Some(Uncommitted {
                index: progress.applied_end,
                since: now,
            });
        }
        let is_stalled = self.uncommitted.is_some_and(|entry| {
            now.saturating_duration_since(entry.since) >= COMMIT_STALL_TIMEOUT
        });
        is_stalled || self.free_bytes >= MESSAGE_TARGET_BYTES as u64
    }

    /// The part of `bytes` that is charged.
    pub(super) fn charged_bytes(&mut self, bytes: u64) -> u64 {
        let free = self.free_bytes.min(bytes);
        self.free_bytes -= free;
        bytes - free
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn idle(appended_bytes: u64) -> LogProgress {
        LogProgress {
            has_quorum: true,
            appended_bytes,
            applied_end: 10,
            end: 10,
        }
    }

    #[test]
    fn the_growth_of_the_log_is_not_charged() {
        let mut lag = FollowerLag::default();
        lag.update_growth(&idle(5_000));
        assert_eq!(
            lag.charged_bytes(700),
            700,
            "the growth before the first update counts as old"
        );
        lag.update_growth(&idle(5_300));
        assert_eq!(lag.charged_bytes(700), 400);
        lag.update_growth(&idle(7_300));
        assert_eq!((lag.charged_bytes(700), lag.charged_bytes(700)), (0, 0));
        assert_eq!(lag.charged_bytes(700), 100);
        // A reloaded log counts from zero.
        lag.update_growth(&idle(0));
        assert_eq!(lag.charged_bytes(700), 700);
    }

    #[test]
    fn a_follower_is_exempt_while_producers_exceed_the_limit() {
        let now = Instant::now();
        let mut lag = FollowerLag::default();
        let enough = MESSAGE_TARGET_BYTES as u64;
        assert!(!lag.is_exempt(&idle(0), now));
        assert!(!lag.is_exempt(&idle(enough - 1), now));
        assert!(lag.is_exempt(&idle(enough), now));
    }

    #[test]
    fn a_follower_is_exempt_while_a_put_may_wait_for_it() {
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        let uncommitted_at = |applied_end| LogProgress {
            applied_end,
            end: 20,
            ..idle(0)
        };
        let mut lag = FollowerLag::default();
        assert!(!lag.is_exempt(&idle(0), after(0)));
        assert!(
            !lag.is_exempt(&uncommitted_at(10), after(5_000)),
            "the entry has just arrived"
        );
        assert!(!lag.is_exempt(&uncommitted_at(10), after(5_299)));
        assert!(lag.is_exempt(&uncommitted_at(10), after(5_300)));
        assert!(
            !lag.is_exempt(&uncommitted_at(11), after(5_400)),
            "a majority without this follower exists"
        );
        assert!(!lag.is_exempt(&idle(0), after(5_500)));
        assert!(!lag.is_exempt(&uncommitted_at(11), after(9_000)));
    }
}
