//! Executes requests on the state of one internal shard, and writes their changes to its log.
//!
//! Requests execute in memory, one after another. A background task appends their changes: all that arrived while the
//! previous append was written go into the next one. Each request gets its response when its append is committed.

use std::sync::{Arc, Mutex, MutexGuard, TryLockError};
use std::time::Duration;

use anabranch_domain::{Record, Timestamp};
use anabranch_process::Clock;
use anabranch_shard_api::{StateError, StateRequest, StateResponse};
use prometheus::IntGauge;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout_at};
use tracing::{debug, info, warn};

use crate::load::{StoredState, read_log};
use crate::log::StateLog;
use crate::log_index::LogIndex;
use crate::machine::{ATOMIC_BYTES_MAX, Change, Restore, StateMachine, Values};
use crate::record::Stored;

/// The most bytes of changes in one append. A single request may be larger.
const APPEND_BYTES_MAX: u64 = 4 << 20;
/// For compaction, an append rewrites as many bytes of old records as it adds new ones, within these bounds.
const REWRITE_BYTES_MIN: u64 = 64 << 10;
const REWRITE_BYTES_MAX: u64 = 2 << 20;
/// How often expired keys are removed.
const EXPIRE_INTERVAL: Duration = Duration::from_mins(1);
/// The state is dropped from memory after this time without a request. The next request reads the log again.
const IDLE_MAX: Duration = Duration::from_mins(10);

/// The state of one internal shard.
#[derive(Clone)]
pub struct ReplicatedState {
    log: Arc<dyn StateLog>,
    restore: Arc<dyn Restore>,
    clock: Arc<dyn Clock>,
    size: IntGauge,
    /// The async lock lets one request load the state while the others wait.
    loaded: Arc<tokio::sync::Mutex<Option<Arc<Loaded>>>>,
}

/// State that was read from the log.
struct Loaded {
    /// `None` after a failure, or after the state was idle.
    ///
    /// This is the lock of the standard library, because its poisoning discards a state that a panic has left half changed.
    state: Mutex<Option<State>>,
    has_requests: Notify,
}

struct State {
    size: StateSize,
    machine: Box<dyn StateMachine>,
    values: Values,
    index: LogIndex,
    /// The ordinal of the next record.
    next_ordinal: u64,
    /// Executed requests whose changes are not in an append yet.
    executed: Vec<ExecutedRequest>,
}

struct ExecutedRequest {
    changes: Vec<Change>,
    committed: oneshot::Sender<Result<(), StateError>>,
}

/// An append that is being written.
struct PendingAppend {
    first_ordinal: u64,
    /// Empty if the requests changed nothing. The leader must be confirmed all the same.
    records: Vec<Record>,
    requests: Vec<ExecutedRequest>,
}

impl ReplicatedState {
    /// `size` is the size of all states in the memory of this process, in bytes.
    pub fn new(
        log: Arc<dyn StateLog>,
        restore: Arc<dyn Restore>,
        clock: Arc<dyn Clock>,
        size: IntGauge,
    ) -> Self {
        Self {
            log,
            restore,
            clock,
            size,
            loaded: Arc::default(),
        }
    }

    /// Executes a request. Returns after its changes are committed.
    pub async fn execute(&self, request: StateRequest) -> Result<StateResponse, StateError> {
        self.log.check_leading()?;
        let request = Arc::new(request);
        loop {
            let loaded = self.loaded().await?;
            let now = self.clock.now();
            let at_once = if self.restore.is_short(&request) {
                loaded.try_execute(&request, now)
            } else {
                None
            };
            let execution = if let Some(execution) = at_once {
                execution
            } else {
                let executing = Arc::clone(&loaded);
                let request = Arc::clone(&request);
                let execute = move || executing.execute(executing.lock(), &request, now);
                run(&*self.log, execute).await?
            };
            let Some(result) = execution else {
                // The state was discarded in the meantime.
                continue;
            };
            let uncommitted = result?;
            uncommitted
                .committed
                .await
                .unwrap_or_else(|_| Err(stopped()))?;
            return Ok(uncommitted.response);
        }
    }

    /// Returns the state in memory, and reads it from the log first if there is none.
    async fn loaded(&self) -> Result<Arc<Loaded>, StateError> {
        let mut slot = Arc::clone(&self.loaded).lock_owned().await;
        if let Some(loaded) = slot.as_ref().filter(|loaded| loaded.is_usable()) {
            return Ok(Arc::clone(loaded));
        }
        // The task continues if its request times out. Otherwise a large state would never be loaded.
        let this = self.clone();
        let loading = tokio::spawn(async move {
            let loaded = Arc::new(Loaded {
                state: Mutex::new(Some(this.load().await?)),
                has_requests: Notify::new(),
            });
            *slot = Some(Arc::clone(&loaded));
            tokio::spawn(write_changes(Arc::clone(&loaded), this.log, this.clock));
            Ok(loaded)
        });
        loading.await.map_err(|_| stopped())?
    }

    async fn load(&self) -> Result<State, StateError> {
        let started = Instant::now();
        let StoredState {
            values,
            index,
            next_ordinal,
        } = read_log(&*self.log).await?;
        let restore = Arc::clone(&self.restore);
        let (machine, values) = run(&*self.log, move || (restore.restore(&values), values)).await?;
        let machine = machine?;
        info!(keys = values.len(), took = ?started.elapsed(), "read the state from its log");
        let mut size = StateSize {
            total: self.size.clone(),
            own: 0,
        };
        size.set(index.needed_bytes());
        Ok(State {
            size,
            machine,
            values,
            index,
            next_ordinal,
            executed: Vec::new(),
        })
    }
}

/// Runs `work`, which may take milliseconds, on a blocking thread.
async fn run<T: Send + 'static>(
    log: &dyn StateLog,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, StateError> {
    if !log.may_block() {
        return Ok(work());
    }
    // A join error means that the work has panicked, or that the runtime is shutting down.
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| stopped())
}

fn stopped() -> StateError {
    StateError::OutcomeUnknown("the server is stopping, or the state has failed".to_owned())
}

/// Receives the result of the append that contains the changes of a request.
type Committed = oneshot::Receiver<Result<(), StateError>>;
/// `None` if the state was discarded.
type Execution = Option<Result<Uncommitted, StateError>>;

/// A response that may be sent only when the changes of its request are committed.
struct Uncommitted {
    response: StateResponse,
    committed: Committed,
}

impl Loaded {
    /// A panic may have left the state half changed, so it is discarded. The requests that wait for an append then fail.
    fn lock(&self) -> MutexGuard<'_, Option<State>> {
        self.state.lock().unwrap_or_else(|poisoned| {
            let mut state = poisoned.into_inner();
            *state = None;
            state
        })
    }

    /// Does not wait for a request that is being executed, which would block an async thread.
    fn is_usable(&self) -> bool {
        match self.state.try_lock() {
            Ok(state) => state.is_some(),
            Err(TryLockError::WouldBlock) => true,
            Err(TryLockError::Poisoned(_)) => false,
        }
    }

    /// Executes a request on the current thread. `None` if that could take long: another request is being executed, or the
    /// state has large values.
    fn try_execute(&self, request: &StateRequest, now: Timestamp) -> Option<Execution> {
        let guard = self.state.try_lock().ok()?;
        let is_slow = (guard.as_ref()).is_some_and(|state| state.machine.has_large_values());
        (!is_slow).then(|| self.execute(guard, request, now))
    }

    /// Executes a request in memory.
    fn execute(
        &self,
        mut guard: MutexGuard<'_, Option<State>>,
        request: &StateRequest,
        now: Timestamp,
    ) -> Execution {
        let state = guard.as_mut()?;
        let executed = match state.machine.execute(request, &state.values, now) {
            Ok(executed) => executed,
            Err(error) => return Some(Err(error)),
        };
        let committed = state.add(executed.changes);
        drop(guard);
        self.has_requests.notify_one();
        Some(Ok(Uncommitted {
            response: executed.response,
            committed,
        }))
    }

    /// Removes what has expired.
    fn expire(&self, now: Timestamp) {
        if let Some(state) = self.lock().as_mut() {
            let expired = state.machine.expire(&state.values, now);
            if !expired.is_empty() {
                // No caller waits for the result.
                drop(state.add(expired));
                self.has_requests.notify_one();
            }
        }
    }

    /// Discards the state, and fails all requests that wait for an append.
    fn discard(&self, error: &StateError) {
        let state = self.lock().take();
        for request in state.into_iter().flat_map(|state| state.executed) {
            request.respond(Err(error.clone()));
        }
    }

    /// Discards the state unless a request waits. Returns whether it did.
    fn discard_if_idle(&self) -> bool {
        let mut state = self.lock();
        let is_idle = state.as_ref().is_none_or(|state| state.executed.is_empty());
        if is_idle {
            *state = None;
        }
        is_idle
    }
}

impl ExecutedRequest {
    fn respond(self, result: Result<(), StateError>) {
        let result = match result {
            // A request without changes can be repeated safely.
            Err(StateError::OutcomeUnknown(text)) if self.changes.is_empty() => {
                Err(StateError::Unavailable(text))
            }
            result => result,
        };
        // The caller may be gone.
        let _ = self.committed.send(result);
    }
}

/// What one state contributes to the gauge of the size of all states.
struct StateSize {
    total: IntGauge,
    own: i64,
}

impl StateSize {
    fn set(&mut self, bytes: u64) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.total.add(bytes - self.own);
        self.own = bytes;
    }
}

impl Drop for StateSize {
    fn drop(&mut self) {
        self.total.sub(self.own);
    }
}

impl State {
    /// Applies the changes of a request to the values, and queues them for the next appends.
    fn add(&mut self, changes: Vec<Change>) -> Committed {
        for Change { key, value } in &changes {
            match value {
                Some(value) => self.values.insert(key.clone(), value.clone()),
                None => self.values.remove(key),
            };
        }

        let mut part = Vec::new();
        let mut bytes = 0;
        for change in changes {
            bytes += change.stored_len();
            if bytes > ATOMIC_BYTES_MAX && !part.is_empty() {
                // If this part fails, so does the last one, for which the caller waits.
                drop(self.queue(std::mem::take(&mut part)));
                bytes = change.stored_len();
            }
            part.push(change);
        }
        self.queue(part)
    }

    fn queue(&mut self, changes: Vec<Change>) -> Committed {
        let (committed, receiver) = oneshot::channel();
        self.executed.push(ExecutedRequest { changes, committed });
        receiver
    }

    /// Takes the executed requests that fit into one append. `None` if there are none.
    fn next_append(&mut self) -> Option<PendingAppend> {
        let mut bytes = 0;
        let fitting = self.executed.iter().take_while(|request| {
            let is_first = bytes == 0;
            bytes += request.changes.iter().map(Change::stored_len).sum::<u64>();
            is_first || bytes <= APPEND_BYTES_MAX
        });
        let count = fitting.count();
        let requests: Vec<_> = self.executed.drain(..count).collect();
        if requests.is_empty() {
            return None;
        }

        let first_ordinal = self.next_ordinal;
        let mut records = Vec::new();
        for change in requests.iter().flat_map(|request| &request.changes) {
            self.record(first_ordinal, change.clone(), &mut records);
        }
        if !records.is_empty() {
            // Old records are written again only if no other request waits. Its changes are in the values already, and
            // writing them now would separate them from its other changes.
            if self.executed.is_empty() {
                let outdated = self.index.outdated(
                    first_ordinal,
                    bytes.clamp(REWRITE_BYTES_MIN, REWRITE_BYTES_MAX),
                );
                for key in outdated {
                    let value = self.values.get(&key).cloned();
                    self.record(first_ordinal, Change { key, value }, &mut records);
                }
            }
            let since = self.index.needed_since().unwrap_or(Timestamp::EPOCH);
            records.push(Stored::NeededSince(since).encode());
        }

        self.next_ordinal += records.len() as u64;
        self.size.set(self.index.needed_bytes());
        Some(PendingAppend {
            first_ordinal,
            records,
            requests,
        })
    }

    /// Encodes a change as the next of `records`, and notes it in the index.
    fn record(&mut self, first_ordinal: u64, change: Change, records: &mut Vec<Record>) {
        let ordinal = first_ordinal + records.len() as u64;
        let key = change.key.clone();
        let is_set = change.value.is_some();
        let record = Stored::Change(change).encode();
        let bytes = record.data.len() as u64;
        if is_set {
            self.index.set(ordinal, &key, bytes);
        } else {
            self.index.delete(&key);
        }
        records.push(record);
    }
}

/// Discards a state when its writer ends, also by a panic. Otherwise later requests would wait for an append forever.
struct DiscardOnDrop<'a>(&'a Loaded);

impl Drop for DiscardOnDrop<'_> {
    fn drop(&mut self) {
        self.0.discard(&stopped());
    }
}

/// Appends the changes of executed requests until the state is discarded.
async fn write_changes(loaded: Arc<Loaded>, log: Arc<dyn StateLog>, clock: Arc<dyn Clock>) {
    let _discard = DiscardOnDrop(&loaded);
    let mut last_request = Instant::now();
    let mut next_expiry = Instant::now() + EXPIRE_INTERVAL;
    loop {
        let requested = timeout_at(next_expiry, loaded.has_requests.notified()).await;
        if requested.is_ok() {
            last_request = Instant::now();
        } else if last_request.elapsed() >= IDLE_MAX && loaded.discard_if_idle() {
            debug!("state was idle and left the memory");
            return;
        }

        if Instant::now() >= next_expiry {
            let expiring = Arc::clone(&loaded);
            let now = clock.earliest();
            if run(&*log, move || expiring.expire(now)).await.is_err() {
                return;
            }
            next_expiry = Instant::now() + EXPIRE_INTERVAL;
        }

        while let Some(append) = with_state(&loaded, &*log, State::next_append)
            .await
            .flatten()
        {
            if let Err(error) = write(&loaded, &*log, append).await {
                return loaded.discard(&error);
            }
        }
    }
}

/// Runs `work` on the state. `None` if the state was discarded.
///
/// If a long request holds the lock, this waits on a blocking thread, because a shard pod may have one async thread for all its
/// shards.
async fn with_state<T: Send + 'static>(
    loaded: &Arc<Loaded>,
    log: &dyn StateLog,
    work: impl FnOnce(&mut State) -> T + Send + 'static,
) -> Option<T> {
    if let Ok(mut state) = loaded.state.try_lock() {
        return state.as_mut().map(work);
    }
    let loaded = Arc::clone(loaded);
    run(log, move || loaded.lock().as_mut().map(work))
        .await
        .ok()?
}

/// Writes an append and responds to its requests.
async fn write(
    loaded: &Arc<Loaded>,
    log: &dyn StateLog,
    append: PendingAppend,
) -> Result<(), StateError> {
    let PendingAppend {
        first_ordinal,
        records,
        requests,
    } = append;
    let written = if records.is_empty() {
        confirm(log, first_ordinal).await
    } else {
        let bytes = records.iter().map(|record| record.data.len() as u64).sum();
        let appended = log.append(first_ordinal, records).await;
        if let Ok(arrival) = appended {
            let note = move |state: &mut State| state.index.appended(first_ordinal, arrival, bytes);
            with_state(loaded, log, note).await;
        }
        appended.map(drop).map_err(StateError::from)
    };
    if let Err(error) = &written {
        warn!(%error, "changes of the state not written, reading it again");
    }
    for request in requests {
        request.respond(written.clone());
    }
    written
}

/// Fails unless this replica leads, and has read the whole log.
async fn confirm(log: &dyn StateLog, next_ordinal: u64) -> Result<(), StateError> {
    if log.confirm().await? == next_ordinal {
        Ok(())
    } else {
        Err(StateError::Unavailable(
            "another replica led in the meantime".to_owned(),
        ))
    }
}

#[cfg(test)]
#[path = "replicated_test.rs"]
mod replicated_test;
