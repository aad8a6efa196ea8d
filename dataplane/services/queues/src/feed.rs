//! What one gateway knows about the visible records of a queue, and which of its receives asks for them.
//!
//! A receive claims records before it asks the state, so that one new record causes one request, however many receives wait.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::api::{IN_FLIGHT_MAX, Path, QueueError};
use crate::protocol::{Cursor, Offer, Response};
use crate::queues::lock;

/// Records that are claimed from one shard before the next has its turn. One read serves them.
pub(crate) const TURN_RECORDS: u64 = 512;
/// Time between attempts while the queue is at a limit.
const LIMIT_PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct Feed {
    pub(crate) view: Mutex<View>,
    /// For each path. Wakes one receive, which wakes the next when it has claimed records or leaves.
    wake: [Notify; 2],
}

impl Feed {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            view: Mutex::new(View::new(now)),
            wake: Default::default(),
        }
    }

    pub(crate) fn wake(&self, path: Path) -> &Notify {
        &self.wake[path as usize]
    }

    /// Changes the view, and lets a waiting receive look at it.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut View) -> T) -> T {
        let result = change(&mut lock(&self.view));
        self.wake.iter().for_each(Notify::notify_one);
        result
    }
}

pub(crate) struct View {
    pub(crate) shards: BTreeMap<u32, ShardView>,
    /// The shards that may have unclaimed records, in the order of their turns.
    turns: VecDeque<u32>,
    turn_records: u64,
    returned: [Returned; 2],
    /// No new record is claimed before this time.
    paused_until: Option<Instant>,
    /// Why the state did not respond to the last request of the watchers.
    pub(crate) failure: Option<QueueError>,
    pub(crate) last_receive: Instant,
}

#[derive(Default)]
pub(crate) struct ShardView {
    pub(crate) cursor: Cursor,
    /// `None` while the watcher must ask the shard.
    offer: Option<Offer>,
    claimed: u64,
    has_turn: bool,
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

    pub(crate) fn has_offer(&self) -> bool {
        self.offer.is_some()
    }

    pub(crate) fn unclaimed(&self) -> u64 {
        let end = self.offer.map_or(0, |it| it.end);
        end.saturating_sub(self.cursor.next.saturating_add(self.claimed))
    }
}

/// The records that have been delivered before.
#[derive(Clone, Copy, Default)]
struct Returned {
    /// When to ask for them. A response only moves this time forward, and only a claim clears it. So responses that arrive out of
    /// order cannot hide a record.
    ask_at: Option<Instant>,
    /// An estimate of the visible ones.
    unclaimed: u64,
}

impl Returned {
    fn ask_by(&mut self, time: Instant) {
        self.ask_at = Some(self.ask_at.map_or(time, |it| it.min(time)));
    }
}

/// The permission to ask the state for records. It ends with [`View::finish`].
#[derive(Debug)]
pub(crate) struct Claim {
    path: Path,
    parts: Vec<ClaimPart>,
}

#[derive(Debug)]
struct ClaimPart {
    offer: Offer,
    records: u64,
    /// The cursor at the time of the claim.
    next: u64,
}

impl Claim {
    pub(crate) fn offers(&self) -> Vec<Offer> {
        self.parts.iter().map(|it| it.offer).collect()
    }
}

impl View {
    fn new(now: Instant) -> Self {
        Self {
            shards: BTreeMap::new(),
            turns: VecDeque::new(),
            turn_records: 0,
            returned: Default::default(),
            paused_until: None,
            failure: None,
            last_receive: now,
        }
    }

    /// Claims up to `limit` records. Without any, returns when to try again at the latest.
    pub(crate) fn claim(
        &mut self,
        path: Path,
        limit: u64,
        now: Instant,
    ) -> Result<Claim, Option<Instant>> {
        let pause = self.paused_until.filter(|it| *it > now && !path.is_dead());
        let parts = if path.is_dead() || pause.is_some() {
            Vec::new()
        } else {
            self.claim_new(limit)
        };
        let returned = &mut self.returned[path as usize];
        if returned.ask_at.is_some_and(|it| it <= now) {
            returned.unclaimed = returned.unclaimed.saturating_sub(limit);
            if returned.unclaimed == 0 {
                returned.ask_at = None;
            }
        } else if parts.is_empty() {
            return Err(returned.ask_at.into_iter().chain(pause).min());
        }
        Ok(Claim { path, parts })
    }

    fn claim_new(&mut self, mut wanted: u64) -> Vec<ClaimPart> {
        let mut parts = Vec::new();
        while wanted > 0
            && let Some(id) = self.turns.pop_front()
        {
            let Some(shard) = self.shards.get_mut(&id) else {
                continue;
            };
            let records = shard.unclaimed().min(wanted);
            if let Some(offer) = shard.offer.filter(|_| records > 0) {
                let next = shard.cursor.next;
                parts.push(ClaimPart {
                    offer,
                    records,
                    next,
                });
            }
            shard.claimed += records;
            wanted -= records;
            self.turn_records += records;
            shard.has_turn = shard.unclaimed() > 0;
            if !shard.has_turn {
                self.turn_records = 0;
                shard.changed.notify_one();
            } else if self.turn_records >= TURN_RECORDS {
                self.turn_records = 0;
                self.turns.push_back(id);
            } else {
                self.turns.push_front(id);
            }
        }
        parts
    }

    /// Ends a claim. `response` is `None` if the request has failed.
    pub(crate) fn finish(&mut self, claim: Claim, response: Option<&Response>, now: Instant) {
        for ClaimPart {
            offer,
            records,
            next,
        } in claim.parts
        {
            let Some(shard) = self.shards.get_mut(&offer.shard) else {
                continue;
            };
            shard.claimed = shard.claimed.saturating_sub(records);
            let mut cursors = response.iter().flat_map(|it| &it.cursors);
            if let Some(cursor) = cursors.find(|it| it.shard == offer.shard) {
                let known = shard.cursor;
                let cursor = cursor.cursor;
                // Responses arrive in any order, but a cursor is before where it was at the claim only if the state has gone back.
                let order = |it: Cursor| (it.epoch, it.next, it.end);
                if order(cursor) >= order(known) || cursor.next < next {
                    shard.cursor = cursor;
                }
                let was_refused = cursor.end < offer.end && cursor.next >= cursor.end;
                if was_refused && shard.offer == Some(offer) {
                    shard.offer = None;
                }
            }
            shard.changed.notify_one();
            self.give_turn(offer.shard);
        }
        match response {
            Some(response) => self.note_counts(response, now),
            None => self.returned[claim.path as usize].ask_by(now),
        }
    }

    pub(crate) fn note_counts(&mut self, response: &Response, now: Instant) {
        for (path, counts) in Path::ALL.into_iter().zip([response.normal, response.dead]) {
            let is_full = counts.in_flight >= IN_FLIGHT_MAX;
            let returned = &mut self.returned[path as usize];
            returned.unclaimed = if is_full { 0 } else { counts.visible };
            if let Some(millis) = counts.visible_in {
                let pause = if is_full { LIMIT_PAUSE } else { Duration::ZERO };
                returned.ask_by(now + Duration::from_millis(millis).max(pause));
            }
        }
        let is_full = response.normal.in_flight >= IN_FLIGHT_MAX || response.is_full;
        self.paused_until = is_full.then(|| now + LIMIT_PAUSE);
    }

    pub(crate) fn forget_shards(&mut self) {
        self.shards.clear();
        self.turns.clear();
    }

    pub(crate) fn offer(&mut self, offer: Offer) {
        if let Some(shard) = self.shards.get_mut(&offer.shard) {
            shard.offer = Some(offer);
            self.give_turn(offer.shard);
        }
    }

    /// Claims no new records of a shard until its watcher has asked it again.
    pub(crate) fn withdraw(&mut self, id: u32) {
        if let Some(shard) = self.shards.get_mut(&id) {
            shard.offer = None;
            shard.changed.notify_one();
        }
    }

    fn give_turn(&mut self, id: u32) {
        if let Some(shard) = self.shards.get_mut(&id)
            && !shard.has_turn
            && shard.unclaimed() > 0
        {
            shard.has_turn = true;
            self.turns.push_back(id);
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
            view.offer(Offer {
                shard,
                end,
                ..Offer::default()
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
        assert_eq!(claim.offers().len(), 1);
        view.finish(claim, Some(&at(1, 1)), now);
        assert_eq!(view.claim(Path::Normal, 10, now).err(), Some(None));
    }

    #[test]
    fn a_long_shard_does_not_starve_a_short_one() {
        let now = Instant::now();
        let mut view = view(&[1_000_000, 1], now);
        let mut claims = (0..60).map(|_| view.claim(Path::Normal, 10, now).expect("records"));
        assert!(claims.any(|it| it.offers()[0].shard == 1));
    }

    #[test]
    fn an_offer_that_the_state_refuses_is_not_made_again() {
        let now = Instant::now();
        let mut view = view(&[20], now);
        let claim = view.claim(Path::Normal, 10, now).expect("records");
        view.finish(claim, Some(&at(5, 5)), now);
        assert!(!view.shards[&0].has_offer());
        assert!(view.claim(Path::Normal, 10, now).is_err());
    }

    #[test]
    fn a_late_response_does_not_hide_a_returned_record() {
        let now = Instant::now();
        let mut view = view(&[], now);
        let mut response = Response::default();
        response.dead = Counts {
            visible: 0,
            in_flight: 1,
            visible_in: Some(1000),
        };
        view.note_counts(&response, now);
        view.note_counts(&Response::default(), now);
        let due = now + Duration::from_secs(1);
        assert_eq!(view.claim(Path::DeadLetter, 1, now).err(), Some(Some(due)));
        assert!(view.claim(Path::DeadLetter, 1, due).is_ok());
        assert_eq!(view.claim(Path::DeadLetter, 1, due).err(), Some(None));
    }
}
