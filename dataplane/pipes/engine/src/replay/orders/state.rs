//! Keeps the progress of a replay apart from that of its pipe, in the same form and behind the same lease.

use std::sync::Arc;

use anabranch_client::CallError;
use anabranch_pipe_api::pipe_state::{DISCARDED, LEASES, PipeEntries};
use async_trait::async_trait;

use crate::state::pipe_state::{PipeState, StateStore, TOTALS};

/// A state in which all entries but the leases, the totals and the discarded records are below a prefix.
pub(super) fn below(prefix: String, state: &PipeState) -> PipeState {
    let store = Arc::clone(&state.store);
    PipeState {
        store: Arc::new(Prefixed { prefix, store }),
    }
}

#[derive(Debug)]
struct Prefixed {
    prefix: String,
    store: Arc<dyn StateStore>,
}

impl Prefixed {
    fn key(&self, key: String) -> String {
        if [LEASES, TOTALS, DISCARDED]
            .iter()
            .any(|it| key.starts_with(it))
        {
            return key;
        }
        format!("{}{key}", self.prefix)
    }

    fn keys(&self, entries: PipeEntries) -> PipeEntries {
        entries
            .into_iter()
            .map(|(key, value)| (self.key(key), value))
            .collect()
    }
}

#[async_trait]
impl StateStore for Prefixed {
    async fn list(&self, prefixes: Vec<String>) -> Result<PipeEntries, CallError> {
        let prefixes = prefixes
            .into_iter()
            .map(|prefix| self.key(prefix))
            .collect();
        let listed = self.store.list(prefixes).await?.into_iter();
        let plain = |key: &str| key.strip_prefix(&self.prefix).unwrap_or(key).to_owned();
        Ok(listed.map(|(key, value)| (plain(&key), value)).collect())
    }

    async fn write(
        &self,
        conditions: PipeEntries,
        entries: PipeEntries,
    ) -> Result<bool, CallError> {
        let conditions = self.keys(conditions);
        let entries = self.keys(entries);
        self.store.write(conditions, entries).await
    }
}
