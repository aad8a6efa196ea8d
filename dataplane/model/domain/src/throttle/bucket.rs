//! A token bucket that fills continuously and holds the amount of one second. A full bucket also admits a larger amount
//! and then goes into debt.

use std::time::Duration;

use crate::Timestamp;

/// The call was throttled. A retry after this time succeeds, unless other calls use the capacity first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("retry after {} ms", .0.as_millis())]
pub struct RetryAfter(pub Duration);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bucket {
    rate_per_sec: u64,
    /// In thousandths, so that filling per millisecond is exact. Negative values are debt.
    level_thousandths: i64,
    filled_at: Timestamp,
}

impl Bucket {
    /// Starts full.
    pub fn new(rate_per_sec: u64, now: Timestamp) -> Self {
        Self {
            rate_per_sec,
            level_thousandths: thousandths(rate_per_sec),
            filled_at: now,
        }
    }

    /// Takes a known amount. The bucket must hold it, or be full if the amount exceeds the bucket's size.
    pub fn take(&mut self, now: Timestamp, amount: u64) -> Result<(), RetryAfter> {
        self.check(now, amount)?;
        self.level_thousandths = self.level_thousandths.saturating_sub(thousandths(amount));
        Ok(())
    }

    /// Takes an amount whatever the level is. What is missing becomes debt.
    pub(super) fn overdraw(&mut self, now: Timestamp, amount: u64) {
        self.fill(now);
        self.level_thousandths = self.level_thousandths.saturating_sub(thousandths(amount));
    }

    pub(super) fn size(&self) -> u64 {
        self.rate_per_sec
    }

    /// Returns an amount that was taken for work that was not done.
    pub fn give_back(&mut self, amount: u64) {
        let level = self.level_thousandths.saturating_add(thousandths(amount));
        self.level_thousandths = level.min(thousandths(self.rate_per_sec));
    }

    /// Whether [`Self::take`] would succeed.
    pub fn check(&mut self, now: Timestamp, amount: u64) -> Result<(), RetryAfter> {
        self.fill(now);
        self.wait_for(thousandths(amount.min(self.rate_per_sec)))
    }

    /// Fails while the bucket is in debt. Used before work with an unknown amount.
    pub fn check_debt(&mut self, now: Timestamp) -> Result<(), RetryAfter> {
        self.fill(now);
        self.wait_for(0)
    }

    /// Takes an amount after the work is done. An amount above the current level is charged in full, without the
    /// current level. 10 MiB at 2 MiB/s therefore cost five seconds, as AWS states.
    pub fn charge(&mut self, now: Timestamp, amount: u64) {
        self.fill(now);
        let amount = thousandths(amount);
        let remaining = self.level_thousandths.saturating_sub(amount);
        self.level_thousandths = if remaining >= 0 {
            remaining
        } else {
            self.level_thousandths.min(0).saturating_sub(amount)
        };
    }

    fn fill(&mut self, now: Timestamp) {
        // If the clock has gone back, nothing is added, and filling continues from the new time.
        let elapsed_ms =
            i64::try_from(now.saturating_since(self.filled_at).as_millis()).unwrap_or(i64::MAX);
        let rate = i64::try_from(self.rate_per_sec).unwrap_or(i64::MAX);
        let filled = self
            .level_thousandths
            .saturating_add(elapsed_ms.saturating_mul(rate));
        self.level_thousandths = filled.min(thousandths(self.rate_per_sec));
        self.filled_at = now;
    }

    fn wait_for(&self, needed_thousandths: i64) -> Result<(), RetryAfter> {
        let missing = needed_thousandths.saturating_sub(self.level_thousandths);
        if missing <= 0 {
            return Ok(());
        }
        let missing = u64::try_from(missing).expect("the value is positive");
        // A rate of zero never fills; one day stands for never.
        let wait_ms = if self.rate_per_sec == 0 {
            86_400_000
        } else {
            missing.div_ceil(self.rate_per_sec)
        };
        Err(RetryAfter(Duration::from_millis(wait_ms)))
    }
}

fn thousandths(amount: u64) -> i64 {
    i64::try_from(amount)
        .unwrap_or(i64::MAX)
        .saturating_mul(1_000)
}
