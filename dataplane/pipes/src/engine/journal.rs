//! Writes the [`Ledger`] of a pipe to the server.
//!
//! **Invariant:** each write requires the lease that the worker took, and the revision that the last write left. So a worker
//! that lost its lease changes nothing, and neither does a write that arrives after a later one.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anabranch_client::CallError;
use anabranch_wire::pipe_state::{LEASES, PipeEntries, PipeLease, WINDOWS};
use async_trait::async_trait;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::ledger::Ledger;
use super::run::Stop;
use crate::assignment::LOST_AFTER;
use crate::state::{COLUMNS, PipeState, REVISIONS};
use crate::targets::{DeliveryError, ShardStates};

const BACKOFF: Duration = Duration::from_millis(250);

/// The right to write the entries of a pipe.
#[derive(Debug)]
pub(super) struct Owner {
    pub(super) state: PipeState,
    pub(super) pipe: String,
    pub(super) lease: PipeLease,
}

impl Owner {
    /// Writes entries in place of `revision`, or of whatever an earlier write with this lease has left. Gives up when
    /// another worker would take over.
    pub(super) async fn write(
        &self,
        revision: &mut Value,
        mut entries: PipeEntries,
    ) -> Result<(), Stop> {
        // JSON numbers of up to 53 bits are exact everywhere.
        let next = json!(fastrand::u64(..1 << 53));
        entries.insert(format!("{REVISIONS}{}", self.pipe), next.clone());
        let mut last_error = None;
        let writing = async {
            while *revision != next {
                match self.attempt(revision, &entries).await {
                    Ok(Some(stored)) => *revision = stored,
                    Ok(None) => return Err(Stop::LeaseLost),
                    Err(error) if error.is_transient() => {
                        last_error = Some(error);
                        sleep(BACKOFF).await;
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            Ok(())
        };
        let written = timeout(LOST_AFTER, writing).await;
        written.unwrap_or_else(|_| {
            let silent = || Stop::Problem("the server does not store the position".to_owned());
            Err(last_error.map_or_else(silent, Stop::from))
        })
    }

    /// Returns the stored revision, or `None` if the lease is lost.
    async fn attempt(
        &self,
        revision: &Value,
        entries: &PipeEntries,
    ) -> Result<Option<Value>, CallError> {
        let [lease_key, revision_key] = [LEASES, REVISIONS].map(|it| format!("{it}{}", self.pipe));
        let lease = json!(self.lease);
        let conditions = PipeEntries::from([
            (lease_key.clone(), lease.clone()),
            (revision_key.clone(), revision.clone()),
        ]);
        if self.state.store.write(conditions, entries.clone()).await? {
            return Ok(entries.get(&revision_key).cloned());
        }
        let keys = vec![lease_key.clone(), revision_key.clone()];
        let mut stored = self.state.store.list(keys).await?;
        let is_mine = stored.get(&lease_key) == Some(&lease);
        Ok(is_mine.then(|| stored.remove(&revision_key).unwrap_or_default()))
    }
}

#[derive(Debug)]
pub(super) struct Journal {
    /// `None` for a replay, which stores no progress.
    owner: Option<Owner>,
    ledger: Mutex<Ledger>,
    /// Held during a write. Those who wait for it share the next one.
    revision: tokio::sync::Mutex<Value>,
}

impl Journal {
    pub(super) fn new(owner: Option<Owner>, ledger: Ledger, revision: Value) -> Self {
        Self {
            owner,
            ledger: Mutex::new(ledger),
            revision: revision.into(),
        }
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns when all changes so far are stored. Without changes, it writes nothing.
    pub(super) async fn flush(&self) -> Result<(), Stop> {
        let Some(owner) = &self.owner else {
            return Ok(());
        };
        let needed = self.ledger().version();
        let mut revision = self.revision.lock().await;
        loop {
            let Some(changes) = self.ledger().changes(needed) else {
                return Ok(());
            };
            owner.write(&mut revision, changes.entries.clone()).await?;
            self.ledger().stored(&changes);
            if changes.is_complete {
                return Ok(());
            }
        }
    }

    fn key(&self, prefix: &str, rest: &str) -> String {
        let pipe = self.owner.as_ref().map_or("", |owner| &owner.pipe);
        format!("{prefix}{pipe}{rest}")
    }

    async fn get(&self, key: String) -> Result<Option<(String, Value)>, DeliveryError> {
        let Some(owner) = &self.owner else {
            return Ok(None);
        };
        let stored = owner.state.entry(&key).await;
        let stored = stored.map_err(|error| DeliveryError::Target(error.to_string()))?;
        Ok(stored.map(|value| (key, value)))
    }

    /// After an error the entry may still be stored, so the target has to read it again.
    async fn put(&self, key: String, value: Value) -> Result<(), DeliveryError> {
        self.ledger().set(key, value);
        self.flush().await.map_err(|_| DeliveryError::Superseded)
    }
}

#[async_trait]
impl ShardStates for Journal {
    async fn load(&self, shard_key: &str) -> Result<Option<(String, Value)>, DeliveryError> {
        self.get(self.key(WINDOWS, &format!("/{shard_key}"))).await
    }

    async fn store(&self, shard_key: &str, state: Value) -> Result<(), DeliveryError> {
        let key = self.key(WINDOWS, &format!("/{shard_key}"));
        self.put(key, state).await
    }

    async fn load_columns(&self) -> Result<Option<(String, Value)>, DeliveryError> {
        self.get(self.key(COLUMNS, "")).await
    }

    async fn store_columns(&self, columns: Value) -> Result<(), DeliveryError> {
        self.put(self.key(COLUMNS, ""), columns).await
    }
}
