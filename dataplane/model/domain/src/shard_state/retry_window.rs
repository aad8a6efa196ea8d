//! Limits the memory for deduplicating retries: fits the append tokens and call IDs of all shards of a process into one budget.
//!
//! Invariant: nothing younger than [`RetryWindow::MIN`] is dropped. If that much does not fit, fewer appends are admitted.

use std::time::Duration;

use super::RecentAppends;
use super::ages::{AGE_MIN, BytesByAge};

/// The appends of one second may use the free budget divided by this number. With a larger share, one burst could use up the
/// budget, and nothing would be admitted until the burst expires.
const FREE_PARTS: usize = 8;

/// The deduplication window and the number of appends that the memory budget allows for the next second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryWindow {
    /// How long calls may be kept, and tokens at most. The real window grows towards it by a second in each second.
    pub length: Duration,
    /// How many appends may be admitted.
    pub appends: usize,
}

impl RetryWindow {
    /// The shortest window. It covers the retries of a gateway.
    pub const MIN: Duration = AGE_MIN;

    /// The longest window whose tokens and calls fit into `budget_bytes`.
    pub fn within(budget_bytes: usize, ages: &BytesByAge) -> Self {
        let mut sum = 0;
        let mut free = budget_bytes;
        let mut length = Self::MIN;
        for (age, bytes) in ages.youngest_first() {
            sum += bytes;
            if age <= Self::MIN {
                free = budget_bytes.saturating_sub(sum);
            } else if sum <= budget_bytes {
                length = age;
            }
        }
        Self {
            length,
            appends: free / FREE_PARTS / RecentAppends::APPEND_BYTES,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Timestamp;
    use crate::shard_state::{AppendToken, CallId, CallRun, RecentCalls, RunOfEntry};

    const BUDGET: usize = 1 << 20;

    /// Offers `rate` appends a second to a shard for three minutes. Returns the last window, and the last second's appends.
    fn run(rate: usize) -> (Duration, usize) {
        let mut recent = RecentAppends::default();
        let mut window = RetryWindow::within(BUDGET, &BytesByAge::default());
        let mut ordinal = 0;
        let mut admitted = 0;
        let mut firsts = Vec::new();
        for second in 0..180 {
            admitted = rate.min(window.appends);
            assert!(admitted > 0, "nothing is admitted in second {second}");
            firsts.push(u128::from(ordinal));
            for _ in 0..admitted {
                let arrival = Timestamp::from_secs(second);
                let bits = u128::from(ordinal);
                recent.insert(arrival, AppendToken::from_bits(bits), ordinal);
                let run = RunOfEntry {
                    call: CallId(bits.to_le_bytes()),
                    run: CallRun {
                        first_index: 0,
                        count: 1,
                    },
                    first_record: 0,
                };
                recent.calls.insert(arrival, ordinal, run);
                ordinal += 1;
            }
            let mut ages = BytesByAge::default();
            recent.tick(window.length, &mut ages);
            let longest = window.length + Duration::from_secs(1);
            window = RetryWindow::within(BUDGET, &ages);
            window.length = window.length.min(longest);
            assert!(recent.bytes() < BUDGET * 5 / 4, "second {second}");
            for bits in firsts.iter().rev().take(21) {
                assert!(recent.find(AppendToken::from_bits(*bits)).is_some());
            }
        }
        (window.length, admitted)
    }

    #[test]
    fn the_window_shrinks_before_appends_are_throttled() {
        assert_eq!(run(50), (RecentCalls::AGE_MAX, 50));
        let (length, admitted) = run(400);
        assert!((30..50).contains(&length.as_secs()), "{length:?}");
        assert_eq!(admitted, 400);
        let (length, admitted) = run(10_000);
        assert!((20..35).contains(&length.as_secs()), "{length:?}");
        assert!((400..700).contains(&admitted), "{admitted}");
    }
}
