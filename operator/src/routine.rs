//! Paces the routine checks, which visit all shards although nothing is known to have changed.

use std::time::Duration;

use anabranch_domain::catalog::Snapshot;

/// Beyond this many open shards, the checks take place less often, so that their CPU time stops growing.
const SHARDS_AT_FULL_PACE: u32 = 2_000;
/// This bounds the time for which a fault can go unnoticed.
const STRETCH_MAX: u32 = 5;

/// The `interval` of a routine check, or the age that its result may have, for the size of `catalog`.
pub(crate) fn stretched(interval: Duration, catalog: &Snapshot) -> Duration {
    let streams = catalog.streams.values();
    stretched_for(interval, streams.map(|it| it.open_shard_count()).sum())
}

fn stretched_for(interval: Duration, open_shards: u32) -> Duration {
    let counted = open_shards.clamp(SHARDS_AT_FULL_PACE, SHARDS_AT_FULL_PACE * STRETCH_MAX);
    interval * counted / SHARDS_AT_FULL_PACE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interval_grows_with_the_shards_between_two_bounds() {
        let seconds = |shards| stretched_for(Duration::from_secs(2), shards).as_secs();
        assert_eq!(
            [0, 2_000, 3_000, 10_000, u32::MAX].map(seconds),
            [2, 2, 3, 10, 10]
        );
    }
}
