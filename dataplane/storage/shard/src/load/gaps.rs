//! Remembers the times whose traffic is unknown, because the process was killed before it had saved its histories.

use std::ops::Range;

use anabranch_domain::{Resolution, Timestamp};
use anabranch_process::StateCache;
use parking_lot::Mutex;

const FILE: &str = "load-gaps.json";

/// The gaps of the last days, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Gaps(Mutex<Vec<Range<Timestamp>>>);

/// The gaps, and the end of the saved histories. These have no end if the process has stopped in order.
type Saved = (Vec<Range<Timestamp>>, Option<Timestamp>);

impl Gaps {
    /// Adds the gap that the last process has left, and notes that this one would leave a gap from `now` on.
    pub(crate) fn start(&self, state_cache: &StateCache, now: Timestamp) {
        let (mut gaps, open_since): Saved = state_cache.load(FILE).unwrap_or_default();
        if let Some(since) = open_since {
            let joined = gaps.pop_if(|last| last.end >= since);
            gaps.push(joined.map_or(since, |last| last.start)..now);
        }
        gaps.retain(|gap| gap.end > now.minus(Resolution::Hour.kept()));
        *self.0.lock() = gaps;
        self.save(state_cache, Some(now));
    }

    /// Follows a save of the histories. `open_since` is their end, or `None` if no more traffic will come.
    pub(crate) fn save(&self, state_cache: &StateCache, open_since: Option<Timestamp>) {
        let saved: Saved = (self.0.lock().clone(), open_since);
        state_cache.save(FILE, &saved);
    }

    /// The gaps that end after `time`.
    pub(crate) fn since(&self, time: Timestamp) -> Vec<Range<Timestamp>> {
        let gaps = self.0.lock();
        gaps.iter().filter(|gap| gap.end > time).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_process_that_is_killed_leaves_a_gap() {
        let directory = tempfile::tempdir().expect("a directory");
        let state_cache = StateCache::new(Some(directory.path().to_owned()));
        let at = |secs: u64| Timestamp::from_secs(1_700_000_000 + secs);
        let start = |secs| {
            let gaps = Gaps::default();
            gaps.start(&state_cache, at(secs));
            gaps
        };
        start(0).save(&state_cache, None);
        let killed = start(100);
        assert!(killed.since(at(0)).is_empty());
        killed.save(&state_cache, Some(at(400)));
        // The next one is killed before its first save.
        start(500);
        start(510).save(&state_cache, Some(at(810)));
        let last = start(900);
        assert_eq!(last.since(at(0)), [at(400)..at(510), at(810)..at(900)]);
        assert!(last.since(at(900)).is_empty());
    }
}
