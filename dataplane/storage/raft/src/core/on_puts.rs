//! Passes puts and the commands of callers to the actors of their replicas, and the answers back.

use anabranch_domain::{ShardUid, Timestamp};
use anabranch_shard_api::{AppendResult, Attempt, PackedAppend};

use super::Core;
use super::puts::calls::{CallKey, Calls, Place};
use super::puts::event::{Event, QueuedAppend, Ticket, Traffic};
use super::puts::shared::Time;
use super::replica::Standing;

/// The records of a put for one shard.
#[derive(Debug)]
pub struct ShardAppend {
    pub shard: ShardUid,
    pub append: PackedAppend,
    pub attempt: Attempt,
}

/// What happens to an append if only some of its records are throttled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfThrottled {
    AppendOthers,
    /// For a caller that may lose the response: its token must stand for the same records in each attempt.
    AppendNothing,
}

/// What the appends of one put to one core share.
#[derive(Clone, Copy)]
pub(crate) struct Put {
    pub call: CallKey,
    pub if_throttled: IfThrottled,
    /// By the clock of the limits.
    pub now: Timestamp,
}

impl Core {
    /// The calls that wait for appends. Sets the time of the next appends.
    pub(crate) fn calls(&mut self, time: Time) -> &mut Calls {
        self.shared.time = time;
        &mut self.calls
    }

    /// The slot of `shard`, if it leads and a put finds the default [`Standing`], unless the whole process has trouble.
    pub(crate) fn unhindered(&self, shard: ShardUid) -> Option<usize> {
        let slot = *self.running.get(&shard)?;
        self.replicas[slot].is_unhindered().then_some(slot)
    }

    /// Appends the records of `part` that are within the limits. Its result has the `index` in the call.
    pub(crate) fn put(
        &mut self,
        slot: usize,
        put: Put,
        index: usize,
        part: ShardAppend,
        standing: Standing,
    ) {
        let ShardAppend {
            mut append,
            attempt,
            ..
        } = part;
        let replica = &mut self.replicas[slot];
        let throttled = match attempt {
            Attempt::First => replica.throttle(&mut append, &standing, put.now, &self.shared),
            Attempt::Repeated => Vec::new(),
        };
        let is_withheld = put.if_throttled == IfThrottled::AppendNothing && !throttled.is_empty();
        if append.records.count() == 0 || is_withheld {
            let outcome = None;
            return (self.calls).add_finished(put.call, index, AppendResult { throttled, outcome });
        }

        let place = self.calls.add(put.call, index, throttled);
        let ticket = Ticket {
            traffic: Some(Traffic {
                records: append.records.count(),
                counted_bytes: append.records.counted_len() as u64,
                attempt,
                is_measured: !standing.is_follower,
                put_at: put.now,
            }),
            ..self.ticket(place)
        };
        if let Some(refusal) = standing.refusal {
            self.shared.answers.push((ticket, Err(refusal)));
            return self.deliver_answers(slot);
        }
        let first_ordinal = None;
        self.append(
            slot,
            QueuedAppend {
                append,
                first_ordinal,
                ticket,
            },
        );
    }

    /// For an append that no limit and no counter covers.
    pub(crate) fn ticket(&self, place: Place) -> Ticket {
        Ticket {
            place,
            queued_at: self.shared.time.monotonic,
            traffic: None,
        }
    }

    pub(crate) fn append(&mut self, slot: usize, mut queued: QueuedAppend) {
        let replica = &mut self.replicas[slot];
        // The records are a slice of a message for many shards. In a stalled queue, they would keep all of it in memory.
        if (replica.actor.backlog()).is_stalled(self.shared.time.monotonic) {
            queued.append.records.detach();
        }
        replica.actor.append(queued, &mut self.shared);
        if replica.actor.can_act(&self.shared) && !replica.listed.is_due {
            if replica.actor.is_batching() {
                self.window.has_grown = true;
                if !std::mem::replace(&mut replica.listed.is_gathering, true) {
                    self.window.slots.push(slot);
                }
            } else {
                self.make_due(slot);
            }
        }
        self.deliver_answers(slot);
    }

    /// Passes `event` to the actor of a replica.
    pub(crate) fn post(&mut self, slot: usize, event: Event, time: Time) {
        self.shared.time = time;
        if matches!(event, Event::Started(_)) {
            // The leadership may have ended since the start.
            self.unsettle(self.replicas[slot].shard);
        }
        let actor = &mut self.replicas[slot].actor;
        actor.handle(event, &mut self.shared);
        if actor.can_act(&self.shared) {
            self.make_due(slot);
        }
        self.deliver_answers(slot);
    }

    /// Counts what the actor of the replica has answered, and passes it to the calls.
    pub(super) fn deliver_answers(&mut self, slot: usize) {
        if self.shared.answers.is_empty() {
            return;
        }
        let intake = &mut self.replicas[slot].intake;
        let now = self.shared.time.monotonic;
        for (ticket, outcome) in self.shared.answers.drain(..) {
            // A caller that has stopped waiting repeats the append, and that attempt counts.
            let traffic = ticket
                .traffic
                .filter(|_| self.calls.is_awaited(&ticket.place));
            if let Some((intake, traffic)) = intake.as_mut().zip(traffic) {
                let delay = || now.saturating_duration_since(ticket.queued_at);
                intake.count(traffic, &outcome, delay);
            }
            self.calls.answer(&ticket.place, outcome);
        }
    }
}
