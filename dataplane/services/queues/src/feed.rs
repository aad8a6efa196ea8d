//! Tracks this gateway's estimate of the visible records of a queue, and decides which waiting receive asks for them.
//!
//! A receive first *claims* records, which reserves them within this process, and then asks the replicated state for them. So one
//! new record causes one request, however many receives wait.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::api::{IN_FLIGHT_MAX, QueueError};
use crate::path::{Path, PerPath};
use crate::protocol::{Cursor, Response, Watermark};

/// Shards are served round-robin, with this many records from each. One read serves such a batch.
pub(crate) const SHARD_BATCH_RECORDS: u64 = 512;
/// Time between attempts while the queue is at a limit.
const LIMIT_PAUSE: Duration = Duration::from_millis(500);

/// The local view of one queue, shared by its receives in this process and by the watchers that keep it current.
pub(crate) struct Feed {
    pub(crate) view: Mutex<View>,
    /// Wakes one waiting receive, which wakes the next when it has claimed records or leaves.
    wake: PerPath<Notify>,
}

impl Feed {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            view: Mutex::new(View::new(now)),
            wake: PerPath::default(),
        }
    }

    pub(crate) fn wake(&self, path: Path) -> &Notify {
        &self.wake[path]
    }

    /// Changes the view, and lets a waiting receive look at it.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut View) -> T) -> T {
        let result = change(&mut self.view.lock());
        for path in Path::ALL {
            self.wake[path].notify_one();
        }
        result
    }
}

/// The gateway's estimate of the visible records.
pub(crate) struct View {
    /// By the index of the shard.
    pub(crate) shards: BTreeMap<u32, ShardView>,
    /// The shards that may have unclaimed records, in round-robin order.
    ready: VecDeque<u32>,
    /// The records that have been claimed from the first of `ready` since it became the first.
    batch_records: u64,
    redeliveries: PerPath<Redeliveries>,
    /// No new record is claimed before this time.
    paused_until: Option<Instant>,
    /// Why the state did not respond to the last request of the watchers.
    pub(crate) failure: Option<QueueError>,
    pub(crate) last_receive: Instant,
}

/// The new records of one shard: those between the cursor and the watermark.
#[derive(Default)]
pub(crate) struct ShardView {
    pub(crate) cursor: Cursor,
    /// `None` while the watcher must ask the shard.
    watermark: Option<Watermark>,
    /// The number of records that receives have reserved, and are requesting from the state.
    claimed: u64,
    /// Whether the shard is in [`View::ready`].
    is_ready: bool,
    /// Wakes the shard's watcher.
    pub(crate) changed: Arc<Notify>,
}

impl ShardView {
    pub(crate) fn of(cursor: Cursor) -> Self {
        Self {
            cursor,
            ..Self::default()
        }
    }

    pub(crate) fn has_watermark(&self) -> bool {
        self.watermark.is_some()
    }

    pub(crate) fn unclaimed(&self) -> u64 {
        let end = self.watermark.map_or(0, |watermark| watermark.end);
        end.saturating_sub(self.cursor.next.saturating_add(self.claimed))
    }

    /// Whether all records of the watermark are claimed, and the cursor that the next watermark must continue is known.
    pub(crate) fn is_used_up(&self) -> bool {
        let is_accepted = |watermark: Watermark| watermark.end <= self.cursor.end;
        self.unclaimed() == 0 && self.watermark.is_some_and(is_accepted)
    }

    /// Learns from the cursor that the state has reported in response to `part`.
    fn note_cursor(&mut self, reported: &Cursor, part: &ClaimPart) {
        let progress = |cursor: &Cursor| (cursor.epoch, cursor.next, cursor.end);
        let is_newer = progress(reported) >= progress(&self.cursor);
        // Responses arrive in any order, but a cursor is before where it was at the claim only if the state has gone back.
        let has_gone_back = reported.next < part.next;
        if is_newer || has_gone_back {
            self.cursor.clone_from(reported);
        }

        let was_rejected = reported.end < part.watermark.end && reported.next >= reported.end;
        if was_rejected && self.watermark == Some(part.watermark) {
            self.watermark = None;
        }
    }
}

/// The records that have been delivered before, and may become visible again.
#[derive(Clone, Copy, Default)]
struct Redeliveries {
    /// When to ask the state for them. A response can only make this time earlier, and only a claim clears it. So responses
    /// that arrive out of order cannot hide a record.
    ask_at: Option<Instant>,
    /// An estimate of how many of them are visible.
    unclaimed: u64,
}

impl Redeliveries {
    fn ask_by(&mut self, time: Instant) {
        self.ask_at = Some(self.ask_at.map_or(time, |planned| planned.min(time)));
    }
}

/// A local reservation of records, which entitles one receive to ask the state for them. It ends with [`View::finish`].
#[derive(Debug)]
pub(crate) struct Claim {
    path: Path,
    parts: Vec<ClaimPart>,
}

/// The new records that a `Claim` reserves in one shard.
#[derive(Debug)]
struct ClaimPart {
    watermark: Watermark,
    records: u64,
    /// The cursor at the time of the claim.
    next: u64,
}

impl Claim {
    pub(crate) fn watermarks(&self) -> Vec<Watermark> {
        self.parts.iter().map(|part| part.watermark).collect()
    }
}

impl View {
    fn new(now: Instant) -> Self {
        Self {
            shards: BTreeMap::new(),
            ready: VecDeque::new(),
            batch_records: 0,
            redeliveries: PerPath::default(),
            paused_until: None,
            failure: None,
            last_receive: now,
        }
    }

    /// Claims up to `limit` records. If there is nothing to claim, the error is the time at which that may change without a
    /// wake-up, if there is such a time.
    pub(crate) fn claim(
        &mut self,
        path: Path,
        limit: u64,
        now: Instant,
    ) -> Result<Claim, Option<Instant>> {
        let pause = self
            .paused_until
            .filter(|until| *until > now && !path.is_dead());
        let parts = if path.is_dead() || pause.is_some() {
            Vec::new()
        } else {
            self.claim_new(limit)
        };

        let redeliveries = &mut self.redeliveries[path];
        if redeliveries.ask_at.is_some_and(|time| time <= now) {
            redeliveries.unclaimed = redeliveries.unclaimed.saturating_sub(limit);
            if redeliveries.unclaimed == 0 {
                redeliveries.ask_at = None;
            }
        } else if parts.is_empty() {
            return Err(redeliveries.ask_at.into_iter().chain(pause).min());
        }
        Ok(Claim { path, parts })
    }

    /// Claims records that have never been delivered, from the ready shards in their order.
    fn claim_new(&mut self, mut wanted: u64) -> Vec<ClaimPart> {
        let mut parts = Vec::new();
        while wanted > 0
            && let Some(id) = self.ready.pop_front()
        {
            let Some(shard) = self.shards.get_mut(&id) else {
                continue;
            };
            let records = shard.unclaimed().min(wanted);
            if let Some(watermark) = shard.watermark.filter(|_| records > 0) {
                let next = shard.cursor.next;
                parts.push(ClaimPart {
                    watermark,
                    records,
                    next,
                });
            }
            shard.claimed += records;
            wanted -= records;
            self.batch_records += records;

            shard.is_ready = shard.unclaimed() > 0;
            if !shard.is_ready {
                self.batch_records = 0;
                shard.changed.notify_one();
            } else if self.batch_records >= SHARD_BATCH_RECORDS {
                self.batch_records = 0;
                self.ready.push_back(id);
            } else {
                self.ready.push_front(id);
            }
        }
        parts
    }

    /// Ends a claim. `response` is `None` if the request has failed.
    pub(crate) fn finish(&mut self, claim: Claim, response: Option<&Response>, now: Instant) {
        for part in claim.parts {
            let id = part.watermark.shard;
            let Some(shard) = self.shards.get_mut(&id) else {
                continue;
            };
            shard.claimed = shard.claimed.saturating_sub(part.records);
            let mut cursors = response.iter().flat_map(|response| &response.cursors);
            if let Some(reported) = cursors.find(|reported| reported.shard == id) {
                shard.note_cursor(&reported.cursor, &part);
            }
            shard.changed.notify_one();
            self.mark_ready(id);
        }
        match response {
            Some(response) => self.note_counts(response, now),
            None => self.redeliveries[claim.path].ask_by(now),
        }
    }

    /// Learns from a response when records become visible again, and whether the queue is at a limit.
    pub(crate) fn note_counts(&mut self, response: &Response, now: Instant) {
        for path in Path::ALL {
            let counts = response.counts(path);
            let is_full = counts.in_flight >= IN_FLIGHT_MAX;
            let redeliveries = &mut self.redeliveries[path];
            redeliveries.unclaimed = if is_full { 0 } else { counts.visible };
            if let Some(millis) = counts.visible_in {
                let pause = if is_full { LIMIT_PAUSE } else { Duration::ZERO };
                redeliveries.ask_by(now + Duration::from_millis(millis).max(pause));
            }
        }
        let is_full = response.normal.in_flight >= IN_FLIGHT_MAX || response.is_full;
        self.paused_until = is_full.then(|| now + LIMIT_PAUSE);
    }

    pub(crate) fn forget_shards(&mut self) {
        self.shards.clear();
        self.ready.clear();
    }

    pub(crate) fn set_watermark(&mut self, watermark: Watermark) {
        if let Some(shard) = self.shards.get_mut(&watermark.shard) {
            shard.watermark = Some(watermark);
            self.mark_ready(watermark.shard);
        }
    }

    /// Claims no new records of a shard until its watcher has asked it again.
    pub(crate) fn clear_watermark(&mut self, id: u32) {
        if let Some(shard) = self.shards.get_mut(&id) {
            shard.watermark = None;
            shard.changed.notify_one();
        }
    }

    /// Adds a shard to the round-robin if it has unclaimed records.
    fn mark_ready(&mut self, id: u32) {
        if let Some(shard) = self.shards.get_mut(&id)
            && !shard.is_ready
            && shard.unclaimed() > 0
        {
            shard.is_ready = true;
            self.ready.push_back(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{Counts, ShardCursor};

    fn view(ends: &[u64], now: Instant) -> View {
        let mut view = View::new(now);
        for (shard, end) in (0..).zip(ends.iter().copied()) {
            view.shards.insert(shard, ShardView::default());
            view.set_watermark(Watermark {
                shard,
                end,
                ..Watermark::default()
            });
        }
        view
    }

    fn at(next: u64, end: u64) -> Response {
        let mut cursor = ShardCursor::default();
        cursor.cursor.next = next;
        cursor.cursor.end = end;
        Response {
            cursors: vec![cursor],
            ..Response::default()
        }
    }

    #[test]
    fn a_record_is_claimed_once_and_again_after_a_failure() {
        let now = Instant::now();
        let mut view = view(&[1], now);
        let claim = view.claim(Path::Normal, 10, now).expect("a record");
        assert_eq!(view.claim(Path::Normal, 10, now).err(), Some(None));
        view.finish(claim, None, now);
        let claim = view.claim(Path::Normal, 10, now).expect("the same record");
        assert_eq!(claim.watermarks().len(), 1);
        view.finish(claim, Some(&at(1, 1)), now);
        assert_eq!(view.claim(Path::Normal, 10, now).err(), Some(None));
    }

    #[test]
    fn a_long_shard_does_not_starve_a_short_one() {
        let now = Instant::now();
        let mut view = view(&[1_000_000, 1], now);
        let mut claims = (0..60).map(|_| view.claim(Path::Normal, 10, now).expect("records"));
        assert!(claims.any(|it| it.watermarks()[0].shard == 1));
    }

    #[test]
    fn an_offer_that_the_state_refuses_is_not_made_again() {
        let now = Instant::now();
        let mut view = view(&[20], now);
        let claim = view.claim(Path::Normal, 10, now).expect("records");
        view.finish(claim, Some(&at(5, 5)), now);
        assert!(!view.shards[&0].has_watermark());
        assert!(view.claim(Path::Normal, 10, now).is_err());
    }

    #[test]
    fn a_late_response_does_not_hide_a_returned_record() {
        let now = Instant::now();
        let mut view = view(&[], now);
        let dead = Counts {
            visible: 0,
            in_flight: 1,
            visible_in: Some(1000),
        };
        let response = Response {
            dead,
            ..Response::default()
        };
        view.note_counts(&response, now);
        view.note_counts(&Response::default(), now);
        let due = now + Duration::from_secs(1);
        assert_eq!(view.claim(Path::DeadLetter, 1, now).err(), Some(Some(due)));
        assert!(view.claim(Path::DeadLetter, 1, due).is_ok());
        assert_eq!(view.claim(Path::DeadLetter, 1, due).err(), Some(None));
    }
}
