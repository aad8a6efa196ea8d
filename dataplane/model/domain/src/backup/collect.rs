//! Garbage collection: decides which objects of a backup may be deleted from the bucket.
//!
//! Within a generation, the start of a shard only advances, and a shard that was deleted never returns. So whatever the oldest
//! kept restore point of a generation no longer needs, no later point of that generation needs either.

use std::ops::Range;

use super::{Point, PointName};
use crate::{ShardUid, Timestamp};

/// The position of the oldest point to keep among `points`, which are sorted. It is the last one before `horizon`, so that a restore
/// reaches each later time. The newest one always stays.
///
/// A time after `now` is from a wrong clock, and says nothing about the age of its point. Such a point is old once a later one is.
pub fn first_kept(points: &[PointName], horizon: Timestamp, now: Timestamp) -> usize {
    let window = horizon..=now;
    let inside = points.iter().position(|point| window.contains(&point.time));
    let earlier = &points[..inside.unwrap_or(points.len())];
    let last_old = earlier.iter().rposition(|point| point.time < horizon);
    last_old.unwrap_or(0)
}

/// The oldest kept point of each generation that has one.
#[derive(Clone, Debug)]
pub struct KeptPoints(Vec<Point>);

impl KeptPoints {
    /// Returns `None` if there is no point, because no object is then known to be garbage.
    pub fn new(mut oldest: Vec<Point>) -> Option<Self> {
        oldest.sort_by_key(|point| point.name);
        (!oldest.is_empty()).then_some(Self(oldest))
    }

    /// Whether all kept points are newer than `round` of `generation`.
    pub fn follow(&self, generation: u32, round: u64) -> bool {
        let oldest = self.oldest().name;
        (generation, round) < (oldest.claim.generation, oldest.round)
    }

    /// Whether a kept point may name the catalog object `name`, which `round` of `generation` wrote.
    pub fn need_catalog(&self, generation: u32, round: u64, name: &str) -> bool {
        !self.follow(generation, round) || self.0.iter().any(|point| point.catalog == name)
    }

    /// The shards that have expired entries in all kept points, each with the index below which its entries have expired.
    pub fn expired(&self) -> impl Iterator<Item = (ShardUid, u64)> {
        let shards = self.oldest().shards.keys();
        shards.filter_map(|uid| Some((*uid, self.expired_below(*uid)?)))
    }

    /// The lowest start of `shard` in any kept point. `None` if a point has all entries of the shard, or lacks the shard.
    fn expired_below(&self, shard: ShardUid) -> Option<u64> {
        let spans = self.0.iter().map(|point| point.shards.get(&shard));
        let starts = spans.map(|span| span.map_or(0, |span| span.start_index));
        starts.min().filter(|start| *start > 0)
    }

    fn oldest(&self) -> &Point {
        &self.0[0]
    }

    /// Whether a kept point contains `shard`, so that a restore can bring the shard back. The caller must have checked that the
    /// kept points [follow](Self::follow) the deletion of the shard.
    pub fn have(&self, shard: ShardUid) -> bool {
        self.0.iter().any(|point| point.shards.contains_key(&shard))
    }

    /// The entries of a tail's `block` that a kept point needs. The caller must have checked that the kept points
    /// [follow](Self::follow) the tail. A later generation needs no entry, because its restore has turned the entries into chunks.
    pub fn needed_of(&self, generation: u32, shard: ShardUid, block: Range<u64>) -> Range<u64> {
        let oldest = Some(self.oldest()).filter(|point| point.name.claim.generation == generation);
        match oldest.and_then(|point| point.shards.get(&shard)) {
            Some(span) => block.start.max(span.start_index)..block.end,
            None => 0..0,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::backup::Claim;
    use crate::tiering::ShardEnd;

    const SHARD: ShardUid = ShardUid::from_bits(1);

    fn name(generation: u32, round: u64, secs: u64) -> PointName {
        let claim = Claim { generation, id: 7 };
        let time = Timestamp::from_secs(secs);
        PointName { claim, round, time }
    }

    fn point(generation: u32, start: Option<u64>) -> Point {
        let span = |start_index| ShardEnd {
            start_index,
            end_index: 100,
            ..ShardEnd::default()
        };
        Point {
            name: name(generation, 5, 0),
            catalog: "used".to_owned(),
            shards: start.map(|it| (SHARD, span(it))).into_iter().collect(),
            behind: BTreeSet::new(),
            complete_at: None,
            earliest: None,
        }
    }

    #[test]
    fn the_last_point_before_the_window_stays_and_so_does_the_newest() {
        for (horizon, first) in [(5, 0), (15, 0), (25, 1), (999, 2)] {
            assert_eq!(first_kept_of(&[10, 20, 30], horizon), first);
        }
        assert_eq!(first_kept_of(&[10, 50, 1], 40), 0, "the clock went back");
    }

    #[test]
    fn a_point_in_the_future_is_old_once_a_later_one_is() {
        assert_eq!(first_kept_of(&[10, 9_000, 20, 30, 50], 40), 3);
        assert_eq!(first_kept_of(&[10, 9_000, 50], 40), 0);
        // The present clock may be the wrong one.
        assert_eq!(first_kept_of(&[9_000, 9_010, 9_020], 40), 0);
        assert_eq!(first_kept_of(&[9_000, 9_010, 50], 40), 0);
    }

    /// With a window of 100 seconds.
    fn first_kept_of(times: &[u64], horizon: u64) -> usize {
        let rounds = times.iter().zip(1..);
        let points: Vec<_> = rounds.map(|(time, round)| name(1, round, *time)).collect();
        let now = Timestamp::from_secs(horizon + 100);
        first_kept(&points, Timestamp::from_secs(horizon), now)
    }

    #[test]
    fn entries_expire_only_if_they_have_in_each_generation() {
        let expired = |points| {
            let kept = KeptPoints::new(points).unwrap();
            kept.expired().collect::<Vec<_>>()
        };
        let both = vec![point(1, Some(40)), point(2, Some(30))];
        assert_eq!(expired(both), [(SHARD, 30)]);
        assert_eq!(expired(vec![point(1, Some(40)), point(2, None)]), []);
        assert_eq!(expired(vec![point(1, None), point(2, Some(40))]), []);
    }

    #[test]
    fn only_the_unexpired_entries_of_an_old_tail_are_needed() {
        let kept = KeptPoints::new(vec![point(2, Some(40))]).unwrap();
        assert_eq!(kept.needed_of(2, SHARD, 20..50), 40..50);
        assert!(kept.needed_of(1, SHARD, 20..50).is_empty());
        assert!(kept.follow(2, 4) && kept.follow(1, 9) && !kept.follow(2, 5));
        assert!(kept.need_catalog(2, 1, "used") && !kept.need_catalog(2, 1, "other"));
    }
}
