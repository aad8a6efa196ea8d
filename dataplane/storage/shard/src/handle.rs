//! The handle of one shard, through which the rest of the process uses it.
//!
//! Appends and commands become events in an inbox. The task that posts an event also processes the inbox, unless
//! another task already does. So the actor needs no task of its own: an append from a single producer is encoded and
//! proposed on the producer's task, and an idle shard costs only its memory.

mod batch_window;
mod factory;
mod purge;
pub(crate) mod restart_backoff;
mod room;
mod running_groups;
mod tail;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anabranch_domain::shard_state::StoredRun;
use anabranch_domain::{HighWatermark, Record, ReplicaId, ShardId, ShardUid, Timestamp};
use anabranch_raft::{Group, Journal, RepairAttempts};
use anabranch_shard_api::{
    Append, AppendError, Appended, CallAttempt, ReadBatch, ReadError, ReadFrom, ReadLimits, Resume,
    ShardSummary, Unread,
};
use anabranch_store::LogError;
use bytes::Bytes;
use parking_lot::Mutex;

use self::batch_window::BatchWindow;
pub(crate) use self::factory::{HandleFactory, SINGLE_REPLICA};
pub(crate) use self::running_groups::RunningGroups;
pub use self::tail::Tail;
use crate::append::actor::{Actor, Context};
use crate::append::admission::{Budget, Permit};
use crate::append::batcher::fits;
use crate::append::event::{Action, Control, Event, QueuedAppend};
use crate::append::reply::{AppendReply, Reply};
use crate::error::Failure;
use crate::health::faults::SUPERSEDED;
use crate::pod::background::in_background;
use crate::pod::shared::Shared;
use crate::read::locate;
use crate::retention::expiry::Expiry;
use crate::retention::oldest::OldestRecord;
use crate::retention::spans::OldestSpans;
use crate::retention::trim;
use crate::tier::SlowRead;
use crate::{ControlError, Trimmed, tier};

/// Appends to one shard and reads from it. [`ShardRegistry`](crate::ShardRegistry) returns the handle of a shard.
pub struct ShardHandle {
    group: Arc<Group>,
    budget: Arc<Budget>,
    inbox: Mutex<VecDeque<Event>>,
    actor: Mutex<Actor>,
    /// A copy of [`Actor::is_batching`] that can be read without the actor's lock.
    is_batching: AtomicBool,
    has_load_failed: AtomicBool,
    /// Whether the leadership is on its way to a replica with room.
    is_handing_over: AtomicBool,
    expiry: Expiry,
    pub(crate) oldest: OldestRecord,
    pub(crate) spans: OldestSpans,
    shared: Arc<Shared>,
    running_groups: Arc<RunningGroups>,
    batch_window: Arc<BatchWindow>,
}

impl ShardHandle {
    pub fn uid(&self) -> ShardUid {
        self.group.journal().shard()
    }

    /// False if the first attempt of `append` must be throttled, because the process or the shard's queue is full.
    pub(crate) fn has_room_for(&self, append: &mut Append) -> bool {
        // The queues of a replica that has resigned may be full, but it only redirects the append.
        if self.check_not_resigned().is_err() {
            return true;
        }
        let pod = &self.shared.budget;
        let bytes = append.stored_len();
        // A record is a slice of a message for many shards. In a stalled queue, it would keep that whole message in memory.
        if self.budget.is_stalled(pod) {
            append.records.iter_mut().for_each(copy_bytes);
        }

        // A full shard does not count as an overload of the pod.
        if !self.budget.has_room_for(bytes) {
            return false;
        }
        let Err(cause) = pod.admit(&**self.journal().store(), bytes) else {
            return true;
        };
        // A follower stores nothing: it only redirects the append to the leader.
        if self.check_leading().is_err() {
            return true;
        }
        pod.note_throttled_append(cause, append.records.len() as u64);
        false
    }

    fn check_not_resigned(&self) -> Result<(), Failure> {
        let leadership = self.group.leadership();
        if leadership.has_resigned() {
            return Err(Failure::NotLeader(leadership.other_leader()));
        }
        Ok(())
    }

    /// Appends records. They are durable, applied and readable when this returns.
    ///
    /// The append continues if the caller drops this future.
    pub async fn append(self: &Arc<Self>, append: Append) -> Result<Appended, AppendError> {
        self.check_accepts_puts()?;
        self.append_from(None, append).await
    }

    /// Like [`Self::append`], for a caller that waits for many shards at once.
    pub(crate) fn start_append(self: &Arc<Self>, append: Append, reply: AppendReply) {
        match self.check_accepts_puts() {
            Ok(()) => self.queue_append(None, append, reply),
            Err(refusal) => reply.refuse(refusal),
        }
    }

    /// Fails if the bucket has shown that a new record would be in no backup, or get the ordinal of a lost one.
    pub(crate) fn check_accepts_puts(&self) -> Result<(), AppendError> {
        // A follower redirects the put, because only the leader's loss counts.
        let reason = if self.shared.faults.is_superseded() {
            SUPERSEDED
        } else if self.has_lost_entries() && self.check_leading().is_ok() {
            "the bucket has records of the shard that its volumes have lost"
        } else {
            return Ok(());
        };
        Err(AppendError::Failed(reason.to_owned()))
    }

    /// Appends records if the first one gets the ordinal `first_ordinal`. Otherwise fails with
    /// [`PositionTaken`](AppendError::PositionTaken): the caller has not seen all records of the shard.
    ///
    /// This is how replicated state is written, so it may use a part of the disk reserve.
    pub async fn append_at(
        self: &Arc<Self>,
        first_ordinal: u64,
        append: Append,
    ) -> Result<Appended, AppendError> {
        self.append_from(Some(first_ordinal), append).await
    }

    async fn append_from(
        self: &Arc<Self>,
        first_ordinal: Option<u64>,
        append: Append,
    ) -> Result<Appended, AppendError> {
        let (reply, result) = Reply::channel();
        self.queue_append(first_ordinal, append, reply);
        result
            .await
            .unwrap_or_else(|_| Err(Failure::OutcomeUnknown.into()))
    }

    fn queue_append(
        self: &Arc<Self>,
        first_ordinal: Option<u64>,
        append: Append,
        reply: AppendReply,
    ) {
        match self.admit(first_ordinal, &append) {
            Ok(permit) => self.post_batched(Event::Append(QueuedAppend {
                append,
                first_ordinal,
                permit,
                reply,
            })),
            Err(refusal) => reply.refuse(refusal),
        }
    }

    fn admit(
        self: &Arc<Self>,
        first_ordinal: Option<u64>,
        append: &Append,
    ) -> Result<Permit, AppendError> {
        let bytes = append.stored_len();
        if !fits(append, bytes) {
            return Err(AppendError::TooLarge);
        }
        self.check_not_resigned()?;
        self.check_room()?;
        // The store must refuse before the append gets a position in the log. A later refusal would leave a gap.
        let admitted = match first_ordinal {
            Some(_) => self.shared.store.admits_state(bytes),
            None => self.shared.store.admits(bytes),
        };
        admitted.map_err(|error| Failure::Log(LogError::Store(error)))?;
        Permit::reserve(&self.budget, &self.shared.budget, bytes)
    }

    /// The records that earlier attempts of a call have stored. Waits for their pending appends, and rejects later ones.
    pub async fn find_call(
        self: &Arc<Self>,
        attempt: CallAttempt,
    ) -> Result<Vec<StoredRun>, AppendError> {
        self.check_not_resigned()?;
        let (reply, result) = Reply::channel();
        self.post(Event::Lookup { attempt, reply });
        let answered = result.await;
        answered.unwrap_or_else(|_| Err(Failure::OutcomeUnknown.into()))?;
        // A deposed leader would miss what its successor has stored.
        match self.group.read_index().confirm().await {
            Ok(()) => {}
            Err(LogError::NotLeader { leader }) => return Err(AppendError::NotLeader { leader }),
            Err(error) => return Err(AppendError::Unavailable(error.to_string())),
        }
        let journal = self.group.journal();
        let now = self.shared.clock.now();
        let found = journal.with_shard(|shard| shard.recent.calls.find(attempt.call, now));
        found.ok_or_else(|| Failure::OutcomeUnknown.into())
    }

    /// Closes the shard: no record follows. Idempotent.
    pub async fn close(
        self: &Arc<Self>,
        epoch: u64,
        children: Vec<ShardId>,
    ) -> Result<ShardSummary, ControlError> {
        self.control(Control::Close { epoch, children }).await
    }

    /// Opens a child of closed shards for records. No record gets an arrival time before `floor`, the last arrival in
    /// the parents. Idempotent.
    pub async fn activate(
        self: &Arc<Self>,
        epoch: u64,
        floor: Timestamp,
    ) -> Result<ShardSummary, ControlError> {
        self.control(Control::Activate { epoch, floor }).await
    }

    async fn control(self: &Arc<Self>, command: Control) -> Result<ShardSummary, ControlError> {
        self.check_not_resigned()?;
        let (reply, result) = Reply::channel();
        self.post(Event::Control { command, reply });
        result.await.unwrap_or(Err(ControlError::OutcomeUnknown))
    }

    /// Takes the next step towards the desired replicas. Fails if this replica does not lead. Returns whether the
    /// change is complete.
    pub async fn change_replicas(
        self: &Arc<Self>,
        wanted: &[ReplicaId],
    ) -> Result<bool, ControlError> {
        self.check_not_resigned()?;
        // Registers the group, so that it is stopped when idle.
        self.running_groups.add(self);
        let in_bucket = Box::pin(async { self.shared.tier.get()?.not_to_copy(&self.group).await });
        Ok(self
            .group
            .membership_change()
            .step(wanted, in_bucket)
            .await?)
    }

    /// Transfers leadership to the replica on disk `transfer_target`. Fails if this replica does not lead.
    pub async fn transfer_leadership_to(
        self: &Arc<Self>,
        transfer_target: u64,
    ) -> Result<(), ControlError> {
        self.check_not_resigned()?;
        self.running_groups.add(self);
        Ok(self.group.leadership_transfer().to(transfer_target).await?)
    }

    /// Reads records, starting at `from`.
    ///
    /// Damaged entries are replaced with another replica's copy, if there is one.
    pub async fn read(&self, from: ReadFrom, limits: ReadLimits) -> Result<ReadBatch, ReadError> {
        self.read_with(from, limits, SlowRead::Wait).await
    }

    pub(crate) async fn read_with(
        &self,
        from: ReadFrom,
        limits: ReadLimits,
        if_slow: SlowRead,
    ) -> Result<ReadBatch, ReadError> {
        self.group.note_reader();
        let resume = self.locate(from).await?;
        let mut attempts = RepairAttempts::default();
        loop {
            match tier::read(&self.shared, self.journal(), resume, limits, if_slow).await {
                Err(ReadError::Log(error))
                    if self
                        .group
                        .repair()
                        .repair_after(&error, &mut attempts)
                        .await => {}
                read => return read.inspect_err(|error| self.note_failed_read(error)),
            }
        }
    }

    /// Resolves a starting point to a log position.
    pub async fn locate(&self, from: ReadFrom) -> Result<Resume, ReadError> {
        self.load_for_reading().await?;
        let mut attempts = RepairAttempts::default();
        loop {
            match tier::locate(&self.shared, self.journal(), from).await {
                Err(ReadError::Log(error))
                    if self
                        .group
                        .repair()
                        .repair_after(&error, &mut attempts)
                        .await => {}
                located => {
                    let resume = located.inspect_err(|error| self.note_failed_read(error))?;
                    return self.expiry.skip(&self.group, &self.shared, resume).await;
                }
            }
        }
    }

    fn note_failed_read(&self, error: &ReadError) {
        if let ReadError::Log(error) = error {
            self.shared.faults.note_failed_read(self.uid(), error);
        }
    }

    /// Counts the records from `next_ordinal` on that are not trimmed.
    pub async fn unread(&self, next_ordinal: u64) -> Result<Unread, ReadError> {
        self.load_for_reading().await?;
        tier::unread(&self.shared, self.journal(), next_ordinal).await
    }

    /// The first use of a shard loads its state from disk.
    pub async fn high_watermark(&self) -> Result<HighWatermark, ReadError> {
        self.load_for_reading().await?;
        Ok(self
            .group
            .journal()
            .high_watermark()
            .ok_or(LogError::Reloading)?)
    }

    /// Fails with [`NotLeader`](LogError::NotLeader) where another replica is known to lead, or this one gives way.
    pub fn check_leading(&self) -> Result<(), ReadError> {
        let leadership = self.group.leadership();
        match leadership.other_leader() {
            None if !leadership.gives_way() => Ok(()),
            leader => Err(LogError::NotLeader { leader }.into()),
        }
    }

    /// Confirms that everything acknowledged before this call is readable here. Otherwise fails with
    /// [`NotLeader`](LogError::NotLeader). Records that were read before the confirmation are valid as well.
    pub async fn confirm_current(&self) -> Result<(), ReadError> {
        self.load().await?;
        Ok(self.group.read_index().confirm().await?)
    }

    /// The first use of a shard loads its state from disk.
    pub async fn summary(&self) -> Result<ShardSummary, ReadError> {
        self.load().await?;
        let summary = self.group.journal().with_shard(ShardSummary::of);
        Ok(summary.ok_or(LogError::Reloading)?)
    }

    /// Whether the log, including its uncommitted part, has nothing but the bootstrap and leadership entries.
    pub async fn is_unused(&self) -> Result<bool, ReadError> {
        self.load().await?;
        Ok(self.group.journal().is_unused())
    }

    /// Returns a waiter for new records.
    pub async fn tail(self: &Arc<Self>) -> Result<Tail, ReadError> {
        self.group.note_reader();
        self.load().await?;
        Ok(Tail::new(self.clone()))
    }

    /// Whether a record is left that is not trimmed.
    pub async fn has_records(&self) -> Result<bool, ReadError> {
        self.load().await?;
        // In this order, because entries move from the log to the cold range.
        let is_local = locate::has_records(self.group.journal()).await?;
        let is_cold = self.journal().with(|state| state.cold.is_some());
        Ok(is_local || is_cold.ok_or(LogError::Reloading)?)
    }

    /// Trims log entries whose records arrived before `before`, and looks at about `reads_max` of them.
    pub async fn trim(&self, before: Timestamp, reads_max: u64) -> Result<Trimmed, ReadError> {
        self.load().await?;
        if before < Timestamp::MAX && self.expire_cold(before).await? {
            return Ok(Trimmed::default());
        }
        let horizon = trim::Horizon {
            before,
            hidden_end: self.expiry.hidden_end(self.journal()),
            // `Timestamp::MAX` trims a number of entries, whatever their age.
            is_age: before < Timestamp::MAX && self.shared.retention.period(self.uid()).is_some(),
        };
        trim::trim(&self.group, horizon, reads_max).await
    }

    /// Moves the trim horizon of the records in the bucket. Returns whether some have not expired, and so no local one has.
    async fn expire_cold(&self, before: Timestamp) -> Result<bool, LogError> {
        if self.journal().cold_range().is_some() {
            self.group.expire_cold(before).await?;
        }
        // If a wrong clock dated the cold range after the newest entry, ignore the range and let the local entries be trimmed.
        let is_left = self.journal().with(|state| {
            state
                .cold
                .is_some_and(|cold| cold.newest <= state.shard.last_arrival)
        });
        is_left.ok_or(LogError::Reloading)
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    pub async fn load(&self) -> Result<(), LogError> {
        let loaded = self.group.journal().load().await;
        loaded.inspect_err(|error| {
            self.has_load_failed.store(true, Ordering::Relaxed);
            self.shared.faults.note_failed_start(self.uid(), error);
        })
    }

    /// A replica that has diverged sends its readers to the leader. One that has just learnt of a purge carries it out.
    async fn load_for_reading(&self) -> Result<(), LogError> {
        self.load().await?;
        if self.journal().divergence().is_some() {
            let leader = self.group.leadership().other_leader();
            return Err(LogError::NotLeader { leader });
        }
        if self.has_purged_entries() {
            // Damage to a purged entry must not fail the readers of later ones. Gateways still skip the purged records.
            let _ = Box::pin(self.trim_before(self.journal().shard_start())).await;
        }
        Ok(())
    }

    /// Whether [`Self::load`] has ever failed.
    pub(crate) fn has_load_failed(&self) -> bool {
        self.has_load_failed.load(Ordering::Relaxed)
    }

    pub fn journal(&self) -> &Arc<Journal> {
        self.group.journal()
    }

    pub fn group(&self) -> &Arc<Group> {
        &self.group
    }

    /// Stops the group if this replica had no proposals since `before` and received nothing from other replicas for
    /// `idle_for`.
    pub fn stop_if_idle(self: &Arc<Self>, before: Timestamp, idle_for: Duration) {
        let (is_idle, is_stopped) =
            self.look_at_actor(|actor| (actor.is_idle_since(before), actor.is_stopped()));
        if is_idle {
            // A lagging follower catches up only while the leader's group runs.
            if self.group.is_fully_replicated() {
                self.post(Event::Idle);
            }
        } else if is_stopped
            && self.group.is_running()
            && !self.group.had_message_within(idle_for)
            && self.group.is_fully_replicated()
        {
            let this = self.clone();
            in_background(async move {
                this.group.stop().await;
                this.running_groups.remove(this.uid());
            });
        }
    }

    /// Starts an election if the shard has no leader and it is this replica's turn. Stops leading if leadership was
    /// lost. Returns immediately.
    pub fn update_leadership(self: &Arc<Self>) {
        let leadership = self.group.leadership();
        leadership.check_quorum();
        if leadership.gives_way() {
            self.post(Event::DiskStalled);
        }
        if leadership.is_lost() {
            self.post(Event::LeadershipLost);
        }
        // Also after a loss: an actor that never led, as when the replica only handed the shard on, does not stop the group.
        if leadership.should_campaign() {
            self.post(Event::Lead);
        }
    }

    /// Deletes the shard and all its data. Returns after the disk space is freed, because users delete streams to make room
    /// on a full disk.
    pub async fn destroy(self: &Arc<Self>) -> Result<(), LogError> {
        self.post(Event::Destroyed);
        let destroyed = self.group.destroy().await;
        self.running_groups.remove(self.uid());
        destroyed?;
        let store = Arc::clone(self.group.journal().store());
        let release = move || Ok(store.release()?);
        self.group.journal().read_blocking(release).await
    }

    /// Marks the shard as deleted, without touching its data.
    pub fn mark_destroyed(self: &Arc<Self>) {
        self.group.journal().mark_destroyed();
        self.post(Event::Destroyed);
    }

    fn stopped(self: &Arc<Self>) {
        // Unregister before the actor sees the event, because the next start registers the group again.
        self.running_groups.remove(self.uid());
        self.post(Event::Stopped);
    }

    /// Reads the state of the actor. Then processes the events that other tasks have posted while the actor was locked.
    pub(crate) fn look_at_actor<T>(self: &Arc<Self>, look: impl FnOnce(&Actor) -> T) -> T {
        let seen = look(&self.actor.lock());
        self.drain_inbox();
        seen
    }

    /// Posts an event, and processes the inbox unless another task does.
    fn post(self: &Arc<Self>, event: Event) {
        self.inbox.lock().push_back(event);
        self.drain_inbox();
    }

    /// Posts an append. If the shard's last entry had several, it waits for others in the [`BatchWindow`].
    /// A single producer does not wait.
    fn post_batched(self: &Arc<Self>, event: Event) {
        let waiting = {
            let mut inbox = self.inbox.lock();
            inbox.push_back(event);
            inbox.len()
        };
        if waiting > 1 {
            self.batch_window.note_joined();
        } else if self.is_batching.load(Ordering::Relaxed) {
            self.batch_window.add(self);
        } else {
            self.drain_inbox();
        }
    }

    pub(crate) fn drain_inbox(self: &Arc<Self>) {
        // The task that holds the actor checks the inbox again after it releases the lock, so no event is left behind.
        while !self.inbox.lock().is_empty() {
            let Some(mut actor) = self.actor.try_lock() else {
                return;
            };
            self.process_events(&mut actor);
        }
    }

    fn process_events(self: &Arc<Self>, actor: &mut Actor) {
        loop {
            // One by one, so that the inbox keeps its memory.
            let next_event = || self.inbox.lock().pop_front();
            let mut events = std::iter::from_fn(next_event).peekable();
            if events.peek().is_none() {
                return;
            }
            let now = self.shared.clock.now();
            for event in events.take(EVENTS_PER_DECISION_MAX) {
                actor.handle(event, now);
            }
            let recent = |token| {
                let numbers = self
                    .group
                    .journal()
                    .with_shard(|shard| shard.recent.find(token));
                numbers.flatten()
            };
            let context = Context {
                now,
                recent: &recent,
                is_now_confirmed: &|| self.shared.clock.is_confirmed(),
            };
            while let Some(action) = actor.next_action(&context) {
                self.perform(action);
            }
            self.is_batching
                .store(actor.is_batching(), Ordering::Relaxed);
        }
    }

    /// Executes an action of the actor. Never waits.
    fn perform(self: &Arc<Self>, action: Action) {
        let this = self.clone();
        match action {
            Action::Propose { ticket, builder } => self.group.propose(builder, move |outcome| {
                let outcome =
                    outcome.ok_or_else(|| Failure::of_log(this.group.journal().last_failure()));
                this.post(Event::ProposalFinished { ticket, outcome });
            }),
            Action::Start => {
                self.running_groups.add(self);
                in_background(async move {
                    let started = this.group.start().await;
                    // Callers only learn that the outcome is unknown, so the cause is logged here.
                    let shard = this.uid();
                    let faults = &this.shared.faults;
                    match &started {
                        Ok(_) | Err(LogError::NotLeader { .. }) => faults.note_start(shard),
                        Err(error) => {
                            tracing::warn!(%shard, %error, "failed to start leading shard");
                            faults.note_failed_start(shard, error);
                        }
                    }
                    this.post(Event::Started(started));
                });
            }
            Action::Stop => {
                in_background(async move {
                    this.group.stop().await;
                    this.stopped();
                });
            }
            Action::StopFailed => {
                in_background(async move {
                    this.group.stop_failed().await;
                    this.stopped();
                });
            }
        }
    }
}

fn copy_bytes(record: &mut Record) {
    record.data = Bytes::copy_from_slice(&record.data);
    record.partition_key = record.partition_key.as_deref().map(Into::into);
}

/// Events that the actor takes before it acts. Other threads may keep adding more.
const EVENTS_PER_DECISION_MAX: usize = 4_096;

impl fmt::Debug for ShardHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardHandle")
            .field("uid", &self.uid())
            .finish_non_exhaustive()
    }
}
