//! One replica of one shard, as one value: its log in memory, its Raft state, its waiting appends and its limits.

use std::any::Any;
use std::sync::Weak;
use std::task::Waker;
use std::time::{Duration, Instant};

use anabranch_domain::{ShardPhase, ShardUid, Timestamp};
use anabranch_shard_api::{AppendError, PackedAppend};
use anabranch_store::LogError;

use super::consensus::Consensus;
use super::log_state::LogState;
use super::puts::actor::{Actor, Context};
use super::puts::error::Failure;
use super::puts::event::{Action, Event, Transition};
use super::puts::intake::{Intake, Throttled};
use super::puts::shared::Shared;
use crate::values::divergence::Refusal;
use crate::values::types::{LeaderId, Vote};

/// Whatever does the slow work of a replica. The core only passes it on.
pub(crate) type Owner = Weak<dyn Any + Send + Sync>;

pub(crate) struct Replica {
    pub(super) shard: ShardUid,
    pub(super) owner: Owner,
    pub(super) stage: Stage,
    pub(super) actor: Actor,
    /// `None` until the shard has had a put or a read here.
    pub intake: Option<Box<Intake>>,
    pub watch: LeaderWatch,
    /// Asynchronous durability: entries are acknowledged from memory, before they are on stable storage.
    pub has_async_durability: bool,
    /// Whether this process has served a read from this replica.
    pub has_readers: bool,
    /// Whether the last run ended with all its writes on disk.
    pub has_stopped_intact: bool,
    /// The invariant whose violation has stopped this replica. The same code would break it again, so the log stays unusable.
    pub broken_invariant: Option<&'static str>,
    /// Woken when the applied entries no longer end here.
    pub(super) readers: Option<(u64, Waker)>,
    /// Woken by the next change.
    pub(super) watchers: Option<Waker>,
    pub(super) listed: Listed,
}

/// How much of a replica is in memory.
pub(super) enum Stage {
    Unloaded,
    Loaded(Box<LogState>),
    Running(Box<Run>),
}

/// A replica from a start of its group to the next stop.
pub(crate) struct Run {
    pub number: u64,
    pub consensus: Consensus,
    /// The leadership under which this replica has caught up, and may propose. `None`: it has not led in this run.
    pub leader: Option<LeaderId>,
    /// The leadership of this replica that a crash ended. Other replicas may have entries of it that this disk lost, so it
    /// must not be resumed.
    pub crashed: Option<Vote>,
    pub started_at: Instant,
    /// Whether it ends as soon as its writes have.
    pub is_stopping: bool,
    /// The number of the core's last write with changes of this replica.
    pub(super) last_write: u64,
}

/// The lists of the core that have the replica.
#[derive(Default)]
#[allow(clippy::struct_excessive_bools, reason = "the lists are independent")]
pub(super) struct Listed {
    pub is_due: bool,
    pub is_gathering: bool,
    pub is_behind: bool,
    pub has_tokens: bool,
}

/// What this replica knows about the leader besides the stored vote. Lost in a restart.
#[derive(Debug, Default)]
pub(crate) struct LeaderWatch {
    /// Whether the last known leader asked for votes itself: it no longer leads.
    pub leader_is_candidate: bool,
    pub leaderless_since: Option<Instant>,
    /// When the last message of another replica arrived.
    pub last_message_at: Option<Instant>,
    /// Whether another replica waits for this one to resume its leadership.
    pub is_asked_to_lead: bool,
    /// Whether this replica led without answers from a majority at the last check. Spares each put that check.
    pub was_cut_off: bool,
    /// Set once this replica has refused to delete records that a leader lacks.
    pub refusal: Option<Refusal>,
    /// When this replica last began to delete committed records that a leader lacks.
    pub gave_up_records_at: Option<Instant>,
}

/// What the rest of the process knows about a replica that gets a put. The default is that of a leader without any trouble.
#[derive(Debug, Default)]
pub struct Standing {
    /// The answer to the records that are within the limits.
    pub refusal: Option<AppendError>,
    /// Whether it sends puts to another replica. It then stores nothing, so it is never too full for them.
    pub redirects: bool,
    /// Whether the load counts at another replica.
    pub is_follower: bool,
    pub is_store_full: bool,
}

impl Stage {
    pub(super) fn log(&self) -> Option<&LogState> {
        match self {
            Self::Unloaded => None,
            Self::Loaded(log) => Some(log),
            Self::Running(run) => Some(run.consensus.state()),
        }
    }

    pub(super) fn log_mut(&mut self) -> Option<&mut LogState> {
        match self {
            Self::Unloaded => None,
            Self::Loaded(log) => Some(log),
            Self::Running(run) => Some(run.consensus.state_mut()),
        }
    }

    pub(super) fn run_mut(&mut self) -> Option<&mut Run> {
        match self {
            Self::Running(run) => Some(run),
            Self::Unloaded | Self::Loaded(_) => None,
        }
    }
}

impl Replica {
    pub(super) fn new(shard: ShardUid, owner: Owner, restart_backoff_max: Duration) -> Self {
        Self {
            shard,
            owner,
            stage: Stage::Unloaded,
            actor: Actor::new(shard, restart_backoff_max),
            intake: None,
            watch: LeaderWatch::default(),
            has_async_durability: false,
            has_readers: false,
            has_stopped_intact: false,
            broken_invariant: None,
            readers: None,
            watchers: None,
            listed: Listed::default(),
        }
    }

    /// `None` until the log is loaded.
    pub(crate) fn log(&self) -> Option<&LogState> {
        self.stage.log()
    }

    pub(crate) fn log_mut(&mut self) -> Option<&mut LogState> {
        self.stage.log_mut()
    }

    /// Also one that is stopping.
    pub(crate) fn run(&self) -> Option<&Run> {
        match &self.stage {
            Stage::Running(run) => Some(run),
            Stage::Unloaded | Stage::Loaded(_) => None,
        }
    }

    pub(crate) fn run_mut(&mut self) -> Option<&mut Run> {
        self.stage.run_mut()
    }

    /// Takes the log that was read from disk, unless it has one.
    pub(crate) fn load(&mut self, log: LogState) {
        if matches!(self.stage, Stage::Unloaded) {
            self.stage = Stage::Loaded(Box::new(log));
        }
    }

    /// Drops the log in memory. A group that runs keeps it.
    pub(crate) fn unload(&mut self) {
        if matches!(self.stage, Stage::Loaded(_)) {
            self.stage = Stage::Unloaded;
        }
    }

    /// Takes no more proposals or messages. The run ends once its writes have.
    pub(crate) fn stop(&mut self) {
        if let Some(run) = self.run_mut() {
            run.is_stopping = true;
            run.consensus.stop();
        }
    }

    /// After a failure, the next use reads what is really on disk.
    pub(super) fn end_run(&mut self) {
        if let Stage::Running(run) = std::mem::replace(&mut self.stage, Stage::Unloaded) {
            let log = run.consensus.into_state();
            self.has_stopped_intact = log.is_some();
            self.stage = log.map_or(Stage::Unloaded, |log| Stage::Loaded(Box::new(log)));
        }
    }

    /// Notes a sign of life of `leader`. Fails if this replica has refused its log.
    pub(crate) fn note_leader(&mut self, leader: LeaderId, now: Instant) -> Result<(), LogError> {
        self.watch.last_message_at = Some(now);
        self.watch.leader_is_candidate = false;
        self.watch.leaderless_since = None;
        match self.watch.refusal {
            Some(refusal) if refusal == self.refusal_of(leader) => Err(Refusal::error()),
            _ => Ok(()),
        }
    }

    /// The present circumstances, for a refusal of the log of `leader`.
    pub(crate) fn refusal_of(&self, leader: LeaderId) -> Refusal {
        Refusal {
            leader,
            has_async_durability: self.has_async_durability,
            first_index: self.log().map(LogState::first_index),
        }
    }

    /// The run, if it still has the leadership on which the actor builds.
    fn leading_run(&self) -> Option<&Run> {
        let leading = self.actor.leading()?;
        let run = self.run().filter(|run| run.number == leading.run)?;
        (run.consensus.leadership() == Some(leading.leader)).then_some(run)
    }

    /// Whether the actor builds on a leadership that has ended.
    pub(crate) fn has_lost_leadership(&self) -> bool {
        self.actor.leading().is_some() && self.leading_run().is_none()
    }

    /// Whether a put finds the default [`Standing`], unless the whole process has trouble.
    pub(super) fn is_unhindered(&self) -> bool {
        let has_room = |run: &Run| !run.consensus.lacks_room(true);
        self.intake.is_some() && !self.watch.was_cut_off && self.leading_run().is_some_and(has_room)
    }

    /// Whether its group has had nothing to do for the time in the limits. A lagging follower catches up only while the leader's
    /// group runs.
    pub(super) fn is_idle(&self, shared: &Shared) -> bool {
        let idle_after = shared.limits.idle_after;
        let is_recent = |at| shared.time.monotonic.saturating_duration_since(at) < idle_after;
        let is_silent =
            self.actor.is_stopped() && !self.watch.last_message_at.is_some_and(is_recent);
        (is_silent || self.actor.is_idle_since(shared.time.wall.minus(idle_after)))
            && (self.run()).is_some_and(|run| run.consensus.is_fully_replicated())
    }

    /// Removes the records that the limits refuse from the first attempt of an append. Returns their indexes.
    pub(super) fn throttle(
        &mut self,
        append: &mut PackedAppend,
        standing: &Standing,
        now: Timestamp,
        shared: &Shared,
    ) -> Vec<usize> {
        let log = self.stage.log();
        // Puts for the children of a closed shard come here again and again until the reshard is complete.
        let is_closed = log.is_some_and(|log| log.shard.phase == ShardPhase::Closed);
        let Some(intake) = self.intake.as_mut().filter(|_| !is_closed) else {
            return Vec::new();
        };
        // This check precedes the limits and the load meter, because an overloaded pod is no reason to split a shard.
        if !standing.redirects
            && !has_room_for(&self.actor, append, standing, shared)
            && !is_second_call_of_id(log, append, 0, now)
        {
            let all: Vec<_> = (0..append.records.count() as usize).collect();
            append.remove(&all);
            return all;
        }
        let mut throttled = intake.throttle(&append.records, now);
        // Do not throttle a second call with a known ID: its retry would be mistaken for the first call. Storing it reveals the
        // reuse.
        if let Some(&first) = throttled.indexes.first()
            && is_second_call_of_id(log, append, first, now)
        {
            throttled = Throttled::default();
        }
        // A follower redirects the records, and the leader counts them.
        if !standing.is_follower {
            intake.measure(&append.records, &throttled, now);
        }
        if !throttled.indexes.is_empty() {
            append.remove(&throttled.indexes);
            intake.count_refused(&throttled);
        }
        throttled.indexes
    }

    /// Applies what is committed, answers its callers, and proposes the next entries. Passes on what the actor wants of its group.
    pub(super) fn apply_and_propose(
        &mut self,
        shared: &mut Shared,
        is_now_confirmed: &dyn Fn() -> bool,
        mut transit: impl FnMut(&Owner, Transition),
    ) {
        self.check_leadership(shared);
        if let Some(run) = self.stage.run_mut() {
            let actor = &mut self.actor;
            (run.consensus).apply(|end, applied| actor.on_applied(end, applied, shared));
        }
        while self.actor.can_act(shared) && !shared.is_round_full() {
            self.check_leadership(shared);
            let context = Context {
                recent: self.stage.log().map(|log| &log.shard.recent),
                is_transferring: (self.run()).is_some_and(|run| run.consensus.is_transferring()),
                is_now_confirmed,
            };
            match self.actor.next_action(&context, shared) {
                None => return,
                Some(Action::Lifecycle(transition)) => transit(&self.owner, transition),
                Some(Action::Propose(builder)) => {
                    let leader = self.actor.leading().map(|leading| leading.leader);
                    let proposed = (self.stage.run_mut().zip(leader))
                        .and_then(|(run, leader)| run.consensus.propose(leader, builder));
                    match proposed {
                        Some(end) => self.actor.note_proposed(end),
                        None => self.actor.handle(Event::Failed(self.failure()), shared),
                    }
                }
            }
        }
    }

    /// Fails the callers of an actor whose leadership has ended. Under another one, an index may name another entry.
    fn check_leadership(&mut self, shared: &mut Shared) {
        if self.actor.is_busy() && self.has_lost_leadership() {
            self.actor.handle(Event::Failed(self.failure()), shared);
        }
    }

    /// Why the group takes no entry. Only a failed write is named, because callers can react to it.
    fn failure(&self) -> Failure {
        match self.run().map(|run| run.consensus.check_running()) {
            Some(Err(error @ LogError::Store(_))) => Failure::Log(error),
            _ => Failure::OutcomeUnknown,
        }
    }
}

/// False if the first attempt of `append` must be throttled, because the process or the shard's queue is full.
fn has_room_for(
    actor: &Actor,
    append: &PackedAppend,
    standing: &Standing,
    shared: &Shared,
) -> bool {
    let bytes = append.records.bytes().len();
    let limit = shared.limits.shard_inflight_bytes_max;
    // A full shard does not count as an overload of the pod.
    actor.backlog().check(bytes, limit).is_ok()
        && (shared.budget).admits(bytes, append.records.count(), standing.is_store_full)
}

/// Whether `append` is a first attempt, and exactly one other call with its ID has stored its `record`.
fn is_second_call_of_id(
    log: Option<&LogState>,
    append: &PackedAppend,
    record: usize,
    now: Timestamp,
) -> bool {
    let part = append.call.as_ref().filter(|it| it.attempt.number == 1);
    let Some((log, part)) = log.zip(part) else {
        return false;
    };
    let found = log.shard.recent.calls.find(part.attempt.call, now);
    let copies = found.into_iter().filter(|stored| {
        let offset = part.indexes[record].checked_sub(stored.run.first_index);
        offset.is_some_and(|offset| offset < stored.run.count)
    });
    copies.count() == 1
}
