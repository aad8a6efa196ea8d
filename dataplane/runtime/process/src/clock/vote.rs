//! Chooses the time among the system clocks of several pods. It does no I/O.

use anabranch_domain::Timestamp;

use super::agree;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Vote {
    /// The time of other pods, if it is more likely right than that of this machine.
    pub correction: Option<Timestamp>,
    /// More than half of the clocks show the chosen time.
    pub has_majority: bool,
    /// Whether every other pod has reported its time. A silent pod cannot confirm the chosen one.
    pub is_complete: bool,
}

/// The time that most clocks show. In a tie, the one that continues the clock's history at `expected`, then `own`.
pub(super) fn vote(own: Timestamp, others: &[Option<Timestamp>], expected: Timestamp) -> Vote {
    let all = || others.iter().flatten().copied().chain([own]);
    let support = |time| all().filter(|other| agree(*other, time)).count();
    // Of equal elements, `max_by_key` returns the last: `own`.
    let best = all()
        .max_by_key(|time| (support(*time), agree(*time, expected)))
        .unwrap_or(own);
    Vote {
        correction: (!agree(best, own)).then_some(best),
        has_majority: support(best) * 2 > all().count(),
        is_complete: others.iter().all(Option::is_some),
    }
}
