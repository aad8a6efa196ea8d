//! Keeps the calls to a distant stream small enough for the link.
//!
//! The client waits as long as a call makes progress. But it cannot see what a proxy has buffered, and a server may have a deadline for
//! the whole request.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The limit of `PutRecords` that every server has.
pub(super) const BYTES_MAX: usize = 5 << 20;
const BYTES_MIN: usize = 64 << 10;
/// A call that takes longer, with or without success, makes the next ones smaller.
const SLOW: Duration = Duration::from_secs(10);

/// The most bytes in a call, for all shards of a pipe. A larger record is sent alone.
#[derive(Debug)]
pub(super) struct CallSize(AtomicUsize);

impl CallSize {
    pub(super) fn new() -> Self {
        Self(AtomicUsize::new(BYTES_MAX))
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.0.load(Relaxed)
    }

    /// Notes a call with `bytes` that has ended.
    pub(super) fn observe(&self, bytes: usize, took: Duration) {
        if took > SLOW {
            self.0.fetch_min((bytes / 4).max(BYTES_MIN), Relaxed);
        } else if took < SLOW / 2 {
            self.0.fetch_max((bytes * 2).min(BYTES_MAX), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_shrink_on_a_slow_link_and_grow_again_on_a_fast_one() {
        let size = CallSize::new();
        let send_at = |bytes_per_second: usize| {
            for _ in 0..10 {
                let bytes = size.bytes_max();
                let seconds = (bytes / bytes_per_second) as u64;
                size.observe(bytes, Duration::from_secs(seconds));
            }
            size.bytes_max()
        };
        assert_eq!(send_at(50_000), BYTES_MAX / 16);
        assert_eq!(send_at(1_000), BYTES_MIN);
        assert_eq!(send_at(10_000_000), BYTES_MAX);
    }
}
