//! Decides which segments are regrouped next.

use crate::segments::occupancy::Occupancy;

/// Segments within this many numbers of the end of the log are regrouped at once. The others are the backlog.
const RECENT_NUMBERS: u64 = 32;
/// A job needs memory for each entry, so a tiny piece counts as this many bytes.
const PIECE_WEIGHT_MIN: u64 = 512;
/// The commit thread reads the summary of each source.
const SOURCES_MAX: usize = 64;

/// Why the commit thread asks for a job. A job ends the open segment, and the longer that is, the longer its runs get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    BetweenCommits,
    /// The open segment ends anyway.
    SegmentFull,
    /// No cache has the open segment after a start.
    StartOrStop,
}

/// The state of the log.
pub(super) struct Planner<'a> {
    pub(super) occupancy: &'a Occupancy,
    /// The segment at the end of the log.
    pub(super) open: u64,
    /// How much a job should regroup.
    pub(super) job_bytes: u64,
}

impl Planner<'_> {
    /// The newest segments come first, because their entries are still in memory.
    pub(super) fn recent(&self, occasion: Occasion) -> Option<Vec<u64>> {
        let candidates = self.occupancy.scattered(self.backlog_end()..).rev();
        let sources = self.take(candidates, self.job_bytes);
        let enough = match occasion {
            Occasion::BetweenCommits => self.job_bytes,
            Occasion::SegmentFull => self.job_bytes / 2,
            Occasion::StartOrStop => self.job_bytes / 16,
        };
        let ended = sources.strip_prefix(&[self.open]).unwrap_or(&sources);
        let is_due = self.weight(&sources) >= enough || self.weight(ended) >= self.job_bytes / 2;
        is_due.then_some(sources)
    }

    /// The oldest segments come first. The short ones that these jobs leave at the end of the log are so merged with each other.
    pub(super) fn backlog(&self) -> Option<Vec<u64>> {
        let enough = self.job_bytes / 2;
        let sources = self.take(self.occupancy.scattered(..self.backlog_end()), enough);
        (self.weight(&sources) >= enough || sources.len() == SOURCES_MAX).then_some(sources)
    }

    pub(super) fn waiting_bytes(&self) -> u64 {
        let scattered = self.occupancy.scattered(..);
        scattered.map(|it| self.occupancy.of(it).live_bytes).sum()
    }

    fn backlog_end(&self) -> u64 {
        self.open.saturating_sub(RECENT_NUMBERS)
    }

    fn take(&self, candidates: impl Iterator<Item = u64>, enough: u64) -> Vec<u64> {
        let mut sources = Vec::new();
        let mut weight = 0;
        for segment in candidates.take(SOURCES_MAX) {
            sources.push(segment);
            weight += self.weight(&[segment]);
            if weight >= enough {
                break;
            }
        }
        sources
    }

    fn weight(&self, segments: &[u64]) -> u64 {
        let usages = segments.iter().map(|segment| self.occupancy.of(*segment));
        usages
            .map(|usage| usage.live_bytes.max(usage.gaps * PIECE_WEIGHT_MIN))
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::Occasion::{BetweenCommits, SegmentFull, StartOrStop};
    use super::*;

    /// Takes the number of each segment, its MiB, and the bytes of its pieces. Segment 100 is open.
    fn plan(segments: &[[u64; 3]], occasion: Occasion) -> Vec<u64> {
        let mut occupancy = Occupancy::default();
        for &[segment, mib, piece_bytes] in segments {
            occupancy.update(segment, |usage| {
                usage.grow(mib << 20);
                usage.gaps = (mib << 20) / piece_bytes;
            });
        }
        let planner = Planner {
            occupancy: &occupancy,
            open: 100,
            job_bytes: 64 << 20,
        };
        planner
            .recent(occasion)
            .or_else(|| planner.backlog())
            .unwrap_or_default()
    }

    #[test]
    fn the_open_segment_ends_early_only_for_a_reason() {
        assert!(plan(&[[100, 60, 1_000]], BetweenCommits).is_empty());
        assert!(plan(&[[100, 63, 70_000]], SegmentFull).is_empty());
        assert!(plan(&[[100, 1, 1_000]], StartOrStop).is_empty());
        assert_eq!(plan(&[[100, 60, 1_000]], SegmentFull), [100]);
        assert_eq!(plan(&[[100, 5, 1_000]], StartOrStop), [100]);
        assert_eq!(plan(&[[100, 20, 128]], BetweenCommits), [100]);
    }

    #[test]
    fn recent_segments_come_before_the_backlog_and_short_ones_are_merged() {
        let log = [
            [1, 9, 999],
            [2, 63, 999],
            [3, 63, 999],
            [98, 63, 999],
            [99, 63, 999],
            [100, 5, 999],
        ];
        assert_eq!(plan(&log, BetweenCommits), [100, 99]);
        assert_eq!(plan(&log[..3], BetweenCommits), [1, 2]);
        assert!(plan(&log[..1], BetweenCommits).is_empty());
    }
}
