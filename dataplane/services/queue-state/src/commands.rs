//! The commands on the records of an open queue.

use anabranch_queues::IN_FLIGHT_MAX;
use anabranch_queues::protocol::{
    Action, Entry, Handle, Offer, Outcome, Response, Rewind, Settle, ShardCursor, Take, Taken, Trim,
};
use anabranch_shard_api::StateError;

use crate::edit::Edit;
use crate::page::{PageId, Slot};

/// AWS's limit for the time from a receive to the end of its visibility timeout.
const FLIGHT_MAX_MS: u64 = 12 * 60 * 60 * 1000;
const TAKE_RECORDS_MAX: u64 = 1000;
/// Bound the time and the memory of one command. The caller repeats it.
const TAKE_PAGES_MAX: usize = 32;
const TRIM_PAGES_MAX: usize = 256;
/// A record is also delivered alone at each multiple of this attempt, because its last attempt may be far away or never come.
const ALONE_EVERY: u32 = 6;

type Executed = Result<Response, StateError>;

pub(crate) fn take(edit: &mut Edit<'_>, take: &Take, is_full: bool) -> Executed {
    let index = &edit.state.index;
    let room = IN_FLIGHT_MAX.saturating_sub(index.counts(take.is_dead).in_flight);
    let limit = room.min(take.limit.into()).min(TAKE_RECORDS_MAX);
    let takes_new = !take.is_dead && !is_full;
    let offers = take.offers.iter();
    let offered = offers.fold(0_u64, |sum, it| sum.saturating_add(accept(edit, it)));
    let new = if takes_new { offered } else { 0 };
    // Neither kind starves the other. The token is random, which shares a limit of 1 too.
    let share = u64::midpoint(limit, take.token & 1);
    let turn = Turn {
        limit: share.max(limit.saturating_sub(new)),
        may_take_alone: new == 0 || take.token & 1 == 1,
    };
    let mut taken = take_returned(edit, take, turn)?;
    let is_alone = matches!(taken[..], [only] if is_attempt_alone(take, only.receive_count));
    let limit = if is_alone { 1 } else { limit };
    for offer in take.offers.iter().filter(|_| takes_new) {
        let cursor = edit.cursor(offer.shard);
        let first = cursor.next;
        let count = (cursor.end.saturating_sub(first)).min(limit - taken.len() as u64);
        cursor.next += count;
        for ordinal in first..first + count {
            let mut slot = Slot {
                first_receive: edit.clock,
                ..Slot::default()
            };
            let at = (offer.shard, edit.epoch(offer.shard), ordinal);
            taken.push(deliver(&mut slot, at, take, edit.now()));
            *edit.page(PageId::of(offer.shard, ordinal))?.slot(ordinal) = Some(slot);
        }
    }
    Ok(Response {
        taken,
        ..Response::default()
    })
}

/// Extends the cursor of a shard to the end of the offer, if it may. Returns the number of new records.
fn accept(edit: &mut Edit<'_>, offer: &Offer) -> u64 {
    let cursor = edit.cursor(offer.shard);
    if cursor.expired_at.is_none() && offer.end > cursor.end && offer.continues(cursor) {
        (cursor.end, cursor.arrival) = (offer.end, cursor.arrival.max(offer.arrival));
    }
    if offer.is_closed && offer.end == cursor.end && offer.continues(cursor) {
        cursor.is_closed = true;
    }
    cursor.end.saturating_sub(cursor.next)
}

/// The part of a receive that goes to records that have been delivered before.
#[derive(Clone, Copy)]
struct Turn {
    limit: u64,
    /// Whether one record may have the whole receive.
    may_take_alone: bool,
}

/// Whether a returned record gets a receive for itself at this attempt.
///
/// A record that crashes its worker makes the rest of its batch return with it. Alone, each of these records succeeds or fails by
/// itself.
fn is_attempt_alone(take: &Take, attempt: u32) -> bool {
    is_last_attempt(take, attempt) || (!take.is_dead && attempt.is_multiple_of(ALONE_EVERY))
}

fn is_last_attempt(take: &Take, attempt: u32) -> bool {
    !take.is_dead && take.max_receive_count.is_some_and(|max| attempt >= max)
}

/// Takes records that have been delivered before, beginning with the one that has waited longest. Those with too many receives
/// become dead letters instead.
fn take_returned(edit: &mut Edit<'_>, take: &Take, turn: Turn) -> Result<Vec<Taken>, StateError> {
    let mut taken = Vec::new();
    let now = edit.now();
    let state = edit.state;
    for id in state.index.visible_pages(take.is_dead).take(TAKE_PAGES_MAX) {
        if taken.len() as u64 >= turn.limit {
            break;
        }
        let epoch = edit.epoch(id.shard);
        let mut waiting = Vec::new();
        for (ordinal, slot) in edit.page(id)?.slots(id) {
            let is_visible = |it: &&mut Slot| it.is_dead == take.is_dead && it.due <= now;
            let Some(slot) = slot.as_mut().filter(is_visible) else {
                continue;
            };
            if slot.had_last_attempt && is_last_attempt(take, slot.receive_count) {
                slot.is_dead = true;
                slot.land();
            } else {
                waiting.push((ordinal, slot));
            }
        }
        waiting.sort_by_key(|(_, slot)| slot.due);
        for (ordinal, slot) in waiting {
            let is_alone = is_attempt_alone(take, slot.receive_count.saturating_add(1));
            let fits = if is_alone {
                turn.may_take_alone && taken.is_empty()
            } else {
                (taken.len() as u64) < turn.limit
            };
            if fits {
                taken.push(deliver(slot, (id.shard, epoch, ordinal), take, now));
            }
            if is_alone || !fits {
                return Ok(taken);
            }
        }
    }
    Ok(taken)
}

fn deliver(slot: &mut Slot, at: (u32, u32, u64), take: &Take, now: u64) -> Taken {
    let (shard, epoch, ordinal) = at;
    slot.receive_count = slot.receive_count.saturating_add(1);
    slot.had_last_attempt = is_last_attempt(take, slot.receive_count);
    slot.received = now;
    slot.token = take.token;
    slot.due = now.saturating_add(take.visibility.min(FLIGHT_MAX_MS));
    Taken {
        handle: Handle {
            shard,
            ordinal,
            token: take.token,
            first_receive: slot.first_receive,
            is_dead: slot.is_dead,
        },
        receive_count: slot.receive_count,
        epoch,
    }
}

pub(crate) fn settle(edit: &mut Edit<'_>, settle: &Settle) -> Executed {
    let mut outcomes = Vec::<i32>::new();
    let now = edit.now();
    for (position, entry) in settle.entries.iter().enumerate() {
        let Handle { shard, ordinal, .. } = entry.handle;
        let same = settle.entries[..position].iter().position(|it| it == entry);
        let outcome = if let Some(same) = same {
            outcomes[same]
        } else {
            let action = Action::try_from(entry.action).map_err(|it| {
                StateError::Failed(format!("the request is from a newer release: {it}"))
            })?;
            let place = edit.page(PageId::of(shard, ordinal))?.slot(ordinal);
            apply(place, action, entry, now).into()
        };
        outcomes.push(outcome);
    }
    Ok(Response {
        outcomes,
        ..Response::default()
    })
}

fn apply(place: &mut Option<Slot>, action: Action, entry: &Entry, now: u64) -> Outcome {
    let handle = entry.handle;
    let slot = place.as_mut();
    let Some(slot) = slot.filter(|it| it.first_receive == handle.first_receive) else {
        return match action {
            Action::Acknowledge => Outcome::Done,
            Action::Restore => Outcome::NotDeadLetter,
            Action::Release | Action::SetVisibility => Outcome::NotInFlight,
        };
    };
    let due = now.saturating_add(entry.visible_in);
    match action {
        Action::Acknowledge if handle.is_dead && !slot.is_dead => return Outcome::NotDeadLetter,
        // The work is done, even if the record has been delivered again since.
        Action::Acknowledge => *place = None,
        Action::Restore if slot.is_dead => {
            slot.is_dead = false;
            slot.receive_count = 0;
            slot.land();
        }
        // A retry, or another caller has restored it.
        Action::Restore => {}
        _ if slot.token != handle.token => return Outcome::NotInFlight,
        Action::Release if entry.is_counted => end_flight(slot, now, due),
        Action::Release => release(slot, now, due),
        Action::SetVisibility if slot.due <= now => return Outcome::NotInFlight,
        Action::SetVisibility if due >= slot.received.saturating_add(FLIGHT_MAX_MS) => {
            return Outcome::VisibilityTooLong;
        }
        Action::SetVisibility => slot.due = due,
    }
    Outcome::Done
}

fn release(slot: &mut Slot, now: u64, due: u64) {
    slot.receive_count = slot.receive_count.saturating_sub(1);
    slot.had_last_attempt = false;
    end_flight(slot, now, due);
}

fn end_flight(slot: &mut Slot, now: u64, due: u64) {
    slot.token = 0;
    slot.received = now;
    slot.due = due;
}

pub(crate) fn abandon(edit: &mut Edit<'_>, token: u64) -> Executed {
    let now = edit.now();
    let state = edit.state;
    for id in state.index.pages_of_receive(token) {
        let slots = edit.page(id)?.slots(id).filter_map(|it| it.1.as_mut());
        for slot in slots.filter(|it| it.token == token) {
            release(slot, now, now);
        }
    }
    Ok(Response::default())
}

pub(crate) fn trim(edit: &mut Edit<'_>, trim: &Trim) -> Executed {
    let before = trim.first.unwrap_or(u64::MAX);
    let clock = edit.clock;
    let pages = edit.pages_from(trim.shard, 0);
    let mut pages = pages.take_while(|it| it.first_ordinal() < before);
    let mut expired = 0;
    for id in pages.by_ref().take(TRIM_PAGES_MAX) {
        let slots = edit.page(id)?.slots(id).filter(|it| it.0 < before);
        expired += slots.filter_map(|it| it.1.take()).count() as u64;
    }
    let cursor = edit.cursor(trim.shard);
    let first = trim.first.unwrap_or(cursor.end);
    expired += first.saturating_sub(cursor.next);
    (cursor.next, cursor.end) = (cursor.next.max(first), cursor.end.max(first));
    if trim.first.is_none() {
        cursor.is_closed = true;
        cursor.expired_at.get_or_insert(clock);
    }
    edit.header.expired = edit.header.expired.saturating_add(expired);
    if expired > 0 {
        edit.header.last_expiry = Some(clock);
    }
    Ok(Response {
        has_more: pages.next().is_some(),
        ..Response::default()
    })
}

pub(crate) fn rewind(edit: &mut Edit<'_>, rewind: &Rewind) -> Executed {
    let cursor = edit.cursor(rewind.shard);
    if cursor.epoch == rewind.epoch && rewind.end < cursor.end {
        cursor.next = cursor.next.min(rewind.end);
        cursor.end = rewind.end;
        cursor.epoch = cursor.epoch.wrapping_add(1);
        cursor.is_closed = false;
        for id in edit.pages_from(rewind.shard, rewind.end) {
            for (_, slot) in edit.page(id)?.slots(id).filter(|it| it.0 >= rewind.end) {
                *slot = None;
            }
        }
    }
    Ok(Response::default())
}

pub(crate) fn list_cursors(edit: &Edit<'_>) -> Executed {
    let first = |page: Option<PageId>, may_be_dead: bool| {
        let Some(id) = page else { return Ok(None) };
        let mut runs = edit.stored_page(id)?.runs.into_iter();
        let run = runs.find(|it| may_be_dead || !it.slot.is_dead);
        Ok::<_, StateError>(run.map(|it| id.first_ordinal() + it.offset))
    };
    let cursors = edit.state.cursors.iter().map(|(&shard, &cursor)| {
        Ok(ShardCursor {
            shard,
            cursor,
            first_kept: first(edit.pages_from(shard, 0).next(), true)?,
            first_normal: first(edit.state.index.first_normal_page(shard), false)?,
        })
    });
    Ok(Response {
        cursors: cursors.collect::<Result<_, StateError>>()?,
        ..Response::default()
    })
}
