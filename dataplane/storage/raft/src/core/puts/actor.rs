//! The shard's proposer: decides which appends share a log entry, when to propose it, and which results callers get.
//!
//! Its replica passes appends and events to it, and executes the actions from [`Actor::next_action`] in each round.
//!
//! ```text
//!              append                next_action               on_applied
//!  caller ────────────────► queue ──────────────► in flight ────────────────► answer
//! ```
//!
//! **Invariants.** Entries are proposed in order. Each starts at the position where the previous one ends, so ordinals
//! have no gaps. Arrival times in a shard never decrease. A control command is proposed only when no entry is in
//! flight, and no entry is proposed until it completes.

use std::collections::VecDeque;
use std::time::Duration;

use anabranch_domain::retention::arrival_after;
use anabranch_domain::shard_state::{AppendNumbers, Applied, RecentAppends};
use anabranch_domain::{ShardCommand, ShardPhase, ShardState, ShardUid, Timestamp};
use anabranch_shard_api::{AppendError, Appended, ShardSummary};
use anabranch_store::LogError;
use anabranch_store::entry::{Activate, Close, EntryBuilder, EntryPosition};

use super::batcher::{Batcher, TakenAppend, fits};
use super::budget::Backlog;
use super::call_lookups::CallLookups;
use super::calls::Outcome;
use super::error::Failure;
use super::event::{Action, Control, Event, LeaderState, QueuedAppend, Transition};
use super::in_flight_dedup::InFlightDedup;
use super::reply::ControlReply;
use super::restart_backoff::RestartBackoff;
use super::shared::Shared;

/// State of the shard's Raft group, as seen by the actor.
#[derive(Debug)]
enum GroupStatus {
    Stopped,
    Starting,
    Leading(LeaderState),
    Stopping,
    /// The shard is being deleted, or was deleted.
    Gone,
}

#[derive(Debug)]
enum Queued {
    Append(QueuedAppend),
    Control {
        command: Control,
        reply: ControlReply,
    },
}

/// A proposed entry.
#[derive(Debug)]
struct InFlight {
    /// The number of entries in the log through this one. `None` until [`Actor::note_proposed`].
    end: Option<u64>,
    waiting: Waiting,
}

/// The callers that wait for a proposed entry.
#[derive(Debug)]
enum Waiting {
    /// The next `count` of [`Actor::proposed`].
    Appends { arrival: Timestamp, count: usize },
    Control {
        reply: ControlReply,
        summary: ShardSummary,
    },
}

/// Inputs for a decision.
pub(crate) struct Context<'a> {
    /// The tokens of the recently applied appends. `None` unless the log is loaded.
    pub recent: Option<&'a RecentAppends>,
    /// Nothing is proposed while the leadership is on its way to another replica.
    pub is_transferring: bool,
    /// Whether a time far ahead of the present one is known to be wrong.
    pub is_now_confirmed: &'a dyn Fn() -> bool,
}

impl Context<'_> {
    /// The time of the entry after one with the time `last`.
    fn time_after(&self, last: Timestamp, now: Timestamp) -> Timestamp {
        let time = arrival_after(last, now);
        if time < last && !(self.is_now_confirmed)() {
            last
        } else {
            time
        }
    }

    /// The result of an earlier attempt of `queued` that was applied.
    fn earlier_attempt(&self, queued: &QueuedAppend) -> Option<AppendNumbers> {
        self.recent?.find(queued.append.token?)
    }
}

#[derive(Debug)]
pub(crate) struct Actor {
    shard: ShardUid,
    group_status: GroupStatus,
    /// In order of arrival.
    queue: VecDeque<Queued>,
    /// Size of the queued appends in bytes.
    queued_bytes: usize,
    /// In the order of proposal.
    in_flight: VecDeque<InFlight>,
    /// The appends of the entries in flight.
    proposed: VecDeque<TakenAppend>,
    /// The appends that are queued or in flight.
    backlog: Backlog,
    /// Finds repeated attempts of appends that are queued or in flight.
    dedup: InFlightDedup,
    lookups: CallLookups,
    /// Delays the restart of the group after a failure.
    backoff: RestartBackoff,
    pending_transition: Option<Transition>,
    last_proposal: Timestamp,
    /// Whether the last entry with records had several appends.
    is_batching: bool,
}

impl Actor {
    /// The group is initially stopped.
    pub(crate) fn new(shard: ShardUid, restart_backoff_max: Duration) -> Self {
        Self {
            shard,
            group_status: GroupStatus::Stopped,
            queue: VecDeque::new(),
            queued_bytes: 0,
            in_flight: VecDeque::new(),
            proposed: VecDeque::new(),
            backlog: Backlog::default(),
            dedup: InFlightDedup::default(),
            lookups: CallLookups::default(),
            backoff: RestartBackoff::new(restart_backoff_max),
            pending_transition: None,
            last_proposal: Timestamp::EPOCH,
            is_batching: false,
        }
    }

    pub(crate) fn is_batching(&self) -> bool {
        self.is_batching
    }

    pub(crate) fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    /// `None` unless the group has started with this replica as its leader.
    pub(crate) fn leading(&self) -> Option<&LeaderState> {
        match &self.group_status {
            GroupStatus::Leading(leader_state) => Some(leader_state),
            _ => None,
        }
    }

    /// Whether any caller waits.
    pub(crate) fn is_busy(&self) -> bool {
        !self.queue.is_empty() || !self.in_flight.is_empty() || self.lookups.is_waiting()
    }

    /// Whether this replica leads and had no proposals since `before`.
    pub(crate) fn is_idle_since(&self, before: Timestamp) -> bool {
        matches!(self.group_status, GroupStatus::Leading(_))
            && self.in_flight.is_empty()
            && self.queue.is_empty()
            && self.last_proposal <= before
    }

    /// Whether this replica neither leads nor is about to.
    pub(crate) fn is_stopped(&self) -> bool {
        matches!(self.group_status, GroupStatus::Stopped)
    }

    /// Updates the state after `event`.
    pub(crate) fn handle(&mut self, event: Event, shared: &mut Shared) {
        match event {
            Event::Lookup { attempt, reply } => self.lookups.add(attempt, reply, shared.time.wall),
            Event::Control { command, reply } => {
                self.queue.push_back(Queued::Control { command, reply });
            }
            // The next leader decides about the entries in flight. A retry with the same token returns their result.
            Event::LeadershipLost => {
                if self.leading().is_some() {
                    self.fail_all(&Failure::OutcomeUnknown, shared);
                    self.stop(Transition::StopFailed);
                }
            }
            Event::Failed(failure) => self.fail(failure, shared),
            Event::DiskStalled => {
                if matches!(
                    self.group_status,
                    GroupStatus::Starting | GroupStatus::Stopping
                ) {
                    self.fail_all(&Failure::NotLeader(None), shared);
                }
            }
            Event::Lead => {
                if self.is_stopped() {
                    self.group_status = GroupStatus::Starting;
                    self.pending_transition = Some(Transition::Start);
                }
            }
            Event::Started(started) => self.on_started(started, shared),
            Event::Stopped => {
                if matches!(self.group_status, GroupStatus::Stopping) {
                    self.group_status = GroupStatus::Stopped;
                }
            }
            Event::Idle => {
                if self.is_stopped() || self.is_idle_since(shared.time.wall) {
                    self.stop(Transition::Stop);
                }
            }
            Event::Destroyed => {
                self.fail_all(&Failure::Gone, shared);
                self.group_status = GroupStatus::Gone;
            }
        }
    }

    /// Queues an append, unless it is refused, or an earlier attempt is queued or in flight.
    pub(crate) fn append(&mut self, queued: QueuedAppend, shared: &mut Shared) {
        let call = queued.append.call.as_ref();
        if call.is_some_and(|part| self.lookups.is_fenced(part)) {
            let text = "the client has retried this call".to_owned();
            return (shared.answers).push((queued.ticket, Err(AppendError::Failed(text))));
        }
        if let Some(duplicates) = self.dedup.begin(queued.append.token) {
            return duplicates.push(queued.ticket);
        }
        if let Err(refusal) = self.reserve(queued.bytes(), shared) {
            return self.answer(queued.into(), Err(refusal), shared);
        }
        self.queued_bytes += queued.bytes();
        self.queue.push_back(Queued::Append(queued));
    }

    fn reserve(&mut self, bytes: usize, shared: &Shared) -> Result<(), AppendError> {
        if !fits(bytes) {
            return Err(AppendError::TooLarge);
        }
        let limit = shared.limits.shard_inflight_bytes_max;
        self.backlog.check(bytes, limit)?;
        shared.budget.reserve(bytes)?;
        self.backlog.add(bytes, shared.time.monotonic);
        Ok(())
    }

    /// Answers the first attempt and all repeated ones.
    fn answer(&mut self, append: TakenAppend, outcome: Outcome, shared: &mut Shared) {
        for duplicate in self.dedup.end(append.token) {
            shared.answers.push((duplicate, outcome.clone()));
        }
        shared.answers.push((append.ticket, outcome));
    }

    /// Releases the bytes of an append that has left the queue, and answers it.
    fn finish(&mut self, append: TakenAppend, outcome: Outcome, shared: &mut Shared) {
        self.backlog.remove(append.bytes);
        shared.budget.release(append.bytes);
        self.answer(append, outcome, shared);
    }

    /// Finishes the oldest append in flight. Only those measure the queueing delay, because the others return at once.
    fn finish_proposed(&mut self, outcome_of: impl FnOnce(u32) -> Outcome, shared: &mut Shared) {
        let append = self.proposed.pop_front().expect("an entry has its appends");
        let now = shared.time.monotonic;
        let delay = now.saturating_duration_since(append.ticket.queued_at);
        shared.budget.note_finished(append.bytes, delay, now);
        self.backlog.note_progress(now);
        let outcome = outcome_of(append.first_record);
        self.finish(append, outcome, shared);
    }

    fn on_started(&mut self, started: Result<LeaderState, LogError>, shared: &mut Shared) {
        if !matches!(self.group_status, GroupStatus::Starting) {
            return;
        }
        match started {
            Ok(leader_state) => {
                self.last_proposal = shared.time.wall;
                self.group_status = GroupStatus::Leading(leader_state);
            }
            // Not a failure: the group keeps running as a follower.
            Err(LogError::NotLeader { leader }) => {
                self.group_status = GroupStatus::Stopped;
                self.fail_all(&Failure::NotLeader(leader), shared);
            }
            Err(error) => self.fail(Failure::Log(error), shared),
        }
    }

    /// The log has taken the entry of the last [`Action::Propose`], and now ends with it at `end`.
    pub(crate) fn note_proposed(&mut self, end: u64) {
        let newest = self.in_flight.back_mut().expect("an entry was proposed");
        newest.end = Some(end);
    }

    /// Answers the callers of the entry at `end`, if it is one of this actor.
    pub(crate) fn on_applied(&mut self, end: u64, applied: Applied, shared: &mut Shared) {
        let Some(entry) = self.in_flight.pop_front_if(|entry| entry.end == Some(end)) else {
            return;
        };
        self.backoff.succeeded();
        match (entry.waiting, applied) {
            (Waiting::Appends { arrival, count }, Applied::Appended { first_ordinal }) => {
                let leadership = Some(self.leader_state().random);
                let outcome_of = |first_record| {
                    Ok(Appended {
                        first_ordinal: first_ordinal + u64::from(first_record),
                        arrival,
                        leadership,
                    })
                };
                for _ in 0..count {
                    self.finish_proposed(outcome_of, shared);
                }
            }
            (Waiting::Control { reply, summary }, Applied::Done) => reply.accept(summary),
            (_, refused) => {
                // The entry was not at the expected position, so no later entry is either.
                tracing::error!(shard = %self.shard, ?refused, "committed entry was refused");
                self.fail(Failure::OutcomeUnknown, shared);
            }
        }
    }

    fn stop(&mut self, how: Transition) {
        self.group_status = GroupStatus::Stopping;
        self.pending_transition = Some(how);
    }

    /// Stops the group after a failure. All waiting callers get the failure, and the log is reloaded before the next
    /// start.
    fn fail(&mut self, failure: Failure, shared: &mut Shared) {
        self.fail_all(&failure, shared);
        self.backoff.failed(failure, shared.time.wall);
        if !matches!(self.group_status, GroupStatus::Gone) {
            self.stop(Transition::StopFailed);
        }
    }

    fn fail_all(&mut self, failure: &Failure, shared: &mut Shared) {
        for entry in std::mem::take(&mut self.in_flight) {
            if let Waiting::Control { reply, .. } = entry.waiting {
                reply.refuse(failure.clone());
            }
        }
        while !self.proposed.is_empty() {
            self.finish_proposed(|_| Err(failure.clone().into()), shared);
        }
        for queued in std::mem::take(&mut self.queue) {
            match queued {
                Queued::Append(queued) => {
                    self.finish(queued.into(), Err(failure.clone().into()), shared);
                }
                Queued::Control { reply, .. } => reply.refuse(failure.clone()),
            }
        }
        self.queued_bytes = 0;
        self.lookups.fail_all(failure);
    }

    /// Answers lookups of retried calls. Only a leader knows all stored records of a call, and only once none of its appends is
    /// pending.
    fn answer_lookups(&mut self) {
        self.lookups.answer(|call| {
            let call = Some(call);
            let is_queued =
                |queued: &Queued| matches!(queued, Queued::Append(append) if append.call() == call);
            self.queue.iter().any(is_queued) || self.proposed.iter().any(|it| it.call == call)
        });
    }

    /// Whether [`Self::next_action`] may have something to do.
    pub(crate) fn can_act(&self, shared: &Shared) -> bool {
        let has_lookups = self.lookups.is_waiting();
        self.pending_transition.is_some()
            || match self.group_status {
                GroupStatus::Stopped | GroupStatus::Gone => has_lookups || !self.queue.is_empty(),
                GroupStatus::Starting | GroupStatus::Stopping => false,
                GroupStatus::Leading(_) => has_lookups || self.may_propose(shared),
            }
    }

    /// Returns the next action, until there is none.
    pub(crate) fn next_action(
        &mut self,
        context: &Context<'_>,
        shared: &mut Shared,
    ) -> Option<Action> {
        if let Some(transition) = self.pending_transition.take() {
            return Some(Action::Lifecycle(transition));
        }
        match &self.group_status {
            GroupStatus::Stopped => self.start(shared),
            GroupStatus::Starting | GroupStatus::Stopping => None,
            GroupStatus::Gone => {
                self.fail_all(&Failure::Gone, shared);
                None
            }
            GroupStatus::Leading(_) => {
                let action = self.propose(context, shared);
                if self.lookups.is_waiting() {
                    self.answer_lookups();
                }
                action
            }
        }
    }

    fn start(&mut self, shared: &mut Shared) -> Option<Action> {
        if !self.is_busy() {
            return None;
        }
        if let Some(failure) = self.backoff.active_failure(shared.time.wall) {
            self.fail_all(&failure, shared);
            return None;
        }
        self.group_status = GroupStatus::Starting;
        Some(Action::Lifecycle(Transition::Start))
    }

    fn propose(&mut self, context: &Context<'_>, shared: &mut Shared) -> Option<Action> {
        while !context.is_transferring && self.may_propose(shared) {
            let proposed = if matches!(self.queue.front(), Some(Queued::Control { .. })) {
                self.propose_control(context, shared.time.wall)
            } else if self.leader_state().entry_position.phase == ShardPhase::Open {
                self.propose_appends(context, shared)
            } else {
                self.refuse_appends(context, shared);
                None
            };
            if let Some((waiting, builder)) = proposed {
                self.track_proposal(waiting, &builder, shared.time.wall);
                return Some(Action::Propose(builder));
            }
        }
        None
    }

    /// Whether the front of the queue may become an entry now.
    fn may_propose(&self, shared: &Shared) -> bool {
        match (self.queue.front(), self.in_flight.back()) {
            (Some(_), None) => true,
            (None, _) | (Some(Queued::Control { .. }), Some(_)) => false,
            (Some(Queued::Append(_)), Some(last)) => {
                let is_worth_overlapping = self.queued_bytes >= shared.limits.pipeline_bytes_min;
                matches!(last.waiting, Waiting::Appends { .. })
                    && self.in_flight.len() < shared.limits.pipeline_entries_max
                    && is_worth_overlapping
            }
        }
    }

    /// The state that the next entry builds on.
    fn leader_state(&self) -> &LeaderState {
        (self.leading()).expect("nothing is proposed unless the group leads")
    }

    fn track_proposal(&mut self, waiting: Waiting, builder: &EntryBuilder, now: Timestamp) {
        let envelope = builder.envelope();
        if let GroupStatus::Leading(leader_state) = &mut self.group_status {
            leader_state.entry_position = EntryPosition {
                first_ordinal: envelope.next_ordinal(),
                time: envelope.time,
                phase: envelope.phase,
                epoch: envelope.epoch,
            };
            if let Waiting::Control { summary, .. } = &waiting {
                leader_state.children.clone_from(&summary.children);
            }
        }
        if let Waiting::Appends { count, .. } = waiting {
            self.is_batching = count > 1;
        }
        self.in_flight.push_back(InFlight { end: None, waiting });
        self.last_proposal = now;
    }

    /// Takes the front of the queue, if it is an append that `is_wanted`.
    fn take_append(
        &mut self,
        is_wanted: impl FnOnce(&QueuedAppend) -> bool,
    ) -> Option<QueuedAppend> {
        let is_taken = |front: &mut Queued| matches!(front, Queued::Append(it) if is_wanted(it));
        let Queued::Append(queued) = self.queue.pop_front_if(is_taken)? else {
            unreachable!("the front of the queue is an append");
        };
        self.queued_bytes -= queued.bytes();
        Some(queued)
    }

    /// Builds an entry from the appends at the front of the queue. Appends that were applied before only get their
    /// earlier result. Appends that require another position are refused.
    fn propose_appends(
        &mut self,
        context: &Context<'_>,
        shared: &mut Shared,
    ) -> Option<(Waiting, EntryBuilder)> {
        let mut position = self.leader_state().entry_position;
        let mut batcher = Batcher::default();
        while let Some(queued) = self.take_append(|next| batcher.has_room_for(next, shared)) {
            let next_ordinal = position.first_ordinal + batcher.record_count();
            let is_next = |required: u64| required == next_ordinal;
            let outcome = match context.earlier_attempt(&queued) {
                Some(numbers) => Ok(self.first_result(numbers)),
                None if queued.first_ordinal.is_none_or(is_next) => {
                    batcher.add(queued, shared);
                    continue;
                }
                None => Err(AppendError::PositionTaken { next_ordinal }),
            };
            self.finish(queued.into(), outcome, shared);
        }
        position.time = context.time_after(position.time, shared.time.wall);
        let waiting = Waiting::Appends {
            arrival: position.time,
            count: shared.batch.len(),
        };
        let builder = batcher.finish(self.shard, position, shared, &mut self.proposed)?;
        Some((waiting, builder))
    }

    /// Refuses the appends at the front of the queue, because the shard is not open. Appends that were applied before
    /// get their earlier result. A caller that receives `Closed` can therefore safely append the records to another
    /// shard.
    fn refuse_appends(&mut self, context: &Context<'_>, shared: &mut Shared) {
        let leader_state = self.leader_state();
        let refusal = Err(match leader_state.entry_position.phase {
            ShardPhase::Closed => AppendError::Closed {
                children: leader_state.children.clone(),
            },
            _ => AppendError::NotActive,
        });
        while let Some(queued) = self.take_append(|_| true) {
            let known = context.earlier_attempt(&queued);
            let outcome = known.map_or_else(|| refusal.clone(), |it| Ok(self.first_result(it)));
            self.finish(queued.into(), outcome, shared);
        }
    }

    /// Proposes the command at the front of the queue. If it changes nothing, only replies.
    fn propose_control(
        &mut self,
        context: &Context<'_>,
        now: Timestamp,
    ) -> Option<(Waiting, EntryBuilder)> {
        let Some(Queued::Control { command, reply }) = self.queue.pop_front() else {
            return None;
        };
        let leader_state = self.leader_state();
        let before = state_of(leader_state);
        let mut after = before.clone();
        match after.apply(&shard_command(&command)) {
            Applied::Refused(refusal) => {
                reply.refuse(refusal);
                return None;
            }
            _ if after == before => {
                reply.accept(ShardSummary::of(&before));
                return None;
            }
            _ => {}
        }
        let floor = match command {
            Control::Close { .. } => Timestamp::EPOCH,
            Control::Activate { floor, .. } => floor,
        };
        after.last_arrival = context.time_after(floor.max(before.last_arrival), now);
        let entry_position = EntryPosition {
            first_ordinal: after.next_ordinal,
            time: after.last_arrival,
            phase: after.phase,
            epoch: after.epoch,
        };
        let builder = match command {
            Control::Close { epoch, children } => {
                EntryBuilder::close(entry_position, &Close { epoch, children })
            }
            Control::Activate { epoch, .. } => {
                EntryBuilder::activate(entry_position, Activate { epoch })
            }
        };
        let summary = ShardSummary::of(&after);
        Some((Waiting::Control { reply, summary }, builder))
    }

    /// The result of the first attempt.
    fn first_result(&self, numbers: AppendNumbers) -> Appended {
        Appended {
            first_ordinal: numbers.first_ordinal,
            arrival: numbers.arrival,
            leadership: Some(self.leader_state().random),
        }
    }
}

/// The shard's state before the next entry. Control commands run when no entry is in flight.
fn state_of(leader_state: &LeaderState) -> ShardState {
    ShardState {
        next_ordinal: leader_state.entry_position.first_ordinal,
        last_arrival: leader_state.entry_position.time,
        phase: leader_state.entry_position.phase,
        epoch: leader_state.entry_position.epoch,
        children: leader_state.children.clone(),
        recent: RecentAppends::default(),
    }
}

fn shard_command(command: &Control) -> ShardCommand {
    match command {
        Control::Close { epoch, children } => ShardCommand::Close {
            epoch: *epoch,
            children: children.clone(),
        },
        Control::Activate { epoch, .. } => ShardCommand::Activate { epoch: *epoch },
    }
}

#[cfg(test)]
#[path = "actor_test.rs"]
mod actor_test;
