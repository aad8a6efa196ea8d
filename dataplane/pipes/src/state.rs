//! Reads and writes the state of pipes on the server. [`anabranch_wire::pipe_state`] lists the entries.
//!
//! An entry that cannot be read is an error, because a pipe without positions starts again.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use anabranch_client::{CallError, Kinesis, Operation};
use anabranch_consumers::PIPE_POSITIONS;
use anabranch_wire::pipe_state::{
    FILES, HEALTH, LEASES, ListPipeStateInput, ListPipeStateOutput, PAUSED, PipeEntries, PipeLease,
    SKIPPED, StoredPipeHealth, WINDOWS, WORKERS, WritePipeStateInput, WritePipeStateOutput,
};
use anabranch_wire::versioned_json::{Unreadable, decode};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::stored::{Plan, ReplayOrder, StoredPosition};

/// `revision/PIPE`: a random number that each write of the pipe's progress replaces.
pub(crate) const REVISIONS: &str = "revision/";
/// `columns/PIPE`: the columns that the pipe has inferred.
pub(crate) const COLUMNS: &str = "columns/";
/// `replay/PIPE`: a [`ReplayOrder`].
pub(crate) const REPLAYS: &str = "replay/";

/// A worker whose time is older than this, in milliseconds, does not keep a user from deleting its pipe.
const STALE_AFTER_MILLIS: i64 = 15_000;

/// A map with conditional writes.
#[async_trait]
pub(crate) trait StateStore: Debug + Send + Sync {
    async fn list(&self, prefixes: Vec<String>) -> Result<PipeEntries, CallError>;

    /// Returns false if a condition fails. After an error, the write may still happen.
    async fn write(&self, conditions: PipeEntries, entries: PipeEntries)
    -> Result<bool, CallError>;
}

#[async_trait]
impl StateStore for Kinesis {
    async fn list(&self, prefixes: Vec<String>) -> Result<PipeEntries, CallError> {
        let input = ListPipeStateInput { prefixes };
        let listed: ListPipeStateOutput = self.call(Operation::LIST_PIPE_STATE, &input).await?;
        Ok(listed.entries)
    }

    async fn write(
        &self,
        conditions: PipeEntries,
        entries: PipeEntries,
    ) -> Result<bool, CallError> {
        let input = WritePipeStateInput {
            conditions,
            entries,
        };
        let written: WritePipeStateOutput = self.call(Operation::WRITE_PIPE_STATE, &input).await?;
        Ok(written.is_written)
    }
}

/// The state of all pipes.
#[derive(Clone, Debug)]
pub struct PipeState {
    pub(crate) store: Arc<dyn StateStore>,
}

/// What the workers decide by.
#[derive(Debug, Default)]
pub(crate) struct SharedState {
    /// When each worker last showed that it runs, by its own clock. The keys are `GROUP/WORKER`.
    pub workers: BTreeMap<String, Value>,
    pub leases: BTreeMap<String, PipeLease>,
    /// The leases as they are stored. Another release may encode the same lease differently.
    pub stored_leases: BTreeMap<String, Value>,
    /// The leases that are missing in `leases`, because this release cannot read them.
    pub unreadable: BTreeMap<String, Unreadable>,
    /// The pipes that were paused by command.
    pub paused: BTreeSet<String>,
    /// The sequence numbers of records to give up, by pipe.
    pub skipped: BTreeMap<String, String>,
    /// The replays without a result, by pipe.
    pub replays: BTreeMap<String, ReplayOrder>,
}

/// Why it is not known how far a pipe is.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("{0}, or move the pipe with `anabranch pipe move`")]
    Unreadable(#[from] Unreadable),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// Why a pipe was not deleted.
#[derive(Debug, thiserror::Error)]
pub enum DeleteError {
    #[error("no pipe {0}: `anabranch status` lists the pipes")]
    Unknown(String),
    #[error("the worker {worker} runs {pipe}: remove the manifest or stop the process first")]
    Running { pipe: String, worker: String },
    #[error(transparent)]
    Call(#[from] CallError),
}

/// What the last owner of a pipe has left.
#[derive(Debug, Default)]
pub(crate) struct StoredProgress {
    pub positions: Vec<StoredPosition>,
    pub plan: Option<Plan>,
}

impl PipeState {
    pub fn new(kinesis: Arc<Kinesis>) -> Self {
        Self { store: kinesis }
    }

    pub(crate) async fn shared(&self) -> Result<SharedState, CallError> {
        let prefixes = [WORKERS, LEASES, PAUSED, SKIPPED, REPLAYS];
        let entries = self.store.list(prefixes.map(str::to_owned).into()).await?;
        let mut state = SharedState::default();
        for (key, value) in entries {
            if let Some(worker) = key.strip_prefix(WORKERS) {
                state.workers.insert(worker.to_owned(), value);
            } else if let Some(pipe) = key.strip_prefix(PAUSED) {
                state.paused.insert(pipe.to_owned());
            } else if let (Some(pipe), Some(record)) = (key.strip_prefix(SKIPPED), value.as_str()) {
                state.skipped.insert(pipe.to_owned(), record.to_owned());
            } else if let Some(pipe) = key.strip_prefix(REPLAYS) {
                let order = decode::<ReplayOrder>(&key, &value).ok();
                let order = order.filter(|order| order.result.is_none());
                state.replays.extend(order.map(|it| (pipe.to_owned(), it)));
            } else if let Some(pipe) = key.strip_prefix(LEASES) {
                match decode(&key, &value) {
                    Ok(lease) => {
                        state.leases.insert(pipe.to_owned(), lease);
                        state.stored_leases.insert(pipe.to_owned(), value);
                    }
                    Err(error) => {
                        state.unreadable.insert(pipe.to_owned(), error);
                    }
                }
            }
        }
        Ok(state)
    }

    /// Shows the others that a worker runs, and what its pipes do. `now` is in milliseconds since 1970, and `None` removes the
    /// worker.
    pub(crate) async fn beat(
        &self,
        group: &str,
        worker: &str,
        now: Option<i64>,
        health: &BTreeMap<String, StoredPipeHealth>,
    ) -> Result<(), CallError> {
        let key = format!("{WORKERS}{group}/{worker}");
        let mut entries = PipeEntries::from([(key, json!(now))]);
        let health = health.iter();
        entries.extend(health.map(|(pipe, health)| (format!("{HEALTH}{pipe}"), json!(health))));
        let written = self.store.write(PipeEntries::new(), entries);
        written.await.map(drop)
    }

    /// Replaces one entry. Returns false if it is no longer `before`.
    pub(crate) async fn replace(
        &self,
        key: String,
        before: Value,
        after: Value,
    ) -> Result<bool, CallError> {
        let conditions = PipeEntries::from([(key.clone(), before)]);
        let entries = PipeEntries::from([(key, after)]);
        self.store.write(conditions, entries).await
    }

    /// Replaces a lease. Returns false if the stored one is no longer `before`.
    pub(crate) async fn replace_lease(
        &self,
        pipe: &str,
        before: Option<&Value>,
        after: &PipeLease,
    ) -> Result<bool, CallError> {
        let key = format!("{LEASES}{pipe}");
        self.replace(key, json!(before), json!(after)).await
    }

    /// Moves a pipe to another start, and removes its positions. Returns false if it has changed since it was read.
    pub(crate) async fn restart_pipe(
        &self,
        pipe: &str,
        before: Option<&Value>,
        after: &PipeLease,
    ) -> Result<bool, CallError> {
        let revision = format!("{REVISIONS}{pipe}");
        // A write after this would add a position that the list lacks.
        let seen = json!(self.entry(&revision).await?);
        let key = format!("{LEASES}{pipe}");
        let conditions = PipeEntries::from([(key.clone(), json!(before)), (revision, seen)]);
        let mut entries = self.without_progress(pipe).await?;
        entries.insert(key, json!(after));
        self.store.write(conditions, entries).await
    }

    /// Removes everything about a pipe that was deleted.
    pub async fn remove_pipe(&self, pipe: &str) -> Result<(), CallError> {
        let others = [LEASES, PAUSED, SKIPPED, HEALTH, REVISIONS, COLUMNS, REPLAYS];
        let mut entries = self.without_progress(pipe).await?;
        entries.extend(others.map(|prefix| (format!("{prefix}{pipe}"), Value::Null)));
        self.store.write(PipeEntries::new(), entries).await?;
        // Its worker may have added a position since the list. Without a lease, it adds no more.
        let no_lease = PipeEntries::from([(format!("{LEASES}{pipe}"), Value::Null)]);
        let left = self.without_progress(pipe).await?;
        self.store.write(no_lease, left).await.map(drop)
    }

    /// Removes a pipe that no worker runs. `now` is in milliseconds since 1970.
    pub async fn delete_pipe(&self, pipe: &str, now: i64) -> Result<(), DeleteError> {
        let state = self.shared().await?;
        let lease = state.leases.get(pipe);
        let is_known = lease.is_some()
            || state.unreadable.contains_key(pipe)
            || self.entry(&format!("{HEALTH}{pipe}")).await?.is_some();
        if !is_known {
            return Err(DeleteError::Unknown(pipe.to_owned()));
        }
        if let Some(worker) = state.recent_owner(pipe, now) {
            let (pipe, worker) = (pipe.to_owned(), worker.to_owned());
            return Err(DeleteError::Running { pipe, worker });
        }
        Ok(self.remove_pipe(pipe).await?)
    }

    /// `null` for all entries that say how far a pipe is.
    async fn without_progress(&self, pipe: &str) -> Result<PipeEntries, CallError> {
        let prefixes = [PIPE_POSITIONS, WINDOWS].map(|prefix| format!("{prefix}{pipe}/"));
        let keys = self.store.list(prefixes.into()).await?.into_keys();
        let keys = keys.chain([format!("{FILES}{pipe}")]);
        Ok(keys.map(|key| (key, Value::Null)).collect())
    }

    /// The positions and the plan of one moment.
    pub(crate) async fn progress(&self, pipe: &str) -> Result<StoredProgress, ReadError> {
        let (positions, plan) = (format!("{PIPE_POSITIONS}{pipe}/"), format!("{FILES}{pipe}"));
        let listed = self.store.list(vec![positions.clone(), plan.clone()]);
        let mut progress = StoredProgress::default();
        for (key, stored) in &listed.await? {
            if *key == plan {
                progress.plan = Some(decode(key, stored)?);
            } else if key.starts_with(&positions) {
                let position = StoredPosition::decode(key, stored)?;
                progress.positions.push(position);
            }
        }
        Ok(progress)
    }

    pub(crate) async fn entry(&self, key: &str) -> Result<Option<Value>, CallError> {
        Ok(self.store.list(vec![key.to_owned()]).await?.remove(key))
    }
}

impl SharedState {
    /// The owner of a pipe, if its clock says that it has shown lately that it runs. For commands: workers trust no clocks.
    pub(crate) fn recent_owner(&self, pipe: &str, now: i64) -> Option<&str> {
        let owner = self.leases.get(pipe)?.owner.as_deref()?;
        let is_recent = self.workers.iter().any(|(key, beat)| {
            key.split_once('/').is_some_and(|(_, id)| id == owner)
                && (beat.as_i64()).is_some_and(|at| now.saturating_sub(at) < STALE_AFTER_MILLIS)
        });
        is_recent.then_some(owner)
    }
}
