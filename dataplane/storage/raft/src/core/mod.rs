//! The core: a plain state machine that owns the replicas of one loop. It has no `async`, no clock and no I/O.
//!
//! ```text
//!  puts ─────────────►┌──────────────────────────┐
//!  entries of leaders►│ slab of replicas         │──► writes, one or two for the round
//!  answers of peers ─►│   log, Raft state,       │──► outboxes, one for each pod
//!  finished writes ──►│   appends, limits        │──► answers to callers
//!  commands, time ───►└──────────────────────────┘──► chores
//! ```
//!
//! An input changes its replica at once, and may make it due. A [round](Core::round) lets each due replica apply, answer, propose,
//! send and write. A put that spreads over hundreds of shards is therefore one write, one call to each peer, and one answer.
//!
//! **Invariant:** each change of a replica ends with [`Core::settle`], which puts the replica on the lists that it belongs on. So
//! nothing has to visit all replicas.

pub(crate) mod consensus;
mod disk_queue;
pub(crate) mod keys;
pub(crate) mod limits;
pub(crate) mod log_state;
mod on_messages;
mod on_puts;
mod on_time;
pub(crate) mod outbox;
pub(crate) mod puts;
pub(crate) mod replica;
mod round;
mod tail_cache;

use std::collections::VecDeque;
use std::task::Waker;
use std::time::Instant;

use anabranch_domain::{PodName, ShardUid};
use anabranch_store::LogError;
use anabranch_store::entry::Position;
use rustc_hash::{FxHashMap, FxHashSet};
use slab::Slab;

use self::consensus::{Consensus, Errand};
use self::disk_queue::DiskQueue;
pub(crate) use self::disk_queue::{OnDisk, Write};
use self::keys::RunKey;
use self::log_state::LogState;
pub(crate) use self::on_puts::Put;
pub use self::on_puts::{IfThrottled, ShardAppend};
use self::on_time::Behind;
use self::outbox::Outbox;
use self::puts::calls::Calls;
use self::puts::event::{Event, Transition};
use self::puts::shared::Shared;
use self::replica::{Owner, Replica, Run, Stage};
pub(crate) use self::round::Round;
use self::round::Window;
use self::tail_cache::{Arrival, TailCache};

/// Work for the owner of a replica that has to wait for the disk, for another pod or for a timer.
pub(crate) struct Chore {
    pub owner: Owner,
    pub task: Task,
}

pub(crate) enum Task {
    Transition(Transition),
    Errand {
        run: u64,
        pod: PodName,
        errand: Errand,
    },
    /// Tell the other pods that this replica cannot lead.
    ReportBroken,
}

pub(crate) struct Core {
    /// The Raft node ID of this process.
    node: u64,
    replicas: Slab<Replica>,
    /// The slots of the replicas whose groups run. Shard UIDs are random.
    running: FxHashMap<ShardUid, usize>,
    last_run: u64,
    /// The replicas of the next round.
    due: Vec<usize>,
    window: Window,
    /// The replicas with entries that are not known to be committed, in the order in which they got them.
    behind: VecDeque<Behind>,
    /// The replicas that remember appends.
    with_tokens: Vec<usize>,
    /// The shards whose leadership may have changed. `None` in a process without peers.
    unsettled: Option<FxHashSet<ShardUid>>,
    tail_cache: TailCache,
    shared: Shared,
    calls: Calls,
    disk: DiskQueue,
    /// Those that have something to send.
    outboxes: Vec<Outbox>,
    chores: Vec<Chore>,
    /// Of the callers whose wait has ended.
    wakers: Vec<Waker>,
}

impl Core {
    pub(crate) fn new(node: u64, shared: Shared) -> Self {
        Self {
            node,
            replicas: Slab::new(),
            running: FxHashMap::default(),
            last_run: 0,
            due: Vec::new(),
            window: Window::default(),
            behind: VecDeque::new(),
            with_tokens: Vec::new(),
            unsettled: None,
            tail_cache: TailCache::new(shared.limits.tail_cache_bytes_max),
            shared,
            calls: Calls::default(),
            disk: DiskQueue::new(),
            outboxes: Vec::new(),
            chores: Vec::new(),
            wakers: Vec::new(),
        }
    }

    /// From now on, the core collects the shards for [`Self::take_unsettled`].
    pub(crate) fn track_leaderships(&mut self) {
        self.unsettled.get_or_insert_default();
    }

    /// Adds a replica whose log is not loaded. Returns its slot.
    pub(crate) fn insert(&mut self, shard: ShardUid, owner: Owner) -> usize {
        let backoff_max = self.shared.limits.restart_backoff_max;
        (self.replicas).insert(Replica::new(shard, owner, backoff_max))
    }

    /// Its callers learn that the shard is gone. The lists may keep the slot, which at most causes needless work.
    pub(crate) fn remove(&mut self, slot: usize) {
        self.post(slot, Event::Destroyed, self.shared.time);
        let replica = self.replicas.remove(slot);
        if replica.run().is_some() {
            self.disk.note_failure();
            self.unlist(replica.shard, slot);
        }
        if replica.listed.has_tokens {
            self.with_tokens.retain(|listed| *listed != slot);
        }
        self.unsettle(replica.shard);
    }

    fn unlist(&mut self, shard: ShardUid, slot: usize) {
        if self.running.get(&shard) == Some(&slot) {
            self.running.remove(&shard);
        }
    }

    pub(crate) fn replica(&self, slot: usize) -> &Replica {
        &self.replicas[slot]
    }

    /// The owners of the replicas whose groups run.
    pub(crate) fn running_owners(&self) -> impl Iterator<Item = &Owner> {
        (self.running.values()).map(|slot| &self.replicas[*slot].owner)
    }

    /// Executes a command on a replica.
    pub(crate) fn change<T>(&mut self, slot: usize, change: impl FnOnce(&mut Replica) -> T) -> T {
        let result = change(&mut self.replicas[slot]);
        self.settle(slot);
        result
    }

    /// Executes a command on the Raft state of a run. Fails with [`LogError::Reloading`] if that run has ended.
    pub(crate) fn try_change<T>(
        &mut self,
        key: RunKey,
        change: impl FnOnce(&mut Consensus) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        let Some(run) = self.run_mut(key) else {
            return Err(LogError::Reloading);
        };
        let result = run.consensus.try_change(change);
        self.settle(key.slot);
        result
    }

    /// `None` if that run has ended.
    pub(crate) fn run(&self, key: RunKey) -> Option<&Run> {
        let run = self.replicas.get(key.slot)?.run()?;
        (run.number == key.run).then_some(run)
    }

    fn run_mut(&mut self, key: RunKey) -> Option<&mut Run> {
        let run = self.replicas.get_mut(key.slot)?.run_mut()?;
        (run.number == key.run).then_some(run)
    }

    /// Starts a run over the loaded log, as a follower. `firsts` has the last trimmed entry or the first one, and then the first
    /// entry of each later leader.
    pub(crate) fn start(
        &mut self,
        slot: usize,
        firsts: &[Position],
        now: Instant,
    ) -> Result<RunKey, LogError> {
        let replica = &mut self.replicas[slot];
        let log = match std::mem::replace(&mut replica.stage, Stage::Unloaded) {
            Stage::Loaded(log) => log,
            other => {
                replica.stage = other;
                return Err(LogError::Reloading);
            }
        };
        self.last_run += 1;
        let run = self.last_run;
        let started = Consensus::new(replica.shard, self.node, *log, firsts).map(|consensus| {
            replica.stage = Stage::Running(Box::new(Run {
                number: run,
                consensus,
                leader: None,
                crashed: None,
                started_at: now,
                is_stopping: false,
                last_write: 0,
            }));
            self.running.insert(replica.shard, slot);
            RunKey { slot, run }
        });
        self.settle(slot);
        started
    }

    /// Wakes `waker` after the next change of the replica, in place of an earlier one.
    pub(crate) fn wake_on_change(&mut self, slot: usize, waker: Waker) {
        self.replicas[slot].watchers = Some(waker);
    }

    /// Wakes `waker` when the replica applies an entry or drops its log, in place of an earlier one. Returns false, and does not, if
    /// it has applied more than `end` entries or has no log.
    pub(crate) fn wake_past(
        &mut self,
        slot: usize,
        end: u64,
        waker: impl FnOnce() -> Waker,
    ) -> bool {
        let replica = &mut self.replicas[slot];
        let applied = replica.log().map(LogState::visible_end);
        let Some(applied) = applied.filter(|applied| *applied <= end) else {
            return false;
        };
        replica.readers.get_or_insert_with(|| (applied, waker()));
        true
    }

    /// The callers whose wait has ended.
    pub(crate) fn take_wakers(&mut self) -> Vec<Waker> {
        std::mem::take(&mut self.wakers)
    }

    /// The number of the write that has, or will have, the newest change of a run.
    pub(crate) fn newest_write(&self, key: RunKey) -> u64 {
        match self.run(key) {
            Some(run) if run.consensus.has_next_write() => self.disk.last_of_next_round(),
            Some(run) => run.last_write,
            None => 0,
        }
    }

    /// Calls `done` once the writes up to `number` have ended.
    pub(crate) fn after_write(&mut self, number: u64, done: OnDisk) {
        self.disk.wait(number, done);
    }

    /// Notes that the leadership of `shard` may have changed.
    pub(crate) fn unsettle(&mut self, shard: ShardUid) {
        if let Some(unsettled) = &mut self.unsettled {
            unsettled.insert(shard);
        }
    }

    pub(crate) fn take_unsettled(&mut self) -> impl Iterator<Item = ShardUid> {
        self.unsettled.iter_mut().flat_map(FxHashSet::drain)
    }

    fn make_due(&mut self, slot: usize) {
        if !std::mem::replace(&mut self.replicas[slot].listed.is_due, true) {
            self.due.push(slot);
        }
    }

    /// Draws the consequences of a change of the replica.
    fn settle(&mut self, slot: usize) {
        if let Some(run) = self.replicas[slot].run_mut() {
            let has_news = run.consensus.take_news();
            let needs_round = run.consensus.needs_round();
            let has_ended = run.is_stopping && run.consensus.is_at_rest();
            if has_news || has_ended {
                self.on_news(slot, has_ended);
            } else if needs_round {
                self.make_due(slot);
            }
        }

        let replica = &mut self.replicas[slot];
        self.wakers.extend(replica.watchers.take());
        let applied = replica.log().map(LogState::visible_end);
        if let Some((_, readers)) = (replica.readers).take_if(|(end, _)| Some(*end) != applied) {
            self.wakers.push(readers);
        }
        let Some(log) = replica.stage.log_mut() else {
            return;
        };
        log.drop_evicted();
        let bytes = log.take_uncounted_bytes();
        let last_index = log.next_index().saturating_sub(1);
        let is_behind = log.committed.is_some() && log.visible_end() <= last_index;
        if !replica.listed.has_tokens && log.shard.recent.bytes() > 0 {
            replica.listed.has_tokens = true;
            self.with_tokens.push(slot);
        }
        if is_behind && !replica.listed.is_behind {
            self.note_behind(slot);
        }
        if bytes > 0 {
            self.cache(Arrival {
                slot,
                last_index,
                bytes,
            });
        }
    }

    /// The vote, the members or the status of a running replica have changed.
    #[cold]
    fn on_news(&mut self, slot: usize, has_ended: bool) {
        let replica = &mut self.replicas[slot];
        let shard = replica.shard;
        let failed = replica.run().filter(|run| run.consensus.has_failed());
        if let Some(Err(failure)) = failed.map(|run| run.consensus.check_running()) {
            self.disk.note_failure();
            if let LogError::BrokenInvariant(invariant) = failure
                && replica.broken_invariant.replace(invariant).is_none()
            {
                tracing::error!(%shard, invariant, "invariant broken, replica stopped");
                let owner = replica.owner.clone();
                let task = Task::ReportBroken;
                self.chores.push(Chore { owner, task });
            }
        }
        if has_ended {
            replica.end_run();
            self.unlist(shard, slot);
        }
        self.unsettle(shard);
        // Its actor may have lost the leadership, or may go on after a transfer.
        self.make_due(slot);
    }

    fn cache(&mut self, arrival: Arrival) {
        self.tail_cache.insert(arrival);
        while let Some(oldest) = self.tail_cache.evict() {
            if let Some(log) = (self.replicas.get_mut(oldest.slot)).and_then(Replica::log_mut) {
                log.evict_through(oldest.last_index);
            }
        }
    }
}
