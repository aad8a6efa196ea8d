//! Executes the commands on the records of an open queue, such as take, settle, abandon, trim and rewind.

use anabranch_queues::IN_FLIGHT_MAX;
use anabranch_queues::protocol::{
    Action, Cursor, Entry, Handle, Move, Outcome, Response, Rewind, Settle, ShardCursor, Take,
    Taken, Trim, Watermark,
};
use anabranch_shard_api::StateError;

use crate::edit::Edit;
use crate::page::{PageId, Slot};

/// AWS's limit for the time from a receive to the end of its visibility timeout.
const VISIBILITY_MAX_MS: u64 = 12 * 60 * 60 * 1000;
const TAKE_RECORDS_MAX: u64 = 1000;
/// These two limits bound the time and the memory of one command. The caller repeats the command for the rest.
const TAKE_PAGES_MAX: usize = 32;
const TRIM_PAGES_MAX: usize = 256;
/// A record is also delivered alone whenever its receive count is a multiple of this, because its last attempt may be far
/// away or never come.
const ALONE_EVERY: u32 = 6;

type Executed = Result<Response, StateError>;

/// Whether the state has room for records that have never been delivered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Capacity {
    Available,
    Full,
}

/// The part of a receive that may go to records that have been delivered before.
#[derive(Clone, Copy)]
struct RedeliveryQuota {
    limit: u64,
    /// Whether a record that must be delivered alone may use up this receive.
    may_take_alone: bool,
}

/// Where a record is in its stream.
#[derive(Clone, Copy)]
struct Position {
    shard: u32,
    /// The epoch of the shard's cursor.
    epoch: u32,
    ordinal: u64,
}

/// Puts visible records in flight: first records that have been delivered before, and then new ones.
pub(crate) fn take(edit: &mut Edit<'_>, take: &Take, capacity: Capacity) -> Executed {
    let in_flight = edit.state.index.counts(take.path()).in_flight;
    let room = IN_FLIGHT_MAX.saturating_sub(in_flight);
    let limit = room.min(take.limit.into()).min(TAKE_RECORDS_MAX);

    let mut undelivered = 0_u64;
    for watermark in &take.watermarks {
        undelivered = undelivered.saturating_add(extend_cursor(edit, watermark));
    }
    let takes_new = !take.is_dead && capacity == Capacity::Available;
    let new = if takes_new { undelivered } else { 0 };

    // New and redelivered records get half of the limit each, so that neither kind starves the other. A bit of the random
    // token decides who gets the odd record, which also shares a limit of 1.
    let coin = take.token & 1;
    let half = u64::midpoint(limit, coin);
    let quota = RedeliveryQuota {
        limit: half.max(limit.saturating_sub(new)),
        may_take_alone: new == 0 || coin == 1,
    };
    let mut taken = take_redeliveries(edit, take, quota)?;

    let is_alone = matches!(taken[..], [only] if is_attempt_alone(take, only.receive_count));
    if takes_new && !is_alone {
        let remaining = limit - taken.len() as u64;
        taken.extend(take_new(edit, take, remaining)?);
    }
    if !take.is_dead && !taken.is_empty() {
        // Whole seconds, so that most receives leave the header as it is.
        edit.header.last_receive = Some(edit.clock - edit.clock % 1000);
    }
    // If this attempt fails, no other record can be the cause.
    if let [Taken { handle, .. }] = taken[..] {
        let page = edit.page(PageId::of(handle.shard, handle.ordinal))?;
        if let Some(slot) = page.slot(handle.ordinal) {
            slot.may_become_dead = true;
        }
    }
    Ok(Response {
        taken,
        ..Response::default()
    })
}

/// Takes up to `limit` records that have never been delivered, and moves the cursors past them.
fn take_new(edit: &mut Edit<'_>, take: &Take, limit: u64) -> Result<Vec<Taken>, StateError> {
    let mut taken = Vec::new();
    for watermark in &take.watermarks {
        let shard = watermark.shard;
        let epoch = edit.epoch(shard);
        let cursor = edit.cursor(shard);
        let first = cursor.next;
        let count = cursor
            .end
            .saturating_sub(first)
            .min(limit - taken.len() as u64);
        cursor.next += count;

        for ordinal in first..first + count {
            let mut slot = Slot {
                first_receive: edit.clock,
                ..Slot::default()
            };
            let position = Position {
                shard,
                epoch,
                ordinal,
            };
            taken.push(deliver(&mut slot, position, take, edit.now()));
            *edit.page(PageId::of(shard, ordinal))?.slot(ordinal) = Some(slot);
        }
    }
    Ok(taken)
}

/// Extends the cursor of a shard to the watermark, if the watermark continues it. Returns the number of records in the shard
/// that have never been delivered.
fn extend_cursor(edit: &mut Edit<'_>, watermark: &Watermark) -> u64 {
    let cursor = edit.cursor(watermark.shard);
    if cursor.expired_at.is_none() && watermark.end >= cursor.end && watermark.continues(cursor) {
        if let Some(extension) = watermark.extension {
            // `from` is new only to an unmarked cursor.
            let earlier = extension.before.into_iter().chain([extension.from]);
            cursor.extend_to(extension.to, earlier);
        }
        cursor.end = watermark.end;
        cursor.arrival = cursor.arrival.max(watermark.arrival);
        cursor.is_closed |= watermark.is_closed;
    }
    cursor.end.saturating_sub(cursor.next)
}

/// Whether this attempt delivers the record alone, without other records in the same receive.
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
fn take_redeliveries(
    edit: &mut Edit<'_>,
    take: &Take,
    quota: RedeliveryQuota,
) -> Result<Vec<Taken>, StateError> {
    let mut taken = Vec::new();
    let now = edit.now();
    let clock = edit.clock;
    let state = edit.state;
    for id in state.index.visible_pages(take.path()).take(TAKE_PAGES_MAX) {
        if taken.len() as u64 >= quota.limit {
            break;
        }
        let epoch = edit.epoch(id.shard);
        let mut waiting = Vec::new();
        for (ordinal, slot) in edit.page(id)?.slots(id) {
            let is_visible =
                |slot: &&mut Slot| slot.is_dead == take.is_dead && slot.visible_at <= now;
            let Some(slot) = slot.as_mut().filter(is_visible) else {
                continue;
            };
            if slot.may_become_dead && is_last_attempt(take, slot.receive_count) {
                slot.make_dead(clock);
            } else {
                waiting.push((ordinal, slot));
            }
        }

        waiting.sort_by_key(|(_, slot)| slot.visible_at);
        for (ordinal, slot) in waiting {
            let is_alone = is_attempt_alone(take, slot.receive_count.saturating_add(1));
            let fits = if is_alone {
                quota.may_take_alone && taken.is_empty()
            } else {
                (taken.len() as u64) < quota.limit
            };
            if fits {
                let position = Position {
                    shard: id.shard,
                    epoch,
                    ordinal,
                };
                taken.push(deliver(slot, position, take, now));
            }
            if is_alone || !fits {
                return Ok(taken);
            }
        }
    }
    Ok(taken)
}

/// Puts one record in flight.
fn deliver(slot: &mut Slot, position: Position, take: &Take, now: u64) -> Taken {
    slot.receive_count = slot.receive_count.saturating_add(1);
    slot.may_become_dead = is_last_attempt(take, slot.receive_count);
    slot.received = now;
    slot.token = take.token;
    slot.visible_at = now.saturating_add(take.visibility.min(VISIBILITY_MAX_MS));
    Taken {
        handle: Handle {
            shard: position.shard,
            ordinal: position.ordinal,
            token: take.token,
            first_receive: slot.first_receive,
            is_dead: slot.is_dead,
        },
        receive_count: slot.receive_count,
        epoch: position.epoch,
        dead_since: slot.dead_since,
    }
}

/// Applies each entry to its record. An entry that repeats an earlier one of the command gets the same outcome.
pub(crate) fn settle(edit: &mut Edit<'_>, settle: &Settle) -> Executed {
    let mut outcomes = Vec::<i32>::new();
    let now = edit.now();
    for (position, entry) in settle.entries.iter().enumerate() {
        let Handle { shard, ordinal, .. } = entry.handle;
        let repeated = settle.entries[..position]
            .iter()
            .position(|earlier| earlier == entry);
        let outcome = if let Some(earlier) = repeated {
            outcomes[earlier]
        } else {
            let action = Action::try_from(entry.action).map_err(|error| {
                StateError::Failed(format!("the request is from a newer release: {error}"))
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

/// Applies one entry. `place` is empty if the record is acknowledged.
fn apply(place: &mut Option<Slot>, action: Action, entry: &Entry, now: u64) -> Outcome {
    let handle = entry.handle;
    let slot = place.as_mut();
    let Some(slot) = slot.filter(|slot| slot.first_receive == handle.first_receive) else {
        return match action {
            Action::Acknowledge => Outcome::Done,
            Action::Restore => Outcome::NotDeadLetter,
            Action::Release | Action::SetVisibility => Outcome::NotInFlight,
        };
    };

    let visible_at = now.saturating_add(entry.visible_in);
    match action {
        Action::Acknowledge if handle.is_dead && !slot.is_dead => return Outcome::NotDeadLetter,
        // The work is done, even if the record has been delivered again since.
        Action::Acknowledge => *place = None,
        Action::Restore if slot.is_dead => {
            slot.is_dead = false;
            slot.is_restored = true;
            slot.dead_since = None;
            slot.receive_count = 0;
            slot.make_visible();
        }
        // A retry, or another caller has restored it.
        Action::Restore => {}
        _ if slot.token != handle.token => return Outcome::NotInFlight,
        Action::Release if entry.is_counted => end_delivery(slot, now, visible_at),
        Action::Release => release(slot, now, visible_at),
        Action::SetVisibility if slot.visible_at <= now => return Outcome::NotInFlight,
        Action::SetVisibility if visible_at >= slot.received.saturating_add(VISIBILITY_MAX_MS) => {
            return Outcome::VisibilityTooLong;
        }
        Action::SetVisibility => slot.visible_at = visible_at,
    }
    Outcome::Done
}

/// Ends a delivery without counting it.
fn release(slot: &mut Slot, now: u64, visible_at: u64) {
    slot.receive_count = slot.receive_count.saturating_sub(1);
    slot.may_become_dead = false;
    end_delivery(slot, now, visible_at);
}

fn end_delivery(slot: &mut Slot, now: u64, visible_at: u64) {
    slot.token = 0;
    slot.received = now;
    slot.visible_at = visible_at;
}

/// Releases the records of the receive with `token`, whose response was lost.
pub(crate) fn abandon(edit: &mut Edit<'_>, token: u64) -> Executed {
    let now = edit.now();
    let state = edit.state;
    for id in state.index.pages_of_receive(token) {
        let slots = edit
            .page(id)?
            .slots(id)
            .filter_map(|(_, place)| place.as_mut());
        for slot in slots.filter(|slot| slot.token == token) {
            release(slot, now, now);
        }
    }
    Ok(Response::default())
}

/// Forgets the records that have expired in their shard, delivered or not. Counts those that were not purged.
pub(crate) fn trim(edit: &mut Edit<'_>, trim: &Trim) -> Executed {
    let before = trim.first.unwrap_or(u64::MAX);
    let clock = edit.clock;
    let mut pages = edit
        .pages_from(trim.shard, 0)
        .take_while(|id| id.first_ordinal() < before);
    let mut expired = 0;
    for id in pages.by_ref().take(TRIM_PAGES_MAX) {
        for (ordinal, place) in edit.page(id)?.slots(id) {
            if ordinal < before && place.take().is_some() {
                expired += u64::from(ordinal >= trim.purged_end);
            }
        }
    }

    let cursor = edit.cursor(trim.shard);
    let first = trim.first.unwrap_or(cursor.end);
    expired += first.saturating_sub(cursor.next.max(trim.purged_end));
    cursor.next = cursor.next.max(first);
    if first > cursor.end {
        cursor.move_end(first);
        cursor.arrival = cursor.arrival.max(clock);
    }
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

/// Forgets the records that their shard has lost, and begins a new epoch of the cursor.
pub(crate) fn rewind(edit: &mut Edit<'_>, rewind: &Rewind) -> Executed {
    let cursor = edit.cursor(rewind.shard);
    let goes_back = rewind.end < cursor.end;
    if cursor.epoch != rewind.epoch || !(goes_back || rewind.unverified.is_some()) {
        return Ok(Response::default());
    }
    cursor.epoch = cursor.epoch.wrapping_add(1);
    if let Some(unverified) = &rewind.unverified {
        cursor.unverified.clone_from(&unverified.marks);
    }
    if goes_back {
        cursor.next = cursor.next.min(rewind.end);
        cursor.move_end(rewind.end);
        cursor.is_closed = false;
        for id in edit.pages_from(rewind.shard, rewind.end) {
            for (ordinal, place) in edit.page(id)?.slots(id) {
                if ordinal >= rewind.end {
                    *place = None;
                }
            }
        }
    }
    Ok(Response::default())
}

/// Moves each cursor that has to move, and begins a new epoch of it.
pub(crate) fn move_cursors(edit: &mut Edit<'_>, command: &Move) -> Executed {
    let clock = edit.clock;
    edit.header.last_receive = None;
    edit.header.moves += 1;
    for ShardCursor { shard, cursor, .. } in &command.cursors {
        let first = if cursor.is_closed {
            u64::MAX
        } else {
            cursor.next
        };
        for id in edit.pages_from(*shard, 0) {
            for (ordinal, place) in edit.page(id)?.slots(id) {
                match place {
                    _ if ordinal >= first && !command.may_go_back => {}
                    Some(slot) if ordinal < first && slot.is_dead => {}
                    // The other site has passed this record as a dead letter, so it has not processed it.
                    Some(slot) if ordinal < first && slot.is_restored => slot.make_dead(clock),
                    _ => *place = None,
                }
            }
        }

        let own = edit.cursor(*shard);
        let epoch = own.epoch.wrapping_add(1);
        let is_behind = own.next < first && !own.is_drained();
        if cursor.is_closed && is_behind {
            // The dead letters of the shard are before its known end.
            own.next = own.end;
            own.is_closed = true;
            own.epoch = epoch;
        } else if !cursor.is_closed && (is_behind || command.may_go_back) {
            *own = Cursor {
                epoch,
                ..cursor.clone()
            };
        }
    }
    Ok(Response::default())
}

/// Returns all cursors, each with the first records before it that are not acknowledged.
pub(crate) fn list_cursors(edit: &Edit<'_>) -> Executed {
    let mut cursors = Vec::with_capacity(edit.state.cursors.len());
    for (&shard, cursor) in &edit.state.cursors {
        let first_page = edit.pages_from(shard, 0).next();
        let first_normal_page = edit.state.index.first_normal_page(shard);
        cursors.push(ShardCursor {
            shard,
            cursor: cursor.clone(),
            first_kept: first_ordinal(edit, first_page, |_| true)?,
            first_normal: first_ordinal(edit, first_normal_page, |slot| !slot.is_dead)?,
        });
    }
    Ok(Response {
        cursors,
        ..Response::default()
    })
}

/// The ordinal of the first record in `page` that `is_wanted`.
fn first_ordinal(
    edit: &Edit<'_>,
    page: Option<PageId>,
    is_wanted: fn(&Slot) -> bool,
) -> Result<Option<u64>, StateError> {
    let Some(id) = page else { return Ok(None) };
    let runs = edit.stored_page(id)?.runs;
    let first = runs.iter().find(|run| is_wanted(&run.slot));
    Ok(first.map(|run| id.first_ordinal() + run.offset))
}
