//! One shard's log: its entries on disk, the newest of them in memory, and the position of the last applied one.
//!
//! The group writes it. Readers share it and see applied entries only. It needs a few hundred bytes of memory until
//! its first use, which loads it from the last entry on disk.

pub(crate) mod pod_loop;
pub(crate) mod recovery;
mod replica_handle;

use std::fmt;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Wake;

use anabranch_domain::tiering::ColdRange;
use anabranch_domain::{HighWatermark, InitialState, ShardUid, Timestamp};
use anabranch_store::entry::{Entry, EntryPosition, Envelope};
use anabranch_store::keys::{LogKey, RaftItem, RaftKey};
use anabranch_store::{Family, LogError, Order, Store, StoreError, WriteSet, commit, run_blocking};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use self::pod_loop::PodLoop;
pub(crate) use self::replica_handle::ReplicaHandle;
use crate::core::log_state::LogState;
use crate::core::replica::{Owner, Replica};
use crate::values::divergence::Divergence;
use crate::values::leader_history::LeaderHistory;
use crate::values::message_size::MessageSize;
use crate::values::shard_start;
use crate::values::stored::{ShardSnapshot, encode_position};

/// What a load of the recent appends does at a damaged entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IfDamaged {
    Fail,
    /// Loads only the tokens of the entries after the damaged one.
    SkipOlder,
}

/// Lets the core wake all callers that wait for one replica, with one waker.
#[derive(Default)]
struct Waiters(Notify);

impl Wake for Waiters {
    fn wake(self: Arc<Self>) {
        self.0.notify_waiters();
    }
}

/// One shard's log. Its replica stays in the loop until this is dropped.
///
/// A closure that reads or changes the state runs inside the loop. It must not use a journal, also not that of another shard.
pub struct Journal {
    shard: ShardUid,
    initial_state: Mutex<InitialState>,
    pub(crate) pod_loop: Arc<PodLoop>,
    /// The place of the replica in the loop.
    pub(crate) slot: usize,
    /// Held during a load or a rewind: one at a time.
    loading: Arc<tokio::sync::Mutex<()>>,
    rewinds: AtomicU64,
    readers: Arc<Waiters>,
    watchers: Arc<Waiters>,
    is_destroyed: AtomicBool,
}

impl Journal {
    /// Adds a replica of `shard` to `pod_loop`. Its log is not loaded yet.
    pub(crate) fn new(
        pod_loop: Arc<PodLoop>,
        shard: ShardUid,
        initial_state: InitialState,
        owner: Owner,
    ) -> Arc<Self> {
        Arc::new(Self {
            shard,
            initial_state: Mutex::new(initial_state),
            slot: pod_loop.change(|core| core.insert(shard, owner)),
            pod_loop,
            loading: Arc::default(),
            rewinds: AtomicU64::new(0),
            readers: Arc::default(),
            watchers: Arc::default(),
            is_destroyed: AtomicBool::new(false),
        })
    }

    pub(crate) fn look<T>(&self, look: impl FnOnce(&Replica) -> T) -> T {
        self.pod_loop.look(|core| look(core.replica(self.slot)))
    }

    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Replica) -> T) -> T {
        self.pod_loop.change(|core| core.change(self.slot, change))
    }

    /// Like [`Self::change`], for a change after which the shard may need an election.
    pub(crate) fn unsettle<T>(&self, change: impl FnOnce(&mut Replica) -> T) -> T {
        self.pod_loop.change(|core| {
            core.unsettle(self.shard);
            core.change(self.slot, change)
        })
    }

    /// Resolves after the next change of the replica.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> {
        let changed = self.watchers.0.notified();
        let waker = self.watchers.clone().into();
        (self.pod_loop).change(|core| core.wake_on_change(self.slot, waker));
        changed
    }

    /// Returns at once if more than `end` entries are applied. Otherwise waits for the next one, or until the log is unloaded.
    pub async fn wait_past(&self, end: u64) {
        let advanced = self.readers.0.notified();
        let waker = || self.readers.clone().into();
        if (self.pod_loop).change(|core| core.wake_past(self.slot, end, waker))
            && !self.is_destroyed()
        {
            advanced.await;
        }
    }

    /// Sets whether later entries are acknowledged from memory, before they are on stable storage.
    pub fn set_async_durability(&self, is_async: bool) {
        self.change(|replica| replica.has_async_durability = is_async);
    }

    pub fn has_async_durability(&self) -> bool {
        self.look(|replica| replica.has_async_durability)
    }

    pub fn shard(&self) -> ShardUid {
        self.shard
    }

    /// The state of the shard before its first entry.
    pub fn initial_state(&self) -> InitialState {
        *self.initial_state.lock()
    }

    /// Corrects the creation time of the shard to that of its first entry, which the leader sends. A replica that
    /// joins later may know another time from the catalog: for a child shard, it is set there when the last record of
    /// its parents is known.
    pub fn set_created_at(&self, time: Timestamp) {
        let initial_state = {
            let mut initial_state = self.initial_state.lock();
            initial_state.arrival_floor = time;
            *initial_state
        };
        self.with_mut(|state| state.set_initial_state(initial_state));
    }

    /// Whether the log contains no record and no phase change: only entries of the Raft group itself.
    pub fn is_unused(&self) -> bool {
        let initial_phase = self.initial_state().phase;
        let is_unused = self.with(|state| {
            state.entry_position.first_ordinal == 0 && state.entry_position.phase == initial_phase
        });
        is_unused == Some(true)
    }

    pub fn store(&self) -> &Arc<dyn Store> {
        &self.pod_loop.store
    }

    /// Reads the end of the log from disk, unless it is loaded.
    pub async fn load(&self) -> Result<(), LogError> {
        if self.is_destroyed() {
            return Err(LogError::Destroyed);
        }
        if self.is_loaded()? {
            return Ok(());
        }
        let _one_at_a_time = self.loading.lock().await;
        if self.is_loaded()? {
            return Ok(());
        }
        let store = self.store().clone();
        let shard = self.shard;
        let initial_state = self.initial_state();
        let found = self
            .read_blocking(move || recovery::load(&*store, shard, initial_state))
            .await?;
        if let Some(index) = found.orphans_from {
            tracing::warn!(%shard, index, "deleting log entries behind a gap");
            let mut set = WriteSet::new();
            set.delete_range(Family::Log, LogKey::from(shard, index));
            commit(&**self.store(), set).await?;
        }
        self.unsettle(|replica| replica.load(found.state));
        Ok(())
    }

    fn is_loaded(&self) -> Result<bool, LogError> {
        self.look(|replica| match replica.broken_invariant {
            Some(invariant) => Err(LogError::BrokenInvariant(invariant)),
            None => Ok(replica.log().is_some()),
        })
    }

    /// Drops the state in memory, so that the next use loads it from disk. A group that runs keeps it.
    pub fn unload(&self) {
        self.unsettle(Replica::unload);
    }

    /// Writes `set`, which deletes applied entries. The next use loads what is left. No other write may be in flight.
    pub(crate) async fn rewind(&self, set: WriteSet) -> Result<(), StoreError> {
        let no_load = self.loading.clone().lock_owned().await;
        self.unload();
        self.rewinds.fetch_add(1, Ordering::AcqRel);
        let (sender, written) = oneshot::channel();
        // The write holds the lock, because the caller may be cancelled.
        let done = move |result| {
            drop(no_load);
            let _ = sender.send(result);
        };
        self.store().submit(set, Box::new(done));
        written.await.unwrap_or(Err(StoreError::Closed))
    }

    /// How often this process has rewound the log, which deletes applied entries. After a rewind, an index may name another
    /// entry.
    pub fn rewinds(&self) -> u64 {
        self.rewinds.load(Ordering::Acquire)
    }

    /// How the committed entries differ from the leader's. `None` if no difference is known, or the log is not loaded.
    pub fn divergence(&self) -> Option<Divergence> {
        self.with(|state| state.divergence).flatten()
    }

    /// Loads the tokens of recent appends from the end of the log, unless they are loaded.
    pub(crate) async fn load_recent_appends(&self, if_damaged: IfDamaged) -> Result<(), LogError> {
        if self.with(|state| state.has_recent_appends) == Some(true) {
            return Ok(());
        }
        let store = self.store().clone();
        let shard = self.shard;
        let end = self.with(LogState::visible_end).unwrap_or(0);
        let recovery::RecoveredAppends { recent, damage } = self
            .read_blocking(move || recovery::recent_appends(&*store, shard, end))
            .await?;
        if let Some(damage) = damage.filter(|_| if_damaged == IfDamaged::Fail) {
            return Err(damage);
        }
        self.with_mut(|state| {
            state.shard.recent = recent;
            state.has_recent_appends = true;
        });
        Ok(())
    }

    /// Runs `read`, which reads the disk, on a thread that may block.
    pub async fn read_blocking<T, E>(
        &self,
        read: impl FnOnce() -> Result<T, E> + Send + 'static,
    ) -> Result<T, E>
    where
        T: Send + 'static,
        E: From<LogError> + Send + 'static,
    {
        let done = run_blocking(&**self.store(), read).await;
        done.map_err(LogError::from)?
    }

    /// Reads the state. `None` before the log is loaded, here and in the methods below.
    pub fn with<T>(&self, look: impl FnOnce(&LogState) -> T) -> Option<T> {
        self.look(|replica| replica.log().map(look))
    }

    pub fn with_mut<T>(&self, change: impl FnOnce(&mut LogState) -> T) -> Option<T> {
        self.unsettle(|replica| replica.log_mut().map(change))
    }

    /// Reads the state machine.
    pub fn with_shard<T>(
        &self,
        look: impl FnOnce(&anabranch_domain::ShardState) -> T,
    ) -> Option<T> {
        self.with(|state| look(&state.shard))
    }

    pub fn high_watermark(&self) -> Option<HighWatermark> {
        self.with(|state| HighWatermark {
            next_ordinal: state.shard.next_ordinal,
            last_arrival: state.shard.last_arrival,
            phase: state.shard.phase,
            end_index: state.visible_end(),
        })
    }

    /// Where the next entry is placed.
    pub fn entry_position(&self) -> Option<EntryPosition> {
        self.with(|state| state.entry_position)
    }

    /// The indexes of the entries that readers may see: not trimmed and applied.
    pub fn visible(&self) -> Option<Range<u64>> {
        self.with(|state| state.first_index()..state.visible_end())
    }

    /// The index before which a purge has removed the entries of the shard. 0 before the log is loaded.
    pub fn shard_start(&self) -> u64 {
        self.with(|state| state.shard_start).unwrap_or(0)
    }

    /// The entries before [`Self::visible`] that the bucket serves. `None` if there are none, or the log is not loaded.
    pub fn cold_range(&self) -> Option<ColdRange> {
        self.with(|state| state.cold).flatten()
    }

    /// Moves the trim horizon of the cold range forward, in memory. The range ends when all of it has expired. Returns whether
    /// it has changed.
    pub fn expire_cold(&self, before: Timestamp) -> bool {
        let is_changed = self.with_mut(|state| {
            let left = state
                .cold
                .filter(|cold| cold.newest >= before)
                .map(|cold| ColdRange {
                    expired_before: cold.expired_before.max(before),
                    ..cold
                });
            std::mem::replace(&mut state.cold, left) != left
        });
        is_changed == Some(true)
    }

    /// Notes that the entries of the cold range before `index` have expired. The next snapshot stores it.
    pub fn advance_cold_start(&self, index: u64) {
        self.with_mut(|state| {
            let end = state.first_index();
            let advanced = state.cold.map(|cold| ColdRange {
                start_index: cold.start_index.max(index),
                ..cold
            });
            state.cold = advanced.filter(|cold| cold.start_index < end);
        });
    }

    /// The first index of the entries in memory.
    pub fn tail_start(&self) -> Option<u64> {
        self.with(LogState::tail_start)
    }

    /// Passes the visible entries `from..to` to `take`, until it returns `false`. Passes none if `from` is not in
    /// memory.
    pub fn visit_tail(&self, from: u64, to: u64, mut take: impl FnMut(&Entry) -> bool) {
        self.with(|state| {
            for index in from..to.min(state.visible_end()) {
                match state.in_tail(index) {
                    Some(entry) if take(entry) => {}
                    _ => return,
                }
            }
        });
    }

    /// The first of the visible entries `indexes`, and a few megabytes of the next ones. Empty if the first is trimmed. Blocks.
    pub fn first_entries(&self, indexes: Range<u64>) -> Result<Vec<Entry>, LogError> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        self.visit_tail(indexes.start, indexes.end, |entry| {
            bytes += entry.payload().len();
            entries.push(entry.clone());
            bytes < 1 << 20
        });
        if entries.is_empty() {
            return self.read_message(indexes);
        }
        Ok(entries)
    }

    /// Reads the first of `indexes` from disk, and as many of the next as one message takes. Empty if the first is trimmed.
    /// Blocks.
    pub(crate) fn read_message(&self, indexes: Range<u64>) -> Result<Vec<Entry>, LogError> {
        if indexes.is_empty() {
            return Ok(Vec::new());
        }
        let mut entries = Vec::new();
        let mut size = MessageSize::default();
        let mut failure = None;
        let range = LogKey::between(self.shard, indexes.start, indexes.end);
        let mut visit = |key: &[u8], value| match recovery::decode(key, &value) {
            Ok(entry) if entry.key().index == indexes.start + entries.len() as u64 => {
                size.add(&entry);
                entries.push(entry);
                if size.is_full() {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            }
            other => {
                failure = other.err();
                ControlFlow::Break(())
            }
        };
        let scanned = self
            .store()
            .scan(Family::Log, &range, Order::Forward, &mut visit);
        if entries.is_empty() {
            // Only an error in the first entry is returned. An error in a later entry surfaces in the read that starts there.
            scanned?;
            failure.map_or(Ok(()), Err)?;
            self.check_trimmed(indexes.start)?;
        }
        Ok(entries)
    }

    /// The header of entry `index`, from memory or from disk. Blocks.
    pub fn envelope(&self, index: u64) -> Result<Option<Envelope>, LogError> {
        let in_memory = self.with(|state| state.in_tail(index).map(|entry| *entry.envelope()));
        if let Some(envelope) = in_memory.flatten() {
            return Ok(Some(envelope));
        }
        let key = LogKey::new(self.shard, index);
        let head = self.store().head(&key.encode())?;
        head.map(|bytes| Ok(Envelope::decode(key, &bytes)?))
            .transpose()
    }

    /// For an entry that is neither in memory nor on disk: `Ok` if it was trimmed, an error if it is missing.
    pub fn check_trimmed(&self, index: u64) -> Result<(), LogError> {
        match self.with(LogState::first_index) {
            Some(first) if index < first => Ok(()),
            Some(_) => Err(recovery::missing(self.shard, index).into()),
            None => Err(LogError::Reloading),
        }
    }

    /// The invariant whose violation has stopped this replica.
    pub fn broken_invariant(&self) -> Option<&'static str> {
        self.look(|replica| replica.broken_invariant)
    }

    /// The snapshot at the start of the trimmed log, for replicas that are further behind. `None` if nothing was
    /// trimmed, or more is trimmed meanwhile. Blocks.
    pub fn trimmed_snapshot(&self) -> Result<Option<ShardSnapshot>, LogError> {
        let ends = self.with(|state| (state.purged, state.first_index()));
        let Some((Some(purged), first)) = ends else {
            return Ok(None);
        };
        let next = self.envelope(first)?;
        // Without the next entry, the snapshot has the newest values. They are right only if nothing else was applied.
        let is_current = |state: &LogState| next.is_some() || state.applied == Some(purged);
        // The cold range ends where the log starts now.
        let is_current = |state: &LogState| {
            is_current(state) && (state.cold.is_none() || state.purged == Some(purged))
        };
        let snapshot = |state: &LogState| state.snapshot_at(purged, next.as_ref());
        Ok(self
            .with(|state| is_current(state).then(|| snapshot(state)))
            .flatten())
    }

    /// Writes the commit index, for a group that is about to stop.
    pub async fn store_commit_index(&self) -> Result<(), StoreError> {
        let Some(committed) = self.with(|state| state.committed).flatten() else {
            return Ok(());
        };
        let mut set = WriteSet::new();
        let value = encode_position(self.shard, committed);
        set.put_critical(Family::Raft, self.key(RaftItem::Committed), value);
        commit(&**self.store(), set).await
    }

    /// Whether the data of the shard is deleted, or about to be.
    pub fn is_destroyed(&self) -> bool {
        self.is_destroyed.load(Ordering::Acquire)
    }

    /// Makes all later loads fail with [`LogError::Destroyed`].
    pub fn mark_destroyed(&self) {
        self.is_destroyed.store(true, Ordering::Release);
    }

    /// Deletes all data of the shard.
    pub async fn destroy(&self) -> Result<(), StoreError> {
        self.mark_destroyed();
        self.readers.0.notify_waiters();
        let mut set = WriteSet::new();
        set.delete_range(Family::Log, LogKey::all(self.shard));
        set.delete_range(Family::Raft, RaftKey::all(self.shard));
        Divergence::add_deletion(&mut set, self.shard);
        LeaderHistory::add_deletion(&mut set, self.shard);
        shard_start::add_deletion(&mut set, self.shard);
        commit(&**self.store(), set).await?;
        self.unload();
        Ok(())
    }

    pub fn key(&self, item: RaftItem) -> [u8; RaftKey::LEN] {
        RaftKey::new(self.shard, item).encode()
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        self.pod_loop.change(|core| core.remove(self.slot));
    }
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Journal")
            .field("shard", &self.shard)
            .finish_non_exhaustive()
    }
}
