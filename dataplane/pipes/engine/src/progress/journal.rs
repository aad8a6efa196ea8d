//! Writes the [`Ledger`] of a pipe to the server.
//!
//! **Invariant:** each write requires the lease that the worker runs under, and the revision that the last write left. So a worker
//! that lost its lease changes nothing, and neither does a write that arrives after a later one.
//!
//! **Invariant:** each write has the counts of the worker's share. The ledger counts delivered and expired records. The others are counted
//! before they are finished there, and read after the positions. So a stored position covers no record that is not counted.
//!
//! **Invariant:** each write of a mirror has its witnesses, which are read after the positions too. Each write of a replay
//! follows a write of them.
//!
//! The workers of a pipe share the plan and the inferred columns. A write of these also requires their last known value.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anabranch_client::CallError;
use anabranch_pipe_api::pipe_state::{COLUMNS, FILES, LEASES, PipeEntries, PipeLease, WINDOWS};
use anabranch_pipes_records::DeliveryError;
use anabranch_pipes_targets::{AcknowledgedCopy, ShardStates, StoredEntry};
use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use crate::model::assignment::LOST_AFTER;
use crate::progress::ledger::{Changes, Ledger};
use crate::state::pipe_state::{PipeState, REVISIONS, WITNESSES};
use crate::state::stored::Plan;
use crate::status::report::PipeReport;
use crate::tasks::Stop;

/// How often changed positions are stored. After a crash, at most this much is sent again.
pub(crate) const STORE_INTERVAL: Duration = Duration::from_secs(1);
const BACKOFF: Duration = Duration::from_millis(250);

/// The right to write the entries of a pipe.
#[derive(Debug)]
pub(crate) struct Owner {
    pub(crate) state: PipeState,
    pub(crate) pipe: String,
    pub(crate) lease: PipeLease,
    /// The index of this worker's share. `None` if it has all shards.
    pub(crate) share: Option<usize>,
}

/// An entry, and the value that it must have for a write to succeed.
#[derive(Debug)]
pub(crate) struct Guard {
    key: String,
    expected: Value,
}

impl Owner {
    /// Writes entries in place of `revision`, or of whatever an earlier write with this lease has left. Fails after the time in
    /// which another worker would take over. Returns false if the entry of `guard` has neither its expected nor its new value.
    pub(crate) async fn write(
        &self,
        revision: &mut Value,
        guard: Option<Guard>,
        mut entries: PipeEntries,
    ) -> Result<bool, Stop> {
        // JSON numbers of up to 53 bits are exact everywhere.
        let next = json!(fastrand::u64(..1 << 53));
        entries.insert(self.revision_key(), next.clone());

        let mut last_error = None;
        let writing = async {
            while *revision != next {
                match self.attempt(revision, guard.as_ref(), &entries).await {
                    Ok(Some(mut stored)) => {
                        *revision = stored.remove(&self.revision_key()).unwrap_or_default();
                        if let Some(Guard { key, expected }) = &guard
                            && let found = stored.remove(key).unwrap_or_default()
                            && found != *expected
                        {
                            return Ok(*revision == next || entries.get(key) == Some(&found));
                        }
                    }
                    Ok(None) => return Err(Stop::LeaseLost),
                    Err(error) if error.is_transient() => {
                        last_error = Some(error);
                        sleep(BACKOFF).await;
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            Ok(true)
        };

        let written = timeout(LOST_AFTER, writing).await;
        written.unwrap_or_else(|_| {
            let silent = || Stop::Problem("the server does not store the position".to_owned());
            Err(last_error.map_or_else(silent, Stop::from))
        })
    }

    /// Tries one write. Returns the revision and the guarded entry as they are stored afterwards, or `None` if the lease is lost.
    async fn attempt(
        &self,
        revision: &Value,
        guard: Option<&Guard>,
        entries: &PipeEntries,
    ) -> Result<Option<PipeEntries>, CallError> {
        let lease_key = format!("{LEASES}{}", self.pipe);
        let lease = json!(self.lease);
        let mut conditions = PipeEntries::from([
            (lease_key.clone(), lease.clone()),
            (self.revision_key(), revision.clone()),
        ]);
        conditions.extend(guard.map(|guard| (guard.key.clone(), guard.expected.clone())));
        let keys: Vec<String> = conditions.keys().cloned().collect();

        if self.state.store.write(conditions, entries.clone()).await? {
            let written = |key: String| entries.get(&key).cloned().map(|value| (key, value));
            return Ok(Some(keys.into_iter().filter_map(written).collect()));
        }
        let stored = self.state.store.list(keys).await?;
        Ok((stored.get(&lease_key) == Some(&lease)).then_some(stored))
    }

    fn revision_key(&self) -> String {
        match self.share {
            None | Some(0) => format!("{REVISIONS}{}", self.pipe),
            Some(share) => format!("{REVISIONS}{}/{share}", self.pipe),
        }
    }
}

/// The counts of a worker's share, and the key of their entry.
#[derive(Debug)]
pub(crate) struct Counter {
    pub(crate) report: Arc<PipeReport>,
    pub(crate) key: String,
}

/// The ledger of a run, together with the right to store it.
#[derive(Debug)]
pub(crate) struct Journal {
    owner: Owner,
    ledger: Mutex<Ledger>,
    counter: Counter,
    /// Locked during a write. The callers that wait for the lock share the next write.
    revision: tokio::sync::Mutex<Value>,
    /// When the last successful write began. The worker had its lease then.
    written_at: Mutex<Option<Instant>>,
    /// Whether a change of the plan may be stored, although its write has not succeeded.
    is_plan_unknown: AtomicBool,
    /// The stored columns, as last read or written.
    columns: tokio::sync::Mutex<Value>,
    has_witnesses: bool,
    /// Only for the replay of a mirror: the journal that stores the witnesses. With two writers, a slow write could replace a later one.
    mirror: Option<Arc<Self>>,
}

impl Journal {
    pub(crate) fn new(owner: Owner, mut ledger: Ledger, counter: Counter, revision: Value) -> Self {
        ledger.count_from(*counter.report.totals.lock().own());
        Self {
            owner,
            ledger: Mutex::new(ledger),
            counter,
            revision: revision.into(),
            written_at: Mutex::new(None),
            is_plan_unknown: AtomicBool::new(false),
            columns: Value::Null.into(),
            has_witnesses: false,
            mirror: None,
        }
    }

    /// Makes this the journal of a replay, which runs beside the `live` journal of its pipe.
    pub(crate) fn beside(mut self, live: &Arc<Self>) -> Self {
        self.mirror = live.has_witnesses.then(|| Arc::clone(live));
        self
    }

    /// Continues the stored witnesses of a mirror, and adds them to each write from now on.
    pub(crate) async fn resume_witnesses(&mut self) -> Result<(), Stop> {
        let generation = self.owner.lease.generation;
        let stored = self
            .owner
            .state
            .witnesses(&self.owner.pipe, generation)
            .await?;
        let report = &self.counter.report;
        report.witnesses.lock().resume(generation, stored);
        self.has_witnesses = true;
        Ok(())
    }

    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    /// Returns when all changes so far are stored. Without changes, it writes nothing.
    pub(crate) async fn flush(&self) -> Result<(), Stop> {
        let needed = self.ledger().version();
        let mut revision = self.revision.lock().await;
        loop {
            let Some(changes) = self.ledger().changes(needed) else {
                return Ok(());
            };

            // If the plan was removed, another worker may have stored its own since.
            let has_plan = self.is_shared() && changes.entries.contains_key(&self.key(FILES, ""));
            if has_plan && self.is_plan_unknown.swap(true, Relaxed) {
                return Err(Stop::Stopped);
            }

            self.write(&mut revision, &changes).await?;
            self.is_plan_unknown.store(false, Relaxed);
            self.ledger().stored(&changes);
            if changes.is_complete {
                return Ok(());
            }
        }
    }

    /// Fails if the worker has lost its lease.
    pub(crate) async fn confirm_lease(&self) -> Result<(), Stop> {
        // The write fills in the counts.
        self.ledger().set(self.counter.key.clone(), Value::Null);
        self.flush().await
    }

    /// Whether a write has shown within the last `age` that the worker has its lease.
    pub(crate) fn is_confirmed_within(&self, age: Duration) -> bool {
        self.written_at.lock().is_some_and(|at| at.elapsed() < age)
    }

    /// Writes changes, and the counts with them.
    async fn write(&self, revision: &mut Value, changes: &Changes) -> Result<(), Stop> {
        let mut entries = changes.entries.clone();
        let mut totals = *self.counter.report.totals.lock().own();
        totals.raise_to(&changes.totals);
        entries.insert(self.counter.key.clone(), json!(totals));
        if self.has_witnesses {
            entries.extend(self.witness_entries(Some(changes)));
        }
        if let Some(mirror) = &self.mirror {
            mirror.write_witnesses().await?;
        }
        let began = Instant::now();
        self.owner.write(revision, None, entries).await?;
        *self.written_at.lock() = Some(began);
        self.counter.report.totals.lock().own().raise_to(&totals);
        Ok(())
    }

    async fn write_witnesses(&self) -> Result<(), Stop> {
        let mut revision = self.revision.lock().await;
        let entries = self.witness_entries(None);
        self.owner.write(&mut revision, None, entries).await?;
        Ok(())
    }

    /// `changes` has the positions of the same write.
    fn witness_entries(&self, changes: Option<&Changes>) -> PipeEntries {
        let mut witnesses = self.counter.report.witnesses.lock().clone();
        witnesses.is_settled = changes.is_some_and(|changes| self.ledger().ends_with(changes));
        PipeEntries::from([(self.key(WITNESSES, ""), json!(witnesses))])
    }

    pub(crate) fn generation(&self) -> u64 {
        self.owner.lease.generation
    }

    /// Whether other workers run other shards of the pipe.
    pub(crate) fn is_shared(&self) -> bool {
        self.owner.share.is_some()
    }

    /// Stores a plan, and all changes before it. Returns false while another worker has one: a pipe has at most one plan.
    pub(crate) async fn store_plan(&self, plan: &Plan) -> Result<bool, Stop> {
        if self.is_shared() && !self.ledger().has_plan() {
            self.flush().await?;
            let key = self.key(FILES, "");
            let no_plan = Guard {
                key,
                expected: Value::Null,
            };
            if !self.swap(no_plan, json!(plan)).await? {
                return Ok(false);
            }
        }
        self.ledger().set_plan(Some(plan.clone()));
        self.flush().await.map(|()| true)
    }

    /// Replaces an entry that the workers share. Returns false if it has another value.
    async fn swap(&self, guard: Guard, value: Value) -> Result<bool, Stop> {
        let entries = PipeEntries::from([(guard.key.clone(), value)]);
        let mut revision = self.revision.lock().await;
        self.owner.write(&mut revision, Some(guard), entries).await
    }

    fn key(&self, prefix: &str, rest: &str) -> String {
        format!("{prefix}{}{rest}", self.owner.pipe)
    }

    async fn get(&self, key: String) -> Result<Option<StoredEntry>, DeliveryError> {
        let stored = self
            .owner
            .state
            .entry(&key)
            .await
            .map_err(|error| DeliveryError::Target(error.to_string()))?;
        Ok(stored.map(|value| StoredEntry { key, value }))
    }

    /// Stores an entry. After an error it may still be stored, so the target has to read it again.
    async fn put(&self, key: String, value: Value) -> Result<(), DeliveryError> {
        self.ledger().set(key, value);
        self.flush().await.map_err(|_| DeliveryError::Superseded)
    }
}

#[async_trait]
impl ShardStates for Journal {
    fn acknowledged(&self, copies: &[AcknowledgedCopy]) {
        let mut witnesses = self.counter.report.witnesses.lock();
        for copy in copies {
            witnesses.acknowledged(*copy);
        }
    }

    fn returned(&self, count: u64) {
        self.counter.report.skipped.returned.add(count);
    }

    async fn load(&self, shard_key: &str) -> Result<Option<StoredEntry>, DeliveryError> {
        self.get(self.key(WINDOWS, &format!("/{shard_key}"))).await
    }

    async fn store(&self, shard_key: &str, state: Value) -> Result<(), DeliveryError> {
        let key = self.key(WINDOWS, &format!("/{shard_key}"));
        self.put(key, state).await
    }

    async fn load_columns(&self) -> Result<Option<StoredEntry>, DeliveryError> {
        let mut known = self.columns.lock().await;
        let stored = self.get(self.key(COLUMNS, "")).await?;
        *known = json!(stored.as_ref().map(|entry| &entry.value));
        Ok(stored)
    }

    async fn store_columns(&self, columns: Value) -> Result<(), DeliveryError> {
        let mut known = self.columns.lock().await;
        let guard = Guard {
            key: self.key(COLUMNS, ""),
            expected: known.clone(),
        };
        if !matches!(self.swap(guard, columns.clone()).await, Ok(true)) {
            return Err(DeliveryError::Superseded);
        }
        *known = columns;
        Ok(())
    }
}
