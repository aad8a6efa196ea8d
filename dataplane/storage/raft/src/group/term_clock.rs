//! Chooses the term of an election: the time in seconds, unless the last term has reached it.
//!
//! Raft only needs terms that grow, so a wrong clock does no harm. But volumes that were rolled back have forgotten terms. With a
//! counter they would use those again, and a replica from before the rollback could outvote the records that they accept afterwards.

use std::fmt;
use std::sync::Arc;

use anabranch_process::Clock;

/// Terms end at 2³². A clock beyond this time, in the year 2096, would use them up.
const SECS_MAX: u64 = 4_000_000_000;

/// Without a clock, terms are a counter.
#[derive(Clone, Default)]
pub(crate) struct TermClock(Option<Arc<dyn Clock>>);

impl TermClock {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self(Some(clock))
    }

    /// The lowest term for an election that starts now.
    pub(crate) fn term_min(&self) -> u64 {
        let secs = self.0.as_ref().map(|clock| clock.now().as_secs());
        secs.filter(|secs| *secs <= SECS_MAX).unwrap_or(0)
    }
}

impl fmt::Debug for TermClock {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("TermClock").finish_non_exhaustive()
    }
}
